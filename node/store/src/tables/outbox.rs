//! The transactional outbox of events for webhook endpoints. A message's event is written in the message's
//! transaction, and stays until it has been delivered.
//!
//! An event is stored in the partition of its subject, and moves with it. Its content is encrypted.

mod account_deletion;
mod copies;
mod departure;
mod presence;
mod reminder;

use bytes::Bytes;
use sea_orm::QueryResult;
use serde::{Deserialize, Serialize};
use tim_core::conversation::{
    Entry, EntryKind, Operation, Redeclaration, Room, RoomBody as _, RoomMove, RoomOperation, SentMessages,
    Submission,
};
use tim_core::feature::FeatureLevel;
use tim_core::id::{AccountId, ConversationId, DeviceClass, MessageKey, Mid, RoomId, Seq, Slot};
use tim_core::placement;

use crate::sql::column::{Flag, KeyedId, RowSlot, Sealed};
use crate::sql::contents::Fields;
use crate::sql::entity::{self, OUTBOX};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, FenceState};
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::seal::Place;
use crate::sql::statement::Cell;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::system::poll::{self, Poll, PollPosition};
use copies::{copy_rows, insert_copies};

pub use crate::sql::announce::{Announce, MessageChanges};
pub(crate) use account_deletion::announce_deletion;
pub(crate) use departure::{Departure, events_of_departure};
pub use presence::{put_presence_events, reported_online};
pub(crate) use reminder::reminder_of;

/// Most events that are read at once.
pub const MAX_EVENTS_READ: u32 = 1_000;
/// From this level on, an event takes the place of those that a full queue drops.
pub const DROPPED_LEVEL: FeatureLevel = FeatureLevel(8);
/// The `target` of push notices, which share the table with the events.
pub(crate) const PUSH_NOTICE: i16 = 4;
/// The `target` of [`Recipient::Reminders`].
pub(crate) const REMINDER: i16 = 6;

impl MessageChanges {
    fn include(self, change: MessageChange) -> bool {
        match change {
            MessageChange::Edited => self.edits,
            MessageChange::Reacted => self.reactions,
            MessageChange::Revoked | MessageChange::Burnt | MessageChange::Deleted => self.deletions,
        }
    }
}

/// A change to an earlier message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MessageChange {
    /// Its sender edited it.
    Edited,
    /// An account set or removed its reaction.
    Reacted,
    /// Its sender or a room's manager revoked it.
    Revoked,
    /// Its recipient burnt it.
    Burnt,
    /// An administrator deleted it.
    Deleted,
}

impl MessageChange {
    fn of(operation: Operation) -> Option<(Self, Mid)> {
        Some(match operation {
            Operation::Edit(mid) | Operation::Room(RoomOperation::Edit(mid)) => (Self::Edited, mid),
            Operation::React(mid)
            | Operation::Room(RoomOperation::React(mid) | RoomOperation::Unreact(mid)) => {
                (Self::Reacted, mid)
            }
            Operation::Revoke(mid) | Operation::Room(RoomOperation::Revoke(mid)) => (Self::Revoked, mid),
            Operation::Burn(mid) => (Self::Burnt, mid),
            Operation::Delete(mid) | Operation::Room(RoomOperation::Delete(mid)) => (Self::Deleted, mid),
            _ => return None,
        })
    }
}

impl Announce {
    fn recipient(self) -> Recipient {
        if self.is_routed {
            Recipient::Router
        } else {
            Recipient::Webhook
        }
    }

    fn of(self, conversation: &ConversationId, stored: &Stored<'_>) -> Option<EventBody> {
        // A copy of the body would outlive the message's erasure, so consumers read it from the log.
        let entry = || Entry {
            body: Bytes::new(),
            ..stored.entry.clone()
        };
        if let Some((change, target)) = MessageChange::of(stored.submission.operation) {
            return self.changes.include(change).then(|| EventBody::MessageChanged {
                change,
                target,
                room: stored.room.map(|room| room.id.clone()),
                peer: stored.submission.peer.clone(),
                entry: entry(),
            });
        }
        match (stored.entry.kind, stored.submission.operation, stored.room) {
            (EntryKind::Message | EntryKind::Application, _, _) if self.messages => {
                Some(EventBody::Message {
                    conversation: *conversation,
                    to: stored.submission.peer.clone(),
                    entry: entry(),
                })
            }
            (EntryKind::RoomMessage | EntryKind::RoomApplication, _, Some(room)) if self.messages => {
                Some(EventBody::RoomMessage {
                    room: room.id.clone(),
                    entry: entry(),
                })
            }
            // The members that the declaration goes on to change have their own events.
            (_, Operation::Room(RoomOperation::Modify), _)
                if Redeclaration::from_body(&stored.submission.body).is_some_and(|given| given.is_quiet) =>
            {
                None
            }
            (_, Operation::Room(operation), Some(room)) if self.rooms => Some(EventBody::RoomChanged {
                room: room.id.clone(),
                change: RoomEvent::of(operation, stored.moves)?,
                by: stored.submission.sender.clone(),
            }),
            _ => None,
        }
    }
}

