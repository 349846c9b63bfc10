//! Creates, lists, revokes and redeems invitation codes. [`tim_core::invitation_code`] has the rules.

use super::{Accounts, Requester, parameters};
use crate::error::Error;
use tim_catalogue::administration::{NO_SUCH_INVITATION_CODE, TOO_MANY_INVITATION_CODES};
use tim_catalogue::protocol::{INVITATION_CODE_BUSY, INVITATION_CODE_INVALID};
use tim_core::id::AccountId;
use tim_core::invitation_code::{CODES_MAX, Code, CodeHash, Codes, Refusal, Reservation, new_code};
use tim_node_runtime::{clock, random};
use tim_store::{Account, Created};
use tim_wire::ErrorCode;

const USES_MAX: u32 = 1_000_000;
/// One year.
const LIFETIME_SECONDS_MAX: u64 = 366 * 86_400;
const NOTE_BYTES_MAX: usize = 200;
/// The most overdue reservations that one registration settles.
const SETTLED_MAX: usize = 8;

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
        uses: u32,
        seconds: u64,
        note: String,
    ) -> Result<(String, Code), Error> {
        self.refuse_registration()?;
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
        let (text, now_ms) = (new_code(random::bytes()), clock::wall_ms());
        let code = Code {
            hash: CodeHash::of(&text),
            note,
            created_ms: now_ms,
            expires_ms: now_ms.saturating_add_unsigned(seconds * 1_000),
            uses_max: uses,
            used: 0,
            reservations: Vec::new(),
        };
        if !self.runtime.databases.add_invitation_code(&code).await? {
            let detail = format!("{CODES_MAX} invitation codes are valid already");
            return Err(Error::refused(
                ErrorCode::OverEntry,
                &TOO_MANY_INVITATION_CODES,
                detail,
            ));
        }
        Ok((text, code))
    }

    /// Returns the valid codes, oldest first.
    #[crate::boxed]
    pub async fn invitation_codes(&self) -> Result<Vec<Code>, Error> {
        let codes = self.runtime.databases.invitation_codes().await?;
        Ok(codes.valid(clock::wall_ms()).cloned().collect())
    }

    /// Revokes a code, given its ID or the code itself, and returns it. Its accounts stay.
    #[crate::boxed]
    pub async fn revoke_invitation_code(&self, named: &str) -> Result<Code, Error> {
        let (hash, codes) = (CodeHash::of(named), self.invitation_codes().await?);
        let is_named = |code: &Code| code.hash == hash || code.hash.id().eq_ignore_ascii_case(named);
        let code = codes.into_iter().find(is_named).ok_or_else(|| {
            let detail = "no valid invitation code has this ID";
            Error::refused(ErrorCode::NotExist, &NO_SUCH_INVITATION_CODE, detail)
        })?;
        let revoked = code.hash;
        let revoke = move |codes: &mut Codes| codes.revoke(&revoked);
        self.runtime.databases.change_invitation_codes(&revoke).await?;
        Ok(code)
    }

    /// Fails unless the code has a free use. A wrong code counts as a failed login.
    #[crate::boxed]
    pub(super) async fn check_invitation_code(
        &self,
        hash: &CodeHash,
        requester: Requester,
    ) -> Result<(), Error> {
        self.check_login_limit(requester)?;
        let mut codes = self.runtime.databases.invitation_codes().await?;
        if codes.check(hash, clock::wall_ms()) == Err(Refusal::Invalid) {
            self.count_failed_login(requester);
            return Err(refused(Refusal::Invalid));
        }
        let mut overdue = codes.overdue(hash, clock::wall_ms());
        overdue.truncate(SETTLED_MAX);
        for reservation in overdue {
            // The reservation stays while its account's database is unavailable.
            let Ok(is_created) = Box::pin(self.was_created(&reservation.account)).await else {
                break;
            };
            codes = self.settle_reservation(reservation.attempt, is_created).await?;
        }
        codes.check(hash, clock::wall_ms()).map_err(refused)
    }

    /// Creates an account, and counts a use of the code if the account is new.
    #[crate::boxed]
    pub(super) async fn create_invited(&self, account: &Account, hash: &CodeHash) -> Result<Created, Error> {
        let reservation = Reservation {
            attempt: random::number(),
            account: account.id.clone(),
            since_ms: clock::wall_ms(),
        };
        let reserve = |codes: &mut Codes| codes.reserve(hash, &reservation);
        let codes = self.runtime.databases.change_invitation_codes(&reserve).await?;
        if !codes.is_reserved(reservation.attempt) {
            let refusal = codes.check(hash, reservation.since_ms).err();
            return Err(refused(refusal.unwrap_or(Refusal::Busy)));
        }
        // After an error here or below, the account may exist. A later registration settles the reservation.
        let created = Box::pin(self.create_account(account)).await?;
        let is_created = created == Created::New;
        if let Err(error) = self.settle_reservation(reservation.attempt, is_created).await {
            tracing::debug!(%error, "the use of an invitation code is counted later");
        }
        Ok(created)
    }

    async fn was_created(&self, account: &AccountId) -> Result<bool, Error> {
        let exists = self.find(account).await?.is_some();
        Ok(exists || self.runtime.databases.is_deleted(account).await?)
    }

    async fn settle_reservation(&self, attempt: u64, is_created: bool) -> Result<Codes, Error> {
        let settle = move |codes: &mut Codes| codes.settle(attempt, is_created);
        Ok(self.runtime.databases.change_invitation_codes(&settle).await?)
    }
}
