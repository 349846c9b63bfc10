//! Handing over: per database and address one loop, which does something only on the node whose turn it is.

use super::request::{Poster, secret, signature};
use super::{Waiting, body, name};
use crate::board::{Effect, Place};
use crate::node::Node;
use futures::StreamExt as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tim_core::id::{DatabaseName, Slot};
use tim_core::placement;
use tim_store::{Event, Happened, MAX_EVENTS_READ, Recipient};

/// How often an outbox that was empty is looked at, and whose turn it is.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// First wait after events were not accepted; doubles up to the longest.
const RETRY_MIN: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// Events in a request while none pile up, and how large a request grows while they do, in bytes.
const BATCH_FIRST: u32 = 100;
const REQUEST_BYTES: usize = 1 << 20;
/// Requests side by side where each holds one event.
const STATES_AT_ONCE: usize = 8;
/// How often it is counted whether more wait than may, while any do.
const COUNT_INTERVAL: Duration = Duration::from_secs(10);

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
        tokio::time::sleep(LOOK_INTERVAL).await;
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

/// What became of a turn.
struct Handed {
    /// As many events as asked for were waiting.
    is_full: bool,
    /// Size of the request.
    bytes: usize,
}

impl Outbox {
    async fn serve(self) {
        let (mut wait, mut counted, mut batch) = (RETRY_MIN, Instant::now(), BATCH_FIRST);
        loop {
            let turn = if is_our_turn(&self.node, &self.database) {
                self.turn(batch).await
            } else {
                self.rests();
                Ok(None)
            };
            // Also of an address that accepts all, but slower than events come.
            if !matches!(turn, Ok(None)) && counted.elapsed() >= COUNT_INTERVAL {
                counted = Instant::now();
                self.give_up_oldest().await;
            }
            batch = next_batch(batch, &turn).min(self.batch_max());
            let pause = pause(
                turn.map(|handed| handed.is_some_and(|handed| handed.is_full)),
                &mut wait,
            );
            if !pause.is_zero() {
                let millis = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
                tokio::time::sleep(Duration::from_millis(crate::random::jittered_ms(millis))).await;
            }
        }
    }

    fn batch_max(&self) -> u32 {
        self.node.config.webhooks.batch_max.min(MAX_EVENTS_READ)
    }

    /// Hands over the oldest events, at most so many; nothing when none waits.
    async fn turn(&self, batch: u32) -> Result<Option<Handed>, ()> {
        if self.node.databases.trouble_at(&self.database).is_some() {
            // Told elsewhere.
            return Err(());
        }
        let database = self
            .node
            .databases
            .store()
            .database(&self.database)
            .map_err(drop)?;
        let batch = batch.min(self.batch_max());
        let waiting = database.waiting_events(self.to, batch).await.map_err(drop)?;
        let is_full = waiting.len() >= batch as usize;
        // What a newer version has written waits for a node of that version.
        let events: Vec<Event> = waiting
            .into_iter()
            .filter(|event| event.happened.is_some())
            .collect();
        let Some(oldest_ns) = events.first().map(|oldest| oldest.at_ns) else {
            self.rests();
            return Ok(None);
        };
        let (accepted, answer) = self.hand_over(events).await;
        if !accepted.is_empty() {
            database.remove_events(&accepted).await.map_err(drop)?;
            self.node
                .metrics
                .webhook_events(accepted.len() as u64, "accepted");
        }
        let refusal = answer.as_ref().err().cloned();
        self.show(Some(Waiting { oldest_ns, refusal }));
        answer.map(|bytes| Some(Handed { is_full, bytes })).map_err(drop)
    }

    /// Which of the events were accepted; how many bytes the largest request had, or why not all were.
    async fn hand_over(&self, events: Vec<Event>) -> (Vec<Event>, Result<usize, String>) {
        let config = &self.node.config.webhooks;
        let secret = match config.secret_file.as_os_str().is_empty() {
            true => None,
            false => match secret(&config.secret_file).await {
                Ok(secret) => Some(secret),
                Err(trouble) => return (Vec::new(), Err(trouble)),
            },
        };
        match self.to {
            Recipient::Webhook => {
                let body = body::batch(&self.node.config.node.cluster_id, &events);
                let bytes = body.len();
                match self.post(&config.url, secret.as_deref(), Vec::new(), body).await {
                    Ok(()) => (events, Ok(bytes)),
                    Err(trouble) => (Vec::new(), Err(trouble)),
                }
            }
            Recipient::LoginStates => self.hand_over_states(events, secret.as_deref()).await,
        }
    }

