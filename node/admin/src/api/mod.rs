//! The admin API under `/api/v1`: HTTP and JSON, described by OpenAPI.
//!
//! Every endpoint's signature names the role it needs ([`Caller`](super::access::Caller)). The caller is authenticated
//! before the request body is read.

#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod accounts;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod annotations;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod attachments;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod blocks;
mod body;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod bots;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod bulk_import;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod cluster;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod conversations;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod deletions;
mod devices;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod federation;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod history;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod import;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod invitation_codes;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod invitations;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod messages;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod moderation;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod pins;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod push;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod rooms;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod rosters;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod send;
mod sessions;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod storage;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod streamed_messages;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod tenants;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod virtual_rooms;

use crate::access::AdminState;
use crate::limits;
use crate::problem::{self, Problem};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, patch, post, put};
use axum::{Router, middleware};
use std::collections::BTreeMap;
use tim_catalogue::administration as causes;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityScheme};
use utoipa::openapi::{Content, Ref, RefOr, ResponseBuilder};
use utoipa::{IntoResponses, Modify, OpenApi};

/// The OpenAPI description.
#[derive(Debug, OpenApi)]
#[openapi(
    info(
        title = "TimCluster admin API",
        description = "Manages accounts, rosters, rooms, history, blocks, sessions, system messages and virtual \
         rooms. Any node serves requests for the whole cluster. Each operation requires a token \
         with at least the role in its security requirement. From lowest to highest, the roles are \
         read, operate and admin. The role bot is any bot credential of the account in the path, and \
         botAccount that of a bot account. Both may write me for their account. A token with a \
                       tenant reaches only the accounts and rooms of that tenant.",
        license(name = "Apache-2.0", identifier = "Apache-2.0"),
    ),
    paths(
        accounts::register,
        accounts::find,
        import::import,
        bulk_import::records,
        bulk_import::file,
        invitation_codes::create,
        invitation_codes::list,
        invitation_codes::revoke,
        accounts::bind_name,
        accounts::set_password,
        accounts::profile,
        accounts::change_profile,
        accounts::make_token,
        deletions::delete,
        deletions::list,
        blocks::block,
        blocks::unblock,
        blocks::list,
        sessions::of_account,
        sessions::end,
        sessions::list,
        devices::list,
        devices::remove,
        push::list,
        push::register,
        push::unregister,
        bots::create,
        bots::issue,
        bots::set_webhook,
        bots::remove_webhook,
        send::send,
        messages::tell,
        messages::send_as,
        virtual_rooms::create,
        virtual_rooms::remove,
        rosters::friends,
        rosters::add,
        rosters::remove,
        rosters::blocked,
        rosters::block,
        rosters::unblock,
        rosters::rooms_of,
        rosters::join,
        rosters::leave,
        rosters::blocked_rooms,
        rosters::block_room,
        rooms::create,
        rooms::find,
        rooms::change,
        rooms::cancel,
        rooms::members,
        rooms::pull,
        rooms::kick,
        rooms::reject,
        rooms::banned,
        rooms::ban,
        history::of_accounts,
        history::of_member,
        history::of_room,
        conversations::list,
        conversations::change_direct,
        conversations::change_room,
        conversations::direct_receipts,
        conversations::room_receipts,
        annotations::edit,
        annotations::edit_in_room,
        annotations::react,
        annotations::react_in_room,
        annotations::revoke_in_room,
        moderation::delete_message,
        moderation::delete_room_message,
        moderation::mute,
        moderation::configure,
        moderation::remove_reaction,
        invitations::list,
        invitations::accept,
        invitations::decline,
        invitations::create_link,
        invitations::revoke_links,
        invitations::join_by_link,
        pins::list,
        pins::pin,
        pins::unpin,
        pins::list_in_room,
        pins::pin_in_room,
        pins::unpin_in_room,
        attachments::usage,
        storage::usage,
        attachments::begin_upload,
        attachments::send,
        attachments::of_accounts,
        attachments::of_member,
        attachments::of_room,
        conversations::search,
        streamed_messages::write,
        attachments::copy,
        federation::storage,
        tenants::crossings,
        tenants::infer,
        cluster::overview,
    ),
    components(schemas(problem::Document)),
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
    let text = Api::openapi().to_pretty_json();
    // Serialising plain data cannot fail.
    text.map_or_else(|error| error.to_string(), |text| text + "\n")
}

