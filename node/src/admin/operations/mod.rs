//! What administrators do, for all their interfaces.

pub(super) mod rooms;

use super::problem::Problem;
use crate::accounts::blocks::{self, BlockError};
use crate::accounts::online::{self, LoggedOut, SentAs};
use crate::accounts::{Asker, Verified, revocation};
use crate::commands::{self, Actor, in_name_of};
use crate::node::Node;
use crate::system_messages::{self, TARGETS_MAX};
use axum::body::Bytes;
use axum::http::StatusCode;
use std::collections::BTreeSet;
use std::sync::Arc;
use tim_catalogue::{administration as causes, node as node_causes};
use tim_core::id::{AccountId, NodeName, SessionId, VirtualRoomId};
use tim_core::presence::SessionEntry;
use tim_core::stream::{Operation, Outcome};
use tim_store::Account;
use tim_wire::{
    ClientFrame, Command, ConnectionId, ErrorCode, LoginToken, Tid, TimAuth, TimMessage, TimUserBean,
};

/// Latest end of a block, in Unix seconds: the last second of the year 9999.
const BLOCK_UNTIL_MAX: i64 = 253_402_300_799;

/// An account id as a path or a field holds it.
pub(super) fn account(field: &str, text: &str) -> Result<AccountId, Problem> {
    AccountId::new(text).map_err(|error| Problem::field(field, &format!("invalid account ID: {error}")))
}

/// The id that a name and domain have, if they can have one.
pub(super) fn id_of(node: &Node, name: &str, domain: Option<&str>) -> Option<AccountId> {
    AccountId::new(node.ids.account_id(name, domain.unwrap_or_default())).ok()
}

pub(super) fn credentials(name: String, password: String, domain: Option<String>) -> TimAuth {
    TimAuth {
        name: Some(name),
        pwd: Some(password),
        domain,
        ..TimAuth::default()
    }
}

pub(super) async fn register(node: Arc<Node>, auth: TimAuth) -> Result<AccountId, Problem> {
    Ok(Box::pin(node.accounts.create(&node, &auth, Asker::Administrator)).await?)
}

/// Whose name and password these are.
pub(super) async fn owner(node: &Node, auth: &TimAuth) -> Result<Option<Verified>, Problem> {
    Ok(Box::pin(node.accounts.verify(node, auth, Asker::Administrator)).await?)
}

pub(super) async fn find(node: &Node, account: &AccountId) -> Result<Account, Problem> {
    let found = node.databases.find_account(account).await;
    let found = found.map_err(Problem::database)?;
    found.ok_or_else(Problem::no_such_account)
}

pub(super) async fn set_password(node: Arc<Node>, account: AccountId, new: String) -> Result<(), Problem> {
    let set = Box::pin(node.accounts.set_password(&node, &account, new)).await?;
    set.then_some(()).ok_or_else(Problem::no_such_account)
}

/// Of users of another system who have never been here it is empty, as clients are told.
pub(super) async fn profile(node: &Node, account: &AccountId) -> Result<TimUserBean, Problem> {
    let found = node.databases.find_account(account).await;
    if let Some(found) = found.map_err(Problem::database)? {
        return Ok(commands::profile(&found));
    }
    let is_elsewhere = Box::pin(node.accounts.is_elsewhere(node, account)).await?;
    is_elsewhere
        .then(TimUserBean::default)
        .ok_or_else(Problem::no_such_account)
}

/// Fields that are given replace those that are there; the profile as it is then. Backends name people when they make them, which
/// may be in another system and before their first login.
pub(super) async fn change_profile(
    node: Arc<Node>,
    account: AccountId,
    given: TimUserBean,
) -> Result<TimUserBean, Problem> {
    let store = || Box::pin(commands::store_profile(&node, &account, &given));
    let mut stored = store().await;
    let is_missing = matches!(&stored, Err(refusal) if refusal.code == ErrorCode::Account);
    if is_missing && Box::pin(node.accounts.introduce(&node, &account)).await? {
        stored = store().await;
    }
    stored?;
    Box::pin(profile(&node, &account)).await
}

/// A login token and when it ends, in Unix milliseconds. Its login is in that domain, or in the one that the client says.
pub(super) async fn make_token(
    node: Arc<Node>,
    verified: Verified,
    domain: Option<String>,
) -> Result<(LoginToken, i64), Problem> {
    if !Box::pin(node.accounts.exists(&node, &verified.account)).await? {
        return Err(Problem::no_such_account());
    }
    let owner = Tid {
        domain,
        ..Tid::of(verified.account.as_str())
    };
    Ok(Box::pin(node.accounts.make_token(&node, &verified, owner)).await?)
}

