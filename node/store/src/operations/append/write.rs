//! The writes of a group commit.

use tim_core::conversation::{ConversationState, Entry, EntryKind, RoomMember, Verdict};
use tim_core::id::{AccountId, ContentHash, ConversationId, Version};
use tim_core::journal::{Kind, Record};

use super::Prepared;
use super::annotations::AnnotationWrites;
use super::events::{EventWrites, write_events};
use super::load::Target;
use super::signed::SignedWrites;
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::error::StoreError;
use crate::sql::index_row::{self, IndexRow, ROOM_ERASURE_LEVEL};
use crate::sql::invalidations::CONVERSATION_KINDS;
use crate::sql::log::filter::{self, FilterKey};
use crate::sql::log::{self, Replacement};
use crate::sql::schema::{LANE, ROOM_RELATIONS};
use crate::sql::state_cache::Cached;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::sql::withdrawal::Withdrawal;
use crate::sql::{entity, read};
use crate::tables::outbox::{self, Stored};
use crate::tables::push::{self, NoticeWrites};
use crate::tables::{account_index, key_epoch, mention, room};

/// The rows of all conversations of a batch, grouped by statement.
#[derive(Default)]
pub(super) struct Writes {
    first: Vec<entity::Conversation>,
    again: Vec<entity::Conversation>,
    entries: Vec<entity::Message>,
    mentions: Vec<entity::SegmentAccount>,
    tombstones: Vec<Replacement>,
    /// The search filters that may have the words of the erased entries.
    filters: Vec<FilterKey>,
    rooms: Vec<entity::Room>,
    indexed: Vec<IndexRow>,
    members: Vec<entity::RoomMember>,
    key_epochs: Vec<entity::KeyEpoch>,
    events: Vec<entity::Outbox>,
    journal: Record,
    pub(super) annotations: AnnotationWrites,
    pub(super) replication: EventWrites,
    pub(super) signed: SignedWrites,
    pub(super) notices: NoticeWrites,
    pub(super) withdrawals: Vec<Withdrawal>,
    /// The new states, for the cache.
    pub(super) states: Vec<(ConversationId, Cached)>,
}

impl Writes {
    pub(super) fn is_empty(&self) -> bool {
        self.first.is_empty() && self.again.is_empty()
    }

    /// Adds the rows of one conversation's decision. `before` is its stored state, if it has a row.
    pub(super) fn add(
        &mut self,
        database: &Database,
        one: &Prepared<'_>,
        verdicts: &[Verdict],
        state: &ConversationState,
        before: Option<&ConversationState>,
    ) -> Result<(), StoreError> {
        self.journal.add_entries(one.batch, verdicts);
        if state.relations != before.map(|before| before.relations).unwrap_or_default() {
            self.journal
                .invalidate(Kind::Membership, &one.batch.conversation.0);
        }
        let rows = match before {
            None => &mut self.first,
            Some(_) => &mut self.again,
        };
        rows.push(entity::Conversation {
            slot: RowSlot(one.slot),
            conversation: KeyedId(one.conversation),
            head: state.head.0 as i64,
            last_timestamp_ns: state.last_timestamp_ns,
            relations: stored_relations(state),
            version: state.version.0 as i64,
        });
        if state.key_epoch != before.map_or(0, |before| before.key_epoch) {
            self.key_epochs
                .push(key_epoch::row((one.slot, one.conversation), state));
        }
        self.add_room(database, one, state, before)?;
        self.add_late_content(database, one, verdicts, before);
        for (place, (verdict, message)) in verdicts.iter().zip(&one.messages).enumerate() {
            let Verdict::Store { entry, .. } = verdict else {
                continue;
            };
            // An edit is erased at once if its message is revoked in the same batch, and an unannounced
            // friend request loses its text.
            let is_as_submitted = entry.kind != EntryKind::Tombstone
                && entry.body.len() == one.batch.submissions[place].body.len();
            let sealed = match &message.sealed {
                Some(sealed) if state.replica.is_none() && is_as_submitted => sealed.clone(),
                // The hash would identify what a deleted account has sent.
                _ if entry.kind == EntryKind::Tombstone && entry.sender == AccountId::system() => {
                    database.seal_decided(&one.conversation, entry, ContentHash::default())?
                }
                _ => {
                    let hash = one.batch.submissions[place].content_hash;
                    database.seal_decided(&one.conversation, entry, hash)?
                }
            };
            self.mentions
                .extend(mention::rows(database, (one.slot, one.conversation), entry));
            self.entries.push(entity::Message {
                slot: RowSlot(one.slot),
                conversation: KeyedId(one.conversation),
                lane: LANE,
                seq: entry.seq.0 as i64,
                message: KeyedId(entry.key.0),
                client_key: entry.client_id.and(message.client_key).map(KeyedId),
                kind: entry.kind.to_code(),
                timestamp_ns: entry.timestamp_ns,
                sealed,
                version: state.version.0 as i64,
            });
        }
        Ok(())
    }

