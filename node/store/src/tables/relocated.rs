//! The rows that have a table of their own from feature level 8, and that release 0.8.0 keeps in another.
//! Only this module knows their old locations.
//!
//! A row is in one location at a time, and readers look in both. Below level 8, it is created in the old one,
//! where nodes of 0.8.0 find it. From then on, its next write moves it. Both locations are in the same slot,
//! so one transaction does that, and an old backup needs no conversion.

use tim_core::feature::FeatureLevel;
use tim_core::id::Slot;

use crate::sql::column::{Flag, KeyedId, RowSlot, Sealed};
use crate::sql::entity::{
    EXPIRING_RECORD, ExpiringRecord, PEER, Peer, REMOTE_USAGE, ROUTING_TABLE, RemoteUsage, RoutingTable,
    STORAGE_BUDGET, StorageBudget, Token,
};
use crate::sql::error::StoreError;
use crate::sql::model::Model;
use crate::sql::seal::{Place, place};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::token::owner_of;

const OWN_TABLES: FeatureLevel = FeatureLevel(8);

/// A model whose rows may be in an old location. The conversions keep the version.
pub(crate) trait Relocated: Model + Clone {
    type Old: Model;

    fn old_key(database: &Database, key: Self::Key) -> <Self::Old as Model>::Key;
    fn from_old(database: &Database, key: Self::Key, old: Self::Old) -> Result<Self, StoreError>;
    fn into_old(self, database: &Database) -> Result<Self::Old, StoreError>;
}

/// Where [`lock`] has found a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Location {
    Own,
    Old,
    Nowhere,
}

/// Reads a row.
pub(crate) async fn find<M: Relocated>(
    transaction: &Transaction,
    key: M::Key,
) -> Result<Option<M>, StoreError> {
    let (row, _) = read::<M>(transaction, key, "").await?;
    Ok(row)
}

/// Locks and reads a row, for [`update`].
pub(crate) async fn lock<M: Relocated>(
    transaction: &Transaction,
    key: M::Key,
) -> Result<(Option<M>, Location), StoreError> {
    read::<M>(transaction, key, transaction.row_lock()).await
}

async fn read<M: Relocated>(
    transaction: &Transaction,
    key: M::Key,
    lock: &str,
) -> Result<(Option<M>, Location), StoreError> {
    let database = &transaction.database;
    // In this order, a concurrent move cannot hide the row.
    let old = transaction
        .find_with::<M::Old>(M::old_key(database, key), lock)
        .await?;
    let own = transaction.find_with::<M>(key, lock).await?;
    Ok(match (own, old) {
        (Some(own), _) => (Some(own), Location::Own),
        (None, Some(old)) => (Some(M::from_old(database, key, old)?), Location::Old),
        (None, None) => (None, Location::Nowhere),
    })
}

/// Writes a row whose `version` and `location` are from [`lock`]. An absent row has version 0.
pub(crate) async fn update<M: Relocated>(
    transaction: &mut Transaction,
    slot: Slot,
    location: Location,
    mut row: M,
) -> Result<(), StoreError> {
    row.raise_version();
    let has_own_table = transaction.database.features().level() >= OWN_TABLES;
    match location {
        Location::Own => transaction.upsert(vec![row]).await,
        Location::Old if has_own_table && transaction.may_delete(slot) => {
            let old_key = M::old_key(&transaction.database, row.key());
            transaction.delete_by_key::<M::Old>(old_key).await?;
            transaction.insert_new(vec![row]).await
        }
        Location::Old => {
            let old = row.into_old(&transaction.database)?;
            transaction.upsert(vec![old]).await
        }
        Location::Nowhere => create(transaction, row, has_own_table).await,
    }
}

/// Nodes learn of a level at different times, so two may create a row in different locations. Both therefore
/// take the key of the new location first, and the loser's transaction is retried.
async fn create<M: Relocated>(
    transaction: &mut Transaction,
    row: M,
    has_own_table: bool,
) -> Result<(), StoreError> {
    if has_own_table {
        let old_key = M::old_key(&transaction.database, row.key());
        transaction.insert_new(vec![row]).await?;
        if transaction.find::<M::Old>(old_key).await?.is_none() {
            return Ok(());
        }
    } else if transaction.lock_absent_key(row.clone()).await? {
        let old = row.into_old(&transaction.database)?;
        return transaction.insert_new(vec![old]).await;
    }
    Err(StoreError::Contention {
        database: transaction.database.name().clone(),
        attempts: 1,
    })
}

