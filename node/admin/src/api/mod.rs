//! The admin API under `/api/v1`: HTTP and JSON, described by OpenAPI.
//!
//! `routes.rs` lists the endpoints with their access. The caller is authenticated before the request body is
//! read.

#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod account_export;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod accounts;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod annotations;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod attachments;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod backend_messages;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod blocks;
pub(crate) mod body;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod bots;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod bulk_import;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod cluster;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod conversations;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod declarations;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod deleted_rooms;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod deletions;
mod described_names;
mod devices;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod federation;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod history;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
pub(crate) mod idempotency;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
pub(crate) mod identifiers;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod identities;
pub(crate) mod import;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod invitation_codes;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod invitations;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod lists;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
pub(crate) mod messages;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod moderation;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod permissions;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod pins;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod push;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod reports;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod rewinds;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod rooms;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod rosters;
mod route;
mod routes;
mod schema_paths;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod send;
mod sessions;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod storage;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod streamed_messages;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod takeover;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod tenant_data;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
pub(crate) mod tenants;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod unread;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod virtual_rooms;

pub(super) use route::PREFIX;
pub use route::Route;
pub use routes::routes;

use crate::access::{AccountRef, AdminState, RoomRef};
use crate::limits;
use crate::problem::{self, Problem};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router, middleware};
use std::collections::BTreeMap;
use tim_catalogue::administration as causes;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityScheme};
use utoipa::openapi::{Content, Ref, RefOr, ResponseBuilder};
use utoipa::{IntoResponses, Modify, OpenApi};

/// The OpenAPI description without its paths.
#[derive(Debug, OpenApi)]
#[openapi(
    info(
        title = "TimCluster admin API",
        description = "Manages accounts, rosters, rooms, history, blocks, sessions, system messages and virtual \
         rooms. Any node serves requests for the whole cluster. Each operation requires a token \
         with at least the role in its security requirement. From lowest to highest, the roles are \
         read, operate and admin. The role bot is any bot credential of the account in the path, and \
         botAccount that of a bot account. Both may write me for their account. A token with a \
                       tenant reaches only the accounts and rooms of that tenant. In place of the ID of an account \
         or a room, an administrator can write name:NAME, in paths, parameters and bodies.",
        license(name = "Apache-2.0", identifier = "Apache-2.0"),
    ),
    tags(
        (name = "accounts", description = "Users and bots, with their profiles, credentials and devices."),
        (name = "rooms", description = "Rooms, their members and invitations."),
        (name = "messages", description = "Sending, editing and pinning messages, and system messages."),
        (name = "history", description = "Reading and searching messages."),
        (name = "conversations", description = "An account's conversation list, unread counts and receipts."),
        (name = "attachments", description = "Uploading, sending and downloading files."),
        (name = "rosters", description = "An account's friends, blocked accounts and rooms."),
        (name = "moderation", description = "Deleting messages, muting members and closing rooms."),
        (name = "reports", description = "Users' reports of abuse."),
        (name = "blocks", description = "Blocking an account from logging in."),
        (name = "sessions", description = "Listing and ending sessions."),
        (name = "virtual rooms", description = "Channels whose frames are relayed and not stored."),
        (name = "import", description = "Bulk import of accounts, rooms and history."),
        (name = "tenants", description = "A tenant's size, export and erasure."),
        (name = "cluster", description = "The cluster's state, traffic and recovery."),
    ),
    components(schemas(problem::Document, AccountRef, RoomRef)),
    modifiers(&Token),
)]
struct Api;

struct Token;

impl Modify for Token {
    fn modify(&self, api: &mut utoipa::openapi::OpenApi) {
        let bearer = HttpBuilder::new()
            .scheme(HttpAuthScheme::Bearer)
            .description(Some(
                "A token created with `tim-node admin-token`, or a bot credential.",
            ));
        let components = api.components.get_or_insert_default();
        components.add_security_scheme("token", SecurityScheme::Http(bearer.build()));
    }
}

/// The error response that all operations share.
struct OrProblem;

impl IntoResponses for OrProblem {
    fn responses() -> BTreeMap<String, RefOr<utoipa::openapi::Response>> {
        let document = Content::new(Some(Ref::from_schema_name("Problem")));
        let response = ResponseBuilder::new()
            .description("An error, with its cause and remedy.")
            .content("application/problem+json", document);
        BTreeMap::from([("default".to_owned(), response.build().into())])
    }
}

/// Returns the OpenAPI document, as it is served and committed.
pub fn document() -> String {
    format!("{:#}\n", specification())
}

fn specification() -> serde_json::Value {
    let mut api = Api::openapi().merge_from(routes::Paths::openapi());
    for route in routes() {
        route.describe_access(&mut api.paths);
    }
    // Serialising plain data cannot fail.
    let mut document = serde_json::to_value(api).unwrap_or_default();
    bulk_import::mark_identifiers(&mut document);
    described_names::describe(&mut document);
    document
}

/// The routes below `/api/v1`.
pub(super) fn router(state: AdminState) -> Router<AdminState> {
    let all = routes();
    let policy = permissions::Policy::of(&all);
    let (streaming, limited): (Vec<_>, Vec<_>) = all.into_iter().partition(|route| route.is_streaming);
    let serve =
        |routes: Vec<Route>| (routes.into_iter()).fold(Router::new(), |router, route| route.add_to(router));
    serve(limited)
        .route_layer(Extension(policy))
        .route("/openapi.json", get(described))
        .fallback(nothing)
        .method_not_allowed_fallback(no_such_method)
        .layer(middleware::from_fn_with_state(state, limits::within))
        .merge(serve(streaming))
        .method_not_allowed_fallback(no_such_method)
}

async fn described() -> Response {
    ([(header::CONTENT_TYPE, "application/json")], document()).into_response()
}

async fn nothing() -> Problem {
    let observed = "no route matches this path";
    Problem::new(StatusCode::NOT_FOUND, &causes::NO_SUCH_PATH, observed)
}

async fn no_such_method() -> Problem {
    let observed = "method not allowed for this path";
    Problem::new(StatusCode::METHOD_NOT_ALLOWED, &causes::NO_SUCH_PATH, observed)
}
