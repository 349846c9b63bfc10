//! Password changes by the user, and resets by an administrator. The same write revokes the account's
//! sessions and login tokens.

use super::features::replicates;
use super::input::{CREDENTIAL_BYTES_MAX, check_new_password, parameters};
use super::passwords::{Stored, flags};
use super::requester::Secret;
use super::{Accounts, Requester, imported, stamps};
use crate::error::Error;
use crate::withdrawal;
use tim_core::border::account::{CredentialChange, DUPLICATE_BLOCKED_UNTIL_MS};
use tim_core::feature::FeatureLevel;
use tim_core::id::{AccountId, SessionId};
use tim_core::push::Registration;
use tim_node_runtime::clock;
use tim_store::Account;
use tim_store::push::DeviceId;

const TEMPORARY_CHARACTERS_MIN: usize = 8;
/// The level from which a temporary password is stored with its expiry.
const EXPIRY_LEVEL: FeatureLevel = FeatureLevel(8);

/// A user's request to change the password.
#[derive(Debug)]
pub struct Change<'a> {
    pub account: &'a AccountId,
    /// The session that requests the change, which stays open.
    pub session: Option<SessionId>,
    /// The account's login domain, which is part of upstream tim's hashes.
    pub domain: &'a str,
    pub old: String,
    pub new: String,
}

/// The result of a password change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PasswordChange {
    /// The new password applies on every node.
    Changed,
    /// The old password is wrong, or was changed concurrently.
    WrongPassword,
}

impl Accounts {
    /// Resets an account's password, and withdraws its invitations. Returns whether the account exists.
    #[crate::boxed]
    pub async fn set_password(&self, account: &AccountId, new: String) -> Result<bool, Error> {
        self.reset_password(account, new, false).await
    }

    /// As [`Self::set_password`], and clients then ask the user to replace the password before it expires.
    #[crate::boxed]
    pub async fn set_temporary_password(&self, account: &AccountId, new: String) -> Result<bool, Error> {
        if new.chars().count() < TEMPORARY_CHARACTERS_MIN {
            return Err(parameters(&format!(
                "password: too short; a temporary one needs at least {TEMPORARY_CHARACTERS_MIN} characters"
            )));
        }
        self.reset_password(account, new, true).await
    }

    #[crate::boxed]
    pub(crate) async fn has_temporary_password(&self, account: &AccountId) -> Result<bool, Error> {
        let found = self.runtime.databases.find_account(account).await?;
        Ok(found.is_some_and(|found| flags::is_temporary(&found.password_hash)))
    }

    #[crate::boxed]
    async fn reset_password(
        &self,
        account: &AccountId,
        new: String,
        is_temporary: bool,
    ) -> Result<bool, Error> {
        self.refuse_address(account, "a password")?;
        self.users.refuse_changes()?;
        check_new_password(&self.runtime.config.accounts.passwords, "auth.pwd", &new)?;
        self.records.refuse_bot(account, "password").await?;
        if replicates(&self.runtime) && self.replication.find(account).await?.is_none() {
            return Ok(false);
        }
        // The reset then also outranks the resets that have not arrived yet.
        _ = self.replication.refresh(account).await;
        let fresh = self.workers.hash(Requester::Administrator, new).await?;
        let mut fresh = self.jwt_logins.approved_by_administrator(account, fresh).await?;
        if is_temporary {
            fresh = flags::temporary(fresh, self.temporary_expiry());
        }
        let exists = replace_hash(self, account, (None, &fresh), None).await?;
        withdrawal::withdraw_all_by(&self.runtime, account).await?;
        Ok(exists)
    }

    /// Returns when a new temporary password expires, in Unix seconds, if every node can read that.
    fn temporary_expiry(&self) -> Option<u64> {
        let lifetime = self.runtime.config.accounts.passwords.temporary_seconds;
        let level = self.runtime.databases.store().features().level();
        (level >= EXPIRY_LEVEL).then(|| (clock::wall_ms() / 1_000).cast_unsigned() + lifetime)
    }