/// Deletes a row. The caller has checked [`Transaction::may_delete`].
pub(crate) async fn delete<M: Relocated>(transaction: &Transaction, key: M::Key) -> Result<(), StoreError> {
    // Deleting an absent row would leave a change record whose table 0.8.0 does not know.
    let (_, location) = lock::<M>(transaction, key).await?;
    match location {
        Location::Own => transaction.delete_by_key::<M>(key).await,
        Location::Old => {
            let old_key = M::old_key(&transaction.database, key);
            transaction.delete_by_key::<M::Old>(old_key).await
        }
        Location::Nowhere => Ok(()),
    }
}

fn reencrypt(
    database: &Database,
    sealed: Sealed,
    from: Place<'_>,
    to: Place<'_>,
) -> Result<Sealed, StoreError> {
    database.seal(to, &database.open_sealed(from, sealed)?)
}

/// A row of `tim_token`, whose ID is longer than a token, so that no login finds it.
impl Relocated for ExpiringRecord {
    type Old = Token;

    fn old_key(_: &Database, (slot, record, _): Self::Key) -> <Token as Model>::Key {
        (slot, record)
    }

    fn from_old(database: &Database, (_, record, kind): Self::Key, old: Token) -> Result<Self, StoreError> {
        let keys = [&record];
        Ok(Self {
            slot: old.slot,
            record: old.token,
            kind,
            // 0.8.0 dismisses a creation record as it redeems a token.
            expires_ms: if old.used.0 { 0 } else { old.expires_ms },
            sealed: reencrypt(
                database,
                old.owner,
                owner_of(&keys),
                place(&EXPIRING_RECORD, &keys),
            )?,
            version: old.version,
        })
    }

    fn into_old(self, database: &Database) -> Result<Token, StoreError> {
        let record = self.record.0;
        let keys = [&record];
        Ok(Token {
            slot: self.slot,
            token: self.record,
            expires_ms: self.expires_ms,
            used: Flag(false),
            owner: reencrypt(
                database,
                self.sealed,
                place(&EXPIRING_RECORD, &keys),
                owner_of(&keys),
            )?,
            version: self.version,
        })
    }
}

/// A row of `tim_remote_usage`. Its `bytes` are 0, so the sums for other clusters skip it.
impl Relocated for StorageBudget {
    type Old = RemoteUsage;

    fn old_key(database: &Database, (slot, account): Self::Key) -> <RemoteUsage as Model>::Key {
        (slot, account, database.keys().usage_item(&account, "budget", &[]))
    }

    fn from_old(database: &Database, (_, account): Self::Key, old: RemoteUsage) -> Result<Self, StoreError> {
        let item = old.item.0;
        let sealed = reencrypt(
            database,
            old.sealed,
            place(&REMOTE_USAGE, &[&account, &item]),
            place(&STORAGE_BUDGET, &[&account]),
        );
        Ok(Self {
            slot: old.slot,
            account: old.subject,
            // A damaged counter stays unreadable, and so starts again at 0.
            sealed: sealed.unwrap_or_default(),
            version: old.version,
        })
    }

    fn into_old(self, database: &Database) -> Result<RemoteUsage, StoreError> {
        let (slot, account, item) = Self::old_key(database, self.key());
        let sealed = reencrypt(
            database,
            self.sealed,
            place(&STORAGE_BUDGET, &[&account]),
            place(&REMOTE_USAGE, &[&account, &item]),
        )?;
        Ok(RemoteUsage {
            slot: RowSlot(slot),
            subject: KeyedId(account),
            item: KeyedId(item),
            bytes: 0,
            sealed,
            version: self.version,
        })
    }
}

/// A row of `tim_peer`, under a key that no cluster has.
impl Relocated for RoutingTable {
    type Old = Peer;

    fn old_key(_: &Database, key: Self::Key) -> <Peer as Model>::Key {
        key
    }

    fn from_old(database: &Database, (_, id): Self::Key, old: Peer) -> Result<Self, StoreError> {
        let keys = [&id];
        let sealed = reencrypt(
            database,
            old.sealed,
            place(&PEER, &keys),
            place(&ROUTING_TABLE, &keys),
        )?;
        Ok(Self {
            slot: old.slot,
            id: old.peer,
            sealed,
            version: old.version,
        })
    }

    fn into_old(self, database: &Database) -> Result<Peer, StoreError> {
        let id = self.id.0;
        let keys = [&id];
        let sealed = reencrypt(
            database,
            self.sealed,
            place(&ROUTING_TABLE, &keys),
            place(&PEER, &keys),
        )?;
        Ok(Peer {
            slot: self.slot,
            peer: self.id,
            sealed,
            version: self.version,
        })
    }
}
