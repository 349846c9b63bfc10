//! The operations that all admin APIs share.

pub(super) mod rooms;

use crate::problem::Problem;
use axum::body::Bytes;
use axum::http::StatusCode;
use futures::StreamExt;
use std::collections::BTreeSet;
use std::sync::Arc;
use tim_catalogue::{administration as causes, node as node_causes};
use tim_core::id::{AccountId, Mid, NodeName, SessionId, VirtualRoomId};
use tim_core::presence::SessionEntry;
use tim_core::stream::{Form, Operation, Outcome};
use tim_node_runtime::streams::room_key;
use tim_node_runtime::{clock, random};
use tim_node_service::accounts::blocks::BlockError;
use tim_node_service::accounts::online::{LoggedOut, SentAs};
use tim_node_service::accounts::{LoginName, Requester, Verified, blocks, online, revocation};
use tim_node_service::{self as service, Body, Error, Principal, Service, profiles, tim};
use tim_store::Account;
use tim_wire::{ClientFrame, Command, ConnectionId, LoginToken, Tid, TimAuth, TimMessage, TimUserBean};

/// Maximum recipients of one call.
pub(super) const TARGETS_MAX: usize = 1_000;
/// System messages of one call that are in flight together: enough for a group commit.
const AT_ONCE: usize = 64;
/// Latest end of a block, in Unix seconds: the last second of the year 9999.
const BLOCK_UNTIL_MAX: i64 = 253_402_300_799;

/// Parses an account ID or checksummed address. It confines nothing, so the REST API's handlers take an
/// `AccountRef` instead.
pub(super) fn account(field: &str, text: &str) -> Result<AccountId, Problem> {
    let text = tim_address::to_account(text).map_err(|error| Problem::field(field, &error.to_string()))?;
    AccountId::new(text.as_ref())
        .map_err(|error| Problem::field(field, &format!("invalid account ID: {error}")))
}

/// Parses the `number` of a message in a path.
pub(super) fn message_number(text: &str) -> Result<Mid, Problem> {
    match text.parse::<i64>() {
        Ok(number @ 1..) => Ok(Mid(number.cast_unsigned())),
        _ => Err(Problem::field("number", "must be a positive integer")),
    }
}

/// Returns `None` for a name that no account can have.
pub(super) fn login_name(service: &Service, name: &str, domain: Option<&str>) -> Option<LoginName> {
    LoginName::new(&service.runtime.ids, name, domain)
}

/// The ID that a registration asks for, for the audit log. It may belong to another name.
pub(super) fn id_of(service: &Service, name: &str, domain: Option<&str>) -> Option<AccountId> {
    login_name(service, name, domain).map(|name| name.id)
}

/// Returns the ID of a login name. Fails if it has no account, or if a user has registered it.
pub(super) async fn resolve(
    service: &Service,
    name: &str,
    domain: Option<&str>,
) -> Result<AccountId, Problem> {
    let name = login_name(service, name, domain).ok_or_else(Problem::no_such_account)?;
    Ok(service.accounts.records.resolve(name).await?)
}

pub(super) fn credentials(name: String, password: String, domain: Option<String>) -> TimAuth {
    TimAuth {
        name: Some(name),
        pwd: Some(password),
        domain,
        ..TimAuth::default()
    }
}

pub(super) async fn register(service: Arc<Service>, auth: TimAuth) -> Result<AccountId, Problem> {
    Ok(service.accounts.create(&auth, Requester::Administrator).await?)
}

/// Returns the account that a login name and password belong to.
pub(super) async fn owner(service: &Service, auth: &TimAuth) -> Result<Option<Verified>, Problem> {
    Ok(service
        .accounts
        .passwords
        .verify(auth, Requester::Administrator)
        .await?)
}

pub(super) async fn find(service: &Service, name: &LoginName) -> Result<Account, Problem> {
    let found = service.runtime.databases.find_account(&name.id).await;
    let found = found.map_err(Problem::database)?;
    found
        .filter(|account| name.matches(account))
        .ok_or_else(Problem::no_such_account)
}

pub(super) async fn set_password(
    service: Arc<Service>,
    account: AccountId,
    new: String,
) -> Result<(), Problem> {
    let set = service.accounts.set_password(&account, new).await?;
    set.then_some(()).ok_or_else(Problem::no_such_account)
}

/// Returns an account's profile. It is empty for an external user who has never logged in, as it is for
/// clients.
#[crate::boxed]
pub(super) async fn profile(service: &Service, account: &AccountId) -> Result<TimUserBean, Problem> {
    let found = service.runtime.databases.find_account(account).await;
    if let Some(found) = found.map_err(Problem::database)? {
        return Ok(profiles::profile(&found));
    }
    let is_elsewhere = service.accounts.records.is_external_user(account).await?;
    is_elsewhere
        .then(TimUserBean::default)
        .ok_or_else(Problem::no_such_account)
}

