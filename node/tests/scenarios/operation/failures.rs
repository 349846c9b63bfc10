//! Invalid input and infrastructure failures: each has an error code, shows in readiness and status, and
//! clears with its cause.

use crate::support;
use crate::support::load::{Pair, TRICKLE, more_of_each, pace_each};
use crate::support::raw::{self, Raw};
use crate::support::{TestCluster, authority, http, replace_file};
use std::net::TcpListener;
use std::process::Command as Process;
use std::time::Duration;
use tim_wire::{Command, Encoding, TimAck, WireStruct};

/// Waits until both `/readyz` and `/status` name an error code.
async fn told(cluster: &TestCluster, index: usize, code: &str) -> String {
    let body = cluster.until_text(index, "/readyz", code).await;
    let status = cluster.until_text(index, "/status", code).await;
    assert!(status.contains(code));
    body
}

#[tim_macros::scenario]
async fn node_stays_up_and_recovers_from_a_missing_or_wrong_dsn() {
    let mut cluster = TestCluster::prepare(1, &["d0", "d1"]);
    let file = cluster.directory.path().join("dsn").join("d1");
    let right = std::fs::read_to_string(&file).unwrap();
    std::fs::remove_file(&file).unwrap();
    cluster.spawn(0);
    told(&cluster, 0, "TIM-S102").await;
    replace_file(&file, "postgre://tim:hunter2@db/chat");
    let body = told(&cluster, 0, "TIM-S101").await;
    assert!(!body.contains("hunter2") && body.contains("postgre://"), "{body}");
    replace_file(&file, "postgres://tim:hunter2@127.0.0.1:1/chat");
    let body = told(&cluster, 0, "TIM-S103").await;
    assert!(
        !body.contains("hunter2") && body.contains("127.0.0.1:1"),
        "{body}"
    );
    replace_file(&file, &right);
    cluster.ready(0).await;
    let log = cluster.log(0);
    let told_once = log
        .lines()
        .filter(|line| line.contains("TIM-S101") && line.contains("WARN"))
        .count();
    let errors = log
        .lines()
        .filter(|line| line.contains("TIM-S101") && line.contains("ERROR"))
        .count();
    assert_eq!(told_once + errors, 1, "logged once, however often it was tried");
}

#[tim_macros::scenario]
async fn port_in_use_stops_the_start_and_names_its_process() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let port = cluster.port(0);
    let _holder = TcpListener::bind(("127.0.0.1", port)).unwrap();
    cluster.spawn(0);
    assert_eq!(cluster.ended(0).await, Some(1));
    let log = cluster.log(0);
    let expected = format!(
        "TIM-N101 port {port} (clients) is used by process {}",
        std::process::id()
    );
    assert!(log.contains(&expected), "{log}");
}

#[tim_macros::scenario]
async fn another_cluster_secret_keeps_a_node_apart() {
    let mut cluster = TestCluster::prepare(2, &["d0"]);
    cluster.run(0).await;
    let ring = cluster.nodes[1].directory.join("keyring.toml");
    let right = std::fs::read_to_string(&ring).unwrap();
    authority::write_keyring(&ring, 9);
    cluster.spawn(1);
    cluster
        .until(1, "/readyz", "not ready for its secret", |code, body| {
            code == 503 && body.contains("TIM-N102")
        })
        .await;
    told(&cluster, 0, "TIM-N102").await;
    assert_eq!(cluster.status(0).await["ready"], true, "the others go on");
    cluster
        .until(0, "/metrics", "refused gossip", |_, body| {
            body.contains("tim_gossip_rejected_total") && body.contains("error_type=\"unknown_key\"")
        })
        .await;
    let status = cluster.status(0).await;
    assert_eq!(status["view"]["members"].as_array().unwrap().len(), 1);
    replace_file(&ring, &right);
    cluster.ready(1).await;
    cluster.see_each_other(2).await;
}

#[tim_macros::scenario]
async fn expired_certificate_is_reported_and_replaced_without_a_restart() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let tls = cluster.directory.path().join("tls");
    cluster
        .authority
        .write_expired_node(&tls, support::CLUSTER, "chat-0");
    cluster.spawn(0);
    told(&cluster, 0, "TIM-N108").await;
    cluster.authority.write_node(&tls, support::CLUSTER, "chat-0");
    cluster
        .until(0, "/status", "no cause", |code, body| {
            code == 200 && !body.contains("TIM-N108")
        })
        .await;
}

#[tim_macros::scenario]
async fn node_waits_for_missing_files() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let key = cluster.directory.path().join("storage.key");
    let ring = cluster.nodes[0].directory.join("keyring.toml");
    let key_text = std::fs::read_to_string(&key).unwrap();
    let ring_text = std::fs::read_to_string(&ring).unwrap();
    std::fs::remove_file(&key).unwrap();
    std::fs::remove_file(&ring).unwrap();
    cluster.spawn(0);
    cluster.until_text(0, "/readyz", "TIM-N114").await;
    replace_file(&ring, &ring_text);
    cluster.until_text(0, "/readyz", "TIM-C103").await;
    replace_file(&key, &key_text);
    cluster.ready(0).await;
}

