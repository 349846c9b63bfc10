//! What a node reserves where its user says nothing.
//!
//! A pod that reserves nothing gets only the processor time that all others leave over, and is the first to be evicted. A node
//! then stands still for seconds beside any busy neighbour, and its peers take it for dead.

use serde_json::Value;

/// Small enough for a trial on one machine. No limits go with them: a node uses what is free.
const DEFAULTS: [(&str, &str); 2] = [("cpu", "100m"), ("memory", "128Mi")];

/// Adds a request to the container of that name for each resource that neither it nor its pod names. A limit counts as well:
/// Kubernetes takes it for the request, and refuses a request above it.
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
