//! Advances and clears owed rows under their locks.

use tim_core::border::shipping::Settled;
use tim_core::id::Slot;
use tim_core::placement;

use super::list::MAX_OWED_LISTED;
use super::{CLEARED, Owed, OwedKey, OwedKind, OwedPeer, peer_key, wall_ns};
use crate::sql::entity::{self, OWED};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::statement::signed;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// Changes a locked row; its second argument is the index of the row's key.
pub(super) type Change<'a> = dyn Fn(&mut entity::Owed, usize) + Sync + 'a;

pub(super) fn clear_row(row: &mut entity::Owed) {
    row.kind = CLEARED;
}

fn is_cleared(row: &entity::Owed) -> bool {
    row.kind == CLEARED
}

/// Records what a peer has acknowledged of conversations; see [`Settled`]. Rows in a range that accepts no
/// writes stay owed. Safe to repeat.
pub async fn settle(
    database: &Database,
    peer: impl Into<OwedPeer>,
    settled: &[Settled],
) -> Result<(), StoreError> {
    let peer = peer_key(database, peer);
    let key = |settled: &Settled| OwedKey {
        slot: placement::slot(&settled.conversation.0),
        subject: database.keys().conversation(&settled.conversation),
        peer,
    };
    let keys: Vec<OwedKey> = settled.iter().map(key).collect();
    let now_ns = wall_ns();
    change_owed(database, &keys, &|row, index| {
        let settled = &settled[index];
        let first = row.first_seq;
        let through = signed(settled.through.0);
        if first < signed(settled.from.0) {
            return;
        }
        if row.last_seq <= through {
            clear_row(row);
        } else {
            row.first_seq = first.max(through + 1);
            row.since_ns = row.since_ns.max(settled.timestamp_ns.min(now_ns));
        }
    })
    .await
}

/// Clears listed rows of cursors, member states or accounts, once the peer has acknowledged the state that
/// was read after the listing. A row that was marked again stays, and counts as owed from now. Safe to
/// repeat.
pub async fn clear(database: &Database, owed: &[Owed]) -> Result<(), StoreError> {
    let keys: Vec<OwedKey> = owed.iter().map(|owed| owed.key).collect();
    let now_ns = wall_ns();
    change_owed(database, &keys, &|row, index| {
        if row.version == owed[index].version {
            clear_row(row);
        } else {
            row.since_ns = now_ns;
        }
    })
    .await
}

/// Clears everything that is owed to a retired peer. Safe to repeat.
pub async fn drop_peer(database: &Database, peer: impl Into<OwedPeer>) -> Result<(), StoreError> {
    let peer = peer_key(database, peer);
    for kind in [CLEARED].into_iter().chain(OwedKind::ALL.map(|kind| kind as i16)) {
        scan_owed(database, peer, kind, &|row, _| clear_row(row)).await?;
    }
    Ok(())
}

/// Deletes a peer's rows that were cleared while their range was being copied. Safe to repeat.
pub async fn purge(database: &Database, peer: impl Into<OwedPeer>) -> Result<(), StoreError> {
    scan_owed(database, peer_key(database, peer), CLEARED, &|_, _| ()).await
}

/// Applies `change` to all of a peer's rows of one kind, a page per transaction.
async fn scan_owed(
    database: &Database,
    peer: RowKey,
    kind: i16,
    change: &Change<'_>,
) -> Result<(), StoreError> {
    let mut after = (i64::MIN, Vec::new());
    loop {
        let page = database
            .transact(Access::Read, async |transaction| {
                owed_keys(transaction, peer, kind, &after).await
            })
            .await?;
        let Some((since_ns, last)) = page.last() else {
            return Ok(());
        };
        after = (*since_ns, last.subject.to_vec());
        let keys: Vec<OwedKey> = page.iter().map(|(_, key)| *key).collect();
        change_owed(database, &keys, change).await?;
    }
}

async fn change_owed(database: &Database, keys: &[OwedKey], change: &Change<'_>) -> Result<(), StoreError> {
    if keys.is_empty() {
        return Ok(());
    }
    database
        .transact(Access::Write, async |transaction| {
            change_owed_in(transaction, keys, change).await
        })
        .await
}

pub(super) async fn change_owed_in(
    transaction: &mut Transaction,
    keys: &[OwedKey],
    change: &Change<'_>,
) -> Result<(), StoreError> {
    let slots: Vec<Slot> = keys.iter().map(|key| key.slot).collect();
    transaction.take(&slots).await?;
    let keys = Vec::from_iter(keys.iter().map(|key| (key.slot, key.subject, key.peer)));
    let mut writable = keys.clone();
    writable.retain(|(slot, ..)| transaction.writable_fence(*slot).is_some());
    let before = transaction.lock_all::<entity::Owed>(&writable).await?;
    let mut after = before.clone();
    for (index, key) in keys.iter().enumerate() {
        if let Some(row) = after.get_mut(key).filter(|row| !is_cleared(row)) {
            change(row, index);
        }
    }
    let mut deleted = Vec::new();
    let mut updated = Vec::new();
    for (row, old) in after.into_values().zip(before.into_values()) {
        if is_cleared(&row) && transaction.may_delete(row.slot.0) {
            deleted.push(old);
        } else if row != old {
            updated.push(row);
        }
    }
    transaction.delete_all(deleted).await?;
    transaction.update(updated).await
}

/// Returns `since_ns` and the key of the next rows of a peer and kind.
async fn owed_keys(
    transaction: &Transaction,
    peer: RowKey,
    kind: i16,
    (since_ns, subject): &(i64, Vec<u8>),
) -> Result<Vec<(i64, OwedKey)>, StoreError> {
    let text = format!(
        "SELECT slot, subject, peer, since_ns FROM tim_owed WHERE peer = ? AND kind = ? \
         AND since_ns >= ? AND (since_ns > ? OR subject > ?) ORDER BY since_ns, subject LIMIT {MAX_OWED_LISTED}"
    );
    let mut values = params![peer, kind];
    values.extend(params![*since_ns, *since_ns, subject.clone()]);
    transaction.order_by_index().await?;
    let rows = transaction.query(OWED.select(), &text, values).await?;
    let key = |(slot, subject, peer, since_ns)| (since_ns, OwedKey { slot, subject, peer });
    Ok(rows.into_iter().map(key).collect())
}
