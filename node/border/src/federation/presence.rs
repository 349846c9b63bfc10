//! Reports foreign addresses as offline when their hosts have failed, because those cannot.

use super::Federation;
use futures::StreamExt as _;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tim_catalogue::Report;
use tim_federation::{Address, ClusterId, Scope};
use tim_node_runtime::periodic::Periodic;
use tim_peer::shipments::{Presence, Signal};
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(15);
/// The offline signal may reach another node, so an entry can outlast its session.
const AGE_MAX: Duration = Duration::from_secs(24 * 3_600);
/// Further friendships are not watched.
const ENTRIES_MAX: usize = 100_000;
const PROBES_AT_ONCE: usize = 16;

/// The foreign addresses that this node has shown as online, by sender and recipient.
#[derive(Debug, Default)]
pub(super) struct Online(Mutex<BTreeMap<(Address, Address), Entry>>);

#[derive(Debug)]
struct Entry {
    /// The sender's other hosts.
    hosts: Vec<ClusterId>,
    since: Instant,
    /// Whether none of them responded in the last round.
    is_suspect: bool,
}

impl Online {
    /// Notes a signal that was passed on.
    pub(super) fn observe(&self, signal: Signal, hosts: &[ClusterId]) {
        let (Scope::Direct(recipient), Some(presence)) = (signal.scope, signal.presence) else {
            return;
        };
        let mut entries = self.0.lock();
        entries.remove(&(signal.sender, recipient));
        if !presence.offline && entries.len() < ENTRIES_MAX {
            let entry = Entry {
                hosts: hosts.to_vec(),
                since: Instant::now(),
                is_suspect: false,
            };
            entries.insert((signal.sender, recipient), entry);
        }
    }

    fn hosts(&self) -> BTreeSet<ClusterId> {
        let entries = self.0.lock();
        entries.values().flat_map(|entry| &entry.hosts).copied().collect()
    }

    /// Removes and returns the entries whose hosts have all failed in two rounds. While one responds, the
    /// user may have failed over to it.
    fn expire(&self, failed: &BTreeSet<ClusterId>) -> Vec<(Address, Address)> {
        let mut expired = Vec::new();
        self.0.lock().retain(|pair, entry| {
            let is_suspect = entry.hosts.iter().all(|host| failed.contains(host));
            let has_expired = std::mem::replace(&mut entry.is_suspect, is_suspect) && is_suspect;
            expired.extend(has_expired.then_some(*pair));
            !has_expired && entry.since.elapsed() < AGE_MAX
        });
        expired
    }
}

#[crate::boxed]
pub(super) async fn run(federation: &Federation) {
    Periodic::new(&federation.runtime.health, "federation presence", INTERVAL)
        .delayed()
        .run(|| expire(federation))
        .await;
}

#[crate::boxed]
async fn expire(federation: &Federation) -> Result<(), Report> {
    let network = &federation.network;
    let mut hosts = federation.online.hosts();
    hosts.remove(&network.id());
    let probe = |host| async move { network.channel(host).await.is_err().then_some(host) };
    let probes = futures::stream::iter(hosts).map(probe);
    let failed: Vec<_> = probes.buffer_unordered(PROBES_AT_ONCE).collect().await;
    for (sender, recipient) in federation.online.expire(&failed.into_iter().flatten().collect()) {
        let offline = Signal {
            sender,
            scope: Scope::Direct(recipient),
            presence: Some(Presence {
                offline: true,
                sub_status: None,
                show: None,
            }),
        };
        if let Err(error) = federation.service.receive_signal(offline).await {
            tracing::debug!(%error, "an expired presence is not reported");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn presence_expires_once_after_all_hosts_have_failed_twice_in_a_row() {
        let [one, other] = [1, 2].map(|number| ClusterId([number; 32]));
        let pair = (Address([3; 32]), Address([4; 32]));
        let signal = |offline| Signal {
            sender: pair.0,
            scope: Scope::Direct(pair.1),
            presence: Some(Presence {
                offline,
                sub_status: None,
                show: None,
            }),
        };
        let online = Online::default();
        online.observe(signal(false), &[one, other]);
        let both = BTreeSet::from([one, other]);
        let rounds = [&both, &BTreeSet::from([one]), &both, &both, &both];
        assert_eq!(rounds.map(|failed| online.expire(failed).len()), [0, 0, 0, 1, 0]);
        online.observe(signal(false), &[one]);
        online.observe(signal(true), &[one]);
        assert!(online.hosts().is_empty());
    }
}
