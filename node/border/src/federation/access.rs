//! Decides whether this cluster and a peer both host a participant of a conversation.
//!
//! Any other cluster is refused here before anything is written. The commit checks the result again under the
//! conversation's lock.

use super::Federation;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use tim_core::border::shipping::Answer;
use tim_core::conversation::{ConversationState, Relation, Side, Standing};
use tim_core::id::{ConversationId, Mid};
use tim_federation::{Address, ClusterId, Conversation, Error, RoomName};
use tim_node_network::Hosts;
use tim_store::Host;

/// The same for every conversation, so that it does not reveal whether one exists.
const NOT_A_HOST: &str =
    "one of the two clusters is not known to host a participant; send a current host record";

/// The evidence that a peer presents in addition to the stored state.
#[derive(Debug, Default)]
pub(super) struct Evidence<'a> {
    /// Unverified host records.
    pub(super) records: &'a [Bytes],
    /// The host records that its events carry.
    pub(super) carried: Vec<Hosts>,
    /// Members of the room that this cluster hosts, according to the peer.
    pub(super) invitees: &'a [Address],
    /// The addresses that its events admit to the room.
    pub(super) admitted: Vec<Address>,
    /// The senders and targets of the revocations that it has signed in the room.
    pub(super) revocations: Vec<(Address, Mid)>,
}

/// A conversation that both clusters may hold.
#[derive(Debug)]
pub(super) struct Access {
    pub(super) state: ConversationState,
    /// Whether the peer hosts the founder or a member. A peer that was only named for a copy may send events,
    /// but read nothing.
    pub(super) may_read: bool,
    /// Whether the peer is admitted only because a former member revokes its message.
    pub(super) is_former_host: bool,
    /// Whether only one local user takes part, and the room is being copied for that user or the peer hosts
    /// that user too.
    pub(super) serves_one_copy: bool,
    /// The participants that need not be members: the founder, an invitee, a revoking author, and those named
    /// for a copy.
    guests: Vec<Address>,
    /// The newest records of the addresses concerned.
    hosts: BTreeMap<Address, Host>,
    /// The presented records of addresses that have no row yet.
    new: BTreeMap<Address, Hosts>,
    /// A participant of this cluster, and one of the peer.
    witnesses: [Address; 2],
}

/// Logs a failure that the peer should retry.
pub(super) fn unavailable(error: impl Display) -> Answer {
    tracing::debug!(%error, "a call from another cluster must be retried");
    Answer::Unavailable
}

pub(super) fn refused(reason: impl Display) -> Answer {
    Answer::Refused(reason.to_string())
}

impl Access {
    /// Fails with [`Answer::Refused`] or [`Answer::Unavailable`]. Newer records of known addresses are stored
    /// in any case.
    #[crate::boxed]
    pub(super) async fn check(
        federation: &Federation,
        peer: ClusterId,
        conversation: Conversation,
        evidence: Evidence<'_>,
    ) -> Result<Self, Answer> {
        let databases = &federation.runtime.databases;
        let id = conversation.id();
        let state = databases.conversation_state(&id).await.map_err(unavailable)?;
        let (mut guests, members) = participants(federation, conversation, &state).await?;
        // Only a copy has guests besides the founder.
        let is_copied = guests.len() > 1;
        let mut concerned = [
            &guests[..],
            &members[..],
            evidence.invitees,
            &evidence.admitted[..],
        ]
        .concat();
        concerned.sort_unstable();
        concerned.dedup();
        let revocations = if state.room.is_some() {
            &evidence.revocations[..]
        } else {
            &[]
        };
        let authors = revocations.iter().map(|(author, _)| *author);
        let wanted: BTreeSet<Address> = authors.chain(concerned.iter().copied()).collect();
        let rows = databases
            .hosts(&Vec::from_iter(wanted))
            .await
            .map_err(unavailable)?;
        let mut hosts: BTreeMap<Address, Host> = BTreeMap::new();
        hosts.extend(rows.into_iter().flatten().map(|host| (host.record.address, host)));
        let new = merge_records(federation, &concerned, &mut hosts, &evidence).await?;

        let is_local = |address: &Address| is_hosted_here(federation, hosts.get(address));
        let is_remote = |address: &Address| {
            hosts
                .get(address)
                .is_some_and(|host| host.record.hosts.contains(&peer))
        };
        let mut local = guests.iter().chain(&members).copied().find(is_local);
        // An invitee counts only while no other local user is in the room. Otherwise a peer that shares any
        // user with this cluster could write to all of its rooms.
        if let Conversation::Room(name) = conversation {
            for invitee in evidence.invitees {
                if local.is_none()
                    && is_local(invitee)
                    && (is_remote(invitee) || consents(federation, invitee, name).await?)
                {
                    local = Some(*invitee);
                    guests.push(*invitee);
                }
            }
        }
        let holder = guests.iter().chain(&members).copied().find(is_remote);
        let mut revocations = revocations.to_vec();
        revocations.retain(|(author, _)| is_remote(author));
        let author = revoking_author(federation, &id, &members, &revocations).await?;
        guests.extend(author);
        let (local, remote) = local.zip(author.or(holder)).ok_or_else(|| refused(NOT_A_HOST))?;
        if !guests.is_empty() || state.relations.are_friends() || is_remote(&local) {
            federation.network.mark_known(peer);
        }
        let is_founder = matches!(conversation, Conversation::Room(name) if is_remote(&name.founder));
        let may_read = is_founder || members.iter().any(is_remote);
        let mut locals = guests.iter().chain(&members).filter(|address| is_local(address));
        Ok(Self {
            serves_one_copy: (is_copied || is_remote(&local)) && locals.all(|address| *address == local),
            state,
            may_read,
            is_former_host: holder.is_none(),
            guests,
            hosts,
            new,
            witnesses: [local, remote],
        })
    }

