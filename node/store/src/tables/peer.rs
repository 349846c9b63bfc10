//! Other clusters of the network: their newest records and keys, the addresses that are hosted for each
//! partner, and the directory's peers for the next start.

mod directory;
mod guest;

pub use directory::{DIRECTORY_PEERS_ID, directory_peers, put_directory_peers};
pub use guest::{
    PushDelegation, VapidToken, deleted_guest_id, lowest_key_version, push_delegation, push_delegation_id,
    put_push_delegation, raise_lowest_key_version,
};

use serde::Serialize;
use std::collections::BTreeSet;
use tim_core::id::Epoch;
use tim_core::placement;
use tim_federation::{Address, ClusterId, ClusterRecord, KeyCertificate, Signed};

use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::contents::Fields;
use crate::sql::entity::{self, PEER};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::seal::Place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// This cluster's row for another cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Peer {
    /// Its newest record.
    pub record: Option<Signed<ClusterRecord>>,
    /// Whether it hosts a contact of a local address, and therefore has a quota of its own.
    pub is_known: bool,
    /// The newest certificate of its signing key, which pins its root key.
    pub key: Option<KeyCertificate>,
}

/// The stored record, [`Peer::is_known`] and the stored certificate. A row without a certificate has only the
/// first two.
type Contents = (Option<Vec<u8>>, bool, Option<Vec<u8>>);

type Decode<T> = fn(Fields<'_>) -> postcard::Result<T>;

fn decode_peer(mut fields: Fields<'_>) -> postcard::Result<Contents> {
    Ok((fields.required()?, fields.required()?, fields.added()?))
}

fn decode_guests(mut fields: Fields<'_>) -> postcard::Result<BTreeSet<Address>> {
    fields.required()
}

fn place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &PEER,
        column: "sealed",
        keys,
    }
}

/// Returns a cluster's row, or the default.
pub async fn find(database: &Database, epoch: Epoch, cluster: &ClusterId) -> Result<Peer, StoreError> {
    peer_of(
        database,
        cluster,
        read_peer_row(database, epoch, &cluster.0, decode_peer).await?,
    )
}

/// Merges the newer record of a cluster's identity key, and whether it is known. The certificate stays.
/// Returns the result. Safe to repeat.
pub async fn merge(
    database: &Database,
    epoch: Epoch,
    cluster: &ClusterId,
    learnt: &Peer,
) -> Result<Peer, StoreError> {
    let merge = |row: &mut Peer| {
        if let Some(new) = &learnt.record
            && new.replaces(row.record.as_ref(), *cluster)
        {
            row.record = Some(new.clone());
        }
        row.is_known |= learnt.is_known;
    };
    change(database, epoch, cluster, &merge).await
}

/// Changes a cluster's row under its lock, and returns the result. `change` may run several times.
pub async fn change(
    database: &Database,
    epoch: Epoch,
    cluster: &ClusterId,
    change: &(dyn Fn(&mut Peer) + Send + Sync),
) -> Result<Peer, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            let id = &cluster.0;
            let lock = transaction.row_lock();
            transaction.admit_one(id, epoch, Access::Write).await?;
            let (contents, version) = peer_row(transaction, id, lock, decode_peer).await?;
            let before = peer_of(database, cluster, contents)?;
            let mut after = before.clone();
            change(&mut after);
            if after != before {
                let first = (after.record.as_ref().map(Signed::to_stored), after.is_known);
                match after.key.as_ref().map(|key| key.record().to_stored()) {
                    None => write_peer_row(transaction, id, &first, version).await?,
                    key => write_peer_row(transaction, id, &(first, key), version).await?,
                }
            }
            Ok(after)
        })
        .await
}

/// Returns the ID that places the row with a partner's guests.
#[must_use]
pub fn guests_id(partner: &ClusterId) -> Vec<u8> {
    [b"guests of ".as_slice(), &partner.0].concat()
}

