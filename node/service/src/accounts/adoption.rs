//! Hands a self-registered account to the backend, at its explicit request.

use super::{Accounts, stamps, traces};
use crate::error::Error;
use crate::withdrawal;
use tim_catalogue::administration::ADOPTION_UNAVAILABLE;
use tim_core::border::account::{CredentialChange, Provenance};
use tim_core::device::sign_on::{Link, Origin};
use tim_core::id::AccountId;
use tim_node_runtime::clock;
use tim_store::Account;
use tim_wire::ErrorCode;

/// How a declaration takes over an account that someone else may have created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Adoption {
    /// Its creator loses every way to log in, and its settings are removed.
    RevokeAccess,
    /// The backend has verified that its creator is the backend's user.
    KeepAccess,
}

/// Returns whether someone other than an administrator may have chosen the account's name and password.
pub(super) fn is_adoptable(account: &Account) -> bool {
    match account.provenance {
        Provenance::Registration => true,
        Provenance::Unknown => super::unconfirmed::has_password(account),
        Provenance::Import | Provenance::Issuer | Provenance::Administrator | Provenance::Adopted => false,
    }
}

impl Accounts {
    /// Adopts an account. The write that marks it also removes its password, so a repeat changes nothing.
    #[crate::boxed]
    pub(super) async fn adopt(&self, found: &Account, adoption: Adoption) -> Result<(), Error> {
        let id = &found.id;
        let is_registered = found.provenance == Provenance::Registration;
        let databases = &self.runtime.databases;
        if databases.store().features().level() < Provenance::LEVEL {
            let detail = "adoption needs feature level 8";
            return Err(Error::refused(
                ErrorCode::Interface,
                &ADOPTION_UNAVAILABLE,
                detail,
            ));
        }
        let revokes = adoption == Adoption::RevokeAccess;
        let is_own = |link: &Link| link.origin == Origin::User;
        if revokes {
            stamps::require_authentication(&self.runtime, id).await?;
            // The removal then also outranks the resets that have not arrived yet.
            _ = self.replication.refresh(id).await;
            if is_registered {
                self.lock_out_creator(id).await?;
            }
            // Before the mark, so that a repeat after a failure does not skip them.
            self.links.unlink_where(id, &is_own).await?;
            withdrawal::withdraw_all_by(&self.runtime, id).await?;
            traces::remove(&self.profiles, id, is_registered).await?;
            // Not after the mark, from which on the backend's messages arrive.
            if is_registered {
                traces::clear_history(&self.runtime, id).await?;
            }
        }
        let adopt = |account: &mut Account| {
            if !is_adoptable(account) {
                return false;
            }
            account.provenance = Provenance::Adopted;
            if revokes {
                // A locked hash would be unlocked by `accounts.jwt.keep_passwords`.
                account.password_hash.clear();
                account.revoke_access(clock::wall_ms());
            }
            true
        };
        databases
            .change_account_as(id, CredentialChange::Reset, &adopt)
            .await?;
        if revokes {
            self.endings.log_out(id, None).await;
            // A session may have added more before it ended.
            self.links.unlink_where(id, &is_own).await?;
            traces::remove(&self.profiles, id, is_registered).await?;
            self.jwt_logins.revocation.settle(id).await;
        }
        self.unconfirmed_changed.notify_one();
        Ok(())
    }

    /// Ends the creator's access before the slower removal of its rooms. The account stays adoptable, so a
    /// repeat continues after a failure. An older account would not, and its removal is short.
    #[crate::boxed]
    async fn lock_out_creator(&self, id: &AccountId) -> Result<(), Error> {
        let remove_password = |account: &mut Account| {
            let is_registered = account.provenance == Provenance::Registration;
            if is_registered {
                account.password_hash.clear();
                account.revoke_access(clock::wall_ms());
            }
            is_registered
        };
        self.runtime
            .databases
            .change_account_as(id, CredentialChange::Reset, &remove_password)
            .await?;
        self.endings.log_out(id, None).await;
        Ok(())
    }
}
