//! Creates, lists, revokes and redeems invitation codes. [`tim_core::invitation_code`] has the rules.
//!
//! A code with a domain admits to that domain only. One without admits to the empty domain, or to any if
//! domains are not tenants.

use super::input::{CREDENTIAL_BYTES_MAX, parameters};
use super::requester::Secret;
use super::{Accounts, Requester};
use crate::error::Error;
use crate::tenants::limits::require_listed;
use tim_catalogue::administration::{NO_SUCH_INVITATION_CODE, TOO_MANY_INVITATION_CODES};
use tim_catalogue::protocol::{INVITATION_CODE_BUSY, INVITATION_CODE_INVALID};
use tim_core::id::AccountId;
use tim_core::invitation_code::{CODES_MAX, Code, CodeHash, Codes, Refusal, Reservation, new_code};
use tim_core::tenant::Tenant;
use tim_node_runtime::{clock, random};
use tim_store::{Account, Created};
use tim_wire::ErrorCode;

const USES_MAX: u32 = 1_000_000;
/// One year.
const LIFETIME_SECONDS_MAX: u64 = 366 * 86_400;
const NOTE_BYTES_MAX: usize = 200;
/// The most overdue reservations that one registration settles.
const SETTLED_MAX: usize = 8;

/// A code that has a free use, and the tenant that it belongs to.
pub(super) struct CheckedCode {
    hash: CodeHash,
    tenant: Option<Tenant>,
}

fn refused(refusal: Refusal) -> Error {
    match refusal {
        Refusal::Invalid => Error::refused(
            ErrorCode::PermissionDenied,
            &INVITATION_CODE_INVALID,
            "the invitation code is mistyped, expired, revoked or used up: check it or ask for a new one; \
             if you have already registered with it, log in",
        ),
        Refusal::Busy => Error::refused(
            ErrorCode::Overload,
            &INVITATION_CODE_BUSY,
            "another registration with this invitation code is in progress: try again in a minute",
        ),
    }
}

impl Accounts {
    /// Returns a new code, which cannot be read again, and its record.
    #[crate::boxed]
    pub async fn create_invitation_code(
        &self,
        tenant: Option<&Tenant>,
        uses: u32,
        seconds: u64,
        note: String,
    ) -> Result<(String, Code), Error> {
        self.records.refuse_registration()?;
        if let Some(tenant) = tenant {
            self.admit_tenant_code(tenant)?;
        }
        if !(1..=USES_MAX).contains(&uses) {
            return Err(parameters(&format!("uses: {uses}; must be 1 to {USES_MAX}")));
        }
        if !(1..=LIFETIME_SECONDS_MAX).contains(&seconds) {
            let detail = format!("seconds: {seconds}; must be 1 to {LIFETIME_SECONDS_MAX} (366 days)");
            return Err(parameters(&detail));
        }
        if note.len() > NOTE_BYTES_MAX {
            return Err(parameters(&format!("note: longer than {NOTE_BYTES_MAX} bytes")));
        }
        let text = new_code(random::bytes());
        let now_ms = clock::wall_ms();
        let code = Code {
            hash: CodeHash::of(&text),
            note,
            created_ms: now_ms,
            expires_ms: now_ms.saturating_add_unsigned(seconds * 1_000),
            uses_max: uses,
            used: 0,
            reservations: Vec::new(),
        };
        if !self.runtime.databases.add_invitation_code(tenant, &code).await? {
            let detail = format!("{CODES_MAX} invitation codes are valid already");
            return Err(Error::refused(
                ErrorCode::OverEntry,
                &TOO_MANY_INVITATION_CODES,
                detail,
            ));
        }
        Ok((text, code))
    }

    fn admit_tenant_code(&self, tenant: &Tenant) -> Result<(), Error> {
        if tenant.as_str().len() > CREDENTIAL_BYTES_MAX {
            return Err(parameters(&format!(
                "domain: longer than {CREDENTIAL_BYTES_MAX} bytes"
            )));
        }
        require_listed(&self.runtime.config, tenant.as_str())
    }

    /// Returns the valid codes, oldest first.
    #[crate::boxed]
    pub async fn invitation_codes(&self, tenant: Option<&Tenant>) -> Result<Vec<Code>, Error> {
        let codes = self.runtime.databases.invitation_codes(tenant).await?;
        Ok(codes.valid(clock::wall_ms()).cloned().collect())
    }

    /// Returns the tenants that may have valid codes, sorted.
    #[crate::boxed]
    pub async fn domains_with_invitation_codes(&self) -> Result<Vec<String>, Error> {
        let now_ms = clock::wall_ms();
        let mut domains = self.runtime.databases.domains_with_codes(now_ms).await?;
        // The codes from before level 8 do not name their tenant.
        for tenant in &self.runtime.config.tenants.list {
            domains.insert(tenant.domain.clone());
        }
        Ok(Vec::from_iter(domains))
    }

