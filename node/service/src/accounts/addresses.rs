//! Ties the sessions of a hosted address to the local account that owns it.

use super::{Accounts, online, revocation};
use crate::error::{Error, NetworkError};
use tim_catalogue::Report;
use tim_core::id::AccountId;
use tim_federation::Address;

impl Accounts {
    /// Returns whether an account is an address. Without federation none is.
    pub fn is_address(&self, account: &AccountId) -> bool {
        self.runtime.ids.is_address(account.as_str())
    }

    /// Fails if an account is an address. `operation` is a noun phrase.
    pub fn refuse_address(&self, account: &AccountId, operation: &'static str) -> Result<(), Error> {
        if self.is_address(account) {
            Err(NetworkError::Unsupported(operation).into())
        } else {
            Ok(())
        }
    }

    /// Returns whether an address may have sessions here: its owner exists and is not blocked. For a guest,
    /// the host that has issued the credentials must still be in its record.
    #[crate::boxed]
    pub(super) async fn has_valid_owner(&self, account: &AccountId) -> Result<bool, Report> {
        let databases = &self.runtime.databases;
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

    /// Revokes the sessions and login tokens of the address that an account owns, if it owns one.
    pub(super) async fn revoke_address(&self, owner: &AccountId) {
        if !self.runtime.ids.has_addresses() || self.is_address(owner) {
            return;
        }
        let revoked = async {
            let Some(host) = self.runtime.databases.owned_host(owner).await? else {
                return Ok(());
            };
            let address = host.record.address.account();
            let raised = revocation::raise_stamp(&self.runtime, &address).await;
            online::end_sessions(self, &address, None).await;
            raised
        };
        if let Err(report) = Box::pin(revoked).await {
            tracing::warn!(%report, "cannot revoke the sessions of an account's address; log the account out again");
        }
    }
}