    /// Queues a deleted room's erasure again if another data centre's content arrives after the cancellation.
    fn add_late_content(
        &mut self,
        database: &Database,
        one: &Prepared<'_>,
        verdicts: &[Verdict],
        before: Option<&ConversationState>,
    ) {
        let Some(before) = before.filter(|before| before.room.as_ref().is_some_and(|room| room.cancelled))
        else {
            return;
        };
        let key = (one.slot, one.conversation);
        let is_content = |verdict: &Verdict| matches!(verdict, Verdict::Store { entry, .. } if entry.kind.ends_with_room());
        // A row of the same commit means that the room is no longer cancelled.
        if database.features().level() >= ROOM_ERASURE_LEVEL
            && verdicts.iter().any(is_content)
            && self.indexed.last().is_none_or(|row| row.key() != key)
        {
            let version = before.version.next().0.cast_signed();
            self.indexed.push(IndexRow::of_deleted_room(
                key,
                index_row::Kind::DeletedRooms,
                version,
            ));
        }
    }

    fn add_room(
        &mut self,
        database: &Database,
        one: &Prepared<'_>,
        state: &ConversationState,
        before: Option<&ConversationState>,
    ) -> Result<(), StoreError> {
        let before = before.and_then(|before| before.room.as_ref());
        if let Some(room) = state.room.as_ref().filter(|room| before != Some(*room)) {
            let version = state.version.0 as i64;
            let before = before.map(|before| &**before);
            self.rooms
                .push(room::row(database, one.slot, &one.conversation, room, version)?);
            self.indexed.extend(IndexRow::of_changed_room(
                database.features().level(),
                (one.slot, one.conversation),
                before,
                room,
                version,
            ));
            self.journal
                .invalidate(Kind::Membership, &one.batch.conversation.0);
        }
        Ok(())
    }

    /// Adds the changed member rows of a room.
    pub(super) fn add_members(
        &mut self,
        database: &Database,
        one: &Prepared<'_>,
        state: &ConversationState,
        members: &[RoomMember],
    ) -> Result<(), StoreError> {
        let version = state.version.0 as i64;
        for member in members {
            let row = room::member_row(database, one.slot, &one.conversation, member, version)?;
            self.members.push(row);
            self.journal
                .invalidate(Kind::Membership, &one.batch.conversation.0);
        }
        Ok(())
    }

    /// Adds the outbox events of the stored entries.
    pub(super) fn announce(
        &mut self,
        database: &Database,
        one: &Prepared<'_>,
        verdicts: &[Verdict],
        state: &ConversationState,
    ) -> Result<(), StoreError> {
        for (verdict, submission) in verdicts.iter().zip(&one.batch.submissions) {
            // The origin of a replicated submission has sent its webhook.
            if let (Verdict::Store { entry, moves, .. }, None) = (verdict, &submission.replicated) {
                let stored = Stored {
                    submission,
                    entry,
                    moves: moves.as_ref(),
                    room: state.room.as_deref(),
                };
                self.events
                    .extend(outbox::event_of(database, &one.batch.conversation, &stored)?);
                self.events
                    .extend(outbox::reminder_of(database, &one.batch.conversation, &stored)?);
            }
        }
        Ok(())
    }

