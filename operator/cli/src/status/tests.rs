//! Injected states and the verdict each must give, in `tim status` and in the console.

mod operator;
mod room;
mod web_console;

pub(crate) use web_console::judge;

use crate::status::managed::ManagedDatabaseRow;
use crate::status::observation::DeclaredDatabase;
use crate::status::{Observation, StatusDocument, Verdict, screen};
use std::time::Duration;
use tim_catalogue::{Cause, command_line, node, storage};
use tim_proto::control::v1::{
    Cause as ToldCause, ControlGroup, Database, DrainProgress, Member, NodeState, PartitionMap, Range,
    RewindStatus, RewoundDatabase, StatusReply, View,
};
use tim_status::snapshot::{ConditionObservation, Controller, NodeObservation, Snapshot};
use tim_status::verdict::room::to_lose_a_node;

/// What a node reports if it has no leader although the quorum is not lost.
const NO_ELECTION: &str = "no leader is known to this node";

/// A healthy cluster of three nodes on two databases.
pub(crate) fn healthy() -> Observation {
    let names = ["chat-0", "chat-1", "chat-2"];
    Observation {
        snapshot: Snapshot {
            cluster: "chat".into(),
            replicas: 3,
            nodes: names.iter().map(|name| node(name, &names)).collect(),
            ..Snapshot::default()
        },
        cluster_id: "default.chat".into(),
        target: "local cluster chat in .tim/".into(),
        databases: vec![DeclaredDatabase {
            name: "d0".into(),
            kind: "SQLite".into(),
            added_by_command: false,
        }],
        ..Observation::default()
    }
}

fn node(name: &str, members: &[&str]) -> NodeObservation {
    let leader = name == "chat-1";
    NodeObservation {
        name: name.into(),
        wanted: true,
        pid: Some(41_220),
        present: true,
        client_url: Some("ws://127.0.0.1:5080/tim".into()),
        admin_url: Some("http://127.0.0.1:5082".into()),
        reply: Some(StatusReply {
            node: name.into(),
            version: "0.1.0".into(),
            state: NodeState::Serving.into(),
            uptime_seconds: 100,
            n_sessions: 5_203,
            resident_bytes: 40_000_000,
            view: Some(View {
                hash: 1,
                members: members
                    .iter()
                    .map(|member| Member {
                        name: (*member).into(),
                        ..Member::default()
                    })
                    .collect(),
            }),
            map: Some(PartitionMap {
                version: 1,
                ranges: vec![
                    Range {
                        from: 0,
                        database: "d0".into(),
                        epoch: 1,
                    },
                    Range {
                        from: 524_288,
                        database: "d1".into(),
                        epoch: 41,
                    },
                ],
            }),
            control_group: Some(ControlGroup {
                leader,
                leader_raft_id: 7,
                leader_node: "chat-1".into(),
                voters: members.iter().map(|member| (*member).into()).collect(),
                applied_index: 5,
                ..ControlGroup::default()
            }),
            databases: ["d0", "d1"].iter().map(|name| database(name, true)).collect(),
            ..StatusReply::default()
        }),
        ..NodeObservation::default()
    }
}

fn database(name: &str, reachable: bool) -> Database {
    Database {
        name: name.into(),
        kind: "sqlite".into(),
        reachable,
        cause: (!reachable).then(|| ToldCause {
            code: "TIM-S107".into(),
            detail: "no space left".into(),
        }),
        ..Database::default()
    }
}

fn reply(observed: &mut Observation, index: usize) -> &mut StatusReply {
    observed.nodes[index].reply.as_mut().unwrap()
}

fn all_replies(observed: &mut Observation, change: impl Fn(&mut StatusReply)) {
    for node in &mut observed.nodes {
        change(node.reply.as_mut().unwrap());
    }
}

fn verdict(observed: &Observation) -> (Verdict, Option<String>) {
    let judgement = judge(observed);
    assert!(!judgement.reason.is_empty() && judgement.meaning.ends_with('.'));
    if let Some(code) = &judgement.code {
        assert!(tim_catalogue::find(code).is_some(), "{code} cannot be explained");
    }
    (judgement.verdict, judgement.code)
}

fn code(cause: &Cause) -> Option<String> {
    Some(cause.code.to_owned())
}

#[test]
fn healthy_cluster() {
    assert_eq!(verdict(&healthy()), (Verdict::Healthy, None));
    assert!(to_lose_a_node(&healthy()));
}

