//! The task that owns the Redis connection: batching, sweeps, fallback and reconnection.

use super::registries::{Registries, Scan};
use super::registry::{Operation, Registry, SWEEP_INTERVAL_MS};
use super::resets::Resets;
use super::server::{Target, explain};
use super::{Inputs, Keys, Request};
use crate::engine::{Command, Engine, Reply};
use crate::health::{Component, Effect, HealthRegistry};
use crate::random;
use redis::RedisResult;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_config::reloaded::{Reloaded, Trial};
use tim_core::backoff::Backoff;
use tim_core::engine::PeerMessage;
use tim_core::id::NodeName;
use tim_core::presence::{Registration, StoreEvent, StoreKind};
use tim_telemetry::{Counter, counter, names, observe_u64};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

/// A transaction takes no further request once it has this many sessions and accounts, because it blocks the
/// server.
const BATCH_SIZE: usize = 2_048;
/// The wait before reconnecting.
const BACKOFF: Backoff = Backoff::from_millis(200, 5_000);
/// A connection that lasted this long resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(60);
/// Most removals kept for Redis during a fallback. Older ones are left to expire.
const MISSED_REMOVALS_MAX: usize = 10_000;

/// The task's dependencies.
#[derive(Debug)]
pub struct Parts {
    pub name: NodeName,
    pub config: tim_config::Redis,
    pub keys: Arc<Keys>,
    pub engine: Engine,
    pub health: Arc<HealthRegistry>,
}

struct Connection {
    registries: Registries,
    target: Target,
    address: String,
}

struct Task {
    parts: Arc<Parts>,
    target: Arc<Reloaded<Target>>,
    /// Tries a changed URL beside the working connection.
    trial: Option<JoinHandle<()>>,
    queue: mpsc::Receiver<Request>,
    /// Requests that were taken from the queue and have not succeeded yet.
    batch: Vec<(Operation, Reply)>,
    /// Nodes whose sessions are being read.
    scans: BTreeMap<NodeName, Scan>,
    /// Sessions that ended during a fallback. In Redis, they would count against their accounts' device
    /// limits.
    missed_removals: VecDeque<Registration>,
    is_connected: Arc<AtomicBool>,
    resets: Counter,
    recent_resets: Resets,
}

/// Runs until the process ends.
#[crate::boxed]
pub async fn run(parts: Parts, Inputs(queue): Inputs) {
    let parts = Arc::new(parts);
    let is_connected = Arc::new(AtomicBool::new(false));
    let gauge = Arc::clone(&is_connected);
    observe_u64(&names::PRESENCE_REDIS_CONNECTED, move || {
        vec![(u64::from(gauge.load(Ordering::Relaxed)), Vec::new())]
    });
    let config = parts.config.clone();
    let copy = config.url_file.read_copy(|file| Target::read(&config, file));
    let target = Arc::new(Reloaded::new(copy, move || {
        Target::read(&config, &config.url_file)
    }));
    parts.health.watch("presence.redis", &target);
    let mut task = Task {
        target: Arc::clone(&target),
        trial: None,
        parts: Arc::clone(&parts),
        queue,
        batch: Vec::new(),
        scans: BTreeMap::new(),
        missed_removals: VecDeque::new(),
        is_connected,
        resets: counter(&names::PRESENCE_REDIS_RESETS),
        recent_resets: Resets::default(),
    };
    task.resets.add(0, &[]);
    // Requests wait for the first attempt, and for the one after a change of the URL.
    let mut attempt = connect(&parts, &target).await;
    let mut failures = 0;
    loop {
        let begun = Instant::now();
        let outcome = match attempt {
            Ok(connection) => task.use_redis(connection).await,
            Err(report) => Err(report),
        };
        let Err(report) = outcome else {
            attempt = connect(&parts, &target).await;
            continue;
        };
        if begun.elapsed() >= STABLE_AFTER {
            failures = 0;
        }
        task.fall_back(report);
        let wait = Duration::from_millis(random::jittered_ms(BACKOFF.delay_ms(failures)));
        failures = failures.saturating_add(1);
        let reconnect = async {
            tokio::time::sleep(wait).await;
            connect(&parts, &target).await
        };
        attempt = task.use_embedded(Box::pin(reconnect)).await;
    }
}