    /// Adds the tombstones of erased entries.
    pub(super) fn erase(
        &mut self,
        database: &Database,
        one: &Prepared<'_>,
        verdicts: &[Verdict],
        state: &ConversationState,
        targets: &[Target],
    ) -> Result<(), StoreError> {
        for verdict in verdicts {
            let Verdict::Store {
                erases: Some(erased), ..
            } = verdict
            else {
                continue;
            };
            let Some(target) = targets.iter().find(|target| target.known.seq == *erased) else {
                continue;
            };
            self.filters
                .extend(filter::key_of((one.slot, one.conversation), *erased, state.head));
            self.tombstones.push(replacement(
                database,
                one,
                target,
                &target.tombstone,
                state.version,
            )?);
        }
        Ok(())
    }
}

/// Returns the `relations` column of a conversation's row.
pub(super) fn stored_relations(state: &ConversationState) -> i16 {
    let relations = match state.room {
        Some(_) => ROOM_RELATIONS,
        None => i16::from(state.relations.to_byte()),
    };
    relations | read::flags(state)
}

/// Replaces the kind and the body of a stored entry.
pub(super) fn replacement(
    database: &Database,
    one: &Prepared<'_>,
    target: &Target,
    entry: &Entry,
    version: Version,
) -> Result<Replacement, StoreError> {
    let key = (one.slot, one.conversation);
    let content = (entry, target.known.content_hash);
    Replacement::new(database, key, target.form, content, version.0 as i64)
}

/// Writes the rest of a commit on PostgreSQL whose conversations are updated already. It needs no result, so
/// all writes can be deferred.
pub(super) async fn write_behind_heads(
    transaction: &mut Transaction,
    mut writes: Writes,
) -> Result<(), StoreError> {
    transaction.record_updated(std::mem::take(&mut writes.again));
    let mentions = std::mem::take(&mut writes.mentions);
    transaction.merge(mentions, "ON CONFLICT DO NOTHING").await?;
    Box::pin(write_appended(transaction, writes)).await
}

pub(super) async fn write_appended(transaction: &mut Transaction, writes: Writes) -> Result<(), StoreError> {
    transaction
        .written
        .report(CONVERSATION_KINDS)
        .append(writes.journal);
    transaction.withdrawals.extend(writes.withdrawals);
    // If a row exists anyway, a concurrent writer has inserted it or a unique index has caught a duplicate.
    // The transaction is then retried.
    if !writes.first.is_empty() {
        transaction.insert_new(writes.first).await?;
    }
    if !writes.again.is_empty() {
        transaction.upsert(writes.again).await?;
    }
    if !writes.entries.is_empty() {
        transaction.insert_new(writes.entries).await?;
    }
    if !writes.mentions.is_empty() {
        transaction.insert_absent(writes.mentions).await?;
    }
    if !writes.rooms.is_empty() {
        transaction.upsert(writes.rooms).await?;
        account_index::write_subjects(transaction, writes.indexed).await?;
    }
    if !writes.members.is_empty() {
        transaction.upsert(writes.members).await?;
    }
    if !writes.key_epochs.is_empty() {
        key_epoch::write(transaction, writes.key_epochs).await?;
    }
    if !writes.events.is_empty() {
        transaction.insert_new(writes.events).await?;
    }
    push::write_notices(transaction, writes.notices).await?;
    if !writes.tombstones.is_empty() {
        log::replace(transaction, writes.tombstones).await?;
        filter::outdate(transaction, writes.filters).await?;
    }
    write_events(transaction, writes.replication).await
}
