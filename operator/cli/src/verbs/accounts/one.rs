//! `tim accounts ban`, `unban`, `export` and `delete`, which act on one account.

use super::SCHEMA_VERSION;
use crate::admin_api::{Call, Endpoint, with_query};
use crate::arguments::{AccountsAction, AccountsArguments, Global};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::write_document;
use crate::question::confirm;
use crate::terminal::{Terminal, sanitize};
use hyper::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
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

    /// Returns the number of records. A failure leaves no file.
    async fn export(&self, terminal: &Terminal, to: &Path) -> Outcome<usize> {
        let mut options = OpenOptions::new();
        options.write(true).create_new(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let file = options.open(to).map_err(|error| unwritable(to, &error))?;
        let written = self.write_pages(terminal, file, to).await;
        if written.is_err()
            && let Err(error) = std::fs::remove_file(to)
        {
            terminal.message(format!("Delete the incomplete {}: {error}", to.display()));
        }
        written
    }

    async fn write_pages(&self, terminal: &Terminal, mut file: File, to: &Path) -> Outcome<usize> {
        let mut records = 0;
        let mut after: Option<String> = None;
        loop {
            let path = self.path("/export", after.as_deref().map(|after| ("after", after)));
            let page: Page = self.endpoint.waiting(terminal, &Call::get(&path)).await?;
            file.write_all(page.lines.as_bytes())
                .map_err(|error| unwritable(to, &error))?;
            records += page.lines.lines().count();
            after = page.next;
            if after.is_none() {
                file.sync_all().map_err(|error| unwritable(to, &error))?;
                return Ok(records);
            }
        }
    }
}

fn unwritable(file: &Path, error: &io::Error) -> Failure {
    Failure::usage(format!("--to {}: {error}", file.display()))
        .remedy("name a new file in a directory that you can write to")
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
        _ => return Err(Failure::usage("tim accounts export needs --to FILE")),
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