/// The endpoint that an event is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Recipient {
    Webhook,
    /// The endpoint that receives logins and logouts in the format of tim 2.0.
    LoginStates,
    /// The task that copies events to the queues of the cluster's and the tenants' webhooks.
    Router,
    /// The task that waits until messages are old enough for `message.unread`.
    Reminders,
    /// A tenant's webhook, by its queue number, which is at least 100.
    Tenant(u16),
}

impl Recipient {
    fn code(self) -> i64 {
        match self {
            Self::Webhook => 1,
            Self::LoginStates => 2,
            // 3 is `ONLINE_MARKER`, and 4 is `PUSH_NOTICE`.
            Self::Router => 5,
            Self::Reminders => REMINDER.into(),
            Self::Tenant(queue) => queue.into(),
        }
    }
}

/// The content of an event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventBody {
    /// A message was stored.
    Message {
        conversation: ConversationId,
        to: AccountId,
        /// The message. Its body is empty unless content is included.
        #[serde(with = "StoredEntry")]
        entry: Entry,
    },
    /// An account's first session has begun, or its last one has ended.
    Presence { account: AccountId, online: bool },
    /// A message to a room was stored.
    RoomMessage {
        room: RoomId,
        /// The message. Its body is empty unless content is included.
        #[serde(with = "StoredEntry")]
        entry: Entry,
    },
    /// A room has changed.
    RoomChanged {
        room: RoomId,
        change: RoomEvent,
        /// The account that changed it.
        by: AccountId,
    },
    /// A message was edited, reacted to or erased.
    MessageChanged {
        change: MessageChange,
        /// The message.
        target: Mid,
        /// The room, unless the conversation is direct.
        room: Option<RoomId>,
        /// The other account of a direct conversation.
        peer: AccountId,
        /// The entry that made the change. Its body is empty unless content is included.
        #[serde(with = "StoredEntry")]
        entry: Entry,
    },
    /// A user filed a report. It holds no text, which would outlive the report.
    Reported {
        id: String,
        kind: String,
        reporter: AccountId,
        account: Option<AccountId>,
        room: Option<RoomId>,
        mid: Option<Mid>,
        reason: String,
    },
    /// The queue was full, and has lost events up to this one's time. It needs [`DROPPED_LEVEL`].
    Dropped {
        /// The time of the oldest, in Unix nanoseconds.
        since_ns: i64,
        /// `None` if they may have been for other endpoints.
        count: Option<u64>,
    },
    /// An account's deletion has begun, or now erases its sent messages too. It needs feature level 8.
    AccountDeleted { account: AccountId, sent: SentMessages },
    /// A message has stayed unread, and is the first such message of an account. It needs feature level 8.
    Unread {
        account: AccountId,
        /// The room, unless the conversation is direct.
        room: Option<RoomId>,
        /// The message. Its body is empty unless content is included.
        #[serde(with = "StoredEntry")]
        entry: Entry,
    },
}

impl EventBody {
    /// Returns the entry of an event about a message.
    pub fn entry_mut(&mut self) -> Option<&mut Entry> {
        match self {
            Self::Message { entry, .. }
            | Self::RoomMessage { entry, .. }
            | Self::Unread { entry, .. }
            | Self::MessageChanged { entry, .. } => Some(entry),
            Self::Presence { .. }
            | Self::RoomChanged { .. }
            | Self::Reported { .. }
            | Self::Dropped { .. }
            | Self::AccountDeleted { .. } => None,
        }
    }

    fn mid(&self) -> Option<Mid> {
        match self {
            Self::Message { entry, .. }
            | Self::RoomMessage { entry, .. }
            | Self::Unread { entry, .. }
            | Self::MessageChanged { entry, .. } => entry.mid,
            Self::Presence { .. }
            | Self::RoomChanged { .. }
            | Self::Reported { .. }
            | Self::Dropped { .. }
            | Self::AccountDeleted { .. } => None,
        }
    }
}

