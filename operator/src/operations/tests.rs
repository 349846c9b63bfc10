use super::*;
use serde_json::{Value, json};
use std::time::Duration;

const STALL: &str = "TIM-N104 chat-2 is not ready";

fn condition(type_: &str, status: &str, reason: &str, message: &str) -> Value {
    let since = "1970-01-01T00:00:01Z";
    json!({"type": type_, "status": status, "reason": reason, "message": message, "lastTransitionTime": since})
}

/// Returns the status of three nodes at revision `a`, with some fields replaced.
fn with(phase: &str, reason: &str, changes: &Value) -> TimClusterStatus {
    let ready = if phase == "Running" { "True" } else { "False" };
    let mut status = json!({
        "phase": phase, "phaseReason": reason, "replicas": 3, "readyReplicas": 3, "updatedReplicas": 3,
        "currentRevision": "a", "updateRevision": "a", "conditions": [condition("Ready", ready, "", "")],
    });
    for (field, value) in changes.as_object().unwrap() {
        status[field] = value.clone();
    }
    serde_json::from_value(status).unwrap()
}

fn running(changes: &Value) -> TimClusterStatus {
    with("Running", "", changes)
}

fn at(second: usize) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(second as u64)
}

fn lines(changes: Vec<Change>, outcome: impl Fn(&Operation) -> Outcome) -> Vec<String> {
    let second = |time: SystemTime| time.duration_since(at(0)).unwrap().as_secs();
    let line = |change| match change {
        Change::Began(operation) => format!("{:?} {}", operation.kind, operation.subject),
        Change::Waited(Operation { wait, .. }, start) => {
            let result = if wait.error_type.is_some() {
                "failure"
            } else {
                "wait"
            };
            format!("{result} from {}: {}", second(start), wait.message)
        }
        Change::Ended(operation, start) => format!("{:?} from {}", outcome(&operation), second(start)),
    };
    changes.into_iter().map(line).collect()
}

/// Follows a cluster through one status per second. Also checks that a restart at any of them continues the
/// same traces.
fn follow(statuses: &[TimClusterStatus]) -> Vec<String> {
    let mut cluster = TimCluster::default();
    cluster.spec.replicas = 3;
    let mut known: Vec<Running> = Vec::new();
    let mut found = Vec::new();
    for (second, next) in statuses.iter().enumerate() {
        let was_scaling = known.iter().any(|old| old.operation.kind == Kind::Scaling);
        let changes = advance(
            &mut known,
            status::of_cluster(&cluster, next, was_scaling),
            at(second),
        );
        let stored = &statuses[second.saturating_sub(1)];
        found.extend(lines(changes, |ended| {
            status::cluster_outcome(ended, &cluster, stored, next)
        }));
        for resumed in status::of_cluster(&cluster, next, false) {
            assert!(
                known.iter().any(|old| old.operation.id == resumed.id),
                "{resumed:?}"
            );
        }
    }
    found
}

#[test]
fn update_has_a_span_for_each_wait_and_failure() {
    let to_b = json!({"updateRevision": "b"});
    let statuses = [
        running(&json!({})),
        with("Updating", "draining chat-2 (9 of 9 connections left)", &to_b),
        with("Updating", "draining chat-2 (1 of 9 connections left)", &to_b),
        with("Degraded", STALL, &to_b),
        running(&json!({"currentRevision": "b", "updateRevision": "b"})),
    ];
    let expected = [
        "Update b",
        "wait from 1: draining chat-2 (9 of 9 connections left)",
        "failure from 3: TIM-N104 chat-2 is not ready",
        "Completed from 1",
    ];
    assert_eq!(follow(&statuses), expected);
}

#[test]
fn rollback_abandons_the_update_and_is_one_itself() {
    let statuses = [
        with("Updating", "forward", &json!({"updateRevision": "b"})),
        with("Degraded", "back", &json!({"updatedReplicas": 2})),
        running(&json!({})),
    ];
    let expected = [
        "Update b",
        "wait from 0: forward",
        "Abandoned from 0",
        "Update a",
        "wait from 1: back",
        "Completed from 1",
    ];
    assert_eq!(follow(&statuses), expected);
}

