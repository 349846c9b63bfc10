//! Erases a deleted account's messages, one page of a conversation at a time.

use tim_core::conversation::{Entry, EntryKind, EventRecord, SentMessages};
use tim_core::id::{ConversationId, Epoch, Seq, Version};
use tim_core::placement;

use super::Deletion;
use crate::column::KeyedId;
use crate::decode::Length;
use crate::entity::{self, MESSAGE};
use crate::entry::StoredEntry;
use crate::error::StoreError;
use crate::fence::Access;
use crate::schema::{LANE, ROOM_RELATIONS};
use crate::store::Database;
use crate::transaction::Transaction;

/// The most entries that one step scans.
const PAGE_ENTRIES: u32 = 256;

/// The most encrypted bytes that one step scans. A single larger entry gets a step of its own.
const PAGE_BYTES: i64 = 4 << 20;
/// Reactions that one query looks up.
const REACTIONS_PER_QUERY: usize = 64;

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
                self.upsert(vec![row]).await?;
            }
            return Ok(None);
        };
        let clauses = "slot = ? AND conversation = ? AND lane = ? AND seq > ? AND seq <= ? ORDER BY seq";
        let mut values = self.piece(conversation, behind);
        values.push((until.0 as i64).into());
        let rows: Vec<entity::Message> = self.find_where(clauses, values).await?;
        let (mut changed, mut erases_content) = (Vec::new(), false);
        for row in rows {
            let kind = EntryKind::from_code(row.kind);
            let change = |entry: &Entry| entry.without_account(&deletion.account, deletion.sent, is_room);
            let erased = self.erased_row(row, state.version, change)?;
            // Revokes count too, because an offline device then never receives them.
            erases_content |= erased.is_some() && kind.is_some_and(EntryKind::is_by_participant);
            changed.extend(erased);
        }
        if erases_content {
            Box::pin(self.change_erasure_marker(conversation, &deletion.account, until)).await?;
        }
        let mut orphans = Vec::new();
        if deletion.sent == SentMessages::Erased {
            let seq = |row: &entity::Message| Seq(row.seq.unsigned_abs());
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
            let clauses = format!(
                "slot = ? AND conversation = ? AND lane = {LANE} AND kind IN ({}, {}) AND seq IN ({})",
                kinds[0],
                kinds[1],
                ["?"; REACTIONS_PER_QUERY].join(", "),
            );
            let mut values = self.conversation_key(conversation);
            // Repeating places keeps the statement's text constant.
            let places = places.iter().cycle().take(REACTIONS_PER_QUERY);
            values.extend(places.map(|seq| sea_orm::Value::from(seq.0 as i64)));
            let mut erased = Vec::new();
            for row in self.find_where(&clauses, values).await? {
                erased.extend(self.erased_row(row, version, |entry| Some(entry.erased()))?);
            }
            self.replace_entries(erased).await?;
        }
        Ok(())
    }

    /// The entries are not new, so no session has to look for them.
    async fn replace_entries(&mut self, rows: Vec<entity::Message>) -> Result<(), StoreError> {
        self.written.report(&[tim_core::journal::Kind::Entries]);
        self.upsert(rows).await
    }

    pub(super) async fn scrub_events(
        &mut self,
        conversation: &ConversationId,
        (behind, until): (Seq, Seq),
        change: &(dyn Fn(&EventRecord) -> Option<EventRecord> + Send + Sync),
    ) -> Result<(), StoreError> {
        let clauses = "slot = ? AND conversation = ? AND seq > ? AND seq <= ?";
        let mut values = self.conversation_key(conversation);
        values.extend([behind.0 as i64, until.0 as i64].map(sea_orm::Value::from));
        let mut changed = Vec::new();
        for row in self.find_where::<entity::Event>(clauses, values).await? {
            let of = (row.slot.0, &row.conversation.0);
            let record = self.database.event_record(of.1, (row.event.0, row.sealed))?;
            if let Some(left) = change(&record) {
                changed.push(self.database.record_row(of, &left, row.listed.0, row.version)?);
            }
        }
        self.update(changed).await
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
        let values = self.piece(conversation, behind);
        let mut bytes = 0;
        let mut last = None;
        for (seq, Length(length)) in self.query(MESSAGE.select(), &text, values).await? {
            bytes += length as i64;
            if bytes > PAGE_BYTES && last.is_some() {
                break;
            }
            last = Some(seq);
        }
        Ok(last)
    }

    fn erased_row(
        &self,
        row: entity::Message,
        conversation_version: Version,
        change: impl Fn(&Entry) -> Option<Entry>,
    ) -> Result<Option<entity::Message>, StoreError> {
        let stored = StoredEntry {
            seq: Seq(row.seq.unsigned_abs()),
            key: row.message.0,
            code: row.kind,
            timestamp_ns: row.timestamp_ns,
            sealed: row.sealed,
        };
        let (entry, content_hash) = self.database.hashed_entry(&row.conversation.0, stored)?;
        let Some(left) = change(&entry) else {
            return Ok(None);
        };
        // The client key derives from the sender, so it is removed with the sender.
        let is_nobodys = left.sender != entry.sender;
        let hash = if is_nobodys {
            Default::default()
        } else {
            content_hash
        };
        Ok(Some(entity::Message {
            message: KeyedId(left.key.0),
            client_key: row.client_key.filter(|_| !is_nobodys),
            kind: left.kind.to_code(),
            timestamp_ns: left.timestamp_ns,
            sealed: self.database.seal_decided(&row.conversation.0, &left, hash)?,
            version: (conversation_version.0 as i64).max(row.version + 1),
            ..row
        }))
    }
}
