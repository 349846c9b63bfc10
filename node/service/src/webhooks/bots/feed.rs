//! Reads one bot's undelivered entries and open invitations, and posts them to its endpoint.

use super::backlog::{Backlog, Queued};
use super::watch::{Watch, Watches};
use crate::accounts::credentials::has_bot_credential;
use crate::names;
use crate::outbox::pause;
use crate::tim::stored_message;
use crate::webhooks::request::{CONTENT_BYTES_PER_REQUEST_MAX, CONTENT_TOO_LARGE, Poster, Refusal};
use crate::webhooks::{body, details};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::{AccountId, ConversationId, DeviceClass, RoomId, Seq};
use tim_core::time::Moment;
use tim_core::webhook::{Kind, Outcome, Schedule, Step, backoff_ms};
use tim_node_runtime::databases::BotWebhook;
use tim_node_runtime::random::jittered_ms;
use tim_node_runtime::{Runtime, clock};
use tim_store::{Listed, Priority};
use tokio::sync::Notify;
use tokio::time::timeout;

/// The class of the webhook's cursors. A bot's sessions have those of named devices.
const CLASS: DeviceClass = DeviceClass(63);
/// The most events that one step reads from a conversation.
const PAGE_EVENTS_MAX: u32 = 100;
/// How often everything is read, whatever the journal reports.
const FULL_READ_MS: u64 = 86_400_000;
/// The shortest time between two steps that the journal causes.
const GATHER_MS: u64 = 60;
/// The shortest time between two checks of a bot without a credential.
const PAUSED_CHECK_MS: u64 = 1_000;
/// A list that keeps changing is read at no more than this many entries per millisecond.
const LIST_ENTRIES_PER_MS: u64 = 20;

/// What the feeds of a node share.
#[derive(Default)]
pub(super) struct Shared {
    pub(super) watches: Arc<Watches>,
    /// Notified when an endpoint has accepted events.
    pub(super) activity: Notify,
}

pub(super) struct Feed {
    pub(super) runtime: Arc<Runtime>,
    pub(super) shared: Arc<Shared>,
    pub(super) poster: Poster,
    pub(super) bot: AccountId,
    pub(super) webhook: BotWebhook,
    /// Why the latest request failed, while events are waiting.
    pub(super) failure: Mutex<Option<String>>,
}

/// The state of a feed. Losing it only repeats events.
struct Progress {
    watch: Watch,
    /// Whether the list lacks [`CLASS`].
    is_new: bool,
    list_due: Moment,
    backlog: Backlog,
    /// The rooms whose open invitation has been queued.
    invited: HashSet<RoomId>,
    full_read_due: Moment,
}

/// Completes an event with the ID and time of its entry.
fn identified(mut event: Value, entry: &Entry) -> Value {
    event["id"] = Value::from(hex::encode(entry.key.0));
    event["atUnixMillis"] = Value::from(entry.timestamp_ns / 1_000_000);
    event
}

/// Returns the `message` of an edit or a deletion, whose `mid` is that of the affected message.
fn changed(entry: &Entry, bot: &AccountId) -> Option<Value> {
    let stored = stored_message(entry, bot, false)?;
    let mid = stored.mid?;
    let mut message = json!({"mid": mid, "from": entry.sender.as_str()});
    let (key, to) = match entry.kind {
        EntryKind::RoomEdit | EntryKind::RoomRevoke => ("room", stored.room_tid.as_ref()?.node.as_str()),
        _ if entry.sender == *bot => ("to", stored.to_tid.as_ref()?.node.as_str()),
        _ => ("to", bot.as_str()),
    };
    message[key] = Value::from(to);
    Some(message)
}

/// Returns the event of a deletion or of another account's entry, without its content.
fn event_of(entry: &Entry, bot: &AccountId) -> Option<Value> {
    // An administrator deletes a message in its author's name, which may be the bot's.
    let is_deletion = matches!(
        entry.kind,
        EntryKind::Revoke | EntryKind::Burn | EntryKind::RoomRevoke
    );
    if (entry.sender == *bot && !is_deletion) || entry.is_imported() || !entry.shown_to(bot) {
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
        EntryKind::Edit | EntryKind::RoomEdit => {
            let mut message = changed(entry, bot)?;
            message["content"] = Value::Null;
            json!({"type": "message.edited", "message": message})
        }
        _ if is_deletion => {
            let message = changed(entry, bot)?;
            json!({"type": "message.deleted", "message": message})
        }
        EntryKind::FriendRequest => json!({"type": "friend.requested", "by": by}),
        EntryKind::RoomPulled => {
            let room = room()?;
            json!({"type": "room.added", "room": room, "by": by})
        }
        _ => return None,
    };
    Some(identified(event, entry))
}

