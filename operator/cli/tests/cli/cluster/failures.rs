//! Nodes and supervisors that are killed or frozen.

use super::{bob_lines, pids, place};
use crate::common::{Place, Running, await_that, is_alive, kill, supervisor};
use serde_json::Value;
use std::net::{TcpListener, UdpSocket};

#[test]
#[ignore = "starts processes"]
fn killed_node_restarts_and_chat_continues() {
    let place = place();
    assert_eq!(
        place.exit_code(&["up", "chat.yaml", "--detach"]),
        0,
        "{}",
        place.logs()
    );
    let mut alice = place.start(&["chat", "--as", "alice", "bob"]);
    let mut bob = place.start(&["chat", "--as", "bob", "alice"]);
    alice.type_line("one");
    alice.await_output("you: one   sent → stored");
    bob.await_output("alice: one");
    let before = place.await_healthy(3);
    let victim = &before["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .max_by_key(|node| node["sessions"].as_u64())
        .unwrap();
    let name = victim["name"].as_str().unwrap().to_owned();
    let pid = victim["pid"].as_u64().unwrap();
    kill("-KILL", pid);
    for number in 0..20 {
        bob.type_line(&format!("line {number}"));
    }
    let output = bob_lines(&alice.await_output("bob: line 19"));
    let expected: Vec<String> = (0..20).map(|number| format!("bob: line {number}")).collect();
    assert_eq!(output, expected, "each once, in order");
    let after = place.await_healthy(3);
    assert!(!pids(&after).contains(&pid));
    let log = place.folder.path().join(".tim/chat.up.log");
    await_that("told", || {
        let told = std::fs::read_to_string(&log).unwrap_or_default();
        told.contains(&format!("{name} exited (signal 9), serving again after"))
    });
    assert_eq!(alice.finish().code(), Some(0));
    assert_eq!(bob.finish().code(), Some(0));
    let down = place.run(&["down"]);
    assert_eq!(down.status.code(), Some(0));
    assert!(pids(&after).into_iter().all(|pid| !is_alive(pid)));
    assert_eq!(place.exit_code(&["down"]), 0, "once more does no harm");
}

#[test]
#[ignore = "starts processes"]
fn nodes_outlive_a_killed_supervisor_and_the_next_one_adopts_them() {
    let place = place();
    assert_eq!(
        place.exit_code(&["up", "chat.yaml", "--detach", "--replicas", "2"]),
        0,
        "{}",
        place.logs()
    );
    let before = pids(&place.await_healthy(2));
    kill("-KILL", supervisor(place.folder.path()).unwrap());
    let orphaned = place.await_status("without a supervisor", |status| status["code"] == "TIM-L117");
    assert_eq!(orphaned["verdict"], "DEGRADED");
    assert_eq!(pids(&orphaned), before);
    assert_eq!(
        place.exit_code(&["scale", "chat", "--replicas", "1"]),
        1,
        "nobody would carry it out"
    );
    let mut up = place.start(&["up", "--replicas", "2"]);
    up.await_output("Ctrl-C stops");
    assert!(
        up.errors().contains("adopted running nodes: chat-0, chat-1"),
        "{}",
        up.errors()
    );
    assert_eq!(pids(&place.await_healthy(2)), before);
    kill("-KILL", before[1]);
    await_that("restarted", || !pids(&place.status()).contains(&before[1]));
    place.await_healthy(2);
    kill("-KILL", up.child.id().into());
    up.await_end();
    let down = place.run(&["down", "chat"]);
    assert!(
        String::from_utf8_lossy(&down.stdout).contains("2 nodes stopped"),
        "{down:?}"
    );
}

#[test]
#[ignore = "starts processes"]
fn frozen_node_is_shown_as_silent_and_replaced() {
    let place = place();
    assert_eq!(
        place.exit_code(&["up", "chat.yaml", "--detach"]),
        0,
        "{}",
        place.logs()
    );
    let before = place.await_healthy(3);
    let pid = before["nodes"][2]["pid"].as_u64().unwrap();
    // The supervisor would replace the node before a slow test has seen it.
    let supervisor = supervisor(place.folder.path()).unwrap();
    kill("-STOP", supervisor);
    kill("-STOP", pid);
    // For its first seconds, an unresponsive node counts as starting.
    place.await_status("told as silent", |status| {
        status["nodes"][2]["state"] == "silent"
            && status["verdict"] == "DEGRADED"
            && status["code"] == "TIM-N104"
    });
    // A command that waited for the node would never return.
    let output = place.run(&["status"]);
    let screen = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(3), "{screen}");
    let row = screen.lines().find(|line| line.starts_with("chat-2"));
    assert!(row.is_some_and(|row| row.contains("silent")), "{screen}");
    kill("-CONT", supervisor);
    let healed = place.await_status("healed", |status| status["verdict"] == "HEALTHY");
    assert_ne!(healed["nodes"][2]["pid"].as_u64().unwrap(), pid);
    assert_eq!(place.exit_code(&["down"]), 0);
}

