//! Advances and clears owed rows under their locks.

use std::collections::{BTreeMap, BTreeSet};

use sea_orm::Value;
use tim_core::border::shipping::Settled;
use tim_core::id::Slot;
use tim_core::placement;

use super::{CLEARED, MAX_OWED_LISTED, Owed, OwedKey, OwedKind, OwedPeer, wall_ns};
use crate::dsn::Engine;
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::queries::Query;
use crate::read;
use crate::replication::rows::signed;
use crate::schema::OWED;
use crate::statement::{Cell, KeyColumn, KeyRows, Row, join, key_rows, read_row};
use crate::store::Database;
use crate::transaction::{Transaction, summary};

// Indexes into the columns of `OWED`.
const KIND: usize = 3;
pub(super) const FIRST: usize = 4;
pub(super) const LAST: usize = 5;
pub(super) const SINCE: usize = 6;
pub(super) const VERSION: usize = 8;

/// Changes a locked row; its second argument is the index of the row's key.
pub(super) type Change<'a> = dyn Fn(&mut Row, usize) + Sync + 'a;

pub(super) fn clear(row: &mut Row) {
    row[KIND] = Cell::Number(CLEARED.into());
}

fn is_cleared(row: &Row) -> bool {
    row[KIND].as_number() == i64::from(CLEARED)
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
            let (settled, first) = (&settled[index], row[FIRST].as_number());
            let through = signed(settled.through.0);
            if first < signed(settled.from.0) {
                return;
            }
            if row[LAST].as_number() <= through {
                clear(row);
            } else {
                row[FIRST] = Cell::Number(first.max(through + 1));
                row[SINCE] = Cell::Number(row[SINCE].as_number().max(settled.timestamp_ns.min(now_ns)));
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
            if row[VERSION].as_number() == owed[index].version {
                clear(row);
            } else {
                row[SINCE] = Cell::Number(now_ns);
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
        let is_writable = |key: &OwedKey| self.writable_fence(key.slot).is_some();
        let writable: Vec<OwedKey> = keys.iter().copied().filter(is_writable).collect();
        let before = self.lock_owed(&writable).await?;
        let mut after = before.clone();
        for (index, key) in keys.iter().enumerate() {
            if let Some(row) = after.get_mut(key).filter(|row| !is_cleared(row)) {
                change(row, index);
            }
        }
        let (mut deleted, mut updated) = (Vec::new(), Vec::new());
        for ((key, mut row), old) in after.into_iter().zip(before.into_values()) {
            // A repartition copies states, not deletions.
            if is_cleared(&row) && self.is_quiet(key.slot) {
                deleted.push(old);
            } else if row != old {
                row[VERSION] = Cell::Number(old[VERSION].as_number() + 1);
                updated.push(row);
            }
        }
        self.delete_unchanged(&OWED, &deleted).await?;
        self.upsert(&OWED, updated).await
    }

    /// Locks rows in key order and returns those that exist.
    pub(super) async fn lock_owed(&self, keys: &[OwedKey]) -> Result<BTreeMap<OwedKey, Row>, StoreError> {
        let mut wanted = KeyRows::new();
        for key in keys.iter().collect::<BTreeSet<_>>() {
            wanted
                .row()
                .number(i64::from(key.slot.0))
                .bytes(&key.subject)
                .bytes(&key.peer);
        }
        let engine = self.engine();
        let query = Query::over(wanted, summary("SELECT", OWED.name), || {
            let columns = [
                KeyColumn::Number("slot"),
                KeyColumn::Bytes("subject"),
                KeyColumn::Bytes("peer"),
            ];
            let suffix = match engine {
                Engine::Sqlite => "",
                Engine::Postgres => " FOR UPDATE OF o",
                Engine::MySql => " FOR UPDATE",
            };
            format!(
                "SELECT o.slot, o.subject, o.peer, o.kind, o.first_seq, o.last_seq, o.since_ns, o.sealed, o.version \
                 FROM {keys} {join} tim_owed o ON o.slot = k.slot AND o.subject = k.subject AND o.peer = k.peer{suffix}",
                keys = key_rows(engine, &columns),
                join = join(engine),
            )
        });
        let rows = self.rows_found(query).await?;
        let decode = |row| Ok((key_of(row)?, read_row(&OWED, row)?));
        let locked: Result<_, sea_orm::DbErr> = rows.iter().map(decode).collect();
        locked.map_err(|error| self.database.error(error))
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
        let rows = self.rows(summary("SELECT", OWED.name), &text, values).await?;
        let decode = |row: &sea_orm::QueryResult| Ok((row.try_get_by_index(3)?, key_of(row)?));
        let keys: Result<_, sea_orm::DbErr> = rows.iter().map(decode).collect();
        keys.map_err(|error| self.database.error(error))
    }
}

fn key_of(row: &sea_orm::QueryResult) -> Result<OwedKey, sea_orm::DbErr> {
    Ok(OwedKey {
        slot: Slot(row.try_get_by_index::<i32>(0)?.unsigned_abs()),
        subject: read::key(row, 1)?,
        peer: read::key(row, 2)?,
    })
}
