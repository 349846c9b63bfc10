//! Verifies a login name and password.

use super::callback::Callback;
use super::features::replicates;
use super::guesses::{Guesses, Target};
use super::input::{CREDENTIAL_BYTES_MAX, parameters};
use super::password_cache::{self, PasswordCache};
use super::passwords::{PasswordWorkers, Stored, flags};
use super::records::Records;
use super::replication::Replication;
use super::requester::{LoginLimits, Secret};
use super::users::{Found, Users};
use super::{LoginName, Requester, imported};
use crate::error::Error;
use std::sync::Arc;
use tim_catalogue::protocol::{REFUSED_BY_A_RULE, TEMPORARY_PASSWORD_EXPIRED};
use tim_core::id::AccountId;
use tim_node_runtime::databases::token_record::named_device;
use tim_node_runtime::{Runtime, clock};
use tim_store::{Account, SecurityStamp};
use tim_wire::{ErrorCode, TimAuth};
use tokio::time::Instant;

/// An authenticated account.
#[derive(Debug)]
pub struct Verified {
    pub account: AccountId,
    /// The stamp that was read together with the password hash, so that a password change during the check
    /// revokes the result. `None` if no password of this cluster was checked; the current stamp applies then.
    pub stamp: Option<SecurityStamp>,
    /// When the account was read again, after a newer record had been merged. That merge's revocation came
    /// before the check.
    pub reread: Option<Instant>,
}

impl From<AccountId> for Verified {
    fn from(account: AccountId) -> Self {
        Self {
            account,
            stamp: None,
            reread: None,
        }
    }
}

/// Verifies passwords, by the caches or by hashing them.
#[derive(Debug)]
pub struct PasswordVerifier {
    pub(super) runtime: Arc<Runtime>,
    pub(super) users: Arc<Users>,
    pub(super) workers: Arc<PasswordWorkers>,
    pub(super) password_cache: Arc<PasswordCache>,
    pub(super) limits: Arc<LoginLimits>,
    pub(super) replication: Arc<Replication>,
    pub(super) records: Arc<Records>,
    pub(super) callback: Arc<Callback>,
    pub(super) guesses: Guesses,
}

impl PasswordVerifier {
    /// Returns whether a password matches a stored hash. Without a hash it takes as long and returns `false`.
    #[crate::boxed]
    pub async fn verify_hash(
        &self,
        requester: Requester,
        password: String,
        stored: Option<String>,
    ) -> Result<bool, Error> {
        if password.len() > CREDENTIAL_BYTES_MAX {
            return Ok(false);
        }
        let stored = stored.map(Stored::from);
        Ok(self.workers.verify(requester, password, stored).await?)
    }

    /// Runs the check of a console user's password within that name's limit of wrong passwords.
    pub async fn limit_administrator<T>(
        &self,
        name: &str,
        requester: Requester,
        check: impl Future<Output = Result<Option<T>, Error>>,
    ) -> Result<Option<T>, Error> {
        self.guesses
            .limit(Target::Administrator(name), requester, check)
            .await
    }

    /// Returns whether the password that an account's session confirms matches the stored hash.
    #[crate::boxed]
    pub(super) async fn confirm(
        &self,
        account: &AccountId,
        requester: Requester,
        (password, stored): (String, Option<Stored>),
    ) -> Result<bool, Error> {
        let check = async {
            let matches = self.workers.verify(requester, password, stored).await?;
            Ok::<_, Error>(matches.then_some(()))
        };
        let confirmed = self.guesses.limit(Target::Session(account), requester, check);
        Ok(confirmed.await?.is_some())
    }

    /// Verifies a name and password against the user source, after calling the login callback. An unknown
    /// name takes as long as a wrong password.
    #[crate::boxed]
    pub async fn verify(&self, auth: &TimAuth, requester: Requester) -> Result<Option<Verified>, Error> {
        if !self.runtime.config.accounts.password_login && requester != Requester::Administrator {
            let detail =
                "passwords are disabled (accounts.password_login): log in with a token from the application";
            return Err(Error::refused(ErrorCode::NoPass, &REFUSED_BY_A_RULE, detail));
        }
        let own = credentials(&self.runtime, auth).ok();
        let own = own.filter(|_| !self.users.are_external());
        let device = named_device(auth);
        let target = match &own {
            Some((name, _)) => Target::Account(&name.id, device),
            None => Target::Name(auth.name.as_deref().unwrap_or_default(), device),
        };
        self.guesses
            .limit(target, requester, self.check(auth, requester))
            .await
    }

