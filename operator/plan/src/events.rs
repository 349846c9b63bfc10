//! The Events that a change of a status causes.

use tim_crds::{
    Condition, TimClusterStatus,
    cluster::{BalancePlan, BalanceState, ClusterPhase, DatabaseState},
};

use crate::condition::is_true;

/// The action of the Events of a balanced plan.
pub const BALANCE_ACTION: &str = "Balance";
/// The action of the Events of a managed database.
const DATABASE_ACTION: &str = "ManageDatabase";

/// Conditions of a cluster whose every change is announced. The others are announced for a problem and its
/// end.
const ANNOUNCED: [&str; 2] = ["Paused", "Restored"];
/// Conditions of a cluster that repeat the problem of another one, or whose recovery `Ready` announces.
const SUMMARIES: [&str; 8] = [
    "Ready",
    "Available",
    "Degraded",
    "Stalled",
    "Reconciled",
    "Reconciling",
    "Progressing",
    "LayoutDiffers",
];

/// A Kubernetes Event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    pub is_warning: bool,
    pub reason: String,
    /// The type of its condition, or what the operator did.
    pub action: String,
    pub note: String,
}

impl Event {
    fn of(condition: &Condition) -> Self {
        Self {
            is_warning: is_problem(condition),
            ..Self::normal(&condition.reason, &condition.type_, condition.message.clone())
        }
    }

    fn normal(reason: &str, action: &str, note: String) -> Self {
        Self {
            is_warning: false,
            reason: reason.to_owned(),
            action: action.to_owned(),
            note,
        }
    }
}

/// Returns an Event for each condition that has changed.
pub fn of_conditions(before: &[Condition], after: &[Condition]) -> Vec<Event> {
    changes(before, after).map(|(_, new)| Event::of(new)).collect()
}

/// Returns the Events of a cluster: problems and their end, outages, updates, cutovers and balanced plans.
pub fn of_cluster(before: &TimClusterStatus, after: &TimClusterStatus) -> Vec<Event> {
    let mut events = milestones(before, after);
    events.extend(of_databases(before, after));
    events.extend(of_plans(before, after));
    for (old, new) in changes(&before.conditions, &after.conditions) {
        let type_ = new.type_.as_str();
        let is_outage = new.reason == "NoNodeServes"
            && old.is_some_and(|old| old.status != "False")
            && after.phase != Some(ClusterPhase::Deleting);
        let has_begun = matches!(type_, "Ready" | "Available" | "Repartitioning") && new.status == "True";
        let has_recovered =
            old.is_some_and(is_problem) && new.status != "Unknown" && !SUMMARIES.contains(&type_);
        if is_problem(new) || is_outage || has_begun || has_recovered || ANNOUNCED.contains(&type_) {
            events.push(Event {
                is_warning: is_problem(new) || is_outage,
                ..Event::of(new)
            });
        }
    }
    events
}

fn milestones(before: &TimClusterStatus, after: &TimClusterStatus) -> Vec<Event> {
    let mut events = Vec::new();
    let revision = after.update_revision.as_deref().unwrap_or_default();
    let is_new = before.update_revision != after.update_revision
        || is_true(&before.conditions, "Ready")
        || matches!(before.phase, Some(ClusterPhase::Blocked | ClusterPhase::Paused));
    if is_new && after.phase == Some(ClusterPhase::Updating) && after.updated_replicas < after.replicas {
        let note = format!("updating the nodes to revision {revision}");
        events.push(Event::normal("UpdateStarted", "Update", note));
    }
    if before.current_revision.is_some() && before.current_revision != after.current_revision {
        let note = format!("all nodes run revision {revision}");
        events.push(Event::normal("UpdateCompleted", "Update", note));
    }
    if let (Some(old), Some(new)) = (&before.partitions, &after.partitions)
        && (1..new.epoch).contains(&old.epoch)
    {
        let note = format!(
            "the partition map has {} ranges at epoch {}",
            new.ranges, new.epoch
        );
        events.push(Event::normal("PartitionMapChanged", "CutOver", note));
    }
    events
}

/// Returns an Event for each managed database that has changed its state or has left the list.
fn of_databases(before: &TimClusterStatus, after: &TimClusterStatus) -> Vec<Event> {
    let state_in = |status: &TimClusterStatus, name: &str| {
        let database = status.databases.iter().find(|database| database.name == name)?;
        Some(database.state)
    };
    let mut events = Vec::new();
    for database in &after.databases {
        let name = &database.name;
        if state_in(before, name) == Some(database.state) {
            continue;
        }
        let note = match database.state {
            DatabaseState::Provisioning => format!("provisioning database {name}"),
            DatabaseState::Serving => format!("the nodes have opened database {name}"),
            DatabaseState::Draining => format!("moving the data of {name} to the other databases"),
            DatabaseState::Lost => format!("database {name} is lost: {}", database.message),
            DatabaseState::Retired => format!("database {name} is retired: {}", database.message),
            DatabaseState::Replaced => format!("database {name} is replaced: {}", database.message),
        };
        events.push(Event::normal(
            &format!("Database{:?}", database.state),
            DATABASE_ACTION,
            note,
        ));
    }
    for database in &before.databases {
        if state_in(after, &database.name).is_none() {
            let note = format!("database {} is deleted or no longer managed", database.name);
            events.push(Event::normal("DatabaseRemoved", DATABASE_ACTION, note));
        }
    }
    events
}

