//! The HTTP admin API of tim 2.0 (`docs/reference/upstream-tim.md#tim-20-http-admin-api`). The console user
//! and password are in headers, the fields are in a JSON or form body or in the query, and the response is a
//! `TimAck`.
//!
//! The routes that upstream tim registers but leaves empty are implemented according to their names
//! ([`people`]).

mod people;

use crate::access::{Admin, AdminState, Caller, Concerned, Interface, Observed, address, started};
use crate::ack::Ack;
use crate::limits;
use crate::operations;
use crate::problem::Problem;
use axum::body::Body;
use axum::extract::{FromRequest, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, MethodRouter, on};
use axum::{Router, middleware};
use std::borrow::Cow;
use std::convert::Infallible;
use std::sync::Arc;
use tim_catalogue::administration::INVALID_REQUEST;
use tim_core::id::AccountId;
use tim_node_service::accounts::online;
use tim_node_service::{Service, tim};
use tim_wire::http_call::{HttpCall, UnreadableCall};
use tim_wire::{Encoding, TimAck, WireStruct};

/// Page size when querying the nodes.
const ONLINE_PAGE: usize = 1_000;

/// A console user's call, authenticated before its body was read.
struct Call {
    caller: Caller<Admin>,
    input: HttpCall,
}

/// Like [`Call`], but the body is a client frame if a connection is named.
struct FrameCall {
    caller: Caller<Admin>,
    /// The connection to send as; empty if none is named.
    id: String,
    /// The content type.
    kind: String,
    body: bytes::Bytes,
}

/// Authenticates the caller by its password.
#[crate::boxed]
async fn caller(parts: &Parts, state: &AdminState) -> Result<Caller<Admin>, Response> {
    let service = started(state).map_err(|problem| refused(&problem))?;
    let from = address(parts).map_err(|problem| refused(&problem))?;
    let text = |name| header_text(&parts.headers, name);
    let name = &*text("username");
    let password = &*text("password");
    let fits = state.access.by_password(&service, (name, password), from);
    if let Err(problem) = fits.await {
        Observed::refused(Interface::Tim20, &service, (None, from), problem.name());
        // Only the status, as in upstream tim.
        return Err(problem.status().into_response());
    }
    Ok(Caller::console_user(name, service, Interface::Tim20))
}

impl From<UnreadableCall> for Problem {
    fn from(error: UnreadableCall) -> Self {
        match &error {
            UnreadableCall::Field { name, reason } => Self::field(name, reason),
            body => Self::new(StatusCode::BAD_REQUEST, &INVALID_REQUEST, body.to_string()),
        }
    }
}

impl FromRequest<AdminState> for Call {
    type Rejection = Response;

    async fn from_request(request: Request, state: &AdminState) -> Result<Self, Response> {
        let (parts, body) = request.into_parts();
        let caller = caller(&parts, state).await?;
        let body = limits::body(body, state)
            .await
            .map_err(|problem| refused(&problem))?;
        let kind = header_text(&parts.headers, header::CONTENT_TYPE.as_str());
        let input = HttpCall::read(&body, &kind)
            .and_then(|call| call.with_query(parts.uri.query().unwrap_or_default()))
            .map_err(|error| refused(&error.into()))?;
        Ok(Self { caller, input })
    }
}

impl FromRequest<AdminState> for FrameCall {
    type Rejection = Response;

    async fn from_request(request: Request, state: &AdminState) -> Result<Self, Response> {
        let (parts, body) = request.into_parts();
        let caller = caller(&parts, state).await?;
        let body = limits::body(body, state)
            .await
            .map_err(|problem| refused(&problem))?;
        let text = |name: &str| header_text(&parts.headers, name).into_owned();
        Ok(Self {
            caller,
            id: text("id"),
            kind: text(header::CONTENT_TYPE.as_str()),
            body,
        })
    }
}