    /// Revokes a code, given its ID or the code itself, and returns it. Its accounts stay.
    #[crate::boxed]
    pub async fn revoke_invitation_code(&self, tenant: Option<&Tenant>, named: &str) -> Result<Code, Error> {
        let hash = CodeHash::of(named);
        let codes = self.invitation_codes(tenant).await?;
        let is_named = |code: &Code| code.hash == hash || code.hash.id().eq_ignore_ascii_case(named);
        let code = codes.into_iter().find(is_named).ok_or_else(|| {
            let detail = "no valid invitation code has this ID";
            Error::refused(ErrorCode::NotExist, &NO_SUCH_INVITATION_CODE, detail)
        })?;
        let revoked = code.hash;
        let revoke = move |codes: &mut Codes| codes.revoke(&revoked);
        self.runtime
            .databases
            .change_invitation_codes(tenant, &revoke)
            .await?;
        Ok(code)
    }

    /// Revokes all codes of a tenant, and deletes their notes.
    #[crate::boxed]
    pub async fn revoke_invitation_codes_of(&self, tenant: &Tenant) -> Result<(), Error> {
        let clear = |codes: &mut Codes| std::mem::take(codes) != Codes::default();
        self.runtime
            .databases
            .change_invitation_codes(Some(tenant), &clear)
            .await?;
        Ok(())
    }

    /// Fails unless the code has a free use in this domain. A wrong code counts as a failed login.
    #[crate::boxed]
    pub(super) async fn check_invitation_code(
        &self,
        hash: &CodeHash,
        domain: &str,
        requester: Requester,
    ) -> Result<CheckedCode, Error> {
        self.limits.check_login_limit(requester, Secret::Token)?;
        let mut tenant = None;
        let mut codes = self.runtime.databases.invitation_codes(None).await?;
        let is_other_tenant = self.runtime.config.tenants.enabled && !domain.is_empty();
        if is_other_tenant || !codes.contains(hash) {
            tenant = Some(Tenant::new(domain));
            codes = self.runtime.databases.invitation_codes(tenant.as_ref()).await?;
        }
        if codes.check(hash, clock::wall_ms()) == Err(Refusal::Invalid) {
            self.limits.count_failed_login(requester, Secret::Token);
            return Err(refused(Refusal::Invalid));
        }
        let mut overdue = codes.overdue(hash, clock::wall_ms());
        overdue.truncate(SETTLED_MAX);
        for reservation in overdue {
            // The reservation stays while its account's database is unavailable.
            let Ok(is_created) = self.was_created(&reservation.account).await else {
                break;
            };
            codes = self
                .settle_reservation(tenant.as_ref(), reservation.attempt, is_created)
                .await?;
        }
        codes.check(hash, clock::wall_ms()).map_err(refused)?;
        Ok(CheckedCode { hash: *hash, tenant })
    }

    /// Creates an account, and counts a use of the code if the account is new.
    #[crate::boxed]
    pub(super) async fn create_invited(
        &self,
        account: &Account,
        code: &CheckedCode,
    ) -> Result<Created, Error> {
        let hash = &code.hash;
        let tenant = code.tenant.as_ref();
        let reservation = Reservation {
            attempt: random::number(),
            account: account.id.clone(),
            since_ms: clock::wall_ms(),
        };
        let reserve = |codes: &mut Codes| codes.reserve(hash, &reservation);
        let codes = self
            .runtime
            .databases
            .change_invitation_codes(tenant, &reserve)
            .await?;
        if !codes.is_reserved(reservation.attempt) {
            let refusal = codes.check(hash, reservation.since_ms).err();
            return Err(refused(refusal.unwrap_or(Refusal::Busy)));
        }
        // After an error here or below, the account may exist. A later registration settles the reservation.
        let created = self.records.create_account(account).await?;
        let is_created = created == Created::New;
        if let Err(error) = self
            .settle_reservation(tenant, reservation.attempt, is_created)
            .await
        {
            tracing::debug!(%error, "the use of an invitation code is counted later");
        }
        Ok(created)
    }

    #[crate::boxed]
    async fn was_created(&self, account: &AccountId) -> Result<bool, Error> {
        let exists = self.replication.find(account).await?.is_some();
        Ok(exists || self.runtime.databases.is_deleted(account).await?)
    }

    async fn settle_reservation(
        &self,
        tenant: Option<&Tenant>,
        attempt: u64,
        is_created: bool,
    ) -> Result<Codes, Error> {
        let settle = move |codes: &mut Codes| codes.settle(attempt, is_created);
        Ok(self
            .runtime
            .databases
            .change_invitation_codes(tenant, &settle)
            .await?)
    }
}
