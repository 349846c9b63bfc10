//! A new host copies each conversation's log before it acts for the address in it.
//!
//! The source is the address's other host. If there is none, or it lacks the log too, the sources are the
//! hosts of the other participants.

use super::other_host::request_states;
use super::{Attempt, Followers, Retry};
use crate::federation::sweep::{Compared, compare};
use futures::future::join_all;
use std::time::Duration;
use tim_core::conversation::EventRef;
use tim_federation::{Address, ClusterId, RoomName, Scope};
use tim_proto::federation::v1::sync_account_response::State;
use tim_store::Host;
use tim_store::HostingState::{Active, Copying, Leaving};
use tim_store::hosting_task::{Kind, Work};

/// The most clusters or addresses that are queried at a time for one conversation.
const SOURCES_MAX: usize = 8;
/// One attempt checks for the source's events this often, and this many times.
const ARRIVAL_POLL: Duration = Duration::from_millis(50);
const ARRIVAL_POLLS: u32 = 100;
/// How long a refusal may be due to an outdated record, which is refreshed meanwhile, in milliseconds.
const REFUSAL_FINAL_AFTER_MS: i64 = 10_000;
/// How long a source that withholds its events delays a conversation that another source has supplied, in
/// milliseconds.
const STALL_LIMIT_MS: i64 = 60_000;
/// How long an unreachable source keeps the whole address in the state `copying`, in milliseconds. A lookup
/// can take that long.
const WAITING_AFTER_MS: i64 = 5_000;

/// The result of copying from one cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    /// This cluster has every event that the source had.
    Copied,
    /// The source has no events.
    Empty,
    /// The source does not share the conversation with this cluster.
    Refused,
    /// Its events have not all arrived.
    Arriving,
    Unreachable,
}

/// Returns whether the copy is as complete as it can be. An unreachable source counts only if no other has
/// the conversation.
fn is_complete(sources: &[Source], age_ms: i64) -> bool {
    let has_copy = sources.contains(&Source::Copied);
    sources.iter().all(|source| match source {
        Source::Copied | Source::Empty => true,
        Source::Refused => has_copy || age_ms > REFUSAL_FINAL_AFTER_MS,
        Source::Arriving => has_copy && age_ms > STALL_LIMIT_MS,
        Source::Unreachable => has_copy,
    })
}

/// Returns whether an incomplete copy depends on a cluster that may never supply it.
fn is_waiting(sources: &[Source], age_ms: i64) -> bool {
    if sources.contains(&Source::Arriving) {
        age_ms > STALL_LIMIT_MS
    } else {
        sources.contains(&Source::Unreachable) && age_ms > WAITING_AFTER_MS
    }
}

