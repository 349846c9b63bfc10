//! Connection limits, as permits that are released on drop.
//!
//! At the limit for sockets or for unauthenticated connections, a new one evicts the oldest unauthenticated
//! one, so idle connections cannot lock clients out. A connection whose login is being processed is never
//! evicted.

use crate::capacity::{MemoryCap, PortBudget};
use crate::log_limit::LogLimit;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tim_catalogue::{Report, node::OVERLOADED};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// How many connections beyond the limit are kept briefly, so that they can receive a rejection.
const TURNED_AWAY_MAX: usize = 1_000;
/// Eviction begins when fewer sockets are free, so that the listener need not wait for each one to close.
const FREE_SOCKETS_MIN: usize = 4;
/// Where the system leaves little room, a connection has this long for its request before it can be evicted.
/// A burst then waits in the listen queue, instead of evicting its own connections before they have a
/// response.
const GRACE: Duration = Duration::from_millis(250);
/// How often the listener looks for room meanwhile.
const GRACE_POLL: Duration = Duration::from_millis(2);
/// How long the status reports a refusal.
const REFUSAL_SHOWN: Duration = Duration::from_secs(60);

/// The origin of the connection limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Constraint {
    Configuration,
    OpenFiles,
    Memory,
}

impl Constraint {
    /// Returns its name in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Configuration => "limits.connections_max",
            Self::OpenFiles => "open_files",
            Self::Memory => "memory",
        }
    }

    /// Returns the error for a refused client.
    pub fn text(self) -> &'static str {
        match self {
            Self::Configuration => "this node has reached its connection limit (limits.connections_max)",
            Self::OpenFiles => "this node has reached its connection limit (open files)",
            Self::Memory => "this node has reached its connection limit (memory)",
        }
    }
}

/// Counts one listener's connections against their limits.
#[derive(Debug)]
pub struct Admission {
    budget: PortBudget,
    memory_cap: Mutex<Option<MemoryCap>>,
    sockets: Arc<Semaphore>,
    connections: Counted,
    /// Connections beyond that limit, which are being rejected.
    turned_away: Counted,
    /// Unauthenticated connections, both WebSocket and HTTP.
    unauthenticated: Arc<Unauthenticated>,
    last_refusal: Mutex<Option<(Constraint, Instant)>>,
    log: LogLimit,
}

#[derive(Debug, Default)]
struct Counted {
    taken: Arc<AtomicUsize>,
}

/// A permit for one connection, released on drop.
#[derive(Debug)]
pub struct Permit(Arc<AtomicUsize>);

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Counted {
    fn take(&self, most: usize) -> Option<Permit> {
        let place = Permit(Arc::clone(&self.taken));
        // Increment first, so that two concurrent callers cannot both get the last permit.
        (self.taken.fetch_add(1, Ordering::Relaxed) < most).then_some(place)
    }
}

/// The unauthenticated connections.
#[derive(Debug)]
struct Unauthenticated {
    busy_max: usize,
    line: Mutex<Line>,
}

#[derive(Debug, Default)]
struct Line {
    next: u64,
    /// Evictable connections, by arrival time and number.
    waiting: BTreeMap<(Instant, u64), Arc<EvictionSignal>>,
    /// The number of connections that are exempt from eviction because their login is being processed.
    busy: usize,
}

/// Signals a connection that it is evicted, to free its permit or its memory.
#[derive(Debug, Default)]
pub struct EvictionSignal {
    to_go: AtomicBool,
    waker: AtomicWaker,
}

impl EvictionSignal {
    /// Evicts the connection.
    pub fn to_go(&self) {
        self.to_go.store(true, Ordering::Release);
        self.waker.wake();
    }

    /// Ready once the connection is evicted.
    pub fn poll(&self, context: &Context<'_>) -> Poll<()> {
        self.waker.register(context.waker());
        if self.to_go.load(Ordering::Acquire) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }
}

/// The permit of one unauthenticated connection.
#[derive(Debug)]
pub struct UnauthenticatedPermit {
    unauthenticated: Arc<Unauthenticated>,
    position: (Instant, u64),
    call: Arc<EvictionSignal>,
    is_busy: bool,
}

/// The result of admitting a new connection.
#[derive(Debug)]
pub struct Admitted {
    pub place: UnauthenticatedPermit,
    /// An older connection was evicted to make room.
    pub another_yields: bool,
}

impl Unauthenticated {
    fn admit(self: &Arc<Self>, most: usize) -> Option<Admitted> {
        let mut line = self.line.lock();
        let yielding = if line.waiting.len() + line.busy < most {
            None
        } else {
            Some(line.waiting.pop_first()?.1)
        };
        let position = (Instant::now(), line.next);
        let call = Arc::new(EvictionSignal::default());
        line.next += 1;
        line.waiting.insert(position, Arc::clone(&call));
        drop(line);
        if let Some(yielding) = &yielding {
            yielding.to_go();
        }
        Some(Admitted {
            place: UnauthenticatedPermit {
                unauthenticated: Arc::clone(self),
                position,
                call,
                is_busy: false,
            },
            another_yields: yielding.is_some(),
        })
    }
}

