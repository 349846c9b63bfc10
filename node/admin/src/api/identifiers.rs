//! The IDs of accounts and rooms in responses. They have named schemas, so the OpenAPI document says where a
//! response has them, and thus which names to add to it.

use super::schema_paths::{SchemaPath, entries, paths_to};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::HashMap;
use std::sync::LazyLock;
use tim_core::id::{AccountId, RoomId};
use tim_node_service::names::Ids;
use utoipa::ToSchema;

/// An account ID. The response's `accountNames` can map it to its name.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
pub(super) struct AccountIdentifier(String);

/// A room ID. The response's `roomNames` can map it to its name.
#[derive(Debug, Serialize, ToSchema)]
#[serde(transparent)]
pub(super) struct RoomIdentifier(String);

impl AccountIdentifier {
    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<&AccountId> for AccountIdentifier {
    fn from(account: &AccountId) -> Self {
        Self(account.to_string())
    }
}

impl From<String> for AccountIdentifier {
    fn from(account: String) -> Self {
        Self(account)
    }
}

impl From<&RoomId> for RoomIdentifier {
    fn from(room: &RoomId) -> Self {
        Self(room.to_string())
    }
}

impl From<String> for RoomIdentifier {
    fn from(room: String) -> Self {
        Self(room)
    }
}

pub(super) fn identifiers(accounts: &[AccountId]) -> Vec<AccountIdentifier> {
    accounts.iter().map(AccountIdentifier::from).collect()
}

/// Where the responses of one route have IDs.
#[derive(Debug, Default)]
struct IdPaths {
    accounts: Vec<SchemaPath>,
    rooms: Vec<SchemaPath>,
}

/// By method and path template. The first request that needs names builds it.
static BY_ROUTE: LazyLock<HashMap<String, IdPaths>> = LazyLock::new(|| {
    let document = super::specification();
    let mut by_route = HashMap::new();
    for (template, operations) in entries(&document["paths"]) {
        for (method, operation) in entries(operations) {
            let mut paths = IdPaths::default();
            for (_, response) in entries(&operation["responses"]) {
                let schema = &response["content"]["application/json"]["schema"];
                paths
                    .accounts
                    .extend(paths_to::<AccountIdentifier>(&document, schema));
                paths.rooms.extend(paths_to::<RoomIdentifier>(&document, schema));
            }
            by_route.insert(format!("{} {template}", method.to_uppercase()), paths);
        }
    }
    by_route
});

/// Returns the IDs in a response of a route, such as `GET /api/v1/rooms/{room}`.
pub fn ids_in_response(route: &str, response: &Value) -> Ids {
    let mut ids = Ids::default();
    let Some(paths) = BY_ROUTE.get(route) else {
        return ids;
    };
    for text in paths.accounts.iter().flat_map(|path| path.texts_in(response)) {
        ids.accounts.extend(AccountId::new(text).ok());
    }
    for text in paths.rooms.iter().flat_map(|path| path.texts_in(response)) {
        ids.rooms.extend(RoomId::new(text).ok());
    }
    ids
}
