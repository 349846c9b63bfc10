//! Tokens that stand for a login: ours, which open one session, and those of another user system.

use super::login::Principal;
use super::token_record::TokenRecord;
use super::token_sessions::Presented;
use super::{Accounts, Asker, Verified, jwt, revocation};
use crate::commands::Refusal;
use crate::node::Node;
use crate::session::Sender;
use tim_core::id::AccountId;
use tim_wire::{ErrorCode, LoginToken, Tid, TimAuth, Token};

impl Accounts {
    /// A login token for an account, and when it ends in Unix milliseconds. Domain and free map of the owner become those of
    /// the login.
    pub(crate) async fn make_token(
        &self,
        node: &Node,
        verified: &Verified,
        owner: Tid,
    ) -> Result<(LoginToken, i64), Refusal> {
        // An external user may not have logged in yet, and needs a row for the stamp.
        if self.users.are_elsewhere() {
            self.ensure(node, &verified.account).await?;
        }
        let stamp = match verified.stamp {
            Some(stamp) => Some(stamp),
            None => revocation::current_stamp(node, &verified.account).await?,
        };
        let stamp = stamp.ok_or_else(|| Refusal::plain(ErrorCode::Account, "no_such_account"))?;
        let record = TokenRecord::new(Sender::bounded(owner), stamp);
        let token = LoginToken::from_random(crate::random::number());
        let lifetime_ms =
            i64::try_from(node.config.sessions.token_lifetime_seconds * 1_000).unwrap_or(i64::MAX);
        let expires_ms = crate::clock::wall_ms().saturating_add(lifetime_ms);
        node.databases
            .put_token(token, &record, expires_ms)
            .await
            .map_err(|report| Refusal::database(&report))?;
        Ok((token, expires_ms))
    }

    /// Whose token it is. Nothing where it is nobody's, or not any more.
    ///
    /// # Errors
    /// It stands for somebody who may not log in, or for somebody else than the login names; or that cannot be found out now.
    pub(super) async fn by_token(
        &self,
        node: &Node,
        (auth, token): (&TimAuth, &Token),
        asker: Asker,
    ) -> Result<Option<Principal>, Refusal> {
        if let (Some(tokens), Token::Text(text)) = (&self.tokens, token)
            && text.contains('.')
        {
            return Box::pin(self.by_foreign_token(node, tokens, (auth, text), asker)).await;
        }
        Box::pin(self.by_own_token(node, (auth, token), asker)).await
    }

    /// By a token of another user system; the account is made where there is none yet.
    async fn by_foreign_token(
        &self,
        node: &Node,
        tokens: &jwt::Tokens,
        (auth, token): (&TimAuth, &str),
        asker: Asker,
    ) -> Result<Option<Principal>, Refusal> {
        self.may_guess(node, asker)?;
        let identity = match tokens.identity(token).await {
            Ok(identity) => identity,
            Err(jwt::Denied::NoKeys) => return Err(Refusal::issuer_unknown()),
            Err(jwt::Denied::Wrong) => {
                self.guessed_wrong(node, asker);
                return Ok(None);
            }
        };
        let wrong = || {
            self.guessed_wrong(node, asker);
            wrong_token()
        };
        let account = identity.account(&node.ids, auth).ok_or_else(wrong)?;
        if !self
            .callback_agrees_to_jwt(node, (auth, &identity), asker)
            .await?
        {
            return Err(Refusal::plain(ErrorCode::PermissionDenied, "refused_by_callback"));
        }
        if !self.open_for_jwt(node, tokens, &account).await? {
            return Err(wrong());
        }
        Ok(Some(Principal {
            domain: identity.domain,
            ..Principal::new(account, auth)
        }))
    }

    /// By one of ours: an unused one, or a used one that resumes its session.
    async fn by_own_token(
        &self,
        node: &Node,
        (auth, token): (&TimAuth, &Token),
        asker: Asker,
    ) -> Result<Option<Principal>, Refusal> {
        let Some(token) = token.login_token() else {
            return Ok(None);
        };
        let unused = node.databases.find_token(token).await;
        let record = match unused.map_err(|report| Refusal::database(&report))? {
            Some(record) if !self.names_owner(node, auth, &record.owner) => return Err(wrong_token()),
            Some(record) => record,
            None => match Box::pin(self.find_resumable(node, (auth, token), asker)).await? {
                Some(record) => record,
                None => return Ok(None),
            },
        };
        let TokenRecord { owner, state } = record;
        let account = AccountId::new(&owner.node).map_err(|_| wrong_token())?;
        if self.users.are_elsewhere() {
            let usable = match (state.stamp, &state.holder) {
                // Older nodes issue tokens without a stamp, and without creating the row.
                (None, _) => self.ensure(node, &account).await?,
                // The external system may have removed the user since the first login.
                (Some(_), Some(_)) => self.exists(node, &account).await?,
                (Some(_), None) => true,
            };
            if !usable {
                return Err(wrong_token());
            }
        }
        let current = revocation::current_stamp(node, &account).await?;
        let current = current.ok_or_else(wrong_token)?;
        // What the token was made with was checked then, if anything was; the login says the rest.
        Ok(Some(Principal {
            account,
            domain: owner.domain.or_else(|| auth.domain.clone()),
            extend: owner.extend.or_else(|| auth.extend.clone()),
            stamp: Some(current),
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
    fn names_owner(&self, node: &Node, auth: &TimAuth, owner: &Tid) -> bool {
        let given = |text: &&str| !text.is_empty();
        let Some(name) = auth.name.as_deref().filter(given) else {
            return true;
        };
        if name == owner.node || !self.users.have_ids_of_their_names() {
            return true;
        }
        let domain = auth.domain.as_deref().filter(given);
        let domain = domain.or(owner.domain.as_deref()).unwrap_or_default();
        node.ids.account_id(name, domain) == owner.node
    }
}

/// The answer to a token that lets nobody in.
pub(super) fn wrong_token() -> Refusal {
    Refusal::plain(ErrorCode::Token, "wrong_token")
}
