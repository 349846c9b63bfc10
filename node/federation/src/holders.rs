//! The clusters that hold a conversation, and those of them that this cluster sends its events to.

use tim_core::id::Seq;

use crate::{Address, ClusterId, Conversation, HostRecord, Rings, Signed};

/// A current or former participant of a conversation.
#[derive(Debug, Clone)]
pub struct Participant {
    pub address: Address,
    /// Its newest known record.
    pub record: Option<Signed<HostRecord>>,
    /// The local entry that last admitted it to the room; 0 for the founder and in a direct conversation.
    pub joined: Seq,
    /// The last local entry that a former member sees. That entry or the next one removed it.
    pub left: Option<Seq>,
}

impl Participant {
    /// Returns its hosts; none if its record is unknown.
    #[must_use]
    pub fn hosts(&self) -> &[ClusterId] {
        self.record.as_ref().map_or(&[], |record| &record.hosts)
    }
}

/// A conversation's participants and their hosts.
#[derive(Debug, Clone)]
pub struct Holders {
    pub conversation: Conversation,
    /// Both addresses of a direct conversation, or a room's founder followed by its present and former
    /// members.
    pub participants: Vec<Participant>,
}

impl Holders {
    /// Returns the present participants.
    pub fn members(&self) -> impl Iterator<Item = &Participant> {
        self.participants.iter().filter(|one| one.left.is_none())
    }

    /// Returns the hosts of the present participants, sorted.
    #[must_use]
    pub fn clusters(&self) -> Vec<ClusterId> {
        let mut clusters: Vec<ClusterId> = self.members().flat_map(Participant::hosts).copied().collect();
        clusters.sort_unstable();
        clusters.dedup();
        clusters
    }

    /// Returns whether a cluster hosts a present participant.
    #[must_use]
    pub fn includes(&self, cluster: ClusterId) -> bool {
        self.hosted_by(cluster).next().is_some()
    }

    /// Returns the present participants that a cluster hosts.
    pub fn hosted_by(&self, cluster: ClusterId) -> impl Iterator<Item = &Participant> {
        self.members().filter(move |one| one.hosts().contains(&cluster))
    }

    /// Returns the newest known record of a present or former participant.
    #[must_use]
    pub fn record_of(&self, address: &Address) -> Option<&Signed<HostRecord>> {
        let participant = self.participants.iter().find(|one| one.address == *address);
        participant?.record.as_ref()
    }

    /// Returns whether the conversation is a room and the cluster hosts its founder.
    #[must_use]
    pub fn is_founded_at(&self, cluster: ClusterId) -> bool {
        let Conversation::Room(name) = self.conversation else {
            return false;
        };
        let record = self.record_of(&name.founder);
        record.is_some_and(|record| record.hosts.contains(&cluster))
    }

    /// Returns the clusters that `local` passes every event to: all other holders of a direct conversation,
    /// or at most six reachable holders of a room. An unreachable neighbour is returned besides its
    /// substitute, so that it catches up later.
    ///
    /// `local` need not be a holder, because it must pass on the departure of its last member.
    pub fn neighbours(&self, local: ClusterId, is_reachable: impl Fn(&ClusterId) -> bool) -> Vec<ClusterId> {
        let mut clusters = self.clusters();
        clusters.retain(|cluster| *cluster != local);
        if let Conversation::Direct(..) = self.conversation {
            return clusters;
        }
        clusters.push(local);
        let rings = Rings::new(self.conversation.id(), &clusters);
        let mut neighbours = [
            rings.neighbours(local, is_reachable),
            rings.neighbours(local, |_| true),
        ]
        .concat();
        neighbours.sort_unstable();
        neighbours.dedup();
        neighbours
    }

    /// Returns the clusters that became holders through the entries from `first` to `last`. They need the
    /// whole log.
    #[must_use]
    pub fn admitted(&self, first: Seq, last: Seq) -> Vec<ClusterId> {
        let new = self.members().filter(|one| (first..=last).contains(&one.joined));
        let mut clusters: Vec<ClusterId> = new.flat_map(Participant::hosts).copied().collect();
        clusters.sort_unstable();
        clusters.dedup();
        clusters.retain(|cluster| self.hosted_by(*cluster).all(|one| one.joined >= first));
        clusters
    }

    /// Returns the clusters that may have ceased to be holders at `first` or later, each with the
    /// [`Participant::left`] and the address of a member that it hosted. They need the log up to the removal.
    #[must_use]
    pub fn removed(&self, first: Seq) -> Vec<(ClusterId, Seq, Address)> {
        let mut removed = Vec::new();
        for one in &self.participants {
            if let Some(left) = one.left.filter(|left| left.next() >= first) {
                let hosts = one.hosts().iter().filter(|host| !self.includes(**host));
                removed.extend(hosts.map(|host| (*host, left, one.address)));
            }
        }
        removed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Ed25519, Ed25519Key, Network, Record as _, RoomName, Signer as _};

    fn cluster(number: u8) -> ClusterId {
        ClusterId([number; 32])
    }

    fn participant(user: u8, hosts: &[u8], joined: u64, left: Option<u64>) -> Participant {
        let network = Network {
            name: "test",
            verifier: &Ed25519,
        };
        let key = Ed25519Key::from_seed(&[user; 32]);
        let record = HostRecord {
            address: Address(key.public_key()),
            version: 1,
            hosts: hosts.iter().copied().map(cluster).collect(),
        };
        Participant {
            address: record.address,
            record: Some(Signed::verify(network, &record.sign(network, &key)).unwrap()),
            joined: Seq(joined),
            left: left.map(Seq),
        }
    }

    fn room(participants: Vec<Participant>) -> Holders {
        let name = RoomName {
            founder: participants[0].address,
            suffix: [0; 5],
        };
        Holders {
            conversation: Conversation::Room(name),
            participants,
        }
    }

    #[test]
    fn room_events_reach_all_reachable_holders_through_at_most_six_neighbours_each() {
        let holders = room((0..40).map(|user| participant(user, &[user], 0, None)).collect());
        let is_up = |cluster: &ClusterId| cluster.0[0] % 4 != 3;
        let mut reached = vec![cluster(0)];
        let mut next = 0;
        while let Some(from) = reached.get(next).copied() {
            let mut neighbours = holders.neighbours(from, is_up);
            neighbours.retain(is_up);
            assert!(neighbours.len() <= 6);
            neighbours.retain(|to| !reached.contains(to));
            reached.extend(neighbours);
            next += 1;
        }
        assert_eq!(reached.len(), 30);
        assert_eq!(
            holders.neighbours(cluster(0), |_| false),
            holders.neighbours(cluster(0), |_| true)
        );
    }

    #[test]
    fn only_clusters_that_gain_or_lose_their_last_member_are_served_separately() {
        let holders = room(vec![
            participant(1, &[1], 0, None),
            participant(2, &[2], 3, None),
            participant(3, &[2, 3], 10, None),
            participant(4, &[1, 4], 4, Some(11)),
            participant(5, &[5], 5, Some(7)),
        ]);
        assert_eq!(holders.admitted(Seq(10), Seq(12)), [cluster(3)]);
        assert_eq!(holders.admitted(Seq(11), Seq(12)), []);
        let address = holders.participants[3].address;
        assert_eq!(holders.removed(Seq(10)), [(cluster(4), Seq(11), address)]);
        assert_eq!(holders.neighbours(cluster(1), |_| true), [cluster(2), cluster(3)]);
        assert!(!holders.neighbours(cluster(4), |_| true).is_empty());
    }
}
