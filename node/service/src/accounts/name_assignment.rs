//! Gives an account to another login name, at an administrator's request.

use super::{Accounts, LoginName};
use crate::error::Error;
use tim_core::border::account::NameBinding;
use tim_core::device::sign_on::Link;
use tim_node_runtime::clock;
use tim_store::Account;

impl Accounts {
    /// Binds an account to a name and its domain. If it was bound to another, its sessions, login tokens and
    /// links are revoked.
    #[crate::boxed]
    pub async fn assign_name(&self, name: &LoginName) -> Result<(), Error> {
        let before = self
            .replication
            .find(&name.id)
            .await?
            .ok_or(Error::NoSuchAccount)?;
        let Some(digest) = name.digest else {
            return Ok(());
        };
        if !name.matches(&before) {
            self.links.unlink_where(&name.id, &|_: &Link| true).await?;
        }
        let assign = |account: &mut Account| {
            if !name.matches(account) {
                account.revoke_access(clock::wall_ms());
            }
            account.name = Some(NameBinding::assigned(account.name, digest, clock::wall_ms()));
            name.record_domain(account);
            true
        };
        let after = self.runtime.databases.change_account(&name.id, &assign).await?;
        if after.ok_or(Error::NoSuchAccount)?.security_stamp() != before.security_stamp() {
            self.endings.log_out(&name.id, None).await;
        }
        if !name.has_domain_of(&before) {
            self.runtime.tenant_changed(&name.id);
        }
        Ok(())
    }
}
