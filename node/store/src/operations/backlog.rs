//! Reads the next entries of many conversations in one statement, for sessions with a backlog.

use tim_core::conversation::Entry;
use tim_core::id::{ConversationId, Epoch, Seq};
use tim_core::placement;

use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::MESSAGE;
use crate::sql::entry::StoredEntry;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::log::SMALL_BYTES;
use crate::sql::model::{Cells as _, cells, columns};
use crate::sql::read::ENTRY_COLUMNS;
use crate::sql::schema::LANE;
use crate::sql::statement::{join, row_source};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

columns! {
    struct WantedEntry {
        slot: RowSlot,
        conversation: KeyedId,
        seq: i64,
        place: i64,
    }
}

/// Returns, for each conversation, up to the given number of entries that directly follow the given one. The
/// caller bounds their total. Each result ends before the first entry that is missing, unreadable or over
/// 8 KiB, and is empty if a fence refuses; [`crate::load::entries_after`] handles those cases.
pub async fn first_entries(
    database: &Database,
    ranges: &[(ConversationId, Epoch, Seq, u64)],
) -> Result<Vec<Vec<Entry>>, StoreError> {
    if ranges.iter().all(|(.., count)| *count == 0) {
        return Ok(vec![Vec::new(); ranges.len()]);
    }
    database
        .read(async |transaction| first_entries_in(transaction, ranges).await)
        .await
}

async fn first_entries_in(
    transaction: &mut Transaction,
    ranges: &[(ConversationId, Epoch, Seq, u64)],
) -> Result<Vec<Vec<Entry>>, StoreError> {
    let mut uses = Vec::new();
    let mut keys = Vec::new();
    for (id, epoch, ..) in ranges {
        uses.push((placement::slot(&id.0), *epoch));
        keys.push(transaction.database.keys().conversation(id));
    }
    let admitted = transaction.admit(&uses, Access::Read).await?;
    // One row per entry: with the whole primary key, no plan can scan a conversation.
    let mut rows = Vec::new();
    for (index, (_, _, after, count)) in ranges.iter().enumerate() {
        rows.extend((1..=*count).map(|offset| WantedEntry {
            slot: RowSlot(uses[index].0),
            conversation: KeyedId(keys[index]),
            seq: (after.0 + offset).cast_signed(),
            place: index as i64,
        }));
    }
    rows.sort_unstable_by_key(|row| (row.slot.0, row.conversation.0, row.seq));
    let (source, values) = row_source(transaction.engine(), WantedEntry::COLUMNS, cells(rows));
    let text = format!(
        "SELECT k.place, {ENTRY_COLUMNS} FROM {source} {join} tim_message m \
         ON m.slot = k.slot AND m.conversation = k.conversation AND m.lane = {LANE} AND m.seq = k.seq \
         WHERE LENGTH(m.sealed) <= {SMALL_BYTES}",
        join = join(transaction.engine()),
    );
    let found = transaction.rows(MESSAGE.select(), &text, values).await?;
    let mut pages: Vec<Vec<Entry>> = vec![Vec::new(); ranges.len()];
    for row in &found {
        if let Ok((index, stored)) = transaction.database.decode::<(usize, StoredEntry)>(row)
            && admitted[index].is_ok()
        {
            pages[index].extend(transaction.database.decrypt_entry(&keys[index], stored).ok());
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