impl Attempt<'_> {
    /// Fetches the account and its conversation list from the other host.
    #[crate::boxed]
    pub(super) async fn join(&self) -> Followers {
        let service = &self.federation.service;
        let Some(host) = self.host_in(&[Copying]).await? else {
            return Ok(Vec::new());
        };
        let mut scopes = Vec::new();
        if let Some(other) = service.addresses.other_host(&host) {
            let synced = self.sync_with(&host, other, true).await?;
            if matches!(synced.state, State::None | State::Joining) {
                return Err("the other host does not serve the address".into());
            }
            scopes = synced.scopes;
        }
        let copy = |scope| Work::Copy {
            scope,
            members: Vec::new(),
        };
        // The last attempt of `Activate` may lie far ahead by now.
        Ok(scopes.into_iter().map(copy).chain([Work::Activate]).collect())
    }

    #[crate::boxed]
    pub(super) async fn copy(&self, scope: Scope, members: &[Address]) -> Followers {
        let service = &self.federation.service;
        let Some(host) = self.host_in(&[Copying, Active, Leaving]).await? else {
            return Ok(Vec::new());
        };
        if service.addresses.hosting_state(&host) == Some(Leaving) {
            return Err("the address is leaving, but may stay".into());
        }
        if let Scope::Room(_) = scope {
            service.addresses.list_scopes(self.address, &[scope]).await?;
        }
        let mut work = vec![Work::Activate];
        if !self.copy_from_other_host(&host, scope).await? {
            let sources = self.restore(scope, members).await?;
            if !is_complete(&sources, self.age_ms) {
                return Err(Retry {
                    is_waiting: is_waiting(&sources, self.age_ms),
                    ..Retry::from(format!("the contacts' copies are {sources:?}"))
                });
            }
            work.extend(sources.contains(&Source::Copied).then_some(Work::Rekey(scope)));
        }
        service.addresses.log_record(&host, scope).await?;
        Ok(work)
    }

    /// Returns `false` unless another host has the log. That host may itself be waiting for it, so only the
    /// other participants' hosts can tell that there is none.
    async fn copy_from_other_host(&self, host: &Host, scope: Scope) -> Result<bool, Retry> {
        let federation = self.federation;
        // A standby that this cluster has requested has nothing more, and may be down.
        let is_source = host.standby().is_none_or(|standby| !standby.is_requested);
        let Some(other) = federation
            .service
            .addresses
            .other_host(host)
            .filter(|_| is_source)
        else {
            return Ok(false);
        };
        self.admit_sources(scope, &[]).await?;
        match self.fetch(other, scope).await {
            Source::Copied => {
                request_states(federation, other, &self.address, self.conversation(scope)).await?;
                Ok(true)
            }
            Source::Empty | Source::Refused => Ok(false),
            source => Err(format!("the other host's copy is {source:?}").into()),
        }
    }

    /// Lets the hosts of the founder, the address and `members` send a room's events.
    async fn admit_sources(&self, scope: Scope, members: &[Address]) -> Result<(), Retry> {
        if let Scope::Room(room) = scope {
            let members = members.to_vec();
            let accept = Work::Accept { room, members }.of(self.address);
            self.federation
                .runtime
                .databases
                .queue_hosting_task(&accept)
                .await?;
        }
        Ok(())
    }

    /// Applies a change of the address's keys to a copied conversation. The change skips conversations that
    /// are being copied, and no other host makes up for that.
    #[crate::boxed]
    pub(super) async fn rekey(&self, scope: Scope) -> Followers {
        if let Some(host) = self.host_in(&[Copying, Active]).await? {
            self.federation.service.addresses.acts_for(&host, scope).await?;
            self.federation
                .service
                .addresses
                .begin_key_epoch(&host, scope)
                .await?;
        }
        Ok(Vec::new())
    }

    /// This task lasts as long as the room is being copied.
    #[crate::boxed]
    pub(super) async fn accept(&self, room: RoomName) -> Followers {
        let scope = Scope::Room(room);
        let members = Vec::new();
        let copy = [Work::Copy { scope, members }.of(self.address)];
        if self
            .federation
            .runtime
            .databases
            .find_hosting_tasks(&copy)
            .await?
            .is_empty()
        {
            Ok(Vec::new())
        } else {
            Err("the room is being copied".into())
        }
    }

    #[crate::boxed]
    pub(super) async fn activate(&self) -> Followers {
        self.after(&[Kind::Join, Kind::Copy]).await?;
        let service = &self.federation.service;
        service
            .addresses
            .change_hosting_state(&self.address, Copying, Active)
            .await?;
        Ok(Vec::new())
    }

    /// Fetches what the other participants' hosts have, as far as they are reachable.
    pub(super) async fn catch_up(&self, scope: Scope) -> Result<(), Retry> {
        let sources = self.fetch_all(self.holding_clusters(scope).await?, scope).await;
        if sources.contains(&Source::Arriving) && self.age_ms <= STALL_LIMIT_MS {
            Err("events are arriving".into())
        } else {
            Ok(())
        }
    }

    /// Copies from the hosts of the contact or the founder, then from those of the room's members. The hosts
    /// of `named` are asked only while no other cluster has the room, because the request reveals its name.
    async fn restore(&self, scope: Scope, named: &[Address]) -> Result<Vec<Source>, Retry> {
        let contact = match scope {
            Scope::Direct(peer) => peer,
            Scope::Room(name) => name.founder,
        };
        let mut asked = Vec::new();
        let mut sources = Vec::new();
        let first = [contact];
        for addresses in std::iter::once(&first[..]).chain(named.chunks(SOURCES_MAX)) {
            self.admit_sources(scope, addresses).await?;
            let mut clusters = Vec::new();
            for found in join_all(addresses.iter().map(|address| self.hosts_of(address))).await {
                match found {
                    Some(hosts) => clusters.extend(hosts),
                    None => sources.push(Source::Unreachable),
                }
            }
            sources.extend(self.fetch_all(not_yet(&mut asked, clusters), scope).await);
            if sources
                .iter()
                .any(|source| matches!(source, Source::Copied | Source::Arriving))
            {
                break;
            }
        }
        if sources.contains(&Source::Refused) || sources.contains(&Source::Unreachable) {
            self.federation.network.refresh(&contact);
        }
        let clusters = self.holding_clusters(scope).await?;
        sources.extend(self.fetch_all(not_yet(&mut asked, clusters), scope).await);
        Ok(sources)
    }

    /// Returns the hosts of another address, or `None` if they cannot be found now.
    async fn hosts_of(&self, address: &Address) -> Option<Vec<ClusterId>> {
        if *address == self.address {
            return Some(Vec::new());
        }
        let found = self.federation.network.resolve(address, None).await;
        let found = found.inspect_err(|error| tracing::debug!(%error, "cannot resolve a contact"));
        Some(found.ok()??.hosts.clone())
    }

    /// Returns some of the other clusters that host a participant according to the local log.
    async fn holding_clusters(&self, scope: Scope) -> Result<Vec<ClusterId>, Retry> {
        let databases = &self.federation.runtime.databases;
        let holders = databases.holders(&[self.conversation(scope)]).await?;
        let clusters = holders.iter().flat_map(tim_federation::Holders::clusters);
        let own = self.federation.network.id();
        Ok(clusters
            .filter(|cluster| *cluster != own)
            .take(SOURCES_MAX)
            .collect())
    }

    async fn fetch_all(&self, clusters: Vec<ClusterId>, scope: Scope) -> Vec<Source> {
        join_all(clusters.into_iter().map(|cluster| self.fetch(cluster, scope))).await
    }

    async fn fetch(&self, cluster: ClusterId, scope: Scope) -> Source {
        let fetched = self.try_fetch(cluster, scope).await;
        fetched.unwrap_or_else(|Retry { reason, .. }| {
            tracing::debug!(%cluster, reason, "cannot copy a conversation");
            Source::Unreachable
        })
    }

    #[crate::boxed]
    async fn try_fetch(&self, cluster: ClusterId, scope: Scope) -> Result<Source, Retry> {
        let federation = self.federation;
        let conversation = self.conversation(scope);
        if cluster == federation.network.id() {
            let log = federation
                .runtime
                .databases
                .signed_logs(&[conversation.id()])
                .await?
                .pop();
            return Ok(log.flatten().map_or(Source::Empty, |_| Source::Copied));
        }
        Ok(
            match compare(federation, cluster, &[conversation], true).await?.pop() {
                Some(Compared::Done { heads, .. }) if heads.is_empty() => Source::Empty,
                Some(Compared::Done { heads, .. }) => self.await_heads(scope, heads).await?,
                Some(Compared::Refused) => Source::Refused,
                Some(Compared::Unavailable) | None => Source::Unreachable,
            },
        )
    }

    /// Waits for the events up to `heads`. The heads are fixed, so that the copy completes even while
    /// contacts keep writing.
    async fn await_heads(&self, scope: Scope, heads: Vec<EventRef>) -> Result<Source, Retry> {
        let wanted = [(self.conversation(scope).id(), heads)];
        for _ in 0..ARRIVAL_POLLS {
            if self.federation.runtime.databases.has_events(&wanted).await? == [true] {
                return Ok(Source::Copied);
            }
            tokio::time::sleep(ARRIVAL_POLL).await;
        }
        Ok(Source::Arriving)
    }
}

