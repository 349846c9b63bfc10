//! Runs the queue of work for hosted addresses: standby hosts, moves, restatement and the end of hosting.
//!
//! One node per database runs that database's tasks. Every task is safe to repeat, and is retried by itself,
//! so that one unreachable cluster delays no other task.

mod change;
mod copy;
mod files;
mod leave;
mod other_host;
mod recover;
pub(super) mod resync;
mod server;

pub(super) use files::request_offers;
pub(super) use server::service;

use super::Federation;
use std::collections::HashMap;
use std::time::Duration;
use tim_core::duty::Duty;
use tim_federation::Address;
use tim_node_runtime::clock;
use tim_store::hosting_task::{Kind, Next, Queued, Task, Work};
use tim_store::{Host, HostingState};
use tim_telemetry::{attribute, counter, names};
use tokio::task::{Id, JoinSet};
use tokio::time::{sleep, timeout};
use tracing::Instrument;

/// Tasks that one node runs at a time.
const RUNNING_MAX: usize = 32;
/// The longest pause between two reads of the queue.
const POLL_MS: i64 = 1_000;
/// The shortest pause between two reads, so that one read follows many finished tasks.
const POLL_MIN: Duration = Duration::from_millis(10);
/// The time limit of one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_mins(5);
/// The bounds of the delay before a retry, in milliseconds.
const RETRY_MIN_MS: i64 = 200;
const RETRY_MAX_MS: i64 = 300_000;
/// The delay for a task that has outlasted [`EXPIRY_MS`], in milliseconds.
const RETRY_OLD_MS: i64 = 3_600_000;
/// How long a task waits for a cluster that the user does not control, in milliseconds: 30 days.
const EXPIRY_MS: i64 = 30 * 24 * 3_600_000;

/// Why a task must be retried.
#[derive(Debug)]
struct Retry {
    reason: String,
    /// Whether it needs a cluster that may never return.
    is_waiting: bool,
    /// When it is due whatever the backoff, in Unix milliseconds.
    latest_ms: i64,
}

impl<E: std::fmt::Display> From<E> for Retry {
    fn from(reason: E) -> Self {
        Self {
            reason: reason.to_string(),
            is_waiting: false,
            latest_ms: i64::MAX,
        }
    }
}

/// The work that follows a finished task.
type Followers = Result<Vec<Work>, Retry>;

/// The result of a successful attempt.
enum Done {
    Followers(Vec<Work>),
    /// The task recurs at this time, in Unix milliseconds.
    RepeatAt(i64),
}

/// One attempt of a task.
#[derive(Clone, Copy)]
struct Attempt<'a> {
    federation: &'a Federation,
    address: Address,
    /// The time since the task was queued, in milliseconds.
    age_ms: i64,
}

/// Runs the due tasks for as long as the node does.
#[crate::boxed]
pub(super) async fn run(federation: Federation) {
    let mut running = JoinSet::new();
    let mut keys = HashMap::<Id, Vec<u8>>::new();
    loop {
        let mut wait_ms = POLL_MS;
        for queued in next_tasks(&federation).await {
            let key = queued.key().to_vec();
            let due_in_ms = queued.due_ms - clock::wall_ms();
            if due_in_ms > 0 {
                wait_ms = wait_ms.min(due_in_ms);
            } else if keys.len() < RUNNING_MAX && !keys.values().any(|other| *other == key) {
                keys.insert(running.spawn(run_task(federation.clone(), queued)).id(), key);
            }
        }
        let mut ended = tokio::select! {
            Some(ended) = running.join_next_with_id() => Some(ended),
            () = sleep(Duration::from_millis(wait_ms.unsigned_abs())) => None,
        };
        sleep(POLL_MIN).await;
        while let Some(one) = ended.take().or_else(|| running.try_join_next_with_id()) {
            keys.remove(&one.map_or_else(|error| error.id(), |(id, ())| id));
        }
    }
}

/// Returns the first tasks of the databases that this node is responsible for, the earliest first.
async fn next_tasks(federation: &Federation) -> Vec<Queued> {
    let runtime = &federation.runtime;
    let mut tasks = Vec::new();
    for name in runtime.databases.migrated() {
        if !runtime.owns(Duty::Hosting(&name)) || runtime.databases.error_at(&name).is_some() {
            continue;
        }
        match runtime.databases.next_hosting_tasks(&name, 2 * RUNNING_MAX).await {
            Ok(found) => tasks.extend(found),
            Err(report) => tracing::debug!(database = %name, %report, "cannot read the hosting tasks"),
        }
    }
    tasks.sort_by_key(|queued| queued.due_ms);
    tasks
}

async fn run_task(federation: Federation, queued: Queued) {
    let next = match &queued.task {
        Some(task) => {
            let span = tracing::debug_span!("hosting task", kind = ?task.work.kind());
            attempt(&federation, task, queued.since_ms).instrument(span).await
        }
        None => Next::Done(Vec::new()),
    };
    if let Err(report) = federation
        .runtime
        .databases
        .settle_hosting_task(&queued, &next)
        .await
    {
        tracing::debug!(%report, "cannot record the result of a hosting task");
        sleep(Duration::from_millis(POLL_MS.unsigned_abs())).await;
    }
}

