//! Expands the short forms of a spec into the fields that they stand for. Explicit fields override them.
//!
//! Every reader of a stored TimCluster calls [`expand`] first, so no other code interprets a short form. The
//! result is never written back, and expanding it again changes nothing.

pub mod class;
mod host;
mod object_storage;
mod telemetry;

use serde_json::{Map, Value, json};
use tim_crds::{TimCluster, TimClusterSpec};

use crate::platform::Platform;
pub(crate) use host::address;
pub use host::{certificate_host, url};
pub(crate) use object_storage::written_field;
pub use object_storage::{ID_KEY, id_to_record, object_storage_id, with_recorded_id};

/// Returns the cluster with its short forms expanded. A reader without the operator's platform passes the
/// default, and lacks only the fields that come from the chart.
pub fn expand(cluster: &TimCluster, platform: &Platform) -> TimCluster {
    let mut expanded = cluster.clone();
    host::expand(&mut expanded);
    object_storage::expand(&mut expanded);
    class::expand(&mut expanded, platform);
    telemetry::expand(&mut expanded, platform);
    expanded
}

/// Returns the value of `status.expansion`: the top-level fields that [`expand`] has changed.
pub fn changes(written: &TimClusterSpec, expanded: &TimClusterSpec) -> Option<String> {
    let written = json!(written);
    let Value::Object(mut fields) = json!(expanded) else {
        return None;
    };
    fields.retain(|name, value| written.get(name) != Some(&*value));
    (!fields.is_empty()).then(|| Value::Object(fields).to_string())
}

/// Returns the spec as the operator has last expanded it.
///
/// # Errors
/// `status.expansion` is not a JSON object.
pub fn reported_spec(cluster: &TimCluster) -> Result<Value, serde_json::Error> {
    let mut spec = json!(cluster.spec);
    let status = cluster.status.as_ref();
    if let Some(text) = status.and_then(|status| status.expansion.as_deref()) {
        for (name, value) in serde_json::from_str::<Map<String, Value>>(text)? {
            spec[name] = value;
        }
    }
    // The API server refuses a class beside its template.
    if let Some(Value::Object(managed)) = spec.get_mut("managedDatabases")
        && managed.contains_key("template")
    {
        managed.retain(|name, _| name != "class" && name != "size");
    }
    Ok(spec)
}