fn trial<T>(result: &Result<T, Report>) -> Trial {
    match result {
        Ok(_) => Trial::Worked,
        Err(report) => Trial::Failed(report.observed().to_owned()),
    }
}

#[crate::boxed]
async fn connect(parts: &Parts, target: &Reloaded<Target>) -> Result<Connection, Report> {
    target.reload();
    let opened = target
        .attempt(|target| open(parts, target, parts.name.as_str()), trial)
        .await;
    opened.map_err(|reason| Report::new(&causes::REDIS_URL_INVALID, reason))?
}

/// Adopts or refuses the replacement of `connected`.
#[crate::boxed]
async fn try_replacement(parts: Arc<Parts>, target: Arc<Reloaded<Target>>, connected: Target) {
    let parts = &*parts;
    let connected = &connected;
    let check = |target: Target| async move {
        if target == *connected {
            return Ok(());
        }
        // Under the node's name, it would reset the counter by which the working connection detects data
        // loss.
        open(parts, target, "/trial").await.map(drop)
    };
    drop(target.attempt(check, trial).await);
}

async fn open(parts: &Parts, target: Target, name: &str) -> Result<Connection, Report> {
    let timeout = Duration::from_millis(parts.config.timeout_millis);
    let (link, address) = target.connect(timeout).await?;
    let opened = Registries::open(link, Arc::clone(&parts.keys), name, timeout).await;
    Ok(Connection {
        registries: opened.map_err(|error| explain(&address, error))?,
        target,
        address,
    })
}

impl Task {
    /// Serves requests from Redis. Returns `Ok` when a new URL or new certificates have worked.
    #[crate::boxed]
    async fn use_redis(&mut self, mut connection: Connection) -> Result<(), Report> {
        self.post(StoreEvent::Reset(StoreKind::External), None);
        self.is_connected.store(true, Ordering::Relaxed);
        self.report_resets();
        tracing::info!(server = connection.address, "using Redis as the presence store");
        let served = self.serve(&mut connection.registries, &connection.target).await;
        served.map_err(|error| explain(&connection.address, error))
    }

    async fn serve(&mut self, registries: &mut Registries, target: &Target) -> RedisResult<()> {
        // The embedded store has already seen these, so the results are not needed.
        let missed = PeerMessage::Unregister(std::mem::take(&mut self.missed_removals).into());
        let missed = Operation::Message(self.parts.name.clone(), missed);
        registries.own.execute(&[&missed]).await?;
        registries.find_owners().await?;
        let mut tick = Instant::now();
        loop {
            let is_idle = !registries.is_sweeping() && self.scans.is_empty();
            self.fill_batch(is_idle.then_some(tick)).await;
            self.execute_batch(&mut registries.own).await?;
            if let Some((node, scan)) = self.scans.pop_first() {
                let (next, sessions) = registries.scan(&node, scan).await?;
                self.scans.extend(next.map(|next| (node, next)));
                self.post(StoreEvent::Orphaned(sessions), None);
            }
            if tick <= Instant::now() {
                if self.target.current().is_ok_and(|current| current != *target) {
                    return Ok(());
                }
                if self.target.replacement().is_some()
                    && self.trial.as_ref().is_none_or(JoinHandle::is_finished)
                {
                    let trial =
                        try_replacement(Arc::clone(&self.parts), Arc::clone(&self.target), target.clone());
                    self.trial = Some(tokio::spawn(trial));
                }
                self.report_resets();
                registries.find_owners().await?;
                registries.claim_sweeps().await?;
                tick = Instant::now() + Duration::from_millis(SWEEP_INTERVAL_MS);
            }
            if let Some(sessions) = registries.sweep().await? {
                self.post(StoreEvent::Expired(sessions), None);
            }
            self.report_data_loss(&mut registries.own);
        }
    }

