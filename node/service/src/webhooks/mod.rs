//! Webhooks: outbox consumers that post message, room and presence events to HTTP endpoints.

mod body;
pub mod bots;
mod content;
mod details;
mod request;
mod sender;

pub use sender::consumers;

use crate::outbox::Waiting;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_config::{WebhookEvent, shown_address};
use tim_core::id::DatabaseName;
use tim_node_runtime::clock;
use tim_store::{Announce, MessageChanges, Recipient};

/// A backlog of this age is reported in the node's status, because queued events fill the databases.
const BEHIND_AFTER: Duration = Duration::from_secs(600);

/// The webhook configuration, and the state of the queues that this node serves.
#[derive(Debug)]
pub struct Webhooks {
    config: tim_config::Webhooks,
    /// The backlog per database and endpoint.
    waiting: Mutex<BTreeMap<(DatabaseName, Recipient), Waiting>>,
}

fn is_behind(waiting: &Waiting) -> bool {
    let waited = waiting
        .oldest_ns
        .map_or(0, |oldest| clock::wall_ns().saturating_sub(oldest));
    u128::try_from(waited).is_ok_and(|waited| waited > BEHIND_AFTER.as_nanos())
}

impl Webhooks {
    pub fn new(config: &tim_config::Webhooks) -> Self {
        Self {
            config: config.clone(),
            waiting: Mutex::default(),
        }
    }

    /// Returns whether any endpoint receives presence events.
    pub fn wants_presence(&self) -> bool {
        [true, false]
            .into_iter()
            .any(|online| !self.presence_recipients(online).is_empty())
    }

    /// Returns the endpoints that receive online events, or offline events.
    pub fn presence_recipients(&self, online: bool) -> Vec<Recipient> {
        let event = match online {
            true => WebhookEvent::AccountOnline,
            false => WebhookEvent::AccountOffline,
        };
        let wanted = [
            (
                Recipient::Webhook,
                !self.config.url.is_empty() && self.config.events.contains(&event),
            ),
            (Recipient::LoginStates, !self.config.login_states_url.is_empty()),
        ];
        wanted
            .into_iter()
            .filter(|(_, is)| *is)
            .map(|(to, _)| to)
            .collect()
    }

    /// Returns the configured endpoints.
    fn recipients(&self) -> Vec<Recipient> {
        let configured = [
            (Recipient::Webhook, &self.config.url),
            (Recipient::LoginStates, &self.config.login_states_url),
        ];
        let configured = configured.into_iter().filter(|(_, url)| !url.is_empty());
        configured.map(|(to, _)| to).collect()
    }

    /// Records one database's backlog for an endpoint. Returns the endpoint's problem across all databases, if it has
    /// one.
    fn note(&self, database: &DatabaseName, to: Recipient, now: Waiting) -> Option<Report> {
        let mut all = self.waiting.lock();
        all.insert((database.clone(), to), now);
        let place = match to {
            Recipient::Webhook => (&self.config.url, "url"),
            Recipient::LoginStates => (&self.config.login_states_url, "login_states_url"),
        };
        let place = format!("{} (webhooks.{})", shown_address(place.0), place.1);
        let (mut behind, mut deferred) = (None, None);
        for (_, waiting) in all.iter().filter(|((_, other), _)| *other == to) {
            if let Some(refusal) = &waiting.refusal {
                let observed = format!("{place}: {refusal}");
                return Some(Report::new(&causes::WEBHOOK_FAILS, observed));
            }
            if is_behind(waiting) {
                let minutes = BEHIND_AFTER.as_secs() / 60;
                let observed = format!("{place}: events have been queued for more than {minutes} minutes");
                behind = Some(Report::new(&causes::WEBHOOK_BEHIND, observed));
            }
            if let Some(cause) = &waiting.deferred {
                deferred = Some(Report::new(
                    &causes::WEBHOOK_EVENTS_DEFERRED,
                    format!("{place}: {cause}"),
                ));
            }
        }
        behind.or(deferred)
    }

    /// Returns the age of the oldest event that this node has yet to deliver.
    pub fn lag_seconds(&self) -> u64 {
        let oldest = self
            .waiting
            .lock()
            .values()
            .filter_map(|waiting| waiting.oldest_ns)
            .min();
        let waited = oldest.map_or(0, |oldest| clock::wall_ns().saturating_sub(oldest));
        u64::try_from(waited / 1_000_000_000).unwrap_or(0)
    }
}

/// Returns the kinds of events that the store must write to the outbox.
pub fn announce(config: &tim_config::Webhooks) -> Announce {
    let wants = |event| !config.url.is_empty() && config.events.contains(&event);
    Announce {
        messages: wants(WebhookEvent::MessageSent),
        rooms: wants(WebhookEvent::RoomChanged),
        content: config.include_content,
        changes: MessageChanges {
            edits: wants(WebhookEvent::MessageEdited),
            reactions: wants(WebhookEvent::MessageReacted),
            deletions: wants(WebhookEvent::MessageDeleted),
        },
        ..Announce::default()
    }
}

/// Returns an endpoint's name in telemetry and health reports.
fn name(to: Recipient) -> &'static str {
    match to {
        Recipient::Webhook => "webhook",
        Recipient::LoginStates => "login_states",
    }
}
