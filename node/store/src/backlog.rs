//! Reads the next entries of many conversations in one statement, for sessions with a backlog.

use tim_core::conversation::Entry;
use tim_core::id::{ConversationId, Epoch, Seq};
use tim_core::placement;

use crate::error::StoreError;
use crate::fence::Access;
use crate::page::SMALL_BYTES;
use crate::read::ENTRY_COLUMNS;
use crate::schema::{Column, Kind, LANE, MESSAGE};
use crate::sql::conditional::parameter;
use crate::statement::{Cell, Row, join, row_source};
use crate::store::Database;
use crate::transaction::{Transaction, summary};

const COLUMNS: [Column; 4] = [
    parameter("slot", Kind::Int),
    parameter("conversation", Kind::Key),
    parameter("seq", Kind::Big),
    parameter("place", Kind::Big),
];

impl Database {
    /// Returns, for each conversation, up to the given number of entries that directly follow the given one. The caller
    /// bounds their total. Each result ends before the first entry that is missing, unreadable or over 8 KiB, and is
    /// empty if a fence refuses; [`Self::entries_after`] handles those cases.
    pub async fn first_entries(
        &self,
        ranges: &[(ConversationId, Epoch, Seq, u64)],
    ) -> Result<Vec<Vec<Entry>>, StoreError> {
        if ranges.iter().all(|(.., count)| *count == 0) {
            return Ok(vec![Vec::new(); ranges.len()]);
        }
        self.read(async |transaction| transaction.first_entries(ranges).await)
            .await
    }
}

impl Transaction {
    async fn first_entries(
        &mut self,
        ranges: &[(ConversationId, Epoch, Seq, u64)],
    ) -> Result<Vec<Vec<Entry>>, StoreError> {
        let (mut uses, mut keys) = (Vec::new(), Vec::new());
        for (id, epoch, ..) in ranges {
            uses.push((placement::slot(&id.0), *epoch));
            keys.push(self.database.keys().conversation(id));
        }
        let admitted = self.admit(&uses, Access::Read).await?;
        // One row per entry: with the whole primary key, no plan can scan a conversation.
        let mut rows: Vec<Row> = Vec::new();
        for (index, (_, _, after, count)) in ranges.iter().enumerate() {
            rows.extend((1..=*count).map(|offset| {
                vec![
                    Cell::Number(i64::from(uses[index].0.0)),
                    Cell::bytes(&keys[index]),
                    Cell::Number((after.0 + offset).cast_signed()),
                    Cell::Number(index as i64),
                ]
            }));
        }
        rows.sort_unstable();
        let (source, values) = row_source(self.engine(), &COLUMNS, rows);
        let text = format!(
            "SELECT k.place, {ENTRY_COLUMNS} FROM {source} {join} tim_message m \
             ON m.slot = k.slot AND m.conversation = k.conversation AND m.lane = {LANE} AND m.seq = k.seq \
             WHERE LENGTH(m.sealed) <= {SMALL_BYTES}",
            join = join(self.engine()),
        );
        let found = self.rows(summary("SELECT", MESSAGE.name), &text, values).await?;
        let mut pages: Vec<Vec<Entry>> = vec![Vec::new(); ranges.len()];
        for row in &found {
            let index = self.database.index_of(row)?;
            if admitted[index].is_ok() {
                pages[index].extend(self.database.entry(&keys[index], row, 1).ok());
            }
        }
        for (page, (_, _, after, _)) in pages.iter_mut().zip(ranges) {
            page.sort_unstable_by_key(|entry| entry.seq);
            let numbered = page.iter().zip(after.0 + 1..);
            let gapless = numbered.take_while(|(entry, seq)| entry.seq.0 == *seq).count();
            page.truncate(gapless);
        }
        Ok(pages)
    }
}
