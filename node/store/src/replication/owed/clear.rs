//! Advances and clears owed rows under their locks.

use sea_orm::Value;
use tim_core::border::shipping::Settled;
use tim_core::id::Slot;
use tim_core::placement;

use super::{CLEARED, MAX_OWED_LISTED, Owed, OwedKey, OwedKind, OwedPeer, wall_ns};
use crate::entity::{self, OWED};
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::replication::rows::signed;
use crate::store::Database;
use crate::transaction::Transaction;

/// Changes a locked row; its second argument is the index of the row's key.
pub(super) type Change<'a> = dyn Fn(&mut entity::Owed, usize) + Sync + 'a;

pub(super) fn clear(row: &mut entity::Owed) {
    row.kind = CLEARED;
}

fn is_cleared(row: &entity::Owed) -> bool {
    row.kind == CLEARED
}

impl Database {
    /// Records what a peer has acknowledged of conversations; see [`Settled`]. Rows in a range that accepts no writes stay owed.
    /// Safe to repeat.
    pub async fn settle_owed(
        &self,
        peer: impl Into<OwedPeer>,
        settled: &[Settled],
    ) -> Result<(), StoreError> {
        let peer = self.peer_key(peer);
        let key = |settled: &Settled| OwedKey {
            slot: placement::slot(&settled.conversation.0),
            subject: self.keys().conversation(&settled.conversation),
            peer,
        };
        let keys: Vec<OwedKey> = settled.iter().map(key).collect();
        let now_ns = wall_ns();
        self.change_owed(&keys, &|row, index| {
            let (settled, first) = (&settled[index], row.first_seq);
            let through = signed(settled.through.0);
            if first < signed(settled.from.0) {
                return;
            }
            if row.last_seq <= through {
                clear(row);
            } else {
                row.first_seq = first.max(through + 1);
                row.since_ns = row.since_ns.max(settled.timestamp_ns.min(now_ns));
            }
        })
        .await
    }

    /// Clears listed rows of cursors, member states or accounts, once the peer has acknowledged the state that was read after the listing.
    /// A row that was marked again stays, and counts as owed from now. Safe to repeat.
    pub async fn clear_owed(&self, owed: &[Owed]) -> Result<(), StoreError> {
        let keys: Vec<OwedKey> = owed.iter().map(|owed| owed.key).collect();
        let now_ns = wall_ns();
        self.change_owed(&keys, &|row, index| {
            if row.version == owed[index].version {
                clear(row);
            } else {
                row.since_ns = now_ns;
            }
        })
        .await
    }

    /// Clears everything that is owed to a retired peer. Safe to repeat.
    pub async fn drop_owed(&self, peer: impl Into<OwedPeer>) -> Result<(), StoreError> {
        let peer = self.peer_key(peer);
        for kind in [CLEARED].into_iter().chain(OwedKind::ALL.map(|kind| kind as i16)) {
            self.scan_owed(peer, kind, &|row, _| clear(row)).await?;
        }
        Ok(())
    }

    /// Deletes a peer's rows that were cleared while their range was being copied. Safe to repeat.
    pub async fn purge_owed(&self, peer: impl Into<OwedPeer>) -> Result<(), StoreError> {
        self.scan_owed(self.peer_key(peer), CLEARED, &|_, _| ()).await
    }

    /// Applies `change` to all of a peer's rows of one kind, a page per transaction.
    async fn scan_owed(&self, peer: RowKey, kind: i16, change: &Change<'_>) -> Result<(), StoreError> {
        let mut after = (i64::MIN, Vec::new());
        loop {
            let page = self
                .transact(Access::Read, async |transaction| {
                    transaction.owed_keys(peer, kind, &after).await
                })
                .await?;
            let Some((since_ns, last)) = page.last() else {
                return Ok(());
            };
            after = (*since_ns, last.subject.to_vec());
            let keys: Vec<OwedKey> = page.iter().map(|(_, key)| *key).collect();
            self.change_owed(&keys, change).await?;
        }
    }

    async fn change_owed(&self, keys: &[OwedKey], change: &Change<'_>) -> Result<(), StoreError> {
        if keys.is_empty() {
            return Ok(());
        }
        self.transact(Access::Write, async |transaction| {
            transaction.change_owed(keys, change).await
        })
        .await
    }
}

impl Transaction {
    pub(super) async fn change_owed(
        &mut self,
        keys: &[OwedKey],
        change: &Change<'_>,
    ) -> Result<(), StoreError> {
        let slots: Vec<Slot> = keys.iter().map(|key| key.slot).collect();
        self.take(&slots).await?;
        let keys = Vec::from_iter(keys.iter().map(|key| (key.slot, key.subject, key.peer)));
        let mut writable = keys.clone();
        writable.retain(|(slot, ..)| self.writable_fence(*slot).is_some());
        let before = self.lock_all::<entity::Owed>(&writable).await?;
        let mut after = before.clone();
        for (index, key) in keys.iter().enumerate() {
            if let Some(row) = after.get_mut(key).filter(|row| !is_cleared(row)) {
                change(row, index);
            }
        }
        let (mut deleted, mut updated) = (Vec::new(), Vec::new());
        for (row, old) in after.into_values().zip(before.into_values()) {
            // A repartition copies states, not deletions.
            if is_cleared(&row) && self.is_quiet(row.slot.0) {
                deleted.push(old);
            } else if row != old {
                updated.push(row);
            }
        }
        self.delete_all(deleted).await?;
        self.update(updated).await
    }

    /// Returns `since_ns` and the key of the next rows of a peer and kind.
    async fn owed_keys(
        &self,
        peer: RowKey,
        kind: i16,
        (since_ns, subject): &(i64, Vec<u8>),
    ) -> Result<Vec<(i64, OwedKey)>, StoreError> {
        let text = format!(
            "SELECT slot, subject, peer, since_ns FROM tim_owed WHERE peer = ? AND kind = ? \
             AND since_ns >= ? AND (since_ns > ? OR subject > ?) ORDER BY since_ns, subject LIMIT {MAX_OWED_LISTED}"
        );
        let mut values: Vec<Value> = vec![peer.to_vec().into(), kind.into()];
        values.extend([(*since_ns).into(), (*since_ns).into(), subject.clone().into()]);
        self.order_by_index().await?;
        let rows = self.query(OWED.select(), &text, values).await?;
        let key = |(slot, subject, peer, since_ns)| (since_ns, OwedKey { slot, subject, peer });
        Ok(rows.into_iter().map(key).collect())
    }
}