#[test]
fn first_start_is_progressing_at_every_stage() {
    let mut observed = healthy();
    for node in &mut observed.nodes {
        node.reply = None;
        node.runs_for = Some(Duration::from_millis(300));
    }
    assert_eq!(verdict(&observed).0, Verdict::Progressing, "no node answers yet");
    observed.nodes[0] = healthy().nodes.remove(0);
    assert_eq!(verdict(&observed).0, Verdict::Progressing, "two do not yet");
    for (node, told) in observed.nodes.iter_mut().zip(healthy().snapshot.nodes) {
        node.reply = told.reply;
        node.runs_for = Some(Duration::from_secs(1));
    }
    all_replies(&mut observed, |reply| {
        reply.control_group = Some(ControlGroup::default());
    });
    assert_eq!(verdict(&observed), (Verdict::Progressing, None), "no leader yet");
    for node in &mut observed.nodes {
        node.runs_for = Some(Duration::from_secs(6));
    }
    assert_eq!(verdict(&observed), (Verdict::Progressing, None), "a slow start");
    for node in &mut observed.nodes {
        node.reply = None;
    }
    assert_eq!(verdict(&observed).0, Verdict::Unknown, "they had their time");
}

#[test]
fn one_unresponsive_node() {
    let mut observed = healthy();
    observed.nodes[2].reply = None;
    assert_eq!(
        verdict(&observed),
        (Verdict::Degraded, code(&node::NODE_UNREACHABLE))
    );
    assert!(
        judge(&observed)
            .reason
            .contains("1 of 3 nodes is not responding: chat-2")
    );
    assert!(judge(&observed).meaning.contains("losing one more"));
    assert!(!to_lose_a_node(&observed));
}

#[test]
fn too_few_voters_answer() {
    let mut observed = healthy();
    observed.nodes[1].reply = None;
    observed.nodes[2].reply = None;
    assert_eq!(
        verdict(&observed),
        (Verdict::Degraded, code(&node::NODE_UNREACHABLE))
    );
    let meaning = judge(&observed).meaning;
    assert!(meaning.contains("partition map changes are blocked"), "{meaning}");
}

#[test]
fn no_node_answers() {
    let mut observed = healthy();
    observed.nodes.iter_mut().for_each(|node| node.reply = None);
    assert_eq!(
        verdict(&observed),
        (Verdict::Unknown, code(&node::NODE_UNREACHABLE))
    );
}

#[test]
fn no_node_runs() {
    let mut observed = healthy();
    for node in &mut observed.nodes {
        node.reply = None;
        node.present = false;
    }
    assert_eq!(verdict(&observed).0, Verdict::Unavailable);
}

#[test]
fn bootstrap_is_progress() {
    let mut observed = healthy();
    all_replies(&mut observed, |reply| {
        reply.set_state(NodeState::Joining);
        reply.uptime_seconds = 2;
        reply.causes = vec![ToldCause {
            code: node::STARTING.code.into(),
            detail: "waits for its databases".into(),
        }];
    });
    assert_eq!(verdict(&observed).0, Verdict::Progressing);
    all_replies(&mut observed, |reply| reply.databases[1] = database("d1", false));
    assert_eq!(
        verdict(&observed),
        (Verdict::Unavailable, Some("TIM-S107".into())),
        "what it waits for is told"
    );
}

#[test]
fn a_join_that_never_ends_is_not_progress() {
    let mut observed = healthy();
    all_replies(&mut observed, |reply| {
        reply.set_state(NodeState::Joining);
        reply.uptime_seconds = 600;
    });
    assert_eq!(verdict(&observed).0, Verdict::Unavailable);
}

#[test]
fn start_failure_is_reported_with_its_cause() {
    let mut observed = healthy();
    all_replies(&mut observed, |reply| {
        reply.set_state(NodeState::Joining);
        reply.causes = vec![ToldCause {
            code: "TIM-S103".into(),
            detail: "database d0 refuses connections".into(),
        }];
    });
    assert_eq!(
        verdict(&observed),
        (Verdict::Unavailable, Some("TIM-S103".into()))
    );
}

#[test]
fn one_database_down_leaves_the_others() {
    let mut observed = healthy();
    all_replies(&mut observed, |reply| reply.databases[1] = database("d1", false));
    assert_eq!(verdict(&observed), (Verdict::Degraded, Some("TIM-S107".into())));
}

#[test]
fn all_databases_down_is_never_healthy() {
    let mut observed = healthy();
    all_replies(&mut observed, |reply| {
        reply.databases = ["d0", "d1"].iter().map(|name| database(name, false)).collect();
    });
    assert_eq!(verdict(&observed).0, Verdict::Unavailable);
}

#[test]
fn a_database_that_one_node_still_reaches_is_reachable() {
    let mut observed = healthy();
    reply(&mut observed, 0).databases[1] = database("d1", false);
    assert_eq!(verdict(&observed).0, Verdict::Healthy);
}