    #[crate::boxed]
    async fn check(&self, auth: &TimAuth, requester: Requester) -> Result<Option<Verified>, Error> {
        if !self.callback.agrees(auth, requester).await? {
            return Ok(None);
        }
        if self.users.are_external() {
            let account = self.verify_external(auth, requester).await?;
            return Ok(account.map(Verified::from));
        }
        let (name, _) = credentials(&self.runtime, auth)?;
        let mut found = self.runtime.databases.find_account(&name.id).await?;
        if found.is_none() && replicates(&self.runtime) {
            self.limits.check_login_limit(requester, Secret::Password)?;
            found = self.replication.fetch(&name.id).await?;
        }
        let verified = self.check_password(&name, auth, found.clone(), requester).await?;
        if verified.is_some() {
            return Ok(verified);
        }
        self.limits.count_failed_login(requester, Secret::Password);
        match found {
            Some(found) if replicates(&self.runtime) => {
                self.check_newer(&name, auth, &found, requester).await
            }
            _ => Ok(None),
        }
    }

    /// Repeats a failed check if another data centre has a newer credential than `tried`.
    #[crate::boxed]
    async fn check_newer(
        &self,
        name: &LoginName,
        auth: &TimAuth,
        tried: &Account,
        requester: Requester,
    ) -> Result<Option<Verified>, Error> {
        let refreshed = self.replication.refresh(&name.id).await;
        let read = clock::ordered_now();
        let found = self.runtime.databases.find_account(&name.id).await?;
        let newer =
            found.filter(|found| found.password_hash != tried.password_hash || found.name != tried.name);
        if newer.is_some()
            && let Some(verified) = self.check_password(name, auth, newer, requester).await?
        {
            return Ok(Some(Verified {
                reread: Some(read),
                ..verified
            }));
        }
        // No password would help a blocked account.
        if refreshed.is_err() && self.runtime.databases.blocked_until(&name.id).await?.is_some() {
            return Ok(None);
        }
        refreshed.map(|()| None)
    }

    /// Checks a login against the account that has its ID, and binds the account at its first login.
    #[crate::boxed]
    async fn check_password(
        &self,
        name: &LoginName,
        auth: &TimAuth,
        found: Option<Account>,
        requester: Requester,
    ) -> Result<Option<Verified>, Error> {
        let found = found.filter(|account| name.matches(account));
        let stored = found.as_ref().map(|account| account.password_hash.clone());
        let is_right = self.is_password(&name.id, auth, stored, requester).await?;
        let Some(account) = found.filter(|_| is_right) else {
            return Ok(None);
        };
        refuse_if_expired(&account.password_hash)?;
        let is_owner = match self.records.claim(name, &account).await {
            // The password is proof enough, so a database that takes no writes leaves the binding to a later
            // login, unless the session would be in the wrong tenant.
            Err(_) if !self.runtime.config.tenants.enabled || name.has_domain_of(&account) => true,
            is_owner => is_owner?,
        };
        Ok(is_owner.then(|| Verified {
            stamp: Some(account.security_stamp()),
            ..account.id.into()
        }))
    }

    /// Returns whether the login's password matches the stored hash, by the caches or by hashing it.
    #[crate::boxed]
    async fn is_password(
        &self,
        id: &AccountId,
        auth: &TimAuth,
        stored: Option<String>,
        requester: Requester,
    ) -> Result<bool, Error> {
        let password = auth.pwd.as_deref().unwrap_or_default();
        // Also for an unknown account, so that timing does not reveal which accounts exist.
        let tag = self
            .password_cache
            .tag(id, stored.as_deref().unwrap_or_default(), password);
        // A locally cached password is accepted even from a rate-limited address, which many clients may
        // share. Other nodes are not queried for such an address, because that would make guessing cheaper
        // than a hash.
        let within_limit = self.limits.check_login_limit(requester, Secret::Password);
        let is_tried = within_limit.is_ok() || self.password_cache.take_attempt(id);
        if is_tried && self.password_cache.contains(id, &tag) {
            self.runtime.metrics.password_checked("node");
            return Ok(true);
        }
        within_limit?;
        if password_cache::look_up(&self.runtime, &self.password_cache, id, tag).await && stored.is_some() {
            self.runtime.metrics.password_checked("owners");
            return Ok(true);
        }
        self.runtime.metrics.password_checked("hash");
        let domain = auth.domain.as_deref().unwrap_or_default();
        let found = stored.clone().map(|text| {
            let name = auth.name.as_deref().unwrap_or_default();
            let hashed = imported::hashed_id(&self.runtime, id, name, domain);
            let before = imported::before_password(&self.runtime, &hashed, domain, &text);
            Stored::of(text, || before)
        });
        if !self.workers.verify(requester, password.to_owned(), found).await? {
            return Ok(false);
        }
        if let Some(stored) = stored {
            let stored =
                imported::renewed(&self.runtime, &self.workers, id, stored, (requester, password)).await;
            password_cache::publish(
                &self.password_cache,
                id,
                self.password_cache.tag(id, &stored, password),
            );
        }
        Ok(true)
    }

