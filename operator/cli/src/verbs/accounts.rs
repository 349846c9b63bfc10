//! `tim accounts import`: sends accounts with their password hashes to a node's admin API in batches.
//!
//! The input is streamed, so it can have any length. Each line is validated here as far as possible, and then
//! by the node. A rejected line is reported by its number, and the import continues.

mod batch;
mod create;
mod one;

pub use create::NewAccountDocument;
pub use one::AccountActionDocument;

use crate::admin_api::{Call, Endpoint};
use crate::arguments::{AccountsAction, AccountsArguments, Global};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::write_document;
use crate::terminal::Terminal;
use batch::{Batch, Batches};
use hyper::Method;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::io::{self, Read};
use std::path::Path;
use tim_catalogue::command_line;

const SCHEMA_VERSION: u32 = 1;
/// Maximum number of rejected lines listed. Further ones are only counted.
const NAMED_MAX: usize = 1_000;
/// The remedy for every rejected line.
const LINE_REMEDY: &str = "fix the line and rerun the import; see tim accounts --help for the format";

/// Result of `tim accounts import`.
#[derive(Debug, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AccountsDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// Whether the input was only validated.
    pub dry_run: bool,
    /// Number of non-empty lines read.
    pub lines: u64,
    /// Number of accounts created.
    pub created: u64,
    /// Number of accounts skipped because they already exist or were deleted.
    pub existing: u64,
    /// Number of rejected lines.
    pub refused_count: u64,
    /// The first 1,000 rejected lines.
    pub refused: Vec<RefusedLine>,
}

/// A rejected input line.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RefusedLine {
    /// Line number, starting at 1.
    pub line: u64,
    /// Reason for the rejection.
    pub reason: String,
    /// Suggested fix.
    pub remedy: String,
}

/// The result of a batch.
#[derive(Debug, Deserialize)]
struct Imported {
    created: u64,
    existing: u64,
    refused: Vec<Refused>,
}

/// A rejected line, by its number in the batch.
#[derive(Debug, Deserialize)]
struct Refused {
    line: u64,
    reason: String,
}

impl AccountsDocument {
    fn refuse(&mut self, terminal: &Terminal, line: u64, reason: String) {
        self.refused_count += 1;
        if self.refused.len() >= NAMED_MAX {
            return;
        }
        terminal.message(format!("line {line}: {reason}"));
        self.refused.push(RefusedLine {
            line,
            reason,
            remedy: LINE_REMEDY.to_owned(),
        });
    }
}

/// Imports accounts.
///
/// # Errors
/// The input cannot be read, the node is unreachable, or lines were rejected. The other lines are still
/// imported.
pub async fn run(terminal: &Terminal, global: &Global, arguments: &AccountsArguments) -> Outcome {
    one::check_options(arguments)?;
    let file = match (arguments.action, &arguments.file) {
        (AccountsAction::Create, _) => return create::run(terminal, global, arguments).await,
        _ if arguments.new.name.is_some() => {
            return Err(Failure::usage("--name belongs to tim accounts create"));
        }
        (
            AccountsAction::Ban | AccountsAction::Unban | AccountsAction::Export | AccountsAction::Delete,
            _,
        ) => {
            return one::run(terminal, global, arguments).await;
        }
        (AccountsAction::Import, _) if arguments.list.domain.is_some() => {
            return Err(
                Failure::usage("tim accounts import takes no --domain").remedy("give each line its domain")
            );
        }
        (AccountsAction::Import, Some(file)) => file,
        (AccountsAction::List, None) => {
            return super::lists::accounts(
                terminal,
                global,
                "/accounts",
                (&arguments.list, &arguments.admin),
            )
            .await;
        }
        _ => {
            return Err(
                Failure::usage("tim accounts list takes no file or account").remedy("tim accounts list")
            );
        }
    };
    let endpoint = if arguments.dry_run {
        None
    } else {
        Some(Endpoint::open(global, &arguments.admin).await?)
    };
    let told = import(terminal, open(file).await?, endpoint.as_ref()).await?;
    if global.output.is_document() {
        write_document(terminal, global.output, &told)?;
    } else {
        terminal.result(summary(&told));
    }
    if told.refused_count == 0 {
        return Ok(Exit::Done);
    }
    let observed = format!("{} of {} lines were rejected", told.refused_count, told.lines);
    Err(Failure::new(&command_line::LINES_REFUSED, observed).exit(Exit::Unhealthy))
}

