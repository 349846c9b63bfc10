//! Delivers events: one loop per database and endpoint, which is active only on the node that owns the outbox.

use super::request::{Poster, Refusal, secret, signature};
use super::{Waiting, body, name};
use crate::board::{Effect, Place};
use crate::node::Node;
use crate::random::jittered_ms;
use futures::StreamExt as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tim_catalogue::node as causes;
use tim_core::id::{DatabaseName, Slot};
use tim_core::placement;
use tim_core::webhook::{Kind, Outcome, POLL_MS, Schedule, Step, backoff_ms};
use tim_store::{Event, Happened, MAX_EVENTS_READ, Recipient};

/// Requests side by side where each holds one event.
const STATES_AT_ONCE: usize = 8;
/// How often the length of a non-empty outbox is checked against `webhooks.waiting_max`.
const COUNT_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum events that are dropped after one count.
const EXCESS_MAX: u32 = 100_000;
const CONTENT_TOO_LARGE: u16 = 413;

/// An event's place in the outbox: its time and ID.
type Position = (i64, [u8; 16]);

/// Hands over what the outboxes hold, until the process ends.
pub(crate) async fn run(node: Arc<Node>) {
    let recipients = node.webhooks.recipients();
    if recipients.is_empty() {
        // Nobody is to be told.
        return std::future::pending().await;
    }
    let poster = Poster::new(Duration::from_millis(node.config.webhooks.timeout_millis));
    let mut served = BTreeSet::new();
    loop {
        // Databases may be added while the node runs.
        for database in node.databases.migrated() {
            for to in &recipients {
                if served.insert((database.clone(), *to)) {
                    let outbox = Outbox {
                        node: Arc::clone(&node),
                        poster: poster.clone(),
                        database: database.clone(),
                        to: *to,
                    };
                    tokio::spawn(Box::pin(outbox.serve()));
                }
            }
        }
        tokio::time::sleep(Duration::from_millis(POLL_MS)).await;
    }
}

/// Whether this node looks after the outbox of a database.
pub(crate) fn is_our_turn(node: &Node, database: &DatabaseName) -> bool {
    let key = [b"webhook\0", database.as_bytes()].concat();
    let view = node.view.load();
    placement::best(&key, &view).is_some_and(|best| best.name == node.name)
}

/// The events of one database for one address.
struct Outbox {
    node: Arc<Node>,
    poster: Poster,
    database: DatabaseName,
    to: Recipient,
}

async fn pause(millis: u64) {
    if millis > 0 {
        tokio::time::sleep(Duration::from_millis(jittered_ms(millis))).await;
    }
}

impl Outbox {
    async fn serve(self) {
        loop {
            self.deliver().await;
            self.show(Waiting::default());
            pause(POLL_MS).await;
        }
    }

    /// Returns when another node owns the outbox.
    async fn deliver(&self) {
        let mut schedule = Schedule::new(self.node.config.webhooks.batch_max.min(MAX_EVENTS_READ));
        let (mut waiting, mut counted, mut errors) = (Waiting::default(), Instant::now(), 0);
        loop {
            let (due, step) = schedule.next_step();
            pause(due.since_ms(crate::clock::now())).await;
            if !is_our_turn(&self.node, &self.database) {
                return;
            }
            let outcome = self.step(step, &mut waiting).await;
            if let Some(outcome) = outcome {
                errors = 0;
                schedule.finish(crate::clock::now(), step.kind, outcome);
            }
            if !schedule.has_deferred() {
                waiting.deferred = None;
            }
            self.show(waiting.clone());
            if !waiting.is_empty() && counted.elapsed() >= COUNT_INTERVAL {
                self.drop_excess().await;
                counted = Instant::now();
            }
            if outcome.is_none() {
                pause(backoff_ms(errors)).await;
                errors = errors.saturating_add(1);
            }
        }
    }

    /// Runs a step and updates `waiting`. Returns `None` if the database or the secret cannot be read.
    async fn step(&self, step: Step<Position>, waiting: &mut Waiting) -> Option<Outcome<Position>> {
        if self.node.databases.trouble_at(&self.database).is_some() {
            // Reported elsewhere.
            return None;
        }
        let database = self.node.databases.store().database(&self.database).ok()?;
        let read = database
            .waiting_events_after(self.to, step.after, step.limit)
            .await;
        let mut events = read.ok()?;
        events.retain(|event| step.until.is_none_or(|until| event.position() <= until));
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
        let first_id = body::id(events.first()?);
        events.retain(|event| event.happened.is_some());
        let Some(last) = events.last().map(Event::position) else {
            waiting.deferred = Some(format!(
                "event {first_id} is damaged or was written by a newer version"
            ));
            return Some(Outcome::Unreadable { last: last_read });
        };
        let file = &self.node.config.webhooks.secret_file;
        let secret = match file.as_os_str().is_empty() {
            true => None,
            false => Some(
                secret(file)
                    .await
                    .map_err(|reason| waiting.refusal = Some(reason))
                    .ok()?,
            ),
        };
        let count = u32::try_from(events.len()).unwrap_or(u32::MAX);
        let (accepted, answer) = match self.to {
            Recipient::Webhook => self.send_batch(events, secret.as_deref()).await,
            Recipient::LoginStates => self.send_states(events, secret.as_deref(), step.kind).await,
        };
        if !accepted.is_empty() {
            database.remove_events(&accepted).await.ok()?;
            self.node
                .metrics
                .webhook_events(accepted.len() as u64, "accepted");
        }
        let reason = answer.as_ref().err().map(ToString::to_string);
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
        Some(match answer {
            Ok(bytes) => Outcome::Accepted { last, count, bytes },
            Err(refusal) => Outcome::Failed {
                last,
                count,
                failure: refusal.failure(),
            },
        })
    }

