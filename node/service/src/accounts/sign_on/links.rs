//! Finds or creates the account of a provider's user, and links identities to accounts.

use super::provider::Provider;
use super::{Failure, Kind, Providers, remove_signed_on};
use crate::accounts::LoginName;
use crate::accounts::addresses::refuse_address;
use crate::accounts::endings::Endings;
use crate::accounts::input::{CREDENTIAL_BYTES_MAX, parameters};
use crate::accounts::jwt::{self, IssuerAccounts, Issuers};
use crate::accounts::records::Records;
use crate::accounts::replication::Replication;
use crate::accounts::users::Users;
use crate::error::Error;
use crate::tenants::settings::tenant_of;
use std::collections::BTreeSet;
use std::sync::Arc;
use tim_core::device::DeviceList;
use tim_core::device::sign_on::{Identity, Key, LINKS_MAX, Link, Origin, Person};
use tim_core::id::{AccountId, DeviceClass};
use tim_node_runtime::{Runtime, clock};

/// How often a user can return as a new account.
const GENERATIONS_MAX: u8 = 64;

/// What the index and the accounts in it say about an identity.
#[derive(Default)]
struct Linked {
    /// The accounts with the time of their link, latest last. Only concurrent links leave more than one.
    accounts: Vec<(i64, AccountId)>,
    was_deleted: bool,
}

fn no_account(provider: &Provider) -> Failure {
    let detail = if provider.config.is_undecided() {
        "the user has no account here, and none is created until the provider has required_claims, \
         or create_accounts = true to admit all its users"
    } else {
        "the user has no account here"
    };
    Failure::of_setting(Kind::NotAllowed, &provider.config, "create_accounts", detail)
}

/// The links between providers' users and accounts.
#[derive(Debug)]
pub struct Links {
    pub(in crate::accounts) runtime: Arc<Runtime>,
    pub(in crate::accounts) users: Arc<Users>,
    pub(in crate::accounts) issuers: Arc<Issuers>,
    pub(in crate::accounts) endings: Arc<Endings>,
    pub(in crate::accounts) replication: Arc<Replication>,
    pub(in crate::accounts) records: Arc<Records>,
    pub(in crate::accounts) issuer_accounts: Arc<IssuerAccounts>,
    pub(in crate::accounts) providers: Arc<Providers>,
}

impl Links {
    #[crate::boxed]
    async fn linked(&self, identity: &Identity) -> Result<Linked, Error> {
        let databases = &self.runtime.databases;
        let key = identity.key();
        let mut linked = Linked::default();
        let indexed = databases.identity_accounts(&key).await?;
        linked.was_deleted = indexed.has_deleted;
        for account in indexed.accounts {
            let Some(access) = databases.device_access(&account).await? else {
                linked.was_deleted |= databases.is_deleted(&account).await?;
                continue;
            };
            if let Some(link) = access.devices.sign_ons.link_of(&key)
                && self.is_in_tenant_of(&account, identity).await?
            {
                linked.accounts.push((link.changed_ms, account));
            }
        }
        linked.accounts.sort();
        Ok(linked)
    }

    async fn is_in_tenant_of(&self, account: &AccountId, identity: &Identity) -> Result<bool, Error> {
        let tenant = tenant_of(&self.runtime, account).await?;
        Ok(tenant.is_none_or(|tenant| tenant.as_str() == identity.domain))
    }

    /// Returns the account that an identity is linked to.
    #[crate::boxed]
    pub(in crate::accounts) async fn linked_account(
        &self,
        identity: &Identity,
    ) -> Result<Option<AccountId>, Error> {
        Ok(self
            .linked(identity)
            .await?
            .accounts
            .pop()
            .map(|(_, account)| account))
    }

    /// Returns the account of a user who has signed on, and whether it is new.
    #[crate::boxed]
    pub(super) async fn account_for(
        &self,
        provider: &Provider,
        identity: &Identity,
        person: &Person,
    ) -> Result<(AccountId, bool), Failure> {
        if !self
            .providers
            .of(&identity.domain)
            .iter()
            .any(|own| own.key == provider.key)
        {
            return Err(Failure::new(
                Kind::NotAllowed,
                "the user's tenant does not use this provider",
            ));
        }
        let mut linked = self.linked(identity).await?;
        let known = match linked.accounts.pop() {
            Some((_, account)) => Some(account),
            None => self.follow_person(identity, person).await?,
        };
        let (account, is_new) = match &known {
            Some(account) => (account.clone(), false),
            None => {
                self.derived_account(provider, identity, linked.was_deleted)
                    .await?
            }
        };
        if !self.admit_person(&account, identity, person).await? {
            return Err(Failure::of_another_user(&identity.claim));
        }
        // The account exists, so an undecided provider admits it too.
        let creates = provider.config.create_accounts != Some(false);
        let keeps_passwords = self.issuer_accounts.keeps_passwords(&identity.domain);
        let has_name = self
            .candidates(provider, identity)
            .iter()
            .any(|name| name.id == account);
        if known.is_some()
            && !self
                .issuer_accounts
                .open_account(
                    &account.clone().into(),
                    jwt::Basis::of_link(has_name),
                    creates,
                    keeps_passwords,
                )
                .await?
        {
            return Err(no_account(provider));
        }
        Ok((account, is_new))
    }