#[tim_macros::scenario]
async fn another_storage_key_is_refused() {
    let mut cluster = TestCluster::start(1, &["d0"]).await;
    cluster.terminate(0).await;
    std::fs::write(
        cluster.directory.path().join("storage.key"),
        authority::base64_key(8),
    )
    .unwrap();
    cluster.spawn(0);
    told(&cluster, 0, "TIM-S108").await;
}

#[tokio::test]
#[ignore = "starts processes"]
async fn a_full_disk_refuses_writes_while_reads_go_on() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.spawn_on_small_disk(0, 3);
    cluster.ready(0).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut sender = cluster.login(0, "alice").await;
    let large = "x".repeat(100_000);
    // Every message gets an echo or an error: the one that fills the disk, those right after it, and those
    // that test for space.
    let mut refused = 0;
    while refused < 6 {
        sender.say(&bob, &large).await;
        let frame = sender
            .frame_where(|frame| matches!(frame.command(), Some(Command::Message | Command::Ack)))
            .await;
        if frame.command() == Some(Command::Ack) {
            let ack = TimAck::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
            let error = ack.error.unwrap();
            assert_eq!(error.code, Some(5103));
            assert!(error.info.unwrap().starts_with("TIM-S107"));
            refused += 1;
            // The pause is the input: after a second, a node tries the next write.
            tokio::time::sleep(Duration::from_millis(1_100) * (refused % 2)).await;
        } else if let Some(sync_id) = frame.sync_id {
            sender.confirm(sync_id).await;
        }
    }
    assert_eq!(cluster.status(0).await["ready"], true, "reads go on");
    let mut receiver = cluster.login(0, "bob").await;
    assert!(!receiver.offline().await.is_empty());
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn a_two_second_stall_under_load_ejects_no_node_by_default() {
    let cluster = TestCluster::start(3, &["d0", "d1"]).await;
    let mut pairs = Vec::new();
    for number in 0..3 {
        pairs.push(Pair::begin(&cluster, number, Duration::from_millis(50)).await);
    }
    let changes = || [0, 1, 2].map(|node| cluster.log(node).matches("members changed").count());
    let before = changes();
    assert!(!before.contains(&0), "membership changes are logged");
    cluster.pause(1);
    // The length of the stall is the input.
    tokio::time::sleep(Duration::from_secs(2)).await;
    cluster.resume(1);
    more_of_each(&pairs, 20).await;
    // Six seconds in all, in which any suspicion runs out.
    pace_each(&pairs, TRICKLE);
    more_of_each(&pairs, 25).await;
    for pair in pairs {
        pair.check().await;
    }
    assert_eq!(changes(), before);
}

#[tim_macros::scenario]
async fn a_crashed_node_is_ejected_before_the_suspicion_timeout() {
    let mut cluster = TestCluster::prepare(2, &["d0"]);
    // Twice as long as this test waits.
    cluster.membership = "suspicion_millis = 120000\n";
    cluster.run_all().await;
    cluster.kill(1);
    cluster.see_each_other(1).await;
}

