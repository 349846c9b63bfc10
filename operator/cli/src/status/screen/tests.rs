use super::*;
use crate::status::document::{ConditionRow, PartitionRow, RepartitionRow};
use crate::terminal::width;

fn node(name: &str, state: &str, note: &str) -> NodeRow {
    NodeRow {
        cut_off: false,
        name: name.into(),
        pid: Some(41_220),
        state: state.into(),
        sessions: (state != "silent").then_some(5_203),
        messages_per_second: (state != "silent").then_some(1_840.4),
        ack_p99_milliseconds: (state != "silent").then_some(11.2),
        lag: (state != "silent").then_some(0),
        client_url: Some("ws://127.0.0.1:5080/tim".into()),
        admin_url: Some("http://127.0.0.1:5082".into()),
        zone: None,
        version: Some("0.1.0".into()),
        resident_bytes: Some(222_298_112),
        uptime_seconds: Some(525_600),
        control_leader: false,
        note: note.into(),
    }
}

fn document() -> StatusDocument {
    StatusDocument {
        schema_version: 1,
        cluster: "chat".into(),
        cluster_id: "default.chat".into(),
        target: "local cluster chat in .tim/".into(),
        verdict: Verdict::Degraded,
        reason: "1 of 3 nodes is not responding: chat-2".into(),
        meaning: "Messaging continues; no message is at risk.".into(),
        code: Some("TIM-N104".into()),
        observed_at: "2026-11-20T14:07:22Z".into(),
        replicas: 3,
        serving: 2,
        epoch: 41,
        feature_level: Some(FeatureLevel {
            active: 1,
            supported: 2,
            hold: Some(1),
        }),
        partitions: vec![PartitionRow {
            from: 0,
            to: 524_287,
            database: "d0".into(),
            kind: "SQLite".into(),
            state: "ok".into(),
            size_bytes: Some(44_023_414_784),
            commit_p99_milliseconds: Some(4.1),
            epoch: 41,
        }],
        nodes: vec![
            node("chat-0", "serving", "control leader"),
            node("chat-2", "silent", &"no answer; ".repeat(20)),
        ],
        data_centers: Vec::new(),
        federation: None,
        rewind: None,
        exposure: None,
        capacity: Vec::new(),
        packed_history: Vec::new(),
        jobs: Vec::new(),
        failing_tasks: Vec::new(),
        slow_requests: Vec::new(),
        managed_databases: Vec::new(),
        room_to_lose_a_node: false,
        no_room_because: Some("needs 3 serving".into()),
        certificates_not_after: Some("2027-01-20T00:00:00Z".into()),
        repartitions: vec![RepartitionRow {
            name: "chat-split-1".into(),
            phase: "Copying".into(),
            percent: 42,
            eta_seconds: Some(80),
            reason: Some("copying rows".into()),
        }],
        conditions: vec![ConditionRow {
            kind: "Degraded".into(),
            status: "True".into(),
            reason: "NodeUnreachable".into(),
            message: "chat-2 does not answer ".repeat(10),
        }],
    }
}

fn shown(detail: Detail) -> Vec<String> {
    lines(&document(), detail, "2026-11-20T00:00:00Z".parse().unwrap())
}

#[test]
fn headline_shows_verdict_reason_and_code() {
    let first = &shown(Detail::default())[0];
    for part in [
        "chat",
        "DEGRADED",
        "is not responding: chat-2",
        "tim explain TIM-N104",
    ] {
        assert!(first.contains(part), "{first}");
    }
}

#[test]
fn unavailable_cluster_shows_no_database_as_serving() {
    let row = |name: &str, state: &str| crate::status::managed::ManagedDatabaseRow {
        name: name.into(),
        state: state.into(),
        message: String::new(),
    };
    let mut status = document();
    status.managed_databases = vec![row("db-1", "Serving"), row("db-2", "Provisioning")];
    for (verdict, shows_serving) in [(Verdict::Degraded, true), (Verdict::Unavailable, false)] {
        status.verdict = verdict;
        let screen = lines(&status, Detail::default(), Timestamp::UNIX_EPOCH).join("\n");
        assert!(screen.contains("db-2: Provisioning"), "{screen}");
        assert_eq!(screen.contains("db-1: Serving"), shows_serving, "{screen}");
    }
}

#[test]
fn no_line_is_wider_than_the_limit() {
    for line in shown(Detail {
        wide: true,
        verbose: true,
    }) {
        assert!(width(&line) <= WIDTH_MAX, "{} columns: {line}", width(&line));
    }
}