    /// One request each, those of one account one after the other.
    async fn hand_over_states(
        &self,
        events: Vec<Event>,
        secret: Option<&[u8]>,
    ) -> (Vec<Event>, Result<usize, String>) {
        let mut by_account: BTreeMap<Slot, Vec<Event>> = BTreeMap::new();
        for event in events {
            by_account.entry(event.slot()).or_default().push(event);
        }
        let posted = futures::stream::iter(by_account.into_values()).map(|events| async move {
            let mut accepted = Vec::with_capacity(events.len());
            for event in events {
                if let Some(body) = body::login_state(&event)
                    && !self.is_outdated(&event).await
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
    async fn is_outdated(&self, event: &Event) -> bool {
        match &event.happened {
            Some(Happened::Presence {
                account,
                online: false,
            }) => !self.node.look_up(account).await.is_empty(),
            _ => false,
        }
    }

    async fn post(
        &self,
        url: &str,
        secret: Option<&[u8]>,
        mut headers: Vec<(&'static str, String)>,
        body: Vec<u8>,
    ) -> Result<(), String> {
        if let Some(secret) = secret {
            headers.extend(signature(secret, crate::clock::wall_ms() / 1_000, &body));
        }
        let begun = Instant::now();
        let posted = self.poster.post(url, headers, body).await;
        let outcome = if posted.is_ok() { "accepted" } else { "failed" };
        self.node.metrics.webhook_request(begun.elapsed(), outcome);
        posted
    }

    /// More than may wait, where that is limited: the oldest are of the least use.
    async fn give_up_oldest(&self) {
        let waiting_max = self.node.config.webhooks.waiting_max;
        let Ok(database) = self.node.databases.store().database(&self.database) else {
            return;
        };
        if waiting_max == 0 {
            return;
        }
        loop {
            let at_most = waiting_max.saturating_add(MAX_EVENTS_READ);
            let Ok(waiting) = database.count_waiting_events(self.to, at_most).await else {
                return;
            };
            let excess = waiting.saturating_sub(u64::from(waiting_max));
            let limit = u32::try_from(excess).unwrap_or(MAX_EVENTS_READ);
            if limit == 0 {
                return;
            }
            let Ok(oldest) = database.waiting_events(self.to, limit).await else {
                return;
            };
            if oldest.is_empty() || database.remove_events(&oldest).await.is_err() {
                return;
            }
            self.node.metrics.webhook_events(oldest.len() as u64, "dropped");
        }
    }

    /// Nothing waits for this node to hand it over.
    fn rests(&self) {
        self.show(None);
    }

    fn show(&self, waiting: Option<Waiting>) {
        let trouble = self.node.webhooks.note(&self.database, self.to, waiting);
        let place = Place::Webhook(name(self.to));
        self.node.board.observe(place, Effect::Told, trouble);
    }
}

/// How many events the next request may hold: twice as many while they pile up, half as many after a failure, so that a
/// receiver that cannot take many at once gets them all the same.
fn next_batch(batch: u32, turn: &Result<Option<Handed>, ()>) -> u32 {
    match turn {
        Ok(Some(handed)) if handed.bytes > REQUEST_BYTES => (batch / 2).max(1),
        Ok(Some(handed)) if handed.is_full => batch.saturating_mul(2),
        Ok(_) => batch.max(BATCH_FIRST),
        Err(()) => (batch / 2).max(1),
    }
}

/// How long to wait after a turn (whether there may be more, or that it failed), and how long after the next failure.
fn pause(turn: Result<bool, ()>, wait: &mut Duration) -> Duration {
    let pause = match turn {
        Ok(true) => Duration::ZERO,
        Ok(false) => LOOK_INTERVAL,
        Err(()) => *wait,
    };
    *wait = match turn {
        Ok(_) => RETRY_MIN,
        Err(()) => (*wait * 2).min(RETRY_MAX),
    };
    pause
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_grow_while_nothing_is_accepted_and_begin_anew() {
        let mut wait = RETRY_MIN;
        let waits: Vec<u128> = (0..9).map(|_| pause(Err(()), &mut wait).as_millis()).collect();
        assert_eq!(
            waits,
            [500, 1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 60_000, 60_000]
        );
        assert_eq!(pause(Ok(true), &mut wait), Duration::ZERO);
        assert_eq!(pause(Err(()), &mut wait), RETRY_MIN);
    }
    #[test]
    fn requests_grow_while_events_pile_up_and_shrink_after_failures() {
        let handed = |is_full, bytes| Ok(Some(Handed { is_full, bytes }));
        let full = next_batch(BATCH_FIRST, &handed(true, 9_000));
        assert_eq!(full, 2 * BATCH_FIRST);
        assert_eq!(next_batch(full, &handed(true, REQUEST_BYTES + 1)), BATCH_FIRST);
        assert_eq!(next_batch(full, &handed(false, 9_000)), full);
        assert_eq!(next_batch(3, &Err(())), 1);
        assert_eq!(next_batch(1, &Err(())), 1);
        assert_eq!(next_batch(1, &handed(true, 90)), 2);
    }
}
