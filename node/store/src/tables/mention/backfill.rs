//! Indexes the mentions in the entries that were stored before the index existed.
//!
//! One scan covers all slots in their order, and passes a fence with every query, so a repartition hides no
//! conversation from it. The database of slot 0 records its end. After a restore, or a move of that slot, it
//! runs once more.

use tim_core::id::{Epoch, Seq, Slot};
use tim_core::journal::{Invalidation, Kind, Target};
use tim_core::placement::SLOT_COUNT;

use crate::sql::entity::{self, CONVERSATION};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::log::{self, Content, Piece};
use crate::sql::rows::{Behind, condition};
use crate::sql::store::Database;
use crate::system::job::KeyCursor;
use crate::system::migration::online;
use crate::tables::segment::{self, SEGMENT};

/// Its name among the online migrations.
const MIGRATION: &str = "j0001_index_mentions";
const PAGE_CONVERSATIONS: usize = 200;

/// Returns whether a scan has covered every conversation. The database must hold slot 0.
pub async fn is_complete(database: &Database, epoch: Epoch) -> Result<bool, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            transaction.admit_all(&[Slot(0)], epoch, Access::Read).await?;
            online::is_recorded(transaction, MIGRATION).await
        })
        .await
}

/// Makes [`is_complete`] true.
pub async fn complete(database: &Database, epoch: Epoch) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_all(&[Slot(0)], epoch, Access::Write).await?;
            online::record(transaction, MIGRATION).await
        })
        .await
}

/// Returns a page of the conversations in the range of slot `from`, and the end of that range.
/// The page begins after `after`, which must be in slot `from`, or else at the start of that slot.
pub async fn conversations(
    database: &Database,
    epoch: Epoch,
    from: Slot,
    after: Option<KeyCursor>,
) -> Result<(Vec<KeyCursor>, Slot), StoreError> {
    let behind = &Behind::key::<entity::Conversation>(after.map(|cursor| cursor.0));
    database
        .transact(Access::Read, async |transaction| {
            let range = transaction.admit_range(from, Slot(SLOT_COUNT), epoch).await?;
            let (condition, values) = condition(database.engine(), &CONVERSATION, range, behind);
            let text = format!(
                "SELECT slot, conversation FROM tim_conversation WHERE {condition} \
                 ORDER BY slot, conversation LIMIT {PAGE_CONVERSATIONS}"
            );
            let keys: Vec<(Slot, RowKey)> = transaction.query(CONVERSATION.select(), &text, values).await?;
            Ok((keys.into_iter().map(KeyCursor).collect(), range.until))
        })
        .await
}

/// Indexes some entries that follow `behind`, without locking the conversation. Returns the last one's
/// position if more follow. Entries that cannot be decrypted get no rows. Safe to repeat.
pub async fn index(
    database: &Database,
    epoch: Epoch,
    KeyCursor(key): KeyCursor,
    behind: Seq,
) -> Result<Option<Seq>, StoreError> {
    // Most entries mention nobody, so reading them must not hold up the database's writers.
    let read = database.transact(Access::Read, async |transaction| {
        transaction.admit_all(&[key.0], epoch, Access::Read).await?;
        let Some(until) = segment::end_of_piece(transaction, key, behind).await? else {
            return Ok((Vec::new(), None));
        };
        let piece = Piece {
            until,
            ..Piece::all_after(behind)
        };
        let entries = log::list(transaction, key, piece, SEGMENT as u32, Content::All).await?;
        let later = log::list(transaction, key, Piece::all_after(until), 1, Content::None).await?;
        Ok((entries, (!later.is_empty()).then_some(until)))
    });
    let (entries, next) = read.await?;
    let mut rows = Vec::new();
    for stored in entries.into_iter().filter_map(|entry| entry.small) {
        if let Ok((entry, _)) = database.hashed_entry(&key.1, stored) {
            rows.extend(super::rows(database, key, &entry));
        }
    }
    if !rows.is_empty() {
        let rows = &rows;
        let write = database.transact(Access::Write, async |transaction| {
            transaction.admit_all(&[key.0], epoch, Access::Write).await?;
            // Nodes cache that a conversation has no mentions. Only its slot is known here.
            transaction.written.report(&[]).invalidations.push(Invalidation {
                kind: Kind::Activity,
                target: Target::Slot(key.0),
            });
            transaction.insert_absent(rows.clone()).await
        });
        write.await?;
    }
    Ok(next)
}
