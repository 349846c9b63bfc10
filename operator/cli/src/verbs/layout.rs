//! `tim layout`: shows, approves and follows the plan of a balanced layout.

mod screen;

use crate::arguments::{Global, LayoutArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::{OutputFormat, write_document};
use crate::target::{Target, choose, find_cluster};
use crate::terminal::{Terminal, sanitize};
use schemars::JsonSchema;
use serde::Serialize;
use std::time::Duration;
use tim_catalogue::{command_line, repartition};
use tim_crds::TimCluster;
use tim_crds::cluster::{BalanceState, BalanceStatus, PlanApproval, Range};
use tokio::time::Instant;

const SCHEMA_VERSION: u32 = 1;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long `--wait` waits without `--timeout`.
const WAIT_MAX: Duration = Duration::from_secs(24 * 3_600);

/// Output of `tim layout`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LayoutDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// The partition map. Empty if it has more than 64 ranges.
    pub map: Vec<Range>,
    /// The TimCluster's `status.balance`.
    pub balance: BalanceStatus,
}

impl LayoutDocument {
    fn of(object: &TimCluster) -> Outcome<Self> {
        if !object.spec.partitioning.mode.is_balanced() {
            let failure = Failure::usage("the cluster does not have partitioning.mode: Balanced");
            return Err(failure.remedy("set that mode, or list the partitions with tim status"));
        }
        let status = object.status.clone().unwrap_or_default();
        let is_current = status.observed_generation == object.metadata.generation;
        let ranges = status.partitions.unwrap_or_default().map.into_iter();
        let map = ranges.map(|range| Range {
            from: range.from,
            database: range.database,
        });
        Ok(Self {
            schema_version: SCHEMA_VERSION,
            map: map.collect(),
            balance: status
                .balance
                .filter(|_| is_current)
                .unwrap_or_else(|| BalanceStatus {
                    message: "the latest change has not been planned yet".into(),
                    ..BalanceStatus::default()
                }),
        })
    }

    fn print(&self, terminal: &Terminal, format: OutputFormat) -> Outcome {
        if format.is_document() {
            write_document(terminal, format, self)?;
        } else if format == OutputFormat::Name {
            self.balance
                .plan
                .iter()
                .for_each(|plan| terminal.result(&plan.id));
        } else {
            screen::lines(self).iter().for_each(|line| terminal.result(line));
        }
        Ok(Exit::Done)
    }
}

/// Runs the subcommand.
///
/// # Errors
/// The cluster is not in Balanced mode, the named plan is not proposed, or the plan has halted or timed out.
pub async fn run(terminal: &Terminal, global: &Global, arguments: &LayoutArguments) -> Outcome {
    let target = choose(global, global.is_plugin).await?;
    let cluster = find_cluster(target.as_ref(), arguments.cluster.as_deref()).await?;
    terminal.message(target.describe(&cluster));
    let object = target.object(&cluster).await?;
    let document = LayoutDocument::of(&object)?;
    if let Some(id) = &arguments.approve {
        check_approvable(&object, &document.balance, id)?;
        target.check_changeable(&cluster).await?;
        target.approve_plan(&cluster, id).await?;
        terminal.message(format!("{cluster}: {id} is approved"));
    }
    if arguments.wait {
        follow(terminal, global, target.as_ref(), &cluster).await
    } else if arguments.approve.is_some() && !global.output.is_document() {
        Ok(Exit::Done)
    } else {
        document.print(terminal, global.output)
    }
}

fn check_approvable(object: &TimCluster, status: &BalanceStatus, id: &str) -> Outcome<()> {
    let mut settings = object.spec.partitioning.balance.iter();
    let is_manual = settings.any(|settings| settings.approval == PlanApproval::Manual);
    let observed = match &status.plan {
        _ if !is_manual => "plans need no approval without partitioning.balance.approval: Manual".to_owned(),
        Some(plan) if plan.id == id => return Ok(()),
        Some(plan) => format!("the proposed plan is {}, not {}", plan.id, sanitize(id)),
        None => "no plan is proposed".to_owned(),
    };
    let failure = Failure::new(&repartition::REQUEST_INVALID, observed);
    Err(failure
        .remedy("review the current state with tim layout")
        .exit(Exit::Refused))
}

/// Reports the progress until the layout is at rest or needs approval, and then prints it.
pub(super) async fn follow(
    terminal: &Terminal,
    global: &Global,
    target: &dyn Target,
    cluster: &str,
) -> Outcome {
    let deadline = Instant::now() + global.timeout.unwrap_or(WAIT_MAX);
    let mut shown_plan = String::new();
    let mut shown_message = String::new();
    loop {
        let document = LayoutDocument::of(&target.object(cluster).await?)?;
        let message = sanitize(&document.balance.message);
        match document.balance.state {
            BalanceState::Balanced | BalanceState::Uneven | BalanceState::AwaitingApproval => {
                return document.print(terminal, global.output);
            }
            BalanceState::Halted => {
                let (code, detail) = message.split_once(' ').unwrap_or_default();
                let cause = tim_catalogue::find(code).unwrap_or(&repartition::LAYOUT_HALTED);
                return Err(Failure::new(cause, detail.to_owned()).exit(Exit::Unhealthy));
            }
            BalanceState::Measuring | BalanceState::Waiting | BalanceState::Moving => {}
        }
        if let Some(plan) = document
            .balance
            .plan
            .as_ref()
            .filter(|plan| plan.id != shown_plan)
        {
            screen::moves(plan).iter().for_each(|line| terminal.message(line));
            shown_plan.clone_from(&plan.id);
        }
        if Instant::now() >= deadline {
            return Err(Failure::new(&command_line::WAIT_RAN_OUT, message).exit(Exit::TimedOut));
        }
        if message != shown_message {
            terminal.message(&message);
            shown_message = message;
        }
        target.check_changeable(cluster).await?;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
