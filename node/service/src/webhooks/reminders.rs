//! Turns the reminders that messages queue into `message.unread` events, once they are due.
//!
//! They wait in a queue of their own, so they neither delay other events nor count as an endpoint's backlog.
//! One transaction removes a reminder and queues its events, so a node's failure loses none.

use super::details::{or_truncated, tenant_of};
use super::{Webhooks, name, unread};
use crate::outbox::{Consumer, Delivery, Limits, Waiting};
use futures::StreamExt as _;
use std::sync::Arc;
use tim_catalogue::{Report, node as causes};
use tim_config::WebhookEvent;
use tim_core::id::DatabaseName;
use tim_core::reachability::Dependency;
use tim_core::webhook::{Failure, Kind};
use tim_node_runtime::health::{Component, Effect};
use tim_node_runtime::{Runtime, clock};
use tim_store::{Event, EventBody, Recipient};

/// Reminders per transaction. Each can become an event for every member of a room.
const BATCH_MAX: u32 = 64;
const CONCURRENT_REMINDERS: usize = 16;

pub(super) struct Reminders {
    pub(super) runtime: Arc<Runtime>,
    pub(super) webhooks: Arc<Webhooks>,
}

impl Reminders {
    fn delay_ns(&self) -> i64 {
        i64::from(self.webhooks.config.unread_after_seconds) * 1_000_000_000
    }

    /// Returns the events that a reminder becomes, each with its endpoint.
    #[crate::boxed]
    async fn events_of(&self, reminder: &Event) -> Result<Vec<(Event, Recipient)>, Report> {
        let (bodies, endpoints) = match &reminder.happened {
            None => return Ok(Vec::new()),
            Some(EventBody::Dropped { since_ns, .. }) => {
                // Nobody knows how many events the dropped reminders would have become.
                let gap = EventBody::Dropped {
                    since_ns: *since_ns,
                    count: None,
                };
                let endpoints = self.webhooks.all_recipients(Some(WebhookEvent::MessageUnread));
                (vec![gap], endpoints)
            }
            Some(message) => {
                let tenant = tenant_of(&self.runtime, reminder).await?;
                let endpoints = self
                    .webhooks
                    .recipients_of(tenant.as_ref(), WebhookEvent::MessageUnread);
                if endpoints.is_empty() {
                    return Ok(Vec::new());
                }
                // One damaged conversation must not block the queue.
                let bodies = or_truncated(unread::events(&self.runtime, message).await)?;
                (bodies.unwrap_or_default(), endpoints)
            }
        };
        let mut events = Vec::new();
        for body in bodies {
            let mut event = reminder.clone();
            // With the message's time, it would look like a backlog in the endpoint's queue.
            event.at_ns = clock::wall_ns();
            event.happened = Some(body);
            events.extend(endpoints.iter().map(|to| (event.clone(), *to)));
        }
        Ok(events)
    }
}

#[tim_macros::boxed_impl]
impl Consumer for Reminders {
    fn recipient(&self) -> Recipient {
        Recipient::Reminders
    }

    fn endpoint(&self) -> Option<&Dependency> {
        None
    }

    fn limits(&self) -> Limits {
        Limits {
            batch_max: BATCH_MAX,
            waiting_max: self.webhooks.config.waiting_max,
        }
    }

    fn due_until_ns(&self) -> i64 {
        clock::wall_ns().saturating_sub(self.delay_ns())
    }

    async fn deliver(&self, events: Vec<Event>, _kind: Kind) -> Result<Delivery, String> {
        let mut delivery = Delivery {
            accepted: Vec::new(),
            copies: Vec::new(),
            result: Ok(0),
        };
        let lookups = futures::stream::iter(events).map(|reminder| async move {
            let found = self.events_of(&reminder).await;
            (reminder, found)
        });
        let lookups = lookups.buffered(CONCURRENT_REMINDERS).collect::<Vec<_>>();
        for (reminder, found) in Box::pin(lookups).await {
            match found {
                Ok(copies) => {
                    delivery.copies.extend(copies);
                    delivery.accepted.push(reminder);
                }
                Err(report) => delivery.result = Err((Failure::Unavailable, report.to_string())),
            }
        }
        Ok(delivery)
    }

    fn report(&self, database: &DatabaseName, mut waiting: Waiting) {
        // A reminder is late only from the time at which it is due.
        waiting.oldest_ns = waiting.oldest_ns.map(|sent| sent.saturating_add(self.delay_ns()));
        let problem = self.webhooks.note(database, Recipient::Reminders, waiting);
        let component = Component::Webhook(name(Recipient::Reminders));
        self.runtime.health.observe(component, Effect::Told, problem);
    }

    fn dropped(&self, database: &DatabaseName, dropped: u64) {
        self.runtime.metrics.webhook_events(dropped, "dropped");
        tracing::warn!(
            code = causes::WEBHOOK_BEHIND.code,
            database = database.as_str(),
            dropped,
            "the messages that await message.unread exceed webhooks.waiting_max; the oldest were dropped"
        );
    }
}