/// Whether a block may end then, in Unix seconds.
pub(super) fn block_end(field: &str, until_seconds: i64) -> Result<i64, Problem> {
    let now = crate::clock::wall_ms() / 1_000;
    if (now + 1..=BLOCK_UNTIL_MAX).contains(&until_seconds) {
        return Ok(until_seconds * 1_000);
    }
    Err(Problem::field(
        field,
        &format!(
            "the block would expire at {until_seconds} (Unix seconds); must be later than now ({now}) and at most {BLOCK_UNTIL_MAX}"
        ),
    ))
}

/// What a block for so many seconds from now is called and when it ends, in Unix milliseconds; negative ones lift the block.
pub(super) fn block_for(field: &str, seconds: i64) -> Result<(&'static str, i64), Problem> {
    if seconds < 0 {
        return Ok(("unblock_account", 0));
    }
    let now = crate::clock::wall_ms() / 1_000;
    Ok(("block_account", block_end(field, now.saturating_add(seconds))?))
}

/// Blocks until a time in Unix milliseconds; 0 lifts the block. The nodes that could not be told.
pub(super) async fn block(
    node: Arc<Node>,
    account: AccountId,
    until_ms: i64,
) -> Result<Vec<NodeName>, Problem> {
    let told = Box::pin(blocks::block(&node, &account, until_ms)).await;
    told.map_err(|error| match error {
        BlockError::NoSuchAccount => Problem::no_such_account(),
        BlockError::Database(report) => Problem::database(report),
        BlockError::Users(refusal) => refusal.into(),
    })
}

/// All blocks: accounts and ends in Unix milliseconds, ordered by account.
pub(super) async fn blocks(node: &Node) -> Result<Vec<(AccountId, i64)>, Problem> {
    let listed = Box::pin(blocks::list(node)).await.map_err(Problem::database)?;
    let listed = listed.into_iter().map(|block| (block.account, block.until_ms));
    Ok(listed.collect())
}

/// The sessions of an account in the whole cluster; none only when that is certain.
pub(super) async fn sessions(node: &Node, account: &AccountId) -> Result<Vec<SessionEntry>, Problem> {
    if !Box::pin(node.accounts.exists(node, account)).await? {
        return Err(Problem::no_such_account());
    }
    let found = node.look_up(account).await;
    if found.is_empty() && !node.is_absent(account).await {
        let observed =
            "the node that tracks this account's presence is not responding or is still loading it";
        let status = StatusCode::SERVICE_UNAVAILABLE;
        return Err(Problem::new(status, &node_causes::NODE_UNREACHABLE, observed));
    }
    Ok(found)
}

/// Ends the sessions of an account and revokes its login tokens.
pub(super) async fn log_out(node: Arc<Node>, account: AccountId) -> Result<LoggedOut, Problem> {
    if !Box::pin(node.accounts.exists(&node, &account)).await? {
        return Err(Problem::no_such_account());
    }
    let ended = Box::pin(revocation::log_out(&node, &account)).await;
    ended.map_err(Problem::database)
}

/// Has the sessions of accounts end whose clients are gone.
pub(super) async fn probe(node: Arc<Node>, accounts: Vec<AccountId>) -> Result<(), Problem> {
    for accounts in accounts.chunks(TARGETS_MAX) {
        Box::pin(online::probe(&node, accounts)).await;
    }
    Ok(())
}

/// The accounts among some names, each once: what can be no account is in nobody's way.
pub(super) fn accounts_among(names: &[String]) -> Vec<AccountId> {
    let accounts = names.iter().filter_map(|name| AccountId::new(name).ok());
    accounts.collect::<BTreeSet<_>>().into_iter().collect()
}

/// Makes a virtual room for an owner.
pub(super) async fn create_virtual_room(node: Arc<Node>, owner: AccountId) -> Result<String, Problem> {
    if !Box::pin(node.accounts.exists(&node, &owner)).await? {
        return Err(Problem::no_such_account());
    }
    let id = node.ids.virtual_room_id(crate::random::bytes());
    connection_free_stream(&node, virtual_room("room", &id)?, Operation::Create { owner }).await?;
    Ok(id)
}

/// Removes a virtual room of an owner. One that is not there, or somebody else's, stays as it is.
pub(super) async fn remove_virtual_room(
    node: Arc<Node>,
    room: VirtualRoomId,
    owner: AccountId,
) -> Result<(), Problem> {
    connection_free_stream(&node, room, Operation::Remove { by: owner }).await
}

pub(super) fn virtual_room(field: &str, text: &str) -> Result<VirtualRoomId, Problem> {
    VirtualRoomId::new(text)
        .map_err(|error| Problem::field(field, &format!("invalid virtual room ID: {error}")))
}

