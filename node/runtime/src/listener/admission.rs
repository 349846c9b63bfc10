//! Connection limits, as permits that are released on drop.
//!
//! At the limit for unauthenticated connections, a new one evicts the oldest, so idle connections cannot lock clients
//! out. A connection whose login is being processed is never evicted.

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use tim_config::Limits;

/// How many connections beyond the limit are kept briefly, so that they can receive a rejection.
const TURNED_AWAY_MAX: u32 = 1_000;

/// Counts connections against their limits.
#[derive(Debug)]
pub struct Admission {
    connections: Counted,
    /// Connections beyond that limit, which are being rejected.
    turned_away: Counted,
    /// Unauthenticated connections, both WebSocket and HTTP.
    strangers: Arc<Unauthenticated>,
}

#[derive(Debug)]
struct Counted {
    taken: Arc<AtomicUsize>,
    most: usize,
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
    fn new(most: u32) -> Self {
        Self {
            taken: Arc::default(),
            most: most as usize,
        }
    }

    fn take(&self) -> Option<Permit> {
        let place = Permit(Arc::clone(&self.taken));
        // Increment first, so that two concurrent callers cannot both get the last permit.
        (self.taken.fetch_add(1, Ordering::Relaxed) < self.most).then_some(place)
    }
}

/// The unauthenticated connections.
#[derive(Debug)]
struct Unauthenticated {
    most: usize,
    line: Mutex<Line>,
}

#[derive(Debug, Default)]
struct Line {
    next: u64,
    /// Evictable connections, by arrival number.
    waiting: BTreeMap<u64, Arc<EvictionSignal>>,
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
    strangers: Arc<Unauthenticated>,
    number: u64,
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
    fn admit(self: &Arc<Self>) -> Option<Admitted> {
        let mut line = self.line.lock();
        let yielding = if line.waiting.len() + line.busy < self.most {
            None
        } else {
            Some(line.waiting.pop_first()?.1)
        };
        let (number, call) = (line.next, Arc::new(EvictionSignal::default()));
        line.next += 1;
        line.waiting.insert(number, Arc::clone(&call));
        drop(line);
        if let Some(yielding) = &yielding {
            yielding.to_go();
        }
        Some(Admitted {
            place: UnauthenticatedPermit {
                strangers: Arc::clone(self),
                number,
                call,
                is_busy: false,
            },
            another_yields: yielding.is_some(),
        })
    }
}

impl UnauthenticatedPermit {
    /// Exempts the connection from eviction while its login is processed. It keeps its position in the eviction order.
    pub fn set_busy(&mut self, busy: bool) {
        let mut line = self.strangers.line.lock();
        if busy && line.waiting.remove(&self.number).is_some() {
            line.busy += 1;
            self.is_busy = true;
        } else if !busy && self.is_busy {
            line.busy -= 1;
            self.is_busy = false;
            line.waiting.insert(self.number, Arc::clone(&self.call));
        }
    }

    /// Ready once the connection is evicted.
    pub fn poll_yields(&self, context: &Context<'_>) -> Poll<()> {
        self.call.poll(context)
    }
}

impl Drop for UnauthenticatedPermit {
    fn drop(&mut self) {
        let mut line = self.strangers.line.lock();
        if self.is_busy {
            line.busy -= 1;
        } else {
            // An evicted connection has no entry.
            line.waiting.remove(&self.number);
        }
    }
}

impl Admission {
    pub fn new(limits: &Limits) -> Self {
        Self {
            connections: Counted::new(limits.connections_max),
            turned_away: Counted::new(TURNED_AWAY_MAX),
            strangers: Arc::new(Unauthenticated {
                most: limits.unauthenticated_max as usize,
                line: Mutex::default(),
            }),
        }
    }

    /// Returns a permit for one WebSocket connection, or `None` at the limit.
    pub fn connection(&self) -> Option<Permit> {
        self.connections.take()
    }

    /// Returns a permit for a connection beyond the limit, which is kept only to be rejected.
    pub fn turned_away(&self) -> Option<Permit> {
        self.turned_away.take()
    }

    /// Returns a permit for an unauthenticated connection, evicting the oldest at the limit. Returns `None` if every
    /// permit belongs to a login in progress.
    pub fn stranger(&self) -> Option<Admitted> {
        self.strangers.admit()
    }

    /// Returns the number of WebSocket connections.
    pub fn taken(&self) -> usize {
        self.connections.taken.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Waker;

    fn admission() -> Admission {
        Admission::new(&Limits {
            connections_max: 2,
            unauthenticated_max: 2,
            ..Limits::default()
        })
    }

    fn has_to_go(place: &UnauthenticatedPermit) -> bool {
        place.poll_yields(&Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn connection_limit_holds_until_one_closes() {
        let admission = admission();
        let (one, two) = (admission.connection(), admission.connection());
        assert!(one.is_some() && two.is_some());
        assert!(admission.connection().is_none());
        let told: Vec<Permit> = std::iter::from_fn(|| admission.turned_away()).collect();
        assert_eq!(told.len(), TURNED_AWAY_MAX as usize);
        drop(one);
        assert_eq!(admission.taken(), 1);
        assert!(admission.connection().is_some());
    }

    #[test]
    fn oldest_unauthenticated_connection_is_evicted() {
        let admission = admission();
        let one = admission.stranger().unwrap();
        let two = admission.stranger().unwrap();
        assert!(!one.another_yields && !two.another_yields);
        let three = admission.stranger().unwrap();
        assert!(three.another_yields);
        assert!(has_to_go(&one.place) && !has_to_go(&two.place) && !has_to_go(&three.place));
        // It is evicted already, so dropping it frees no permit.
        drop(one);
        assert!(admission.stranger().unwrap().another_yields);
        assert!(has_to_go(&two.place));
        drop((two, three));
        assert!(!admission.stranger().unwrap().another_yields);
    }

    #[test]
    fn login_in_progress_is_not_evicted_and_keeps_its_position() {
        let admission = admission();
        let mut one = admission.stranger().unwrap().place;
        let mut two = admission.stranger().unwrap().place;
        one.set_busy(true);
        let mut three = admission.stranger().unwrap().place;
        assert!(!has_to_go(&one) && has_to_go(&two));
        // It is evicted already.
        two.set_busy(true);
        three.set_busy(true);
        assert!(admission.stranger().is_none(), "all are being answered");
        one.set_busy(false);
        three.set_busy(false);
        let four = admission.stranger().unwrap();
        assert!(has_to_go(&one) && !has_to_go(&three));
        two.set_busy(false);
        drop((one, two, three, four));
        assert_eq!(admission.strangers.line.lock().busy, 0);
        assert!(admission.strangers.line.lock().waiting.is_empty());
    }
}
