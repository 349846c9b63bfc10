//! Tokens that stand for a login: ours, which open one session, and those of another user system.

use super::grants::Proof;
use super::login::Authenticated;
use super::token_sessions::Presented;
use super::{Accounts, Asker, LoginName, Verified, jwt, revocation};
use crate::error::Error;
use tim_core::id::AccountId;
use tim_node_runtime::databases::token_record::TokenRecord;
use tim_node_runtime::session::Sender;
use tim_node_runtime::{clock, random};
use tim_wire::{LoginToken, Tid, TimAuth, Token};

impl Accounts {
    /// A login token for an account, and when it ends in Unix milliseconds. Domain and free map of the owner become those of
    /// the login.
    #[crate::boxed]
    pub async fn make_token(&self, verified: &Verified, owner: Tid) -> Result<(LoginToken, i64), Error> {
        // An external user may not have logged in yet, and needs a row for the stamp.
        if self.users.are_elsewhere() {
            self.ensure(&verified.account).await?;
        }
        let stamp = match verified.stamp {
            Some(stamp) => Some(stamp),
            None => revocation::current_stamp(&self.runtime, &verified.account).await?,
        };
        let stamp = stamp.ok_or(Error::NoSuchAccount)?;
        let record = TokenRecord::new(Sender::bounded(owner), stamp);
        let token = LoginToken::from_random(random::number());
        let lifetime_ms =
            i64::try_from(self.runtime.config.sessions.token_lifetime_seconds * 1_000).unwrap_or(i64::MAX);
        let expires_ms = clock::wall_ms().saturating_add(lifetime_ms);
        self.runtime
            .databases
            .put_token(token, &record, expires_ms)
            .await?;
        Ok((token, expires_ms))
    }

    /// Whose token it is. Nothing where it is nobody's, or not any more.
    ///
    /// # Errors
    /// It stands for somebody who may not log in, or for somebody else than the login names; or that cannot be found out now.
    pub(super) async fn by_token(
        &self,
        (auth, token): (&TimAuth, &Token),
        asker: Asker,
    ) -> Result<Option<Authenticated>, Error> {
        if let (Some(tokens), Token::Text(text)) = (&self.tokens, token)
            && text.contains('.')
        {
            return Box::pin(self.by_foreign_token(tokens, (auth, text), asker)).await;
        }
        Box::pin(self.by_own_token((auth, token), asker)).await
    }

    /// By a token of another user system; the account is made where there is none yet.
    async fn by_foreign_token(
        &self,
        tokens: &jwt::Tokens,
        (auth, token): (&TimAuth, &str),
        asker: Asker,
    ) -> Result<Option<Authenticated>, Error> {
        self.may_guess(asker)?;
        let identity = match tokens.identity(token).await {
            Ok(identity) => identity,
            Err(jwt::Denied::NoKeys) => {
                return Err(Error::Unavailable(
                    &tim_catalogue::node::ISSUER_KEYS_UNREADABLE,
                    "the JWT issuer's keys are unavailable".to_owned(),
                ));
            }
            Err(jwt::Denied::Wrong) => {
                self.guessed_wrong(asker);
                return Ok(None);
            }
        };
        let wrong = || {
            self.guessed_wrong(asker);
            Error::WrongToken
        };
        let name = identity.account(&self.runtime.ids, auth).ok_or_else(wrong)?;
        if !self.callback_agrees_to_jwt((auth, &identity), asker).await? {
            return Err(Error::RejectedByCallback);
        }
        if !self.open_for_jwt(tokens, &name).await? {
            return Err(wrong());
        }
        Ok(Some(Authenticated {
            domain: identity.domain,
            ..Authenticated::new(name.id, auth)
        }))
    }

    /// By one of ours: an unused one, or a used one that resumes its session.
    async fn by_own_token(
        &self,
        (auth, token): (&TimAuth, &Token),
        asker: Asker,
    ) -> Result<Option<Authenticated>, Error> {
        let Some(token) = token.login_token() else {
            return Ok(None);
        };
        let unused = self.runtime.databases.find_token(token).await;
        let record = match unused? {
            Some(record) => match self.names_owner(auth, &record.owner).await? {
                true => record,
                false => return Err(Error::WrongToken),
            },
            None => match Box::pin(self.find_resumable((auth, token), asker)).await? {
                Some(record) => record,
                None => return Ok(None),
            },
        };
        let TokenRecord { owner, state } = record;
        let account = AccountId::new(&owner.node).map_err(|_| Error::WrongToken)?;
        if self.users.are_elsewhere() {
            let usable = match (state.stamp, &state.holder) {
                // Older nodes issue tokens without a stamp, and without creating the row.
                (None, _) => self.ensure(&account).await?,
                // The external system may have removed the user since the first login.
                (Some(_), Some(_)) => self.exists(&account).await?,
                (Some(_), None) => true,
            };
            if !usable {
                return Err(Error::WrongToken);
            }
        }
        let current = revocation::current_stamp(&self.runtime, &account).await?;
        let current = current.ok_or(Error::WrongToken)?;
        // What the token was made with was checked then, if anything was; the login says the rest.
        Ok(Some(Authenticated {
            account,
            domain: owner.domain.or_else(|| auth.domain.clone()),
            extend: owner.extend.or_else(|| auth.extend.clone()),
            stamp: Some(current),
            reread: None,
            proof: Proof::Token,
            // Not taken yet: who has named somebody else by mistake, is to come again later, or came while a database was away, has
            // another try.
            token: Some(Presented {
                token,
                is_revoked: state.stamp.is_some_and(|stamp| stamp < current),
                previous: state.holder,
            }),
        }))
    }

    /// Whether a login names the owner of its token, if it names anybody: one generation of clients does. It says the name
    /// that the token was asked for with, which is the account's id where a backend asked by that.
    async fn names_owner(&self, auth: &TimAuth, owner: &Tid) -> Result<bool, Error> {
        let given = |text: &&str| !text.is_empty();
        let Some(name) = auth.name.as_deref().filter(given) else {
            return Ok(true);
        };
        if name == owner.node || !self.users.have_ids_of_their_names() {
            return Ok(true);
        }
        let domain = auth.domain.as_deref().filter(given);
        match LoginName::new(&self.runtime.ids, name, domain.or(owner.domain.as_deref())) {
            Some(name) if name.id.as_str() == owner.node => Ok(!self.is_taken(&name).await?),
            _ => Ok(false),
        }
    }
}
