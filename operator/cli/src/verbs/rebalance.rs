//! `tim rebalance`: has the nodes spread their sessions once, and follows the progress.

use crate::arguments::{Global, RebalanceArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::{OutputFormat, write_document};
use crate::status::Observation;
use crate::table::{Align, Table};
use crate::target::{Target, choose, find_cluster};
use crate::terminal::{Terminal, sanitize};
use schemars::JsonSchema;
use serde::Serialize;
use std::time::Duration;
use tim_catalogue::{command_line, node};
use tim_core::rebalance::{Band, STOP_PERCENT};
use tim_proto::control::v1::{Cause, RebalanceStatus};
use tokio::time::Instant;

const SCHEMA_VERSION: u32 = 1;
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Limits for the request and for the run, without `--timeout`.
const REQUEST_MAX: Duration = Duration::from_secs(60);
const WAIT_MAX: Duration = Duration::from_secs(20 * 60);

/// Output of `tim rebalance`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RebalanceDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// `off`, `checking`, `moving`, `waiting`, `stalled` or `balanced`; null if no node reports it.
    pub state: Option<String>,
    /// Sessions that the current or last run has closed.
    pub moved: u64,
    /// The fewest sessions that still have to change nodes.
    pub misplaced: u64,
    /// The fewest sessions that a node should have.
    pub sessions_min: u64,
    /// The most sessions that a node should have.
    pub sessions_max: u64,
    /// The serving nodes.
    pub nodes: Vec<NodeSessions>,
}

/// One node's share.
#[derive(Debug, Serialize, JsonSchema)]
pub struct NodeSessions {
    /// Node name.
    pub name: String,
    /// Logged-in sessions.
    pub sessions: u64,
}

/// Returns the coordinator's report.
fn progress(observed: &Observation) -> Option<&RebalanceStatus> {
    observed
        .serving()
        .find_map(|one| one.reply.as_ref()?.rebalance.as_ref())
}

impl RebalanceDocument {
    fn of(observed: &Observation) -> Self {
        let nodes = observed.serving().map(|one| NodeSessions {
            name: one.name.clone(),
            sessions: one.reply.as_ref().map_or(0, |reply| reply.n_sessions),
        });
        let nodes: Vec<_> = nodes.collect();
        let counts: Vec<_> = nodes.iter().map(|one| one.sessions).collect();
        let band = Band::around_mean(&counts, STOP_PERCENT);
        let progress = progress(observed);
        Self {
            schema_version: SCHEMA_VERSION,
            state: progress.map(|progress| progress.state.clone()),
            moved: progress.map_or(0, |progress| progress.n_moved),
            misplaced: band.missing(&counts).max(band.excess(&counts)),
            sessions_min: band.low,
            sessions_max: band.high,
            nodes,
        }
    }

    fn print(&self, terminal: &Terminal, format: OutputFormat) -> Outcome {
        if format.is_document() {
            write_document(terminal, format, self)?;
        } else if format == OutputFormat::Name {
            self.nodes.iter().for_each(|one| terminal.result(&one.name));
        } else {
            let mut table = Table::new(&[
                ("NODE", Align::Left),
                ("SESSIONS", Align::Right),
                ("TARGET", Align::Left),
            ]);
            for one in &self.nodes {
                let target = format!("{} to {}", self.sessions_min, self.sessions_max);
                table.row([one.name.clone(), one.sessions.to_string(), target]);
            }
            table.lines().iter().for_each(|line| terminal.result(line));
            terminal.result(format!("Sessions that have to change nodes: {}", self.misplaced));
        }
        Ok(Exit::Done)
    }
}

/// Runs the subcommand.
///
/// # Errors
/// No node serves, or the run was refused, stalled or timed out.
pub async fn run(
    terminal: &Terminal,
    global: &Global,
    plugin: bool,
    arguments: &RebalanceArguments,
) -> Outcome {
    let target = choose(global, plugin).await?;
    let cluster = find_cluster(target.as_ref(), Some(arguments.cluster.as_str())).await?;
    terminal.message(target.describe(&cluster));
    let before = RebalanceDocument::of(&target.observe(&cluster).await?);
    if before.nodes.is_empty() {
        return Err(Failure::new(&node::NODE_UNREACHABLE, "no serving node responds"));
    }
    if arguments.dry_run {
        return before.print(terminal, global.output);
    }
    follow(terminal, global, target.as_ref(), &cluster).await
}

async fn follow(terminal: &Terminal, global: &Global, target: &dyn Target, cluster: &str) -> Outcome {
    let deadline = Instant::now() + global.timeout.unwrap_or(WAIT_MAX);
    let mut needs_request = true;
    let mut shown = String::new();
    loop {
        if needs_request
            && let Some(cause) = target
                .rebalance(cluster, global.timeout.unwrap_or(REQUEST_MAX))
                .await?
        {
            return Err(failure_of(&cause));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        let observed = target.observe(cluster).await?;
        let document = RebalanceDocument::of(&observed);
        let state = document.state.as_deref().unwrap_or("unknown");
        let cause = progress(&observed).and_then(|progress| progress.cause.as_ref());
        if matches!(state, "balanced" | "stalled") {
            document.print(terminal, global.output)?;
            return cause.map_or(Ok(Exit::Done), |cause| Err(failure_of(cause)));
        }
        // A new coordinator does not know of the request.
        needs_request = state == "off";
        let line = sanitize(&match cause {
            Some(cause) => format!("{state}: {}", cause.detail),
            None => format!(
                "{state}: {} sessions closed, {} misplaced",
                document.moved, document.misplaced
            ),
        });
        if Instant::now() >= deadline {
            return Err(Failure::new(&command_line::WAIT_RAN_OUT, line)
                .remedy("the request stays in effect for an hour; follow it with tim rebalance --dry-run")
                .exit(Exit::TimedOut));
        }
        if line != shown {
            terminal.message(&line);
            shown = line;
        }
    }
}

fn failure_of(reported: &Cause) -> Failure {
    let cause = tim_catalogue::find(&reported.code).unwrap_or(&node::REBALANCE_STALLED);
    Failure::new(cause, reported.detail.clone())
}
