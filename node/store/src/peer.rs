//! Other clusters of the network: their newest records, and the directory's peers for the next start.

use serde::Serialize;
use serde::de::DeserializeOwned;
use tim_core::id::Epoch;
use tim_core::placement;
use tim_federation::{ClusterId, ClusterRecord, Signed};

use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::schema::PEER;
use crate::seal::Place;
use crate::statement::Cell;
use crate::store::Database;
use crate::transaction::{Transaction, summary};

/// The ID that places the row with the directory's peers. No cluster has an ID of this length.
pub const DIRECTORY_PEERS_ID: &[u8] = b"directory peers";

/// What this cluster knows about another.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Peer {
    /// Its newest record.
    pub record: Option<Signed<ClusterRecord>>,
    /// Whether it hosts a contact of a local address, and therefore has a quota of its own.
    pub is_known: bool,
}

/// The stored record and [`Peer::is_known`].
type Contents = (Option<Vec<u8>>, bool);

fn place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &PEER,
        column: "sealed",
        keys,
    }
}

impl Database {
    /// Returns a cluster's row, or the default.
    ///
    /// # Errors
    /// [`StoreError::FenceRefused`], or any of the database.
    pub async fn peer(&self, epoch: Epoch, cluster: &ClusterId) -> Result<Peer, StoreError> {
        self.peer_of(self.read_peer_row(epoch, &cluster.0).await?)
    }

    /// Merges what was learnt about a cluster: the newer record wins, and a known cluster stays known. Returns the result.
    ///
    /// # Errors
    /// [`StoreError::FenceRefused`], or any of the database. Safe to repeat.
    pub async fn merge_peer(
        &self,
        epoch: Epoch,
        cluster: &ClusterId,
        learnt: &Peer,
    ) -> Result<Peer, StoreError> {
        self.transact(Access::Write, &move |mut transaction| {
            Box::pin(async move {
                transaction.admit_one(&cluster.0, epoch, Access::Write).await?;
                let (contents, version) = transaction.peer_row(&cluster.0, transaction.row_lock()).await?;
                let before = self.peer_of(contents)?;
                let newer = learnt.record.as_ref();
                let newer =
                    newer.filter(|new| new.cluster == *cluster && new.supersedes(before.record.as_ref()));
                let after = Peer {
                    record: newer.or(before.record.as_ref()).cloned(),
                    is_known: before.is_known || learnt.is_known,
                };
                if after != before {
                    let contents: Contents = (after.record.as_ref().map(Signed::to_stored), after.is_known);
                    transaction.write_peer_row(&cluster.0, &contents, version).await?;
                }
                Ok((transaction, after))
            })
        })
        .await
    }

    /// Returns the addresses of the directory's peers. `epoch` is that of [`DIRECTORY_PEERS_ID`].
    ///
    /// # Errors
    /// [`StoreError::FenceRefused`], or any of the database.
    pub async fn directory_peers(&self, epoch: Epoch) -> Result<Vec<String>, StoreError> {
        self.read_peer_row(epoch, DIRECTORY_PEERS_ID).await
    }

    /// Replaces the addresses of the directory's peers.
    ///
    /// # Errors
    /// [`StoreError::FenceRefused`], or any of the database. Safe to repeat.
    pub async fn put_directory_peers(&self, epoch: Epoch, peers: &[String]) -> Result<(), StoreError> {
        self.transact(Access::Write, &move |mut transaction| {
            Box::pin(async move {
                let id = DIRECTORY_PEERS_ID;
                transaction.admit_one(id, epoch, Access::Write).await?;
                let (before, version): (Vec<String>, _) =
                    transaction.peer_row(id, transaction.row_lock()).await?;
                if before != peers {
                    transaction.write_peer_row(id, &peers, version).await?;
                }
                Ok((transaction, ()))
            })
        })
        .await
    }

    async fn read_peer_row<T>(&self, epoch: Epoch, id: &[u8]) -> Result<T, StoreError>
    where
        T: DeserializeOwned + Default + Send + 'static,
    {
        self.transact(Access::Read, &move |mut transaction| {
            Box::pin(async move {
                transaction.admit_one(id, epoch, Access::Read).await?;
                let (contents, _) = transaction.peer_row::<T>(id, "").await?;
                Ok((transaction, contents))
            })
        })
        .await
    }

    fn peer_of(&self, (record, is_known): Contents) -> Result<Peer, StoreError> {
        let record = record.as_deref().map(Signed::from_stored).transpose();
        let record = record.map_err(|_| self.undecodable(&PEER))?;
        Ok(Peer { record, is_known })
    }
}

impl Transaction {
    /// Returns a row's contents and version, or the default and 0.
    async fn peer_row<T: DeserializeOwned + Default>(
        &self,
        id: &[u8],
        lock: &str,
    ) -> Result<(T, i64), StoreError> {
        let key = self.database.keys().peer_cluster(id);
        let text = format!("SELECT sealed, version FROM tim_peer WHERE slot = ? AND peer = ?{lock}");
        let values = vec![(placement::slot(id).0 as i32).into(), key.to_vec().into()];
        let rows = self.rows(summary("SELECT", PEER.name), &text, values).await?;
        let Some(row) = rows.first() else {
            return Ok((T::default(), 0));
        };
        let error = |error| self.database.error(error);
        let sealed = row.try_get_by_index(0).map_err(error)?;
        let contents = self.database.decrypt(place(&[&key]), sealed)?;
        Ok((contents, row.try_get_by_index(1).map_err(error)?))
    }

    async fn write_peer_row(
        &mut self,
        id: &[u8],
        contents: &(impl Serialize + Sync),
        previous: i64,
    ) -> Result<(), StoreError> {
        let key = self.database.keys().peer_cluster(id);
        let row = vec![
            Cell::Number(i64::from(placement::slot(id).0)),
            Cell::bytes(&key),
            Cell::Bytes(self.database.encrypt(place(&[&key]), contents)?),
            Cell::Number(previous + 1),
        ];
        match previous {
            0 => self.insert_new(&PEER, vec![row]).await,
            _ => self.upsert(&PEER, vec![row]).await,
        }
    }
}