/// Returns how many addresses use a partner's quota. `epoch` is that of [`guests_id`].
pub async fn count_guests(
    database: &Database,
    epoch: Epoch,
    partner: &ClusterId,
) -> Result<usize, StoreError> {
    Ok(read_peer_row(database, epoch, &guests_id(partner), decode_guests)
        .await?
        .len())
}

/// Adds an address to a partner's guests, unless it has `limit` others. Returns whether the address is among
/// them. Safe to repeat.
pub async fn add_guest(
    database: &Database,
    epoch: Epoch,
    partner: &ClusterId,
    address: Address,
    limit: usize,
) -> Result<bool, StoreError> {
    let add = |guests: &mut BTreeSet<Address>| guests.len() < limit && guests.insert(address);
    Ok(change_guests(database, epoch, partner, &add)
        .await?
        .contains(&address))
}

/// Returns an address's place in a partner's quota. Safe to repeat.
pub async fn remove_guest(
    database: &Database,
    epoch: Epoch,
    partner: &ClusterId,
    address: Address,
) -> Result<(), StoreError> {
    let remove = |guests: &mut BTreeSet<Address>| guests.remove(&address);
    change_guests(database, epoch, partner, &remove).await.map(drop)
}

/// `change` returns whether it has changed the set.
async fn change_guests(
    database: &Database,
    epoch: Epoch,
    partner: &ClusterId,
    change: &(dyn Fn(&mut BTreeSet<Address>) -> bool + Send + Sync),
) -> Result<BTreeSet<Address>, StoreError> {
    let id = &guests_id(partner);
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_one(id, epoch, Access::Write).await?;
            let (mut guests, version) =
                peer_row(transaction, id, transaction.row_lock(), decode_guests).await?;
            if change(&mut guests) {
                write_peer_row(transaction, id, &guests, version).await?;
            }
            Ok(guests)
        })
        .await
}

async fn read_peer_row<T>(
    database: &Database,
    epoch: Epoch,
    id: &[u8],
    decode: Decode<T>,
) -> Result<T, StoreError>
where
    T: Default + Send + 'static,
{
    database
        .read(async |transaction| {
            transaction.admit_one(id, epoch, Access::Read).await?;
            let (contents, _) = peer_row(transaction, id, "", decode).await?;
            Ok(contents)
        })
        .await
}

fn peer_of(
    database: &Database,
    cluster: &ClusterId,
    (record, is_known, key): Contents,
) -> Result<Peer, StoreError> {
    let record = record.as_deref().map(Signed::from_stored).transpose();
    let record = record.map_err(|_| database.undecodable(&PEER))?;
    let key = key.map(|key| KeyCertificate::of(*cluster, Signed::from_stored(&key)?));
    let key = key.transpose().map_err(|_| database.undecodable(&PEER))?;
    Ok(Peer {
        record,
        is_known,
        key,
    })
}

/// Returns a row's contents and version, or the default and 0.
async fn peer_row<T: Default>(
    transaction: &Transaction,
    id: &[u8],
    lock: &str,
    decode: Decode<T>,
) -> Result<(T, i64), StoreError> {
    let database = &transaction.database;
    let key = database.keys().peer_cluster(id);
    let row: Option<entity::Peer> = transaction.find_with((placement::slot(id), key), lock).await?;
    let Some(row) = row else {
        return Ok((T::default(), 0));
    };
    let plain = database.open_sealed(place(&[&key]), row.sealed)?;
    let contents = decode(Fields(&plain)).map_err(|_| database.undecodable(&PEER))?;
    Ok((contents, row.version))
}

async fn write_peer_row(
    transaction: &mut Transaction,
    id: &[u8],
    contents: &(impl Serialize + Sync),
    previous: i64,
) -> Result<(), StoreError> {
    let key = transaction.database.keys().peer_cluster(id);
    let row = entity::Peer {
        slot: RowSlot(placement::slot(id)),
        peer: KeyedId(key),
        sealed: transaction.database.encrypt(place(&[&key]), contents)?,
        version: previous + 1,
    };
    match previous {
        0 => transaction.insert_new(vec![row]).await,
        _ => transaction.upsert(vec![row]).await,
    }
}
