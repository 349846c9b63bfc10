//! Removes the values in which users may have put secrets from a Kubernetes object. Keys and numbers stay.

use serde_json::Value;

const REDACTED: &str = "REDACTED";
/// Fields below which every string is free-form.
const FREE_FORM: [&str; 11] = [
    "inline",
    "overlay",
    "podOverlay",
    "annotations",
    "serviceAccountAnnotations",
    "args",
    "command",
    "httpHeaders",
    "volumeAttributes",
    "options",
    "value",
];

pub(super) fn object(value: &mut Value) {
    visit(value, false);
}

fn visit(value: &mut Value, is_free_form: bool) {
    match value {
        // A URL can have credentials in its user information or query.
        Value::String(text)
            if is_free_form
                || text.contains("://") && text.contains(['@', '?']) && !text.contains("@sha256:") =>
        {
            REDACTED.clone_into(text);
        }
        Value::Array(items) => items.iter_mut().for_each(|item| visit(item, is_free_form)),
        Value::Object(fields) => {
            fields.remove("managedFields");
            for (key, field) in fields
                .iter_mut()
                .filter(|(key, _)| !key.starts_with("timcluster.io/"))
            {
                visit(field, is_free_form || FREE_FORM.contains(&key.as_str()));
            }
        }
        _ => {}
    }
}
