//! The index that leads from an account to the entries that mention it. It shares the table of the segment
//! index, and with it retention, repartitions and backups.
//!
//! A row is only a hint. Readers check its entry, so erasing that needs no change here.

pub mod backfill;

use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, Epoch, Mid, Seq};
use tim_core::inbox::Mentioned;
use tim_core::placement;

use crate::sql::admit::{Admitted, BY_CONVERSATION, ConversationKey};
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{self, MESSAGE, MESSAGE_BLOCK, SEGMENT_ACCOUNT};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::log::{self, Rewritable};
use crate::sql::param::params;
use crate::sql::queries::Query;
use crate::sql::schema::Table;
use crate::sql::statement::{KeyColumn, KeyRows, Row, key_rows, signed};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// The key columns that [`add_pseudonyms`] fills.
pub(crate) const PSEUDONYMS: [KeyColumn; 2] = [KeyColumn::Bytes("named"), KeyColumn::Bytes("everyone")];

/// Selects a [`Newest`] for each key row `k` with [`PSEUDONYMS`].
pub(crate) const NEWEST: &str = "(SELECT MAX(a.last_seq) FROM tim_segment_account a \
    WHERE a.slot = k.slot AND a.conversation = k.conversation AND a.pseudonym = k.named), \
    (SELECT MAX(a.last_seq) FROM tim_segment_account a \
    WHERE a.slot = k.slot AND a.conversation = k.conversation AND a.pseudonym = k.everyone)";

/// The last entry that mentions the account, and the last that mentions everyone.
pub(crate) type Newest = (Option<Seq>, Option<Seq>);

fn pseudonyms(database: &Database, conversation: &RowKey, account: &AccountId) -> [RowKey; 2] {
    [account.as_str(), Mentioned::EVERYONE].map(|name| database.keys().mentioned(conversation, name))
}

/// Ends a key row with the values of [`PSEUDONYMS`].
pub(crate) fn add_pseudonyms(
    database: &Database,
    row: &mut KeyRows,
    conversation: &RowKey,
    account: &AccountId,
) {
    let [named, everyone] = pseudonyms(database, conversation, account);
    row.bytes(&named).bytes(&everyone);
}

/// Returns the rows for an entry. Most have none.
pub(crate) fn rows(
    database: &Database,
    (slot, conversation): ConversationKey,
    entry: &Entry,
) -> Vec<entity::SegmentAccount> {
    let Some(mentioned) = database.mentioned(entry) else {
        return Vec::new();
    };
    let mut names = Vec::from_iter(mentioned.names().filter(|name| *name != entry.sender.as_str()));
    names.sort_unstable();
    names.dedup();
    let row = |name| entity::SegmentAccount {
        slot: RowSlot(slot),
        conversation: KeyedId(conversation),
        pseudonym: KeyedId(database.keys().mentioned(&conversation, name)),
        last_seq: signed(entry.seq.0),
        version: 1,
    };
    names.into_iter().map(row).collect()
}

/// Returns the rows for the entries among the rows that a joining data centre has copied. Entries that cannot
/// be read have none.
pub(crate) fn rows_of_copy(
    database: &Database,
    table: &Table,
    copied: &[Row],
) -> Result<Vec<entity::SegmentAccount>, StoreError> {
    let mut indexed = Vec::new();
    for row in copied {
        let (key, stored) = if table.code == MESSAGE.code {
            let row: entity::Message = database.model(row.clone())?;
            (
                (row.slot.0, row.conversation.0),
                vec![Rewritable::from(row).stored],
            )
        } else if table.code == MESSAGE_BLOCK.code {
            let row: entity::MessageBlock = database.model(row.clone())?;
            (
                (row.slot.0, row.conversation.0),
                log::unpacked(database, row).unwrap_or_default(),
            )
        } else {
            break;
        };
        for stored in stored {
            if let Ok((entry, _)) = database.hashed_entry(&key.1, stored) {
                indexed.extend(rows(database, key, &entry));
            }
        }
    }
    Ok(indexed)
}

/// Returns for each conversation whether the index has a mention of the account.
pub async fn is_indexed(
    database: &Database,
    conversations: &[(ConversationId, Epoch)],
    account: &AccountId,
) -> Result<Vec<Admitted<bool>>, StoreError> {
    let uses = conversations
        .iter()
        .map(|(id, epoch)| (placement::slot(&id.0), *epoch));
    let uses = &Vec::from_iter(uses);
    database
        .read(async |transaction| {
            let admitted = transaction.admit(uses, Access::Read).await?;
            let mut keys = KeyRows::new();
            for (place, (id, _)) in (0..).zip(conversations) {
                let (slot, key) = database.key_of(id);
                let row = keys.row().number(place).number(slot.0.into()).bytes(&key);
                add_pseudonyms(database, row, &key, account);
            }
            let query = Query::over(keys, SEGMENT_ACCOUNT.select(), || {
                let columns = Vec::from_iter(BY_CONVERSATION.into_iter().chain(PSEUDONYMS));
                format!(
                    "SELECT k.place, {NEWEST} FROM {}",
                    key_rows(database.engine(), &columns)
                )
            });
            let mut found = Vec::from_iter(admitted.into_iter().map(|admitted| admitted.map(|()| false)));
            for (index, (named, everyone)) in transaction.fetch::<(usize, Newest)>(query).await? {
                if let Ok(is_indexed) = &mut found[index] {
                    *is_indexed = named.or(everyone).is_some();
                }
            }
            Ok(found)
        })
        .await
}

/// Returns the last entries in `(after, until]` that mention an account, at most `limit` for its ID and as
/// many for everyone. The highest `mid` comes first.
pub(crate) async fn positions(
    transaction: &Transaction,
    (slot, conversation): ConversationKey,
    account: &AccountId,
    (after, until): (Seq, Seq),
    limit: usize,
) -> Result<Vec<(Mid, Seq)>, StoreError> {
    let text = "SELECT COALESCE((SELECT e.mid FROM tim_event e WHERE e.slot = a.slot \
         AND e.conversation = a.conversation AND e.seq = a.last_seq), a.last_seq), a.last_seq \
         FROM tim_segment_account a WHERE a.slot = ? AND a.conversation = ? AND a.pseudonym = ? \
         AND a.last_seq > ? AND a.last_seq <= ? ORDER BY a.last_seq DESC LIMIT ?";
    let [named, everyone] = pseudonyms(&transaction.database, &conversation, account).map(|pseudonym| {
        let values = params![slot, conversation, pseudonym, after, until, signed(limit as u64)];
        transaction.query::<(Mid, Seq)>(SEGMENT_ACCOUNT.select(), text, values)
    });
    let (mut found, everyone) = transaction.together(named, everyone).await?;
    found.extend(everyone);
    found.sort_unstable_by(|one, other| other.cmp(one));
    Ok(found)
}

/// Deletes the rows of a deleted account.
pub(crate) async fn unindex(
    transaction: &Transaction,
    (slot, conversation): ConversationKey,
    account: &AccountId,
) -> Result<(), StoreError> {
    let pseudonym = transaction
        .database
        .keys()
        .mentioned(&conversation, account.as_str());
    let condition = "slot = ? AND conversation = ? AND pseudonym = ?";
    transaction
        .delete_where(
            &SEGMENT_ACCOUNT,
            condition,
            params![slot, conversation, pseudonym],
        )
        .await
        .map(drop)
}
