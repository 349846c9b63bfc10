//! Chooses the hosts that a join signs.

use super::documents::HOSTS_MAX;
use super::{Cluster, JoinMode, Network, StandbyState};
use crate::Error;
use crate::encoding::Key;

/// The choices of [`join_with`](super::join_with).
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct HostChoice<'a> {
    /// The partner that becomes the standby.
    pub standby: StandbyChoice<'a>,
    /// The host that is dropped without being asked, while the other one stays.
    pub replace: Replace<'a>,
}

impl<'a> HostChoice<'a> {
    /// Sets the standby.
    #[must_use]
    pub const fn standby(self, standby: StandbyChoice<'a>) -> Self {
        Self { standby, ..self }
    }

    /// Sets the host to drop.
    #[must_use]
    pub const fn replace(self, replace: Replace<'a>) -> Self {
        Self { replace, ..self }
    }
}

/// Which of the cluster's [partners](Network::partners) hosts the address too. It sees whom the user talks
/// to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum StandbyChoice<'a> {
    /// The present one while it serves. Otherwise the first, unless the address has another host.
    #[default]
    Default,
    /// None. A present one is dropped.
    None,
    /// The one with this cluster ID.
    Partner(&'a str),
}

/// A lost host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Replace<'a> {
    /// There is none.
    #[default]
    None,
    /// The one of two that does not respond.
    Unreachable,
    /// The one with this cluster ID.
    Host(&'a str),
}

pub(super) struct Chosen {
    pub hosts: Vec<Key>,
    /// Whether the other host is a partner that has the address only from this cluster.
    pub with_standby: bool,
}

/// `former` are the hosts in the record of `known`.
pub(super) fn choose(
    here: &Network,
    known: &Network,
    former: &[Key],
    mode: JoinMode,
    choice: HostChoice<'_>,
) -> Result<Chosen, Error> {
    let own = here.cluster.key;
    let lost = lost_host(here, known, former, choice.replace)?;
    let present = here
        .standby
        .as_ref()
        .filter(|standby| former.contains(&standby.key) && Some(standby.key) != lost);
    let is_kept = |host: &Key| {
        mode != JoinMode::Only && Some(*host) != lost && present.is_none_or(|standby| standby.key != *host)
    };
    let mut hosts = Vec::from_iter(former.iter().copied().filter(is_kept));
    if !hosts.contains(&own) {
        hosts.push(own);
    }
    // A host that is being dropped is not chosen again.
    let mut offered = here
        .partners
        .iter()
        .filter(|partner| !former.contains(&partner.key));
    let is_offered = |standby: &&Cluster| here.partners.iter().any(|partner| partner.key == standby.key);
    let standby = match choice.standby {
        StandbyChoice::None => None,
        StandbyChoice::Partner(id) => {
            let named = present
                .into_iter()
                .chain(offered)
                .find(|partner| partner.id == id);
            Some(named.ok_or(Error::UnknownPartner)?)
        }
        StandbyChoice::Default if hosts.len() > 1 => None,
        StandbyChoice::Default if mode == JoinMode::Only => present.filter(is_offered).or(offered.next()),
        StandbyChoice::Default => match here.standby_state {
            Some(StandbyState::Full | StandbyState::Ending) => offered.next().or(present),
            _ => present.or(offered.next()),
        },
    };
    hosts.extend(standby.map(|standby| standby.key));
    if hosts.len() > HOSTS_MAX {
        return Err(Error::TooManyHosts);
    }
    // The order of an unchanged pair stays, so that nothing new is signed.
    if hosts.len() == former.len() && hosts.iter().all(|host| former.contains(host)) {
        hosts = former.to_vec();
    }
    let is_new = |standby: &Cluster| !former.contains(&standby.key);
    let with_standby = standby.is_some_and(|standby| is_new(standby) || mode == JoinMode::Only);
    Ok(Chosen { hosts, with_standby })
}

