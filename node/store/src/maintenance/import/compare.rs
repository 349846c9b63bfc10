//! The reads that compare a conversation's stored messages with a source, and those that an export needs
//! beside history.

use bytes::Bytes;
use tim_core::conversation::import::{Change, Found, Runs};
use tim_core::conversation::{Annotations, Entry, EntryKind};
use tim_core::id::{AccountId, ConversationId, Epoch, MessageKey, Seq};
use tim_core::placement;

use super::Prepared;
use crate::sql::admit::Admitted;
use crate::sql::entity::MESSAGE;
use crate::sql::entry::StoredEntry;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::packed::{self, Packed};
use crate::sql::param::param;
use crate::sql::queries::Query;
use crate::sql::read;
use crate::sql::schema::LANE;
use crate::sql::statement::{KeyColumn, KeyRows, join, key_rows};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::message;

/// The most positions that are returned for one [`Gap`].
pub const GAP_MESSAGES_MAX: usize = 100;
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

fn is_outside_history(kind: EntryKind) -> bool {
    matches!(
        kind,
        EntryKind::Application | EntryKind::RoomApplication | EntryKind::System
    )
}

async fn count_outside_history_in(
    transaction: &mut Transaction,
    epoch: Epoch,
    gap: Gap,
) -> Result<u64, StoreError> {
    transaction
        .admit_one(&gap.conversation.0, epoch, Access::Read)
        .await?;
    let counts = entries_in(transaction, gap, is_outside_history, "COUNT(*)", "", None);
    Ok(counts.await?.pop().unwrap_or(0))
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
    let is_request = |kind: EntryKind| kind == EntryKind::FriendRequest;
    let newest = entries_in(
        transaction,
        all,
        is_request,
        "seq",
        "ORDER BY seq DESC LIMIT 1",
        None,
    );
    let Some(seq) = newest.await?.pop() else {
        return Ok(None);
    };
    message::entry_at(transaction, conversation, Seq(seq)).await
}

async fn imported_within_in(
    transaction: &mut Transaction,
    gaps: &[(Gap, Epoch)],
) -> Result<Vec<Admitted<Vec<Seq>>>, StoreError> {
    let uses = Vec::from_iter(
        gaps.iter()
            .map(|(gap, epoch)| (placement::slot(&gap.conversation.0), *epoch)),
    );
    let rest = format!("AND SUBSTR(message, 1, 4) = ? ORDER BY seq LIMIT {GAP_MESSAGES_MAX}");
    let admitted = transaction.admit(&uses, Access::Read).await?;
    let mut results = Vec::with_capacity(gaps.len());
    for (admitted, (gap, _)) in admitted.into_iter().zip(gaps) {
        let prefix = MessageKey::IMPORTED_PREFIX.to_vec();
        let found = entries_in(
            transaction,
            *gap,
            EntryKind::is_message,
            "seq",
            &rest,
            Some(prefix),
        )
        .await?;
        results.push(admitted.map(|()| found.into_iter().map(Seq).collect()));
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
        let newest = entries_in(
            transaction,
            gap,
            EntryKind::is_message,
            "timestamp_ns",
            "ORDER BY seq DESC LIMIT 1",
            None,
        );
        if let Some(timestamp_ns) = newest.await?.pop() {
            return Ok(timestamp_ns.cast_signed());
        }
    }
    Ok(0)
}

/// Returns a numeric column of a gap's entries of some kinds. `rest` ends the statement, and may have one
/// parameter.
async fn entries_in(
    transaction: &Transaction,
    gap: Gap,
    is_wanted: fn(EntryKind) -> bool,
    column: &str,
    rest: &str,
    parameter: Option<Vec<u8>>,
) -> Result<Vec<u64>, StoreError> {
    let text = format!(
        "SELECT {column} FROM tim_message WHERE slot = ? AND conversation = ? AND lane = {LANE} \
         AND seq > ? AND seq <= ? AND kind IN ({}) {rest}",
        read::kinds(is_wanted),
    );
    let mut values = transaction.conversation_key(&gap.conversation);
    for seq in [gap.after, gap.until] {
        values.push(param(seq));
    }
    values.extend(parameter.map(sea_orm::Value::from));
    transaction.query(MESSAGE.select(), &text, values).await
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
    for &[number, code, length] in &unpacked.rows {
        let (place, index, entry) = wanted[packed::narrow::<usize>(number).map_err(error)?];
        let (one, found) = &mut imports[place];
        let (seq, timestamp_ns) = found.known[&entry.key];
        let stored = StoredEntry {
            seq,
            key: entry.key.0,
            code: packed::narrow(code).map_err(error)?,
            timestamp_ns,
            sealed: packed::take(&mut sealed, length).map_err(error)?.to_vec(),
        };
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
