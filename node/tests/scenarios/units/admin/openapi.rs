//! The OpenAPI document: defects that break client generators, and the IDs that it locates in responses.

use serde_json::{Value, json};
use std::collections::BTreeSet;
use tim_node_admin::api_document;
use tim_node_admin::internals::ids_in_response;

fn described() -> Value {
    serde_json::from_str(&api_document()).unwrap()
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

/// utoipa describes an inlined field that has its own comment as an object, whatever its type.
#[test]
fn no_field_has_two_types() {
    let document = described();
    for (name, schema) in document["components"]["schemas"].as_object().unwrap() {
        for (field, schema) in schema["properties"].as_object().into_iter().flatten() {
            let parts = schema["allOf"].as_array().into_iter().flatten();
            let types = BTreeSet::from_iter(parts.filter_map(|part| part["type"].as_str()));
            assert!(types.len() < 2, "{name}.{field}: {types:?}");
        }
    }
}

#[test]
fn ids_in_a_response_are_found_by_their_type() {
    let message = json!({"from": "a", "text": "x", "reactions": {"b": "x"}, "extend": {"account": "x"}});
    for (route, response, accounts, rooms) in [
        (
            "GET /api/v1/rooms/{room}/history",
            json!({"messages": [message]}),
            "a b",
            "",
        ),
        // A result has the fields of its message.
        (
            "POST /api/v1/accounts/{account}/search",
            json!({"messages": [{"from": "a", "room": "r"}]}),
            "a",
            "r",
        ),
        // The response has two variants.
        ("GET /api/v1/accounts", json!({"account": "a"}), "a", ""),
        (
            "GET /api/v1/accounts",
            json!({"accounts": [{"account": "a"}]}),
            "a",
            "",
        ),
        // Only the first `removed` holds accounts.
        (
            "PUT /api/v1/rooms/{room}",
            json!({"room": "r", "added": ["a"], "removed": ["b"]}),
            "a b",
            "r",
        ),
        (
            "POST /api/v1/accounts/{account}/conversations",
            json!({"conversations": [{"peer": "a"}], "removed": ["x"]}),
            "a",
            "",
        ),
        // This `by` is the name of a token.
        (
            "GET /api/v1/reports/{report}",
            json!({"reporter": "a", "room": null, "resolution": {"by": "x"}}),
            "a",
            "",
        ),
        // Another crate defines these responses.
        (
            "POST /api/v1/import/lookup",
            json!({"accounts": ["a", ""], "rooms": ["r"]}),
            "a",
            "r",
        ),
        (
            "POST /api/v1/import",
            json!({"storage": [{"account": "a", "name": "x"}]}),
            "a",
            "",
        ),
    ] {
        let ids = ids_in_response(route, &response);
        let found_accounts = Vec::from_iter(ids.accounts.iter().map(|id| id.as_str()));
        let found_rooms = Vec::from_iter(ids.rooms.iter().map(|id| id.as_str()));
        assert_eq!(found_accounts.join(" "), accounts, "{route}");
        assert_eq!(found_rooms.join(" "), rooms, "{route}");
    }
}