/// Returns the Events of the plan that has ended, and then those of the current one.
fn of_plans(before: &TimClusterStatus, after: &TimClusterStatus) -> Vec<Event> {
    let mut events = Vec::new();
    let mut announce = |reason: &str, note: String| events.push(Event::normal(reason, BALANCE_ACTION, note));
    let old = plan_of(before);
    let new = plan_of(after);
    let same = old.filter(|old| new.is_some_and(|new| new.id == old.id));
    if let Some(old) = old.filter(|_| same.is_none()) {
        let id = &old.id;
        match new {
            _ if is_complete(old, after) => announce("PlanCompleted", format!("{id} has finished")),
            Some(new) => announce("PlanReplaced", format!("{id} was replaced by {}", new.id)),
            None => announce("PlanWithdrawn", format!("{id} no longer applies")),
        }
    }
    if let Some(plan) = new {
        let id = &plan.id;
        let size = format!(
            "moves: {}, about {} MiB",
            plan.moves.len(),
            plan.bytes.div_ceil(1 << 20)
        );
        let awaits_approval = |status| state_of(status) == Some(BalanceState::AwaitingApproval);
        if awaits_approval(after) && !(same.is_some() && awaits_approval(before)) {
            let note = format!(
                "{id} needs approval ({size}). Run `kubectl tim layout CLUSTER --approve {id}`, or set \
                 spec.partitioning.balance.approvedPlan to {id}"
            );
            announce("PlanAwaitingApproval", note);
        }
        if plan.started && !same.is_some_and(|old| old.started) {
            announce("PlanStarted", format!("{id} has started ({size})"));
        }
    }
    events
}

fn plan_of(status: &TimClusterStatus) -> Option<&BalancePlan> {
    status.balance.as_ref()?.plan.as_ref()
}

fn state_of(status: &TimClusterStatus) -> Option<BalanceState> {
    Some(status.balance.as_ref()?.state)
}

/// Returns whether a plan that `after` no longer has made all its moves. Its last one may have begun and
/// ended between two statuses.
fn is_complete(plan: &BalancePlan, after: &TimClusterStatus) -> bool {
    let map = after
        .partitions
        .as_ref()
        .map(|partitions| partitions.map.as_slice());
    let has_arrived = match map.unwrap_or_default() {
        // The status omits a large map.
        [] => state_of(after) == Some(BalanceState::Balanced),
        map => {
            let planned = plan.layout.iter().map(|range| range.from);
            planned.chain(map.iter().map(|range| range.from)).all(|slot| {
                let wanted = plan.layout.iter().rfind(|range| range.from <= slot);
                let actual = map.iter().rfind(|range| range.from <= slot);
                wanted.map(|range| &range.database) == actual.map(|range| &range.database)
            })
        }
    };
    plan.started && (plan.percent == Some(100) || has_arrived)
}

/// Returns the conditions with news, each after its previous state. Several with one problem count once.
fn changes<'a>(
    before: &'a [Condition],
    after: &'a [Condition],
) -> impl Iterator<Item = (Option<&'a Condition>, &'a Condition)> {
    let mut known: Vec<&str> = before
        .iter()
        .filter(|old| is_problem(old))
        .map(|old| old.message.as_str())
        .collect();
    after.iter().filter_map(move |new| {
        let old = before.iter().find(|old| old.type_ == new.type_);
        // Otherwise a message that changes under one reason only shows progress.
        let is_other_problem = |old: &Condition| {
            let has_other_words = new.type_ == "Degraded" && words(old) != words(new);
            is_problem(new)
                && (old.observed_generation != new.observed_generation
                    || new.type_ == "Stalled"
                    || has_other_words)
        };
        let has_changed = old.map_or(is_problem(new), |old| {
            old.status != new.status || old.reason != new.reason || is_other_problem(old)
        });
        // A problem loses its note on the changed field when the spec is corrected.
        let is_known = known.iter().any(|message| message.starts_with(&new.message));
        if !has_changed || new.message.is_empty() || is_known {
            return None;
        }
        if is_problem(new) {
            known.push(&new.message);
        }
        Some((old, new))
    })
}

/// Returns the message without its numbers, which may be counters or times.
fn words(condition: &Condition) -> String {
    condition.message.replace(char::is_numeric, "")
}

fn is_problem(condition: &Condition) -> bool {
    condition.message.starts_with("TIM-")
}