/// The routes below `/api/v1`.
pub(super) fn router(state: AdminState) -> Router<AdminState> {
    Router::new()
        .route("/openapi.json", get(described))
        .route("/cluster", get(cluster::overview))
        .route("/federation/storage", get(federation::storage))
        .route("/accounts", post(accounts::register).get(accounts::find))
        .route("/accounts/{account}", delete(deletions::delete))
        .route("/accounts/import", post(import::import))
        .route("/import", post(bulk_import::records))
        .route("/deletions", get(deletions::list))
        .route("/accounts/{account}/name", put(accounts::bind_name))
        .route("/accounts/{account}/password", put(accounts::set_password))
        .route(
            "/accounts/{account}/profile",
            get(accounts::profile).patch(accounts::change_profile),
        )
        .route("/accounts/{account}/tokens", post(accounts::make_token))
        .route(
            "/accounts/{account}/block",
            put(blocks::block).delete(blocks::unblock),
        )
        .route("/blocks", get(blocks::list))
        .route(
            "/accounts/{account}/sessions",
            get(sessions::of_account).delete(sessions::end),
        )
        .route("/sessions", get(sessions::list))
        .route("/accounts/{account}/devices", get(devices::list))
        .route("/accounts/{account}/devices/{device}", delete(devices::remove))
        .route("/accounts/{account}/push", get(push::list))
        .route(
            "/accounts/{account}/push/{device}",
            put(push::register).delete(push::unregister),
        )
        .route("/system-messages", post(messages::tell))
        .route("/connections/{connection}/messages", post(messages::send_as))
        .route("/virtual-rooms", post(virtual_rooms::create))
        .route("/virtual-rooms/{room}", delete(virtual_rooms::remove))
        .merge(invitation_codes::routes())
        .merge(bots::routes())
        .merge(people())
        .merge(files())
        .merge(conversations::routes())
        .merge(content())
        .merge(invitations::routes())
        .merge(pins::routes())
        .merge(tenants::routes())
        .fallback(nothing)
        .method_not_allowed_fallback(no_such_method)
        .layer(middleware::from_fn_with_state(state, limits::within))
        // A streamed body has its own limits.
        .merge(streamed_messages::routes())
        .route("/import/files", post(bulk_import::file))
        .method_not_allowed_fallback(no_such_method)
}

/// Rosters, rooms and history.
fn people() -> Router<AdminState> {
    Router::new()
        .route("/accounts/{account}/roster", get(rosters::friends))
        .route(
            "/accounts/{account}/roster/{peer}",
            put(rosters::add).delete(rosters::remove),
        )
        .route("/accounts/{account}/blocked-accounts", get(rosters::blocked))
        .route(
            "/accounts/{account}/blocked-accounts/{peer}",
            put(rosters::block).delete(rosters::unblock),
        )
        .route("/accounts/{account}/rooms", get(rosters::rooms_of))
        .route(
            "/accounts/{account}/rooms/{room}",
            put(rosters::join).delete(rosters::leave),
        )
        .route("/accounts/{account}/blocked-rooms", get(rosters::blocked_rooms))
        .route(
            "/accounts/{account}/blocked-rooms/{room}",
            put(rosters::block_room),
        )
        .route("/accounts/{account}/history/{peer}", get(history::of_accounts))
        .route(
            "/accounts/{account}/rooms/{room}/history",
            get(history::of_member),
        )
        .route("/rooms", post(rooms::create))
        .route(
            "/rooms/{room}",
            get(rooms::find).patch(rooms::change).delete(rooms::cancel),
        )
        .route("/rooms/{room}/members", get(rooms::members))
        .route(
            "/rooms/{room}/members/{account}",
            put(rooms::pull).delete(rooms::kick),
        )
        .route("/rooms/{room}/applications/{account}", delete(rooms::reject))
        .route("/rooms/{room}/banned", get(rooms::banned))
        .route("/rooms/{room}/banned/{account}", put(rooms::ban))
        .route("/rooms/{room}/history", get(history::of_room))
}

