//! Remembers long waits, so that a request that turns out slow can say where its time went.
//!
//! Nothing is passed along with a request. A wait is filed under the task that has waited, and the request
//! later collects those of its own task. The waits of a message, which passes through several tasks and
//! nodes, are filed under its key. A short wait costs one comparison.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task;
use tokio::time::Instant;

/// Shorter waits are not remembered.
pub const WAIT_MIN: Duration = Duration::from_millis(25);
/// Most waits of tasks. A further one evicts the oldest.
const OF_TASKS_MAX: usize = 2_048;
/// Most messages with waits. Further ones are left without, because the oldest are reported first.
const MESSAGES_MAX: usize = 1_024;
/// Most waits of one request, of which the longest are kept.
pub const PER_REQUEST_MAX: usize = 32;
/// A message's waits that nobody has collected are evicted after this time.
const UNCOLLECTED_MAX: Duration = Duration::from_secs(5);
/// After this time, the waits of an [awaited](await_message) message are filed although it is still on its
/// way.
const OVERDUE: Duration = Duration::from_secs(20);
/// Longest time for which a message is awaited. It leaves its shard time to notice that it is overdue.
const AWAITED_MAX: Duration = Duration::from_secs(35);

/// What a request has waited for. Where two waits overlap, the later variant is the more specific one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// The next cycle of a busy node. This wait is intended, so it does not make a request slow.
    Pacing,
    /// The recipient's confirmation of a delivery.
    Client,
    /// The lookup of the recipients' sessions.
    Presence,
    /// Another node, or the network to it.
    Peer,
    /// Its turn at the conversation's home.
    Queue,
    SendHook,
    /// The end of a repartition's write pause, or the new map.
    Cutover,
    /// A database's response.
    Database,
    /// A free connection to a database.
    Pool,
    /// A database to which the node cannot connect.
    Unreachable,
}

impl Cause {
    const ALL: [Self; 10] = [
        Self::Pacing,
        Self::Client,
        Self::Presence,
        Self::Peer,
        Self::Queue,
        Self::SendHook,
        Self::Cutover,
        Self::Database,
        Self::Pool,
        Self::Unreachable,
    ];

    /// Returns the name in telemetry, in the status and between nodes.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pacing => "pacing",
            Self::Client => "client",
            Self::Presence => "presence",
            Self::Peer => "peer",
            Self::Queue => "queue",
            Self::SendHook => "send_hook",
            Self::Cutover => "cutover",
            Self::Database => "database",
            Self::Pool => "pool",
            Self::Unreachable => "unreachable",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|cause| cause.name() == name)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wait {
    pub cause: Cause,
    /// The name of the database or node, if the cause has one.
    pub place: String,
    pub from: Instant,
    pub until: Instant,
}

impl Wait {
    pub fn new(cause: Cause, place: &str, from: Instant, until: Instant) -> Self {
        Self {
            cause,
            place: place.to_owned(),
            from,
            until,
        }
    }

    pub fn duration(&self) -> Duration {
        self.until.saturating_duration_since(self.from)
    }
}

#[derive(Default)]
struct Filed {
    of_tasks: VecDeque<(task::Id, Wait)>,
    of_messages: HashMap<[u8; 16], (Instant, Vec<Wait>)>,
    /// The messages whose sender has left. The rate limit of records and [`AWAITED_MAX`] bound them.
    awaited: HashMap<[u8; 16], Awaited>,
}

struct Awaited {
    since: Instant,
    /// A message that is sent again has a record for each attempt.
    records: Vec<oneshot::Sender<Vec<Wait>>>,
}

static FILED: LazyLock<Mutex<Filed>> = LazyLock::new(Mutex::default);
/// Spares the lock while no message is slow.
static HAS_MESSAGES: AtomicBool = AtomicBool::new(false);
/// Spares the lock while no message is awaited.
static HAS_AWAITED: AtomicBool = AtomicBool::new(false);

fn filed() -> MutexGuard<'static, Filed> {
    FILED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Files a wait of the current task, if it was long.
pub fn note(cause: Cause, place: &str, from: Instant, until: Instant) {
    if until.saturating_duration_since(from) >= WAIT_MIN {
        note_all(vec![Wait::new(cause, place, from, until)]);
    }
}

