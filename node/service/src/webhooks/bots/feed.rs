//! Reads one bot's undelivered entries and open invitations, and posts them to its endpoint.

use super::backlog::{Backlog, Queued};
use super::hexadecimal;
use crate::outbox::pause;
use crate::tim::stored_message;
use crate::webhooks::body;
use crate::webhooks::request::{CONTENT_BYTES_PER_REQUEST_MAX, CONTENT_TOO_LARGE, Poster, Refusal};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::sync::Arc;
use tim_catalogue::{Report, node as causes};
use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::{AccountId, ConversationId, DeviceClass, RoomId, Seq};
use tim_core::placement;
use tim_core::time::Moment;
use tim_core::webhook::{Kind, Outcome, Schedule, Step, backoff_ms};
use tim_node_runtime::databases::BotWebhook;
use tim_node_runtime::{Runtime, clock};

/// The class of the webhook's cursors. A bot's sessions have those of named devices.
const CLASS: DeviceClass = DeviceClass(63);
/// The most events that one step reads from a conversation.
const PAGE_EVENTS_MAX: u32 = 100;
const INVITATIONS_INTERVAL_MS: u64 = 2_000;

pub(super) struct Feed {
    pub(super) runtime: Arc<Runtime>,
    pub(super) poster: Poster,
    pub(super) bot: AccountId,
    pub(super) webhook: BotWebhook,
    /// Why the latest request failed, while events are waiting.
    pub(super) failure: Mutex<Option<String>>,
}

/// The state of a feed. Losing it only repeats events.
#[derive(Default)]
struct Progress {
    backlog: Backlog,
    /// The rooms whose open invitation has been queued.
    invited: HashSet<RoomId>,
    invitations_due: Moment,
}

/// Completes an event with the ID and time of its entry.
fn identified(mut event: Value, entry: &Entry) -> Value {
    event["id"] = Value::from(hexadecimal(&entry.key.0));
    event["atUnixMillis"] = Value::from(entry.timestamp_ns / 1_000_000);
    event
}

/// Returns the event of another account's entry, without its content.
fn event_of(entry: &Entry, bot: &AccountId) -> Option<Value> {
    if entry.sender == *bot || !entry.shown_to(bot) {
        return None;
    }
    let room = || Some(stored_message(entry, bot, false)?.room_tid?.node);
    let sent = |recipient: (&str, &str)| {
        let mut message = body::sent(entry, recipient, bot);
        message["content"] = Value::Null;
        json!({"type": "message.sent", "message": message})
    };
    let by = entry.sender.as_str();
    let event = match entry.kind {
        EntryKind::Message | EntryKind::Application => sent(("to", bot.as_str())),
        EntryKind::RoomMessage | EntryKind::RoomApplication => sent(("room", room()?.as_str())),
        EntryKind::FriendRequest => json!({"type": "friend.requested", "by": by}),
        EntryKind::RoomPulled => {
            let room = room()?;
            json!({"type": "room.added", "room": room, "by": by})
        }
        _ => return None,
    };
    Some(identified(event, entry))
}

/// Sets the content of a message's event, or marks it as omitted.
fn set_content(event: &mut Value, content: Option<Value>) {
    if let Some(message) = event.get_mut("message") {
        if content.is_none() {
            message["contentOmitted"] = Value::Bool(true);
        }
        message["content"] = content.unwrap_or_default();
    }
}

impl Feed {
    /// Never returns.
    #[crate::boxed]
    pub(super) async fn serve(self: Arc<Self>) {
        loop {
            Box::pin(self.until_rewind()).await;
        }
    }

    /// After a rewind, the positions that have been read may name other entries.
    async fn until_rewind(&self) {
        let epoch = self.runtime.databases.rewind_epoch();
        let mut schedule: Schedule<u64> = Schedule::new(self.runtime.config.webhooks.batch_max);
        let (mut progress, mut errors) = (Progress::default(), 0_u32);
        loop {
            let (due, step) = schedule.next_step();
            pause(due.since_ms(clock::now())).await;
            if self.runtime.databases.rewind_epoch() != epoch {
                return;
            }
            match Box::pin(self.step(&mut progress, step)).await {
                Ok(outcome) => {
                    errors = 0;
                    schedule.finish(clock::now(), step.kind, outcome);
                }
                // A database's outage is reported elsewhere.
                Err(_) => {
                    pause(backoff_ms(errors)).await;
                    errors = errors.saturating_add(1);
                }
            }
        }
    }

    async fn step(&self, progress: &mut Progress, step: Step<u64>) -> Result<Outcome<u64>, Report> {
        if let (Kind::Head, Some(deferred)) = (step.kind, step.after) {
            self.report_dropped(progress.backlog.expire(deferred, clock::now()));
        }
        Box::pin(self.read_entries(&mut progress.backlog)).await?;
        if progress.invitations_due <= clock::now() {
            Box::pin(self.read_invitations(progress)).await?;
            progress.invitations_due = clock::now().plus_ms(INVITATIONS_INTERVAL_MS);
        }
        if progress.backlog.is_empty() {
            *self.failure.lock() = None;
        }
        let mut batch = progress.backlog.select(step);
        if step.kind == Kind::Peek && !batch.is_empty() {
            return Ok(Outcome::Found);
        }
        let events = Box::pin(self.with_content(&batch)).await?;
        batch.truncate(events.len());
        let (Some(first), Some(last)) = (batch.first(), batch.last()) else {
            return Ok(Outcome::Empty);
        };
        let (first, last) = (first.position, last.position);
        let count = u32::try_from(events.len()).unwrap_or(u32::MAX);
        Ok(match Box::pin(self.send(events)).await {
            Ok(bytes) => {
                progress.backlog.remove(first, last);
                self.runtime.metrics.webhook_events(count.into(), "accepted");
                Outcome::Accepted { last, count, bytes }
            }
            Err(refusal) => {
                *self.failure.lock() = Some(refusal.to_string());
                let failure = refusal.failure();
                Outcome::Failed { last, count, failure }
            }
        })
    }