    pub(super) fn host(&self, address: &Address) -> Option<&Host> {
        self.hosts.get(address)
    }

    /// Returns the newest records of the participants.
    pub(super) fn records(&self) -> impl Iterator<Item = &Hosts> {
        self.hosts.values().map(|host| &host.record)
    }

    /// Returns the data that the commit needs to repeat the check.
    pub(super) fn arrival(
        &self,
        peer: ClusterId,
        open_requests: Vec<(Address, usize)>,
    ) -> tim_federation::Arrival {
        let is_needed = |record: &&Hosts| self.guests.is_empty() || self.witnesses.contains(&record.address);
        let guests = self.witnesses.into_iter().filter(|one| self.guests.contains(one));
        tim_federation::Arrival {
            peer,
            records: self.records().filter(is_needed).cloned().collect(),
            invitees: guests.collect(),
            open_requests,
        }
    }

    /// Returns the addresses that [`Self::store_new_records`] adds.
    pub(super) fn new_addresses(&self) -> impl Iterator<Item = Address> {
        self.new.keys().copied()
    }

    /// Stores the records of addresses that were unknown. Call it only for a conversation that is or will be
    /// stored.
    pub(super) async fn store_new_records(&self, federation: &Federation) -> Result<(), Answer> {
        for record in self.new.values() {
            federation.network.learn(record).await.map_err(unavailable)?;
        }
        Ok(())
    }
}

/// Returns the participants that need not be members, and the members.
#[crate::boxed]
async fn participants(
    federation: &Federation,
    conversation: Conversation,
    state: &ConversationState,
) -> Result<(Vec<Address>, Vec<Address>), Answer> {
    let name = match conversation {
        Conversation::Direct(one, other) => return Ok((Vec::new(), vec![one, other])),
        Conversation::Room(name) => name,
    };
    let databases = &federation.runtime.databases;
    let mut guests = vec![name.founder];
    let mut members = Vec::new();
    guests.extend(
        databases
            .copy_members(&conversation.id())
            .await
            .map_err(unavailable)?,
    );
    if state.room.is_some() {
        let accounts = databases.room_accounts(&name.id(), &[Standing::MEMBER]).await;
        members.extend(accounts.map_err(unavailable)?.iter().filter_map(Address::of));
    }
    Ok((guests, members))
}

/// Returns a sender of `revocations` that is a member, or whose target is its own message and is not erased
/// yet. A member counts because its departure may be committed before its revocation.
#[crate::boxed]
async fn revoking_author(
    federation: &Federation,
    room: &ConversationId,
    members: &[Address],
    revocations: &[(Address, Mid)],
) -> Result<Option<Address>, Answer> {
    for &(author, mid) in revocations {
        if members.contains(&author) {
            return Ok(Some(author));
        }
        let target = federation.runtime.databases.entry_by_mid(room, mid).await;
        let target = target.map_err(unavailable)?;
        if target.is_some_and(|entry| entry.kind.is_message() && entry.sender == author.account()) {
            return Ok(Some(author));
        }
    }
    Ok(None)
}

pub(super) fn is_hosted_here(federation: &Federation, host: Option<&Host>) -> bool {
    host.is_some_and(|host| federation.service.addresses.hosting_state(host).is_some())
}

/// Returns whether a user consents to being added to a room: it has added the founder as a friend, or the
/// room continues one of its own.
pub(super) async fn consents(
    federation: &Federation,
    user: &Address,
    room: RoomName,
) -> Result<bool, Answer> {
    let founder = room.founder;
    let id = Conversation::Direct(*user, founder).id();
    let state = federation.runtime.databases.conversation_state(&id).await;
    let side = Side::of(&user.account(), &founder.account());
    if state.map_err(unavailable)?.relations.get(side) == Relation::Added {
        return Ok(true);
    }
    let addresses = &federation.service.addresses;
    addresses.follows_into(room, *user).await.map_err(unavailable)
}

/// Updates `hosts` with the presented records of the sorted addresses `concerned`. Returns those that it has
/// not stored.
#[crate::boxed]
async fn merge_records(
    federation: &Federation,
    concerned: &[Address],
    hosts: &mut BTreeMap<Address, Host>,
    evidence: &Evidence<'_>,
) -> Result<BTreeMap<Address, Hosts>, Answer> {
    let mut records = evidence.carried.clone();
    for bytes in evidence.records {
        if !hosts.values().any(|host| host.record.bytes() == bytes) {
            let record: Result<Hosts, Error> = federation.network.verify(bytes);
            records.push(record.map_err(refused)?);
            tokio::task::yield_now().await;
        }
    }
    let mut new = BTreeMap::new();
    for record in records {
        let address = record.address;
        let stored = hosts.get(&address);
        if concerned.binary_search(&address).is_err() || !record.supersedes(stored.map(|host| &host.record)) {
            continue;
        }
        let hosting = stored.and_then(|host| host.hosting.clone());
        if stored.is_none() || new.contains_key(&address) {
            new.insert(address, record.clone());
        } else {
            federation.network.learn(&record).await.map_err(unavailable)?;
        }
        hosts.insert(address, Host { record, hosting });
    }
    Ok(new)
}
