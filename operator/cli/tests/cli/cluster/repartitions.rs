//! Splits, moves and merges of a local cluster, by command and by a declarative layout.

use super::place;
use crate::common::{Place, WAIT_TIMEOUT, await_that, is_alive, kill, schema, supervisor};
use serde_json::Value;
use std::cell::OnceCell;
use tim_client::wire::Encoding;
use tim_client::{Client, Credentials, Options, Server, register};

/// Continues `spec.config.inline`, with which the example ends.
const CONFIG: &str = "      accounts:\n        allow_non_friend_messages: true\n        \
                      passwords: {memory_kib: 64, iterations: 1}\n";
/// Enough conversations that every large slot range holds some.
const PEERS: usize = 12;

/// Runs `tim`, checks its exit code, and returns its standard output and standard error.
fn streams(place: &Place, line: &str, code: i32) -> (String, String) {
    let output = place.run(&line.split_whitespace().collect::<Vec<_>>());
    let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    assert_eq!(
        output.status.code(),
        Some(code),
        "tim {line}\n{stdout}{stderr}\n{}",
        place.logs()
    );
    (stdout, stderr)
}

/// Runs `tim` and checks its exit code and that it prints each of `expected`.
fn expect(place: &Place, line: &str, code: i32, expected: &[&str]) {
    let (stdout, stderr) = streams(place, line, code);
    let printed = stdout + &stderr;
    assert!(!printed.contains(['\u{1b}', '\r']), "tim {line}\n{printed}");
    for text in expected {
        assert!(printed.contains(text), "tim {line} lacks {text:?}\n{printed}");
    }
}

/// Runs `tim` with JSON output and validates the document.
fn document(place: &Place, line: &str) -> Value {
    let (stdout, _) = streams(place, &format!("{line} --output json"), 0);
    let document = serde_json::from_str(&stdout).unwrap();
    let violations = schema::violations(&schema::committed("repartition.schema.json"), &document);
    assert!(violations.is_empty(), "{violations:?}");
    document
}

/// Waits until the partition map is `expected`, written as `0:d0 524288:d1`.
fn await_map(place: &Place, expected: &str) {
    place.await_status(expected, |status| {
        let ranges = status["partitions"].as_array().unwrap().iter();
        let range = |range: &Value| format!("{}:{}", range["from"], range["database"].as_str().unwrap());
        ranges.map(range).collect::<Vec<_>>().join(" ") == expected
    });
}

/// One account that writes to several peers, and records what it wrote.
struct Chat {
    runtime: tokio::runtime::Runtime,
    client: Client,
    peers: Vec<String>,
    sent: Vec<String>,
}

impl Chat {
    fn open(status: &Value) -> Self {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let server: Server = status["nodes"][0]["clientUrl"].as_str().unwrap().parse().unwrap();
        let credentials =
            |number: usize| Credentials::password(&format!("user{number}"), "a test password", "");
        let (client, peers) = runtime.block_on(Box::pin(async {
            let mut peers = Vec::new();
            for number in 0..=PEERS {
                peers.push(
                    register(&server, &credentials(number), Encoding::Thrift)
                        .await
                        .unwrap(),
                );
            }
            peers.pop();
            let options = Options::new(server.clone(), credentials(PEERS));
            let (client, mut events) = Client::connect(options).await.unwrap();
            tokio::spawn(async move { while events.next().await.is_some() {} });
            (client, peers)
        }));
        Self {
            runtime,
            client,
            peers,
            sent: Vec::new(),
        }
    }

    fn send(&mut self, text: &str) {
        for peer in &self.peers {
            let sending =
                async { tokio::time::timeout(WAIT_TIMEOUT, self.client.send_text(peer, text)).await };
            self.runtime.block_on(Box::pin(sending)).unwrap().unwrap();
        }
        self.sent.push(text.to_owned());
    }

    fn assert_history_is_complete(&self) {
        for peer in &self.peers {
            let reading =
                async { tokio::time::timeout(WAIT_TIMEOUT, self.client.history(peer, None, 50)).await };
            let history = self.runtime.block_on(Box::pin(reading)).unwrap().unwrap();
            let texts = history
                .into_iter()
                .rev()
                .filter_map(|message| message.data_string);
            assert_eq!(texts.collect::<Vec<_>>(), self.sent);
        }
    }
}

fn start(place: &Place, replicas: usize) -> Chat {
    let manifest = std::fs::read_to_string(place.file()).unwrap() + CONFIG;
    let manifest = manifest.replace("replicas: 3", &format!("replicas: {replicas}"));
    std::fs::write(place.file(), manifest).unwrap();
    streams(place, "up chat.yaml --detach", 0);
    let mut chat = Chat::open(&place.await_healthy(replicas));
    chat.send("at the start");
    chat
}