    /// Verifies a name and password against an external user source.
    #[crate::boxed]
    async fn verify_external(
        &self,
        auth: &TimAuth,
        requester: Requester,
    ) -> Result<Option<AccountId>, Error> {
        self.limits.check_login_limit(requester, Secret::Password)?;
        let password = auth.pwd.as_deref().unwrap_or_default();
        let id = match self.users.find(&self.runtime, auth).await.transpose()? {
            Some(Found::Account(id)) => Some(id),
            Some(Found::Stored(id, stored)) => {
                let matches = self.matches_external(&id, stored, (requester, password)).await?;
                matches.then_some(id)
            }
            Some(Found::Unknown) | None => None,
        };
        let Some(id) = id else {
            self.limits.count_failed_login(requester, Secret::Password);
            return Ok(None);
        };
        Ok(self.records.ensure(&id).await?.then_some(id))
    }

    /// Returns whether a password matches a hash from the external user database.
    async fn matches_external(
        &self,
        id: &AccountId,
        stored: String,
        (requester, password): (Requester, &str),
    ) -> Result<bool, Error> {
        let tag = self.password_cache.tag(id, &stored, password);
        if self.password_cache.contains(id, &tag) {
            self.runtime.metrics.password_checked("node");
            return Ok(true);
        }
        if password_cache::look_up(&self.runtime, &self.password_cache, id, tag).await {
            self.runtime.metrics.password_checked("owners");
            return Ok(true);
        }
        self.runtime.metrics.password_checked("hash");
        let matches = self
            .verify_hash(requester, password.to_owned(), Some(stored))
            .await?;
        if matches {
            password_cache::publish(&self.password_cache, id, tag);
        }
        Ok(matches)
    }
}

/// Fails if a correct password is a temporary one that has expired.
fn refuse_if_expired(stored: &str) -> Result<(), Error> {
    let now = (clock::wall_ms() / 1_000).cast_unsigned();
    if flags::expiry(stored).is_some_and(|expiry| expiry <= now) {
        let detail = "the temporary password has expired; ask an administrator for a new one";
        return Err(Error::refused(
            ErrorCode::NoPass,
            &TEMPORARY_PASSWORD_EXPIRED,
            detail,
        ));
    }
    Ok(())
}

/// Validates and returns a request's login name and password.
pub(super) fn credentials<'a>(runtime: &Runtime, auth: &'a TimAuth) -> Result<(LoginName, &'a str), Error> {
    let text = |field: &'a Option<String>| field.as_deref().unwrap_or_default();
    let name = text(&auth.name);
    let password = text(&auth.pwd);
    let domain = text(&auth.domain);
    for (field, value) in [("auth.name", name), ("auth.pwd", password)] {
        if value.is_empty() || value.len() > CREDENTIAL_BYTES_MAX {
            return Err(parameters(&format!(
                "{field}: {} bytes; must be 1 to {CREDENTIAL_BYTES_MAX}",
                value.len()
            )));
        }
    }
    if domain.len() > CREDENTIAL_BYTES_MAX {
        return Err(parameters(&format!(
            "auth.domain: longer than {CREDENTIAL_BYTES_MAX} bytes"
        )));
    }
    if !runtime.ids.is_known() {
        let detail = "the node has not reached its databases yet".to_owned();
        return Err(Error::Unavailable(&tim_catalogue::node::STARTING, detail));
    }
    match LoginName::new(&runtime.ids, name, Some(domain)) {
        Some(name) if runtime.ids.is_valid(name.id.as_str()) => Ok((name, password)),
        _ => Err(parameters(
            "auth.name: used as the account ID, so it must be 1 to 64 bytes without '|' or byte 131",
        )),
    }
}
