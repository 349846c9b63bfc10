//! Finds out which entries still have their content.
//!
//! An entry is *live* unless it has been erased, retention has removed it, or its room has been cancelled.
//! Whatever refers to an entry from outside its log, such as a queued webhook event or push notification,
//! looks it up here before it acts.

use std::collections::{BTreeMap, BTreeSet};

use tim_core::conversation::Entry;
use tim_core::id::{ConversationId, Epoch, Seq};
use tim_core::placement;

use crate::sql::admit::Admitted;
use crate::sql::entry::SizedEntry;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::log::{self, Content};
use crate::sql::statement::KeyRows;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::room;

/// An entry's position, and the expected epoch of its range.
type Wanted = ((ConversationId, Seq), Epoch);

/// Returns whether a conversation is a room that has been cancelled.
pub async fn is_cancelled_room(
    database: &Database,
    epoch: Epoch,
    id: &ConversationId,
) -> Result<bool, StoreError> {
    database
        .read(async |transaction| {
            transaction.admit_one(&id.0, epoch, Access::Read).await?;
            let cancelled = cancelled_rooms(transaction, &[*id]).await?;
            Ok(!cancelled.is_empty())
        })
        .await
}

/// Returns whether each entry is live, without reading its content.
pub async fn are_live(database: &Database, wanted: &[Wanted]) -> Result<Vec<Admitted<bool>>, StoreError> {
    database
        .read(async |transaction| {
            let rows = live_rows(transaction, wanted, Content::None).await?.into_iter();
            let found: Vec<_> = rows.map(|row| row.map(|row| row.is_some())).collect();
            Ok(found)
        })
        .await
}

/// Returns the stored size of each entry, or 0 unless it is live.
pub async fn sizes(database: &Database, wanted: &[Wanted]) -> Result<Vec<Admitted<usize>>, StoreError> {
    database
        .read(async |transaction| sizes_in(transaction, wanted).await)
        .await
}

/// Returns each entry if it is live. A damaged entry counts as erased, so that it does not hide the others.
/// The caller bounds their total with [`sizes`].
pub async fn entries(
    database: &Database,
    wanted: &[Wanted],
) -> Result<Vec<Admitted<Option<Entry>>>, StoreError> {
    database
        .read(async |transaction| entries_in(transaction, wanted).await)
        .await
}

async fn sizes_in(
    transaction: &mut Transaction,
    wanted: &[Wanted],
) -> Result<Vec<Admitted<usize>>, StoreError> {
    let rows = live_rows(transaction, wanted, Content::None).await?;
    let size = |entry: Option<SizedEntry>| entry.map_or(0, |entry| entry.bytes);
    Ok(rows.into_iter().map(|row| row.map(size)).collect())
}

async fn entries_in(
    transaction: &mut Transaction,
    wanted: &[Wanted],
) -> Result<Vec<Admitted<Option<Entry>>>, StoreError> {
    let rows = live_rows(transaction, wanted, Content::Small).await?;
    let mut found = Vec::with_capacity(rows.len());
    for (index, mut row) in rows.into_iter().enumerate() {
        let ((id, _), _) = &wanted[index];
        let stored = match row.as_mut().ok().and_then(Option::take) {
            Some(sized) => transaction.stored_entry(id, sized).await?,
            None => None,
        };
        let key = transaction.database.keys().conversation(id);
        let entry = stored.and_then(|stored| transaction.database.decrypt_entry(&key, stored).ok());
        found.push(row.map(|_| entry));
    }
    Ok(found)
}

/// Returns each entry if it is live.
async fn live_rows(
    transaction: &mut Transaction,
    wanted: &[Wanted],
    content: Content,
) -> Result<Vec<Admitted<Option<SizedEntry>>>, StoreError> {
    let slots = wanted
        .iter()
        .map(|((id, _), epoch)| (placement::slot(&id.0), *epoch));
    let uses: Vec<_> = slots.collect();
    let admitted = transaction.admit(&uses, Access::Read).await?;
    let indexes = Vec::from_iter((0..wanted.len()).filter(|index| admitted[*index].is_ok()));
    let positions = Vec::from_iter(indexes.iter().map(|index| {
        let ((id, seq), _) = &wanted[*index];
        (transaction.database.key_of(id), *seq)
    }));
    let mut rows = BTreeMap::new();
    let mut rooms = BTreeSet::new();
    for (index, entry) in indexes
        .into_iter()
        .zip(log::at(transaction, &positions, content).await?)
    {
        if let Some(entry) = entry
            && let Some(kind) = entry.kind().filter(|kind| kind.has_content())
        {
            rooms.extend(kind.ends_with_room().then_some(wanted[index].0.0));
            rows.insert(index, entry);
        }
    }
    let cancelled = cancelled_rooms(transaction, &Vec::from_iter(rooms)).await?;
    rows.retain(|index, _| !cancelled.contains(&wanted[*index].0.0));
    let results = admitted.into_iter().enumerate();
    Ok(results
        .map(|(index, admitted)| admitted.map(|()| rows.remove(&index)))
        .collect())
}

pub(crate) async fn cancelled_rooms(
    transaction: &Transaction,
    ids: &[ConversationId],
) -> Result<BTreeSet<ConversationId>, StoreError> {
    let key_of = |index: usize| transaction.database.keys().conversation(&ids[index]);
    let mut keys = KeyRows::new();
    for (index, id) in ids.iter().enumerate() {
        let slot = i64::from(placement::slot(&id.0).0);
        keys.row().number(index as i64).number(slot).bytes(&key_of(index));
    }
    let rooms = room::find_by(transaction, keys, key_of).await?.into_iter();
    Ok(rooms
        .filter_map(|(index, room)| room.cancelled.then_some(ids[index]))
        .collect())
}
