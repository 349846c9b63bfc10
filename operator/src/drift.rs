//! Detects drift between a live object and what was applied.
//!
//! The API server fills in defaults and other controllers add fields, so only the fields of the desired
//! object are compared. Quantities are compared by value, since the server rewrites them (`0.5` becomes
//! `500m`).

use serde_json::Value;
use tim_plan::quantity;

/// Fields whose values are quantities. Other strings are compared as text.
const QUANTITY_FIELDS: [&str; 5] = ["requests", "limits", "overhead", "sizeLimit", "divisor"];

/// Returns whether `live` has every field of `desired` with the same value.
pub(crate) fn covers(live: &Value, desired: &Value) -> bool {
    covers_field(live, desired, false)
}

fn covers_field(live: &Value, desired: &Value, quantities: bool) -> bool {
    match (live, desired) {
        (Value::Object(live), Value::Object(desired)) => {
            desired.iter().all(|(key, wanted)| match live.get(key) {
                // Items of a list lack these two.
                None if matches!(key.as_str(), "apiVersion" | "kind") => true,
                None => is_empty(wanted),
                Some(found) => covers_field(
                    found,
                    wanted,
                    quantities || QUANTITY_FIELDS.contains(&key.as_str()),
                ),
            })
        }
        (Value::Array(live), Value::Array(desired)) => {
            live.len() == desired.len()
                && live
                    .iter()
                    .zip(desired)
                    .all(|(found, wanted)| covers(found, wanted))
        }
        (Value::String(found), Value::String(wanted)) if quantities => {
            found == wanted || quantity::equal(found, wanted)
        }
        (Value::String(found), Value::Number(wanted)) if quantities => {
            quantity::equal(found, &wanted.to_string())
        }
        (found, wanted) => found == wanted || (is_empty(found) && is_empty(wanted)),
    }
}

/// Returns whether the value is null or an empty collection, which the API server omits.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Object(map) => map.values().all(is_empty),
        Value::Array(list) => list.is_empty(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn defaults_and_foreign_fields_are_no_drift() {
        let desired = json!({"spec": {"ports": [{"port": 5080}], "selector": {"a": "b"}, "extra": null}});
        let live = json!({"spec": {"ports": [{"port": 5080, "protocol": "TCP"}], "selector": {"a": "b"}, "clusterIP": "1.2.3.4"}});
        assert!(covers(&live, &desired));
    }

    #[test]
    fn an_edited_a_removed_and_an_added_element_are_drift() {
        let desired = json!({"spec": {"ports": [{"port": 5080}]}});
        assert!(!covers(&json!({"spec": {"ports": [{"port": 5081}]}}), &desired));
        assert!(!covers(&json!({"spec": {"ports": []}}), &desired));
        assert!(!covers(
            &json!({"spec": {"ports": [{"port": 5080}, {"port": 1}]}}),
            &desired
        ));
    }

    #[test]
    fn quantities_are_compared_by_value() {
        let desired = json!({"limits": {"cpu": "0.5", "memory": "1024Mi", "gpu": 2}});
        let live = |cpu: &str| json!({"limits": {"cpu": cpu, "memory": "1Gi", "gpu": "2"}});
        assert!(covers(&live("500m"), &desired));
        assert!(!covers(&live("501m"), &desired));
        assert!(!covers(&json!({"value": "1k"}), &json!({"value": "1000"})));
    }
}
