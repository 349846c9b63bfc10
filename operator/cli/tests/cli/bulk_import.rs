//! `tim bulk-import` against a real node.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "tests")]

use crate::common::{Place, await_that, ensure_node_program, schema};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};
use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

fn start(has_budget: bool) -> Place {
    ensure_node_program();
    let place = Place::with_example();
    let settings = "      limits: {stored_bytes_per_account_max: 1048576}\n";
    if has_budget {
        place.edit("    inline:\n", &format!("    inline:\n{settings}"));
    }
    let up = place.run(&["up", "chat.yaml", "--detach", "--replicas", "1"]);
    assert_eq!(up.status.code(), Some(0), "{}", place.logs());
    std::fs::write(
        place.folder.path().join("probe.jsonl"),
        r#"{"type":"account","account":{"name":"probe"}}"#,
    )
    .unwrap();
    await_that("the feature level allows an import", || {
        place.exit_code(&["bulk-import", "probe.jsonl"]) == 0
    });
    place
}

/// Writes accounts, twice as many friendships, a room of 20 for every four accounts, and messages in random
/// conversations. A third of the messages are in rooms.
fn generate(path: &Path, accounts: u64, messages: u64) {
    let mut file = BufWriter::new(File::create(path).unwrap());
    let mut random = StdRng::seed_from_u64(54);
    let user = |number: u64| format!(r#"{{"name":"user{}"}}"#, number % accounts);
    let room = |number: u64| format!(r#"{{"name":"room{number}"}}"#);
    let mut write = |line: String| writeln!(file, "{line}").unwrap();
    for one in 0..accounts {
        write(format!(r#"{{"type":"account","account":{}}}"#, user(one)));
    }
    for (one, distance) in (0..accounts).flat_map(|one| [(one, 1), (one, 2)]) {
        write(format!(
            r#"{{"type":"friendship","account":{},"peer":{}}}"#,
            user(one),
            user(one + distance)
        ));
    }
    for number in 0..accounts / 4 {
        let room = room(number);
        let first = 4 * number;
        write(format!(
            r#"{{"type":"room","room":{room},"founder":{}}}"#,
            user(first)
        ));
        for member in first + 1..first + 20 {
            write(format!(
                r#"{{"type":"member","room":{room},"account":{}}}"#,
                user(member)
            ));
        }
    }
    for id in 0..messages {
        let one = random.random_range(0..accounts);
        let (from, target) = match random.random_range(0..3_u64) {
            0 => (
                one / 4 * 4 + random.random_range(0..20_u64),
                format!(r#""room":{}"#, room(one / 4)),
            ),
            distance => (one, format!(r#""to":{}"#, user(one + distance))),
        };
        let from = user(from);
        let sent_at = 1_600_000_000_000 + id;
        write(format!(
            r#"{{"type":"message","id":{id},"from":{from},{target},"sentAt":{sent_at},"text":"Message {id} is about as long as people write them."}}"#
        ));
    }
    file.flush().unwrap();
}

fn run(place: &Place, arguments: &[&str], exit_code: i32) -> Value {
    let output = place.run(&[&["bulk-import", "--output", "json"][..], arguments].concat());
    assert_eq!(
        output.status.code(),
        Some(exit_code),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let document = serde_json::from_slice(&output.stdout).unwrap();
    let violations = schema::violations(&schema::committed("bulk-import.schema.json"), &document);
    assert!(violations.is_empty(), "{violations:?}");
    document
}

#[test]
#[ignore = "starts processes"]
fn import_reports_problems_and_resumes_after_a_kill() {
    let place = start(false);
    let at = |name: &str| place.folder.path().join(name);
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/import/sample.jsonl");
    let sample = sample.to_str().unwrap();
    assert_eq!(
        run(&place, &[sample, "--dry-run"], 0)["records"]["message"]["created"],
        3
    );
    assert_eq!(
        run(&place, &[sample, "--compare"], 3)["comparison"]["message"]["missing"],
        3
    );
    let document = run(&place, &[sample], 0);
    assert_eq!(document["comparison"]["message"]["verified"], 3);
    assert!(document["rooms"][0]["room"].is_string(), "{document:#}");

    let lines = [
        r#"{"type":"friendship","account":{"name":"bob"},"peer":{"name":"ghost"}}"#,
        r#"{"type":"account","account":{"name":"later"}}"#,
        r#"{"type":"block","account":{"name":"bob"},"pear":{"name":"later"}}"#,
        r#"{"type":"message","id":1,"from":{"name":"later"},"to":{"name":"bob"},"sentAt":1600000000000,"file":{"path":"missing.png"}}"#,
    ];
    std::fs::write(at("bad.jsonl"), lines.join("\r\n")).unwrap();
    std::fs::write(at("empty.jsonl"), "").unwrap();
    let document = run(&place, &["bad.jsonl", "empty.jsonl", "--dry-run"], 3);
    let expected = [
        ("line 1", "\"ghost\" does not exist"),
        ("line 3", "`pear`"),
        ("line 4", "missing.png"),
        ("", "empty"),
    ];
    assert_eq!(document["problemCount"], expected.len(), "{document:#}");
    for (problem, (line, cause)) in document["problems"].as_array().unwrap().iter().zip(expected) {
        assert!(
            problem["place"] == line && problem["reason"].as_str().unwrap().contains(cause),
            "{problem}"
        );
    }

    generate(&at("history.jsonl"), 40, 12_000);
    let mut killed = place.start(&["bulk-import", "history.jsonl"]);
    await_that("the first batch is done", || {
        killed.errors().contains("Importing")
    });
    killed.child.kill().unwrap();
    killed.await_end();
    let document = run(&place, &["history.jsonl"], 0);
    assert_eq!(document["records"]["account"]["unchanged"], 40);
    assert!(document["resumed"].as_u64() >= Some(40), "{document:#}");
    let messages = &document["comparison"]["message"];
    assert_eq!(
        (&messages["source"], &messages["verified"]),
        (&json!(12_000), &json!(12_000))
    );
    assert_eq!(place.exit_code(&["down"]), 0);
}

#[test]
#[ignore = "starts processes"]
fn reversed_export_waits_for_a_missing_file_and_its_sender_is_over_budget() {
    let place = start(true);
    let at = |name: &str| place.folder.path().join(name);
    let message = |id: i64| {
        let probe = json!({"name": "probe"});
        let file = (id == 1).then(|| json!({"path": "late.txt"}));
        let record = json!({"type": "message", "id": id, "from": probe, "to": probe, "sentAt": 1_600_000_000_000 + 9 * id, "file": file});
        format!("{record}\n")
    };
    std::fs::write(
        at("export.jsonl"),
        String::from_iter((0..4_100).rev().map(message)),
    )
    .unwrap();
    let document = run(&place, &["export.jsonl", "--dry-run"], 3);
    assert_eq!(document["warnings"][0]["place"], "account \"probe\"");
    let document = run(&place, &["export.jsonl"], 3);
    assert_eq!(document["records"]["message"]["created"], 1);
    assert_eq!(document["problemCount"], 2, "{}", document["problems"][2]);
    std::fs::write(at("late.txt"), "found").unwrap();
    let document = run(&place, &["export.jsonl"], 0);
    assert_eq!(document["comparison"]["message"]["verified"], 4_100);
    assert_eq!(document["overBudget"], 1);
    assert_eq!(place.exit_code(&["down"]), 0);
}

/// Returns a process's peak resident memory in MiB, unless it has ended.
fn peak_mib(pid: u64) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? / 1_024)
}

/// A benchmark: `TIM_TEST_IMPORT_MESSAGES` messages, and then ten times as many, each into a new cluster.
#[test]
#[ignore = "slow"]
fn full_import_time_and_memory() {
    let least =
        std::env::var("TIM_TEST_IMPORT_MESSAGES").map_or(100_000, |text| text.parse::<u64>().unwrap());
    let peaks = [least, 10 * least].map(|messages| {
        let place = start(false);
        let at = |name: &str| place.folder.path().join(name);
        generate(&at("history.jsonl"), 2_000, messages);
        let node = place.status()["nodes"][0]["pid"].as_u64().unwrap();
        let mut command = place.tim(&["bulk-import", "history.jsonl"]);
        let command = command.stdout(Stdio::null()).stderr(File::create(at("progress")).unwrap());
        let began = Instant::now();
        let mut child = command.spawn().unwrap();
        let mut cli_mib = 0;
        let mut imported = None;
        let progress = || std::fs::read_to_string(at("progress")).unwrap();
        // The command ends by itself, because its requests and retries are bounded.
        while child.try_wait().unwrap().is_none() {
            cli_mib = peak_mib(child.id().into()).unwrap_or(cli_mib);
            imported = imported.or_else(|| progress().contains("Comparing").then(|| began.elapsed()));
            std::thread::sleep(Duration::from_millis(100));
        }
        let total = began.elapsed();
        let node_mib = peak_mib(node).unwrap();
        assert!(child.wait().unwrap().success(), "{}", progress());
        println!(
            "{messages} messages in 4,500 conversations: imported in {:.1?}, compared by {total:.1?}; peak RSS {cli_mib} MiB (tim), {node_mib} MiB (node)",
            imported.unwrap_or(total)
        );
        assert_eq!(place.exit_code(&["down"]), 0);
        cli_mib + node_mib
    });
    // Buffers are still filling below the default size.
    assert!(least < 100_000 || 2 * peaks[1] <= 3 * peaks[0], "{peaks:?} MiB");
}