#[test]
fn recovery_is_advised_only_if_a_node_reports_a_lost_quorum() {
    for (detail, expected, is_advised) in [
        (None, (Verdict::Progressing, None), false),
        (
            Some(NO_ELECTION),
            (Verdict::Degraded, code(&node::NO_LEADER)),
            false,
        ),
        (
            Some("no quorum: cannot reach chat-1, chat-2"),
            (Verdict::Degraded, code(&node::NO_LEADER)),
            true,
        ),
    ] {
        let mut observed = healthy();
        all_replies(&mut observed, |reply| {
            let group = reply.control_group.as_mut().unwrap();
            group.leader = false;
            group.leader_raft_id = 0;
            reply.causes.extend(detail.map(|detail| ToldCause {
                code: node::NO_LEADER.code.into(),
                detail: detail.into(),
            }));
        });
        assert_eq!(verdict(&observed), expected);
        assert_eq!(judge(&observed).meaning.contains("tim recover"), is_advised);
        let names_load = judge(&observed).meaning.contains("CPU and disk load");
        assert_eq!(names_load, detail == Some(NO_ELECTION));
        observed.nodes[1].reply = None;
        observed.nodes[2].reply = None;
        assert_eq!(verdict(&observed).1, code(&node::NODE_UNREACHABLE));
        assert_eq!(judge(&observed).meaning.contains("tim recover"), is_advised);
    }
}

#[test]
fn draining() {
    let mut observed = healthy();
    let draining = reply(&mut observed, 2);
    draining.set_state(NodeState::Draining);
    draining.drain = Some(DrainProgress {
        n_sessions_remaining: 12,
        ..DrainProgress::default()
    });
    assert_eq!(verdict(&observed), (Verdict::Progressing, code(&node::DRAINING)));
    // Without sessions, a node has left at once. It reports the cause until it is stopped or serves again.
    for (why, judged) in [
        (&node::DRAINING, Verdict::Progressing),
        (&node::NO_LEADER, Verdict::Degraded),
    ] {
        let left = reply(&mut observed, 2);
        left.set_state(NodeState::Left);
        left.causes = vec![ToldCause {
            code: why.code.into(),
            ..ToldCause::default()
        }];
        assert_eq!(verdict(&observed), (judged, code(why)));
    }
}

#[test]
fn scaling_out_and_in() {
    let mut observed = healthy();
    observed.replicas = 5;
    assert_eq!(verdict(&observed).0, Verdict::Progressing);
    let mut observed = healthy();
    observed.replicas = 2;
    observed.nodes[2].wanted = false;
    assert_eq!(verdict(&observed).0, Verdict::Progressing);
}

#[test]
fn replicas_zero_is_a_pause_once_all_have_stopped() {
    let mut observed = healthy();
    observed.replicas = 0;
    observed.nodes.clear();
    assert_eq!(verdict(&observed).0, Verdict::Paused);
}

#[test]
fn paused_by_annotation_hides_no_fault() {
    let mut observed = healthy();
    observed.paused = true;
    assert_eq!(verdict(&observed).0, Verdict::Paused);
    observed.nodes[0].reply = None;
    assert_eq!(verdict(&observed).0, Verdict::Degraded);
}

#[test]
fn problems_of_serving_nodes_are_reported() {
    let mut observed = healthy();
    let cause = &node::LOGIN_CALLBACK_FAILS;
    reply(&mut observed, 1).causes.push(ToldCause {
        code: cause.code.into(),
        detail: "https://example.org/ answered 500".into(),
    });
    assert_eq!(verdict(&observed), (Verdict::Degraded, code(cause)));
    let judgement = judge(&observed);
    assert_eq!(judgement.reason, "chat-1: https://example.org/ answered 500");
    assert_eq!(
        judgement.meaning,
        format!("{} Try: {}.", cause.meaning, cause.remedy)
    );
}

#[test]
fn nodes_that_do_not_see_each_other() {
    let mut observed = healthy();
    reply(&mut observed, 2).view.as_mut().unwrap().members.truncate(1);
    assert_eq!(verdict(&observed).0, Verdict::Progressing);
}

#[test]
fn a_supervisor_that_was_killed() {
    let mut observed = healthy();
    observed.controller = Controller::Absent;
    assert_eq!(
        verdict(&observed),
        (Verdict::Degraded, code(&command_line::SUPERVISOR_GONE))
    );
}

#[test]
fn an_operator_that_lags_behind() {
    let mut observed = healthy();
    observed.controller = Controller::Behind;
    assert_eq!(verdict(&observed).0, Verdict::Progressing);
}

#[test]
fn crash_looping_node() {
    let mut observed = healthy();
    observed.nodes[2].reply = None;
    observed.nodes[2].present = false;
    observed.nodes[2].start_failure = Some(("TIM-L113".into(), "it ended 5 times".into()));
    assert_eq!(verdict(&observed), (Verdict::Degraded, Some("TIM-L113".into())));
}

