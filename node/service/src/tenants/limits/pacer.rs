//! Drives [`tim_core::fairness`]. A task runs only while requests wait.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_core::fairness::Fairness;
use tim_core::tenant::Tenant;
use tim_node_runtime::clock;
use tim_telemetry::{Counter, counter, names};
use tokio::sync::oneshot;

/// A request that begins to wait does not wake the task, so the task checks at least this often.
const SLEEP_MAX_US: u64 = 5_000;

#[derive(Debug)]
pub(super) struct Pacer {
    state: Mutex<State>,
    delayed: Counter,
}

#[derive(Debug)]
struct State {
    fairness: Fairness<oneshot::Sender<()>>,
    has_task: bool,
}

fn now_us() -> u64 {
    clock::monotonic_ns().unsigned_abs() / 1_000
}

impl Pacer {
    pub(super) fn new(slowdown_percent: u32) -> Self {
        Self {
            state: Mutex::new(State {
                fairness: Fairness::new(slowdown_percent),
                has_task: false,
            }),
            delayed: counter(&names::TENANT_REQUESTS_DELAYED),
        }
    }

    pub(super) fn logged_in(&self, tenant: &Tenant) {
        self.state.lock().fairness.logged_in(now_us(), tenant);
    }

    pub(super) fn committed(&self, latency: Duration) {
        let latency_us = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        self.state.lock().fairness.committed(now_us(), latency_us);
    }

    pub(super) fn request(self: &Arc<Self>, tenant: &Tenant) -> Option<oneshot::Receiver<()>> {
        let (mut state, mut turn) = (self.state.lock(), None);
        let passes = state.fairness.request(now_us(), tenant, || {
            let (resume, resumed) = oneshot::channel();
            turn = Some(resumed);
            resume
        });
        if !passes {
            self.delayed.add(1, &[]);
            if !std::mem::replace(&mut state.has_task, true) {
                tokio::spawn(Arc::clone(self).run());
            }
        }
        turn
    }

    async fn run(self: Arc<Self>) {
        while let Some(wait_us) = self.release() {
            tokio::time::sleep(Duration::from_micros(wait_us.min(SLEEP_MAX_US))).await;
        }
    }

    fn release(&self) -> Option<u64> {
        let mut state = self.state.lock();
        let wait_us = state.fairness.release(now_us(), |resume| resume.send(()).is_ok());
        state.has_task = wait_us.is_some();
        wait_us
    }
}