/// Returns `None` if there is nothing to drop, as when a replacement is repeated.
fn lost_host(
    here: &Network,
    known: &Network,
    former: &[Key],
    replace: Replace<'_>,
) -> Result<Option<Key>, Error> {
    let own = here.cluster.key;
    let is_lost = |host: &&Cluster| match replace {
        Replace::None => false,
        Replace::Unreachable => known.unreachable.contains(&host.id),
        Replace::Host(id) => host.id == id && host.key != own,
    };
    match Vec::from_iter(known.hosts.iter().filter(is_lost))[..] {
        [lost] => Ok(Some(lost.key)),
        [] if replace == Replace::None || former.contains(&own) => Ok(None),
        _ => Err(Error::NoLostHost),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoding::{from_json, to_json};

    fn cluster(number: u8) -> Cluster {
        Cluster {
            id: number.to_string(),
            client_url: None,
            key: Key([number; 32]),
        }
    }

    /// Returns the view of cluster 1, whose partners are 2 and 3. Cluster 9 is down.
    fn network(hosts: &[u8], standby: Option<(u8, StandbyState)>) -> Network {
        let empty = serde_json::json!({"name": "n", "cluster": {"id": "1", "key": Key([1; 32])}});
        Network {
            hosts: hosts.iter().copied().map(cluster).collect(),
            partners: vec![cluster(2), cluster(3)],
            standby: standby.map(|(number, _)| cluster(number)),
            standby_state: standby.map(|(_, state)| state),
            unreachable: vec!["9".to_owned()],
            ..from_json(&to_json(&empty)).unwrap()
        }
    }

    #[test]
    fn no_host_is_dropped_or_added_against_the_users_choice() {
        use JoinMode::{Add, New, Only};
        use StandbyState::{Active, Ending};
        let default = HostChoice::default();
        let none = default.standby(StandbyChoice::None);
        let partner = |id| default.standby(StandbyChoice::Partner(id));
        let lost = default.replace(Replace::Unreachable);
        for (former, standby, mode, choice, expected) in [
            (&[][..], None, New, default, "[1, 2] true"),
            (&[], None, New, none, "[1] false"),
            (&[], None, New, partner("3"), "[1, 3] true"),
            (&[], None, New, partner("4"), "unknownPartner"),
            (&[1], None, Add, default, "[1, 2] true"),
            (&[4], None, Add, default, "[4, 1] false"),
            (&[4], None, Add, partner("2"), "tooManyHosts"),
            (&[1, 3], Some((3, Active)), Add, default, "[1, 3] false"),
            (&[4, 1], Some((4, Active)), Add, default, "[4, 1] false"),
            (&[1, 4], Some((4, Ending)), Add, default, "[1, 2] true"),
            (&[1, 3], Some((3, Active)), Add, none, "[1] false"),
            (&[1, 3], Some((3, Active)), Only, default, "[1, 3] true"),
            (&[9, 2], None, Only, default, "[1, 3] true"),
            (&[9, 4], None, Add, default, "tooManyHosts"),
            (&[9, 4], None, Add, lost, "[4, 1] false"),
            (&[4, 1], Some((4, Active)), Add, lost, "[4, 1] false"),
            (&[5, 4], None, Add, lost, "noLostHost"),
            (
                &[5, 4],
                None,
                Add,
                default.replace(Replace::Host("4")),
                "[5, 1] false",
            ),
        ] {
            let here = network(former, standby);
            let keys = Vec::from_iter(here.hosts.iter().map(|host| host.key));
            let shown = match choose(&here, &here, &keys, mode, choice) {
                Ok(chosen) => format!(
                    "{:?} {}",
                    Vec::from_iter(chosen.hosts.iter().map(|key| key.0[0])),
                    chosen.with_standby
                ),
                Err(error) => error.code().to_owned(),
            };
            assert_eq!(shown, expected, "{former:?} {standby:?} {mode:?} {choice:?}");
        }
    }
}
