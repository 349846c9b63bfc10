//! Erases a deleted account's messages, one page of a conversation at a time.

use sea_orm::QueryResult;
use tim_core::conversation::{Entry, EntryKind, EventRecord, SentMessages};
use tim_core::id::{ConversationId, Epoch, Seq, Version};
use tim_core::placement;

use super::Deletion;
use crate::error::StoreError;
use crate::fence::Access;
use crate::read::{ENTRY_COLUMN_COUNT, ENTRY_COLUMNS};
use crate::schema::{CONVERSATION, EVENT, LANE, MESSAGE, ROOM_RELATIONS};
use crate::statement::{Cell, Row};
use crate::store::Database;
use crate::transaction::{Transaction, summary};

/// The most entries that one step scans.
const PAGE_ENTRIES: u32 = 256;

/// The most encrypted bytes that one step scans. A single larger entry gets a step of its own.
const PAGE_BYTES: i64 = 4 << 20;
/// Reactions that one query looks up.
const REACTIONS_PER_QUERY: usize = 64;

/// The index of `seq` among the columns of [`MESSAGE`].
const SEQ: usize = 3;
/// The index of `kind` among [`ENTRY_COLUMNS`].
const KIND: usize = 2;

impl Database {
    /// Erases an account from the next page of entries after `behind`. Returns the last position scanned, or `None` at
    /// the end. Safe to repeat.
    pub async fn erase_entries(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
        deletion: &Deletion,
        behind: Seq,
    ) -> Result<Option<Seq>, StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Write)
                .await?;
            transaction.erase_entries(conversation, deletion, behind).await
        })
        .await
    }
}

/// Returns whether a row is a message or refers to one. That includes revokes, which an offline device then never receives.
fn is_by_participant(row: &QueryResult) -> bool {
    let kind = row
        .try_get_by_index::<i16>(KIND)
        .ok()
        .and_then(EntryKind::from_code);
    kind.is_some_and(EntryKind::is_by_participant)
}

impl Transaction {
    async fn erase_entries(
        &mut self,
        conversation: &ConversationId,
        deletion: &Deletion,
        behind: Seq,
    ) -> Result<Option<Seq>, StoreError> {
        // This lock excludes concurrent revocations.
        let Some((state, is_room)) = self.lock_conversation(conversation).await? else {
            return Ok(None);
        };
        let Some(until) = self.end_of_piece(conversation, behind).await? else {
            // A new version shows conversation lists that their preview may be gone. It makes the home reload the
            // conversation, so it is raised once and not for every page.
            if deletion.sent == SentMessages::Erased {
                let relations = match is_room {
                    true => ROOM_RELATIONS,
                    false => i16::from(state.relations.to_byte()),
                };
                let row = self.conversation_row(conversation, &state, relations);
                self.upsert(&CONVERSATION, vec![row]).await?;
            }
            return Ok(None);
        };
        let text = format!(
            "SELECT {ENTRY_COLUMNS}, m.client_key, m.version FROM tim_message m \
             WHERE m.slot = ? AND m.conversation = ? AND m.lane = ? AND m.seq > ? AND m.seq <= ? ORDER BY m.seq"
        );
        let mut values = self.piece(conversation, behind);
        values.push((until.0 as i64).into());
        let rows = self.rows(summary("SELECT", MESSAGE.name), &text, values).await?;
        let (mut changed, mut erases_content) = (Vec::new(), false);
        for row in &rows {
            let change = |entry: &Entry| entry.without_account(&deletion.account, deletion.sent, is_room);
            let erased = self.erased_row(conversation, row, state.version, change)?;
            erases_content |= erased.is_some() && is_by_participant(row);
            changed.extend(erased);
        }
        if erases_content {
            Box::pin(self.change_erasure_marker(conversation, &deletion.account, until)).await?;
        }
        let mut orphans = Vec::new();
        if deletion.sent == SentMessages::Erased {
            let seq = |row: &Row| Seq(row[SEQ].as_number().unsigned_abs());
            let erased: Vec<Seq> = changed.iter().map(seq).collect();
            let key = self.database.keys().conversation(conversation);
            let of = (placement::slot(&conversation.0), &key);
            orphans = self
                .scrub_annotations(of, (behind, until), deletion, &erased)
                .await?;
        }
        if !changed.is_empty() {
            self.replace_entries(changed).await?;
        }
        self.erase_reactions(conversation, &orphans, state.version)
            .await?;
        if state.replica.is_some() {
            self.scrub_events(conversation, (behind, until), &|record| {
                record.without_account(&deletion.account)
            })
            .await?;
        }
        Ok(Some(until))
    }