impl UnauthenticatedPermit {
    /// Exempts the connection from eviction while its login is processed. It keeps its position in the
    /// eviction order.
    pub fn set_busy(&mut self, busy: bool) {
        let mut line = self.unauthenticated.line.lock();
        if busy && line.busy < self.unauthenticated.busy_max && line.waiting.remove(&self.position).is_some()
        {
            line.busy += 1;
            self.is_busy = true;
        } else if !busy && self.is_busy {
            line.busy -= 1;
            self.is_busy = false;
            line.waiting.insert(self.position, Arc::clone(&self.call));
        }
    }

    /// Ready once the connection is evicted.
    pub fn poll_yields(&self, context: &Context<'_>) -> Poll<()> {
        self.call.poll(context)
    }
}

impl Drop for UnauthenticatedPermit {
    fn drop(&mut self) {
        let mut line = self.unauthenticated.line.lock();
        if self.is_busy {
            line.busy -= 1;
        } else {
            // An evicted connection has no entry.
            line.waiting.remove(&self.position);
        }
    }
}

impl Admission {
    pub fn new(budget: PortBudget) -> Self {
        Self {
            budget,
            memory_cap: Mutex::default(),
            sockets: Arc::new(Semaphore::new(
                (budget.sockets as usize).min(Semaphore::MAX_PERMITS),
            )),
            connections: Counted::default(),
            turned_away: Counted::default(),
            unauthenticated: Arc::new(Unauthenticated {
                busy_max: budget.busy as usize,
                line: Mutex::default(),
            }),
            last_refusal: Mutex::default(),
            log: LogLimit::default(),
        }
    }

    pub fn memory_cap(&self) -> Option<MemoryCap> {
        *self.memory_cap.lock()
    }

    /// Sets or lifts the cap. Open connections stay.
    pub fn set_memory_cap(&self, cap: Option<MemoryCap>) {
        *self.memory_cap.lock() = cap;
    }

    /// Returns the current limit on WebSocket connections, and its origin.
    pub fn limit(&self) -> (usize, Constraint) {
        let connections = self.budget.connections as usize;
        match self.memory_cap() {
            Some(cap) if cap.connections < connections => (cap.connections, Constraint::Memory),
            _ if self.budget.is_lowered => (connections, Constraint::OpenFiles),
            _ => (connections, Constraint::Configuration),
        }
    }