/// Replaces the given fields, and returns the resulting profile. It also works before an external user's
/// first login, because backends set names when they create users.
pub(super) async fn change_profile(
    service: Arc<Service>,
    account: AccountId,
    given: TimUserBean,
) -> Result<TimUserBean, Problem> {
    let store = || service.update_profile(&account, &given);
    let mut stored = store().await;
    if stored == Err(Error::NoSuchAccount) && service.accounts.records.introduce(&account).await? {
        stored = store().await;
    }
    stored?;
    profile(&service, &account).await
}

/// Fails for an address of another cluster, on which a block or a login token would have no effect.
async fn refuse_foreign(service: &Service, account: &AccountId) -> Result<(), Problem> {
    let Some(address) = service.addresses.address_of(account) else {
        return Ok(());
    };
    let host = service.addresses.current_host(&address).await;
    let observed = "this cluster does not host the address; to refuse its cluster, use federation.deny";
    let host = host.map_err(Problem::database)?;
    host.map(drop).ok_or_else(|| Problem::field("account", observed))
}

/// Returns a new login token and its expiry in Unix milliseconds. Without `domain`, the login uses the domain
/// that the client sends.
pub(super) async fn make_token(
    service: Arc<Service>,
    verified: Verified,
    domain: Option<String>,
) -> Result<(LoginToken, i64), Problem> {
    service.accounts.require(&verified.account).await?;
    refuse_foreign(&service, &verified.account).await?;
    let owner = Tid {
        domain,
        ..Tid::of(verified.account.as_str())
    };
    Ok(service.accounts.login_tokens.make_token(&verified, owner).await?)
}

/// Validates the end of a block, given in Unix seconds.
pub(super) fn block_end(field: &str, until_seconds: i64) -> Result<i64, Problem> {
    let now = clock::wall_ms() / 1_000;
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

/// Returns the audit name of a block for `seconds` from now, and its end in Unix milliseconds. A negative
/// duration lifts the block.
pub(super) fn block_for(field: &str, seconds: i64) -> Result<(&'static str, i64), Problem> {
    if seconds < 0 {
        return Ok(("unblock_account", 0));
    }
    let now = clock::wall_ms() / 1_000;
    Ok(("block_account", block_end(field, now.saturating_add(seconds))?))
}

/// Blocks an account until a time in Unix milliseconds; 0 lifts the block. Returns the nodes that could not
/// be notified.
pub(super) async fn block(
    service: Arc<Service>,
    account: AccountId,
    until_ms: i64,
) -> Result<Vec<NodeName>, Problem> {
    if until_ms > 0 {
        refuse_foreign(&service, &account).await?;
    }
    let told = blocks::block(&service.accounts, &account, until_ms).await;
    told.map_err(|error| match error {
        BlockError::NoSuchAccount => Problem::no_such_account(),
        BlockError::Database(report) => Problem::database(report),
        BlockError::Users(refusal) => refusal.into(),
        BlockError::CreatedTwice => {
            let observed = "the account stays blocked until it gets a new password";
            Problem::new(
                StatusCode::CONFLICT,
                &node_causes::ACCOUNT_CREATED_TWICE,
                observed,
            )
        }
    })
}

/// Returns all blocks with their ends in Unix milliseconds, ordered by account.
pub(super) async fn blocks(service: &Service) -> Result<Vec<(AccountId, i64)>, Problem> {
    let listed = blocks::list(&service.runtime).await.map_err(Problem::database)?;
    let listed = listed.into_iter().map(|block| (block.account, block.until_ms));
    Ok(listed.collect())
}

/// Returns an account's sessions in the whole cluster. The list is empty only if the account is certainly
/// offline.
#[crate::boxed]
pub(super) async fn sessions(service: &Service, account: &AccountId) -> Result<Vec<SessionEntry>, Problem> {
    service.accounts.require(account).await?;
    let found = service.runtime.look_up(account).await;
    if found.is_empty() && !service.runtime.is_absent(account).await {
        let observed =
            "the service that tracks this account's presence is not responding or is still loading it";
        let status = StatusCode::SERVICE_UNAVAILABLE;
        return Err(Problem::new(status, &node_causes::NODE_UNREACHABLE, observed));
    }
    Ok(found)
}

/// Ends the sessions of an account and revokes its login tokens.
pub(super) async fn log_out(service: Arc<Service>, account: AccountId) -> Result<LoggedOut, Problem> {
    service.accounts.require(&account).await?;
    let ended = revocation::log_out(&service.accounts, &account).await;
    ended.map_err(Problem::database)
}

/// Pings the accounts' clients, so that dead sessions end.
pub(super) async fn probe(service: Arc<Service>, accounts: Vec<AccountId>) -> Result<(), Problem> {
    for accounts in accounts.chunks(TARGETS_MAX) {
        online::probe(&service.runtime, accounts).await;
    }
    Ok(())
}

/// Returns the valid account IDs among `names`, without duplicates. Invalid names are skipped.
pub(super) fn accounts_among(names: &[String]) -> Vec<AccountId> {
    let accounts = names.iter().filter_map(|name| account("", name).ok());
    accounts.collect::<BTreeSet<_>>().into_iter().collect()
}

/// Creates a virtual room, and returns its ID.
pub(super) async fn create_virtual_room(service: Arc<Service>, owner: AccountId) -> Result<String, Problem> {
    service.accounts.require(&owner).await?;
    service.accounts.refuse_address(&owner, "a virtual room")?;
    let id = service.runtime.ids.virtual_room_id(random::bytes());
    let room = virtual_room_of(&service, &owner, virtual_room("room", &id)?).await?;
    connection_free_stream(&service, room, Operation::Create { owner }).await?;
    Ok(id)
}

/// Removes a virtual room. Has no effect if it does not exist or has another owner.
pub(super) async fn remove_virtual_room(
    service: Arc<Service>,
    room: VirtualRoomId,
    owner: AccountId,
) -> Result<(), Problem> {
    let room = virtual_room_of(&service, &owner, room).await?;
    connection_free_stream(&service, room, Operation::Remove { by: owner }).await
}

/// Returns the key of a virtual room in an account's tenant.
pub(super) async fn virtual_room_of(
    service: &Service,
    account: &AccountId,
    room: VirtualRoomId,
) -> Result<VirtualRoomId, Problem> {
    let tenant = service
        .runtime
        .tenant_of(account)
        .await
        .map_err(Problem::database)?;
    Ok(room_key(&tenant.unwrap_or_default(), room))
}

pub(super) fn virtual_room(field: &str, text: &str) -> Result<VirtualRoomId, Problem> {
    VirtualRoomId::new(text)
        .map_err(|error| Problem::field(field, &format!("invalid virtual room ID: {error}")))
}

async fn connection_free_stream(
    service: &Service,
    room: VirtualRoomId,
    operation: Operation,
) -> Result<(), Problem> {
    done(
        service
            .runtime
            .streams
            .ask(random::session_id(), room, operation)
            .await,
    )
}

/// Fails unless the virtual room exists.
pub(super) async fn find_virtual_room(service: &Service, room: VirtualRoomId) -> Result<(), Problem> {
    // Subscribing is the only operation that reveals this.
    let guest = random::session_id();
    let outcome = service
        .runtime
        .streams
        .ask(guest, room, Operation::Subscribe(Form::Struct))
        .await;
    service.runtime.streams.session_closed(guest);
    done(outcome)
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
        Outcome::Unavailable => overloaded("no service hosting the virtual room responded"),
        Outcome::Denied | Outcome::NoSuchRoom => {
            Err(Problem::field("room", "virtual room not found for this owner"))
        }
    }
}