#[test]
fn creation_and_outage_are_no_operations() {
    let statuses = [
        with("Pending", "", &json!({"currentRevision": null})),
        with("Degraded", STALL, &json!({"readyReplicas": 2})),
    ];
    assert!(follow(&statuses).is_empty());
}

#[test]
fn scaling_lasts_until_its_nodes_are_ready() {
    let statuses = [
        with("ScalingOut", "2 of 3 nodes ready", &json!({"readyReplicas": 2})),
        with("Degraded", STALL, &json!({"readyReplicas": 2})),
        with("Degraded", "another problem", &json!({})),
    ];
    let expected = [
        "Scaling 3",
        "wait from 0: 2 of 3 nodes ready",
        "failure from 1: TIM-N104 chat-2 is not ready",
        "Completed from 0",
    ];
    assert_eq!(follow(&statuses), expected);
}

#[test]
fn database_is_created_once_it_serves() {
    let state = |state: &str| {
        let secret = json!({"name": "chat-db-1", "key": "dsn"});
        let since = "1970-01-01T00:00:00Z";
        let database = json!({"name": "db-1", "state": state, "since": since, "message": "no Secret", "created": true, "dsnSecretRef": secret});
        running(&json!({"databases": [database]}))
    };
    for (last, end) in [("Serving", "Completed from 0"), ("Retired", "Abandoned from 0")] {
        let expected = ["Database db-1", "wait from 0: no Secret", end];
        assert_eq!(follow(&[state("Provisioning"), state(last)]), expected);
    }
}

#[test]
fn balanced_plan_includes_the_wait_for_its_approval() {
    let state = |state: &str, percent: Option<u32>| {
        let plan = json!({
            "id": "plan-1", "weightsHash": "", "started": percent.is_some(), "percent": percent, "bytes": 1, "seconds": 1,
            "moves": [], "layout": [],
        });
        let balance =
            json!({"state": state, "message": state, "plan": (state != "Balanced").then_some(plan)});
        running(
            &json!({"balance": balance, "conditions": [condition("LayoutDiffers", "True", state, state)]}),
        )
    };
    let statuses = [
        state("AwaitingApproval", None),
        state("Halted", Some(0)),
        state("Moving", Some(90)),
        state("Balanced", None),
    ];
    let expected = [
        "Plan plan-1",
        "wait from 0: AwaitingApproval",
        "failure from 1: Halted",
        "wait from 2: Moving",
        "Completed from 0",
    ];
    assert_eq!(follow(&statuses), expected);
}

#[test]
fn steps_towards_a_layout_are_a_plan() {
    let state = |hash: &str, remaining: i32| {
        let plan = json!({"layoutHash": hash, "firstStep": 1, "remaining": remaining});
        let differs = condition(
            "LayoutDiffers",
            if remaining > 0 { "True" } else { "False" },
            "Converging",
            "step",
        );
        running(&json!({"layoutPlan": plan, "conditions": [differs]}))
    };
    let expected = [
        "Plan x",
        "wait from 0: step",
        "Abandoned from 0",
        "Plan y",
        "wait from 1: step",
        "Completed from 1",
    ];
    assert_eq!(follow(&[state("x", 2), state("y", 1), state("y", 0)]), expected);
}

#[test]
fn plan_keeps_one_link_to_each_of_its_steps() {
    let state = |message: &str| {
        let plan = json!({"layoutHash": "x", "firstStep": 1, "remaining": 2});
        let differs = condition("LayoutDiffers", "True", "Converging", message);
        running(&json!({"layoutPlan": plan, "conditions": [differs]}))
    };
    let cluster = TimCluster::default();
    let operations = Operations::default();
    let [one, two] = ["one", "two"].map(|id| OperationTrace::of(id).context());
    for (message, step) in [("first", one), ("first", one), ("second", two)] {
        operations.follow_cluster(&cluster, &state(message));
        operations.link_step(&cluster, step);
    }
    assert_eq!(operations.0.lock()[""][0].operation.steps, [one, two]);
}

