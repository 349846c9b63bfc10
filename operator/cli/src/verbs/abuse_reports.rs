//! `tim reports`: lists and resolves users' reports of abuse through a node's admin API.

use crate::admin_api::{Call, Endpoint};
use crate::arguments::{AdminOptions, Global, ListReportsArguments, ReportsAction};
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::output::{OutputFormat, write_document};
use crate::terminal::{Terminal, sanitize};
use hyper::Method;
use jiff::Timestamp;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

const SCHEMA_VERSION: u32 = 1;

/// Output of `tim reports`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReportsDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// A page of reports, or the one that was resolved. Each is a `Report` of the admin API.
    pub reports: Vec<Value>,
    /// The value of `--after` for the next page; null on the last.
    pub next: Option<String>,
}

/// Runs the subcommand.
///
/// # Errors
/// The node is unreachable, or refuses the request.
pub async fn run(terminal: &Terminal, global: &Global, action: &ReportsAction) -> Outcome {
    let page = match action {
        ReportsAction::List(list) => call(global, &list.admin, (Method::GET, &path_of(list)), "").await?,
        ReportsAction::Resolve(resolve) => {
            let path = format!(
                "/reports/{}/resolution",
                utf8_percent_encode(resolve.id.trim(), NON_ALPHANUMERIC)
            );
            let mut body = json!({"outcome": resolve.outcome, "note": resolve.note});
            // Nodes of 0.8.0 do not know the field.
            if resolve.replace {
                body["replace"] = Value::Bool(true);
            }
            let body = body.to_string();
            let resolved = call(global, &resolve.admin, (Method::PUT, &path), &body).await?;
            json!({"reports": [resolved]})
        }
    };
    let document = ReportsDocument {
        schema_version: SCHEMA_VERSION,
        reports: page["reports"].as_array().cloned().unwrap_or_default(),
        next: page["next"].as_str().map(sanitize),
    };
    if global.output.is_document() {
        write_document(terminal, global.output, &document)?;
        return Ok(Exit::Done);
    }
    for report in &document.reports {
        match global.output {
            OutputFormat::Name => terminal.result(text(&report["id"])),
            _ => lines(report).iter().for_each(|line| terminal.result(line)),
        }
    }
    match &document.next {
        Some(next) => terminal.message(format!("For more, add --after {next}")),
        None if document.reports.is_empty() => terminal.message("No reports."),
        None => {}
    }
    Ok(Exit::Done)
}

fn path_of(list: &ListReportsArguments) -> String {
    let state = list.resolved.then_some("resolved");
    let mut parts = vec!["/reports?limit=100".to_owned()];
    for (name, value) in [
        ("state", state),
        ("domain", list.domain.as_deref()),
        ("after", list.after.as_deref()),
    ] {
        parts.extend(value.map(|value| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC))));
    }
    parts.join("&")
}

async fn call(
    global: &Global,
    admin: &AdminOptions,
    (method, path): (Method, &str),
    body: &str,
) -> Outcome<Value> {
    let endpoint = Endpoint::open(global, admin).await?;
    let call = Call {
        method,
        path,
        content_type: "application/json",
        body: body.as_bytes(),
    };
    endpoint.once(&call).await
}

fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => sanitize(text),
        other => sanitize(&other.to_string()),
    }
}

/// Users' text follows a label on a line of its own, so it cannot pass for another field.
fn lines(report: &Value) -> Vec<String> {
    let message = &report["message"];
    let resolution = &report["resolution"];
    let seconds = report["createdAtUnixMillis"].as_i64().unwrap_or_default() / 1_000;
    let created = Timestamp::from_second(seconds).unwrap_or_default();
    let mut lines = vec![format!(
        "{}  {created}  {}",
        text(&report["id"]),
        text(&report["reason"])
    )];
    let label = if message["verified"] == true {
        "Text"
    } else {
        "Unverified text"
    };
    let yes = |is_set: bool| Value::from(is_set.then_some("yes"));
    let flag = |name: &str| yes(message[name] == true);
    let account = if report["account"] == tim_client::wire::extension::message::BACKEND {
        &Value::from("none: the app's backend posted the message")
    } else {
        &report["account"]
    };
    for (label, value) in [
        ("Domain", &report["domain"]),
        ("Reporter", &report["reporter"]),
        ("Account", account),
        ("Display name", &report["accountName"]),
        ("Account deleted", &yes(report["accountDeleted"] == true)),
        ("Room", &report["room"]),
        ("Topic", &report["roomTopic"]),
        ("Message", &message["mid"]),
        ("Encrypted", &flag("encrypted")),
        ("Has a file", &flag("attachment")),
        (label, &message["text"]),
        ("Truncated", &flag("truncated")),
        ("Edited", &yes(message["editedAtUnixMillis"].is_number())),
        ("Already deleted", &flag("deletedBeforeReport")),
        ("Seen, unverified", &message["seenText"]),
        ("Comment", &report["comment"]),
        ("Outcome", &resolution["outcome"]),
        ("Resolved by", &resolution["by"]),
        ("Note", &resolution["note"]),
    ] {
        let value = text(value);
        if !value.is_empty() {
            lines.push(format!("  {label:<16} {value}"));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disclosed_text_is_marked_and_cannot_forge_a_line() {
        let shown = lines(&json!({"message": {"verified": false, "text": "a\n  Text \u{1b}[2K"}}));
        assert!(
            shown[1].starts_with("  Unverified text  a") && !shown[1].contains(['\n', '\u{1b}']),
            "{shown:?}"
        );
    }
}
