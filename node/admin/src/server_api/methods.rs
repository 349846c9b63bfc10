//! The methods of the server API. Those for rosters and rooms are in [`super::people`].

use super::{convert, machine, people};
use crate::access::{Admin, Caller, Concerned};
use crate::ack::Ack;
use crate::operations;
use crate::operations::TARGETS_MAX;
use crate::problem::Problem;
use bytes::Bytes;
use std::sync::Arc;
use tim_core::id::{AccountId, SessionId};
use tim_node_service::accounts::password_change::{Change, PasswordChange};
use tim_node_service::accounts::{Requester, online};
use tim_node_service::{Principal, Service, tim};
use tim_wire::frame::client_frame;
use tim_wire::server_api::{
    AdmAck, AdmMessage, AdmMessageBroadcast, AdmOnlineUser, AdmPresenceBroadcast, AdmProxyMessage,
    AdmSysBlockList, AdmSysBlockUser, AdmTidList, AdmToken, AuthBean, Call, Message, ModifyPwd,
};
use tim_wire::{Command, Encoding, ErrorCode, WireStruct};

/// `admtype` of a token: the name is a login name, and its password is checked.
const WITH_PASSWORD: i8 = 0;
/// The name is a login name.
const BY_NAME: i8 = 1;
/// The name is the account's id.
const BY_NODE: i8 = 2;
/// The `rtype` of [`Call::Vroom`] that creates a virtual room.
const CREATE: i8 = 1;
/// Maximum accounts that one call blocks.
const BLOCKED_MAX: usize = 1_000;
/// Maximum devices that [`Call::OnlineUser`] scans. Larger clusters need the pages of `/api/v1/sessions`.
const ONLINE_MAX: usize = 100_000;
/// Maximum devices in one response.
const ONLINE_PAGE_MAX: usize = 10_000;
/// Page size when querying the nodes.
const ASKED_AT_ONCE: usize = 1_000;

/// A method's result.
pub(super) enum Answer {
    Ack(Ack),
    Bytes(Bytes),
}

/// Encodes an error response.
pub(super) fn refused(message: &Message, call: &Call, problem: &Problem) -> Bytes {
    let (code, text) = problem.wire();
    machine::refused(message, call, code, &text)
}

/// Returns a required, non-empty text field.
pub(super) fn text(field: &str, given: Option<String>) -> Result<String, Problem> {
    let given = given.filter(|text| !text.is_empty());
    given.ok_or_else(|| Problem::field(field, "is missing"))
}

/// Returns a required account field.
pub(super) fn account(field: &str, given: Option<String>) -> Result<AccountId, Problem> {
    operations::account(field, &text(field, given)?)
}

/// Runs a call, and returns the encoded response.
#[crate::boxed]
pub(super) async fn answer(caller: &Caller<Admin>, message: &Message, call: Call) -> Bytes {
    let asked = call.clone();
    match result(caller, message, call).await {
        Ok(Answer::Ack(ack)) => message.reply(&AdmAck::from(ack)).to_bytes(),
        Ok(Answer::Bytes(bytes)) => bytes,
        Err(problem) => refused(message, &asked, &problem),
    }
}

#[crate::boxed]
async fn result(caller: &Caller<Admin>, message: &Message, call: Call) -> Result<Answer, Problem> {
    let ack = match call {
        // The connection's state machine handles these.
        Call::Ping | Call::Auth(_) => Ack::Done,
        Call::Token(given) => token(caller, given).await?,
        Call::Register(given) => register(caller, given).await?,
        Call::ModifyPwd(given) => change_password(caller, given).await?,
        Call::ModifyUserInfo(given) => {
            let whose = account("node", given.node)?;
            let profile = given.userbean.unwrap_or_default();
            let work = operations::change_profile(Arc::clone(&caller.service), whose.clone(), profile);
            caller.change("change_profile", Some(&whose), work).await?;
            Ack::Done
        }
        Call::SysBlockUser(given) => block(caller, given).await?,
        Call::SysBlockList => {
            let listed = caller
                .read("list_blocks", operations::blocks(&caller.service))
                .await?;
            let ends = listed
                .into_iter()
                .map(|(account, until_ms)| (account.as_str().to_owned(), until_ms / 1_000));
            let list = AdmSysBlockList {
                usermap: Some(ends.collect()),
            };
            return Ok(Answer::Bytes(message.reply(&list).to_bytes()));
        }
        Call::OnlineUser(given) => {
            let work = async { Ok(online(&caller.service, &given).await) };
            let list = caller.read("list_online", work).await?;
            return Ok(Answer::Bytes(message.reply(&list).to_bytes()));
        }
        Call::Detect(given) => {
            let accounts = operations::accounts_among(&given.nodes.unwrap_or_default());
            let concerned = Concerned::from(&accounts[..]);
            let work = operations::probe(Arc::clone(&caller.service), accounts);
            caller.change("probe_clients", concerned, work).await?;
            Ack::Done
        }
        Call::TimMessageBroadcast(given) => tell(caller, given).await?,
        Call::TimPresenceBroadcast(given) => tell_presence(caller, given).await?,
        Call::ProxyMessage(given) => send_as(caller, given).await?,
        Call::Vroom(given) => {
            let owner = account("node", given.node)?;
            if given.rtype != Some(CREATE) {
                return Err(Problem::field("rtype", "valid: 1 (create)"));
            }
            let work = operations::create_virtual_room(Arc::clone(&caller.service), owner.clone());
            let made = caller.make("create_virtual_room", &owner, work, |concerned, room| {
                concerned.room(room)
            });
            Ack::named(&made.await?)
        }
        call => return people::result(caller, message, call).await,
    };
    Ok(Answer::Ack(ack))
}