/// Reads a header as text. Names and passwords may contain any character, and are sent unescaped.
fn header_text<'header>(headers: &'header HeaderMap, name: &str) -> Cow<'header, str> {
    let value = headers.get(name).map(HeaderValue::as_bytes);
    String::from_utf8_lossy(value.unwrap_or_default())
}

/// Accepts both `GET` and `POST`, because upstream tim does not check the method.
fn call<Handler, Extracted>(handler: Handler) -> MethodRouter<AdminState>
where
    Handler: axum::handler::Handler<Extracted, AdminState>,
    Extracted: 'static,
{
    on(MethodFilter::POST.or(MethodFilter::GET), handler)
}

fn refused(problem: &Problem) -> Response {
    answer(problem.into())
}

fn answer(ack: Ack) -> Response {
    json(TimAck::from(ack).encode_payload(Encoding::Json))
}

fn json(body: bytes::Bytes) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

fn told(outcome: Result<Ack, Problem>) -> Response {
    outcome.map_or_else(|problem| refused(&problem), answer)
}

/// The routes, at the root of the admin port.
pub(super) fn router(state: AdminState) -> Router<AdminState> {
    Router::new()
        .route("/timToken", call(token))
        .route("/timRegister", call(register))
        .route("/timResetAuth", call(reset_password))
        .route("/timModifyUserInfo", call(change_profile))
        .route("/timVroom", call(virtual_room))
        .route("/timBlockUser", call(block))
        .route("/timBlockList", call(blocks))
        .route("/timOnline", call(who_is_online))
        .route("/timDetect", call(probe))
        .route("/timOsMessage", call(system_message))
        .route("/timMessage", call(message))
        .merge(people::router())
        .route_layer(middleware::from_fn_with_state(state.clone(), switched_on))
        .route_layer(middleware::from_fn_with_state(state, in_turn))
}

/// Applies [`limits::in_turn`], with errors in this API's format.
async fn in_turn(State(state): State<AdminState>, request: Request, next: middleware::Next) -> Response {
    let served = limits::in_turn(&state, request, next).await;
    served.unwrap_or_else(|problem| refused(&problem))
}

/// Rejects requests unless this API is enabled.
async fn switched_on(State(state): State<AdminState>, request: Request, next: middleware::Next) -> Response {
    if state.access.config().tim_2_0_api {
        return next.run(request).await;
    }
    let observed = "the tim 2.0 HTTP admin API is disabled (admin.tim_2_0_api); use /api/v1, which covers all its operations";
    let cause = &tim_catalogue::administration::NO_SUCH_PATH;
    Problem::new(StatusCode::NOT_FOUND, cause, observed).into_response()
}

async fn token(call: Call) -> Response {
    told(try_token(call).await)
}

/// With a password, the name is a login name. Without one, it is an account ID or, if no such account exists,
/// a login name.
#[crate::boxed]
async fn try_token(Call { caller, input }: Call) -> Result<Ack, Problem> {
    let service = Arc::clone(&caller.service);
    let name = input.text("name")?;
    let domain = input.optional_text("domain")?;
    let verified = match input
        .optional_text("password")?
        .filter(|password| !password.is_empty())
    {
        None => named(&service, &name, domain.as_deref()).await?.into(),
        Some(password) => {
            let auth = operations::credentials(name, password, domain.clone());
            match operations::owner(&service, &auth).await? {
                Some(verified) => verified,
                None => return Ok(Ack::WrongPassword),
            }
        }
    };
    let account = verified.account.clone();
    let work = operations::make_token(service, verified, domain);
    let (token, _) = caller.change("make_login_token", Some(&account), work).await?;
    Ok(Ack::Token(account, token))
}

/// Returns the account with this ID, or else the ID of this login name in the domain.
/// Published versions of tim 2.0 support only login names.
#[crate::boxed]
async fn named(service: &Service, name: &str, domain: Option<&str>) -> Result<AccountId, Problem> {
    let is_login = operations::login_name(service, name, domain).is_some();
    match operations::account("name", name) {
        // Where names are IDs, the text is a name too.
        Ok(_) if is_login && !service.runtime.ids.derives_ids() => {
            operations::resolve(service, name, domain).await
        }
        Ok(account) if !is_login || service.accounts.records.exists(&account).await? => Ok(account),
        Err(problem) if !is_login => Err(problem),
        // Login names may be longer than ids.
        _ => operations::resolve(service, name, domain).await,
    }
}

