//! Adds to the OpenAPI document what the extractors and routes add to every handler: names in requests, and
//! names in responses.

use crate::access::names::WANTS_NAMES;
use crate::access::tenant::DOMAIN;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tim_node_service::names::{ACCOUNT_FIELDS, ACCOUNT_NAMES, ROOM_FIELDS, ROOM_NAMES};

/// The operations whose paths hold no account or room, despite the names of their parameters.
const WITHOUT_IDS: &[&str] = &["removeVirtualRoom"];

pub(super) fn describe(document: &mut Value) {
    let original = document.clone();
    let mut responses = BTreeSet::new();
    let paths = document["paths"].as_object_mut().into_iter().flatten();
    for (_, operation) in paths.flat_map(|(_, item)| item.as_object_mut().into_iter().flatten()) {
        let own = responses_with_ids(&original, operation);
        describe_operation(operation, !own.is_empty());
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

fn describe_operation(operation: &mut Value, returns_ids: bool) {
    let mut parameters = operation["parameters"].as_array().cloned().unwrap_or_default();
    let has_ids = !WITHOUT_IDS.iter().any(|id| operation["operationId"] == *id);
    let mut takes_names = false;
    for parameter in parameters.iter_mut().filter(|one| has_ids && one["in"] == "path") {
        let example = match parameter["name"].as_str() {
            Some("account") => "name:alice",
            Some("peer") => "name:bob",
            Some("room") => "name:order-1001",
            _ => continue,
        };
        takes_names = true;
        if parameter.get("example").is_none() {
            let description = parameter["description"].as_str().unwrap_or_default();
            parameter["description"] = json!(format!("{description} `name:NAME` also works."));
            parameter["example"] = json!(example);
        }
    }
    let query = |name: &str, kind: &str, description: &str| json!({"name": name, "in": "query", "description": description, "required": false, "schema": {"type": kind}});
    if takes_names && parameters.iter().all(|one| one["name"] != DOMAIN) {
        let description = "The domain of the names. Default: the token's tenant, or else the default domain.";
        parameters.push(query(DOMAIN, "string", description));
    }
    if returns_ids {
        let description =
            "Adds `accountNames` and `roomNames` to the response, as a name in the request does.";
        parameters.push(query(WANTS_NAMES, "boolean", description));
    }
    if !parameters.is_empty() {
        operation["parameters"] = Value::Array(parameters);
    }
}

/// Returns the pointers to the schemas of an operation's JSON responses that can hold an ID.
fn responses_with_ids(document: &Value, operation: &Value) -> Vec<String> {
    let mut pointers = Vec::new();
    for (_, response) in operation["responses"].as_object().into_iter().flatten() {
        let Some(pointer) = pointer_of(&response["content"]["application/json"]["schema"]) else {
            continue;
        };
        let variants = document
            .pointer(&format!("{pointer}/oneOf"))
            .and_then(Value::as_array);
        match variants {
            Some(variants) => pointers.extend(variants.iter().filter_map(pointer_of)),
            None => pointers.push(pointer),
        }
    }
    pointers.retain(|pointer| {
        document
            .pointer(pointer)
            .is_some_and(|schema| holds_id(document, "", schema))
    });
    pointers
}

fn pointer_of(schema: &Value) -> Option<String> {
    Some(schema["$ref"].as_str()?.strip_prefix('#')?.to_owned())
}

/// Returns whether the schema of a field can hold an ID. No schema is recursive.
fn holds_id(document: &Value, field: &str, schema: &Value) -> bool {
    if let Some(target) = pointer_of(schema).and_then(|pointer| document.pointer(&pointer)) {
        return holds_id(document, field, target);
    }
    let is_text = schema["type"] == "string" || schema["type"][0] == "string";
    let mut properties = schema["properties"].as_object().into_iter().flatten();
    let variants = schema["oneOf"].as_array().into_iter().flatten();
    (is_text && (ACCOUNT_FIELDS.contains(&field) || ROOM_FIELDS.contains(&field)))
        || properties.any(|(field, schema)| holds_id(document, field, schema))
        || variants
            .chain(schema.get("items"))
            .any(|schema| holds_id(document, field, schema))
}
