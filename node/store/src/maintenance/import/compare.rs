//! The reads that compare a conversation's stored messages with a source, and those that an export needs
//! beside history.

use bytes::Bytes;
use tim_core::conversation::import::{Change, Found, Runs};
use tim_core::conversation::{Annotations, Entry, EntryKind};
use tim_core::id::{AccountId, ConversationId, Epoch, Seq};
use tim_core::placement;

use super::Prepared;
use crate::sql::admit::Admitted;
use crate::sql::entity::MESSAGE;
use crate::sql::entry::{SizedEntry, StoredEntry};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::log::{self, Content, Piece, Reading};
use crate::sql::packed::{self, Packed};
use crate::sql::queries::Query;
use crate::sql::statement::{KeyColumn, KeyRows, join, key_rows};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::message;

/// The most positions that are returned for one [`Gap`].
pub const GAP_MESSAGES_MAX: usize = 100;
/// The entries that one query counts.
const COUNTED_AT_ONCE: u32 = 4_096;
/// More than encryption and the import's own fields add to a body. A larger row differs, and is not read.
const OVERHEAD_BYTES_MAX: usize = 2_048;

const STORED: Packed<3, 1> = Packed {
    numbers: ["k.place", "m.kind", "LENGTH(m.sealed)"],
    bytes: ["m.sealed"],
};

/// The entries `(after, until]` of a conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap {
    pub conversation: ConversationId,
    pub after: Seq,
    pub until: Seq,
}

/// Returns the first imported messages in each gap that are not erased.
pub async fn imported_within(
    database: &Database,
    gaps: &[(Gap, Epoch)],
) -> Result<Vec<Admitted<Vec<Seq>>>, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            imported_within_in(transaction, gaps).await
        })
        .await
}

/// Counts the application and system messages in a gap.
pub async fn count_outside_history(database: &Database, epoch: Epoch, gap: &Gap) -> Result<u64, StoreError> {
    database
        .read(async |transaction| count_outside_history_in(transaction, epoch, *gap).await)
        .await
}

/// Returns a conversation's newest friend request, whether or not it is pending.
pub async fn newest_friend_request(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
) -> Result<Option<Entry>, StoreError> {
    database
        .read(async |transaction| newest_friend_request_in(transaction, epoch, conversation).await)
        .await
}

/// Returns whether [`count_outside_history`] counts entries of a kind.
#[must_use]
pub fn is_outside_history(kind: EntryKind) -> bool {
    matches!(
        kind,
        EntryKind::Application | EntryKind::RoomApplication | EntryKind::System
    )
}

async fn count_outside_history_in(
    transaction: &mut Transaction,
    epoch: Epoch,
    mut gap: Gap,
) -> Result<u64, StoreError> {
    transaction
        .admit_one(&gap.conversation.0, epoch, Access::Read)
        .await?;
    let mut count = 0;
    loop {
        let entries = entries_in(
            transaction,
            gap,
            Reading::Newest(is_outside_history),
            COUNTED_AT_ONCE,
        )
        .await?;
        count += entries.len() as u64;
        match entries.get(COUNTED_AT_ONCE as usize - 1) {
            Some(oldest) => gap.until = Seq(oldest.seq.0 - 1),
            None => return Ok(count),
        }
    }
}

async fn newest_friend_request_in(
    transaction: &mut Transaction,
    epoch: Epoch,
    conversation: &ConversationId,
) -> Result<Option<Entry>, StoreError> {
    transaction
        .admit_one(&conversation.0, epoch, Access::Read)
        .await?;
    let all = Gap {
        conversation: *conversation,
        after: Seq(0),
        until: Seq(u64::MAX),
    };
    let requests = Reading::Newest(|kind| kind == EntryKind::FriendRequest);
    let Some(newest) = entries_in(transaction, all, requests, 1).await?.pop() else {
        return Ok(None);
    };
    message::entry_at(transaction, conversation, newest.seq).await
}

async fn imported_within_in(
    transaction: &mut Transaction,
    gaps: &[(Gap, Epoch)],
) -> Result<Vec<Admitted<Vec<Seq>>>, StoreError> {
    let uses = Vec::from_iter(
        gaps.iter()
            .map(|(gap, epoch)| (placement::slot(&gap.conversation.0), *epoch)),
    );
    let admitted = transaction.admit(&uses, Access::Read).await?;
    let mut results = Vec::with_capacity(gaps.len());
    for (admitted, (gap, _)) in admitted.into_iter().zip(gaps) {
        let found = entries_in(transaction, *gap, Reading::Imported, GAP_MESSAGES_MAX as u32).await?;
        results.push(admitted.map(|()| found.iter().map(|entry| entry.seq).collect()));
    }
    Ok(results)
}

