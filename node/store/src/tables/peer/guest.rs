//! What a standby keeps about a guest outside the guest's own rows.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tim_core::id::Epoch;
use tim_core::push::Provider;
use tim_federation::{Address, ClusterId};

use super::{peer_row, read_peer_row, write_peer_row};
use crate::sql::contents::Fields;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::Database;

/// What a guest's home has supplied for push notifications. The fields are fixed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushDelegation {
    /// The providers through which the home wakes the guest's devices while it is up.
    pub providers: Vec<Provider>,
    /// The home's public VAPID key. Empty if it has none.
    pub vapid_key: String,
    pub tokens: Vec<VapidToken>,
}

/// A Web Push credential that a guest's home has signed in advance.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VapidToken {
    /// The push service.
    pub origin: String,
    /// In Unix seconds.
    pub expires_at: i64,
    pub jwt: String,
}

/// Omits the credential.
impl std::fmt::Debug for VapidToken {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "VapidToken({})", self.expires_at)
    }
}

/// Returns the ID that places the row of a guest whose owner `home` has deleted. The row outlasts the guest.
#[must_use]
pub fn deleted_guest_id(home: &ClusterId, address: &Address) -> Vec<u8> {
    [b"deleted guest ".as_slice(), &home.0, &address.0].concat()
}

/// Returns the ID that places the row with a guest's [`PushDelegation`].
#[must_use]
pub fn push_delegation_id(address: &Address) -> Vec<u8> {
    [b"push of guest ".as_slice(), &address.0].concat()
}

/// Returns the lowest version of a credential key with which `home` may make the address a guest again, or 0.
/// `epoch` is that of [`deleted_guest_id`].
pub async fn lowest_key_version(
    database: &Database,
    epoch: Epoch,
    home: &ClusterId,
    address: &Address,
) -> Result<i64, StoreError> {
    read_peer_row(database, epoch, &deleted_guest_id(home, address), decode_field).await
}

/// Raises [`lowest_key_version`]. Safe to repeat.
pub async fn raise_lowest_key_version(
    database: &Database,
    epoch: Epoch,
    home: &ClusterId,
    address: &Address,
    version: i64,
) -> Result<(), StoreError> {
    let id = deleted_guest_id(home, address);
    change_guest_row(database, epoch, &id, &|stored: &i64| version.max(*stored)).await
}

/// Returns a guest's delegation, or the default. `epoch` is that of [`push_delegation_id`].
pub async fn push_delegation(
    database: &Database,
    epoch: Epoch,
    address: &Address,
) -> Result<PushDelegation, StoreError> {
    read_peer_row(database, epoch, &push_delegation_id(address), decode_field).await
}

/// Replaces a guest's delegation. Safe to repeat.
pub async fn put_push_delegation(
    database: &Database,
    epoch: Epoch,
    address: &Address,
    delegation: &PushDelegation,
) -> Result<(), StoreError> {
    let replace = |_: &PushDelegation| delegation.clone();
    change_guest_row(database, epoch, &push_delegation_id(address), &replace).await
}

fn decode_field<T: DeserializeOwned>(mut fields: Fields<'_>) -> postcard::Result<T> {
    fields.required()
}

async fn change_guest_row<T>(
    database: &Database,
    epoch: Epoch,
    id: &[u8],
    change: &(dyn Fn(&T) -> T + Send + Sync),
) -> Result<(), StoreError>
where
    T: Default + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_one(id, epoch, Access::Write).await?;
            let (before, version) = peer_row(transaction, id, transaction.row_lock(), decode_field).await?;
            let after = change(&before);
            if after != before {
                write_peer_row(transaction, id, &after, version).await?;
            }
            Ok(())
        })
        .await
}