#[test]
#[ignore = "starts processes"]
fn split_rollback_move_merge_and_database_removal_keep_every_message() {
    let place = place();
    let mut chat = start(&place, 2);
    let pids = super::pids(&place.status());
    expect(
        &place,
        "repartition pause chat",
        1,
        &["TIM-R121 chat has no repartitions"],
    );
    dry_run_estimates_and_changes_nothing(&place);

    split_with_manual_cutover(&place);
    restart_supervisor(&place);
    pause_and_resume(&place);
    chat.send("before the cutover");
    let switched = document(&place, "repartition approve chat --wait");
    assert_eq!(switched["phase"], "Switched");
    assert!(switched["rollbackDeadline"].is_string(), "{switched:#}");
    await_map(&place, "0:d0 1024:d2 524288:d1");
    chat.send("during the rollback window");
    let rollback = "tim repartition rollback chat chat-split-1";
    expect(
        &place,
        "repartition cancel chat --yes",
        5,
        &["TIM-R123", rollback],
    );
    expect(&place, "repartition rollback chat", 5, &["TIM-L112"]);
    let rolled_back = ["chat-split-1 RolledBack", "tim database remove chat d2"];
    expect(&place, "repartition rollback chat --yes --wait", 0, &rolled_back);
    await_map(&place, "0:d0 524288:d1");
    chat.assert_history_is_complete();

    let moving = "move chat --from 524288 --to d2 --rollback-window 1h --yes --wait";
    expect(&place, moving, 0, &["tim repartition finish chat chat-move-1"]);
    let finished = ["chat-move-1 Completed", "d1 holds no partition"];
    expect(&place, "repartition finish chat --yes --wait", 0, &finished);
    expect(
        &place,
        "repartition rollback chat --yes",
        5,
        &["TIM-R119", "--from 524288 --to d1"],
    );
    await_map(&place, "0:d0 524288:d2");
    chat.send("after the move");

    expect(&place, "database remove chat d2", 5, &["TIM-L125"]);
    expect(
        &place,
        "merge chat --from 524288 --yes --wait",
        0,
        &["tim database remove chat d2"],
    );
    await_map(&place, "0:d0");
    expect(
        &place,
        "database remove chat d2",
        0,
        &["d2 removed", "d2.db is no longer used"],
    );
    expect(&place, "database remove chat d2", 2, &["Known: d0, d1."]);
    expect(&place, "move chat --from 0 --dry-run", 0, &["new database d3"]);
    chat.send("after the removal");
    divide_and_move_the_lower_part(&place);
    chat.send("after the divide");
    chat.assert_history_is_complete();
    assert_eq!(
        super::pids(&place.await_healthy(2)),
        pids,
        "no node was restarted"
    );
}

fn divide_and_move_the_lower_part(place: &Place) {
    let divided = document(place, "divide chat --at 262144 --yes --wait");
    assert_eq!(divided["operation"], "divide");
    assert_eq!(divided["phase"], "Completed");
    await_map(place, "0:d0 262144:d0");
    expect(
        place,
        "divide chat --at 262144 --yes",
        2,
        &["already a partition boundary"],
    );
    streams(place, "move chat --from 0 --to d1 --yes --wait", 0);
    await_map(place, "0:d1 262144:d0");
}

fn dry_run_estimates_and_changes_nothing(place: &Place) {
    let (stdout, _) = streams(place, "split chat --at 1024 --dry-run", 0);
    let estimate = stdout.split_once("Estimate").unwrap().1;
    let [rows, unit, ..] = estimate.split_whitespace().collect::<Vec<_>>()[..] else {
        panic!("{stdout}");
    };
    assert!(
        rows.parse::<u64>().unwrap() > 0 && unit.starts_with("rows"),
        "{stdout}"
    );
    let root = place.folder.path().join(".tim");
    assert!(!root.join("chat/data/d2.db").exists() && !root.join("objects/TimRepartition").exists());
}

fn split_with_manual_cutover(place: &Place) {
    let split = "split chat --at 1024 --cutover manual --rollback-window 1h --rows-per-second 1 --yes";
    expect(
        place,
        split,
        0,
        &[
            "to new database d2",
            "tim repartition status chat chat-split-1 --wait",
        ],
    );
    // At one row per second, the copy ends only because the limit is lifted.
    place.await_status("copying", |status| {
        status["repartitions"][0]["phase"] == "Copying"
    });
    expect(
        place,
        "repartition throttle chat --rows-per-second 0",
        0,
        &["unlimited"],
    );
    let ready = ["ReadyToCutOver", "tim repartition approve chat chat-split-1"];
    expect(place, "repartition status --wait", 0, &ready);
    await_map(place, "0:d0 524288:d1");
}

