//! The transactional outbox: the one way for events to leave the cluster.
//!
//! An event is written in the transaction that causes it. For each database, one node passes the events to
//! each [`Consumer`] and removes those that it accepts. After a failover or a lost response, an event is
//! delivered again with the same ID. [`tim_core::webhook`] decides the batches and retries.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tim_core::duty::Duty;
use tim_core::id::{DatabaseName, NodeName};
use tim_core::reachability::Dependency;
use tim_core::view::View;
use tim_core::webhook::{Failure, Kind, Outcome, POLL_MS, Schedule, Step, backoff_ms};
use tim_node_runtime::random::jittered_ms;
use tim_node_runtime::{Runtime, clock, trace_forwarding};
use tim_store::{Event, EventBody, MAX_EVENTS_READ, PollPosition, Recipient, outbox};
use tim_telemetry::Trace;
use tokio::time::Instant;

/// How often the length of a non-empty outbox is checked against its limit.
const COUNT_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum events that are dropped after one count.
const EXCESS_MAX: u32 = 100_000;

/// An event's place in the outbox: its time and ID.
type Position = (i64, [u8; 16]);

/// A destination for outbox events.
#[async_trait::async_trait]
pub trait Consumer: Send + Sync {
    /// The queue that it reads.
    fn recipient(&self) -> Recipient;

    /// What a node must reach to deliver, besides the databases.
    fn endpoint(&self) -> Option<&Dependency>;

    fn limits(&self) -> Limits;

    /// The time of the newest event that is due, in Unix nanoseconds. Later ones are no backlog yet.
    fn due_until_ns(&self) -> i64 {
        i64::MAX
    }

    /// Delivers a batch. Fails with the reason if it cannot make an attempt.
    async fn deliver(&self, events: Vec<Event>, kind: Kind) -> Result<Delivery, String>;

    /// Receives the state of one database's queue after each step.
    fn report(&self, database: &DatabaseName, waiting: Waiting);

    /// The oldest events were dropped to enforce [`Limits::waiting_max`].
    fn dropped(&self, database: &DatabaseName, count: u64);
}

#[derive(Debug, Clone, Copy)]
pub struct Limits {
    pub batch_max: u32,
    /// Maximum queued events per database; 0 for no limit.
    pub waiting_max: u32,
}

/// The result of one attempt.
#[derive(Debug)]
pub struct Delivery {
    pub accepted: Vec<Event>,
    /// Accepted events to queue for other recipients.
    pub copies: Vec<(Event, Recipient)>,
    /// The size of the request, or how and why it failed.
    pub result: Result<usize, (Failure, String)>,
}

/// The events of one database for one consumer.
#[derive(Debug, Clone, Default)]
pub struct Waiting {
    /// When the oldest event that is not deferred happened, in Unix nanoseconds.
    pub oldest_ns: Option<i64>,
    /// Why the last request was not accepted.
    pub refusal: Option<String>,
    /// Why events are deferred, if any are.
    pub deferred: Option<String>,
}

impl Waiting {
    fn is_empty(&self) -> bool {
        self.oldest_ns.is_none() && self.deferred.is_none()
    }
}

/// Serves the consumers until the process ends.
#[crate::boxed]
pub async fn run(runtime: Arc<Runtime>, consumers: Vec<Arc<dyn Consumer>>) {
    let start = |database: &DatabaseName| {
        let outboxes = consumers.iter().map(|consumer| Outbox {
            runtime: Arc::clone(&runtime),
            consumer: Arc::clone(consumer),
            database: database.clone(),
            head: PollPosition::default(),
        });
        outboxes.map(Outbox::serve).collect()
    };
    tokio::select! {
        () = runtime.databases.spawn_for_each(start) => {}
        () = forward_traces(&runtime, &consumers) => {}
    }
}

