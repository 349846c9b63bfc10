//! Webhooks: outbox consumers that post message, room and presence events to HTTP endpoints.

mod body;
pub mod bots;
mod content;
mod details;
mod reachability;
mod reminders;
mod request;
mod router;
mod sender;
mod unread;

pub use sender::consumers;

use crate::outbox::Waiting;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_config::{NodeConfig, WebhookEvent, shown_address};
use tim_core::id::DatabaseName;
use tim_core::tenant::Tenant;
use tim_node_runtime::clock;
use tim_store::{Announce, MessageChanges, Recipient};

/// A backlog of this age is reported in the node's status, because queued events fill the databases.
const BEHIND_AFTER: Duration = Duration::from_secs(600);

/// The webhook configuration, and the state of the queues that this node serves.
#[derive(Debug)]
pub struct Webhooks {
    config: tim_config::Webhooks,
    /// The tenants that have a webhook, with its queue.
    tenants: BTreeMap<Tenant, (Recipient, tim_config::Webhooks)>,
    /// The backlog per database and endpoint.
    waiting: Mutex<BTreeMap<(DatabaseName, Recipient), Waiting>>,
}

fn is_behind(waiting: &Waiting) -> bool {
    let waited = waiting
        .oldest_ns
        .map_or(0, |oldest| clock::wall_ns().saturating_sub(oldest));
    u128::try_from(waited).is_ok_and(|waited| waited > BEHIND_AFTER.as_nanos())
}

fn wants(config: &tim_config::Webhooks, event: WebhookEvent) -> bool {
    !config.url.is_empty() && config.events.contains(&event)
}

impl Webhooks {
    pub fn new(config: &NodeConfig) -> Self {
        let tenants = config.tenants.list.iter().filter_map(|entry| {
            let own = (
                Recipient::Tenant(entry.webhook_queue_number()),
                entry.webhooks.clone()?,
            );
            Some((Tenant::new(&entry.domain), own))
        });
        Self {
            config: config.webhooks.clone(),
            tenants: tenants.collect(),
            waiting: Mutex::default(),
        }
    }

    fn is_routed(&self) -> bool {
        !self.tenants.is_empty()
    }

    /// Returns whether the cluster's or any tenant's webhook receives a type of event.
    fn is_wanted(&self, event: WebhookEvent) -> bool {
        wants(&self.config, event) || self.tenants.values().any(|(_, own)| wants(own, event))
    }

    /// Returns the kinds of events that the store must write to the outbox.
    pub fn announce(&self) -> Announce {
        Announce {
            messages: self.is_wanted(WebhookEvent::MessageSent),
            rooms: self.is_wanted(WebhookEvent::RoomChanged),
            reports: self.is_wanted(WebhookEvent::ReportCreated),
            account_deletions: self.is_wanted(WebhookEvent::AccountDeleted),
            changes: MessageChanges {
                edits: self.is_wanted(WebhookEvent::MessageEdited),
                reactions: self.is_wanted(WebhookEvent::MessageReacted),
                deletions: self.is_wanted(WebhookEvent::MessageDeleted),
            },
            is_routed: self.is_routed(),
            reminder_room_members_max: self
                .is_wanted(WebhookEvent::MessageUnread)
                .then_some(unread::ROOM_MEMBERS_MAX),
            ..Announce::default()
        }
    }

    /// Returns whether any endpoint receives presence events.
    pub fn wants_presence(&self) -> bool {
        [true, false]
            .into_iter()
            .any(|online| !self.presence_recipients(online).is_empty())
    }

    /// Returns the queues that receive online events, or offline events.
    pub fn presence_recipients(&self, online: bool) -> Vec<Recipient> {
        let event = if online {
            WebhookEvent::AccountOnline
        } else {
            WebhookEvent::AccountOffline
        };
        let first = if self.is_routed() {
            Recipient::Router
        } else {
            Recipient::Webhook
        };
        let wanted = [
            (first, self.is_wanted(event)),
            (Recipient::LoginStates, !self.config.login_states_url.is_empty()),
        ];
        wanted
            .into_iter()
            .filter(|(_, is)| *is)
            .map(|(to, _)| to)
            .collect()
    }

    /// Returns the webhooks that receive an event of a tenant.
    fn recipients_of(&self, tenant: Option<&Tenant>, event: WebhookEvent) -> Vec<Recipient> {
        let own = tenant.and_then(|tenant| self.tenants.get(tenant));
        let own = own.filter(|(_, own)| wants(own, event)).map(|(to, _)| *to);
        let cluster = wants(&self.config, event).then_some(Recipient::Webhook);
        cluster.into_iter().chain(own).collect()
    }

    /// Returns the cluster's webhook and those of all tenants. With `event`, only those that receive it.
    fn all_recipients(&self, event: Option<WebhookEvent>) -> Vec<Recipient> {
        let cluster = (Recipient::Webhook, &self.config);
        let tenants = self.tenants.values().map(|(to, own)| (*to, own));
        let configured = tenants
            .chain([cluster])
            .filter(|(_, config)| !config.url.is_empty() && event.is_none_or(|event| wants(config, event)));
        configured.map(|(to, _)| to).collect()
    }

    /// Names a queue's endpoint in reports.
    fn place(&self, to: Recipient) -> String {
        let (url, key) = match to {
            Recipient::Webhook => (self.config.url.as_str(), "webhooks.url"),
            Recipient::LoginStates => (self.config.login_states_url.as_str(), "webhooks.login_states_url"),
            Recipient::Router => return "the lookup of the events' tenants".to_owned(),
            Recipient::Reminders => return "the lookup of unread messages".to_owned(),
            Recipient::Tenant(_) => {
                let own = self.tenants.values().find(|(other, _)| *other == to);
                (
                    own.map_or("", |(_, own)| own.url.as_str()),
                    "tenants.list.webhooks.url",
                )
            }
        };
        format!("{} ({key})", shown_address(url))
    }

    /// Records one database's backlog for an endpoint. Returns the endpoint's problem across all databases,
    /// if it has one.
    fn note(&self, database: &DatabaseName, to: Recipient, now: Waiting) -> Option<Report> {
        let mut all = self.waiting.lock();
        all.insert((database.clone(), to), now);
        let place = self.place(to);
        let mut behind = None;
        let mut deferred = None;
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

/// Returns an endpoint's name in telemetry and health reports.
fn name(to: Recipient) -> &'static str {
    match to {
        Recipient::Webhook | Recipient::Tenant(_) => "webhook",
        Recipient::Router => "router",
        Recipient::Reminders => "reminders",
        Recipient::LoginStates => "login_states",
    }
}
