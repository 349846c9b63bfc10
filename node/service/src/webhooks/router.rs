//! Moves events from the queue that commits write to the queues of the endpoints that want them.
//!
//! It runs only if a tenant has a webhook. It calls no endpoint, so one that fails holds up only its own
//! queue.

use super::Webhooks;
use super::details::tenant_of;
use crate::outbox::{Consumer, Delivery, Limits, Waiting};
use std::sync::Arc;
use tim_catalogue::node as causes;
use tim_config::WebhookEvent;
use tim_core::id::DatabaseName;
use tim_core::reachability::Dependency;
use tim_core::webhook::{Failure, Kind};
use tim_node_runtime::Runtime;
use tim_node_runtime::health::{Component, Effect};
use tim_store::{Event, EventBody, MAX_EVENTS_READ, MessageChange, Recipient};

pub(super) struct Router {
    pub(super) runtime: Arc<Runtime>,
    pub(super) webhooks: Arc<Webhooks>,
}

/// Returns `None` for a gap, which every endpoint receives.
fn event_type(happened: &EventBody) -> Option<WebhookEvent> {
    Some(match happened {
        EventBody::Dropped { .. } => return None,
        EventBody::Message { .. } | EventBody::RoomMessage { .. } => WebhookEvent::MessageSent,
        EventBody::Presence { online: true, .. } => WebhookEvent::AccountOnline,
        EventBody::Presence { online: false, .. } => WebhookEvent::AccountOffline,
        EventBody::RoomChanged { .. } => WebhookEvent::RoomChanged,
        EventBody::Unread { .. } => WebhookEvent::MessageUnread,
        EventBody::Reported { .. } => WebhookEvent::ReportCreated,
        EventBody::AccountDeleted { .. } => WebhookEvent::AccountDeleted,
        EventBody::MessageChanged { change, .. } => match change {
            MessageChange::Edited => WebhookEvent::MessageEdited,
            MessageChange::Reacted => WebhookEvent::MessageReacted,
            MessageChange::Revoked | MessageChange::Burnt | MessageChange::Deleted => {
                WebhookEvent::MessageDeleted
            }
        },
    })
}

#[tim_macros::boxed_impl]
impl Consumer for Router {
    fn recipient(&self) -> Recipient {
        Recipient::Router
    }

    fn endpoint(&self) -> Option<&Dependency> {
        None
    }

    fn limits(&self) -> Limits {
        Limits {
            batch_max: MAX_EVENTS_READ,
            waiting_max: self.runtime.config.webhooks.waiting_max,
        }
    }

    async fn deliver(&self, events: Vec<Event>, _kind: Kind) -> Result<Delivery, String> {
        let mut delivery = Delivery {
            accepted: Vec::new(),
            copies: Vec::new(),
            result: Ok(0),
        };
        for event in events {
            let tenant = match tenant_of(&self.runtime, &event).await {
                Ok(tenant) => tenant,
                Err(report) => {
                    delivery.result = Err((Failure::Unavailable, report.to_string()));
                    break;
                }
            };
            let mut copy = event.clone();
            if let Some(EventBody::Dropped { count, .. }) = &mut copy.happened {
                // It counts the events of all tenants.
                *count = None;
            }
            let recipients = match event.happened.as_ref().map(event_type) {
                Some(Some(kind)) => self.webhooks.recipients_of(tenant.as_ref(), kind),
                Some(None) => self.webhooks.all_recipients(None),
                None => Vec::new(),
            };
            delivery
                .copies
                .extend(recipients.into_iter().map(|to| (copy.clone(), to)));
            delivery.accepted.push(event);
        }
        Ok(delivery)
    }

    fn report(&self, database: &DatabaseName, waiting: Waiting) {
        let problem = self.webhooks.note(database, Recipient::Router, waiting);
        self.runtime
            .health
            .observe(Component::Webhook("router"), Effect::Told, problem);
    }

    fn dropped(&self, database: &DatabaseName, dropped: u64) {
        self.runtime.metrics.webhook_events(dropped, "dropped");
        tracing::warn!(
            code = causes::WEBHOOK_BEHIND.code,
            database = database.as_str(),
            dropped,
            "the events that await their tenant's queue exceed webhooks.waiting_max; the oldest were dropped"
        );
    }
}
