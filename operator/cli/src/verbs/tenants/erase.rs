//! `tim tenants erase`. The cluster keeps the progress, so the command resumes from any machine.

use super::summary::Summary;
use super::{SCHEMA_VERSION, domain};
use crate::admin_api::{Call, Endpoint};
use crate::arguments::{Global, TenantEraseArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::write_document;
use crate::question::confirm;
use crate::terminal::Terminal;
use hyper::Method;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::time::{Duration, Instant};
use tim_catalogue::command_line::TENANT_JOB_STOPPED;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The default of `--timeout`, which limits the time without progress.
const STALL_MAX: Duration = Duration::from_mins(30);

/// Output of `tim tenants erase`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ErasureDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// Whether the tenant was only counted.
    pub dry_run: bool,
    /// The accounts other than bots when the command started.
    pub accounts: u64,
    /// The bots when the command started.
    pub bots: u64,
    /// The rooms when the command started.
    pub rooms: u64,
    /// The deletions that are still in progress.
    pub deletions: u64,
}

#[derive(Deserialize)]
struct Step {
    begun: u64,
}

async fn step(terminal: &Terminal, endpoint: &Endpoint, domain: &str, dry_run: bool) -> Outcome<u64> {
    let body = json!({"domain": domain, "confirm": domain, "dryRun": dry_run}).to_string();
    let call = Call {
        method: Method::POST,
        body: body.as_bytes(),
        ..Call::get("/tenants/erasure")
    };
    Ok(endpoint.waiting::<Step>(terminal, &call).await?.begun)
}

pub(super) async fn run(
    terminal: &Terminal,
    global: &Global,
    endpoint: &Endpoint,
    arguments: &TenantEraseArguments,
) -> Outcome {
    let name = domain(&arguments.domain);
    let before = Summary::fetch(terminal, endpoint, &arguments.domain).await?;
    terminal.message(format!("Tenant {name} has {before}"));
    step(terminal, endpoint, &arguments.domain, true).await?;
    if arguments.domain.is_empty() {
        terminal.message("That includes every account whose domain is not recorded; see tim tenants infer.");
    }
    let (left, result) = if before.is_empty() {
        (before, "There is nothing to erase.")
    } else if arguments.dry_run {
        (before, "Dry run: nothing was deleted.")
    } else {
        terminal.message(
            "This deletes them with all messages and files in every data centre, and cannot be undone.",
        );
        terminal.message(
            "Their names stay taken, so an export of this tenant can only be imported into another cluster.",
        );
        confirm(terminal, &name, arguments.yes)?;
        match erase(terminal, endpoint, arguments, global.timeout.unwrap_or(STALL_MAX)).await? {
            left if left.is_empty() => (
                left,
                "The tenant is erased. Its files are deleted by the next attachment scan.",
            ),
            left => (left, "The deletions continue in the background."),
        }
    };
    let document = ErasureDocument {
        schema_version: SCHEMA_VERSION,
        dry_run: arguments.dry_run,
        accounts: before.accounts,
        bots: before.bots,
        rooms: before.rooms,
        deletions: left.deletions,
    };
    if global.output.is_document() {
        write_document(terminal, global.output, &document)?;
    } else {
        terminal.result(result);
    }
    Ok(Exit::Done)
}

/// Also deletes the accounts that are created meanwhile.
async fn erase(
    terminal: &Terminal,
    endpoint: &Endpoint,
    arguments: &TenantEraseArguments,
    stall_max: Duration,
) -> Outcome<Summary> {
    let mut shown = None;
    let mut changed = Instant::now();
    let mut polled = Instant::now();
    loop {
        let is_idle = step(terminal, endpoint, &arguments.domain, false).await? == 0;
        if !is_idle && polled.elapsed() < POLL_INTERVAL {
            continue;
        }
        let left = Summary::fetch(terminal, endpoint, &arguments.domain).await?;
        polled = Instant::now();
        if is_idle && (arguments.no_wait || (left.is_empty() && !left.rewind_unconfirmed)) {
            return Ok(left);
        }
        if shown.replace(left) != Some(left) {
            terminal.message(format!("Remaining {left}"));
            changed = polled;
        } else if changed.elapsed() > stall_max {
            let failure = Failure::new(
                &TENANT_JOB_STOPPED,
                format!("no progress for {} s; {left}", stall_max.as_secs()),
            );
            return Err(failure.remedy(
                "check tim status for an unavailable database or a repartition, and repeat the command",
            ));
        }
        if is_idle {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