fn restart_supervisor(place: &Place) {
    let pid = supervisor(place.folder.path()).unwrap();
    kill("-KILL", pid);
    await_that("the supervisor has exited", || !is_alive(pid));
    expect(place, "repartition approve chat", 1, &["TIM-L117"]);
    expect(place, "repartition status", 0, &["may be out of date"]);
    streams(place, "up chat.yaml --detach", 0);
}

fn pause_and_resume(place: &Place) {
    expect(
        place,
        "repartition pause chat --wait",
        0,
        &["tim repartition resume chat chat-split-1"],
    );
    expect(
        place,
        "repartition delete chat chat-split-1",
        5,
        &["has not ended"],
    );
    assert_eq!(place.status()["repartitions"][0]["phase"], "Paused");
    let following = place.tim(&["repartition", "status", "--wait", "--timeout", "300ms"]);
    let shown = crate::frame::on_terminal(following);
    assert!(
        shown.contains("Paused [####") && shown.contains("TIM-L111"),
        "{shown}"
    );
    let resumed = document(place, "repartition resume chat --wait");
    assert_eq!(resumed["phase"], "ReadyToCutOver");
}

#[test]
#[ignore = "slow"]
fn full_edited_declarative_layout_is_applied_and_a_cancelled_step_is_retried() {
    let place = place();
    let declarative = "  partitioning:\n    mode: Declarative\n    defaults: {cutover: Manual}\n";
    place.edit("  partitioning:\n", declarative);
    let chat = start(&place, 1);
    expect(&place, "split chat --at 1024 --yes", 5, &["TIM-L124"]);
    let await_approval = || {
        place.await_status("a step that needs approval", |status| {
            status["repartitions"][0]["phase"] == "ReadyToCutOver"
        })
    };

    place.edit("from: 524288", "from: 1024");
    await_approval();
    let retry = "tim repartition delete chat chat-layout-1";
    expect(
        &place,
        "repartition cancel chat --yes --wait",
        0,
        &["chat-layout-1 Canceled", retry],
    );
    place.await_status("a halted plan", |status| {
        status["conditions"].to_string().contains("TIM-R124")
    });
    await_map(&place, "0:d0 524288:d1");

    streams(&place, "repartition delete chat chat-layout-1", 0);
    await_approval();
    assert_eq!(
        document(&place, "repartition approve chat --wait")["phase"],
        "Completed"
    );
    await_map(&place, "0:d0 1024:d1");
    chat.assert_history_is_complete();
}

#[test]
#[ignore = "starts processes"]
fn scaling_the_databases_spreads_the_data_and_empties_removed_ones() {
    let place = place();
    let mut chat = start(&place, 1);
    expect(
        &place,
        "layout chat",
        0,
        &["Manual: ", "scale chat --databases 2"],
    );
    let picture = "|------d0-------|";
    expect(
        &place,
        "scale chat --databases 4 --wait",
        0,
        &["databases 2 → 4", "Balanced: ", picture],
    );
    chat.send("on four databases");
    expect(
        &place,
        "layout chat --approve plan-00000000",
        5,
        &["need no approval"],
    );
    streams(&place, "scale chat --databases 3 --wait", 0);
    let (stdout, _) = streams(&place, "layout chat --output json", 0);
    let layout: Value = serde_json::from_str(&stdout).unwrap();
    let violations = schema::violations(&schema::committed("layout.schema.json"), &layout);
    assert!(violations.is_empty(), "{violations:?}");
    let databases = layout["balance"]["databases"].as_array().unwrap();
    let has_share = |database: &Value| (30.0..36.7).contains(&database["percent"].as_f64().unwrap());
    assert!(
        databases.len() == 3 && databases.iter().all(has_share),
        "{layout}"
    );
    assert!(
        databases.iter().any(|database| database["bytes"] != 0),
        "{layout}"
    );
    chat.assert_history_is_complete();
}

/// Waits until `tim layout` reports this state and message, and returns its `balance`.
fn await_balance(place: &Place, state: &str, text: &str) -> Value {
    let awaited = OnceCell::<Value>::new();
    await_that(&format!("{state}: {text}"), || {
        let (stdout, _) = streams(place, "layout chat --output json", 0);
        let balance = serde_json::from_str::<Value>(&stdout).unwrap()["balance"].take();
        let is_awaited = balance["state"] == state && balance["message"].as_str().unwrap().contains(text);
        is_awaited && awaited.set(balance).is_ok()
    });
    awaited.into_inner().unwrap()
}