    /// Waits until the listener may open another socket.
    pub(super) async fn socket(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.sockets).acquire_owned().await.ok()
    }

    /// Returns a permit for one WebSocket connection.
    ///
    /// # Errors
    /// The limit that is reached.
    pub fn connection(&self) -> Result<Permit, Constraint> {
        let (most, constraint) = self.limit();
        if let Some(permit) = self.connections.take(most) {
            return Ok(permit);
        }
        *self.last_refusal.lock() = Some((constraint, Instant::now()));
        if constraint != Constraint::Configuration {
            self.log.warn(&Report::new(&OVERLOADED, constraint.text()));
        }
        Err(constraint)
    }

    /// Returns the limit that refused a connection in the last minute.
    pub fn recent_refusal(&self) -> Option<Constraint> {
        let (constraint, at) = (*self.last_refusal.lock())?;
        (at.elapsed() < REFUSAL_SHOWN).then_some(constraint)
    }

    /// Returns a permit for a connection beyond the limit, which is kept only to be rejected.
    pub fn turned_away(&self) -> Option<Permit> {
        self.turned_away.take(TURNED_AWAY_MAX)
    }

    /// Returns a permit for an unauthenticated connection, evicting the oldest at the limit. Returns `None`
    /// if every permit belongs to a login in progress.
    pub fn admit(&self) -> Option<Admitted> {
        self.unauthenticated.admit(self.unauthenticated_max())
    }

    /// Waits, at most for [`GRACE`], while [`Self::admit`] would fail, or evict a connection that has only
    /// just arrived.
    pub(super) async fn grace(&self) {
        let begun = Instant::now();
        while self.is_crowded() && begun.elapsed() < GRACE {
            tokio::time::sleep(GRACE_POLL).await;
        }
    }

    fn is_crowded(&self) -> bool {
        let most = self.unauthenticated_max();
        let is_tight = self.budget.is_lowered || most < self.budget.unauthenticated as usize;
        let line = self.unauthenticated.line.lock();
        let oldest = line.waiting.keys().next();
        is_tight
            && line.waiting.len() + line.busy >= most
            && oldest.is_none_or(|(arrived, _)| arrived.elapsed() < GRACE)
    }

    fn unauthenticated_max(&self) -> usize {
        if self.sockets.available_permits() < FREE_SOCKETS_MIN {
            return 0;
        }
        let most = self.budget.unauthenticated as usize;
        self.memory_cap()
            .map_or(most, |cap| cap.unauthenticated.min(most))
    }

    /// Returns the number of WebSocket connections.
    pub fn taken(&self) -> usize {
        self.connections.taken.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capacity::MemoryUsage;
    use futures::FutureExt as _;
    use std::task::Waker;

    const BUDGET: PortBudget = PortBudget {
        sockets: 6,
        connections: 2,
        is_lowered: false,
        unauthenticated: 2,
        busy: 2,
    };

    fn admission() -> Admission {
        Admission::new(BUDGET)
    }

    fn has_to_go(place: &UnauthenticatedPermit) -> bool {
        place.poll_yields(&Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn connection_limit_holds_until_one_closes() {
        let admission = admission();
        let one = admission.connection();
        let two = admission.connection();
        assert!(one.is_ok() && two.is_ok());
        assert_eq!(admission.connection().err(), Some(Constraint::Configuration));
        let told: Vec<Permit> = std::iter::from_fn(|| admission.turned_away()).collect();
        assert_eq!(told.len(), TURNED_AWAY_MAX);
        drop(one);
        assert_eq!(admission.taken(), 1);
        assert!(admission.connection().is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn lack_of_sockets_evicts_after_the_grace_period() {
        let admission = admission();
        let first = admission.admit().unwrap().place;
        assert!(admission.grace().now_or_never().is_some());
        let sockets: Vec<_> = std::iter::from_fn(|| admission.socket().now_or_never()).collect();
        assert_eq!(sockets.len(), 6);
        let begun = Instant::now();
        admission.grace().await;
        assert!(begun.elapsed() >= GRACE);
        assert!(admission.admit().unwrap().another_yields && has_to_go(&first));
    }

    #[tokio::test(start_paused = true)]
    async fn memory_cap_limits_both_kinds_and_a_refusal_shows_for_a_minute() {
        let admission = admission();
        let usage = MemoryUsage {
            used_bytes: 9,
            limit_bytes: 10,
        };
        admission.set_memory_cap(Some(MemoryCap {
            connections: 1,
            unauthenticated: 1,
            usage,
        }));
        let _held = (admission.connection().unwrap(), admission.admit().unwrap());
        assert!(admission.connection().is_err() && admission.admit().unwrap().another_yields);
        assert_eq!(admission.recent_refusal(), Some(Constraint::Memory));
        tokio::time::advance(REFUSAL_SHOWN).await;
        assert_eq!(admission.recent_refusal(), None);
    }

    #[test]
    fn busy_connections_beyond_their_share_are_evicted() {
        let admission = Admission::new(PortBudget { busy: 1, ..BUDGET });
        let [mut one, mut two] = [(); 2].map(|()| admission.admit().unwrap().place);
        one.set_busy(true);
        two.set_busy(true);
        assert!(admission.admit().is_some());
        assert!(!has_to_go(&one) && has_to_go(&two));
    }

    #[test]
    fn oldest_unauthenticated_connection_is_evicted() {
        let admission = admission();
        let one = admission.admit().unwrap();
        let two = admission.admit().unwrap();
        assert!(!one.another_yields && !two.another_yields);
        let three = admission.admit().unwrap();
        assert!(three.another_yields);
        assert!(has_to_go(&one.place) && !has_to_go(&two.place) && !has_to_go(&three.place));
        // It is evicted already, so dropping it frees no permit.
        drop(one);
        assert!(admission.admit().unwrap().another_yields);
        assert!(has_to_go(&two.place));
        drop((two, three));
        assert!(!admission.admit().unwrap().another_yields);
    }

    #[test]
    fn login_in_progress_is_not_evicted_and_keeps_its_position() {
        let admission = admission();
        let mut one = admission.admit().unwrap().place;
        let mut two = admission.admit().unwrap().place;
        one.set_busy(true);
        let mut three = admission.admit().unwrap().place;
        assert!(!has_to_go(&one) && has_to_go(&two));
        // It is evicted already.
        two.set_busy(true);
        three.set_busy(true);
        assert!(admission.admit().is_none(), "all are being answered");
        one.set_busy(false);
        three.set_busy(false);
        let four = admission.admit().unwrap();
        assert!(has_to_go(&one) && !has_to_go(&three));
        two.set_busy(false);
        drop((one, two, three, four));
        assert_eq!(admission.unauthenticated.line.lock().busy, 0);
        assert!(admission.unauthenticated.line.lock().waiting.is_empty());
    }
}