/// Returns the distinct recipients of a system message in the tim APIs, whose backends send lists of any
/// length that may include invalid entries.
pub(super) fn any_targets(field: &str, names: &[String]) -> Result<Vec<AccountId>, Problem> {
    let accounts = accounts_among(names);
    if accounts.is_empty() {
        return Err(Problem::field(field, "at least one account is required"));
    }
    Ok(accounts)
}

/// Sends a system message to accounts. Returns the recipients that failed, with their errors.
pub(super) async fn tell(
    service: Arc<Service>,
    accounts: Vec<AccountId>,
    body: Body,
) -> Result<Vec<(AccountId, Problem)>, Problem> {
    let service = &service;
    let body = &body;
    let sent = accounts.into_iter().map(|to| async move {
        let command = service::Command::Notify {
            to: to.clone(),
            body: body.clone(),
        };
        let error = service
            .send_path
            .submit(&Principal::system(), command)
            .await
            .err()?;
        service
            .runtime
            .metrics
            .rejected_with(error.name(), error.is_server_error());
        Some((to, error.into()))
    });
    let failed: Vec<_> = futures::stream::iter(sent)
        .buffer_unordered(AT_ONCE)
        .collect()
        .await;
    Ok(failed.into_iter().flatten().collect())
}

/// Sends a message on behalf of a session, as if its client had sent it.
pub(super) async fn send_as(service: Arc<Service>, session: SessionId, frame: Bytes) -> Result<(), Problem> {
    match online::send_as(&service.runtime, session, frame).await {
        SentAs::Taken => Ok(()),
        SentAs::NoSuchSession => {
            let observed = "connection not found on any service";
            let status = StatusCode::NOT_FOUND;
            Err(Problem::new(status, &causes::NO_SUCH_CONNECTION, observed))
        }
        SentAs::Unknown => {
            let observed = "a service that may hold the connection is not responding";
            let status = StatusCode::SERVICE_UNAVAILABLE;
            Err(Problem::new(status, &node_causes::NODE_UNREACHABLE, observed))
        }
    }
}

/// Sends a message on behalf of an account, whether or not it is online.
pub(super) async fn send_for(
    service: Arc<Service>,
    actor: Principal,
    message: TimMessage,
) -> Result<(), Problem> {
    service
        .send_path
        .submit(&actor, tim::message_command(&service.runtime.ids, message)?)
        .await?;
    Ok(())
}

/// Parses a connection ID, given as in the login response (`n2`) or as the equivalent number.
pub(super) fn connection(field: &str, text: &str) -> Result<SessionId, Problem> {
    let id: Option<ConnectionId> = text.parse().ok();
    let observed = "invalid connection ID; use n2 from the login response";
    id.map(|id| SessionId(id.0))
        .ok_or_else(|| Problem::field(field, observed))
}

/// Checks that `bytes` is a frame that carries a message.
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