#[test]
#[ignore = "starts processes"]
fn declared_ports_are_required_and_a_hung_node_waits_for_its_assigned_ones() {
    let place = place();
    let [client] = place.declare_listeners([("client", "")]);
    let holder = TcpListener::bind(("127.0.0.1", client)).unwrap();
    let refused = place.run(&["up", "chat.yaml", "--detach", "--replicas", "1"]);
    let said = String::from_utf8_lossy(&refused.stderr);
    let cause = format!("client port {client} is used by process {}", std::process::id());
    assert!(
        refused.status.code() == Some(1) && said.contains(&cause),
        "{said}"
    );
    drop(holder);

    let mut up = place.start(&["up", "chat.yaml", "--replicas", "1"]);
    up.await_output("Ctrl-C stops");
    let before = place.await_healthy(1)["nodes"][0].take();
    assert_eq!(before["clientUrl"], format!("ws://127.0.0.1:{client}/tim"));
    // The node listens with TCP only, so this succeeds now and makes the port unavailable at the restart.
    let admin = before["adminUrl"].as_str().unwrap().trim_start_matches("http://");
    let holder = UdpSocket::bind(admin).unwrap();
    kill("-STOP", before["pid"].as_u64().unwrap());
    up.await_output("chat-0 was killed (suspended for");
    up.await_output(&format!(
        "admin port {} is used by",
        holder.local_addr().unwrap().port()
    ));
    assert_eq!(place.status()["code"], "TIM-L102");
    drop(holder);

    let after = place.await_healthy(1)["nodes"][0].take();
    assert_ne!(after["pid"], before["pid"]);
    assert_eq!(
        (&after["clientUrl"], &after["adminUrl"]),
        (&before["clientUrl"], &before["adminUrl"])
    );
    let log = std::fs::read_to_string(place.folder.path().join(".tim/chat/logs/supervisor.log")).unwrap();
    let restarts: Vec<&str> = log
        .lines()
        .filter(|line| line.contains("restarting node"))
        .collect();
    assert!(
        matches!(restarts[..], [line] if line.contains("suspended for")),
        "{log}"
    );
    up.signal("-INT");
    assert_eq!(up.await_end().code(), Some(0));
}

/// Parses the number that precedes `noun` in a line.
fn number_before(line: &str, noun: &str) -> u64 {
    let before = line.split(&format!(" {noun}")).next().unwrap();
    before.split_whitespace().next_back().unwrap().parse().unwrap()
}

