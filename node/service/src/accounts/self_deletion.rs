//! Deletion of an account by its own user, who confirms it with a password, a JSON Web Token or a recent
//! sign-on.

use super::credentials::SIGN_ON_PREFIX;
use super::input::CREDENTIAL_BYTES_MAX;
use super::jwt_revocation::Standing;
use super::passwords::Stored;
use super::requester::Secret;
use super::{Accounts, LoginName, Requester, deletion, imported, jwt};
use crate::error::Error;
use crate::fields::required;
use crate::principal::Principal;
use tim_catalogue::node::ISSUER_KEYS_UNREADABLE;
use tim_core::conversation::SentMessages;
use tim_core::id::AccountId;
use tim_wire::TimAuth;

impl Accounts {
    /// Records the deletion of the caller's account and its messages. `name` is the login name, which only
    /// external users need.
    ///
    /// The sessions stay open, so that the adapter can respond before it calls
    /// [`super::endings::Endings::notify_deleted`]. If it never does, the nodes find the deletion in the
    /// database.
    pub(crate) async fn delete_own(
        &self,
        principal: &Principal,
        requester: Requester,
        name: Option<&str>,
        password: Option<&str>,
    ) -> Result<(), Error> {
        self.refuse_address(&principal.account, "deleting the account")?;
        if !self.runtime.config.accounts.self_deletion {
            return Err(Error::SelfDeletionDisabled);
        }
        let password = required(password, "password")?;
        self.limits.check_login_limit(requester, Secret::Password)?;
        let account = &principal.account;
        let auth = TimAuth {
            name: Some(name.unwrap_or(account.as_str()).to_owned()),
            pwd: Some(password.to_owned()),
            domain: principal.address.domain.clone(),
            ..TimAuth::default()
        };
        let is_confirmed = match self.jwt_account(principal, password).await? {
            Some(owner) => owner.id == *account && !self.records.is_taken(&owner).await?,
            None if password.starts_with(SIGN_ON_PREFIX) => {
                self.sign_on
                    .recently_signed_on(password, requester)
                    .await?
                    .as_ref()
                    == Some(account)
            }
            None if self.users.are_external() => {
                let verified = self.passwords.verify(&auth, requester).await?;
                verified.is_some_and(|verified| verified.account == *account)
            }
            None => self.has_password(account, &auth, requester).await?,
        };
        if !is_confirmed {
            return Err(Error::DeletionNotConfirmed);
        }
        deletion::record(self, account, SentMessages::Erased).await?;
        tracing::info!("a user has requested the deletion of their account");
        Ok(())
    }

    /// Returns the account of a valid token, or `None` if the text may be a password.
    async fn jwt_account(&self, principal: &Principal, text: &str) -> Result<Option<LoginName>, Error> {
        let tokens = self.issuers.of(principal.tenant().as_str());
        let Some(tokens) = tokens.filter(|_| text.matches('.').count() == 2) else {
            return Ok(None);
        };
        match tokens.identity(text).await {
            Ok((identity, claims)) => {
                let account = &principal.account;
                let standing = self.jwt_logins.revocation.standing(tokens, &claims, account);
                if !matches!(standing.await?, Standing::Valid(_)) {
                    return Ok(None);
                }
                if let Some(linkable) = self.jwt_logins.linkable(tokens, &identity)
                    && let Some(account) = self.links.linked_account(&linkable).await?
                {
                    let is_owner = self
                        .links
                        .admit_person(&account, &linkable, &tokens.person(&claims))
                        .await?;
                    return Ok(is_owner.then(|| account.into()));
                }
                Ok(identity.account(&self.runtime.ids, &TimAuth::default()))
            }
            Err(
                jwt::Denied::Wrong
                | jwt::Denied::Claim(_)
                | jwt::Denied::Expired
                | jwt::Denied::LacksClaim
                | jwt::Denied::Unverified(..),
            ) => Ok(None),
            Err(jwt::Denied::NoKeys) => Err(Error::Unavailable(
                &ISSUER_KEYS_UNREADABLE,
                "the JWT issuer's keys are unavailable".to_owned(),
            )),
        }
    }

    /// Checks the stored hash by account ID, because a session does not keep its login name.
    #[crate::boxed]
    async fn has_password(
        &self,
        account: &AccountId,
        auth: &TimAuth,
        requester: Requester,
    ) -> Result<bool, Error> {
        let password = auth.pwd.clone().unwrap_or_default();
        let domain = auth.domain.as_deref().unwrap_or_default();
        let refreshed = self.replication.refresh(account).await;
        let stored = self.replication.find(account).await?.map(|found| {
            let hash = found.password_hash;
            Stored::of(hash.clone(), || {
                imported::before_password(&self.runtime, account, domain, &hash)
            })
        });
        let matches = (1..=CREDENTIAL_BYTES_MAX).contains(&password.len())
            && self
                .passwords
                .confirm(account, requester, (password, stored))
                .await?;
        if !matches {
            self.limits.count_failed_login(requester, Secret::Password);
            refreshed?;
        }
        Ok(matches)
    }
}
