//! Adds to the OpenAPI document what no handler declares: the parameter `domain` where a request has a
//! reference, and the names where a response has an identifier.

use super::identifiers::{AccountIdentifier, RoomIdentifier};
use super::schema_paths::{entries, items, paths_to, pointer_of};
use crate::access::names::WANTS_NAMES;
use crate::access::tenant::DOMAIN;
use crate::access::{AccountRef, RoomRef};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tim_node_service::names::{ACCOUNT_NAMES, ROOM_NAMES};
use utoipa::ToSchema;

pub(super) fn describe(document: &mut Value) {
    let original = document.clone();
    let mut responses = BTreeSet::new();
    let paths = document["paths"].as_object_mut().into_iter().flatten();
    for (_, operation) in paths.flat_map(|(_, item)| item.as_object_mut().into_iter().flatten()) {
        if takes_names(&original, operation) {
            let description =
                "The domain of the names. Default: the token's tenant, or else the default domain.";
            add_parameter(operation, DOMAIN, "string", description);
        }
        let own = responses_with_ids(&original, operation);
        if !own.is_empty() {
            let description =
                "Adds `accountNames` and `roomNames` to the response, as a name in the request does.";
            add_parameter(operation, WANTS_NAMES, "boolean", description);
        }
        responses.extend(own);
    }
    for pointer in responses {
        let Some(Value::Object(properties)) = document.pointer_mut(&format!("{pointer}/properties")) else {
            continue;
        };
        for (field, kind) in [(ACCOUNT_NAMES, "accounts"), (ROOM_NAMES, "rooms")] {
            let description = format!(
                "The names of the declared {kind} in this response, by ID. Present if the request has a name or `names=true`."
            );
            let map = json!({"type": "object", "description": description, "additionalProperties": {"type": "string"}});
            properties.insert(field.to_owned(), map);
        }
    }
}

/// Adds an optional query parameter, unless the handler declares it.
fn add_parameter(operation: &mut Value, name: &str, kind: &str, description: &str) {
    let mut parameters = operation["parameters"].as_array().cloned().unwrap_or_default();
    if parameters.iter().all(|declared| declared["name"] != name) {
        parameters.push(json!({"name": name, "in": "query", "description": description, "required": false, "schema": {"type": kind}}));
    }
    operation["parameters"] = Value::Array(parameters);
}

fn uses<T: ToSchema>(document: &Value, schema: &Value) -> bool {
    !paths_to::<T>(document, schema).is_empty()
}

fn takes_names(document: &Value, operation: &Value) -> bool {
    let body = &operation["requestBody"]["content"]["application/json"]["schema"];
    let parameters = items(&operation["parameters"]).map(|parameter| &parameter["schema"]);
    parameters
        .chain([body])
        .any(|schema| uses::<AccountRef>(document, schema) || uses::<RoomRef>(document, schema))
}

/// Returns the pointers to the schemas of an operation's JSON responses that can hold an ID.
fn responses_with_ids(document: &Value, operation: &Value) -> Vec<String> {
    let mut pointers = Vec::new();
    for (_, response) in entries(&operation["responses"]) {
        let Some(pointer) = pointer_of(&response["content"]["application/json"]["schema"]) else {
            continue;
        };
        match document.pointer(&format!("{pointer}/oneOf")) {
            Some(variants) => pointers.extend(items(variants).filter_map(pointer_of).map(str::to_owned)),
            None => pointers.push(pointer.to_owned()),
        }
    }
    pointers.retain(|pointer| {
        document.pointer(pointer).is_some_and(|schema| {
            uses::<AccountIdentifier>(document, schema) || uses::<RoomIdentifier>(document, schema)
        })
    });
    pointers
}
