//! An account's security stamp, whose rise revokes everything that was granted under a lower one.

use crate::error::Error;
use std::collections::BTreeSet;
use tim_catalogue::Report;
use tim_core::device::DeviceList;
use tim_core::device::sign_on::SignOns;
use tim_core::feature::FeatureLevel;
use tim_core::id::{AccountId, DeviceClass};
use tim_node_runtime::{Runtime, clock};
use tim_store::{Account, SecurityStamp};

/// The level from which a withdrawal also revokes the tokens without a time, and those that are ahead.
pub(super) const UNDATED_LEVEL: FeatureLevel = FeatureLevel(8);

/// Returns an account's stamp, or `None` if the account does not exist.
pub(super) async fn current_stamp(
    runtime: &Runtime,
    account: &AccountId,
) -> Result<Option<SecurityStamp>, Error> {
    let stamps = runtime
        .databases
        .security_stamps(std::slice::from_ref(account))
        .await;
    Ok(stamps?.pop().flatten())
}

/// Records a withdrawal, which makes the account's earlier authentications at a provider or issuer worthless.
pub(super) fn record_withdrawal(runtime: &Runtime, sign_ons: &mut SignOns, now_ms: i64) {
    sign_ons.require_authentication(now_ms);
    if runtime.databases.store().features().level() >= UNDATED_LEVEL {
        sign_ons.revoke_undated();
        sign_ons.revoke_ahead();
    }
}

/// Makes an account's earlier authentications at a provider or issuer worthless. It precedes the rise of the
/// stamp, so that a concurrent sign-on is either refused or revoked.
#[crate::boxed]
pub(super) async fn require_authentication(runtime: &Runtime, account: &AccountId) -> Result<(), Report> {
    if runtime.config.revokes_authentications() {
        let require = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| {
            record_withdrawal(runtime, &mut list.sign_ons, clock::wall_ms());
        };
        runtime.databases.change_devices(account, &require).await?;
    }
    Ok(())
}

/// Stores the time of a withdrawal in another cluster, even if this one has no issuer yet.
#[crate::boxed]
pub(crate) async fn store_withdrawal(
    runtime: &Runtime,
    account: &AccountId,
    time_ms: i64,
) -> Result<(), Report> {
    let require = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| {
        // A repeated import must not revoke the tokens that have logged in since.
        if time_ms > list.sign_ons.not_before_ms {
            record_withdrawal(runtime, &mut list.sign_ons, time_ms);
        }
    };
    runtime.databases.change_devices(account, &require).await?;
    Ok(())
}

/// Revokes everything granted to an account so far, without notifying other nodes.
pub(super) async fn raise_stamp(runtime: &Runtime, account: &AccountId) -> Result<(), Report> {
    require_authentication(runtime, account).await?;
    let revoke = |account: &mut Account| {
        account.revoke_access(clock::wall_ms());
        true
    };
    runtime.databases.change_account(account, &revoke).await?;
    Ok(())
}
