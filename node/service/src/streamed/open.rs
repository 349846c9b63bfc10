//! The state that a node's streamed messages share: their count, their names, and the batches in which they
//! are checked.

use super::registry::Registry;
use crate::error::Error;
use crate::limits::shares::{Share, Shares};
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::protocol::STREAM_INTERRUPTED;
use tim_core::id::{AccountId, ConversationId, Version};
use tim_core::presence::SessionEntry;
use tim_core::tenant::Tenant;
use tim_node_runtime::Runtime;
use tim_telemetry::{Counter, UpDownCounter, attribute, counter, names, up_down_counter};
use tim_wire::ErrorCode;
use tokio::sync::oneshot;

/// How long a batch waits for further streams.
pub(super) const BATCH_DELAY: Duration = Duration::from_millis(50);
/// The time allowed for a batch, or for the check of one stream.
pub(super) const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
const ACCOUNTS_PER_LOOKUP: usize = 8_192;

/// The open sessions of some accounts.
pub(super) type Sessions = HashMap<AccountId, Vec<SessionEntry>>;

#[derive(Debug)]
struct Poll {
    conversation: ConversationId,
    accounts: Arc<[AccountId]>,
    reply: oneshot::Sender<(Version, Arc<Sessions>)>,
}

#[derive(Debug, Default)]
struct Counts {
    total: u32,
    by_account: HashMap<AccountId, u32>,
}

#[derive(Debug)]
pub(super) struct OpenStreams {
    counts: Mutex<Counts>,
    shares: Shares,
    /// The next batch. Its first poll starts the task that runs it.
    polls: Mutex<Vec<Poll>>,
    pub(super) registry: Registry,
    open: UpDownCounter,
    ended: Counter,
}

/// Counts one stream against the limits until it is dropped.
#[derive(Debug)]
pub(super) struct Slot {
    streams: Arc<OpenStreams>,
    account: AccountId,
    _share: Option<Share>,
}

impl Default for OpenStreams {
    fn default() -> Self {
        Self {
            counts: Mutex::default(),
            shares: Shares::default(),
            polls: Mutex::default(),
            registry: Registry::default(),
            open: up_down_counter(&names::STREAMED_COUNT),
            ended: counter(&names::STREAMED_ENDED),
        }
    }
}

impl OpenStreams {
    pub(super) fn admit(
        self: &Arc<Self>,
        runtime: &Runtime,
        account: &AccountId,
        tenant: Option<&Tenant>,
    ) -> Result<Slot, Error> {
        let config = &runtime.config.streamed_messages;
        let mut counts = self.counts.lock();
        let own = counts.by_account.get(account).copied().unwrap_or(0);
        let share = self.shares.take(tenant, config.streams_per_node_max as usize);
        for (key, is_full, max) in [
            (
                "streamed_messages.streams_per_account_max",
                own >= config.streams_per_account_max,
                config.streams_per_account_max,
            ),
            (
                "streamed_messages.streams_per_node_max",
                counts.total >= config.streams_per_node_max || share.is_none(),
                config.streams_per_node_max,
            ),
        ] {
            if is_full {
                runtime.metrics.limit_reached(key);
                let detail = format!(
                    "too many open streams ({key} is {max}); wait until one ends, or send an ordinary message"
                );
                return Err(Error::refused(ErrorCode::OverEntry, &STREAM_INTERRUPTED, detail));
            }
        }
        counts.total += 1;
        counts.by_account.insert(account.clone(), own + 1);
        self.open.add(1, &[]);
        Ok(Slot {
            streams: Arc::clone(self),
            account: account.clone(),
            _share: share,
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.counts.lock().total == 0
    }

    pub(super) fn count_ended(&self, outcome: &'static str) {
        self.ended.add(1, &[attribute(&names::STREAMED_OUTCOME, outcome)]);
    }

    /// Returns a conversation's version and the sessions of at least `accounts`, with queries that many
    /// streams share. Returns `None` if any database of the batch has failed.
    pub(super) async fn poll(
        self: &Arc<Self>,
        runtime: &Arc<Runtime>,
        (conversation, accounts): (ConversationId, Arc<[AccountId]>),
    ) -> Option<(Version, Arc<Sessions>)> {
        let (reply, response) = oneshot::channel();
        let is_first = {
            let mut polls = self.polls.lock();
            polls.push(Poll {
                conversation,
                accounts,
                reply,
            });
            polls.len() == 1
        };
        if is_first {
            let streams = Arc::clone(self);
            let runtime = Arc::clone(runtime);
            tokio::spawn(async move {
                tokio::time::sleep(BATCH_DELAY).await;
                let polls = std::mem::take(&mut *streams.polls.lock());
                let _ = tokio::time::timeout(CHECK_TIMEOUT, run_batch(&runtime, polls)).await;
            });
        }
        response.await.ok()
    }
}

#[crate::boxed]
async fn run_batch(runtime: &Runtime, polls: Vec<Poll>) {
    let conversations: Vec<ConversationId> = polls.iter().map(|poll| poll.conversation).collect();
    let Ok(states) = runtime.databases.conversation_states(&conversations).await else {
        return;
    };
    let accounts: HashSet<AccountId> = polls
        .iter()
        .flat_map(|poll| poll.accounts.iter().cloned())
        .collect();
    let sessions = Arc::new(look_up(runtime, &Vec::from_iter(accounts)).await);
    for (poll, state) in polls.into_iter().zip(states) {
        // The stream may have ended.
        drop(poll.reply.send((state.version, Arc::clone(&sessions))));
    }
}

pub(super) async fn look_up(runtime: &Runtime, accounts: &[AccountId]) -> Sessions {
    let mut sessions = Sessions::new();
    for accounts in accounts.chunks(ACCOUNTS_PER_LOOKUP) {
        sessions.extend(runtime.look_up_all(accounts.to_vec()).await);
    }
    sessions
}

impl Drop for Slot {
    fn drop(&mut self) {
        let Self { streams, account, .. } = self;
        let mut counts = streams.counts.lock();
        counts.total -= 1;
        match counts.by_account.get_mut(account) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(counts.by_account.remove(account)),
        }
        streams.open.add(-1, &[]);
    }
}