#[crate::boxed]
async fn attempt(federation: &Federation, task: &Task, since_ms: i64) -> Next {
    let address = task.address;
    let kind = task.work.kind();
    let attempt = Attempt {
        federation,
        address,
        age_ms: clock::wall_ms() - since_ms,
    };
    let result = timeout(ATTEMPT_TIMEOUT, attempt.perform(&task.work)).await;
    let now_ms = clock::wall_ms();
    let (outcome, next) = match result.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(Done::RepeatAt(due_ms)) => ("done", Next::RepeatAt(due_ms)),
        Ok(Done::Followers(work)) => match &work[..] {
            [next @ Work::Files(pass)] => {
                let task = Box::new(next.clone().of(address));
                ("done", Next::ContinueAt(task, now_ms + files::delay_ms(pass)))
            }
            _ => (
                "done",
                Next::Done(work.into_iter().map(|work| work.of(address)).collect()),
            ),
        },
        Err(Retry { reason, .. }) if attempt.age_ms > EXPIRY_MS && expires(kind) => {
            tracing::warn!(
                ?kind,
                reason,
                "dropped a hosting task that has failed for 30 days"
            );
            ("expired", Next::Done(Vec::new()))
        }
        Err(Retry {
            reason,
            is_waiting,
            latest_ms,
        }) => {
            tracing::debug!(?kind, reason, "a hosting task will be retried");
            let next = if is_waiting {
                Next::WaitUntil
            } else {
                Next::RetryAt
            };
            (
                "retried",
                next(latest_ms.min(now_ms + retry_delay_ms(now_ms - since_ms))),
            )
        }
    };
    counter(&names::FEDERATION_HOSTING_TASKS).add(1, &[attribute(&names::HOSTING_OUTCOME, outcome)]);
    next
}

/// Returns whether a task gives up after [`EXPIRY_MS`]. A copy never does, because this cluster would
/// then sign without the log, which voids the address's earlier events. The others wait for the user's other
/// host, until the user publishes a new record.
fn expires(kind: Kind) -> bool {
    matches!(kind, Kind::Announce | Kind::Withdraw)
}

/// The delay grows with the task's age, so that a retry follows the end of an outage within a fraction of its
/// length.
fn retry_delay_ms(age_ms: i64) -> i64 {
    let max_ms = if age_ms > EXPIRY_MS {
        RETRY_OLD_MS
    } else {
        RETRY_MAX_MS
    };
    (age_ms / 8).clamp(RETRY_MIN_MS, max_ms)
}

impl<'a> Attempt<'a> {
    /// For a step that a call from another cluster causes.
    fn of(federation: &'a Federation, address: Address) -> Self {
        Self {
            federation,
            address,
            age_ms: 0,
        }
    }

    #[crate::boxed]
    async fn perform(&self, work: &Work) -> Result<Done, Retry> {
        let followers = match work {
            Work::Sync => return self.sync().await,
            Work::Changed { former } => self.spread_change(former).await,
            Work::Announce(cluster) => self.announce(*cluster).await,
            Work::Log(scope) => self.log(*scope).await,
            Work::Rekey(scope) => self.rekey(*scope).await,
            Work::Restate(scope) => self.restate(*scope).await,
            Work::Join => self.join().await,
            Work::Copy { scope, members } => self.copy(*scope, members).await,
            Work::Accept { room, .. } => self.accept(*room).await,
            Work::Activate => self.activate().await,
            Work::Leave { record, is_planned } => self.leave(record, *is_planned).await,
            Work::Handover(scope) => self.hand_over(*scope).await,
            Work::Close(sent) => self.close(*sent).await,
            Work::Withdraw(scope, sent) => self.withdraw(*scope, *sent).await,
            Work::Files(pass) => self.offer_files(pass).await,
            Work::Erase => self.erase().await,
            Work::Recover => self.recover().await,
            Work::Retire => self.retire().await,
        };
        followers.map(Done::Followers)
    }

    /// Returns the address's row if this cluster hosts it in one of these states.
    async fn host_in(&self, states: &[HostingState]) -> Result<Option<Host>, Retry> {
        let service = &self.federation.service;
        let host = service.addresses.current_host(&self.address).await?;
        Ok(host.filter(|host| {
            service
                .addresses
                .hosting_state(host)
                .is_some_and(|state| states.contains(&state))
        }))
    }

    /// Fails while the address has a task of one of the kinds.
    async fn after(&self, kinds: &[Kind]) -> Result<(), Retry> {
        if self
            .federation
            .service
            .addresses
            .has_task(self.address, kinds)
            .await?
        {
            Err(format!("waiting for {kinds:?}").into())
        } else {
            Ok(())
        }
    }
}