/// Sets the content of an event that has one, or marks it as omitted.
fn set_content(event: &mut Value, content: Option<Value>) {
    if let Some(message) = event.get_mut("message")
        && message.get("content").is_some()
    {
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
            self.until_rewind().await;
        }
    }

    /// After a rewind, the positions that have been read may name other entries.
    #[crate::boxed]
    async fn until_rewind(&self) {
        let epoch = self.runtime.databases.rewind_epoch();
        let mut schedule: Schedule<u64> = Schedule::new(self.runtime.config.webhooks.batch_max);
        let mut progress = Progress {
            watch: Watch::new(&self.shared.watches, &self.bot),
            is_new: true,
            list_due: Moment(0),
            backlog: Backlog::default(),
            invited: HashSet::new(),
            full_read_due: Moment(0),
        };
        let mut errors = 0_u32;
        loop {
            let (due, step) = schedule.next_step();
            self.wait(&progress, due).await;
            if self.runtime.databases.rewind_epoch() != epoch {
                return;
            }
            match self.step(&mut progress, step).await {
                Ok(Some(outcome)) => {
                    errors = 0;
                    schedule.finish(clock::now(), step.kind, outcome);
                }
                Ok(None) => self.await_credential(&progress.watch).await,
                // A database's outage is reported elsewhere.
                Err(_) => {
                    pause(backoff_ms(errors)).await;
                    errors = errors.saturating_add(1);
                }
            }
        }
    }

    /// Waits for the next step. Without queued events, that follows the journal instead of the schedule.
    async fn wait(&self, progress: &Progress, due: Moment) {
        let wait_ms = due.since_ms(clock::now());
        if !progress.backlog.is_empty() {
            return pause(wait_ms).await;
        }
        pause(wait_ms.min(GATHER_MS)).await;
        let until = if progress.watch.due.is_empty() {
            progress.full_read_due
        } else {
            due
        };
        let _ = timeout(
            Duration::from_millis(until.since_ms(clock::now())),
            progress.watch.changed(),
        )
        .await;
    }

    /// Waits until the bot may have a credential again. Issuing one changes the bot's list, which is watched.
    #[crate::boxed]
    async fn await_credential(&self, watch: &Watch) {
        *self.failure.lock() = None;
        loop {
            watch.changed().await;
            // After an error, the next step checks again.
            if has_bot_credential(&self.runtime, &self.bot).await.unwrap_or(true) {
                return;
            }
            pause(PAUSED_CHECK_MS).await;
        }
    }

    /// Reads what is due. It stays due after an error.
    #[crate::boxed]
    async fn read(&self, progress: &mut Progress) -> Result<(), Report> {
        let now = clock::now();
        progress.watch.collect();
        if progress.full_read_due <= now {
            progress.watch.make_all_due();
            progress.full_read_due = now.plus_ms(jittered_ms(FULL_READ_MS));
        }
        if progress.watch.due.list && progress.list_due <= now {
            let list = self.runtime.databases.list_of(&self.bot).await?;
            progress.is_new = !list.classes.contains(&CLASS);
            progress.list_due = now.plus_ms(list.conversations.len() as u64 / LIST_ENTRIES_PER_MS);
            progress.watch.set_list(list.conversations);
        }
        self.read_entries(progress).await?;
        self.read_invitations(progress).await
    }

    /// Returns `None`, and sends nothing, if events wait for a bot without a valid credential.
    #[crate::boxed]
    async fn step(&self, progress: &mut Progress, step: Step<u64>) -> Result<Option<Outcome<u64>>, Report> {
        if let (Kind::Head, Some(deferred)) = (step.kind, step.after)
            && let dropped @ 1.. = progress.backlog.expire(deferred, clock::now())
        {
            self.report_dropped(dropped);
            progress.watch.due.entries.extend(progress.backlog.read.keys());
        }
        // All feeds read everything at once when they start and after a reset, which must not delay clients.
        Priority::Login.scope_for(&self.bot, self.read(progress)).await?;
        if progress.backlog.is_empty() {
            *self.failure.lock() = None;
        }
        let mut batch = progress.backlog.select(step);
        if step.kind == Kind::Peek && !batch.is_empty() {
            return Ok(Some(Outcome::Found));
        }
        let events = self.with_content(&batch).await?;
        batch.truncate(events.len());
        let (Some(first), Some(last)) = (batch.first(), batch.last()) else {
            return Ok(Some(Outcome::Empty));
        };
        let first = first.position;
        let last = last.position;
        let count = u32::try_from(events.len()).unwrap_or(u32::MAX);
        // After the content was read, so that no request holds a message that was sent after a revocation.
        if !has_bot_credential(&self.runtime, &self.bot).await? {
            return Ok(None);
        }
        Ok(Some(match self.send(events).await {
            Ok(bytes) => {
                progress.backlog.remove(first, last);
                // The next step advances their cursors.
                progress
                    .watch
                    .due
                    .entries
                    .extend(batch.iter().map(|one| one.place.0));
                self.shared.activity.notify_one();
                self.runtime.metrics.webhook_events(count.into(), "accepted");
                Outcome::Accepted { last, count, bytes }
            }
            Err(refusal) => {
                *self.failure.lock() = Some(refusal.to_string());
                let failure = refusal.failure();
                Outcome::Failed { last, count, failure }
            }
        }))
    }

    fn report_dropped(&self, dropped: usize) {
        self.runtime.metrics.webhook_events(dropped as u64, "dropped");
        tracing::warn!(
            code = causes::BOT_WEBHOOK_FAILS.code,
            dropped,
            "a bot's endpoint kept failing on events while it accepted later ones; they were dropped"
        );
    }

    /// Advances the cursors over what has been accepted, and queues the entries that follow those already
    /// read.
    #[crate::boxed]
    async fn read_entries(&self, progress: &mut Progress) -> Result<(), Report> {
        let databases = &self.runtime.databases;
        let bot = &self.bot;
        let Progress {
            watch,
            backlog,
            is_new,
            ..
        } = progress;
        let listed = databases
            .active_in_list(bot, watch.listed(&watch.due.entries))
            .await?;
        let mut conversations: Vec<ConversationId> = listed.iter().map(|one| one.conversation).collect();
        conversations.extend(watch.due.entries.get(&watch.system));
        let all = databases
            .waiting_among(bot, (CLASS, *is_new), conversations)
            .await?;
        let behind = all.iter().map(|waiting| waiting.conversation).collect();
        for done in std::mem::replace(&mut watch.due.entries, behind).difference(&watch.due.entries) {
            backlog.read.remove(done);
        }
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
            } else if from >= waiting.head() {
                watch.due.entries.remove(&conversation);
            }
        }
        Ok(())
    }

    /// Queues the open invitations that are new to this feed. An invitee receives no entry of the room.
    #[crate::boxed]
    async fn read_invitations(&self, progress: &mut Progress) -> Result<(), Report> {
        let databases = &self.runtime.databases;
        let mut rooms = progress.watch.listed(&progress.watch.due.standings);
        rooms.retain(|listed| matches!(listed.what, Listed::Room(_)));
        let rooms = databases.active_in_list(&self.bot, rooms).await?;
        let members = rooms
            .iter()
            .map(|listed| (listed.conversation, self.bot.clone()))
            .collect();
        let standings = databases.standings_of(members).await?;
        let mut postponed = HashSet::new();
        for (listed, standing) in rooms.into_iter().zip(standings) {
            let (conversation, Listed::Room(room)) = (listed.conversation, listed.what) else {
                continue;
            };
            if !standing.is_invited() {
                progress.invited.remove(&room);
                continue;
            }
            if progress.invited.contains(&room) {
                continue;
            }
            if progress.backlog.is_full() {
                postponed.insert(conversation);
                continue;
            }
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
        progress.watch.due.standings = postponed;
        Ok(())
    }

    /// Returns the events of a batch, or of its start, with the content that has been neither erased nor
    /// edited.
    #[crate::boxed]
    async fn with_content(&self, batch: &[Queued]) -> Result<Vec<Value>, Report> {
        if batch.is_empty() {
            return Ok(Vec::new());
        }
        let databases = &self.runtime.databases;
        let places: Vec<(ConversationId, Seq)> = batch.iter().map(|one| one.place).collect();
        // The entries are read before the annotations, so that a concurrent edit cannot pass for the
        // original.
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
        details::or_truncated(self.add_names(&mut events).await)?;
        Ok(events)
    }

    #[crate::boxed]
    async fn add_names(&self, events: &mut [Value]) -> Result<(), Report> {
        let runtime = &self.runtime;
        let mut tenant = None;
        if runtime.config.tenants.enabled {
            tenant = Some(runtime.tenant_of(&self.bot).await?.unwrap_or_default());
        }
        if names::are_included(runtime, tenant.as_ref()) {
            names::add_names(runtime, events, tenant.as_ref()).await?;
        }
        Ok(())
    }

    /// Returns the request's size. An event that is too large for the endpoint is sent again without its
    /// content.
    #[crate::boxed]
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
        let dependency = crate::webhooks::reachability::bot_endpoint(&self.webhook.url);
        self.poster
            .post(&self.runtime, &dependency, endpoint, (Vec::new(), None), body)
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn imported_message_is_no_event() {
        use tim_core::id::{DeviceClass, MessageKey, Seq};
        let bot = AccountId::new("bot").unwrap();
        let entry = |key| Entry {
            seq: Seq(1),
            mid: None,
            kind: EntryKind::Message,
            key,
            sender: AccountId::new("person").unwrap(),
            sender_class: DeviceClass(0),
            client_id: None,
            timestamp_ns: 1,
            audience: Vec::new(),
            body: Default::default(),
        };
        assert!(event_of(&entry(MessageKey::default()), &bot).is_some());
        assert!(event_of(&entry(MessageKey::imported([0; 16], "1")), &bot).is_none());
    }
}