/// Files waits under the current task.
pub fn note_all(waits: Vec<Wait>) {
    let Some(task) = task::try_id().filter(|_| !waits.is_empty()) else {
        return;
    };
    let of_tasks = &mut filed().of_tasks;
    for wait in waits {
        if of_tasks.len() == OF_TASKS_MAX {
            of_tasks.pop_front();
        }
        of_tasks.push_back((task, wait));
    }
}

/// Files the current task's waits under the task for which it has worked.
pub fn hand_over(to: task::Id) {
    let own = task::try_id();
    for (task, _) in &mut filed().of_tasks {
        if Some(*task) == own {
            *task = to;
        }
    }
}

/// Returns the current task's waits that have ended after `since`.
pub fn of_task(since: Instant) -> Vec<Wait> {
    let own = task::try_id();
    let filed = filed();
    let recent = filed.of_tasks.iter();
    recent
        .filter(|(task, wait)| Some(*task) == own && wait.until > since)
        .map(|(_, wait)| wait.clone())
        .collect()
}

/// Files waits under a message's key. `waits` is called only if there is room.
pub fn attach(key: [u8; 16], waits: impl FnOnce() -> Vec<Wait>) {
    let now = Instant::now();
    {
        let of_messages = &mut filed().of_messages;
        if of_messages.len() >= MESSAGES_MAX {
            of_messages.retain(|_, (since, _)| now.saturating_duration_since(*since) < UNCOLLECTED_MAX);
        }
        if of_messages.len() >= MESSAGES_MAX && !of_messages.contains_key(&key) {
            return;
        }
    }
    let mut waits = waits();
    let of_messages = &mut filed().of_messages;
    let (_, all) = of_messages.entry(key).or_insert((now, Vec::new()));
    all.append(&mut waits);
    all.sort_by_key(|wait| std::cmp::Reverse(wait.duration()));
    all.truncate(PER_REQUEST_MAX);
    HAS_MESSAGES.store(true, Ordering::Relaxed);
}

/// Removes a message's waits, and returns them.
pub fn detach(key: [u8; 16]) -> Vec<Wait> {
    if !HAS_MESSAGES.load(Ordering::Relaxed) {
        return Vec::new();
    }
    let of_messages = &mut filed().of_messages;
    let found = of_messages.remove(&key);
    HAS_MESSAGES.store(!of_messages.is_empty(), Ordering::Relaxed);
    found.map(|(_, waits)| waits).unwrap_or_default()
}

/// Returns the waits of a message once they are [complete]. A wait is filed only when it ends, and the
/// conversation's home reports its own with the response.
pub(crate) fn await_message(key: [u8; 16]) -> impl Future<Output = Vec<Wait>> {
    let (record, reported) = oneshot::channel();
    let mut all = filed();
    let awaited = all.awaited.entry(key).or_insert_with(|| Awaited {
        since: Instant::now(),
        records: Vec::new(),
    });
    awaited.records.push(record);
    HAS_AWAITED.store(true, Ordering::Relaxed);
    drop(all);
    async move {
        match tokio::time::timeout(AWAITED_MAX, reported).await {
            Ok(Ok(waits)) => waits,
            _ => {
                complete(key);
                detach(key)
            }
        }
    }
}

/// Returns whether a record waits for this message's waits.
pub fn is_awaited(key: [u8; 16]) -> bool {
    HAS_AWAITED.load(Ordering::Relaxed) && filed().awaited.contains_key(&key)
}

/// Passes a message's waits to the records that await them. They stay filed, for a sender that has returned.
pub fn complete(key: [u8; 16]) {
    if !HAS_AWAITED.load(Ordering::Relaxed) {
        return;
    }
    let mut all = filed();
    let Some(awaited) = all.awaited.remove(&key) else {
        return;
    };
    HAS_AWAITED.store(!all.awaited.is_empty(), Ordering::Relaxed);
    let waits = all.of_messages.get(&key).map(|(_, waits)| waits.clone());
    drop(all);
    for record in awaited.records {
        drop(record.send(waits.clone().unwrap_or_default()));
    }
}

