//! Default resource requests.
//!
//! A pod without requests gets only leftover CPU time and is evicted first. Beside a busy neighbour, its node
//! stalls for seconds and its peers mark it as failed.

use serde_json::Value;

/// Small enough for a trial on one machine. There are no default limits.
const DEFAULTS: [(&str, &str); 2] = [("cpu", "100m"), ("memory", "128Mi")];

/// Adds a default request to the named container for each resource that neither it nor its pod sets. A limit
/// counts as set: Kubernetes defaults the request to it, and rejects a higher request.
pub(super) fn add_defaults(pod_spec: &mut Value, container: &str) {
    let of_pod = pod_spec["resources"].clone();
    let containers = pod_spec.get_mut("containers").and_then(Value::as_array_mut);
    let Some(container) = containers
        .into_iter()
        .flatten()
        .find(|each| each["name"] == container)
    else {
        return;
    };
    for (resource, amount) in DEFAULTS {
        if !names(&of_pod, resource) && !names(&container["resources"], resource) {
            container["resources"]["requests"][resource] = amount.into();
        }
    }
}

fn names(resources: &Value, resource: &str) -> bool {
    ["requests", "limits"]
        .iter()
        .any(|kind| !resources[kind][resource].is_null())
}