async fn register(call: Call) -> Response {
    told(try_register(call).await)
}

#[crate::boxed]
async fn try_register(Call { caller, input }: Call) -> Result<Ack, Problem> {
    let service = Arc::clone(&caller.service);
    let name = input.text("username")?;
    let domain = input.optional_text("domain")?;
    let id = operations::id_of(&service, &name, domain.as_deref());
    let auth = operations::credentials(name, input.text("password")?, domain);
    let work = operations::register(service, auth);
    let account = caller.change("register_account", id.as_ref(), work).await?;
    Ok(Ack::named(account.as_str()))
}

async fn reset_password(call: Call) -> Response {
    told(try_reset_password(call).await)
}

#[crate::boxed]
async fn try_reset_password(Call { caller, input }: Call) -> Result<Ack, Problem> {
    let service = Arc::clone(&caller.service);
    let name = input.text("loginname")?;
    let domain = input.optional_text("domain")?;
    let id = operations::resolve(&service, &name, domain.as_deref()).await?;
    let work = operations::set_password(service, id.clone(), input.text("pwd")?);
    caller.change("set_password", Some(&id), work).await?;
    Ok(Ack::named(&name))
}

async fn change_profile(call: Call) -> Response {
    told(try_change_profile(call).await)
}

#[crate::boxed]
async fn try_change_profile(Call { caller, input }: Call) -> Result<Ack, Problem> {
    let account = operations::account("node", &input.text("node")?)?;
    let given = input.profile("userbean")?;
    let work = operations::change_profile(Arc::clone(&caller.service), account.clone(), given);
    caller.change("change_profile", Some(&account), work).await?;
    Ok(Ack::Done)
}

async fn virtual_room(call: Call) -> Response {
    told(try_virtual_room(call).await)
}

#[crate::boxed]
async fn try_virtual_room(Call { caller, input }: Call) -> Result<Ack, Problem> {
    let owner = operations::account("node", &input.text("node")?)?;
    if input.number("rtype")? != 1 {
        return Err(Problem::field("rtype", "valid: 1 (create)"));
    }
    let work = operations::create_virtual_room(Arc::clone(&caller.service), owner.clone());
    let room = caller.make("create_virtual_room", &owner, work, |concerned, room| {
        concerned.room(room)
    });
    let room = room.await?;
    Ok(Ack::named(&room))
}

async fn block(call: Call) -> Response {
    told(try_block(call).await)
}

/// Blocks an account for a number of seconds. A negative number lifts the block. Zero or no duration only
/// ends the sessions, because upstream tim logs the account out on every such call.
#[crate::boxed]
async fn try_block(Call { caller, input }: Call) -> Result<Ack, Problem> {
    let account = operations::account("account", &input.text("account")?)?;
    let seconds = input.optional_number("time")?.unwrap_or_default();
    if seconds == 0 {
        let work = operations::log_out(Arc::clone(&caller.service), account.clone());
        caller.change("end_sessions", Some(&account), work).await?;
        return Ok(Ack::named(account.as_str()));
    }
    let (operation, until_ms) = operations::block_for("time", seconds)?;
    let work = operations::block(Arc::clone(&caller.service), account.clone(), until_ms);
    caller.change(operation, Some(&account), work).await?;
    Ok(Ack::named(account.as_str()))
}

async fn blocks(Call { caller, .. }: Call) -> Response {
    let listed = caller
        .read("list_blocks", operations::blocks(&caller.service))
        .await;
    match listed {
        Err(problem) => refused(&problem),
        Ok(blocks) => {
            let blocks = blocks.into_iter().map(|(account, until_ms)| {
                (
                    account.as_str().to_owned(),
                    serde_json::Value::from(until_ms / 1_000),
                )
            });
            let object: serde_json::Map<String, serde_json::Value> = blocks.collect();
            json(serde_json::Value::Object(object).to_string().into())
        }
    }
}

