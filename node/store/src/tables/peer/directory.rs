//! The routing table of the federation's directory, which is saved for the next start.

use tim_core::id::{Epoch, Slot};
use tim_core::placement;

use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{ROUTING_TABLE, RoutingTable};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::seal::place;
use crate::sql::store::Database;
use crate::tables::relocated;

/// The ID that places the row with the directory's peers. No cluster has an ID of this length.
pub const DIRECTORY_PEERS_ID: &[u8] = b"directory peers";

fn row_key(database: &Database) -> (Slot, RowKey) {
    let key = database.keys().peer_cluster(DIRECTORY_PEERS_ID);
    (placement::slot(DIRECTORY_PEERS_ID), key)
}

fn addresses_of(database: &Database, row: Option<RoutingTable>) -> Result<Vec<String>, StoreError> {
    let Some(row) = row else {
        return Ok(Vec::new());
    };
    database.decrypt(place(&ROUTING_TABLE, &[&row.id.0]), row.sealed)
}

/// Returns the addresses of the directory's peers. `epoch` is that of [`DIRECTORY_PEERS_ID`].
pub async fn directory_peers(database: &Database, epoch: Epoch) -> Result<Vec<String>, StoreError> {
    let key = row_key(database);
    database
        .read(async |transaction| {
            transaction
                .admit_one(DIRECTORY_PEERS_ID, epoch, Access::Read)
                .await?;
            let row = relocated::find::<RoutingTable>(transaction, key).await?;
            addresses_of(database, row)
        })
        .await
}

/// Replaces the addresses of the directory's peers. Safe to repeat.
pub async fn put_directory_peers(
    database: &Database,
    epoch: Epoch,
    peers: &[String],
) -> Result<(), StoreError> {
    let (slot, key) = row_key(database);
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(DIRECTORY_PEERS_ID, epoch, Access::Write)
                .await?;
            let (row, location) = relocated::lock::<RoutingTable>(transaction, (slot, key)).await?;
            let version = row.as_ref().map_or(0, |row| row.version);
            if addresses_of(database, row)? == peers {
                return Ok(());
            }
            let sealed = database.encrypt(place(&ROUTING_TABLE, &[&key]), &peers)?;
            let row = RoutingTable {
                slot: RowSlot(slot),
                id: KeyedId(key),
                sealed,
                version,
            };
            relocated::update(transaction, slot, location, row).await
        })
        .await
}