#[test]
fn restarting_node_is_progressing() {
    let mut observed = healthy();
    observed.nodes[2].reply = None;
    observed.nodes[2].present = false;
    assert_eq!(verdict(&observed).0, Verdict::Progressing);
}

#[test]
fn verdict_is_unknown_without_information() {
    let mut observed = healthy();
    observed.nodes.clear();
    assert_eq!(verdict(&observed).0, Verdict::Unknown);
}

#[test]
fn ready_pods_that_cannot_be_queried_are_not_an_outage() {
    let mut observed = healthy();
    for index in 0..3 {
        observed.nodes[index].reply = None;
        observed.nodes[index].pid = None;
        observed.nodes[index].pod_ready = true;
        assert_eq!(
            verdict(&observed),
            (Verdict::Unknown, code(&command_line::NODES_NOT_QUERIED))
        );
        assert!(judge(&observed).meaning.contains("networkPolicy.adminFrom"));
    }
    observed.nodes.iter_mut().for_each(|node| node.pod_ready = false);
    assert_eq!(verdict(&observed).0, Verdict::Unavailable);
}

#[test]
fn a_node_that_cannot_be_queried_hides_no_outage_that_others_report() {
    let mut observed = healthy();
    all_replies(&mut observed, |reply| {
        reply.databases = vec![database("d0", false), database("d1", false)]
    });
    observed.nodes[0].reply = None;
    observed.nodes[0].pod_ready = true;
    assert_eq!(verdict(&observed).0, Verdict::Unavailable);
}

#[test]
fn earlier_rewind_is_not_why_no_node_runs() {
    let mut observed = healthy();
    for node in &mut observed.nodes {
        node.reply = None;
        node.present = false;
    }
    observed.conditions = vec![ConditionObservation {
        message: "TIM-S170 d0 restored".into(),
        ..Default::default()
    }];
    assert_eq!(verdict(&observed), (Verdict::Unavailable, None));
}

fn condition(kind: &str, reason: &str, message: &str) -> ConditionObservation {
    ConditionObservation {
        kind: kind.into(),
        status: "True".into(),
        reason: reason.into(),
        message: message.into(),
    }
}

#[test]
fn foreign_attachment_store_is_not_why_no_node_serves() {
    let mut observed = healthy();
    observed.conditions = vec![condition("Degraded", "", "TIM-S225 uploads are off")];
    all_replies(&mut observed, |reply| {
        reply.set_state(NodeState::Joining);
        reply.uptime_seconds = 2;
        reply.causes = vec![ToldCause {
            code: "TIM-S225".into(),
            detail: "uploads are off".into(),
        }];
    });
    assert_eq!(verdict(&observed), (Verdict::Progressing, None));
}

#[test]
fn incomplete_withdrawal_log_is_an_outage_of_the_rewound_databases() {
    for (names, expected) in [
        (vec!["d0"], Verdict::Degraded),
        (vec!["d0", "d1"], Verdict::Unavailable),
    ] {
        let mut observed = healthy();
        let databases = names.into_iter().map(|name| RewoundDatabase {
            name: name.into(),
            ..RewoundDatabase::default()
        });
        reply(&mut observed, 0).rewind = Some(RewindStatus {
            repaired: true,
            awaits_replay: true,
            databases: databases.collect(),
            ..RewindStatus::default()
        });
        assert_eq!(verdict(&observed), (Verdict::Degraded, code(&storage::REWOUND)));
        reply(&mut observed, 0).causes = vec![ToldCause {
            code: "TIM-S221".into(),
            detail: "d0 admits no client".into(),
        }];
        assert_eq!(verdict(&observed), (expected, Some("TIM-S221".into())));
        assert!(judge(&observed).meaning.contains("tim acknowledge"));
    }
}

#[test]
fn refill_is_advised_only_while_the_nodes_find_the_database_empty() {
    let advice = "TIM-S173 database d1 is lost; run refill";
    for is_lost in [true, false] {
        let mut observed = healthy();
        observed.conditions = vec![
            condition("Stalled", "DatabaseEmpty", advice),
            condition("LayoutDiffers", "Halted", advice),
        ];
        observed.managed_databases = vec![ManagedDatabaseRow {
            name: "d1".into(),
            state: "Lost".into(),
            message: "run refill".into(),
        }];
        all_replies(&mut observed, |reply| {
            reply.databases[1].reachable = !is_lost;
            reply.databases[1].cause = is_lost.then(|| ToldCause {
                code: "TIM-S173".into(),
                detail: "it is empty".into(),
            });
        });
        let now = jiff::Timestamp::UNIX_EPOCH;
        let status = StatusDocument::of(&observed, now);
        let shown = screen::lines(&status, screen::Detail::default(), now).join(" ");
        assert_eq!(
            shown.matches("run refill").count(),
            2 * usize::from(is_lost),
            "{shown}"
        );
    }
}
