//! `tim accounts ban`, `unban`, `export` and `delete`, which act on one account.

use super::SCHEMA_VERSION;
use crate::admin_api::{Call, Endpoint, with_query};
use crate::arguments::{AccountsAction, AccountsArguments, Global};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::write_document;
use crate::question::confirm;
use crate::terminal::{Terminal, sanitize};
use crate::verbs::export_directory::{ExportDirectory, download};
use hyper::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::io;
use std::path::Path;

/// The start of the year 2200. A tenant's export treats a ban that lasts until then as permanent.
const PERMANENT_UNIX_SECONDS: i64 = 7_258_118_400;

/// Output of `tim accounts ban`, `unban`, `export` and `delete`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AccountActionDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// The account, as the command has named it.
    pub account: String,
    /// Nodes that could not be notified. They pick up the change within a minute.
    pub untold_nodes: Vec<String>,
    /// The number of lines in an export.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records: Option<usize>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Told {
    untold_nodes: Vec<String>,
}

#[derive(Deserialize)]
struct Page {
    lines: String,
    next: Option<String>,
}

/// The fields of a record that lead to its file.
#[derive(Deserialize)]
struct Line {
    file: Option<String>,
    mid: Option<u64>,
    from: Option<String>,
    peer: Option<String>,
    room: Option<String>,
}

/// How far an export has come.
#[derive(Default, Serialize, Deserialize)]
struct State {
    /// The path of the first page, which names the account.
    source: String,
    after: Option<String>,
    records: usize,
    is_complete: bool,
}

/// An account at an admin API.
struct Subject<'a> {
    endpoint: Endpoint,
    account: &'a str,
    domain: Option<&'a str>,
}

impl Subject<'_> {
    fn path(&self, rest: &str, parameter: Option<(&str, &str)>) -> String {
        let account = utf8_percent_encode(self.account, NON_ALPHANUMERIC);
        let mut query = vec![("domain", self.domain)];
        query.extend(parameter.map(|(name, value)| (name, Some(value))));
        with_query(&format!("/accounts/{account}{rest}"), &query)
    }

    /// Returns the nodes that have not been notified.
    async fn change(&self, method: Method, path: &str, body: &str) -> Outcome<Vec<String>> {
        let call = Call {
            method,
            body: body.as_bytes(),
            ..Call::get(path)
        };
        Ok(self.endpoint.once::<Told>(&call).await?.untold_nodes)
    }

    /// Returns the number of records. It resumes an interrupted export.
    async fn export(&self, terminal: &Terminal, to: &Path) -> Outcome<usize> {
        let failed = |error: io::Error| unwritable(to, &error);
        let (mut directory, resumed) = ExportDirectory::open::<State>(to).map_err(failed)?;
        let source = self.path("/export", None);
        let mut state = resumed.unwrap_or_else(|| State {
            source: source.clone(),
            ..State::default()
        });
        if state.source != source {
            return Err(failed(io::Error::other(
                "it holds a part of another account's export",
            )));
        }
        while !state.is_complete {
            let path = self.path("/export", state.after.as_deref().map(|after| ("after", after)));
            let page: Page = self.endpoint.waiting(terminal, &Call::get(&path)).await?;
            for line in page.lines.lines() {
                let line: Line = serde_json::from_str(line).map_err(|error| Failure::unexpected(&error))?;
                if let Some(path) = &line.file {
                    let file = directory.create_file(path).map_err(failed)?;
                    let number = line.mid.map(|mid| mid.to_string());
                    let message = [
                        ("account", line.from.as_deref().filter(|_| line.peer.is_some())),
                        ("peer", line.peer.as_deref()),
                        ("room", line.room.as_deref()),
                        ("number", number.as_deref()),
                    ];
                    download(terminal, &self.endpoint, &message, file, failed).await?;
                }
                state.records += 1;
            }
            state.is_complete = page.next.is_none();
            state.after = page.next;
            directory.append(&page.lines, &state).map_err(failed)?;
        }
        directory.finish().map_err(failed)?;
        Ok(state.records)
    }
}

fn unwritable(directory: &Path, error: &io::Error) -> Failure {
    Failure::usage(format!("--to {}: {error}", directory.display()))
        .remedy("name a new directory that you can write to")
}

/// Refuses an option of another action, which would otherwise be ignored.
pub(super) fn check_options(arguments: &AccountsArguments) -> Outcome<()> {
    let options = &arguments.one;
    for (is_given, option, action, name) in [
        (options.seconds.is_some(), "--for", AccountsAction::Ban, "ban"),
        (options.to.is_some(), "--to", AccountsAction::Export, "export"),
        (
            options.keep_messages,
            "--keep-messages",
            AccountsAction::Delete,
            "delete",
        ),
        (options.yes, "--yes", AccountsAction::Delete, "delete"),
        (arguments.dry_run, "--dry-run", AccountsAction::Import, "import"),
    ] {
        if is_given && arguments.action != action {
            return Err(Failure::usage(format!("{option} belongs to tim accounts {name}")));
        }
    }
    Ok(())
}

#[tim_macros::boxed]
pub(super) async fn run(terminal: &Terminal, global: &Global, arguments: &AccountsArguments) -> Outcome {
    let account = arguments.file.as_deref().and_then(Path::to_str).ok_or_else(|| {
        Failure::usage("the account is missing").remedy("add its ID, or name:NAME with its login name")
    })?;
    let subject = Subject {
        endpoint: Endpoint::open(global, &arguments.admin).await?,
        account,
        domain: arguments.list.domain.as_deref(),
    };
    let options = &arguments.one;
    let shown = sanitize(account);
    let block = subject.path("/block", None);
    let mut records = None;
    let (untold_nodes, result) = match (arguments.action, &options.to) {
        (AccountsAction::Ban, _) => {
            let body = match options.seconds {
                Some(seconds) => json!({"seconds": seconds}),
                None => json!({"untilUnixSeconds": PERMANENT_UNIX_SECONDS}),
            };
            let untold = subject.change(Method::PUT, &block, &body.to_string()).await?;
            (untold, format!("{shown} is banned."))
        }
        (AccountsAction::Unban, _) => {
            let untold = subject.change(Method::DELETE, &block, "").await?;
            (untold, format!("{shown} is not banned."))
        }
        (AccountsAction::Export, Some(to)) => {
            let count = subject.export(terminal, to).await?;
            records = Some(count);
            (Vec::new(), format!("Wrote {count} records to {}.", to.display()))
        }
        (AccountsAction::Delete, _) => {
            let (messages, effect) = if options.keep_messages {
                ("keep", "keeps")
            } else {
                ("erase", "erases")
            };
            terminal.message(format!(
                "This deletes {shown}, {effect} its messages, and cannot be undone."
            ));
            confirm(terminal, account, options.yes)?;
            let path = subject.path("", Some(("messages", messages)));
            let untold = subject.change(Method::DELETE, &path, "").await?;
            (
                untold,
                format!("{shown} is deleted. Its erasure continues in the background."),
            )
        }
        _ => return Err(Failure::usage("tim accounts export needs --to DIRECTORY")),
    };
    for node in &untold_nodes {
        terminal.message(format!("Node {} learns of it within a minute.", sanitize(node)));
    }
    if global.output.is_document() {
        let document = AccountActionDocument {
            schema_version: SCHEMA_VERSION,
            account: account.to_owned(),
            untold_nodes,
            records,
        };
        write_document(terminal, global.output, &document)?;
    } else {
        terminal.result(result);
    }
    Ok(Exit::Done)
}