    /// Opens and links the account whose name derives from an identity. Returns it, and whether it is new.
    #[crate::boxed]
    async fn derived_account(
        &self,
        provider: &Provider,
        identity: &Identity,
        was_deleted: bool,
    ) -> Result<(AccountId, bool), Failure> {
        let config = &provider.config;
        let databases = &self.runtime.databases;
        let deleted = || {
            Failure::of_setting(
                Kind::Deleted,
                config,
                "return_after_deletion",
                "the user's account was deleted",
            )
        };
        let keeps_passwords = self.issuer_accounts.keeps_passwords(&identity.domain);
        if was_deleted && !config.return_after_deletion && !self.users.are_external() {
            return Err(deleted());
        }
        for name in self.candidates(provider, identity) {
            if databases.is_deleted(&name.id).await? {
                if !config.return_after_deletion {
                    break;
                }
                continue;
            }
            let access = databases.device_access(&name.id).await?;
            if access
                .as_ref()
                .is_some_and(|access| access.devices.sign_ons.was_unlinked(&identity.key()))
            {
                continue;
            }
            let creates = config.creates_accounts() || (config.is_undecided() && access.is_some());
            let is_usable = match self.issuers.of(&config.tenant).filter(|_| provider.jwt.is_some()) {
                Some(tokens) => {
                    self.issuer_accounts
                        .open_for_jwt(tokens, &name, jwt::Basis::Name, creates)
                        .await?
                }
                None => {
                    self.issuer_accounts
                        .open_account(&name, jwt::Basis::Name, creates, keeps_passwords)
                        .await?
                }
            };
            if !is_usable || !self.adopt(&name.id, identity).await? {
                return Err(no_account(provider));
            }
            return Ok((name.id, access.is_none()));
        }
        Err(deleted())
    }

    /// Returns the names of an identity's successive accounts. Every data centre derives the same ones.
    fn candidates(&self, provider: &Provider, identity: &Identity) -> Vec<LoginName> {
        let ids = &self.runtime.ids;
        let domain = Some(identity.domain.as_str());
        let mut names = Vec::new();
        if provider.jwt.is_some() {
            names.extend(jwt::login_name(ids, &identity.subject, domain));
        }
        if !self.users.are_external() {
            for generation in 0..GENERATIONS_MAX {
                let name = self.providers.secrets.login_name(&identity.key(), generation);
                names.extend(LoginName::new(ids, &name, domain).map(|name| name.in_domain(domain)));
            }
        }
        names
    }

    /// Links an identity to the account whose ID derives from it. Returns false if it was unlinked from that
    /// account.
    #[crate::boxed]
    pub(in crate::accounts) async fn adopt(
        &self,
        account: &AccountId,
        identity: &Identity,
    ) -> Result<bool, Error> {
        let known = self.runtime.databases.device_list(account).await?.sign_ons;
        if known.was_unlinked(&identity.key()) {
            return Ok(false);
        }
        if known.link_of(&identity.key()).is_some() {
            self.runtime
                .databases
                .index_identity(&identity.key(), account)
                .await?;
            return Ok(true);
        }
        // Like its password, such a link may be that of someone who registered the name before its owner
        // came.
        if known.links().any(|link| link.origin == Origin::User)
            && !self.issuer_accounts.keeps_passwords(&identity.domain)
        {
            self.unlink_where(account, &|link: &Link| link.origin == Origin::User)
                .await?;
        }
        self.records.introduce(account).await?;
        self.store_link(account, identity, Origin::Derived).await?;
        Ok(true)
    }

    #[crate::boxed]
    pub(super) async fn store_link(
        &self,
        account: &AccountId,
        identity: &Identity,
        origin: Origin,
    ) -> Result<(), Error> {
        let databases = &self.runtime.databases;
        databases.index_identity(&identity.key(), account).await?;
        let link = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| {
            list.sign_ons.link_unbound(identity, origin, clock::wall_ms())
        };
        if !databases
            .change_devices(account, &link)
            .await?
            .ok_or(Error::NoSuchAccount)?
        {
            return Err(parameters(&format!(
                "account: it has had {LINKS_MAX} identities, which is the limit"
            )));
        }
        Ok(())
    }

    /// Links an identity to an account, and takes it from any other.
    #[crate::boxed]
    pub(super) async fn link_identity(
        &self,
        account: &AccountId,
        identity: &Identity,
        origin: Origin,
    ) -> Result<(), Error> {
        // An external user system decides which account an identity has, so its link can only be restored.
        if let Err(refusal) = self.users.refuse_changes() {
            let known = self.runtime.databases.device_list(account).await?.sign_ons;
            if !known.was_unlinked(&identity.key()) {
                return Err(refusal);
            }
        }
        refuse_address(&self.runtime, account, "single sign-on")?;
        self.records.refuse_bot(account, "single sign-on").await?;
        if !self.is_in_tenant_of(account, identity).await? {
            return Err(parameters(
                "link: the account belongs to another tenant than the provider's user",
            ));
        }
        self.store_link(account, identity, origin).await?;
        for (_, other) in self.linked(identity).await?.accounts {
            if other != *account {
                self.unlink_identity(&other, &identity.key()).await?;
            }
        }
        Ok(())
    }

