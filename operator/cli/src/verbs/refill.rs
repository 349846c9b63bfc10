//! `tim refill`: has a node refill a lost database, and waits for the result.

use crate::admin_api::{Call, Endpoint};
use crate::arguments::{AdminOptions, Global, RefillArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::quantity::count;
use crate::question::confirm;
use crate::target::{KubernetesTarget, LocalTarget, means_kubernetes};
use crate::terminal::{Terminal, sanitize};
use hyper::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tim_catalogue::{Report, command_line, storage};
use tim_local::databases::replace_missing_file;
use tokio::time::Instant;

const PATH: &str = "/cluster/refill";
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a recreated database may take to start, without `--timeout`.
const START_MAX: Duration = Duration::from_secs(600);
const START_INTERVAL: Duration = Duration::from_secs(1);
/// How long a node may take to notice that a database's server has stopped.
const NOTICE_MAX: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Progress {
    state: String,
    database: String,
    slots: u64,
    backup: Option<String>,
    point_unix_millis: Option<i64>,
    failure: Option<Problem>,
}

#[derive(Deserialize)]
struct Problem {
    code: String,
    detail: String,
    remedy: String,
}

/// A database that must be created again before its refill.
enum Missing {
    /// A managed database of this namespace.
    Object(Box<KubernetesTarget>),
    File(PathBuf),
}

impl Progress {
    fn describe(&self) -> String {
        let slots = count(self.slots);
        let point =
            jiff::Timestamp::from_millisecond(self.point_unix_millis.unwrap_or(0)).unwrap_or_default();
        match &self.backup {
            Some(backup) => format!("{slots} slots as of {point}, from {}", sanitize(backup)),
            None if self.slots == 0 => "no slots, because other databases have its data".to_owned(),
            None => format!("{slots} empty slots"),
        }
    }
}

/// Runs the subcommand.
///
/// # Errors
/// The node refuses or fails, the user did not confirm, or the wait timed out.
pub async fn run(terminal: &Terminal, global: &Global, arguments: &RefillArguments) -> Outcome {
    let RefillArguments {
        cluster, database, ..
    } = arguments;
    let admin = AdminOptions {
        url: None,
        token_file: arguments.token_file.clone(),
        ca_file: arguments.ca_file.clone(),
        cluster: Some(cluster.clone()),
    };
    let endpoint = Endpoint::open(global, &admin).await?;
    let from = arguments.from.as_deref().map(|from| place(global, from));
    let mut request =
        json!({"database": database, "from": from, "acceptLoss": arguments.accept_loss, "dryRun": true});
    let plan = match Box::pin(missing_from(global, arguments)).await? {
        None => post(terminal, &endpoint, &request).await?,
        Some(_) if arguments.dry_run => {
            terminal.result(format!(
                "{cluster}: {database} is missing, and is created again first (dry run: nothing was changed)"
            ));
            return Ok(Exit::Done);
        }
        Some(Missing::File(file)) => {
            terminal.message(format!("{cluster}: {database} is missing, and is created again."));
            Box::pin(await_closing(terminal, global, &endpoint, &request, &file)).await?;
            replace_missing_file(&file).map_err(|error| Failure::unexpected(&error))?;
            Box::pin(plan_once_started(terminal, global, &endpoint, &request)).await?
        }
        Some(Missing::Object(target)) => {
            Box::pin(target.request_recreation(cluster, database)).await?;
            terminal.message(format!(
                "{cluster}: {database} is missing. Waiting for the operator to create it again."
            ));
            Box::pin(plan_once_replaced(
                terminal, global, &endpoint, &request, &target, arguments,
            ))
            .await?
        }
    };
    if plan.state == "notLost" {
        terminal.result(format!("{cluster}: {database} is not lost; nothing was changed"));
        return Ok(Exit::Done);
    }
    let summary = format!("{cluster}: {database} gets {}", plan.describe());
    if arguments.dry_run {
        terminal.result(format!("{summary} (dry run: nothing was changed)"));
        return Ok(Exit::Done);
    }
    terminal.message(summary);
    if arguments.accept_loss {
        terminal
            .message("Its accounts and conversations are given up, and no backup can refill it afterwards.");
        confirm(terminal, cluster, arguments.yes)?;
    }
    request["dryRun"] = false.into();
    wait(terminal, global, &endpoint, &request).await?;
    terminal.result(format!("{cluster}: {database} is refilled"));
    terminal.message(format!(
        "The nodes now repair the rewind, which tim status shows. To accept it, run tim acknowledge {cluster}."
    ));
    Ok(Exit::Done)
}

/// Returns what is gone: the object of a managed database, or a file of a local cluster.
async fn missing_from(global: &Global, arguments: &RefillArguments) -> Outcome<Option<Missing>> {
    if !means_kubernetes(global, global.is_plugin) {
        let target = LocalTarget::open(global)?;
        let file = target
            .missing_file(&arguments.cluster, &arguments.database)
            .await?;
        return Ok(file.map(Missing::File));
    }
    let target = KubernetesTarget::open(global).await?;
    let is_missing = target
        .lacks_database(&arguments.cluster, &arguments.database)
        .await?;
    Ok(is_missing.then(|| Missing::Object(Box::new(target))))
}

/// Returns whether the node cannot use the database or its DSN yet.
fn is_unopened(failure: &Failure) -> bool {
    [storage::REFILL_REFUSED.code, storage::SECRET_MISSING.code].contains(&failure.code())
}

/// Waits until the node has closed a missing file. Until then it responds that the database is not lost.
async fn await_closing(
    terminal: &Terminal,
    global: &Global,
    endpoint: &Endpoint,
    request: &Value,
    file: &Path,
) -> Outcome<()> {
    let started = Instant::now();
    while !file.exists() {
        match post(terminal, endpoint, request).await {
            Err(failure) if is_unopened(&failure) => break,
            Err(failure) => return Err(failure),
            Ok(_) if started.elapsed() >= global.timeout.unwrap_or(START_MAX) => {
                let observed = "the node still uses the missing file";
                return Err(Failure::new(&command_line::WAIT_RAN_OUT, observed)
                    .remedy("restart the cluster, then run the command again")
                    .exit(Exit::TimedOut));
            }
            Ok(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
    Ok(())
}

/// A deleted database serves until its pod has stopped, and the node responds meanwhile that it is not lost.
async fn plan_once_replaced(
    terminal: &Terminal,
    global: &Global,
    endpoint: &Endpoint,
    request: &Value,
    target: &KubernetesTarget,
    arguments: &RefillArguments,
) -> Outcome<Progress> {
    let started = Instant::now();
    let mut last_missing = started;
    loop {
        let plan = Box::pin(plan_once_started(terminal, global, endpoint, request)).await?;
        if plan.state != "notLost" {
            return Ok(plan);
        }
        if Box::pin(target.lacks_database(&arguments.cluster, &arguments.database)).await? {
            last_missing = Instant::now();
        } else if last_missing.elapsed() >= NOTICE_MAX {
            return Ok(plan);
        }
        if started.elapsed() >= global.timeout.unwrap_or(START_MAX) {
            let observed = "the node still uses the deleted database";
            return Err(Failure::new(&command_line::WAIT_RAN_OUT, observed)
                .remedy("check the database in tim status, then run the command again")
                .exit(Exit::TimedOut));
        }
        tokio::time::sleep(START_INTERVAL).await;
    }
}

/// The node refuses until the new database responds, and no peer counts on the earlier one.
async fn plan_once_started(
    terminal: &Terminal,
    global: &Global,
    endpoint: &Endpoint,
    request: &Value,
) -> Outcome<Progress> {
    let started = Instant::now();
    loop {
        match post(terminal, endpoint, request).await {
            Err(failure) if is_unopened(&failure) => {
                if started.elapsed() >= global.timeout.unwrap_or(START_MAX) {
                    return Err(failure
                        .remedy("check the database in tim status, then run the command again")
                        .exit(Exit::TimedOut));
                }
            }
            outcome => return outcome,
        }
        tokio::time::sleep(START_INTERVAL).await;
    }
}

/// The nodes of a local cluster have another working directory.
fn place(global: &Global, from: &str) -> String {
    match std::fs::canonicalize(from) {
        Ok(path) if !means_kubernetes(global, global.is_plugin) => path.to_string_lossy().into_owned(),
        _ => from.to_owned(),
    }
}

async fn post(terminal: &Terminal, endpoint: &Endpoint, request: &Value) -> Outcome<Progress> {
    let body = request.to_string();
    let call = Call {
        method: Method::POST,
        body: body.as_bytes(),
        ..Call::get(PATH)
    };
    endpoint.waiting(terminal, &call).await
}

async fn wait(terminal: &Terminal, global: &Global, endpoint: &Endpoint, request: &Value) -> Outcome<()> {
    let started = Instant::now();
    let mut progress = post(terminal, endpoint, request).await?;
    while progress.state == "running" {
        if global.timeout.is_some_and(|limit| started.elapsed() >= limit) {
            return Err(
                Failure::new(&command_line::WAIT_RAN_OUT, "the refill is still running")
                    .remedy("run the command again to wait for it")
                    .exit(Exit::TimedOut),
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        progress = endpoint.waiting(terminal, &Call::get(PATH)).await?;
        // The node has restarted, or another one has responded.
        if request["database"] != progress.database.as_str() {
            progress = post(terminal, endpoint, request).await?;
        }
    }
    progress.failure.map_or(Ok(()), |problem| {
        let cause = tim_catalogue::find(&problem.code).unwrap_or(&command_line::UNEXPECTED);
        Err(Failure::from_report(
            Report::new(cause, problem.detail).with_remedy(problem.remedy),
        ))
    })
}
