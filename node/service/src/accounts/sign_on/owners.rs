//! Keeps an account with its person when the provider changes or reassigns the value of `account_claim`.

use super::Links;
use crate::accounts::jwt;
use crate::error::Error;
use std::collections::BTreeSet;
use tim_catalogue::Report;
use tim_catalogue::protocol::IDENTITY_OF_ANOTHER_USER;
use tim_core::device::DeviceList;
use tim_core::device::sign_on::{Identity, Origin, Owner, Person, Scope};
use tim_core::id::{AccountId, DeviceClass};
use tim_node_runtime::clock;

/// Entra ID's object ID, which is never reassigned and never another user's `sub`.
const OBJECT_ID: &str = "oid";

/// Returns whether a claim is an address or a user name, which providers commonly give to another person.
pub(in crate::accounts) fn is_reassignable(claim: &str) -> bool {
    matches!(
        claim,
        "email"
            | "mail"
            | "phone_number"
            | "preferred_username"
            | "username"
            | "cognito:username"
            | "unique_name"
            | "upn"
    )
}

impl Links {
    /// Returns whether a person may open the account that an identity is linked to, and binds the identity to
    /// its first user. Every path from a token to an account passes here.
    #[crate::boxed]
    pub(in crate::accounts) async fn admit_person(
        &self,
        account: &AccountId,
        identity: &Identity,
        person: &Person,
    ) -> Result<bool, Error> {
        let databases = &self.runtime.databases;
        // Any other issuer's `sub` need not name a person.
        let is_checked = is_reassignable(&identity.claim)
            || self
                .providers
                .of(&identity.domain)
                .iter()
                .any(|one| one.config.issuer == identity.issuer);
        if !is_checked || !identity.needs_binding() {
            return Ok(true);
        }
        let known = databases.device_list(account).await?.sign_ons;
        if known.is_bound(identity, person) {
            return Ok(true);
        }
        let scope = self.scope_of(identity, person).await;
        let mut is_admitted = known.owner(identity, person, scope) != Owner::Other;
        if is_admitted && let Some(sub) = &person.sub {
            // Another data centre may have bound it a moment ago.
            _ = self.replication.refresh(account).await;
            databases
                .index_identity(&identity.subject_key(sub, &person.tenant), account)
                .await?;
            let bind = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| {
                list.sign_ons.bind(identity, person, scope, clock::wall_ms())
            };
            is_admitted = databases.change_devices(account, &bind).await? == Some(true);
        }
        if !is_admitted {
            let observed = format!(
                "a user of {} was refused, because an account knows the same {} with another sub",
                identity.issuer, identity.claim
            );
            self.providers
                .refusals
                .warn(&Report::new(&IDENTITY_OF_ANOTHER_USER, observed));
        }
        Ok(is_admitted)
    }

    /// Returns whether a token was issued to a provider's client, so that its `sub` is that of a sign-on.
    fn is_of_provider(&self, identity: &Identity, person: &Person) -> bool {
        let providers = self.providers.of(&identity.domain);
        providers
            .iter()
            .any(|one| one.config.issuer == identity.issuer && one.config.client_id == person.client)
    }

    #[crate::boxed]
    async fn scope_of(&self, identity: &Identity, person: &Person) -> Scope {
        let provider = self
            .providers
            .of(&identity.domain)
            .into_iter()
            .find(|one| one.config.issuer == identity.issuer);
        if let Some(provider) = provider.filter(|_| person.sub.is_some() && is_reassignable(&identity.claim))
            && !provider
                .discover()
                .await
                .is_ok_and(|found| found.metadata.has_only_pairwise_subjects())
        {
            Scope::Issuer
        } else if identity.claim != OBJECT_ID && self.is_of_provider(identity, person) {
            Scope::PossibleClient
        } else {
            Scope::Client
        }
    }

    /// Links an identity without an account to the account that its person has under another one, and returns
    /// that account.
    #[crate::boxed]
    pub(in crate::accounts) async fn follow_person(
        &self,
        identity: &Identity,
        person: &Person,
    ) -> Result<Option<AccountId>, Error> {
        // An external user system decides itself which account a name has.
        if !identity.needs_binding() || self.users.are_external() {
            return Ok(None);
        }
        let found = match self.linked_in_advance(identity).await? {
            Some(account) => Some((account, Origin::Administrator)),
            None => self.previous_account(identity, person).await?,
        };
        let Some((account, origin)) = found else {
            return Ok(None);
        };
        let known = self.runtime.databases.device_list(&account).await?.sign_ons;
        if known.was_unlinked(&identity.key()) || self.has_account_by_jwt(identity).await? {
            return Ok(None);
        }
        self.store_link(&account, identity, origin).await?;
        Ok(Some(account))
    }

    /// A link by issuer has the claim `sub` in old data, or if its provider was added later.
    async fn linked_in_advance(&self, identity: &Identity) -> Result<Option<AccountId>, Error> {
        if identity.claim != OBJECT_ID {
            return Ok(None);
        }
        self.linked_account(&Identity {
            claim: "sub".to_owned(),
            ..identity.clone()
        })
        .await
    }

    /// Returns the account on which a person has used another value of the same claim, and the origin of that
    /// link.
    #[crate::boxed]
    async fn previous_account(
        &self,
        identity: &Identity,
        person: &Person,
    ) -> Result<Option<(AccountId, Origin)>, Error> {
        let Some(sub) = person
            .sub
            .as_ref()
            .filter(|_| self.is_of_provider(identity, person))
        else {
            return Ok(None);
        };
        let databases = &self.runtime.databases;
        let scope = self.scope_of(identity, person).await;
        let subject = identity.subject_key(sub, &person.tenant);
        for account in databases.identity_accounts(&subject).await?.accounts {
            let known = databases.device_list(&account).await?.sign_ons;
            let previous = known.links().find(|link| {
                let Identity {
                    issuer,
                    claim,
                    domain,
                    ..
                } = &link.identity;
                (issuer, claim, domain) == (&identity.issuer, &identity.claim, &identity.domain)
                    && known.owner(&link.identity, person, scope) == Owner::Same
            });
            if let Some(link) = previous
                && self.linked_account(&link.identity).await?.as_ref() == Some(&account)
            {
                return Ok(Some((account, link.origin)));
            }
        }
        Ok(None)
    }

    /// Returns whether the identity may have an account without a link, from JWT logins before its provider
    /// was added.
    async fn has_account_by_jwt(&self, identity: &Identity) -> Result<bool, Error> {
        let name = jwt::login_name(&self.runtime.ids, &identity.subject, Some(&identity.domain));
        let Some(name) =
            name.filter(|_| self.issuer_accounts.jwt_section(&identity.domain).issuer == identity.issuer)
        else {
            return Ok(false);
        };
        let access = self.runtime.databases.device_access(&name.id).await?;
        Ok(access.is_some_and(|access| !access.devices.sign_ons.was_unlinked(&identity.key())))
    }
}
