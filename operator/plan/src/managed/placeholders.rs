//! Placeholders in the strings of a template.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;
use tim_crds::labels::ANNOTATION_DATABASE_ID;

/// The name of a database's object.
pub(super) const DATABASE: &str = "$(TIM_DATABASE)";
/// A random ID of that object. A recreated or restored database has its predecessor's name, but never its ID,
/// and so never its WAL archive.
pub(super) const DATABASE_ID: &str = "$(TIM_DATABASE_ID)";

/// Replaces a placeholder in every string. Without a value, a field that is only that placeholder is removed.
pub(crate) fn fill(object: &mut Value, placeholder: &str, value: Option<&str>) {
    match object {
        Value::String(text) => *text = text.replace(placeholder, value.unwrap_or_default()),
        Value::Array(items) => items.iter_mut().for_each(|item| fill(item, placeholder, value)),
        Value::Object(fields) => {
            fields.retain(|_, field| value.is_some() || field.as_str() != Some(placeholder));
            for field in fields.values_mut() {
                fill(field, placeholder, value);
            }
        }
        _ => {}
    }
}

/// Returns the ID of a database's live object. One without the annotation has its UID instead.
pub fn database_id(live: &ObjectMeta) -> &str {
    let annotations = live.annotations.as_ref();
    let id = annotations.and_then(|all| all.get(ANNOTATION_DATABASE_ID));
    id.or(live.uid.as_ref()).map_or("", String::as_str)
}

/// Gives the desired object of a database its ID. This comes after its hash, which must not depend on chance.
pub fn identify(object: &mut Value, id: &str) {
    fill(object, DATABASE_ID, Some(id));
    object["metadata"]["annotations"][ANNOTATION_DATABASE_ID] = id.into();
}
