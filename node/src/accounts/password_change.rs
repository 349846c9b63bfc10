//! Another password, by whom it belongs to or by an administrator.

use super::passwords::Stored;
use super::{Accounts, Asker, CREDENTIAL_BYTES_MAX, imported, parameters};
use crate::commands::Refusal;
use crate::node::Node;
use tim_core::id::AccountId;
use tim_store::Account;

/// Another password, asked for by whom knows the present one.
#[derive(Debug)]
pub(crate) struct Change<'a> {
    pub(crate) account: &'a AccountId,
    /// The domain that the account logs in with: part of what other engines have hashed.
    pub(crate) domain: &'a str,
    pub(crate) old: String,
    pub(crate) new: String,
}

/// How the change of a password ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PasswordChange {
    /// It counts from now on, on every node.
    Changed,
    /// The old one is not what it was said to be, or not any more.
    WrongPassword,
}

impl Accounts {
    /// The password of an account from now on, whatever it was; whether there is such an account.
    pub(crate) async fn set_password(
        &self,
        node: &Node,
        account: &AccountId,
        new: String,
    ) -> Result<bool, Refusal> {
        self.users.refuse_changes()?;
        if new.is_empty() || new.len() > CREDENTIAL_BYTES_MAX {
            return Err(parameters(&format!(
                "auth.pwd: {} bytes; must be 1 to {CREDENTIAL_BYTES_MAX}",
                new.len()
            )));
        }
        let fresh = self.workers.hash(Asker::Administrator, new).await?;
        let change = |account: &mut Account| {
            account.password_hash.clone_from(&fresh);
            true
        };
        let changed = node.databases.change_account(account, &change).await;
        Ok(changed.map_err(|report| Refusal::database(&report))?.is_some())
    }

    /// Changes a password for whom knows the present one. Credentials that were verified under the old one are
    /// forgotten by that: they are kept together with the stored form that they fitted. Wrong ones are guesses, as at a
    /// login.
    pub(crate) async fn change_password(
        &self,
        node: &Node,
        asker: Asker,
        change: Change<'_>,
    ) -> Result<PasswordChange, Refusal> {
        let Change {
            account,
            domain,
            old,
            new,
        } = change;
        self.users.refuse_changes()?;
        if new.is_empty() || new.len() > CREDENTIAL_BYTES_MAX {
            return Err(parameters(&format!(
                "request.reqStr2: {} bytes; a password must be 1 to {CREDENTIAL_BYTES_MAX}",
                new.len()
            )));
        }
        if old.len() > CREDENTIAL_BYTES_MAX {
            return Ok(PasswordChange::WrongPassword);
        }
        self.may_guess(node, asker)?;
        let found = node.databases.find_account(account).await;
        let found = found.map_err(|report| Refusal::database(&report))?;
        let Some(stored) = found.map(|account| account.password_hash) else {
            return Ok(PasswordChange::WrongPassword);
        };
        let present = Stored::of(stored.clone(), || {
            imported::before_password(node, account, domain, &stored)
        });
        if !self.workers.verify(asker, old, Some(present)).await? {
            self.guessed_wrong(node, asker);
            return Ok(PasswordChange::WrongPassword);
        }
        let fresh = self.workers.hash(asker, new).await?;
        let change = |account: &mut Account| {
            // Of two changes that began with one password, one counts.
            let present = account.password_hash == stored;
            if present {
                account.password_hash.clone_from(&fresh);
            }
            present
        };
        let changed = node.databases.change_account(account, &change).await;
        let changed = changed.map_err(|report| Refusal::database(&report))?;
        Ok(match changed {
            Some(account) if account.password_hash == fresh => PasswordChange::Changed,
            _ => PasswordChange::WrongPassword,
        })
    }
}