#[test]
#[ignore = "starts processes"]
fn spare_is_filled_after_its_threshold_an_approval_and_a_window() {
    let place = place();
    let window = |hours_from_now| {
        let opening = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(hours_from_now);
        format!(
            "{{start: \"{}\", durationMinutes: 180}}",
            opening.strftime("%H:%M")
        )
    };
    let closed = window(12);
    place.edit("    - {from: 524288, database: d1}\n", "");
    let chat = start(&place, 1);
    let settings = format!("approval: Manual, spareThresholdPercent: 5, maintenanceWindows: [{closed}]");
    let mode = format!("mode: Balanced\n    balance: {{{settings}}}");
    let manifest = std::fs::read_to_string(place.file())
        .unwrap()
        .replace("layout:\n    - {from: 0, database: d0}", &mode)
        .replace("- name: d0\n", "- name: d0\n    capacity: 1.5Gi\n")
        .replace("- name: d1\n", "- name: d1\n    spare: true\n    weight: 9\n");
    std::fs::write(place.file(), manifest).unwrap();
    await_that("in Balanced mode", || {
        let (stdout, _) = streams(&place, "layout chat --output json", 0);
        serde_json::from_str::<Value>(&stdout).unwrap()["mode"] == "Balanced"
    });
    let bytes = await_balance(&place, "Balanced", "")["databases"][0]["bytes"]
        .as_u64()
        .unwrap();

    place.edit("1.5Gi", &format!("{}Ki", 4 * bytes.div_ceil(1_024)));
    let balance = await_balance(&place, "AwaitingApproval", "approvedPlan");
    let days = balance["databases"][0]["daysUntilFull"].as_u64().unwrap();
    assert!((3..365).contains(&days), "{balance}");
    let id = balance["plan"]["id"].as_str().unwrap();
    expect(&place, "layout chat --approve plan-00000000", 5, &[id]);
    streams(&place, &format!("layout chat --approve {id}"), 0);
    await_balance(&place, "Waiting", "maintenance window");
    await_map(&place, "0:d0");

    place.edit(&closed, &window(-1));
    let balance = await_balance(&place, "Balanced", "");
    let share = balance["databases"][1]["percent"].as_f64().unwrap();
    assert!((85.0..95.0).contains(&share), "{balance}");
    chat.assert_history_is_complete();
}

#[test]
#[ignore = "starts processes"]
fn unused_database_is_shown_and_queued_divides_all_end() {
    let place = place();
    place.edit("    - {from: 524288, database: d1}\n", "");
    let _chat = start(&place, 1);
    place.await_status("an unused database", |status| {
        status["conditions"].to_string().contains("TIM-R137")
    });
    place.await_screen(&["status", "chat"], 0, |screen| {
        screen.contains("HEALTHY") && screen.contains("no slots are in d1")
    });

    // The split keeps the queue from moving, so that every divide names the range at slot 0.
    streams(&place, "split chat --at 524288 --to d1 --cutover manual --yes", 0);
    for at in [2_000, 1_000, 3_000, 2_000] {
        streams(&place, &format!("divide chat --at {at} --yes"), 0);
    }
    streams(&place, "repartition approve chat chat-split-1", 0);
    await_map(&place, "0:d0 1000:d0 2000:d0 3000:d0 524288:d1");
    place.await_status("an empty queue", |status| {
        status["repartitions"].as_array().is_none_or(Vec::is_empty)
            && !status["conditions"].to_string().contains("TIM-R137")
    });
}

#[test]
#[ignore = "starts processes"]
fn unreachable_database_delays_only_the_move_into_it() {
    let place = place();
    place.edit("    - {from: 524288, database: d1}\n", "");
    let chat = start(&place, 1);
    let working = place.file().with_file_name("d2.db");
    let below_a_file = place.file().join("d2.db");
    let secret = "---\napiVersion: v1\nkind: Secret\nmetadata: {name: third}\nstringData:\n  dsn: sqlite:";
    let manifest = std::fs::read_to_string(place.file())
        .unwrap()
        .replace("layout:\n    - {from: 0, database: d0}", "mode: Balanced")
        .replace(
            "  - name: d1\n",
            "  - {name: d2, dsnSecretRef: {name: third}}\n  - name: d1\n",
        );
    std::fs::write(
        place.file(),
        format!("{manifest}{secret}{}\n", below_a_file.display()),
    )
    .unwrap();
    await_that("one of two moves is done", || {
        let (stdout, _) = streams(&place, "layout chat --output json", 0);
        let layout: Value = serde_json::from_str(&stdout).unwrap();
        layout["map"].to_string().contains("d1")
    });
    await_balance(&place, "Waiting", "open database d2");

    place.edit(
        &below_a_file.display().to_string(),
        &working.display().to_string(),
    );
    let balance = await_balance(&place, "Balanced", "");
    assert!(
        balance["databases"][2]["percent"].as_f64().unwrap() > 30.0,
        "{balance}"
    );
    chat.assert_history_is_complete();
}