/// Passes the trace contexts of sampled messages to the nodes that will post their events. Never returns.
async fn forward_traces(runtime: &Runtime, consumers: &[Arc<dyn Consumer>]) {
    let is_webhook = |to| matches!(to, Recipient::Webhook | Recipient::Tenant(_));
    let webhooks = Vec::from_iter(
        consumers
            .iter()
            .filter(|consumer| is_webhook(consumer.recipient())),
    );
    let owners = |database: &DatabaseName, view: &View, _: Trace| -> BTreeSet<NodeName> {
        let duties = webhooks
            .iter()
            .map(|webhook| Duty::Outbox(database, webhook.endpoint()));
        duties.filter_map(|duty| duty.owner(view).cloned()).collect()
    };
    if webhooks.is_empty() {
        std::future::pending::<()>().await;
    }
    trace_forwarding::forward(runtime, &owners).await;
}

/// One consumer's queue in one database.
struct Outbox {
    runtime: Arc<Runtime>,
    consumer: Arc<dyn Consumer>,
    database: DatabaseName,
    /// The position of [`Kind::Head`]. The other steps have their own bounds.
    head: PollPosition,
}

pub(crate) async fn pause(millis: u64) {
    if millis > 0 {
        tokio::time::sleep(Duration::from_millis(jittered_ms(millis))).await;
    }
}

impl Outbox {
    #[crate::boxed]
    async fn serve(self) {
        loop {
            self.deliver().await;
            self.consumer.report(&self.database, Waiting::default());
            pause(POLL_MS).await;
        }
    }

    /// Returns when another node owns the outbox, or the database has been closed.
    async fn deliver(&self) {
        let mut schedule = Schedule::new(self.consumer.limits().batch_max.min(MAX_EVENTS_READ));
        let mut waiting = Waiting::default();
        let mut counted = Instant::now();
        let mut errors = 0;
        loop {
            let (due, step) = schedule.next_step();
            pause(due.since_ms(clock::now())).await;
            let duty = Duty::Outbox(&self.database, self.consumer.endpoint());
            if !self.runtime.databases.is_open(&self.database) || !self.runtime.owns(duty) {
                return;
            }
            if self.consumer.endpoint().is_some() && !self.runtime.databases.delivers_outbound() {
                // A restored copy only keeps the queue within its limit.
                if counted.elapsed() >= COUNT_INTERVAL {
                    self.drop_excess().await;
                    counted = Instant::now();
                }
                pause(POLL_MS).await;
                continue;
            }
            let outcome = self.step(step, &mut waiting).await;
            if let Some(outcome) = outcome {
                errors = 0;
                schedule.finish(clock::now(), step.kind, outcome);
            }
            if !schedule.has_deferred() {
                waiting.deferred = None;
            }
            self.consumer.report(&self.database, waiting.clone());
            if !waiting.is_empty() && counted.elapsed() >= COUNT_INTERVAL.max(self.head.interval()) {
                self.drop_excess().await;
                counted = Instant::now();
            }
            if outcome.is_none() {
                pause(backoff_ms(errors)).await;
                errors = errors.saturating_add(1);
            }
        }
    }

    /// Runs a step and updates `waiting`. Returns `None` if the database cannot be read or the consumer
    /// cannot try.
    async fn step(&self, step: Step<Position>, waiting: &mut Waiting) -> Option<Outcome<Position>> {
        if self.runtime.databases.error_at(&self.database).is_some() {
            // The database's outage is reported elsewhere.
            return None;
        }
        let database = self.runtime.databases.store().database(&self.database).ok()?;
        let start = PollPosition::default();
        let position = if step.kind == Kind::Head {
            &self.head
        } else {
            &start
        };
        let read = outbox::waiting_events_after(
            &database,
            self.consumer.recipient(),
            step.after,
            step.limit,
            position,
        )
        .await;
        let mut events = read.ok()?;
        events.retain(|event| step.until.is_none_or(|until| event.position() <= until));
        let due_until_ns = self.consumer.due_until_ns();
        events.retain(|event| event.at_ns <= due_until_ns);
        if step.kind == Kind::Head {
            waiting.oldest_ns = events.first().map(|oldest| oldest.at_ns);
            waiting.refusal.take_if(|_| events.is_empty());
        }
        let Some(last_read) = events.last().map(Event::position) else {
            return Some(Outcome::Empty);
        };
        if step.kind == Kind::Peek {
            return Some(Outcome::Found);
        }
        let first_id = event_id(events.first()?);
        events.retain(|event| event.happened.is_some());
        let Some(last) = events.last().map(Event::position) else {
            waiting.deferred = Some(format!(
                "event {first_id} is damaged or was written by a newer version"
            ));
            return Some(Outcome::Unreadable { last: last_read });
        };
        let count = u32::try_from(events.len()).unwrap_or(u32::MAX);
        let delivery = self.consumer.deliver(events, step.kind).await;
        let Delivery {
            accepted,
            copies,
            result,
        } = delivery.map_err(|reason| waiting.refusal = Some(reason)).ok()?;
        if !accepted.is_empty() {
            outbox::move_events(&database, &accepted, &copies).await.ok()?;
        }
        let reason = result.as_ref().err().map(|(_, reason)| reason.clone());
        match (step.kind, reason) {
            (Kind::Head, reason) => waiting.refusal = reason,
            // Only the first cause is kept, so that the status and the log do not change with every retry.
            (Kind::Retry, Some(reason)) => {
                waiting
                    .deferred
                    .get_or_insert_with(|| format!("event {first_id}: {reason}"));
            }
            _ => {}
        }
        Some(match result {
            Ok(bytes) => Outcome::Accepted { last, count, bytes },
            Err((failure, _)) => Outcome::Failed { last, count, failure },
        })
    }

