//! Account registration.

use super::invitation_codes::CheckedCode;
use super::verification::credentials;
use super::{Accounts, Requester, password_cache};
use crate::error::Error;
use crate::tenants::limits::require_listed;
use std::net::IpAddr;
use tim_catalogue::protocol::{INVITATION_CODE_REQUIRED, REGISTRATION_CLOSED};
use tim_config::Registration;
use tim_core::id::AccountId;
use tim_core::invitation_code::CodeHash;
use tim_node_runtime::clock;
use tim_store::{Account, Created};
use tim_wire::extension::login::INVITATION_CODE;
use tim_wire::{Encoding, ErrorCode, TimAuth, TimUserBean, WireStruct as _};

fn presented_code(auth: &TimAuth) -> Result<CodeHash, Error> {
    let typed = auth
        .extend
        .as_ref()
        .and_then(|extend| extend.get(INVITATION_CODE));
    let typed = typed.filter(|typed| !typed.trim().is_empty());
    typed.map(|typed| CodeHash::of(typed)).ok_or_else(|| {
        let detail = format!(
            "registration needs an invitation code: ask an administrator for one, and enter it on the chat page, \
             pass it to tim chat --invitation-code, or send it in extend[\"{INVITATION_CODE}\"]"
        );
        Error::refused(ErrorCode::PermissionDenied, &INVITATION_CODE_REQUIRED, detail)
    })
}

impl Accounts {
    /// Refuses if other systems give out the names of every domain.
    pub(super) fn refuse_registration(&self) -> Result<(), Error> {
        self.users.refuse_changes()?;
        if self.issuers.any_allows_registration() {
            Ok(())
        } else {
            Err(Error::RegistrationDisabled)
        }
    }

    /// Returns whether a client needs an invitation code to register in a domain. Fails if clients cannot
    /// register there.
    pub fn needs_invitation_code(&self, domain: &str) -> Result<bool, Error> {
        let config = &self.runtime.config;
        self.users.refuse_changes()?;
        require_listed(config, domain)?;
        // Clients could take the names of an issuer's users.
        if self
            .issuers
            .of(domain)
            .is_some_and(|tokens| !tokens.allows_registration())
        {
            return Err(Error::RegistrationDisabled);
        }
        let own = config.tenants.find(domain).and_then(|entry| entry.registration);
        match own.unwrap_or(config.accounts.registration) {
            Registration::Open => Ok(false),
            Registration::Invitation => Ok(true),
            Registration::Closed => Err(Error::refused(
                ErrorCode::Interface,
                &REGISTRATION_CLOSED,
                format!(
                    "registration is closed ({}): ask an administrator for an account",
                    own.map_or("accounts.registration", |_| "tenants.list.registration")
                ),
            )),
        }
    }

    /// Creates an account for a client. Every other path is the decision of an administrator or an external
    /// user system.
    #[crate::boxed]
    pub async fn register(&self, auth: &TimAuth, from: IpAddr) -> Result<AccountId, Error> {
        let domain = auth.domain.as_deref().unwrap_or_default();
        let hash = if self.needs_invitation_code(domain)? {
            Some(presented_code(auth)?)
        } else {
            None
        };
        // Validates first, so that a malformed request does not count against the rate limit.
        credentials(&self.runtime, auth)?;
        self.address_rates
            .registrations
            .take(from, &self.runtime.metrics)?;
        let requester = Requester::client(from);
        let code = match &hash {
            // First, so that a client without a code learns no names and costs no password hash.
            Some(hash) => Some(self.check_invitation_code(hash, domain, requester).await?),
            None => None,
        };
        self.create_with(auth, requester, code, Vec::new()).await
    }

    /// Creates an account, regardless of `accounts.registration` and the registration rate limit.
    #[crate::boxed]
    pub async fn create(&self, auth: &TimAuth, requester: Requester) -> Result<AccountId, Error> {
        self.create_with(auth, requester, None, Vec::new()).await
    }

    /// [`Self::create`] for an administrator. The display name is written with the account, so a failure
    /// leaves neither.
    #[crate::boxed]
    pub async fn create_named(
        &self,
        auth: &TimAuth,
        display_name: Option<String>,
    ) -> Result<AccountId, Error> {
        let profile = display_name.map(|name| TimUserBean {
            nick_name: Some(name),
            ..TimUserBean::default()
        });
        let profile = profile.map(|profile| profile.encode_payload(Encoding::Thrift).to_vec());
        self.create_with(auth, Requester::Administrator, None, profile.unwrap_or_default())
            .await
    }

    #[crate::boxed]
    async fn create_with(
        &self,
        auth: &TimAuth,
        requester: Requester,
        code: Option<CheckedCode>,
        profile: Vec<u8>,
    ) -> Result<AccountId, Error> {
        self.users.refuse_changes()?;
        let (name, password) = credentials(&self.runtime, auth)?;
        let id = name.id.clone();
        if self.has_row(&id).await? {
            return Err(Error::AccountExists);
        }
        let account = Account {
            id: id.clone(),
            password_hash: self.workers.hash(requester, password.to_owned()).await?,
            created_ns: clock::wall_ns(),
            profile,
            revoked_ms: 0,
            name: name.binding(),
            domain: name.domain().map(str::to_owned),
        };
        let created = match &code {
            Some(code) => self.create_invited(&account, code).await?,
            None => self.create_account(&account).await?,
        };
        match created {
            Created::New => {
                // The user is likely to log in with this password next.
                let tag = self.password_cache.tag(&id, &account.password_hash, password);
                password_cache::publish(self, &id, tag);
                Ok(id)
            }
            Created::Exists => Err(Error::AccountExists),
        }
    }
}
