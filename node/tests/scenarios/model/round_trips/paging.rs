//! Builds the request for the next page.

use super::page;
use crate::model::tenants::exchange::Frames;
use crate::model::tenants::table::{self, Line, Values};
use serde_json::Value;

/// The query parameters that take a response's `next`. History has both of the last two, and pages backwards.
const CURSORS: [&str; 4] = ["cursor", "token", "newest", "after"];

/// Returns the request that continues a line after `response`, unless that is its last page.
pub(super) fn next(line: &Line, values: &Values, response: &Frames) -> Option<String> {
    let request = table::expand(line.request, '$', values);
    let (target, body) = request.split_once(' ').unwrap_or((request.as_str(), "{}"));
    let with_field = |name: &str, value: Value| {
        let mut body: Value = serde_json::from_str(body).unwrap();
        body[name] = value;
        format!("{target} {body}")
    };
    if let Some(next) = response.field("/next").filter(|next| !next.is_null()) {
        let parameters = &page::route_of(line)?.parameters;
        let is_taken = |name: &&str| parameters.iter().any(|parameter| parameter == name);
        let Some(name) = CURSORS.into_iter().find(is_taken) else {
            return Some(with_field("after", next));
        };
        let text = next.as_str().map_or_else(|| next.to_string(), str::to_owned);
        let escaped = String::from_iter(text.bytes().map(|byte| format!("%{byte:02X}")));
        let separator = if target.contains('?') { '&' } else { '?' };
        return Some(format!("{target}{separator}{name}={escaped}"));
    }
    if response.field("/more") != Some(Value::Bool(true)) {
        return None;
    }
    if target != "history" {
        let token = response
            .field("/tokenHandle")
            .or_else(|| response.field("/token"));
        return Some(with_field("token", token?));
    }
    let messages = response.field("/messages")?;
    let last = messages.as_array()?.last()?["message"]["mid"].clone();
    let name = if body.contains("\"after\"") {
        "after"
    } else {
        "mid"
    };
    Some(with_field(name, last))
}