fn summary(told: &AccountsDocument) -> String {
    if told.dry_run {
        let fine = told.lines - told.refused_count;
        return format!(
            "{} lines: {fine} valid, {} invalid",
            told.lines, told.refused_count
        );
    }
    format!(
        "{} lines: {} accounts created, {} already existed, {} lines rejected",
        told.lines, told.created, told.existing, told.refused_count
    )
}

async fn import(
    terminal: &Terminal,
    mut batches: Batches,
    endpoint: Option<&Endpoint>,
) -> Outcome<AccountsDocument> {
    let mut told = AccountsDocument {
        schema_version: SCHEMA_VERSION,
        dry_run: endpoint.is_none(),
        ..AccountsDocument::default()
    };
    loop {
        let batch;
        (batch, batches) = blocking(move || (batches.next(), batches)).await?;
        let Some(batch) = batch.map_err(|error| stopped(&batches, &error.to_string()))? else {
            break;
        };
        told.lines += batch.lines;
        let mut refused = batch.refused.clone();
        let handed = match endpoint.filter(|_| !batch.body.is_empty()) {
            Some(endpoint) => hand_over(endpoint, &batch, &mut told).await,
            None => Ok(Vec::new()),
        };
        if let Ok(by_node) = &handed {
            refused.extend_from_slice(by_node);
        }
        refused.sort();
        for (line, reason) in refused {
            told.refuse(terminal, line, reason);
        }
        handed?;
        if endpoint.is_some() {
            terminal.message(format!("{} lines done", told.lines));
        }
    }
    Ok(told)
}

/// Sends a batch, and returns the rejected lines with their numbers in the input.
async fn hand_over(
    endpoint: &Endpoint,
    batch: &Batch,
    told: &mut AccountsDocument,
) -> Outcome<Vec<(u64, String)>> {
    let call = Call {
        method: Method::POST,
        path: "/accounts/import",
        content_type: "application/x-ndjson",
        body: &batch.body,
    };
    // Retries are safe, because existing accounts are not changed.
    let imported: Imported = endpoint.retrying(&call).await.map_err(|reason| {
        let first = batch.numbers.first().copied().unwrap_or_default();
        Failure::new(
            &command_line::IMPORT_STOPPED,
            format!("the import is unconfirmed from line {first} onwards: {reason}"),
        )
    })?;
    told.created += imported.created;
    told.existing += imported.existing;
    let number = |line: u64| {
        let place = usize::try_from(line).unwrap_or(usize::MAX).wrapping_sub(1);
        batch.numbers.get(place).copied().unwrap_or_default()
    };
    let refused = imported.refused.into_iter();
    Ok(refused.map(|one| (number(one.line), one.reason)).collect())
}

fn stopped(batches: &Batches, reason: &str) -> Failure {
    let observed = format!("cannot read the input after line {}: {reason}", batches.read());
    Failure::new(&command_line::IMPORT_STOPPED, observed)
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Outcome<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Failure::unexpected(&error))
}

async fn open(file: &Path) -> Outcome<Batches> {
    let path = file.to_owned();
    let opened = blocking(move || {
        let input: Box<dyn Read + Send> = if path == Path::new("-") {
            Box::new(io::stdin())
        } else {
            Box::new(std::fs::File::open(path)?)
        };
        Batches::new(input)
    });
    opened.await?.map_err(|error| {
        Failure::usage(format!("{}: {error}", file.display()))
            .remedy("specify a readable file, or - for standard input")
    })
}
