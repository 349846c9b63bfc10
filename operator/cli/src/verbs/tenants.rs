//! `tim tenants`: exports and erases tenants, lists the relations between them, and records missing domains.

mod erase;
mod export;
mod summary;

pub use erase::ErasureDocument;
pub use export::ExportDocument;

use crate::admin_api::{Call, Endpoint};
use crate::arguments::{Global, TenantsAction};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::{OutputFormat, write_document};
use crate::table::{Align, Table};
use crate::terminal::{Terminal, sanitize};
use hyper::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tim_catalogue::node::RELATIONS_SUSPENDED;

const SCHEMA_VERSION: u32 = 1;

/// Output of `tim tenants check`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CrossingsDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// All relations between tenants.
    pub crossings: Vec<Crossing>,
}

/// A relation of an account to an account or room of another tenant.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Crossing {
    /// `friendship`, `request`, `block`, `member`, `application`, `invitation` or `ban`.
    pub kind: String,
    /// The account. It is the author of a request or block.
    pub account: String,
    /// Its domain; empty for the default one, or if none is recorded.
    pub tenant: String,
    /// The other account; null for a room.
    pub peer: Option<String>,
    /// The room; null for an account.
    pub room: Option<String>,
    /// The domain of the other account, or of the room's founder.
    pub other_tenant: String,
}

/// Output of `tim tenants infer`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct InferenceDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// The accounts without a recorded domain whose own entries name one.
    pub accounts: Vec<InferredDomain>,
}

/// The domains in an account's own entries.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct InferredDomain {
    /// The account.
    pub account: String,
    /// It gets a domain only if there is no other.
    pub domains: Vec<String>,
    /// Whether the domain has been recorded.
    pub recorded: bool,
}

#[derive(Deserialize)]
struct Page<T> {
    #[serde(alias = "crossings", alias = "accounts")]
    items: Vec<T>,
    next: Option<String>,
}

/// Runs the subcommand.
///
/// # Errors
/// The node is unreachable or refuses the request, or `check` has found a relation.
pub async fn run(terminal: &Terminal, global: &Global, action: &TenantsAction) -> Outcome {
    let endpoint = Endpoint::open(global, action.admin()).await?;
    match action {
        TenantsAction::Export(it) => export::run(terminal, global.output, &endpoint, it).await,
        TenantsAction::Erase(it) => erase::run(terminal, global, &endpoint, it).await,
        TenantsAction::Check(_) => {
            let crossings = all(&endpoint, Method::GET, "/tenants/crossings?").await?;
            report_crossings(terminal, global.output, crossings)
        }
        TenantsAction::Infer(infer) => {
            let path = format!("/tenants/inferences?dryRun={}&", infer.dry_run);
            let accounts = all(&endpoint, Method::POST, &path).await?;
            report_inference(terminal, global.output, accounts)
        }
    }
}

/// Returns the items of all pages. `path` ends with the separator of a further parameter.
async fn all<T: DeserializeOwned>(endpoint: &Endpoint, method: Method, path: &str) -> Outcome<Vec<T>> {
    let mut items = Vec::new();
    let mut page_path = path.trim_end_matches(['?', '&']).to_owned();
    loop {
        let call = Call {
            method: method.clone(),
            path: &page_path,
            content_type: "application/json",
            body: &[],
        };
        let page: Page<T> = endpoint.once(&call).await?;
        items.extend(page.items);
        let Some(next) = page.next else { return Ok(items) };
        page_path = format!("{path}after={}", utf8_percent_encode(&next, NON_ALPHANUMERIC));
    }
}

fn domain(domain: &str) -> String {
    match domain {
        "" => "(default)".to_owned(),
        domain => sanitize(domain),
    }
}

fn report_crossings(terminal: &Terminal, format: OutputFormat, crossings: Vec<Crossing>) -> Outcome {
    let count = crossings.len();
    if format.is_document() {
        let document = CrossingsDocument {
            schema_version: SCHEMA_VERSION,
            crossings,
        };
        write_document(terminal, format, &document)?;
    } else if format == OutputFormat::Name {
        crossings
            .iter()
            .for_each(|one| terminal.result(sanitize(&one.account)));
    } else if count == 0 {
        terminal.message("No relation crosses tenants.");
    } else {
        let headings = ["KIND", "ACCOUNT", "TENANT", "PEER OR ROOM", "OTHER TENANT"];
        let mut table = Table::new(&headings.map(|heading| (heading, Align::Left)));
        for one in crossings {
            let other = one.peer.or(one.room).unwrap_or_default();
            table.row([
                sanitize(&one.kind),
                sanitize(&one.account),
                domain(&one.tenant),
                sanitize(&other),
                domain(&one.other_tenant),
            ]);
        }
        table.lines().iter().for_each(|line| terminal.result(line));
    }
    if count == 0 {
        return Ok(Exit::Done);
    }
    Err(Failure::new(
        &RELATIONS_SUSPENDED,
        format!("relations between tenants: {count}"),
    )
    .remedy(
        "record missing domains with tim tenants infer; remove the other relations, or leave them suspended",
    )
    .exit(Exit::Unhealthy))
}

fn report_inference(terminal: &Terminal, format: OutputFormat, accounts: Vec<InferredDomain>) -> Outcome {
    if format.is_document() {
        let document = InferenceDocument {
            schema_version: SCHEMA_VERSION,
            accounts,
        };
        write_document(terminal, format, &document)?;
    } else if format == OutputFormat::Name {
        accounts
            .iter()
            .for_each(|one| terminal.result(sanitize(&one.account)));
    } else if accounts.is_empty() {
        terminal.message("No account without a domain has an entry that names one.");
    } else {
        let mut table = Table::new(&["ACCOUNT", "DOMAIN", "RESULT"].map(|heading| (heading, Align::Left)));
        for one in accounts {
            let result = match (one.recorded, one.domains.len()) {
                (true, _) => "recorded",
                (false, 1) => "not recorded",
                (false, _) => "ambiguous",
            };
            table.row([
                sanitize(&one.account),
                sanitize(&one.domains.join(", ")),
                result.to_owned(),
            ]);
        }
        table.lines().iter().for_each(|line| terminal.result(line));
    }
    Ok(Exit::Done)
}
