//! Logins of sessions.

use super::grants::Grant;
use super::login_tokens::wrong_token;
use super::token_sessions::Presented;
use super::{Asker, Verified, devices, revocation};
use crate::commands::Refusal;
use crate::node::Node;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Instant;
use tim_core::id::{AccountId, DeviceClass};
use tim_store::SecurityStamp;
use tim_wire::{ErrorCode, TimAuth};

/// Who logs in, once that is proved, and what others are told of it.
#[derive(Debug)]
pub(super) struct Principal {
    pub(super) account: AccountId,
    pub(super) domain: Option<String>,
    pub(super) extend: Option<BTreeMap<String, String>>,
    /// The stamp under which the credential was checked; `None` for the current one.
    pub(super) stamp: Option<SecurityStamp>,
    /// The login token, which is claimed only after every other check has passed.
    pub(super) token: Option<Presented>,
}

impl Principal {
    /// As the login says it.
    pub(super) fn new(account: AccountId, auth: &TimAuth) -> Self {
        Self {
            account,
            domain: auth.domain.clone(),
            extend: auth.extend.clone(),
            stamp: None,
            token: None,
        }
    }

    fn verified(verified: Verified, auth: &TimAuth) -> Self {
        Self {
            stamp: verified.stamp,
            ..Self::new(verified.account, auth)
        }
    }
}

/// Who has logged in.
#[derive(Debug)]
pub(crate) struct LoggedIn {
    pub(crate) account: AccountId,
    pub(crate) domain: Option<String>,
    pub(crate) extend: Option<BTreeMap<String, String>>,
    /// When, by the account's own reckoning.
    pub(crate) logged_in_ms: u64,
    pub(crate) grant: Grant,
    /// Whether a used token resumed an earlier session.
    pub(crate) is_resumed: bool,
    /// When the stamp was read, if the credential does not depend on it. Earlier revocations, such as the one that a JWT
    /// login causes itself, do not concern this login.
    pub(crate) stamp_read: Option<Instant>,
}

/// Decides a login.
pub(crate) async fn log_in(node: &Node, auth: &TimAuth, from: IpAddr) -> Result<LoggedIn, Refusal> {
    let asker = Asker::client(from);
    let token = auth.token.as_ref().filter(|token| !token.is_empty());
    let Some(token) = token else {
        let verified = by_password(node, auth, asker).await?.ok_or_else(denied)?;
        return Box::pin(admit(node, auth, Principal::verified(verified, auth))).await;
    };
    let by_token = Box::pin(node.accounts.by_token(node, (auth, token), asker));
    if let Some(principal) = by_token.await? {
        match Box::pin(admit(node, auth, principal)).await {
            // Another login was faster with it, perhaps the same client's, whose connection broke.
            Err(refusal) if refusal.code == ErrorCode::Token => {}
            decided => return decided,
        }
    }
    // Client libraries go on sending the token of an earlier login beside a password that was given since.
    let given = |field: &Option<String>| field.as_ref().is_some_and(|text| !text.is_empty());
    if !given(&auth.name) || !given(&auth.pwd) {
        return Err(wrong_token());
    }
    let password_alone = TimAuth {
        token: None,
        ..auth.clone()
    };
    let verified = by_password(node, &password_alone, asker).await?;
    let verified = verified.ok_or_else(wrong_token)?;
    Box::pin(admit(node, auth, Principal::verified(verified, auth))).await
}

fn denied() -> Refusal {
    Refusal::plain(ErrorCode::PermissionDenied, "wrong_password")
}

/// Whose name and password these are; missing ones are nobody's.
async fn by_password(node: &Node, auth: &TimAuth, asker: Asker) -> Result<Option<Verified>, Refusal> {
    match Box::pin(node.accounts.verify(node, auth, asker)).await {
        Err(refusal) if refusal.code == ErrorCode::Parameters => Ok(None),
        verified => verified,
    }
}

/// Whether an account may have one more session now.
async fn admit(node: &Node, auth: &TimAuth, principal: Principal) -> Result<LoggedIn, Refusal> {
    let Principal {
        account,
        domain,
        extend,
        stamp,
        token,
    } = principal;
    let blocked = node.databases.blocked_until(&account).await;
    if let Some(until_ms) = blocked.map_err(|report| Refusal::database(&report))? {
        return Err(Refusal::blocked(until_ms));
    }
    let stamp_read = stamp.is_none().then(Instant::now);
    let stamp = match stamp {
        Some(stamp) => stamp,
        None => revocation::current_stamp(node, &account)
            .await?
            .ok_or_else(denied)?,
    };
    if let Some(token) = &token {
        Box::pin(token.check(node)).await?;
    }
    let class = DeviceClass(auth.termtyp.unwrap_or(0));
    let logged_in_ms = Box::pin(devices::admit(node, &account, class)).await?;
    let grant = node.accounts.grants.grant(account.clone(), stamp);
    if let Some(token) = &token {
        Box::pin(token.claim(node, auth, &grant, stamp)).await?;
    }
    Ok(LoggedIn {
        account,
        domain,
        extend,
        logged_in_ms,
        grant,
        stamp_read,
        is_resumed: token.is_some_and(|token| token.previous.is_some()),
    })
}