    fn report_dropped(&self, dropped: usize) {
        if dropped > 0 {
            self.runtime.metrics.webhook_events(dropped as u64, "dropped");
            tracing::warn!(
                code = causes::BOT_WEBHOOK_FAILS.code,
                dropped,
                "a bot's endpoint kept failing on events while it accepted later ones; they were dropped"
            );
        }
    }

    /// Advances the cursors over what has been accepted, and queues the entries that follow those already read.
    async fn read_entries(&self, backlog: &mut Backlog) -> Result<(), Report> {
        let (databases, bot) = (&self.runtime.databases, &self.bot);
        let all = databases.waiting(bot, CLASS).await?;
        let behind: HashSet<ConversationId> = all.iter().map(|waiting| waiting.conversation).collect();
        backlog
            .read
            .retain(|conversation, _| behind.contains(conversation));
        for waiting in all {
            let conversation = waiting.conversation;
            let read = backlog.read.get(&conversation).copied().unwrap_or_default();
            let from = read.max(waiting.cursor);
            if from < waiting.head() && !backlog.is_full() {
                let page = databases.waiting_after(bot, CLASS, &waiting, from, PAGE_EVENTS_MAX);
                let (entries, last) = page.await?;
                for entry in &entries {
                    if let Some(event) = event_of(entry, bot) {
                        backlog.push(conversation, entry, event);
                    }
                }
                backlog.read.insert(conversation, last.max(from));
            }
            let settled = backlog.settled(&conversation);
            if settled > waiting.cursor {
                databases
                    .confirm(bot, CLASS, &conversation, (waiting.cursor, settled))
                    .await?;
            }
        }
        Ok(())
    }

    /// Queues the open invitations that are new to this feed. An invitee receives no entry of the room.
    async fn read_invitations(&self, progress: &mut Progress) -> Result<(), Report> {
        let databases = &self.runtime.databases;
        let mut open = HashSet::new();
        for (room, standing) in databases.rooms_of(&self.bot).await? {
            if standing.is_invited() {
                open.insert(room);
            }
        }
        progress.invited.retain(|room| open.contains(room));
        for room in open {
            if progress.invited.contains(&room) || progress.backlog.is_full() {
                continue;
            }
            let conversation = placement::room_conversation(&room);
            let row = databases.room_member(&room, &self.bot).await?;
            let invited_at = row.map_or(Seq(0), |row| row.invited_at);
            let entry = databases.entry_at(&conversation, invited_at).await?;
            let is_cancelled = databases.room(&room).await?.is_none();
            if let Some(entry) = entry.filter(|_| !is_cancelled) {
                let event =
                    json!({"type": "room.invited", "room": room.as_str(), "by": entry.sender.as_str()});
                progress
                    .backlog
                    .push(conversation, &entry, identified(event, &entry));
            }
            progress.invited.insert(room);
        }
        Ok(())
    }

    /// Returns the events of a batch, or of its start, with the content that has been neither erased nor edited.
    async fn with_content(&self, batch: &[Queued]) -> Result<Vec<Value>, Report> {
        if batch.is_empty() {
            return Ok(Vec::new());
        }
        let databases = &self.runtime.databases;
        let places: Vec<(ConversationId, Seq)> = batch.iter().map(|one| one.place).collect();
        // The entries are read before the annotations, so that a concurrent edit cannot pass for the original.
        let entries = databases.live_entries(&places).await?;
        let annotations = databases
            .annotations(&places, CONTENT_BYTES_PER_REQUEST_MAX)
            .await?;
        let mut events = Vec::new();
        for ((one, entry), annotated) in batch.iter().zip(entries).zip(annotations) {
            let is_edited = annotated.annotations.latest_edit().is_some();
            let current = entry.filter(|entry| entry.key == one.key && !is_edited);
            let mut event = one.event.clone();
            set_content(
                &mut event,
                current.and_then(|entry| body::content(&entry, &self.bot)),
            );
            events.push(event);
        }
        Ok(events)
    }

    /// Returns the request's size. An event that is too large for the endpoint is sent again without its content.
    async fn send(&self, mut events: Vec<Value>) -> Result<usize, Refusal> {
        let result = self.post(&events).await;
        if events.len() > 1 || !matches!(result, Err(Refusal::Status(CONTENT_TOO_LARGE))) {
            return result;
        }
        for event in &mut events {
            set_content(event, None);
        }
        let bytes = self.post(&events).await?;
        self.runtime.metrics.webhook_events(1, "content_omitted");
        Ok(bytes)
    }

    async fn post(&self, events: &[Value]) -> Result<usize, Refusal> {
        let cluster = self.runtime.config.node.cluster_id.as_str();
        let body = json!({"cluster": cluster, "account": self.bot.as_str(), "events": events});
        let endpoint = (self.webhook.url.as_str(), Some(self.webhook.secret.as_bytes()));
        let body = body.to_string().into_bytes();
        Box::pin(self.poster.post(&self.runtime, endpoint, Vec::new(), body)).await
    }
}