/// Messages, edits, reactions and moderation.
fn content() -> Router<AdminState> {
    Router::new()
        .route("/accounts/{account}/messages", post(send::send))
        .route(
            "/accounts/{account}/history/{peer}/{number}",
            put(annotations::edit).delete(moderation::delete_message),
        )
        .route(
            "/accounts/{account}/history/{peer}/{number}/reaction",
            put(annotations::react),
        )
        .route(
            "/accounts/{account}/rooms/{room}/history/{number}",
            put(annotations::edit_in_room).delete(annotations::revoke_in_room),
        )
        .route(
            "/accounts/{account}/rooms/{room}/history/{number}/reaction",
            put(annotations::react_in_room),
        )
        .route(
            "/rooms/{room}/history/{number}",
            delete(moderation::delete_room_message),
        )
        .route(
            "/rooms/{room}/history/{number}/reactions/{account}",
            delete(moderation::remove_reaction),
        )
        .route("/rooms/{room}/muted/{account}", put(moderation::mute))
        .route("/rooms/{room}/settings", patch(moderation::configure))
}

fn files() -> Router<AdminState> {
    Router::new()
        .route("/accounts/{account}/storage", get(storage::usage))
        .route("/accounts/{account}/attachment-copies", post(attachments::copy))
        .route(
            "/accounts/{account}/attachments",
            get(attachments::usage).post(attachments::begin_upload),
        )
        .route(
            "/accounts/{account}/attachments/{id}/message",
            post(attachments::send),
        )
        .route(
            "/accounts/{account}/history/{peer}/{number}/attachment",
            get(attachments::of_accounts),
        )
        .route(
            "/accounts/{account}/rooms/{room}/history/{number}/attachment",
            get(attachments::of_member),
        )
        .route(
            "/rooms/{room}/history/{number}/attachment",
            get(attachments::of_room),
        )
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

/// Checks for defects that break OpenAPI client generators.
#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;
    use std::collections::BTreeSet;

    fn described() -> Value {
        serde_json::from_str(&document()).unwrap()
    }

    fn operations(document: &Value) -> impl Iterator<Item = &Value> {
        let paths = document["paths"].as_object().unwrap().values();
        paths.flat_map(|path| path.as_object().unwrap().values())
    }

    fn references<'document>(part: &'document Value, found: &mut Vec<&'document str>) {
        match part {
            Value::Object(members) => {
                found.extend(members.get("$ref").and_then(Value::as_str));
                members.values().for_each(|member| references(member, found));
            }
            Value::Array(items) => items.iter().for_each(|item| references(item, found)),
            _ => {}
        }
    }

    #[test]
    fn operation_ids_are_unique() {
        let document = described();
        let mut ids = BTreeSet::new();
        for operation in operations(&document) {
            let id = operation["operationId"].as_str().unwrap();
            assert!(ids.insert(id), "{id} is there twice");
        }
        assert!(!ids.is_empty());
    }

    #[test]
    fn every_response_is_described() {
        for operation in operations(&described()) {
            for (status, response) in operation["responses"].as_object().unwrap() {
                let description = response["description"].as_str().unwrap_or_default();
                assert!(!description.is_empty(), "{}: {status}", operation["operationId"]);
            }
        }
    }

    #[test]
    fn every_reference_resolves() {
        let document = described();
        let mut found = Vec::new();
        references(&document, &mut found);
        assert!(!found.is_empty());
        for reference in found {
            let place = reference.strip_prefix('#').unwrap();
            assert!(document.pointer(place).is_some(), "{reference}");
        }
    }
}