    /// Returns the accepted events, and the request's size or why it failed.
    async fn send_batch(
        &self,
        events: Vec<Event>,
        secret: Option<&[u8]>,
    ) -> (Vec<Event>, Result<usize, Refusal>) {
        let (config, cluster) = (&self.node.config.webhooks, &self.node.config.node.cluster_id);
        let mut answer = self
            .post(&config.url, secret, Vec::new(), body::batch(cluster, &events))
            .await;
        if let (Err(Refusal::Status(CONTENT_TOO_LARGE)), [event]) = (&answer, events.as_slice())
            && let Some(body) = body::without_content(cluster, event)
        {
            answer = self.post(&config.url, secret, Vec::new(), body).await;
            if answer.is_ok() {
                self.node.metrics.webhook_events(1, "content_omitted");
                tracing::warn!(
                    event = body::id(event),
                    "the webhook endpoint returned 413, so the event was delivered without its content"
                );
            }
        }
        (if answer.is_ok() { events } else { Vec::new() }, answer)
    }

    /// One request each, those of one account one after the other.
    async fn send_states(
        &self,
        events: Vec<Event>,
        secret: Option<&[u8]>,
        kind: Kind,
    ) -> (Vec<Event>, Result<usize, Refusal>) {
        let mut by_account: BTreeMap<Slot, Vec<Event>> = BTreeMap::new();
        for event in events {
            by_account.entry(event.slot()).or_default().push(event);
        }
        let posted = futures::stream::iter(by_account.into_values()).map(|events| async move {
            let mut accepted = Vec::with_capacity(events.len());
            for event in events {
                if let Some(body) = body::login_state(&event)
                    && !self.is_outdated(&event, kind).await
                {
                    let headers = vec![("tim-event-id", body::id(&event))];
                    let url = &self.node.config.webhooks.login_states_url;
                    if let Err(trouble) = self.post(url, secret, headers, body).await {
                        return (accepted, Err(trouble));
                    }
                }
                accepted.push(event);
            }
            (accepted, Ok(0))
        });
        let posted = posted.buffer_unordered(STATES_AT_ONCE).collect::<Vec<_>>();
        let (accepted, answers): (Vec<_>, Vec<_>) = Box::pin(posted).await.into_iter().unzip();
        let answer = answers.into_iter().find(Result::is_err);
        (accepted.concat(), answer.unwrap_or(Ok(0)))
    }

    /// Whether who had gone is back. A backend of tim 2.0 forgets whom it hears to have gone, and has begun to remember a user again
    /// before the login that brings them back.
    async fn is_outdated(&self, event: &Event, kind: Kind) -> bool {
        let Some(Happened::Presence { account, online }) = &event.happened else {
            return false;
        };
        match online {
            // The logout may have overtaken a deferred login, and this format has no timestamps.
            true => kind == Kind::Retry && self.node.is_absent(account).await,
            false => !self.node.look_up(account).await.is_empty(),
        }
    }

    /// Returns the size of the accepted body.
    async fn post(
        &self,
        url: &str,
        secret: Option<&[u8]>,
        mut headers: Vec<(&'static str, String)>,
        body: Vec<u8>,
    ) -> Result<usize, Refusal> {
        if let Some(secret) = secret {
            headers.extend(signature(secret, crate::clock::wall_ms() / 1_000, &body));
        }
        let (begun, bytes) = (Instant::now(), body.len());
        let posted = self.poster.post(url, headers, body).await;
        let outcome = if posted.is_ok() { "accepted" } else { "failed" };
        self.node.metrics.webhook_request(begun.elapsed(), outcome);
        posted.map(|()| bytes)
    }

    /// Enforces `webhooks.waiting_max` by dropping the oldest events.
    async fn drop_excess(&self) {
        let waiting_max = self.node.config.webhooks.waiting_max;
        let mut dropped = 0;
        while waiting_max > 0 && self.drop_counted(waiting_max, &mut dropped).await == Some(true) {}
        if dropped > 0 {
            self.node.metrics.webhook_events(dropped, "dropped");
            tracing::warn!(
                code = causes::WEBHOOK_BEHIND.code,
                database = self.database.as_str(),
                endpoint = name(self.to),
                dropped,
                "the webhook backlog exceeds webhooks.waiting_max; the oldest events were dropped"
            );
        }
    }

    /// Counts the outbox and drops the excess. Returns whether more may remain, or `None` after a database error.
    async fn drop_counted(&self, waiting_max: u32, dropped: &mut u64) -> Option<bool> {
        let database = self.node.databases.store().database(&self.database).ok()?;
        let count = database.count_waiting_events(self.to, waiting_max.saturating_add(EXCESS_MAX));
        let excess = u32::try_from(count.await.ok()?).ok()?.saturating_sub(waiting_max);
        let mut remaining = excess;
        while remaining > 0 {
            let oldest = database.waiting_events(self.to, remaining).await.ok()?;
            let count = u32::try_from(oldest.len()).ok().filter(|count| *count > 0)?;
            database.remove_events(&oldest).await.ok()?;
            *dropped += u64::from(count);
            remaining = remaining.saturating_sub(count);
        }
        Some(excess > EXCESS_MAX)
    }

    fn show(&self, waiting: Waiting) {
        let trouble = self.node.webhooks.note(&self.database, self.to, waiting);
        let place = Place::Webhook(name(self.to));
        self.node.board.observe(place, Effect::Told, trouble);
    }
}