#[test]
#[ignore = "slow"]
fn full_recovery_line_reports_losses_counted_by_bench() {
    let place = place();
    assert_eq!(
        place.exit_code(&["up", "chat.yaml", "--detach"]),
        0,
        "{}",
        place.logs()
    );
    let mut load = place.start(&[
        "bench",
        "--pairs",
        "3",
        "--rate",
        "15",
        "--duration",
        "20s",
        "--output",
        "json",
    ]);
    await_that("load", || load.errors().contains("answered"));
    let busy = place.await_status("all sessions", |status| {
        let nodes = status["nodes"].as_array().unwrap();
        nodes
            .iter()
            .filter_map(|node| node["sessions"].as_u64())
            .sum::<u64>()
            == 6
    });
    let victim = busy["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .max_by_key(|node| node["sessions"].as_u64())
        .unwrap();
    let name = victim["name"].as_str().unwrap();
    let sessions = victim["sessions"].as_u64().unwrap();
    kill("-KILL", victim["pid"].as_u64().unwrap());
    place.await_status("serving again", |status| {
        let mut nodes = status["nodes"].as_array().unwrap().iter();
        nodes.any(|node| node["name"] == name && node["state"] == "serving" && node["pid"] != victim["pid"])
    });
    let log = place.folder.path().join(".tim/chat.up.log");
    let line = || {
        let told = std::fs::read_to_string(&log).unwrap_or_default();
        told.lines()
            .find(|line| line.contains("exited (signal 9)"))
            .map(str::to_owned)
    };
    await_that("told", || line().is_some());
    let ended = load.await_end();
    let measured: Value = serde_json::from_str(&load.output()).unwrap();
    assert_eq!(ended.code(), Some(0), "{measured:#}");
    let checks = &measured["figures"]["checks"];
    assert_eq!(checks["lost"], 0);
    // The recovery line must match what the benchmark and this test observed.
    let line = line().unwrap();
    assert!(line.contains(&format!("{name} exited (signal 9)")), "{line}");
    assert_eq!(number_before(&line, "session"), sessions, "{line}");
    assert_eq!(checks["reconnects"], sessions, "{line}: {checks}");
    assert_eq!(checks["lost"], number_before(&line, "message"), "{line}");
    let told = line.split("serving again after ").nth(1).unwrap();
    let told: f64 = told.split(' ').next().unwrap().parse().unwrap();
    assert!(told > 0.0, "{line}");
    assert_eq!(place.exit_code(&["down"]), 0);
}

/// Returns whether the benchmark has finished its setup and is delivering messages.
fn has_begun(load: &Running) -> bool {
    let told = load.errors();
    let mut rates = told.split("delivered ").skip(1);
    rates.any(|rate| !rate.starts_with("0/s"))
}

/// Kills the nodes at the indices `victims` under closed-loop load, waiting for recovery after each. The
/// benchmark is restarted if it ends first, so that the test also works on slow machines.
fn nodes_are_killed_under(place: &Place, victims: &[usize], load: &[&str]) {
    let arguments = [&["bench"][..], load, &["--window", "8", "--output", "json"]].concat();
    let mut nodes = pids(&place.await_healthy(3));
    let mut victims = victims.iter().peekable();
    while victims.peek().is_some() {
        let mut load = place.start(&arguments);
        await_that("load", || has_begun(&load));
        while load.child.try_wait().unwrap().is_none()
            && let Some(victim) = victims.next()
        {
            let killed = nodes[*victim];
            kill("-KILL", killed);
            let healed = place.await_status("well again", |status| {
                status["verdict"] == "HEALTHY" && !pids(status).contains(&killed)
            });
            nodes = pids(&healed);
        }
        let ended = load.await_end();
        assert_eq!(ended.code(), Some(0), "{}\n{}", load.errors(), place.logs());
        let measured: Value = serde_json::from_str(&load.output()).unwrap();
        let checks = &measured["figures"]["checks"];
        assert!(checks["reconnects"].as_u64().unwrap() > 0, "{checks}");
    }
}

#[test]
#[ignore = "slow"]
fn full_node_kills_under_load_keep_delivery_guarantees() {
    let place = place();
    let up = place.run(&["up", "chat.yaml", "--detach"]);
    assert_eq!(up.status.code(), Some(0), "{}", place.logs());
    let rooms = ["rooms", "--rooms", "2", "--members", "4", "--duration", "5s"];
    nodes_are_killed_under(&place, &[0], &rooms);
    let pairs = ["direct", "--pairs", "4", "--duration", "12s"];
    nodes_are_killed_under(&place, &[0, 1, 2], &pairs);
    assert_eq!(place.exit_code(&["down"]), 0);
}