/// Returns [`Found::sent_here_ns`].
pub(super) async fn sent_here_ns(
    transaction: &Transaction,
    conversation: &ConversationId,
    found: &Found,
) -> Result<i64, StoreError> {
    let runs = Runs::of(found.members.get(&AccountId::system()));
    for (after, until) in runs.gaps(found.state.head) {
        let gap = Gap {
            conversation: *conversation,
            after,
            until,
        };
        if let Some(newest) = entries_in(transaction, gap, Reading::History, 1).await?.pop() {
            return Ok(newest.timestamp_ns);
        }
    }
    Ok(0)
}

/// Lists the first entries of a gap, without their content.
async fn entries_in(
    transaction: &Transaction,
    gap: Gap,
    reading: Reading,
    limit: u32,
) -> Result<Vec<SizedEntry>, StoreError> {
    let key = transaction.database.key_of(&gap.conversation);
    let Gap { after, until, .. } = gap;
    log::list(
        transaction,
        key,
        Piece {
            reading,
            after,
            until,
        },
        limit,
        Content::None,
    )
    .await
}

/// Fills [`Found::differing`], and the keys of [`Found::annotations`].
pub(super) async fn compare_messages(
    transaction: &Transaction,
    imports: &mut [(&Prepared, &mut Found)],
    is_same: fn(&Bytes, &Bytes) -> bool,
) -> Result<(), StoreError> {
    let mut keys = KeyRows::new();
    let mut wanted = Vec::new();
    for (place, (one, found)) in imports.iter_mut().enumerate() {
        let one: &Prepared = one;
        for (index, change) in one.import.changes.iter().enumerate() {
            if let Change::Message { entry, .. } = change
                && found.known.contains_key(&entry.key)
            {
                let bytes_max = entry.body.len() + OVERHEAD_BYTES_MAX;
                let row = keys.row().number(wanted.len() as i64).number(bytes_max as i64);
                row.bytes(&one.key).bytes(&entry.key.0);
                wanted.push((place, index, entry));
                found.differing.insert(index);
            }
        }
    }
    let engine = transaction.engine();
    let query = Query::over(keys, MESSAGE.select(), || {
        let columns = [
            KeyColumn::Number("place"),
            KeyColumn::Number("bytes_max"),
            KeyColumn::Bytes("conversation"),
            KeyColumn::Bytes("wanted"),
        ];
        format!(
            "SELECT {selected} FROM {keys} {join} {messages} WHERE LENGTH(m.sealed) <= k.bytes_max",
            selected = STORED.list(engine),
            keys = key_rows(engine, &columns),
            join = join(engine),
            messages = message::entry_by(engine, "m.message"),
        )
    });
    let rows = transaction.rows_found(query).await?;
    let error = |error| transaction.database.error(error);
    let unpacked = STORED.read(engine, &rows).map_err(error)?;
    let mut sealed = &unpacked.bytes[0][..];
    let mut entries: Vec<Option<StoredEntry>> = vec![None; wanted.len()];
    for &[number, code, length] in &unpacked.rows {
        let number = packed::narrow::<usize>(number).map_err(error)?;
        let (place, _, entry) = wanted[number];
        let (seq, timestamp_ns) = imports[place].1.known[&entry.key];
        let header = (
            seq,
            entry.key.0,
            packed::narrow(code).map_err(error)?,
            timestamp_ns,
        );
        let sealed = packed::take(&mut sealed, length).map_err(error)?.to_vec();
        entries[number] = Some(StoredEntry::of_row(header, sealed));
    }
    // The others are packed, or too large.
    let others = Vec::from_iter((0..wanted.len()).filter(|number| entries[*number].is_none()));
    let positions = Vec::from_iter(others.iter().map(|number| {
        let (place, _, entry) = wanted[*number];
        let (one, found) = &imports[place];
        ((one.slot, one.key), found.known[&entry.key].0)
    }));
    let listed = log::at(transaction, &positions, Content::Small).await?;
    for ((number, (key, _)), sized) in others.into_iter().zip(positions).zip(listed) {
        let bytes_max = wanted[number].2.body.len() + OVERHEAD_BYTES_MAX;
        if let Some(sized) = sized.filter(|sized| sized.bytes <= bytes_max) {
            entries[number] = log::whole(transaction, key, sized).await?;
        }
    }
    for ((place, index, entry), stored) in wanted.into_iter().zip(entries) {
        let Some(stored) = stored else { continue };
        let (one, found) = &mut imports[place];
        let seq = stored.seq;
        let stored = transaction.database.decrypt_entry(&one.key, stored)?;
        if stored.kind.is_message()
            && matches!(&one.import.changes[index], Change::Message { reactions, .. } if !reactions.is_empty())
        {
            found.annotations.insert(seq, Annotations::default());
        }
        if !stored.kind.is_message() || (stored.sender == entry.sender && is_same(&stored.body, &entry.body))
        {
            found.differing.remove(&index);
        }
    }
    Ok(())
}
