//! `tim layout`: shows the partition map in every mode, and approves and follows the planned moves.

mod screen;
#[cfg(test)]
mod tests;

use crate::arguments::{Global, LayoutArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::invocation::Invocation;
use crate::output::{OutputFormat, write_document};
use crate::status::history::{self, HistoryRow};
use crate::target::{Target, choose, find_cluster};
use crate::terminal::{Terminal, sanitize};
use jiff::Timestamp;
use kube::ResourceExt;
use schemars::JsonSchema;
use serde::Serialize;
use std::time::Duration;
use tim_catalogue::{command_line, repartition};
use tim_crds::cluster::{BalancePlan, BalanceState, BalanceStatus, PartitioningMode, PlanApproval, Range};
use tim_crds::{TimCluster, TimClusterStatus};
use tokio::time::Instant;

const SCHEMA_VERSION: u32 = 1;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long `--wait` waits without `--timeout`.
const WAIT_MAX: Duration = Duration::from_secs(24 * 3_600);
const UNPLANNED: &str = "the latest change has not been planned yet";

/// Output of `tim layout`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LayoutDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// The TimCluster's `spec.partitioning.mode`.
    pub mode: PartitioningMode,
    /// The partition map. Empty if it has more than 256 ranges, or if no node has reported it.
    pub map: Vec<Range>,
    /// The TimCluster's `status.balance`. Always present in Balanced mode, and absent otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub balance: Option<BalanceStatus>,
    /// Progress towards `spec.partitioning.layout`. Present only in Declarative mode.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declarative: Option<DeclaredLayout>,
    /// Each database's packed history, as in `tim status`. Absent with `--wait`, or if no node reports it.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub packed_history: Vec<HistoryRow>,
    /// Names in `spec.databases`, so that the table also lists the empty ones.
    #[serde(skip)]
    databases: Vec<String>,
}

/// Progress towards a declared layout.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeclaredLayout {
    /// Whether the partition map matches the layout.
    pub reached: bool,
    /// What is running or awaited. Begins with an error code if the plan has halted.
    pub message: String,
    /// The declared layout, in slot order.
    pub layout: Vec<Range>,
    /// Number of operations that have not changed the partition map yet.
    pub remaining: usize,
    /// The next 16 of those operations, in order.
    pub steps: Vec<String>,
    /// The ID for `--approve`, while the first plan after a switch to Declarative mode needs it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub awaits_approval: Option<String>,
}

impl DeclaredLayout {
    /// `status` is `None` if it predates the spec.
    fn of(object: &TimCluster, status: Option<&TimClusterStatus>) -> Self {
        let mut layout = object.spec.partitioning.layout.clone();
        layout.sort_by_key(|range| range.from);
        let mut conditions = status.into_iter().flat_map(|status| &status.conditions);
        let differs = conditions.find(|condition| condition.type_ == "LayoutDiffers");
        let plan = status.and_then(|status| status.layout_plan.as_ref());
        Self {
            reached: differs.is_some_and(|condition| condition.status == "False"),
            message: differs.map_or_else(|| UNPLANNED.to_owned(), |condition| condition.message.clone()),
            layout,
            remaining: plan.map_or(0, |plan| usize::try_from(plan.remaining).unwrap_or(0)),
            steps: plan.map(|plan| plan.steps.clone()).unwrap_or_default(),
            awaits_approval: plan.and_then(|plan| plan.awaits_approval.clone()),
        }
    }
}

impl LayoutDocument {
    fn of(object: &TimCluster) -> Self {
        let object = &*tim_plan::managed::effective(object);
        let mode = object.spec.partitioning.mode;
        let status = object.status.as_ref();
        let current = status.filter(|status| status.observed_generation == object.metadata.generation);
        let partitions = status.and_then(|status| status.partitions.as_ref());
        let ranges = partitions.into_iter().flat_map(|partitions| &partitions.map);
        let map = ranges.map(|range| Range {
            from: range.from,
            database: range.database.clone(),
        });
        let balance = mode.is_balanced().then(|| {
            let stored = current.and_then(|status| status.balance.clone());
            stored.unwrap_or_else(|| BalanceStatus {
                message: UNPLANNED.into(),
                ..BalanceStatus::default()
            })
        });
        let databases = object.spec.databases.iter();
        Self {
            schema_version: SCHEMA_VERSION,
            mode,
            map: map.collect(),
            balance,
            declarative: (mode == PartitioningMode::Declarative).then(|| DeclaredLayout::of(object, current)),
            packed_history: Vec::new(),
            databases: databases.map(|database| database.name.clone()).collect(),
        }
    }

    fn plan(&self) -> Option<&BalancePlan> {
        self.balance.as_ref()?.plan.as_ref()
    }

