use super::*;
use serde_json::{Value, json};
use tim_crds::cluster::{LayoutPlan, PartitionRange, Partitions, PlannedMove};
use tim_crds::{Condition, Time};

fn now() -> Timestamp {
    "2026-12-26T12:00:00Z".parse().unwrap()
}

/// A cluster whose slots are in d0 and d1, beside the empty d2.
fn cluster(partitioning: &Value, status: TimClusterStatus) -> TimCluster {
    let databases = ["d0", "d1", "d2"].map(|name| json!({"name": name, "dsnSecretRef": {"name": name}}));
    let spec = json!({"databases": databases, "partitioning": partitioning});
    let mut object = TimCluster::new("chat", serde_json::from_value(spec).unwrap());
    let map = [(0, "d0"), (262_144, "d1")].map(|(from, database)| PartitionRange {
        from,
        database: database.into(),
        ..PartitionRange::default()
    });
    let partitions = Partitions {
        map: map.to_vec(),
        ..Partitions::default()
    };
    object.status = Some(TimClusterStatus {
        partitions: Some(partitions),
        ..status
    });
    object
}

fn declarative(differs: &str, message: &str) -> TimCluster {
    let condition = Condition {
        type_: "LayoutDiffers".into(),
        status: differs.into(),
        reason: String::new(),
        message: message.into(),
        last_transition_time: Time(now()),
        observed_generation: None,
    };
    let plan = LayoutPlan {
        layout_hash: String::new(),
        first_step: 1,
        kept_steps: Vec::new(),
        remaining: 3,
        steps: vec!["merge: slots 262144 … 1048575 move from d1 to d0".into()],
        awaits_approval: None,
    };
    let status = TimClusterStatus {
        conditions: vec![condition],
        layout_plan: Some(plan),
        ..TimClusterStatus::default()
    };
    let layout = json!([{"from": 0, "database": "d0"}]);
    cluster(&json!({"mode": "Declarative", "layout": layout}), status)
}

/// Checks the text, ignoring the alignment.
fn assert_shows(object: &TimCluster, parts: &[&str]) {
    let text = screen::lines(&LayoutDocument::of(object), now()).join("\n");
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    for part in parts {
        assert!(words.contains(part), "{part} is missing in\n{text}");
    }
}

#[test]
fn manual_mode_shows_the_map_and_how_to_balance_it() {
    let object = cluster(&json!({}), TimClusterStatus::default());
    let rows = "d0 25.0% 0–262143 d1 75.0% 262144–1048575 d2 0.0% -";
    assert_shows(&object, &["Manual: ", rows, "Now |"]);
    let hint = |is_local| balancing_hint(&object, is_local, &Invocation::plain()).unwrap();
    assert!(hint(true).ends_with("tim scale chat --databases 3 --wait"));
    assert!(hint(false).contains("mode: Balanced"));
    let refusal = LayoutDocument::of(&object).awaited().unwrap_err();
    assert_eq!(refusal.exit_code(), Exit::Usage);
}

#[test]
fn declarative_mode_shows_and_awaits_the_remaining_steps() {
    let waiting = "waiting for chat-layout-1";
    let object = declarative("True", waiting);
    assert_shows(&object, &[waiting, "Planned |", "move from d1 to d0 and 2 more"]);
    let hint = balancing_hint(&object, true, &Invocation::plain()).unwrap();
    assert!(hint.contains("mode: Balanced"), "{hint}");

    let awaited = |object: &TimCluster| LayoutDocument::of(object).awaited();
    assert_eq!(awaited(&object).unwrap().as_deref(), Some(waiting));
    let halted = declarative("True", "TIM-R124 chat-layout-1 is Failed");
    assert_eq!(awaited(&halted).unwrap_err().exit_code(), Exit::Unhealthy);
    let mut reached = declarative("False", "the partition map matches the layout");
    assert_eq!(awaited(&reached).unwrap(), None);
    reached.metadata.generation = Some(2);
    assert_eq!(awaited(&reached).unwrap().as_deref(), Some(UNPLANNED));
}

#[test]
fn running_plan_shows_its_progress_sample_and_warnings() {
    let moves = [(0, Some(100)), (10, Some(40)), (20, None)].map(|(from, percent)| PlannedMove {
        from,
        until: from + 10,
        source: "d0".into(),
        target: "d2".into(),
        bytes: 5,
        percent,
    });
    let plan = BalancePlan {
        moves: moves.to_vec(),
        percent: Some(46),
        sampled_at: Some(Time("2026-12-26T11:55:00Z".parse().unwrap())),
        warnings: vec!["d2 has no capacity".into()],
        ..BalancePlan::default()
    };
    let balance = BalanceStatus {
        state: BalanceState::Moving,
        plan: Some(plan),
        hold: Some("the window is closed".into()),
        ..BalanceStatus::default()
    };
    let status = TimClusterStatus {
        balance: Some(balance),
        ..TimClusterStatus::default()
    };
    assert_shows(
        &cluster(&json!({"mode": "Balanced"}), status),
        &[
            "On hold: the window is closed",
            "slots 0–9 5 bytes done",
            "slots 10–19 5 bytes running, 40%",
            "slots 20–29 5 bytes Progress: 46%, 1 of 3 moves done",
            "sampled at 2026-12-26 11:55:00 UTC, 5m",
            "Warning: d2 has no capacity",
        ],
    );
}