#[test]
fn long_reason_wraps_and_code_gets_own_line() {
    let mut document = document();
    document.reason = "database d0: it refuses connections ".repeat(6);
    let lines = lines(&document, Detail::default(), Timestamp::UNIX_EPOCH);
    assert!(lines.iter().all(|line| width(line) <= WIDTH_MAX));
    let told = lines[..4]
        .join(" ")
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    let expected = format!("{} [TIM-N104, tim explain TIM-N104]", document.reason.trim());
    assert!(told.contains(&expected), "{told}");
    assert!(
        lines
            .iter()
            .any(|line| line.trim() == "[TIM-N104, tim explain TIM-N104]")
    );
}

#[test]
fn responding_node_shows_its_load() {
    let text = shown(Detail::default()).join("\n");
    assert!(text.contains("5,203  1,840    11 ms    0  212 Mi"), "{text}");
}

#[test]
fn partition_shows_database_size_and_commit_latency() {
    let text = shown(Detail::default()).join("\n");
    assert!(text.contains("STATE     SIZE  COMMIT P99  EPOCH"), "{text}");
    assert!(text.contains("41.0 Gi      4.1 ms     41"), "{text}");
    let mut unknown = document();
    unknown.partitions[0].size_bytes = None;
    unknown.partitions[0].commit_p99_milliseconds = None;
    let lines = lines(&unknown, Detail::default(), Timestamp::UNIX_EPOCH);
    let row = lines.iter().find(|line| line.contains("524287")).unwrap();
    assert!(row.ends_with("-           -     41"), "{row}");
}

#[test]
fn empty_columns_are_omitted() {
    let first = |document: &StatusDocument| {
        let all = lines(document, Detail::default(), Timestamp::UNIX_EPOCH);
        all.into_iter()
            .find(|line| line.contains("NODE"))
            .unwrap_or_default()
    };
    let mut document = document();
    assert!(first(&document).contains("PID") && !first(&document).contains("ZONE"));
    for node in &mut document.nodes {
        node.pid = None;
        node.zone = Some("a".into());
    }
    assert!(!first(&document).contains("PID") && first(&document).contains("ZONE"));
    document.nodes.clear();
    let all = lines(&document, Detail::default(), Timestamp::UNIX_EPOCH);
    assert!(
        all.contains(&"The cluster is scaled to zero.".to_owned()),
        "{all:?}"
    );
}

#[test]
fn the_footer_names_certificates_and_the_running_repartition() {
    let text = shown(Detail::default()).join("\n");
    assert!(text.contains("Certificates: 61 d."), "{text}");
    assert!(
        text.contains("Repartition: chat-split-1 Copying 42 %, ETA 1m 20s."),
        "{text}"
    );
    assert!(text.contains("Tolerates node loss: no (needs 3 serving)."));
    assert!(text.contains("Feature level: 1 of 2 (upgrade.hold_feature_level = 1)."));
}

#[test]
fn conditions_are_shown_only_when_verbose() {
    assert!(!shown(Detail::default()).join("\n").contains("NodeUnreachable"));
    assert!(
        shown(Detail {
            verbose: true,
            wide: false
        })
        .join("\n")
        .contains("NodeUnreachable")
    );
}

#[test]
fn lack_for_production_is_shown_without_verbose() {
    for (status, is_shown) in [("False", true), ("True", false)] {
        let mut document = document();
        document.conditions[0].kind = "ProductionReady".into();
        document.conditions[0].status = status.into();
        document.conditions[0].message = "lacks three nodes".into();
        let shown = lines(&document, Detail::default(), Timestamp::UNIX_EPOCH);
        let line = "Not ready for production: it lacks three nodes.".to_owned();
        assert_eq!(shown.contains(&line), is_shown, "{shown:#?}");
    }
}

#[test]
fn failed_or_untested_canary_is_shown_without_verbose() {
    for cause in [&CANARY_FAILED, &CANARY_UNTESTED, &REVOCATION_PENDING] {
        let mut document = document();
        document.conditions[0].reason = cause.reason.into();
        document.conditions[0].message = format!("{} details", cause.code);
        let shown = lines(&document, Detail::default(), Timestamp::UNIX_EPOCH);
        assert!(
            shown.contains(&format!("Rollout: {} details.", cause.code)),
            "{shown:#?}"
        );
    }
}