#[test]
fn failed_backup_has_its_attempts_and_its_cause() {
    let spec = serde_json::from_value(json!({"clusterRef": {"name": "chat"}})).unwrap();
    let backup = TimBackup::new("monday", spec);
    let statuses = [
        json!({"phase": "Running", "attempts": 1, "node": "chat-0"}),
        json!({"phase": "Pending", "conditions": [condition("Waiting", "True", "NodeUnreachable", STALL)]}),
        json!({"phase": "Failed", "phaseReason": STALL}),
    ];
    let mut known = resume(status::of_backup(&backup, &TimBackupStatus::default()), at(0));
    let mut found = Vec::new();
    for (second, next) in statuses.into_iter().enumerate() {
        let next: TimBackupStatus = serde_json::from_value(next).unwrap();
        let changes = advance(&mut known, status::of_backup(&backup, &next), at(second));
        found.extend(lines(changes, |_| status::backup_outcome(&next)));
    }
    let failed = format!("Failed({:?}) from 0", tim_catalogue::node::NODE_UNREACHABLE.name);
    let expected = [
        "wait from 0: attempt 1 on chat-0",
        "failure from 1: TIM-N104 chat-2 is not ready",
        &failed,
    ];
    assert_eq!(found, expected);
}

#[test]
fn failed_restore_ends_its_trace_and_its_correction_begins_another() {
    let s3 = json!({"bucket": "backups", "credentialsSecretRef": {"name": "s3"}});
    let mut cluster = TimCluster::default();
    cluster.spec.restore = serde_json::from_value(json!({"backupName": "monday", "s3": s3})).unwrap();
    let restoring = |reason: &str| {
        let conditions = [condition("Restoring", "True", "Restoring", "")];
        with(
            "Pending",
            reason,
            &json!({"currentRevision": null, "conditions": conditions}),
        )
    };
    let restored = running(&json!({"restoredFrom": "monday"}));
    let statuses = [
        restoring(STALL),
        restoring(STALL),
        restoring(STALL),
        restoring("starting"),
        restored,
    ];
    let mut known = Vec::new();
    let mut found = Vec::new();
    for (second, next) in statuses.into_iter().enumerate() {
        let changes = advance(&mut known, status::of_cluster(&cluster, &next, false), at(second));
        found.extend(lines(changes, |ended| {
            status::cluster_outcome(ended, &cluster, &next, &next)
        }));
        cluster.status = Some(next);
    }
    let failed = format!("Failed({:?}) from 0", tim_catalogue::node::NODE_UNREACHABLE.name);
    let expected = [
        "Restore monday",
        "failure from 0: TIM-N104 chat-2 is not ready",
        &failed,
        "Restore monday",
        "wait from 3: starting",
        "Completed from 3",
    ];
    assert_eq!(found, expected);
}

#[test]
fn wait_for_a_retried_step_has_its_error() {
    let plan = json!({"layoutHash": "x", "firstStep": 1, "remaining": 2});
    let differs = condition(
        "LayoutDiffers",
        "True",
        "Converging",
        "step 1 of 2: TIM-R122 d1 is locked",
    );
    let retrying = running(&json!({"layoutPlan": plan, "conditions": [differs]}));
    let operations = status::of_cluster(&TimCluster::default(), &retrying, false);
    assert_eq!(operations[0].wait.error_type, Some("repartition_step_timed_out"));
}

#[test]
fn spans_of_a_flapping_operation_are_bounded() {
    let flapping = (0..1_000).map(|count| with("Updating", &format!("state {}", count % 2), &json!({})));
    assert_eq!(follow(&flapping.collect::<Vec<_>>()).len(), 1 + 63);
}
