//! Enforces `attachments.total_bytes_max` and `mailboxes.total_bytes_max`.

pub(crate) mod sums;

use crate::error::Error;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node, protocol};
use tim_core::budget::{self, Shortage};
use tim_node_runtime::Runtime;
use tim_node_runtime::health::{Component, Effect};
use tim_node_runtime::periodic::Periodic;
use tim_store::Pool;
use tim_telemetry::{attribute, names, observe_u64};
use tim_wire::ErrorCode;
use tokio::sync::Notify;
use tokio::time::sleep;

/// The least pause between two measurements.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The further pause, which a refusal ends.
const IDLE_PAUSE: Duration = Duration::from_secs(10);
/// How often [`Ceiling::reserve_soon`] waits for [`PAUSE_MIN`].
const WAITS_MAX: usize = 4;

/// The limit of one pool.
#[derive(Debug)]
pub(crate) struct Ceiling {
    pool: Pool,
    /// 0 is no limit.
    limit: u64,
    state: Mutex<budget::Ceiling>,
    refused: Notify,
    sum: tokio::sync::Mutex<Option<sums::Sum>>,
}

/// Reserved space. Dropping it returns the space.
#[derive(Debug)]
#[must_use]
pub(crate) struct Reservation {
    /// `None` without a limit.
    ceiling: Option<Arc<Ceiling>>,
    bytes: u64,
}

impl Reservation {
    /// Keeps the space until a measurement includes it. Call it after the commit.
    pub(crate) fn keep(mut self) {
        self.settle(true);
    }

    fn settle(&mut self, is_stored: bool) {
        if let Some(ceiling) = self.ceiling.take() {
            ceiling.state.lock().settle(self.bytes, is_stored);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.settle(false);
    }
}

impl Ceiling {
    pub(crate) fn new(pool: Pool, limit: u64) -> Arc<Self> {
        Arc::new(Self {
            pool,
            limit,
            state: Mutex::default(),
            refused: Notify::new(),
            sum: tokio::sync::Mutex::default(),
        })
    }

    /// Returns the pool's name in telemetry, and its configuration key.
    fn names(&self) -> (&'static str, &'static str) {
        match self.pool {
            Pool::Attachments => ("attachments", "attachments.total_bytes_max"),
            Pool::Mailboxes => ("mailboxes", "mailboxes.total_bytes_max"),
        }
    }

    /// Reserves space for a write.
    pub(crate) fn reserve(self: &Arc<Self>, runtime: &Runtime, bytes: u64) -> Result<Reservation, Shortage> {
        if self.limit == 0 {
            return Ok(Reservation { ceiling: None, bytes });
        }
        let nodes = runtime.view.load().nodes().len();
        let reserved = self.state.lock().reserve(bytes, self.limit, nodes);
        if let Err(shortage) = reserved {
            self.refused.notify_one();
            return Err(shortage);
        }
        let ceiling = Some(Arc::clone(self));
        Ok(Reservation { ceiling, bytes })
    }

    /// As [`Self::reserve`], but waits for the next measurement if only the node's share is used up.
    pub(crate) async fn reserve_soon(
        self: &Arc<Self>,
        runtime: &Runtime,
        bytes: u64,
    ) -> Result<Reservation, Error> {
        let mut waits = 0;
        loop {
            match self.reserve(runtime, bytes) {
                Ok(reservation) => return Ok(reservation),
                Err(Shortage::ShareUsed) if waits < WAITS_MAX => waits += 1,
                Err(shortage) => return Err(self.refusal(runtime, shortage)),
            }
            sleep(PAUSE_MIN).await;
        }
    }

    /// Counts a refusal, and returns its error.
    pub(crate) fn refusal(&self, runtime: &Runtime, shortage: Shortage) -> Error {
        let (name, key) = self.names();
        if shortage == Shortage::ShareUsed {
            let detail =
                format!("the space for {name} is being counted for {key}: try again in a few seconds");
            return Error::Unavailable(&protocol::USAGE_BEING_COUNTED, detail);
        }
        runtime.metrics.limit_reached(key);
        let cause = match self.pool {
            Pool::Attachments => &protocol::ATTACHMENT_CEILING,
            Pool::Mailboxes => &protocol::MAILBOX_CEILING,
        };
        let detail = format!(
            "the server has no space left for {name} ({key}): try again later, or ask an administrator to raise the limit"
        );
        Error::refused(ErrorCode::OverEntry, cause, detail)
    }

    async fn follow(&self, runtime: &Runtime) {
        Periodic::new(&runtime.health, "storage ceiling", PAUSE_MIN)
            .subject(self.names().0)
            .woken_by(&self.refused)
            .pause_min(PAUSE_MIN)
            // Before that, the databases may not be open.
            .when(|| runtime.takes_logins())
            .run_with((), |(), task| self.measure(runtime, task))
            .await;
    }

    #[crate::boxed]
    async fn measure(&self, runtime: &Runtime, task: &mut Periodic<'_>) -> Result<(), Report> {
        task.set_interval(PAUSE_MIN);
        let has_refused = task.was_woken();
        let before = *self.state.lock();
        let (bytes, age) = self.sum(runtime, has_refused || before.has_stored()).await?;
        self.state.lock().record_measurement(&before, bytes);
        let (name, key) = self.names();
        let report = (bytes >= self.limit - self.limit / 10).then(|| {
            let observed = format!("{name} use at least 90% of {key}, which is {}", self.limit);
            Report::new(&node::STORAGE_CEILING_NEAR, observed)
        });
        runtime
            .health
            .observe(Component::Ceiling(name), Effect::Told, report);
        task.set_interval(PAUSE_MIN + IDLE_PAUSE.saturating_sub(age));
        Ok(())
    }
}

/// Measures and reports the pools that have a limit, until the process ends.
pub(crate) async fn run(runtime: &Runtime, mut ceilings: Vec<Arc<Ceiling>>) {
    ceilings.retain(|ceiling| ceiling.limit != 0);
    register_metrics(&ceilings);
    let mut tasks = Vec::new();
    for ceiling in &ceilings {
        tasks.push(ceiling.follow(runtime));
    }
    futures::future::join_all(tasks).await;
    std::future::pending::<()>().await;
}

fn register_metrics(ceilings: &[Arc<Ceiling>]) {
    let reading = |read: fn(&Ceiling) -> Option<u64>| {
        let ceilings = ceilings.to_vec();
        move || {
            let mut samples = Vec::new();
            for ceiling in &ceilings {
                let labels = vec![attribute(&names::STORAGE_CEILING, ceiling.names().0)];
                samples.extend(read(ceiling).map(|bytes| (bytes, labels)));
            }
            samples
        }
    };
    let usage = reading(|ceiling| ceiling.state.lock().measured());
    observe_u64(&names::STORAGE_CEILING_USAGE, usage);
    observe_u64(
        &names::STORAGE_CEILING_LIMIT,
        reading(|ceiling| Some(ceiling.limit)),
    );
}
