//! Ties the sessions of a hosted address to the local account that owns it.

use crate::error::{Error, NetworkError};
use tim_catalogue::Report;
use tim_core::id::AccountId;
use tim_federation::Address;
use tim_node_runtime::{Runtime, clock};
use tim_store::{Guest, Host};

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

/// Returns the session limit of a guest's home, or 0 for any other account. A local account costs no query.
#[crate::boxed]
pub(super) async fn sessions_max(runtime: &Runtime, account: &AccountId) -> Result<u8, Report> {
    let Some(address) = Address::of(account).filter(|_| is_address(runtime, account)) else {
        return Ok(0);
    };
    let host = runtime.databases.host(&address).await?;
    let guest = host.as_ref().and_then(Host::guest);
    Ok(guest.map_or(0, |guest| guest.confirmation.sessions_max))
}

/// Whether an address may have sessions here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OwnerState {
    Valid,
    /// A guest's home has not confirmed it in time.
    Unconfirmed,
    /// The owner is deleted or blocked. For a guest, the host that has issued the credentials has left its
    /// record.
    Invalid,
}

/// Returns whether a guest's home has been out of contact for longer than it allows.
pub(super) fn is_overdue(guest: &Guest) -> bool {
    let deadline_ms = guest.confirmation.deadline_ms;
    deadline_ms.is_some_and(|deadline_ms| deadline_ms <= clock::wall_ms())
}

#[crate::boxed]
pub(super) async fn owner_state(runtime: &Runtime, account: &AccountId) -> Result<OwnerState, Report> {
    let databases = &runtime.databases;
    let Some(address) = Address::of(account) else {
        return Ok(OwnerState::Invalid);
    };
    let Some(host) = databases.host(&address).await? else {
        return Ok(OwnerState::Invalid);
    };
    if let Some(owner) = host.account() {
        let is_valid =
            databases.find_account(owner).await?.is_some() && databases.blocked_until(owner).await?.is_none();
        return Ok(if is_valid {
            OwnerState::Valid
        } else {
            OwnerState::Invalid
        });
    }
    let guest = host
        .guest()
        .filter(|guest| host.record.hosts.contains(&guest.issuer));
    Ok(match guest {
        Some(_) if host.is_retired() => OwnerState::Invalid,
        Some(guest) if is_overdue(guest) => OwnerState::Unconfirmed,
        Some(_) => OwnerState::Valid,
        None => OwnerState::Invalid,
    })
}

pub(super) async fn has_valid_owner(runtime: &Runtime, account: &AccountId) -> Result<bool, Report> {
    Ok(owner_state(runtime, account).await? == OwnerState::Valid)
}