/// The stored form of an entry. If it has a `mid`, that follows the whole event.
#[derive(Serialize, Deserialize)]
#[serde(remote = "Entry")]
struct StoredEntry {
    seq: Seq,
    #[serde(skip)]
    mid: Option<Mid>,
    kind: EntryKind,
    key: MessageKey,
    sender: AccountId,
    sender_class: DeviceClass,
    client_id: Option<i64>,
    timestamp_ns: i64,
    audience: Vec<AccountId>,
    body: Bytes,
}

/// A change to a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RoomEvent {
    Created,
    /// Its profile, managers or founder have changed.
    Modified,
    Cancelled,
    Joined(AccountId),
    Left(AccountId),
}

impl RoomEvent {
    fn of(operation: RoomOperation, moves: Option<&RoomMove>) -> Option<Self> {
        match (operation, moves) {
            (RoomOperation::Create, _) => Some(Self::Created),
            (RoomOperation::Modify | RoomOperation::Configure, _) => Some(Self::Modified),
            (RoomOperation::Cancel, _) => Some(Self::Cancelled),
            (_, Some(RoomMove::Joined(account))) => Some(Self::Joined(account.clone())),
            (_, Some(RoomMove::Left(account))) => Some(Self::Left(account.clone())),
            (_, None) => None,
        }
    }
}

/// An entry that is being stored, and its room, if any.
pub(crate) struct Stored<'a> {
    pub(crate) submission: &'a Submission,
    pub(crate) entry: &'a Entry,
    pub(crate) moves: Option<&'a RoomMove>,
    pub(crate) room: Option<&'a Room>,
}

/// A queued event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The ID, which is the same in every delivery attempt.
    pub id: [u8; 16],
    /// When it happened, in Unix nanoseconds.
    pub at_ns: i64,
    /// `None` if the row is damaged or was written by a newer version.
    pub happened: Option<EventBody>,
    slot: Slot,
}

impl Event {
    /// Returns the time and ID, by which the outbox is ordered.
    #[must_use]
    pub fn position(&self) -> (i64, [u8; 16]) {
        (self.at_ns, self.id)
    }

    /// Returns its slot. Events about one account, or in one conversation, have the same slot.
    #[must_use]
    pub fn slot(&self) -> Slot {
        self.slot
    }
}

fn place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &OUTBOX,
        column: "sealed",
        keys,
    }
}

/// Returns the outbox row for an entry that is being stored, if its kind is announced.
pub(crate) fn event_of(
    database: &Database,
    conversation: &ConversationId,
    stored: &Stored<'_>,
) -> Result<Option<entity::Outbox>, StoreError> {
    let announce = database.inner.shared.announce;
    let Some(happened) = announce.of(conversation, stored) else {
        return Ok(None);
    };
    let id = stored.entry.key.0;
    let at_ns = stored.entry.timestamp_ns;
    let slot = placement::slot(&conversation.0);
    event_row(database, slot, id, announce.recipient().code(), at_ns, &happened).map(Some)
}

fn event_row(
    database: &Database,
    slot: Slot,
    id: [u8; 16],
    target: i64,
    at_ns: i64,
    happened: &EventBody,
) -> Result<entity::Outbox, StoreError> {
    let sealed = match happened.mid() {
        None => database.encrypt(place(&[&id]), happened)?,
        mid => database.encrypt(place(&[&id]), &(happened, mid))?,
    };
    Ok(entity::Outbox {
        slot: RowSlot(slot),
        event: KeyedId(id),
        target: i16::try_from(target).map_err(|_| database.corrupt(&OUTBOX, "unknown target"))?,
        sent: Flag(false),
        made_ns: at_ns,
        sealed,
        version: 1,
    })
}

/// Returns up to `limit` of the oldest events that are queued for a recipient.
pub async fn waiting_events(
    database: &Database,
    to: Recipient,
    limit: u32,
) -> Result<Vec<Event>, StoreError> {
    events_of(database, to.code(), None, limit, None).await
}

/// Like [`waiting_events`], but starts after an [`Event::position`]. `position` only saves work.
pub async fn waiting_events_after(
    database: &Database,
    to: Recipient,
    after: Option<(i64, [u8; 16])>,
    limit: u32,
    position: &PollPosition,
) -> Result<Vec<Event>, StoreError> {
    events_of(database, to.code(), after, limit, Some(position)).await
}