    /// Links a provider's user for an administrator, who names the provider by its ID or its issuer.
    /// `subject` is the value of the provider's `account_claim`.
    #[crate::boxed]
    pub async fn link_subject(
        &self,
        account: &AccountId,
        provider: Option<&str>,
        issuer: Option<&str>,
        claim: Option<&str>,
        subject: &str,
    ) -> Result<Identity, Error> {
        if !(1..=CREDENTIAL_BYTES_MAX).contains(&subject.len()) {
            return Err(parameters(&format!(
                "subject: must be 1 to {CREDENTIAL_BYTES_MAX} bytes"
            )));
        }
        let domain = self
            .replication
            .find(account)
            .await?
            .ok_or(Error::NoSuchAccount)?
            .domain
            .unwrap_or_default();
        let identity = match (provider, issuer) {
            (None, Some(issuer)) => Identity {
                issuer: issuer.to_owned(),
                claim: self.claim_of_issuer(&domain, issuer, claim)?,
                subject: subject.to_owned(),
                domain,
            },
            (_, None) if claim.is_none() => self
                .providers
                .named(&domain, provider.unwrap_or_default())?
                .identity(subject, &domain),
            _ => {
                return Err(parameters(
                    "issuer: give either provider, or issuer with an optional claim",
                ));
            }
        };
        if identity.is_binding() || !(1..=CREDENTIAL_BYTES_MAX).contains(&identity.claim.len()) {
            return Err(parameters(&format!(
                "claim: must be 1 to {CREDENTIAL_BYTES_MAX} bytes, and not begin with \"sub:\""
            )));
        }
        self.link_identity(account, &identity, Origin::Administrator)
            .await?;
        Ok(identity)
    }

    /// Returns the claim by which an issuer's users are found. It refuses a `wanted` one that no login would
    /// use.
    fn claim_of_issuer(&self, domain: &str, issuer: &str, wanted: Option<&str>) -> Result<String, Error> {
        let providers = self.providers.configs_of(domain);
        let jwt = self.issuer_accounts.jwt_section(domain);
        let configured: BTreeSet<&str> = providers
            .iter()
            .map(|provider| (&provider.issuer, &provider.account_claim))
            .chain([(&jwt.issuer, &jwt.account_claim)])
            .filter(|(own, _)| !own.is_empty() && *own == issuer)
            .map(|(_, claim)| claim.as_str())
            .collect();
        match (Vec::from_iter(configured).as_slice(), wanted) {
            ([], _) if issuer.len() > CREDENTIAL_BYTES_MAX || !issuer.contains("://") => Err(parameters(
                &format!("issuer: must be a URL of up to {CREDENTIAL_BYTES_MAX} bytes"),
            )),
            ([], wanted) => Ok(wanted.unwrap_or("sub").to_owned()),
            ([only], None) => Ok((*only).to_owned()),
            (all, Some(wanted)) if all.contains(&wanted) => Ok(wanted.to_owned()),
            (all, _) => Err(parameters(&format!(
                "claim: must be this issuer's account_claim, which is {}",
                all.join(" or ")
            ))),
        }
    }

    /// Links an imported identity, unless it was linked or unlinked in this cluster.
    #[crate::boxed]
    pub(crate) async fn import_identity(
        &self,
        account: &AccountId,
        identity: &Identity,
    ) -> Result<(), Error> {
        let known = self.runtime.databases.device_list(account).await?.sign_ons;
        if known.was_unlinked(&identity.key()) || self.linked_account(identity).await?.is_some() {
            return Ok(());
        }
        if identity.is_binding() {
            let databases = &self.runtime.databases;
            let subject = identity.subject_key(&identity.subject, &identity.domain);
            databases.index_identity(&subject, account).await?;
            let add = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| list.sign_ons.add_subject(subject);
            databases.change_devices(account, &add).await?;
        }
        self.link_identity(account, identity, Origin::Administrator).await
    }

    /// Unlinks an identity, and ends its sign-ons.
    #[crate::boxed]
    pub async fn unlink_identity(&self, account: &AccountId, identity: &Key) -> Result<(), Error> {
        self.unlink_where(account, &|link: &Link| link.identity.key() == *identity)
            .await
    }

    #[crate::boxed]
    pub(in crate::accounts) async fn unlink_where(
        &self,
        account: &AccountId,
        is_chosen: &(dyn Fn(&Link) -> bool + Send + Sync),
    ) -> Result<(), Error> {
        remove_signed_on(&self.runtime, account, &|list: &mut DeviceList| {
            list.unlink(is_chosen, clock::wall_ms())
        })
        .await?;
        self.endings.revoke_address(account).await;
        Ok(())
    }
}
