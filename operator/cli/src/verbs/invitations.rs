//! `tim invitations`: creates, lists and revokes invitation codes through a node's admin API.

use crate::admin_api::{Call, Endpoint};
use crate::arguments::{Global, InvitationsAction};
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::output::{OutputFormat, write_document};
use crate::quantity::long_duration;
use crate::table::{Align, Table};
use crate::terminal::{Terminal, sanitize};
use hyper::Method;
use jiff::Timestamp;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tim_config::Registration;

const SCHEMA_VERSION: u32 = 1;
const PATH: &str = "/invitation-codes";

/// Output of `tim invitations`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct InvitationsDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// The mode of registration that applies to the domain. Codes have an effect only if it is `invitation`.
    pub registration: String,
    /// The valid codes, or the one that was created or revoked.
    pub codes: Vec<InvitationCode>,
}

/// An invitation code.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct InvitationCode {
    /// Identifies the code, and admits no account.
    pub id: String,
    /// The code itself; null unless it has just been created.
    pub code: Option<String>,
    /// The administrator's note.
    pub note: String,
    /// How many accounts the code can create in total.
    pub uses: u32,
    /// How many it has created.
    pub used: u32,
    /// Uses held by registrations that are in progress or were interrupted.
    pub reserved: u64,
    /// Creation time, in Unix milliseconds.
    pub created_unix_millis: i64,
    /// Expiry, in Unix milliseconds.
    pub expires_unix_millis: i64,
}

#[derive(Deserialize)]
struct Listed {
    domain: Option<String>,
    registration: String,
    codes: Vec<InvitationCode>,
}

/// Runs the subcommand.
///
/// # Errors
/// The node is unreachable, or refuses the request.
pub async fn run(terminal: &Terminal, global: &Global, action: &InvitationsAction) -> Outcome {
    let options = action.options();
    let endpoint = Endpoint::open(global, &options.admin).await?;
    let query = options.domain.as_ref().map_or_else(String::new, |domain| {
        format!("?domain={}", utf8_percent_encode(domain, NON_ALPHANUMERIC))
    });
    let listed: Listed = call(&endpoint, Method::GET, &format!("{PATH}{query}"), "").await?;
    let codes: Vec<InvitationCode> = match action {
        InvitationsAction::List(_) => listed.codes,
        InvitationsAction::Create(new) => {
            let body =
                json!({"uses": new.uses, "seconds": new.seconds, "note": new.note, "domain": options.domain});
            vec![call(&endpoint, Method::POST, PATH, &body.to_string()).await?]
        }
        InvitationsAction::Revoke(revoke) => {
            let path = format!(
                "{PATH}/{}{query}",
                utf8_percent_encode(revoke.id.trim(), NON_ALPHANUMERIC)
            );
            vec![call(&endpoint, Method::DELETE, &path, "").await?]
        }
    };
    let document = InvitationsDocument {
        schema_version: SCHEMA_VERSION,
        registration: listed.registration,
        codes,
    };
    if global.output.is_document() {
        write_document(terminal, global.output, &document)?;
    } else {
        print(
            terminal,
            global.output,
            action,
            listed.domain.as_deref(),
            &document.codes,
        );
    }
    if document.registration != Registration::Invitation.as_str() {
        let key = match listed.domain {
            Some(_) => "tenants.list.registration",
            None => "accounts.registration",
        };
        terminal.message(format!(
            "Codes have no effect: {key} is {}. Set it to invitation.",
            sanitize(&document.registration)
        ));
    }
    Ok(Exit::Done)
}

async fn call<T: DeserializeOwned>(
    endpoint: &Endpoint,
    method: Method,
    path: &str,
    body: &str,
) -> Outcome<T> {
    let call = Call {
        method,
        path,
        content_type: "application/json",
        body: body.as_bytes(),
    };
    endpoint.once(&call).await
}

fn print(
    terminal: &Terminal,
    format: OutputFormat,
    action: &InvitationsAction,
    domain: Option<&str>,
    codes: &[InvitationCode],
) {
    match (action, codes) {
        (InvitationsAction::Create(_), [created]) => {
            let code = created.code.as_deref().unwrap_or_default();
            terminal.result(code);
            terminal.message(match domain {
                None | Some("") => {
                    format!("Register at /chat#code={code}, or pass the code to tim chat --invitation-code.")
                }
                Some(domain) => format!(
                    "Register at /chat?tenant={}#code={code}. It admits only to the domain {}.",
                    utf8_percent_encode(domain, NON_ALPHANUMERIC),
                    sanitize(domain)
                ),
            });
        }
        (InvitationsAction::Revoke(_), [revoked]) => terminal.result(format!("Revoked {}.", revoked.id)),
        _ if format == OutputFormat::Name => codes.iter().for_each(|code| terminal.result(&code.id)),
        (_, []) => terminal.message("No code is valid. Create one with tim invitations create."),
        _ => table(codes).iter().for_each(|line| terminal.result(line)),
    }
}

fn table(codes: &[InvitationCode]) -> Vec<String> {
    let mut table = Table::new(&[
        ("ID", Align::Left),
        ("USED", Align::Right),
        ("EXPIRES IN", Align::Left),
        ("NOTE", Align::Left),
    ]);
    let now_ms = Timestamp::now().as_millisecond();
    for code in codes {
        let seconds = code.expires_unix_millis.saturating_sub(now_ms) / 1_000;
        table.row([
            code.id.clone(),
            format!("{} of {}", code.used, code.uses),
            long_duration(u64::try_from(seconds).unwrap_or(0)),
            sanitize(&code.note),
        ]);
    }
    table.lines()
}