/// Evicts the waits that nobody will collect, and returns the awaited messages that are overdue. Call it at
/// least every 10 s.
pub fn sweep() -> Vec<[u8; 16]> {
    let mut all = filed();
    all.of_messages
        .retain(|_, (since, _)| since.elapsed() < 2 * AWAITED_MAX);
    HAS_MESSAGES.store(!all.of_messages.is_empty(), Ordering::Relaxed);
    let mut overdue = Vec::new();
    for (key, awaited) in &all.awaited {
        if awaited.since.elapsed() >= OVERDUE {
            overdue.push(*key);
        }
    }
    overdue
}

/// Divides the time from `from` to `until` among overlapping waits. The most specific cause wins.
pub(crate) fn timeline(waits: &[Wait], from: Instant, until: Instant) -> Vec<Wait> {
    let ends = waits.iter().flat_map(|wait| [wait.from, wait.until]);
    let mut moments: Vec<Instant> = ends.map(|moment| moment.min(until).max(from)).collect();
    moments.sort_unstable();
    moments.dedup();
    let mut divided: Vec<Wait> = Vec::new();
    for pair in moments.windows(2) {
        let covering = waits
            .iter()
            .filter(|wait| wait.from <= pair[0] && pair[1] <= wait.until);
        let Some(wait) = covering.max_by_key(|wait| wait.cause) else {
            continue;
        };
        match divided.last_mut() {
            Some(last) if last.until == pair[0] && last.cause == wait.cause && last.place == wait.place => {
                last.until = pair[1];
            }
            _ => divided.push(Wait::new(wait.cause, &wait.place, pair[0], pair[1])),
        }
    }
    divided
}

/// Returns how much of the time from `from` to `until` was spent on pacing alone.
pub(crate) fn paced(waits: &[Wait], from: Instant, until: Instant) -> Duration {
    if !waits.iter().any(|wait| wait.cause == Cause::Pacing) {
        return Duration::ZERO;
    }
    let divided = timeline(waits, from, until);
    let pacing = divided.iter().filter(|wait| wait.cause == Cause::Pacing);
    pacing.map(Wait::duration).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pacing_counts_once_and_excuses_no_other_wait() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let wait = |cause, from, until| Wait::new(cause, "", at(from), at(until));
        let waits = [
            wait(Cause::Pacing, 0, 600),
            wait(Cause::Pacing, 300, 900),
            wait(Cause::Database, 800, 1_500),
        ];
        assert_eq!(paced(&waits, at(100), at(1_500)), Duration::from_millis(700));
    }

    #[test]
    fn each_moment_of_a_request_goes_to_its_most_specific_wait() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let wait = |cause, from, until| Wait::new(cause, "", at(from), at(until));
        let waits = [
            wait(Cause::Database, 0, 20),
            wait(Cause::Peer, 30, 200),
            wait(Cause::Pool, 40, 50),
            wait(Cause::Database, 45, 60),
            wait(Cause::Database, 60, 70),
        ];
        let expected = [
            wait(Cause::Database, 10, 20),
            wait(Cause::Peer, 30, 40),
            wait(Cause::Pool, 40, 50),
            wait(Cause::Database, 50, 70),
            wait(Cause::Peer, 70, 100),
        ];
        assert_eq!(timeline(&waits, at(10), at(100)), expected);
    }

    #[tokio::test]
    async fn memory_is_bounded_while_everything_is_slow() {
        let filing = tokio::spawn(async {
            let from = Instant::now();
            let until = from + WAIT_MIN;
            for number in 0..2 * OF_TASKS_MAX as u128 {
                note(Cause::Database, "d0", from, until);
                let wait = Wait::new(Cause::Queue, "", from, until);
                attach(number.to_be_bytes(), || vec![wait; 2 * PER_REQUEST_MAX]);
            }
        });
        filing.await.unwrap();
        assert_eq!(filed().of_tasks.len(), OF_TASKS_MAX);
        assert_eq!(filed().of_messages.len(), MESSAGES_MAX);
        let (_, kept) = filed().of_messages.drain().next().unwrap().1;
        assert_eq!(kept.len(), PER_REQUEST_MAX);
    }
}