/// Returns the clusters that are not in `asked`, and adds them to it.
fn not_yet(asked: &mut Vec<ClusterId>, clusters: Vec<ClusterId>) -> Vec<ClusterId> {
    let known = asked.len();
    for cluster in clusters {
        if !asked.contains(&cluster) {
            asked.push(cluster);
        }
    }
    asked[known..].to_vec()
}

#[cfg(test)]
mod tests {
    use super::Source::{Arriving, Copied, Empty, Refused, Unreachable};
    use super::*;

    #[test]
    fn copy_waits_for_a_missing_source_only_while_no_other_has_the_log() {
        let late = STALL_LIMIT_MS + 1;
        for (sources, at_first, at_last) in [
            (&[][..], true, true),
            (&[Empty], true, true),
            (&[Copied, Unreachable, Refused], true, true),
            (&[Refused], false, true),
            (&[Copied, Arriving], false, true),
            (&[Empty, Arriving], false, false),
            (&[Empty, Unreachable], false, false),
        ] {
            let results = (is_complete(sources, 0), is_complete(sources, late));
            assert_eq!(results, (at_first, at_last), "{sources:?}");
        }
    }

    #[test]
    fn copy_is_waiting_once_a_source_has_had_time_to_supply_it() {
        for (sources, expected) in [
            (&[Empty, Unreachable][..], [false, true, true]),
            (&[Unreachable, Arriving], [false, false, true]),
            (&[Refused], [false, false, false]),
        ] {
            let ages = [0, WAITING_AFTER_MS + 1, STALL_LIMIT_MS + 1];
            assert_eq!(
                ages.map(|age_ms| is_waiting(sources, age_ms)),
                expected,
                "{sources:?}"
            );
        }
    }
}
