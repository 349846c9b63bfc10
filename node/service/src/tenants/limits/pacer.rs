//! Drives [`tim_core::fairness`]. A task runs only while requests wait.

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tim_core::fairness::{Fairness, Grant};
use tim_core::tenant::Tenant;
use tim_node_runtime::clock;
use tim_node_runtime::metrics::zeroed_counter;
use tim_telemetry::{Counter, names};
use tokio::sync::oneshot;

/// How often the task looks for expired grants.
const TICK: Duration = Duration::from_millis(10);
/// The most frames of a connection in one turn.
const TURN_FRAMES_MAX: u64 = 64;

#[derive(Debug)]
pub(super) struct Pacer {
    state: Mutex<State>,
    delayed: Counter,
}

#[derive(Debug)]
struct State {
    fairness: Fairness<oneshot::Sender<Grant>>,
    has_task: bool,
}

fn now_us() -> u64 {
    clock::monotonic_ns().unsigned_abs() / 1_000
}

fn resume(waiter: oneshot::Sender<Grant>, grant: Grant) -> bool {
    waiter.send(grant).is_ok()
}

impl Pacer {
    pub(super) fn new(slowdown_percent: u32) -> Self {
        Self {
            state: Mutex::new(State {
                fairness: Fairness::new(slowdown_percent),
                has_task: false,
            }),
            delayed: zeroed_counter(&names::TENANT_REQUESTS_DELAYED),
        }
    }

    pub(super) fn logged_in(self: &Arc<Self>, tenant: &Tenant) -> Turns {
        self.state.lock().fairness.logged_in(now_us(), tenant);
        Turns {
            pacer: Arc::clone(self),
            tenant: tenant.clone(),
            grants: VecDeque::new(),
            unused: 0,
            burst: 0,
            last_burst: 0,
            is_waiting: false,
        }
    }

    pub(super) fn committed(&self, latency: Duration) {
        let latency_us = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        self.state.lock().fairness.committed(now_us(), latency_us);
    }

    /// Returns a channel with the grant, which may have arrived already.
    pub(super) fn request(self: &Arc<Self>, tenant: &Tenant, wanted: u64) -> oneshot::Receiver<Grant> {
        let (waiter, turn) = oneshot::channel();
        let mut state = self.state.lock();
        if let Some((waiter, grant)) = state.fairness.request(now_us(), tenant, wanted, waiter) {
            resume(waiter, grant);
        } else {
            self.delayed.add(1, &[]);
            if !std::mem::replace(&mut state.has_task, true) {
                tokio::spawn(Arc::clone(self).run());
            }
        }
        turn
    }

    async fn run(self: Arc<Self>) {
        while self.tick() {
            tokio::time::sleep(TICK).await;
        }
    }

    fn tick(&self) -> bool {
        let mut state = self.state.lock();
        state.has_task = state.fairness.tick(now_us(), resume);
        state.has_task
    }
}

/// One connection's places in its tenant's window. Those of a closed connection expire.
#[derive(Debug)]
pub struct Turns {
    pacer: Arc<Pacer>,
    tenant: Tenant,
    /// Oldest first.
    grants: VecDeque<Grant>,
    /// The frames that the current turn still allows.
    unused: u64,
    /// The frames since the connection last had nothing to read, and before that. They predict what a turn
    /// needs.
    burst: u64,
    last_burst: u64,
    is_waiting: bool,
}

impl Turns {
    /// Counts a frame. If it needs a new turn, returns a channel whose result must go to [`Self::granted`].
    pub fn take(&mut self, in_flight: usize) -> Option<oneshot::Receiver<Grant>> {
        self.burst += 1;
        if self.unused > 0 {
            self.unused -= 1;
            return None;
        }
        self.keep(in_flight);
        self.is_waiting = true;
        let wanted = self.burst.max(self.last_burst).min(TURN_FRAMES_MAX);
        Some(self.pacer.request(&self.tenant, wanted))
    }

    /// Begins a turn with the frame that has waited for it.
    pub fn granted(&mut self, grant: Grant) {
        self.unused = grant.places - 1;
        self.is_waiting = false;
        self.grants.push_back(grant);
    }

    /// Ends the turn of a connection that has nothing to do. It keeps a place for each message and for a
    /// running operation.
    pub fn pause(&mut self, messages: usize, has_operation: bool) {
        if !self.is_waiting && self.burst > 0 {
            self.last_burst = std::mem::take(&mut self.burst);
        }
        self.unused = 0;
        self.keep(messages + usize::from(has_operation && !self.is_waiting));
    }

    fn keep(&mut self, places: usize) {
        let held: u64 = self.grants.iter().map(|grant| grant.places).sum();
        let mut surplus = held.saturating_sub(places as u64);
        while surplus > 0
            && let Some(oldest) = self.grants.front_mut()
        {
            let mut part = *oldest;
            part.places = surplus.min(oldest.places);
            oldest.places -= part.places;
            surplus -= part.places;
            if oldest.places == 0 {
                self.grants.pop_front();
            }
            self.pacer.state.lock().fairness.release(now_us(), part, resume);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes frames until one must wait. Returns their number, and that one's channel.
    fn flood(turns: &mut Turns) -> (usize, oneshot::Receiver<Grant>) {
        let mut frames = 0;
        loop {
            if let Some(mut turn) = turns.take(frames) {
                let Ok(grant) = turn.try_recv() else {
                    return (frames, turn);
                };
                turns.granted(grant);
            }
            frames += 1;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn flooding_connection_gets_a_whole_window_once_its_messages_have_outcomes() {
        let pacer = Arc::new(Pacer::new(200));
        let [mut turns, _] = ["flood", "quiet"].map(|name| pacer.logged_in(&Tenant::new(name)));
        let (frames, mut turn) = flood(&mut turns);
        assert_eq!(frames, 1 + 2 + 4 + 8);
        turns.pause(1, true);
        assert!(turn.try_recv().is_err());
        turns.pause(0, true);
        assert_eq!(turn.try_recv().unwrap().places, 16);
    }
}