    /// Drops the oldest events beyond the consumer's limit.
    async fn drop_excess(&self) {
        let waiting_max = self.consumer.limits().waiting_max;
        let mut dropped = 0;
        while waiting_max > 0 && self.drop_counted(waiting_max, &mut dropped).await == Some(true) {}
        if dropped > 0 {
            self.consumer.dropped(&self.database, dropped);
        }
    }

    /// Counts the outbox and drops the excess. Returns whether more may remain, or `None` after a database
    /// error.
    async fn drop_counted(&self, waiting_max: u32, dropped: &mut u64) -> Option<bool> {
        let database = self.runtime.databases.store().database(&self.database).ok()?;
        let count = outbox::count_waiting_events(
            &database,
            self.consumer.recipient(),
            waiting_max.saturating_add(EXCESS_MAX),
        );
        let excess = u32::try_from(count.await.ok()?).ok()?.saturating_sub(waiting_max);
        let to = self.consumer.recipient();
        // The format of login states cannot express a gap.
        let level = self.runtime.databases.store().features().level();
        let names_gap = to != Recipient::LoginStates && level >= outbox::DROPPED_LEVEL;
        let added = u32::from(names_gap);
        let mut remaining = excess;
        while remaining > 0 {
            let oldest = outbox::waiting_events(&database, to, remaining + added)
                .await
                .ok()?;
            let count = u32::try_from(oldest.len()).ok().filter(|count| *count > added)?;
            let gap = Vec::from_iter(gap_of(&oldest).filter(|_| names_gap).map(|gap| (gap, to)));
            outbox::move_events(&database, &oldest, &gap).await.ok()?;
            let is_gap = |event: &&Event| matches!(event.happened, Some(EventBody::Dropped { .. }));
            *dropped += u64::from(count) - oldest.iter().filter(is_gap).count() as u64;
            remaining = remaining.saturating_sub(count - added);
        }
        Some(excess > EXCESS_MAX)
    }
}

/// Returns the event that takes the place of dropped ones, at the head of the queue. It includes any earlier
/// gap among them.
fn gap_of(dropped: &[Event]) -> Option<Event> {
    let mut gap = dropped.last()?.clone();
    let mut since_ns = gap.at_ns;
    let mut count = Some(0);
    for event in dropped {
        let (event_ns, events) = match event.happened {
            Some(EventBody::Dropped { since_ns, count }) => (since_ns, count),
            _ => (event.at_ns, Some(1)),
        };
        since_ns = since_ns.min(event_ns);
        count = count.zip(events).map(|(count, events)| count + events);
    }
    gap.happened = Some(EventBody::Dropped { since_ns, count });
    Some(gap)
}

/// Returns an event's ID as consumers show it.
pub(crate) fn event_id(event: &Event) -> String {
    hex::encode(event.id)
}
