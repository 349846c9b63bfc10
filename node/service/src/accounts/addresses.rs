//! Ties the sessions of a hosted address to the local account that owns it.

use crate::error::{Error, NetworkError};
use tim_catalogue::Report;
use tim_core::id::AccountId;
use tim_federation::Address;
use tim_node_runtime::Runtime;

/// Returns whether an account is an address. Without federation none is.
pub(super) fn is_address(runtime: &Runtime, account: &AccountId) -> bool {
    runtime.ids.is_address(account.as_str())
}

/// Fails if an account is an address. `operation` is a noun phrase.
pub(super) fn refuse_address(
    runtime: &Runtime,
    account: &AccountId,
    operation: &'static str,
) -> Result<(), Error> {
    if is_address(runtime, account) {
        Err(NetworkError::Unsupported(operation).into())
    } else {
        Ok(())
    }
}

/// Returns whether an address may have sessions here: its owner exists and is not blocked. For a guest,
/// the host that has issued the credentials must still be in its record.
#[crate::boxed]
pub(super) async fn has_valid_owner(runtime: &Runtime, account: &AccountId) -> Result<bool, Report> {
    let databases = &runtime.databases;
    let Some(address) = Address::of(account) else {
        return Ok(false);
    };
    let Some(host) = databases.host(&address).await? else {
        return Ok(false);
    };
    let Some(owner) = host.account() else {
        return Ok(host
            .guest()
            .is_some_and(|guest| host.record.hosts.contains(&guest.issuer)));
    };
    Ok(databases.find_account(owner).await?.is_some() && databases.blocked_until(owner).await?.is_none())
}
