//! The cluster's own login tokens, each of which opens one session.

use super::authenticated::Authenticated;
use super::records::Records;
use super::token_sessions::{Presented, TokenSessions};
use super::users::Users;
use super::{LoginName, Requester, Verified, stamps};
use crate::error::Error;
use std::sync::Arc;
use tim_core::device::origin::OwnerLogin;
use tim_core::id::AccountId;
use tim_core::proof::Proof;
use tim_node_runtime::databases::token_record::TokenRecord;
use tim_node_runtime::session::Sender;
use tim_node_runtime::{Runtime, clock, random};
use tim_wire::{LoginToken, Tid, TimAuth, Token};

/// Issues and looks up login tokens.
#[derive(Debug)]
pub struct LoginTokens {
    pub(super) runtime: Arc<Runtime>,
    pub(super) users: Arc<Users>,
    pub(super) records: Arc<Records>,
    pub(super) token_sessions: Arc<TokenSessions>,
}

impl LoginTokens {
    /// Issues a login token, and returns it with its expiry in Unix milliseconds. The login takes its domain
    /// and `extend` from `owner`.
    #[crate::boxed]
    pub async fn make_token(&self, verified: &Verified, owner: Tid) -> Result<(LoginToken, i64), Error> {
        // An account whose password was checked is no bot.
        if verified.stamp.is_none() {
            self.records.refuse_bot(&verified.account, "login token").await?;
        }
        // An external user may not have logged in yet, and needs a row for the stamp.
        if self.users.are_external() {
            self.records.ensure(&verified.account).await?;
        }
        let stamp = match verified.stamp {
            Some(stamp) => Some(stamp),
            None => stamps::current_stamp(&self.runtime, &verified.account).await?,
        };
        let stamp = stamp.ok_or(Error::NoSuchAccount)?;
        self.store(&TokenRecord::new(Sender::bounded(owner), stamp)).await
    }

    /// Issues a token for an address, which works only while the owner's login does.
    #[crate::boxed]
    pub(crate) async fn make_address_token(
        &self,
        address: &AccountId,
        origin: OwnerLogin,
    ) -> Result<LoginToken, Error> {
        let stamp = stamps::current_stamp(&self.runtime, address).await?;
        let mut record = TokenRecord::new(Tid::of(address.as_str()), stamp.ok_or(Error::NoSuchAccount)?);
        record.state.origin = Some(origin);
        let (token, _) = self.store(&record).await?;
        Ok(token)
    }

    #[crate::boxed]
    async fn store(&self, record: &TokenRecord) -> Result<(LoginToken, i64), Error> {
        let token = LoginToken::from_random(random::number());
        let lifetime_ms =
            i64::try_from(self.runtime.config.sessions.token_lifetime_seconds * 1_000).unwrap_or(i64::MAX);
        let expires_ms = clock::wall_ms().saturating_add(lifetime_ms);
        self.runtime
            .databases
            .put_token(token, record, expires_ms)
            .await?;
        Ok((token, expires_ms))
    }

    /// Authenticates by one of the cluster's tokens: an unused one, or a used one that resumes its session.
    #[crate::boxed]
    pub(super) async fn authenticate(
        &self,
        (auth, token): (&TimAuth, &Token),
        requester: Requester,
    ) -> Result<Option<Authenticated>, Error> {
        let Some(token) = token.login_token() else {
            return Ok(None);
        };
        let unused = self.runtime.databases.find_token(token).await;
        let record = match unused? {
            Some(record) => {
                if self.names_owner(auth, &record.owner).await? {
                    record
                } else {
                    return Err(Error::WrongToken);
                }
            }
            None => match self
                .token_sessions
                .find_resumable((auth, token), requester)
                .await?
            {
                Some(record) => record,
                None => return Ok(None),
            },
        };
        let TokenRecord { owner, state } = record;
        let account = AccountId::new(&owner.node).map_err(|_| Error::WrongToken)?;
        if self.users.are_external() {
            let usable = match (state.stamp, &state.holder) {
                // A token in the stored format without a stamp may predate the row.
                (None, _) => self.records.ensure(&account).await?,
                // The external system may have removed the user since the first login.
                (Some(_), Some(_)) => self.records.exists(&account).await?,
                (Some(_), None) => true,
            };
            if !usable {
                return Err(Error::WrongToken);
            }
        }
        let current = stamps::current_stamp(&self.runtime, &account).await?;
        let current = current.ok_or(Error::WrongToken)?;
        // The token's domain and `extend` were checked when it was issued. The login supplies only the
        // missing ones.
        Ok(Some(Authenticated {
            account,
            domain: owner.domain.or_else(|| auth.domain.clone()),
            extend: owner.extend.or_else(|| auth.extend.clone()),
            stamp: Some(current),
            reread: None,
            proof: match state.origin {
                Some(_) => Proof::Address,
                None => Proof::LoginToken,
            },
            bot_device: None,
            signed_on: None,
            origin: state.origin,
            basis: None,
            // Not claimed yet, so the client can retry after a wrong name, a rate limit or a database outage.
            token: Some(Presented {
                token,
                is_revoked: state.stamp.is_some_and(|stamp| stamp != current),
                previous: state.holder,
            }),
        }))
    }

    /// Returns whether a login names the token's owner or no user at all. One generation of clients sends the
    /// name that the token was requested with, which is the account ID if a backend requested it by ID.
    async fn names_owner(&self, auth: &TimAuth, owner: &Tid) -> Result<bool, Error> {
        let given = |text: &&str| !text.is_empty();
        let Some(name) = auth.name.as_deref().filter(given) else {
            return Ok(true);
        };
        if name == owner.node || !self.users.derives_ids_from_names() {
            return Ok(true);
        }
        let domain = auth.domain.as_deref().filter(given);
        match LoginName::new(&self.runtime.ids, name, domain.or(owner.domain.as_deref())) {
            Some(name) if name.id.as_str() == owner.node => self.records.confirm_name(&name).await,
            _ => Ok(false),
        }
    }
}
