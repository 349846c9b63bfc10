//! Presence lookups across the cluster, for everything but the delivery of stored entries.

use super::Runtime;
use crate::batcher::Batcher;
use futures::future::join_all;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::{AccountId, NodeName};
use tim_core::placement;
use tim_core::presence::{Lookup, SessionEntry};
use tokio::sync::oneshot;

/// The pause between the shared lookups of a busy node.
const PAUSE_MS_PER_NODE: u64 = 8;
/// A shared lookup leaves out the accounts of a primary that takes longer.
const SHARED_TIMEOUT: Duration = Duration::from_secs(1);
/// Requests in one shared lookup.
const REQUESTS_MAX: usize = 256;

/// The sessions of some accounts.
pub type Sessions = Arc<HashMap<AccountId, Vec<SessionEntry>>>;
type Request = (Vec<AccountId>, oneshot::Sender<Sessions>);

/// The requests that wait for the next shared lookup.
#[derive(Debug)]
pub struct SharedLookups(Arc<Batcher<Request>>);

impl Default for SharedLookups {
    fn default() -> Self {
        Self(Arc::new(Batcher::new(1)))
    }
}

impl Runtime {
    /// [`Self::look_up_all`] for frequent, small requests. On a busy node they share their calls to peers, so the result may have
    /// further accounts.
    #[crate::boxed]
    pub async fn look_up_shared(self: &Arc<Self>, accounts: Vec<AccountId>) -> Sessions {
        if self.view.load().nodes().len() == 1 || !self.databases.request_load.is_busy() {
            return Arc::new(self.sessions_within(accounts, SHARED_TIMEOUT).await.collect());
        }
        let ((reply, sessions), runtime) = (oneshot::channel(), Arc::clone(self));
        let run = move |requests: Vec<Request>| {
            let (runtime, is_full) = (Arc::clone(&runtime), requests.len() == REQUESTS_MAX);
            // In a task, so that a slow peer does not hold up the next lookup.
            tokio::spawn(Arc::clone(&runtime).answer_lookups(requests));
            async move {
                if !is_full {
                    runtime.databases.request_load.pause(PAUSE_MS_PER_NODE).await;
                }
            }
        };
        self.shared_lookups
            .0
            .add((accounts, reply), Duration::ZERO, REQUESTS_MAX, run);
        sessions.await.unwrap_or_default()
    }

    async fn answer_lookups(self: Arc<Self>, requests: Vec<Request>) {
        let (accounts, replies): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
        let accounts: HashSet<AccountId> = accounts.into_iter().flatten().collect();
        let found = self
            .sessions_within(accounts.into_iter().collect(), SHARED_TIMEOUT)
            .await;
        let found: Sessions = Arc::new(found.collect());
        for reply in replies {
            drop(reply.send(Arc::clone(&found)));
        }
    }

    /// Returns an account's sessions according to its presence primary, or none if the primary is unreachable.
    #[crate::boxed]
    pub async fn look_up(&self, account: &AccountId) -> Vec<SessionEntry> {
        let mut found = self.look_up_all(vec![account.clone()]).await;
        found.pop().map(|(_, sessions)| sessions).unwrap_or_default()
    }

    /// Returns whether the account's presence primary confirms that it is offline. Returns false if the primary is
    /// unreachable or unsure.
    #[crate::boxed]
    pub async fn is_absent(&self, account: &AccountId) -> bool {
        !self.absent_among(vec![account.clone()]).await.is_empty()
    }

    /// Returns the accounts that their presence primary confirms as offline. Omits accounts whose primary is
    /// unreachable or unsure.
    #[crate::boxed]
    pub async fn absent_among(&self, accounts: Vec<AccountId>) -> Vec<AccountId> {
        let found = self.ask_primaries(accounts, Duration::MAX).await.into_iter();
        let absent = found.filter(|(_, lookup)| *lookup == Some(Lookup::Nobody));
        absent.map(|(account, _)| account).collect()
    }

    /// Returns the accounts' sessions according to their presence primaries, in any order.
    #[crate::boxed]
    pub async fn look_up_all(&self, accounts: Vec<AccountId>) -> Vec<(AccountId, Vec<SessionEntry>)> {
        self.sessions_within(accounts, Duration::MAX).await.collect()
    }

    async fn sessions_within(
        &self,
        accounts: Vec<AccountId>,
        timeout: Duration,
    ) -> impl Iterator<Item = (AccountId, Vec<SessionEntry>)> + use<> {
        let found = self.ask_primaries(accounts, timeout).await.into_iter();
        found.map(|(account, lookup)| match lookup {
            Some(Lookup::Found(sessions) | Lookup::Unknown { seen: sessions }) => (account, sessions),
            Some(Lookup::Nobody) | None => (account, Vec::new()),
        })
    }

    /// Sends one lookup to each primary. The accounts of an unreachable primary get `None`.
    async fn ask_primaries(
        &self,
        accounts: Vec<AccountId>,
        timeout: Duration,
    ) -> Vec<(AccountId, Option<Lookup>)> {
        let view = self.view.load_full();
        let mut found = Vec::with_capacity(accounts.len());
        let mut by_primary: HashMap<NodeName, Vec<AccountId>> = HashMap::new();
        for account in accounts {
            match placement::shard_owners_of(&account, &view).primary.cloned() {
                Some(primary) => by_primary.entry(primary).or_default().push(account),
                None => found.push((account, None)),
            }
        }
        let view = view.hash();
        let ask = |(primary, accounts): (NodeName, Vec<AccountId>)| async move {
            let lookups = match primary == self.name {
                true => self.engine.look_up(primary, accounts.clone()).await,
                false => {
                    let found =
                        tokio::time::timeout(timeout, self.peers.look_up(&primary, view, &accounts)).await;
                    found.ok().flatten().unwrap_or_default()
                }
            };
            (accounts, lookups)
        };
        for (accounts, lookups) in join_all(by_primary.into_iter().map(ask)).await {
            let lookups = lookups.into_iter().map(Some).chain(std::iter::repeat(None));
            found.extend(accounts.into_iter().zip(lookups));
        }
        found
    }
}