    /// Erases the reactions among the entries at `places`.
    async fn erase_reactions(
        &mut self,
        conversation: &ConversationId,
        places: &[Seq],
        version: Version,
    ) -> Result<(), StoreError> {
        let kinds = [EntryKind::Reaction, EntryKind::RoomReaction].map(EntryKind::to_code);
        for places in places.chunks(REACTIONS_PER_QUERY) {
            let text = format!(
                "SELECT {ENTRY_COLUMNS}, m.client_key, m.version FROM tim_message m \
                 WHERE m.slot = ? AND m.conversation = ? AND m.lane = {LANE} AND m.kind IN ({}, {}) AND m.seq IN ({})",
                kinds[0],
                kinds[1],
                ["?"; REACTIONS_PER_QUERY].join(", "),
            );
            let mut values = self.conversation_key(conversation);
            // Repeating places keeps the statement's text constant.
            let places = places.iter().cycle().take(REACTIONS_PER_QUERY);
            values.extend(places.map(|seq| sea_orm::Value::from(seq.0 as i64)));
            let mut erased = Vec::new();
            for row in self.rows(summary("SELECT", MESSAGE.name), &text, values).await? {
                erased.extend(self.erased_row(conversation, &row, version, |entry| Some(entry.erased()))?);
            }
            self.replace_entries(erased).await?;
        }
        Ok(())
    }

    /// The entries are not new, so no session has to look for them.
    async fn replace_entries(&mut self, rows: Vec<Row>) -> Result<(), StoreError> {
        self.written.report(&[tim_core::journal::Kind::Entries]);
        self.upsert(&MESSAGE, rows).await
    }

    pub(super) async fn scrub_events(
        &mut self,
        conversation: &ConversationId,
        (behind, until): (Seq, Seq),
        change: &(dyn Fn(&EventRecord) -> Option<EventRecord> + Send + Sync),
    ) -> Result<(), StoreError> {
        let text = format!(
            "SELECT {} FROM tim_event WHERE slot = ? AND conversation = ? AND seq > ? AND seq <= ?",
            EVENT.column_list()
        );
        let mut values = self.conversation_key(conversation);
        values.extend([behind.0 as i64, until.0 as i64].map(sea_orm::Value::from));
        let rows = self.rows(summary("SELECT", EVENT.name), &text, values).await?;
        let (slot, key) = (
            placement::slot(&conversation.0),
            self.database.keys().conversation(conversation),
        );
        let mut changed = Vec::new();
        for row in &rows {
            let (record, is_listed, version) = self.database.stored_event(&key, row)?;
            if let Some(left) = change(&record) {
                changed.push(
                    self.database
                        .record_row((slot, &key), &left, is_listed, version + 1)?,
                );
            }
        }
        self.upsert(&EVENT, changed).await
    }

    /// Returns the parameters that select a conversation's entries after `behind`.
    fn piece(&self, conversation: &ConversationId, behind: Seq) -> Vec<sea_orm::Value> {
        let mut values = self.conversation_key(conversation);
        values.push(LANE.into());
        values.push((behind.0 as i64).into());
        values
    }

    /// Returns the last position of the next page. It reads only the entries' lengths.
    async fn end_of_piece(
        &self,
        conversation: &ConversationId,
        behind: Seq,
    ) -> Result<Option<Seq>, StoreError> {
        let text = format!(
            "SELECT seq, LENGTH(sealed) FROM tim_message \
             WHERE slot = ? AND conversation = ? AND lane = ? AND seq > ? ORDER BY seq LIMIT {PAGE_ENTRIES}"
        );
        let rows = self
            .rows(
                summary("SELECT", MESSAGE.name),
                &text,
                self.piece(conversation, behind),
            )
            .await?;
        let mut bytes = 0;
        let mut last = None;
        for row in &rows {
            bytes += self.length(row, 1)?;
            if bytes > PAGE_BYTES && last.is_some() {
                break;
            }
            let seq = crate::read::number(row, 0).map_err(|error| self.database.error(error))?;
            last = Some(Seq(seq));
        }
        Ok(last)
    }

    fn erased_row(
        &self,
        id: &ConversationId,
        row: &QueryResult,
        conversation_version: Version,
        change: impl Fn(&Entry) -> Option<Entry>,
    ) -> Result<Option<Row>, StoreError> {
        let conversation = self.database.keys().conversation(id);
        let (entry, content_hash) = self.database.hashed_entry(&conversation, row, 0)?;
        let Some(left) = change(&entry) else {
            return Ok(None);
        };
        // The client key derives from the sender, so it is removed with the sender.
        let is_nobodys = left.sender != entry.sender;
        let error = |error| self.database.error(error);
        let client_key = row
            .try_get_by_index::<Option<Vec<u8>>>(ENTRY_COLUMN_COUNT)
            .map_err(error)?
            .filter(|_| !is_nobodys);
        let version = row
            .try_get_by_index::<i64>(ENTRY_COLUMN_COUNT + 1)
            .map_err(error)?;
        let hash = if is_nobodys {
            Default::default()
        } else {
            content_hash
        };
        let sealed = self.database.seal_decided(&conversation, &left, hash)?;
        Ok(Some(vec![
            Cell::Number(i64::from(placement::slot(&id.0).0)),
            Cell::bytes(&conversation),
            Cell::Number(i64::from(LANE)),
            Cell::Number(left.seq.0 as i64),
            Cell::bytes(&left.key.0),
            client_key.map_or(Cell::Nothing, Cell::Bytes),
            Cell::Number(i64::from(left.kind.to_code())),
            Cell::Number(left.timestamp_ns),
            Cell::Bytes(sealed),
            Cell::Number((conversation_version.0 as i64).max(version + 1)),
        ]))
    }
}