async fn connection_free_stream(
    node: &Node,
    room: VirtualRoomId,
    operation: Operation,
) -> Result<(), Problem> {
    done(in_name_of::virtual_room(node, room, operation).await)
}

/// Whether there is a virtual room.
pub(super) async fn find_virtual_room(node: &Node, room: VirtualRoomId) -> Result<(), Problem> {
    done(in_name_of::find_virtual_room(node, room).await)
}

fn done(outcome: Outcome) -> Result<(), Problem> {
    let overloaded = |observed: &str| {
        let status = StatusCode::SERVICE_UNAVAILABLE;
        Err(Problem::new(status, &node_causes::OVERLOADED, observed))
    };
    match outcome {
        Outcome::Done => Ok(()),
        Outcome::TooMany => overloaded(
            "too many virtual rooms (limits.virtual_rooms_max or limits.virtual_rooms_per_owner_max)",
        ),
        Outcome::Unavailable => overloaded("no node hosting the virtual room responded"),
        Outcome::Denied | Outcome::NoSuchRoom => {
            Err(Problem::field("room", "virtual room not found for this owner"))
        }
    }
}

/// The accounts a system message is for, each once.
pub(super) fn targets(field: &str, names: &[String]) -> Result<Vec<AccountId>, Problem> {
    if names.is_empty() || names.len() > TARGETS_MAX {
        let observed = format!("{} accounts; valid: 1 to {TARGETS_MAX}", names.len());
        return Err(Problem::field(field, &observed));
    }
    let mut accounts: Vec<AccountId> = names
        .iter()
        .map(|name| account(field, name))
        .collect::<Result<_, _>>()?;
    accounts.sort();
    accounts.dedup();
    Ok(accounts)
}

/// The same for tim's own interfaces, whose backends send their lists as they have them: of any length, with places that name nobody.
pub(super) fn any_targets(field: &str, names: &[String]) -> Result<Vec<AccountId>, Problem> {
    let accounts = accounts_among(names);
    if accounts.is_empty() {
        return Err(Problem::field(field, "at least one account is required"));
    }
    Ok(accounts)
}

/// Has the system tell accounts something; those that were not told, and why.
pub(super) async fn tell(
    node: Arc<Node>,
    accounts: Vec<AccountId>,
    message: TimMessage,
) -> Result<Vec<(AccountId, Problem)>, Problem> {
    let told = Box::pin(system_messages::tell(&node, accounts, &message)).await;
    let untold = told
        .into_iter()
        .filter_map(|(account, told)| Some((account, told.err()?.into())));
    Ok(untold.collect())
}

/// A message in the name of a session, as if its client had sent it.
pub(super) async fn send_as(node: Arc<Node>, session: SessionId, frame: Bytes) -> Result<(), Problem> {
    match Box::pin(online::send_as(&node, session, frame)).await {
        SentAs::Taken => Ok(()),
        SentAs::NoSuchSession => {
            let observed = "connection not found on any node";
            let status = StatusCode::NOT_FOUND;
            Err(Problem::new(status, &causes::NO_SUCH_CONNECTION, observed))
        }
        SentAs::Unknown => {
            let observed = "a node that may hold the connection is not responding";
            let status = StatusCode::SERVICE_UNAVAILABLE;
            Err(Problem::new(status, &node_causes::NODE_UNREACHABLE, observed))
        }
    }
}

/// A message in the name of an account, whether or not it is online.
pub(super) async fn send_for(node: Arc<Node>, actor: Actor, message: TimMessage) -> Result<(), Problem> {
    Ok(Box::pin(in_name_of::send_message(&node, &actor, message)).await?)
}

/// The id of a connection, as its login was told (`n2`), or as the number that this text stands for.
pub(super) fn connection(field: &str, text: &str) -> Result<SessionId, Problem> {
    let id: Option<ConnectionId> = text.parse().ok();
    let observed = "invalid connection ID; use n2 from the login response";
    id.map(|id| SessionId(id.0))
        .ok_or_else(|| Problem::field(field, observed))
}

/// A frame that carries a message.
pub(super) fn message_frame(field: &str, bytes: Bytes) -> Result<Bytes, Problem> {
    let command = ClientFrame::parse(bytes.clone())
        .ok()
        .and_then(|frame| frame.command());
    match command {
        Some(Command::Message | Command::RevokeMessage | Command::BurnMessage) => Ok(bytes),
        _ => Err(Problem::field(
            field,
            "not a message frame; the first byte must be command 90, 92 or 93, plus 128 for JSON",
        )),
    }
}