    /// Changes a password after verifying the old one. A wrong one counts as a failed login. Cached
    /// verifications of the old password stop matching, because they include the stored hash.
    #[crate::boxed]
    pub async fn change_password(
        &self,
        requester: Requester,
        change: Change<'_>,
    ) -> Result<PasswordChange, Error> {
        let Change {
            account,
            session,
            domain,
            old,
            new,
        } = change;
        self.refuse_address(account, "a password")?;
        self.users.refuse_changes()?;
        check_new_password(&self.runtime.config.accounts.passwords, "request.reqStr2", &new)?;
        if old.len() > CREDENTIAL_BYTES_MAX {
            return Ok(PasswordChange::WrongPassword);
        }
        self.limits.check_login_limit(requester, Secret::Password)?;
        let refreshed = self.replication.refresh(account).await;
        // Knowing one of the two passwords does not decide whose account it is.
        if self.replication.is_duplicate(account).await? {
            let until_ms = DUPLICATE_BLOCKED_UNTIL_MS;
            return Err(Error::Banned { until_ms });
        }
        let found = self.replication.find(account).await?;
        let Some(stored) = found.map(|account| account.password_hash) else {
            return Ok(PasswordChange::WrongPassword);
        };
        let present = Stored::of(stored.clone(), || {
            imported::before_password(&self.runtime, account, domain, &stored)
        });
        let stays_temporary = old == new && flags::is_temporary(&stored);
        if !self
            .passwords
            .confirm(account, requester, (old, Some(present)))
            .await?
        {
            self.limits.count_failed_login(requester, Secret::Password);
            return refreshed.map(|()| PasswordChange::WrongPassword);
        }
        let mut fresh = flags::replacing(&stored, self.workers.hash(requester, new).await?);
        if stays_temporary {
            fresh = flags::temporary(fresh, flags::expiry(&stored));
        }
        let replaced = replace_hash(self, account, (Some(stored.as_str()), &fresh), session);
        Ok(if replaced.await? {
            PasswordChange::Changed
        } else {
            PasswordChange::WrongPassword
        })
    }
}

/// Stores the `fresh` hash and logs out every session except `kept`. Returns false, and changes nothing, if
/// the account does not exist or no longer has the `expected` hash.
#[crate::boxed]
async fn replace_hash(
    accounts: &Accounts,
    account: &AccountId,
    (expected, fresh): (Option<&str>, &str),
    kept: Option<SessionId>,
) -> Result<bool, Error> {
    let change = |account: &mut Account| {
        let is_expected = expected.is_none_or(|expected| account.password_hash == expected);
        if is_expected {
            fresh.clone_into(&mut account.password_hash);
            account.revoke_access(clock::wall_ms());
        }
        is_expected
    };
    stamps::require_authentication(&accounts.runtime, account).await?;
    let grants = &accounts.grants;
    let registration = own_push_registration(accounts, account, kept).await?;
    if let Some(session) = kept {
        grants.begin_password_change(session);
    }
    let kind = expected.map_or(CredentialChange::Reset, |_| CredentialChange::Password);
    let changed = accounts
        .runtime
        .databases
        .change_account_as(account, kind, &change)
        .await;
    let stamp = changed.map(|account| {
        let changed = account.filter(|account| account.password_hash == fresh);
        changed.map(|account| account.security_stamp())
    });
    if let Some(session) = kept {
        grants.end_password_change(session, stamp.as_ref().ok().copied().flatten());
    }
    let is_changed = stamp?.is_some();
    if is_changed {
        accounts.endings.log_out(account, kept).await;
        if let Some((device, registration)) = &registration {
            // The password is changed in any case, and the device registers again at its next login.
            _ = accounts
                .runtime
                .databases
                .register_push(device, registration)
                .await;
        }
        accounts.jwt_logins.revocation.settle(account).await;
    }
    Ok(is_changed)
}

/// Returns the push registration of the session that outlasts a password change. A device without an ID has
/// none of its own.
#[crate::boxed]
async fn own_push_registration(
    accounts: &Accounts,
    account: &AccountId,
    session: Option<SessionId>,
) -> Result<Option<(DeviceId, Registration)>, Error> {
    let Some(class) = session.and_then(|session| accounts.grants.named_class(session)) else {
        return Ok(None);
    };
    let databases = &accounts.runtime.databases;
    let found = databases
        .push_registrations(std::slice::from_ref(account))
        .await?;
    Ok(found
        .into_iter()
        .flatten()
        .find(|(device, _)| device.class == class))
}
