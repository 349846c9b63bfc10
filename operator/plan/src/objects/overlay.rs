//! Merges `pod.overlay` into the pod template like `kubectl patch --type strategic`: maps merge by key, null
//! removes a field, keyed lists merge by their key, and other lists are replaced.
//!
//! Client-side `kubectl apply` drops nulls, so the directives `$patch: delete` and `$patch: replace` are
//! supported too.

use serde_json::Value;

const DIRECTIVE: &str = "$patch";

fn is_removed(value: &Value) -> bool {
    value.is_null() || value[DIRECTIVE] == "delete"
}

/// Returns the field that identifies the entries of a list.
fn merge_key(list: &str) -> Option<&'static str> {
    Some(match list {
        "containers" | "initContainers" | "ephemeralContainers" | "volumes" | "env" | "imagePullSecrets" => {
            "name"
        }
        "volumeMounts" => "mountPath",
        "volumeDevices" => "devicePath",
        "ports" => "containerPort",
        "hostAliases" => "ip",
        "topologySpreadConstraints" => "topologyKey",
        _ => return None,
    })
}

/// Returns `below` with `above` merged into it.
pub(crate) fn merged(mut below: Value, above: &Value) -> Value {
    merge(&mut below, above, "");
    below
}

fn merge(below: &mut Value, above: &Value, name: &str) {
    if above[DIRECTIVE] == "replace" {
        *below = without_nulls(above);
        return;
    }
    match (below, above) {
        (Value::Object(below), Value::Object(above)) => {
            for (key, value) in above {
                if is_removed(value) {
                    below.remove(key);
                    continue;
                }
                match below.get_mut(key) {
                    Some(present) => merge(present, value, key),
                    None => {
                        below.insert(key.clone(), without_nulls(value));
                    }
                }
            }
        }
        (Value::Array(below), Value::Array(above)) => match merge_key(name) {
            Some(key) => merge_list(below, above, key),
            None => above.clone_into(below),
        },
        (below, above) => *below = without_nulls(above),
    }
}

fn merge_list(below: &mut Vec<Value>, above: &[Value], key: &str) {
    for entry in above {
        if is_removed(entry) {
            below.retain(|present| present.get(key) != entry.get(key));
            continue;
        }
        let present = below
            .iter_mut()
            .find(|present| entry.get(key).is_some() && present.get(key) == entry.get(key));
        match present {
            Some(present) => merge(present, entry, ""),
            None => below.push(without_nulls(entry)),
        }
    }
}

fn without_nulls(value: &Value) -> Value {
    match value {
        Value::Object(fields) => fields
            .iter()
            .filter(|(key, field)| *key != DIRECTIVE && !is_removed(field))
            .map(|(key, field)| (key.clone(), without_nulls(field)))
            .collect(),
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn keyed_lists_merge_and_other_lists_are_replaced() {
        let below = json!({"spec": {
            "containers": [{"name": "node", "image": "a", "args": ["x"], "env": [{"name": "A", "value": "1"}]}],
            "tolerations": [{"key": "old"}],
        }});
        let above = json!({"spec": {
            "containers": [{"name": "node", "args": ["y"], "env": [{"name": "A", "value": "2"}, {"name": "B", "value": "3"}]}, {"name": "sidecar"}],
            "tolerations": [{"key": "new"}],
            "nodeSelector": {"disk": "fast"},
        }});
        assert_eq!(
            merged(below, &above),
            json!({"spec": {
                "containers": [
                    {"name": "node", "image": "a", "args": ["y"], "env": [{"name": "A", "value": "2"}, {"name": "B", "value": "3"}]},
                    {"name": "sidecar"},
                ],
                "tolerations": [{"key": "new"}],
                "nodeSelector": {"disk": "fast"},
            }})
        );
    }

    #[test]
    fn patch_directives_delete_and_replace() {
        let below = json!({"probe": {"a": 1}, "context": {"a": 1}, "env": [{"name": "A"}, {"name": "B"}]});
        let above = json!({
            "probe": {"$patch": "delete"},
            "context": {"$patch": "replace", "b": 2},
            "env": [{"name": "A", "$patch": "delete"}],
        });
        assert_eq!(
            merged(below, &above),
            json!({"context": {"b": 2}, "env": [{"name": "B"}]})
        );
    }

    #[test]
    fn null_removes() {
        let below = json!({"securityContext": {"fsGroup": 1, "runAsNonRoot": true}});
        assert_eq!(
            merged(below, &json!({"securityContext": {"fsGroup": null}, "x": null})),
            json!({"securityContext": {"runAsNonRoot": true}})
        );
    }
}