    /// Takes the queued requests. If there are none, waits for one until `deadline`.
    async fn fill_batch(&mut self, deadline: Option<Instant>) {
        let mut next = match deadline {
            Some(deadline) => timeout_at(deadline, self.receive()).await.ok(),
            None => self.queue.try_recv().ok(),
        };
        let mut size = 0;
        while let Some(request) = next {
            match request {
                Request::Operation(operation, reply) => {
                    size += operation.size().max(1);
                    self.batch.push((operation, reply));
                }
                Request::Scan(node) => drop(self.scans.insert(node, Scan::default())),
            }
            next = (size < BATCH_SIZE).then(|| self.queue.try_recv().ok()).flatten();
        }
    }

    /// The queue closes only when the process ends.
    async fn receive(&mut self) -> Request {
        match self.queue.recv().await {
            Some(request) => request,
            None => std::future::pending().await,
        }
    }

    async fn execute_batch(&mut self, registry: &mut Registry) -> RedisResult<()> {
        if self.batch.is_empty() {
            return Ok(());
        }
        let operations: Vec<&Operation> = self.batch.iter().map(|(operation, _)| operation).collect();
        let events = registry.execute(&operations).await?;
        // First, so that the owner does not take an emptied store for a complete one.
        self.report_data_loss(registry);
        for ((_, reply), event) in std::mem::take(&mut self.batch).into_iter().zip(events) {
            if let Some(event) = event {
                self.post(event, reply);
            }
        }
        Ok(())
    }

    fn report_data_loss(&mut self, registry: &mut Registry) {
        if registry.take_data_loss() {
            tracing::warn!("Redis has lost presence data; heartbeats will restore it");
            self.count_reset();
            self.post(StoreEvent::Reset(StoreKind::External), None);
        }
    }

    fn count_reset(&mut self) {
        self.resets.add(1, &[]);
        self.recent_resets.record(Instant::now());
    }

    fn report_resets(&self) {
        let report = self.recent_resets.report(Instant::now());
        self.parts
            .health
            .observe(Component::Presence, Effect::Told, report);
    }

    fn fall_back(&mut self, report: Report) {
        self.parts.health.raise(Component::Presence, Effect::Told, report);
        if self.is_connected.swap(false, Ordering::Relaxed) {
            self.count_reset();
            self.post(StoreEvent::Reset(StoreKind::Embedded), None);
        }
        for (operation, reply) in std::mem::take(&mut self.batch) {
            self.pass_on(operation, reply);
        }
    }

    /// Passes requests to the embedded store until `until` completes.
    async fn use_embedded<T>(&mut self, mut until: impl Future<Output = T> + Unpin) -> T {
        loop {
            tokio::select! {
                output = &mut until => return output,
                request = self.receive() => match request {
                    Request::Operation(operation, reply) => self.pass_on(operation, reply),
                    // If Redis still has these sessions, they expire there.
                    Request::Scan(_) => {}
                },
            }
        }
    }

    fn pass_on(&mut self, operation: Operation, reply: Reply) {
        let Operation::Message(from, message) = operation else {
            return;
        };
        if let PeerMessage::Unregister(sessions) = &message {
            self.missed_removals.extend(sessions.iter().cloned());
            let excess = self.missed_removals.len().saturating_sub(MISSED_REMOVALS_MAX);
            self.missed_removals.drain(..excess);
        }
        self.command(Command::Embedded(from, message, reply));
    }

    fn post(&self, event: StoreEvent, reply: Reply) {
        self.command(Command::Store(event, reply));
    }

    fn command(&self, command: Command) {
        drop(self.parts.engine.shards[0].send(command));
    }
}