#[crate::boxed]
async fn token(caller: &Caller<Admin>, given: AdmToken) -> Result<Ack, Problem> {
    let service = Arc::clone(&caller.service);
    let name = text("name", given.name)?;
    let verified = match given.admtype.unwrap_or(WITH_PASSWORD) {
        WITH_PASSWORD => {
            let password = text("password", given.password)?;
            let auth = operations::credentials(name, password, given.domain.clone());
            match operations::owner(&service, &auth).await? {
                Some(verified) => verified,
                None => return Ok(Ack::WrongPassword),
            }
        }
        BY_NAME => operations::resolve(&service, &name, given.domain.as_deref())
            .await?
            .into(),
        BY_NODE => operations::account("name", &name)?.into(),
        other => {
            return Err(Problem::field("admtype", &format!("{other}; valid: 0, 1, 2")));
        }
    };
    let account = verified.account.clone();
    let work = operations::make_token(service, verified, given.domain);
    let (token, _) = caller.change("make_login_token", Some(&account), work).await?;
    Ok(Ack::Token(account, token))
}

#[crate::boxed]
async fn register(caller: &Caller<Admin>, given: AuthBean) -> Result<Ack, Problem> {
    let service = Arc::clone(&caller.service);
    let name = text("username", given.username)?;
    let password = text("password", given.password)?;
    let id = operations::id_of(&service, &name, given.domain.as_deref());
    let auth = operations::credentials(name, password, given.domain);
    let work = operations::register(service, auth);
    Ok(Ack::named(
        caller
            .change("register_account", id.as_ref(), work)
            .await?
            .as_str(),
    ))
}

/// The positional arguments are the account, current password, new password and domain. Without the current
/// password, this is a reset.
#[crate::boxed]
async fn change_password(caller: &Caller<Admin>, given: ModifyPwd) -> Result<Ack, Problem> {
    let whose = account("fromnode", given.node)?;
    let new = text("newpwd", given.newpwd)?;
    let service = Arc::clone(&caller.service);
    let account = whose.clone();
    let Some(old) = given.oldpwd.filter(|old| !old.is_empty()) else {
        let work = operations::set_password(service, account, new);
        caller.change("set_password", Some(&whose), work).await?;
        return Ok(Ack::Done);
    };
    let domain = given.domain.unwrap_or_default();
    let work = async move {
        let change = Change {
            account: &account,
            session: None,
            domain: &domain,
            old,
            new,
        };
        let changed = service.accounts.change_password(Requester::Administrator, change);
        Ok(changed.await?)
    };
    match caller.change("change_password", Some(&whose), work).await? {
        PasswordChange::Changed => Ok(Ack::Done),
        PasswordChange::WrongPassword => {
            let code = ErrorCode::ModifyPassword;
            Ok(Ack::Refused(code, code.info().to_owned()))
        }
    }
}

/// Blocks accounts for a number of seconds. A negative number lifts the blocks, and 0 only ends the sessions,
/// as in upstream tim.
#[crate::boxed]
async fn block(caller: &Caller<Admin>, given: AdmSysBlockUser) -> Result<Ack, Problem> {
    let names = given.nodelist.unwrap_or_default();
    if names.is_empty() || names.len() > BLOCKED_MAX {
        let observed = format!("{} accounts; valid: 1 to {BLOCKED_MAX}", names.len());
        return Err(Problem::field("nodelist", &observed));
    }
    let (operation, done, ends) = match given.blocktime.unwrap_or_default() {
        0 => ("end_sessions", "logged out", None),
        seconds => {
            let (operation, until_ms) = operations::block_for("blocktime", seconds)?;
            let done = if until_ms == 0 { "unblocked" } else { "blocked" };
            (operation, done, Some(until_ms))
        }
    };
    let count = names.len();
    let mut left = Vec::new();
    for name in names {
        // An unknown or invalid account does not stop the others.
        if let Err(problem) = block_one(caller, &name, operation, ends).await {
            left.push((name, problem));
        }
    }
    Ok(Ack::of_each(count, &left, done))
}

/// Blocks an account until a time in Unix milliseconds. 0 lifts the block, and `None` only ends its sessions.
async fn block_one(
    caller: &Caller<Admin>,
    name: &str,
    operation: &'static str,
    ends: Option<i64>,
) -> Result<(), Problem> {
    let account = operations::account("nodelist", name)?;
    let service = Arc::clone(&caller.service);
    let whose = account.clone();
    let work = async move {
        match ends {
            Some(until_ms) => operations::block(service, whose, until_ms).await.map(|_| ()),
            None => operations::log_out(service, whose).await.map(|_| ()),
        }
    };
    caller.change(operation, Some(&account), work).await
}

