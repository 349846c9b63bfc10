//! Account registration.

use super::input::{CREDENTIAL_BYTES_MAX, check_new_password, parameters};
use super::invitation_codes::CheckedCode;
use super::records::{recorded, refuse_self_registered};
use super::verification::credentials;
use super::{Accounts, LoginName, Requester, imported, password_cache};
use crate::error::Error;
use std::net::IpAddr;
use tim_catalogue::protocol::INVITATION_CODE_REQUIRED;
use tim_core::border::account::Provenance;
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
    /// Creates an account for a client. Every other path is the decision of an administrator or an external
    /// user system. `is_local` is whether the client runs on the node's machine.
    #[crate::boxed]
    pub async fn register(&self, auth: &TimAuth, from: IpAddr, is_local: bool) -> Result<AccountId, Error> {
        let domain = auth.domain.as_deref().unwrap_or_default();
        let hash = if self.records.needs_invitation_code(domain, is_local)? {
            Some(presented_code(auth)?)
        } else {
            None
        };
        // Validates first, so that a malformed request does not count against the rate limit.
        credentials(&self.runtime, auth)?;
        self.limits
            .address_rates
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
        if self.records.has_row(&id).await? {
            return Err(Error::AccountExists);
        }
        // After that check, because clients register before each login, also with an earlier short password.
        check_new_password(&self.runtime.config.accounts.passwords, "auth.pwd", password)?;
        let provenance = match requester {
            Requester::Administrator => Provenance::Administrator,
            Requester::Client(_) => Provenance::Registration,
        };
        let account = Account {
            id: id.clone(),
            password_hash: self.workers.hash(requester, password.to_owned()).await?,
            created_ns: clock::wall_ns(),
            profile,
            revoked_ms: 0,
            name: name.binding(),
            domain: name.domain().map(str::to_owned),
            provenance: recorded(&self.runtime, provenance),
        };
        let created = match &code {
            Some(code) => self.create_invited(&account, code).await?,
            None => self.records.create_account(&account).await?,
        };
        match created {
            Created::New => {
                // The user is likely to log in with this password next.
                let tag = self.password_cache.tag(&id, &account.password_hash, password);
                password_cache::publish(&self.password_cache, &id, tag);
                Ok(id)
            }
            Created::Exists => Err(Error::AccountExists),
        }
    }

    /// Creates an account with an imported hash. An existing account is left unchanged.
    #[crate::boxed]
    pub async fn import(
        &self,
        name: &LoginName,
        password_hash: String,
        profile: Vec<u8>,
    ) -> Result<Created, Error> {
        self.users.refuse_changes()?;
        if !self.runtime.ids.is_valid(name.id.as_str()) {
            return Err(parameters("account: not a valid account ID for this cluster"));
        }
        if name
            .domain()
            .is_some_and(|domain| domain.len() > CREDENTIAL_BYTES_MAX)
        {
            let detail = format!("domain: longer than {} bytes", CREDENTIAL_BYTES_MAX);
            return Err(parameters(&detail));
        }
        let stored = imported::stored(password_hash).await;
        let password_hash = stored.map_err(|error| parameters(&format!("passwordHash: {error}")))?;
        let made = Account {
            id: name.id.clone(),
            password_hash,
            created_ns: clock::wall_ns(),
            profile,
            revoked_ms: 0,
            name: name.binding(),
            domain: name.domain().map(str::to_owned),
            provenance: recorded(&self.runtime, Provenance::Import),
        };
        let created = self.records.create_account(&made).await?;
        if created == Created::Exists
            && self.runtime.databases.account_row(&made.id).await? == tim_store::AccountRow::Missing
        {
            let detail = "the ID is reserved for a lost account until the rewind is acknowledged".to_owned();
            return Err(Error::Unavailable(
                &tim_catalogue::storage::REWIND_UNCONFIRMED,
                detail,
            ));
        }
        if created == Created::Exists && self.records.is_taken(name).await? {
            return Err(parameters(
                "name: another name has the same account ID; choose a different one",
            ));
        }
        if created == Created::Exists
            && let Some(existing) = self.runtime.databases.find_account(&made.id).await?
        {
            refuse_self_registered(&existing, "name")?;
        }
        Ok(created)
    }
}