async fn who_is_online(Call { caller, .. }: Call) -> Response {
    let begun = caller.read("list_online", async { Ok(()) }).await;
    if let Err(problem) = begun {
        return refused(&problem);
    }
    let listing = Listing {
        service: Arc::clone(&caller.service),
        after: None,
        separator: b'[',
    };
    // Stream the list page by page, so that memory stays bounded.
    let pages = futures::stream::unfold(Some(listing), |listing| async {
        let (text, rest) = listing?.page().await;
        Some((Ok::<_, Infallible>(text), rest))
    });
    let kind = [(header::CONTENT_TYPE, "application/json")];
    (kind, Body::from_stream(pages)).into_response()
}

/// The state of a streamed list of online devices.
struct Listing {
    service: Arc<Service>,
    after: Option<AccountId>,
    /// The byte before the next address.
    separator: u8,
}

impl Listing {
    /// Returns the next part of the response, with one address per device, and the state for the rest.
    #[crate::boxed]
    async fn page(mut self) -> (Vec<u8>, Option<Self>) {
        let page = online::list(&self.service.runtime, self.after.as_ref(), ONLINE_PAGE).await;
        self.after = page.accounts.last().map(|(account, _)| account.clone());
        let mut text = Vec::new();
        for (_, devices) in page.accounts {
            for device in devices.into_values().flatten() {
                text.push(std::mem::replace(&mut self.separator, b','));
                text.extend_from_slice(&online::listed(&device).encode_payload(Encoding::Json));
            }
        }
        if page.more && self.after.is_some() {
            return (text, Some(self));
        }
        if self.separator == b'[' {
            text.push(b'[');
        }
        text.push(b']');
        (text, None)
    }
}

/// Always responds with an empty 200, as upstream tim does.
async fn probe(Call { caller, input }: Call) {
    let accounts = operations::accounts_among(&input.accounts("nodes").unwrap_or_default());
    if !accounts.is_empty() {
        let concerned = Concerned::from(&accounts[..]);
        let work = operations::probe(Arc::clone(&caller.service), accounts);
        // It cannot fail.
        let _ = caller.change("probe_clients", concerned, work).await;
    }
}

async fn system_message(call: Call) -> Response {
    told(try_system_message(call).await)
}

/// Accepts the recipients as a list or as `TimNodes`, to support both generations of backends.
#[crate::boxed]
async fn try_system_message(Call { caller, input }: Call) -> Result<Ack, Problem> {
    let accounts = operations::any_targets("nodes", &input.accounts("nodes")?)?;
    let message = tim::system_message(input.message("message")?)?;
    let count = accounts.len();
    let concerned = Concerned::from(&accounts[..]);
    let work = operations::tell(Arc::clone(&caller.service), accounts, message);
    let untold = caller.change("send_system_message", concerned, work).await?;
    Ok(Ack::of_untold(count, &untold))
}

async fn message(call: FrameCall) -> Response {
    told(try_message(call).await)
}

/// Sends a message on behalf of the connection in the header `id`. Without that header it is a system
/// message, like `/timOsMessage`, as in the first versions of tim 2.0.
#[crate::boxed]
async fn try_message(call: FrameCall) -> Result<Ack, Problem> {
    let FrameCall {
        caller,
        id,
        kind,
        body,
    } = call;
    if id.is_empty() {
        let input = HttpCall::read(&body, &kind)?;
        return try_system_message(Call { caller, input }).await;
    }
    let session = operations::connection("id", &id)?;
    let frame = operations::message_frame("body", body)?;
    let work = operations::send_as(Arc::clone(&caller.service), session, frame);
    let concerned = Concerned::default().connection(session);
    caller.change("send_as_connection", concerned, work).await?;
    Ok(Ack::Done)
}
