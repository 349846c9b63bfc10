//! The digests of delivery cursors. Their rows hold only keyed IDs, so accounts are looked up only for those
//! that differ.

use std::collections::{BTreeSet, HashMap};

use tim_core::border::sweep::Digest;
use tim_core::conversation::CursorPosition;
use tim_core::id::{AccountId, ConversationId, DeviceClass, Epoch, Seq, Slot};
use tim_core::placement;

use super::DigestPage;
use crate::sql::admit::BY_SEQ;
use crate::sql::entity::{self, EVENT, MEMBER, REPLICA};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::queries::Query;
use crate::sql::rows::SlotRange;
use crate::sql::statement::{KeyRows, join, key_rows, signed};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::ids::CursorId;
use crate::tables::owed::Subject;
use crate::tables::replica::{self, RECORD_COLUMNS};
use crate::tables::{message, room};

/// A cursor whose account is known only by its key.
#[derive(Debug, Clone, Copy)]
pub struct KeyedCursor {
    conversation: ConversationId,
    account: RowKey,
    class: DeviceClass,
}

impl KeyedCursor {
    #[must_use]
    pub fn conversation(&self) -> &ConversationId {
        &self.conversation
    }
}

/// Returns what to mark as owed for cursors of one partition. Omits those whose account has left no other
/// trace.
pub async fn cursor_subjects(
    database: &Database,
    epoch: Epoch,
    cursors: &[KeyedCursor],
) -> Result<Vec<Subject>, StoreError> {
    let slots = &Vec::from_iter(
        cursors
            .iter()
            .map(|cursor| database.key_of(&cursor.conversation).0),
    );
    database
        .transact(Access::Read, async |transaction| {
            transaction.admit_all(slots, epoch, Access::Read).await?;
            let mut subjects = Vec::new();
            for cursor in cursors {
                let account = account_of(transaction, cursor).await?;
                subjects.extend(account.map(|account| {
                    Subject::Cursor(CursorId {
                        conversation: cursor.conversation,
                        account,
                        class: cursor.class,
                    })
                }));
            }
            Ok(subjects)
        })
        .await
}

/// Adds the cursors of the conversations that have events.
#[tim_macros::boxed]
pub(super) async fn add_cursors(
    transaction: &Transaction,
    page: &mut DigestPage,
    range: SlotRange,
) -> Result<(), StoreError> {
    let mut logs = HashMap::new();
    let text = "SELECT conversation, sealed, version FROM tim_replica WHERE slot >= ? AND slot < ?";
    for (key, sealed, version) in transaction.query(REPLICA.select(), text, range.values()).await? {
        let stored = replica::decode(&transaction.database, &key, sealed, version)?;
        logs.insert(key, (stored.conversation, stored.replica.base));
    }
    let mut cursors = Vec::new();
    let mut places = BTreeSet::new();
    let text = "SELECT slot, conversation, account, class, position FROM tim_member \
                WHERE slot >= ? AND slot < ? ORDER BY slot";
    let rows: Vec<(Slot, RowKey, RowKey, i8, Seq)> =
        transaction.query(MEMBER.select(), text, range.values()).await?;
    for (slot, key, account, class, seq) in rows {
        page.n_members += 1;
        let Some(&(conversation, base)) = logs.get(&key) else {
            continue;
        };
        let cursor = KeyedCursor {
            conversation,
            account,
            class: DeviceClass(class),
        };
        places.extend((seq > base).then_some((slot, key, seq)));
        cursors.push((cursor, (slot, key, seq), base));
    }
    page.n_members -= cursors.len();
    let places = Vec::from_iter(places);
    let mut keys = KeyRows::new();
    for (index, (slot, key, seq)) in places.iter().enumerate() {
        let row = keys.row().number(index as i64).number(i64::from(slot.0));
        row.bytes(key).number(signed(seq.0));
    }
    let query = Query::over(keys, EVENT.select(), || {
        format!(
            "SELECT k.place, {RECORD_COLUMNS} FROM {keys} {join} tim_event e \
             ON e.slot = k.slot AND e.conversation = k.conversation AND e.seq = k.seq",
            keys = key_rows(transaction.engine(), &BY_SEQ),
            join = join(transaction.engine()),
        )
    });
    let mut heads = HashMap::new();
    for (index, record) in transaction.fetch::<(usize, _)>(query).await? {
        let place = places[index];
        let record = replica::event_record(&transaction.database, &place.1, record);
        heads.extend(record.ok().map(|record| (place, record.heads)));
    }
    for (cursor, place @ (slot, key, seq), base) in cursors {
        // As on the link, a position without an event falls back to one that is certainly confirmed.
        let position = heads.get(&place).cloned();
        let position = position.map_or(CursorPosition::Seq(seq.min(base)), CursorPosition::Heads);
        let digest = Digest::of_cursor(slot, (&key, &cursor.account, cursor.class), &position);
        page.cursors.insert(digest.key, cursor);
        page.digests.push(digest);
    }
    Ok(())
}

/// Looks among the room's members, or the parties of the newest event.
#[tim_macros::boxed]
async fn account_of(
    transaction: &Transaction,
    cursor: &KeyedCursor,
) -> Result<Option<AccountId>, StoreError> {
    let database = &transaction.database;
    let id = &cursor.conversation;
    let key = database.keys().conversation(id);
    let member = (placement::slot(&id.0), key, cursor.account);
    if let Some(row) = transaction.find::<entity::RoomMember>(member).await? {
        let member = room::decode_member(database, &key, (cursor.account, row.standing, row.sealed));
        return Ok(member.ok().map(|member| member.account));
    }
    let text = format!(
        "SELECT {RECORD_COLUMNS} FROM tim_event e WHERE e.slot = ? AND e.conversation = ? ORDER BY e.seq DESC LIMIT 1"
    );
    let rows = transaction
        .rows(EVENT.select(), &text, transaction.conversation_key(id))
        .await?;
    let Some(record) = rows
        .first()
        .and_then(|row| replica::readable_record(database, &key, row))
    else {
        return Ok(None);
    };
    let is_wanted = |account: &AccountId| database.keys().account(account) == cursor.account;
    if is_wanted(&record.peer) {
        return Ok(Some(record.peer));
    }
    let entry = message::entry_at(transaction, id, record.seq).await?;
    Ok(entry.map(|entry| entry.sender).filter(is_wanted))
}
