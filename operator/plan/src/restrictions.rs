//! Finds the [restrictions without a value](tim_crds::restrictions) in what reaches the operator.

use serde_json::{Value, json};
use tim_catalogue::Report;
use tim_crds::{
    TimCluster,
    restrictions::{INLINE, blanks, refusal},
};

use crate::{action::ObjectId, names};

/// The manifest of the last client-side apply. It has the nulls that the object has lost.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

fn of_spec(cluster: &TimCluster) -> Vec<String> {
    let mut found = blanks(INLINE, &json!(cluster.spec.config.inline));
    let annotations = cluster.metadata.annotations.as_ref();
    let applied = annotations.and_then(|all| serde_json::from_str::<Value>(all.get(LAST_APPLIED)?).ok());
    if let Some(mut applied) = applied.and_then(|mut object| object.get_mut("spec").map(Value::take)) {
        forget_corrected(&mut applied, &json!(cluster.spec));
        found.extend(blanks("spec", &applied));
    }
    found
}

/// Removes from a manifest what a later edit has filled in or removed, which leaves the annotation as it was.
fn forget_corrected(applied: &mut Value, live: &Value) {
    match applied {
        Value::Object(fields) => fields.retain(|name, field| {
            if field.is_null() {
                // A defaulted `networkPolicy` is no correction.
                return live[name].is_null()
                    || name == "enabled" && live[name] == false
                    || live[name] == json!({"enabled": false});
            }
            forget_corrected(field, &live[name]);
            *field != json!({})
        }),
        Value::Array(items) => {
            items.truncate(live.as_array().map_or(0, Vec::len));
            for (index, item) in items.iter_mut().enumerate() {
                forget_corrected(item, &live[index]);
            }
        }
        _ => {}
    }
}

pub(crate) fn check(cluster: &TimCluster) -> Result<(), Report> {
    of_spec(cluster).first().map_or(Ok(()), |path| Err(refusal(path)))
}

/// Checks the text of one of `config.secretRefs`.
///
/// # Errors
/// It has an empty `required_claims` table (`TIM-C124`).
pub fn check_secret(name: &str, text: &str) -> Result<(), Report> {
    let settings: Value = toml::from_str(text).unwrap_or_default();
    match blanks(INLINE, &settings).first() {
        Some(path) => Err(refusal(&path.replacen(
            &format!("{INLINE}."),
            &format!("Secret {name}: "),
            1,
        ))),
        None => Ok(()),
    }
}

/// Returns whether an object must stay as it is, because it would lose a restriction. It takes effect without
/// a new revision.
pub(crate) fn holds_back(cluster: &TimCluster, id: &ObjectId) -> bool {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let field = match id.kind.as_str() {
        "Service" => "spec.listeners",
        "NetworkPolicy" => "spec.networkPolicy",
        "Ingress" => "spec.ingress",
        "HTTPRoute" => "spec.httpRoute",
        "Secret" if id.name == names::federation_settings_secret(name) => "spec.federation",
        _ => return false,
    };
    of_spec(cluster).iter().any(|path| path.starts_with(field))
}
