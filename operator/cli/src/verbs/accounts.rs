//! `tim accounts import`: sends accounts with their password hashes to a node's admin API in batches.
//!
//! The input is streamed, so it can have any length. Each line is validated here as far as possible, and then by the
//! node. A rejected line is reported by its number, and the import continues.

mod batch;
mod endpoint;

use crate::arguments::{AccountsAction, AccountsArguments, Global};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::write_document;
use crate::servers::trusting_shown;
use crate::target::{LocalTarget, Target, find_cluster};
use crate::terminal::Terminal;
use batch::{Batch, Batches};
use endpoint::{Endpoint, Trust};
use schemars::JsonSchema;
use serde::Serialize;
use std::path::{Path, PathBuf};
use tim_catalogue::command_line;
use tim_crds::cluster::ListenerName;
use tim_plan::trust::AUTHORITY_FILE;
use tokio::io::AsyncRead;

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
/// The input cannot be read, the node is unreachable, or lines were rejected. The other lines are still imported.
pub async fn run(terminal: &Terminal, global: &Global, arguments: &AccountsArguments) -> Outcome {
    let AccountsAction::Import = arguments.action;
    let endpoint = match arguments.dry_run {
        true => None,
        false => Some(endpoint(global, arguments).await?),
    };
    let told = import(terminal, open(&arguments.file).await?, endpoint.as_ref()).await?;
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
    input: Box<dyn AsyncRead + Send + Unpin>,
    endpoint: Option<&Endpoint>,
) -> Outcome<AccountsDocument> {
    let mut told = AccountsDocument {
        schema_version: SCHEMA_VERSION,
        dry_run: endpoint.is_none(),
        ..AccountsDocument::default()
    };
    let mut batches = Batches::new(input);
    let encoding = batches.wide_encoding().await;
    if let Some(encoding) = encoding.map_err(|error| stopped(&batches, &error.to_string()))? {
        let name = encoding.name();
        return Err(
            Failure::usage(format!("the input is encoded in {name}, not UTF-8"))
                .remedy(format!("iconv -f {name} -t UTF-8 FILE | tim accounts import -")),
        );
    }
    while let Some(batch) = batches
        .next()
        .await
        .map_err(|error| stopped(&batches, &error.to_string()))?
    {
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
    let imported = endpoint.import(&batch.body).await.map_err(|reason| {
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

async fn open(file: &Path) -> Outcome<Box<dyn AsyncRead + Send + Unpin>> {
    if file == Path::new("-") {
        return Ok(Box::new(tokio::io::stdin()));
    }
    match tokio::fs::File::open(file).await {
        Ok(opened) => Ok(Box::new(opened)),
        Err(error) => Err(Failure::usage(format!("{}: {error}", file.display()))
            .remedy("specify a readable file, or - for standard input")),
    }
}

/// The admin API's address and credentials.
struct Place {
    url: String,
    token_file: PathBuf,
    trust: Trust,
}

/// Returns a client for the selected node's admin API.
async fn endpoint(global: &Global, arguments: &AccountsArguments) -> Outcome<Endpoint> {
    let place = match &arguments.url {
        None => local_place(global, arguments).await?,
        Some(url) => Place {
            url: url.clone(),
            token_file: arguments.token_file.clone().ok_or_else(|| {
                Failure::usage("--token-file is missing").remedy("pass --token-file FILE when using --url")
            })?,
            trust: match &arguments.ca_file {
                Some(file) => Trust::Authorities(file.clone()),
                None => Trust::System,
            },
        },
    };
    let file = &place.token_file;
    let token = tim_config::text::read(file)
        .map_err(|error| Failure::usage(format!("--token-file {}: {error}", file.display())))?;
    Endpoint::new(&place.url, token.trim(), place.trust)
}

/// Selects a node of the local cluster, and reads the token and TLS trust from the cluster's files.
async fn local_place(global: &Global, arguments: &AccountsArguments) -> Outcome<Place> {
    let target = LocalTarget::open(global)?;
    let cluster = find_cluster(&target, arguments.cluster.as_deref()).await?;
    let seen = target.observe(&cluster).await?;
    let running = seen.nodes.iter().filter(|node| node.pid.is_some());
    let mut urls = running.filter_map(|node| node.admin_url.clone());
    let url = urls.next().ok_or_else(|| {
        let observed = format!("local cluster {cluster} has no running nodes");
        Failure::new(&command_line::SERVER_UNREACHABLE, observed).remedy("tim up")
    })?;
    let directory = target.directory().cluster(&cluster);
    let token_file = arguments.token_file.clone();
    let trust = match &arguments.ca_file {
        Some(file) => Trust::Authorities(file.clone()),
        None => match trusting_shown(&directory, ListenerName::Admin)? {
            Some(found) => Trust::Found(found),
            None => Trust::Authorities(directory.tls().join(AUTHORITY_FILE)),
        },
    };
    Ok(Place {
        url,
        token_file: token_file.unwrap_or_else(|| directory.administrator_token()),
        trust,
    })
}