/// Returns the oldest unsent rows of a target, after a position.
#[tim_macros::boxed]
async fn events_of(
    database: &Database,
    target: i64,
    after: Option<(i64, [u8; 16])>,
    limit: u32,
    position: Option<&PollPosition>,
) -> Result<Vec<Event>, StoreError> {
    let (at_ns, id) = after.unwrap_or((i64::MIN, [0; 16]));
    let poll = Poll {
        table: &OUTBOX,
        queue: target,
        columns: "slot, event, sealed",
        condition: "target = ? AND sent = 0 AND (made_ns <> ? OR event > ?)",
        values: params![target, at_ns, id],
        order: ["made_ns", "event"],
        units_per_ms: 1_000_000,
        since: at_ns,
        now: tim_environment::clock::unix_time().as_nanos() as i64,
        limit: limit.min(MAX_EVENTS_READ) as usize,
    };
    poll::next_rows(database, &poll, position, &|row: &QueryResult| {
        decode_event(database, row)
    })
    .await
}

/// Counts the events that are queued for a recipient, stopping at `at_most + 1`.
pub async fn count_waiting_events(
    database: &Database,
    to: Recipient,
    at_most: u32,
) -> Result<u64, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let mut values = params![to.code()];
            let served = transaction.and_served(&mut values).await?;
            let text = format!(
                "SELECT COUNT(*) FROM (SELECT made_ns FROM tim_outbox WHERE target = ? AND sent = 0{served} \
                 ORDER BY made_ns, event LIMIT {}) AS waiting",
                u64::from(at_most) + 1
            );
            transaction.number(&OUTBOX, &text, values).await
        })
        .await
}

/// Removes events that were delivered or abandoned. Those whose range has moved since they were read stay,
/// and are delivered again from its new database.
pub async fn remove_events(database: &Database, events: &[Event]) -> Result<(), StoreError> {
    move_events(database, events, &[]).await
}

/// Like [`remove_events`], and queues `copies` of them for other recipients in the same transaction. Safe to
/// repeat.
pub async fn move_events(
    database: &Database,
    events: &[Event],
    copies: &[(Event, Recipient)],
) -> Result<(), StoreError> {
    let rows = &copy_rows(database, copies)?;
    database
        .transact(Access::Write, async |transaction| {
            let mut slots: Vec<Slot> = events.iter().map(|event| event.slot).collect();
            slots.sort_unstable();
            slots.dedup();
            transaction.take(&slots).await?;
            insert_copies(transaction, rows).await?;
            remove_events_in(transaction, events).await
        })
        .await
}

fn decode_event(database: &Database, row: &QueryResult) -> Result<Event, StoreError> {
    let (slot, id, sealed, at_ns): (Slot, RowKey, Sealed, i64) = database.decode(row)?;
    // One damaged row must not make the rows around it unreadable.
    let happened = database
        .open_sealed(place(&[&id]), sealed)
        .ok()
        .and_then(|plain| {
            let mut fields = Fields(&plain);
            let mut happened: EventBody = fields.required().ok()?;
            if let Some(entry) = happened.entry_mut() {
                entry.mid = fields.added().ok()?;
            }
            Some(happened)
        });
    Ok(Event {
        id,
        at_ns,
        happened,
        slot,
    })
}

/// Queues the event of a report, if an endpoint wants it. The caller holds the fence.
pub(crate) async fn announce_report(
    transaction: &mut Transaction,
    (slot, id): (Slot, RowKey),
    now_ms: i64,
    event: &EventBody,
) -> Result<(), StoreError> {
    let announce = transaction.database.inner.shared.announce;
    if !announce.reports {
        return Ok(());
    }
    let target = announce.recipient().code();
    let at_ns = now_ms.saturating_mul(1_000_000);
    let row = event_row(&transaction.database, slot, id, target, at_ns, event)?;
    transaction.insert_new(vec![row]).await
}

/// Where a repartition prevents deletions, the rows are only marked as sent.
async fn remove_events_in(transaction: &mut Transaction, events: &[Event]) -> Result<(), StoreError> {
    let mut gone = Vec::new();
    let mut sent = Vec::new();
    for event in events {
        let fence = transaction.held_fence(event.slot);
        if transaction.may_delete(event.slot) {
            gone.push(vec![Cell::Number(event.slot.0.into()), Cell::bytes(&event.id)]);
        } else if fence.is_some_and(|fence| fence.state == FenceState::Open) {
            sent.push((event.slot, event.id));
        }
    }
    transaction.delete_keys(&OUTBOX, gone).await?;
    let mut rows = Vec::from_iter(transaction.lock_all::<entity::Outbox>(&sent).await?.into_values());
    for row in &mut rows {
        row.sent = Flag(true);
    }
    transaction.update(rows).await
}