#[tim_macros::scenario]
async fn paused_node_rejoins_and_serves() {
    let cluster = TestCluster::start(2, &["d0"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    cluster.pause(1);
    cluster.see_each_other_at(0, 1).await;
    cluster.resume(1);
    cluster.see_each_other(2).await;
    let mut sender = cluster.login(1, "alice").await;
    let mut receiver = cluster.login(0, "bob").await;
    receiver.offline().await;
    sender.say(&bob, "back").await;
    assert_eq!(receiver.text().await, "back");
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn brief_link_outage_leaves_no_message_undelivered() {
    const PAUSE: Duration = Duration::from_millis(40);
    let cluster = TestCluster::start(2, &["d0", "d1"]).await;
    let mut pairs = Vec::new();
    for number in 0..4 {
        let nodes = [number % 2, (number + 1) % 2];
        pairs.push(Pair::bound(&cluster, nodes, number, PAUSE).await);
    }
    for stopped in [0, 1] {
        more_of_each(&pairs, 20).await;
        cluster.pause(stopped);
        pace_each(&pairs, TRICKLE);
        cluster.see_each_other_at(1 - stopped, 1).await;
        pace_each(&pairs, PAUSE);
        cluster.resume(stopped);
        cluster.see_each_other(2).await;
    }
    more_of_each(&pairs, 20).await;
    for pair in pairs {
        assert!(pair.check().await >= 60);
    }
}

/// Sends a message each way, so that one delivery crosses nodes wherever the home is.
async fn exchange(clients: &mut [Raw; 2], accounts: [&str; 2], text: &str) {
    for (from, to) in [(0, 1), (1, 0)] {
        let text = format!("{text} {from}");
        clients[from].say(accounts[to], &text).await;
        for client in &mut *clients {
            let arrival = async { while client.message().await.data_string.as_ref() != Some(&text) {} };
            // Virtual time, and less than a repair from the journal takes.
            let arrived = tokio::time::timeout(Duration::from_millis(900), arrival).await;
            assert!(arrived.is_ok(), "{text} was not delivered live");
        }
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn live_delivery_resumes_after_a_silent_link_and_a_restart() {
    let mut cluster = TestCluster::prepare(2, &["d0"]);
    // Neither a periodic check nor a view change may stand in for the delivery stream.
    cluster.extra = "[sessions]\nundelivered_check_seconds = 90".to_owned();
    cluster.membership = "suspicion_millis = 120000\n";
    cluster.run_all().await;
    let (alice, bob) = cluster.friends("alice", "bob").await;
    let mut clients = [cluster.login(0, "alice").await, cluster.login(1, "bob").await];
    for client in &mut clients {
        client.offline().await;
    }
    exchange(&mut clients, [&alice, &bob], "before").await;

    let keepalive_failure = Duration::from_secs(6);
    cluster.cut(0, 1);
    cluster.advance(keepalive_failure).await;
    cluster.heal(0, 1);
    cluster.advance(keepalive_failure).await;
    exchange(&mut clients, [&alice, &bob], "healed").await;

    cluster.restart(1).await;
    cluster.see_each_other(2).await;
    clients[1] = cluster.login(1, "bob").await;
    clients[1].offline().await;
    cluster.advance(keepalive_failure).await;
    exchange(&mut clients, [&alice, &bob], "restarted").await;
}

#[tokio::test]
#[ignore = "starts processes"]
async fn terminated_node_closes_with_the_restart_code_and_exits_cleanly() {
    let mut cluster = TestCluster::start(1, &["d0"]).await;
    cluster.register(0, "alice").await;
    let mut client = cluster.login(0, "alice").await;
    client.ping().await;
    let pid = cluster.pid(0);
    assert!(pid > 0);
    cluster.drain(0);
    assert_eq!(client.closed().await, Some(1012));
    assert_eq!(cluster.ended(0).await, Some(0));
}

#[tim_macros::scenario]
async fn login_on_a_draining_node_is_closed_without_a_refusal() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    cluster.register(0, "alice").await;
    let drain = "/drain?id=test&limit_seconds=60";
    let asked = http::request(cluster.nodes[0].admin_port, "POST", drain, &[]).await;
    assert_eq!(asked.unwrap().0, 200);
    let mut client = Raw::connect(cluster.port(0)).await;
    client
        .send_struct(Command::Auth, &raw::auth("alice", "secret"))
        .await;
    assert_eq!(client.closed().await, Some(1012));
}

#[test]
fn command_line_explains_an_invalid_configuration() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("node.toml");
    std::fs::write(&file, "[storage]\ndatabase = [\"d0\"]\n").unwrap();
    let output = Process::new(env!("CARGO_BIN_EXE_tim-node"))
        .args(["run", "--config"])
        .arg(&file)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(2));
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        said.contains("TIM-C101") && said.contains("did you mean storage.databases"),
        "{said}"
    );
    let version = Process::new(env!("CARGO_BIN_EXE_tim-node"))
        .arg("--version")
        .output()
        .unwrap();
    assert!(String::from_utf8_lossy(&version.stdout).starts_with("tim-node "));
}

#[tokio::test]
async fn the_configuration_is_shown_without_secrets() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.extra = "[accounts]\nsalt = \"a secret salt\"\n".to_owned();
    cluster.run(0).await;
    let output = Process::new(env!("CARGO_BIN_EXE_tim-node"))
        .arg("--dump-config")
        .arg("--config")
        .arg(cluster.nodes[0].directory.join("node.toml"))
        .output()
        .unwrap();
    let shown = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        shown.contains("cluster_id = \"chat\"") && !shown.contains("a secret salt"),
        "{shown}"
    );
    // HTTP responses and the log contain no salt, password or account name either.
    cluster.register(0, "canary-account").await;
    let mut client = cluster.login(0, "canary-account").await;
    client.say("UHuS8PoK2LX", "canary text").await;
    client.ack(Command::Message).await;
    let metrics = cluster.metrics(0).await;
    let (_, status) = http::get(cluster.nodes[0].admin_port, "/status").await.unwrap();
    for text in [metrics, status, cluster.log(0)] {
        assert!(!text.contains("canary") && !text.contains("a secret salt") && !text.contains("UHuS8PoK2LX"));
    }
}