    /// Returns what `--wait` is waiting for, or `None` once the layout is at rest or needs approval.
    fn awaited(&self) -> Outcome<Option<String>> {
        let (is_over, is_halted, message) = match (&self.balance, &self.declarative) {
            (Some(balance), _) => (
                matches!(
                    balance.state,
                    BalanceState::Balanced | BalanceState::Uneven | BalanceState::AwaitingApproval
                ),
                balance.state == BalanceState::Halted,
                &balance.message,
            ),
            (None, Some(declared)) => (
                declared.reached || declared.awaits_approval.is_some(),
                declared.message.starts_with("TIM-"),
                &declared.message,
            ),
            (None, None) => {
                let failure = Failure::usage("partitioning.mode is Manual, so there is no plan to wait for");
                return Err(
                    failure.remedy("omit --wait, or follow a move with tim repartition status --wait")
                );
            }
        };
        let message = sanitize(message);
        if is_halted {
            let (code, detail) = message.split_once(' ').unwrap_or_default();
            let cause = tim_catalogue::find(code).unwrap_or(&repartition::LAYOUT_HALTED);
            return Err(Failure::new(cause, detail.to_owned()).exit(Exit::Unhealthy));
        }
        Ok((!is_over).then_some(message))
    }

    fn print(&self, terminal: &Terminal, format: OutputFormat) -> Outcome {
        if format.is_document() {
            write_document(terminal, format, self)?;
        } else if format == OutputFormat::Name {
            let first = self
                .declarative
                .as_ref()
                .and_then(|declared| declared.awaits_approval.as_ref());
            if let Some(id) = self.plan().map(|plan| &plan.id).or(first) {
                terminal.result(id);
            }
        } else {
            let layout = screen::lines(self, Timestamp::now());
            for line in layout.into_iter().chain(history::lines(&self.packed_history)) {
                terminal.result(line);
            }
        }
        Ok(Exit::Done)
    }
}

/// Runs the subcommand.
///
/// # Errors
/// The mode has no plan to approve or await, the named plan is not proposed, or the plan has halted or timed
/// out.
pub async fn run(terminal: &Terminal, global: &Global, arguments: &LayoutArguments) -> Outcome {
    let target = choose(global, global.is_plugin).await?;
    let cluster = find_cluster(target.as_ref(), arguments.cluster.as_deref()).await?;
    terminal.message(target.describe(&cluster));
    let object = target.object(&cluster).await?;
    let mut document = LayoutDocument::of(&object);
    if let Some(id) = &arguments.approve {
        check_approvable(&object, &document, id)?;
        target.check_changeable(&cluster).await?;
        target.approve_plan(&cluster, id).await?;
        terminal.message(format!("{cluster}: {id} is approved"));
    }
    if arguments.wait {
        return follow(terminal, global, target.as_ref(), &cluster).await;
    }
    if arguments.approve.is_some() && !global.output.is_document() {
        return Ok(Exit::Done);
    }
    // The layout itself needs no node, and no permission to reach one.
    if let Ok(observation) = target.observe(&cluster).await {
        document.packed_history = history::rows(&observation);
    }
    let exit = document.print(terminal, global.output)?;
    let invocation = Invocation::of(global, global.is_plugin);
    let hint = balancing_hint(&object, target.is_local(), &invocation);
    if let Some(hint) = hint.filter(|_| matches!(global.output, OutputFormat::Table | OutputFormat::Wide)) {
        terminal.message(hint);
    }
    Ok(exit)
}

/// Returns how to switch to Balanced mode, unless the cluster has it.
fn balancing_hint(object: &TimCluster, is_local: bool, invocation: &Invocation) -> Option<String> {
    match tim_plan::managed::effective(object).spec.partitioning.mode {
        PartitioningMode::Balanced => None,
        PartitioningMode::Manual if is_local => {
            let count = object.spec.databases.len().max(2);
            let scale = format!("scale {} --databases {count} --wait", object.name_any());
            Some(format!("to balance the data: {}", invocation.command(&scale)))
        }
        PartitioningMode::Manual | PartitioningMode::Declarative => Some(
            "to balance the data, set spec.partitioning.mode: Balanced and remove spec.partitioning.layout"
                .into(),
        ),
    }
}

fn check_approvable(object: &TimCluster, document: &LayoutDocument, id: &str) -> Outcome<()> {
    let mut settings = object.spec.partitioning.balance.iter();
    let is_manual = settings.any(|settings| settings.approval == PlanApproval::Manual);
    let proposed = match &document.declarative {
        Some(declared) => declared.awaits_approval.as_ref(),
        None => document.plan().map(|plan| &plan.id),
    };
    let observed = match proposed {
        _ if document.mode.is_manual() => {
            let failure = Failure::usage("--approve needs partitioning.mode: Balanced or Declarative");
            return Err(failure.remedy("set that mode, or approve a cutover with tim repartition approve"));
        }
        _ if document.mode.is_balanced() && !is_manual => {
            "plans need no approval without partitioning.balance.approval: Manual".to_owned()
        }
        Some(proposed) if proposed == id => return Ok(()),
        Some(proposed) => format!("the proposed plan is {proposed}, not {}", sanitize(id)),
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
    let mut shown_tenths = None;
    loop {
        let document = LayoutDocument::of(&target.object(cluster).await?);
        let Some(message) = document.awaited()? else {
            return document.print(terminal, global.output);
        };
        if let Some(plan) = document.plan() {
            let tenths = plan.percent.map(|percent| percent / 10);
            if plan.id != shown_plan {
                for line in screen::plan(plan, Timestamp::now()) {
                    terminal.message(line);
                }
                shown_plan.clone_from(&plan.id);
            } else if let Some(line) = screen::progress(plan).filter(|_| tenths != shown_tenths) {
                terminal.message(line);
            }
            shown_tenths = tenths;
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