/// Lists one address per online device, starting at `index`.
#[crate::boxed]
async fn online(service: &Service, given: &AdmOnlineUser) -> AdmTidList {
    let from = usize::try_from(given.index.unwrap_or_default()).unwrap_or_default();
    let wanted = usize::try_from(given.limit.unwrap_or_default()).unwrap_or_default();
    let wanted = if wanted == 0 {
        ONLINE_PAGE_MAX
    } else {
        wanted.min(ONLINE_PAGE_MAX)
    };
    let mut tidlist = Vec::new();
    let mut count = 0_usize;
    let mut after = None;
    loop {
        let page = online::list(&service.runtime, after.as_ref(), ASKED_AT_ONCE).await;
        after = page.accounts.last().map(|(account, _)| account.clone());
        for (_, devices) in page.accounts {
            for device in devices.into_values().flatten() {
                if (from..from.saturating_add(wanted)).contains(&count) {
                    tidlist.push(online::listed(&device));
                }
                count += 1;
            }
        }
        if !page.more || count >= ONLINE_MAX {
            let size = i64::try_from(count).ok();
            return AdmTidList {
                tidlist: Some(tidlist),
                size,
            };
        }
    }
}

#[crate::boxed]
async fn tell(caller: &Caller<Admin>, given: AdmMessageBroadcast) -> Result<Ack, Problem> {
    let accounts = operations::any_targets("nodes", &given.nodes.unwrap_or_default())?;
    let message = convert::message(given.message.unwrap_or_default());
    let message = tim::system_message(message)?;
    let count = accounts.len();
    let concerned = Concerned::from(&accounts[..]);
    let work = operations::tell(Arc::clone(&caller.service), accounts, message);
    let untold = caller.change("send_system_message", concerned, work).await?;
    Ok(Ack::of_untold(count, &untold))
}

#[crate::boxed]
async fn tell_presence(caller: &Caller<Admin>, given: AdmPresenceBroadcast) -> Result<Ack, Problem> {
    let presence = given.presence.unwrap_or_default();
    let mut names = given.nodes.unwrap_or_default();
    names.extend(presence.to_node.clone().filter(|service| !service.is_empty()));
    names.extend(presence.to_list.clone().unwrap_or_default());
    let accounts = operations::any_targets("nodes", &names)?;
    let presence = convert::presence(presence);
    let mut concerned = Concerned::default();
    if let Some(from) = &presence.from_tid {
        operations::account("fromNode", &from.node)?;
        concerned = concerned.account(&from.node);
    }
    let concerned = accounts
        .iter()
        .fold(concerned, |all, account| all.account(account.as_str()));
    let service = Arc::clone(&caller.service);
    let work = async move {
        for accounts in accounts.chunks(TARGETS_MAX) {
            service
                .presence
                .broadcast_presence(accounts.to_vec(), &presence)
                .await?;
        }
        Ok(())
    };
    caller.change("send_presence", concerned, work).await?;
    Ok(Ack::Done)
}

/// Parses a connection ID, which is the numeric form of `n2` in the login response.
pub(super) fn connection(number: Option<i64>, field: &str) -> Result<SessionId, Problem> {
    let number = number.filter(|number| *number != 0);
    let number = number.ok_or_else(|| Problem::field(field, "is missing"))?;
    Ok(SessionId(number.cast_unsigned()))
}

/// Sends a message on behalf of a connection if one is given. tim 2.1 backends give only the account, which
/// need not be online.
#[crate::boxed]
async fn send_as(caller: &Caller<Admin>, given: AdmProxyMessage) -> Result<Ack, Problem> {
    let message = given.message.unwrap_or_default();
    if given.connectid.unwrap_or_default() == 0 {
        return send_for(caller, message).await;
    }
    let session = connection(given.connectid, "connectid")?;
    let message = convert::message(message);
    let payload = message.encode_payload(Encoding::Thrift);
    let frame = client_frame(Command::Message, Encoding::Thrift, &payload);
    let work = operations::send_as(Arc::clone(&caller.service), session, frame);
    let concerned = Concerned::default().connection(session);
    caller.change("send_as_connection", concerned, work).await?;
    Ok(Ack::Done)
}

#[crate::boxed]
async fn send_for(caller: &Caller<Admin>, mut given: AdmMessage) -> Result<Ack, Problem> {
    let from = account("message.fromNode", given.from_node.take())?;
    let actor = Principal::administered(from.clone(), given.domain.take());
    let message = convert::message(given);
    let mut concerned = Concerned::from(&from);
    if let Some(to) = &message.to_tid {
        concerned = concerned.account(&to.node);
    }
    if let Some(room) = &message.room_tid {
        concerned = concerned.room(&room.node);
    }
    let work = operations::send_for(Arc::clone(&caller.service), actor, message);
    caller.change("send_as_account", concerned, work).await?;
    Ok(Ack::Done)
}
