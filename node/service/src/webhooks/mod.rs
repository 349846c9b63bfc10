//! Webhooks: outbox consumers that post message, room and presence events to HTTP endpoints.

mod body;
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

/// A receiver that accepts events so late is told to the operator: what waits fills the databases.
const BEHIND_AFTER: Duration = Duration::from_secs(600);

/// What the node's other parts tell it, and what it shows of itself.
#[derive(Debug)]
pub struct Webhooks {
    config: tim_config::Webhooks,
    /// What waits for this node to hand it over.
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

    /// Whether any address is told when accounts come, or when they go.
    pub fn tells_presence(&self) -> bool {
        [true, false]
            .into_iter()
            .any(|online| !self.told_of_presence(online).is_empty())
    }

    /// Which addresses are told when an account comes or goes.
    pub fn told_of_presence(&self, online: bool) -> Vec<Recipient> {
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

    /// The addresses there are.
    fn recipients(&self) -> Vec<Recipient> {
        let configured = [
            (Recipient::Webhook, &self.config.url),
            (Recipient::LoginStates, &self.config.login_states_url),
        ];
        let configured = configured.into_iter().filter(|(_, url)| !url.is_empty());
        configured.map(|(to, _)| to).collect()
    }

    /// Notes what waits in a database for an address, or that nothing does; what is wrong with the address, by all databases.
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

    /// How long the oldest event that this node has to hand over has waited, in seconds.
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

/// What leaves events in the databases.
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

/// An address as telemetry and troubles name it.
fn name(to: Recipient) -> &'static str {
    match to {
        Recipient::Webhook => "webhook",
        Recipient::LoginStates => "login_states",
    }
}
