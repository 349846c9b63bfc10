//! Local clusters of real processes: start, kill, scale, split and chat.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test may stop at the first surprise"
)]

mod databases;
mod failures;
mod load;
mod people;
mod privacy;
mod private_contacts;
mod recovery;
mod repartitions;

use crate::common::{Place, await_that, is_alive, schema};
use serde_json::Value;

fn place() -> Place {
    crate::common::ensure_node_program();
    Place::with_example()
}

fn pids(status: &Value) -> Vec<u64> {
    status["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|node| node["pid"].as_u64())
        .collect()
}

/// Returns the status line of the response to `GET path`.
fn get(url: &str, path: &str) -> String {
    crate::common::http(url, "GET", path)
}

/// Returns the path of a URL.
fn path_of(url: &str) -> &str {
    let rest = url.split_once("//").unwrap().1;
    rest.find('/')
        .map_or("/", |start| rest[start..].split('#').next().unwrap())
}

#[test]
#[ignore = "starts processes"]
fn up_prints_working_urls_and_stops_gracefully() {
    let place = place();
    let mut up = place.start(&["up", "chat.yaml"]);
    let block = up.await_output("Ctrl-C stops the cluster and keeps its data.");
    for line in block.lines().chain(up.errors().lines()) {
        assert!(line.chars().count() <= 110, "{line}");
        assert!(!line.contains('\u{1b}'), "{line}");
    }
    let rows: Vec<Vec<&str>> = block
        .lines()
        .filter(|line| line.starts_with("  chat-"))
        .map(|line| line.split_whitespace().collect())
        .collect();
    assert_eq!(rows.len(), 3, "{block}");
    for row in &rows {
        let [_, pid, client, admin] = row[..] else {
            panic!("{row:?}")
        };
        assert!(is_alive(pid.parse().unwrap()));
        assert!(
            client.starts_with("ws://127.0.0.1:") && client.ends_with("/tim"),
            "{client}"
        );
        assert!(
            get(client, "/").contains(" 200 "),
            "{client}: {}",
            get(client, "/")
        );
        assert!(get(admin, "/").contains(" 200 "), "{admin}: {}", get(admin, "/"));
        assert!(get(admin, "/readyz").contains(" 200 "));
    }
    every_printed_address_answers(&block);
    for folder in [".tim/chat/data", ".tim/chat/logs"] {
        assert!(block.contains(folder) && place.folder.path().join(folder).is_dir());
    }
    let status = place.await_healthy(3);
    let wrong = schema::violations(&schema::committed("status.schema.json"), &status);
    assert!(wrong.is_empty(), "{wrong:?}");
    assert_eq!(status["partitions"].as_array().unwrap().len(), 2);
    figures_are_told(&place, &up.errors());
    assert!(status["epoch"].as_u64().unwrap() >= 1);
    for (row, node) in rows.iter().zip(status["nodes"].as_array().unwrap()) {
        assert_eq!(
            (
                node["name"].as_str(),
                node["clientUrl"].as_str(),
                node["adminUrl"].as_str()
            ),
            (Some(row[0]), Some(row[2]), Some(row[3]))
        );
    }
    let taken: u16 = rows[0][2]
        .split(':')
        .nth(2)
        .unwrap()
        .trim_end_matches("/tim")
        .parse()
        .unwrap();
    another_up_is_refused(&place, taken);
    up.signal("-INT");
    assert_eq!(up.await_end().code(), Some(0), "{}{}", up.output(), up.errors());
    assert!(pids(&status).into_iter().all(|pid| !is_alive(pid)));
    assert!(place.folder.path().join(".tim/chat/data/d0.db").exists());
}

fn every_printed_address_answers(block: &str) {
    let printed = |scheme: &str| -> Vec<&str> {
        let words = block.split_whitespace();
        words.filter(|word| word.starts_with(scheme)).collect()
    };
    assert!(
        printed("ws://").len() >= 3 && printed("http://").len() >= 3,
        "{block}"
    );
    for url in printed("http://") {
        assert!(
            get(url, path_of(url)).contains(" 200 "),
            "{url}: {}",
            get(url, path_of(url))
        );
    }
    for url in printed("ws://") {
        assert!(crate::common::upgrades(url, path_of(url)), "{url}");
    }
}

/// Checks that the output shows sizes and progress, and no warnings.
fn figures_are_told(place: &Place, progress: &str) {
    assert!(progress.contains("databases migrated (schema 17)"), "{progress}");
    let status = place.await_status("sizes and lags", |status| {
        let all = |list: &str, field: &str, wanted: fn(u64) -> bool| {
            let rows = status[list].as_array().unwrap();
            rows.iter().all(|row| row[field].as_u64().is_some_and(wanted))
        };
        all("partitions", "sizeBytes", |bytes| bytes > 10_000) && all("nodes", "lag", |lag| lag == 0)
    });
    assert!(status["partitions"][0].get("commitP99Milliseconds").is_some());
    let room = status["roomToLoseANode"].as_bool().unwrap();
    assert_eq!(status.get("noRoomBecause").is_none(), room, "{status:#}");
    let log = String::from_utf8_lossy(&place.run(&["logs", "--lines", "1000"]).stdout).into_owned();
    let warned = log
        .lines()
        .any(|line| line.contains("WARN") && line.contains("TIM-N121"));
    assert!(log.contains("TIM-N121") && !warned, "{log}");
}

/// On Linux, 127.0.0.2 reaches a listener on 0.0.0.0, but not one on 127.0.0.1.
#[cfg(target_os = "linux")]
#[test]
#[ignore = "starts processes"]
fn listen_options_open_only_their_own_port_and_only_for_one_run() {
    let place = place();
    for (option, name, expected) in [
        ("--listen=0.0.0.0", "client", [true, false]),
        ("--admin-listen=0.0.0.0", "admin", [false, true]),
    ] {
        let up = place.run(&[
            "up",
            "chat.yaml",
            "--detach",
            "--replicas=1",
            "--timeout=10m",
            option,
        ]);
        let block = String::from_utf8_lossy(&up.stdout);
        assert!(
            block.contains(&format!("other machines: {name} (unencrypted).")),
            "{up:?}"
        );
        assert_eq!(block.contains("/chat#code="), name == "client", "{block}");
        let row = block.lines().find(|line| line.starts_with("  chat-0")).unwrap();
        let is_open = |url: &str| {
            let address = url.split('/').nth(2).unwrap().replace("127.0.0.1", "127.0.0.2");
            std::net::TcpStream::connect(address).is_ok()
        };
        let open: Vec<bool> = row.split_whitespace().skip(2).map(is_open).collect();
        assert_eq!(open, expected, "{option}");
        assert!(place.run(&["down"]).status.success());
    }
}

fn another_up_is_refused(place: &Place, taken: u16) {
    let second = place.run(&["up", "chat.yaml"]);
    assert_eq!(second.status.code(), Some(5));
    assert!(String::from_utf8_lossy(&second.stderr).contains("TIM-L103"));
    let elsewhere = Place::with_example();
    let insisting = elsewhere.run(&["up", "chat.yaml", "--port", &taken.to_string()]);
    let said = String::from_utf8_lossy(&insisting.stderr).into_owned();
    assert_eq!(insisting.status.code(), Some(1), "{said}");
    assert!(said.contains("TIM-L102") && said.contains("(tim-node)"), "{said}");
}

#[test]
#[ignore = "starts processes"]
fn up_creates_manifest_and_restart_starts_each_node_once() {
    crate::common::ensure_node_program();
    let place = Place::empty();
    let up = place.run(&["up", "--detach", "--replicas", "2"]);
    let block = String::from_utf8_lossy(&up.stdout).into_owned();
    let progress = String::from_utf8_lossy(&up.stderr).into_owned();
    assert_eq!(up.status.code(), Some(0), "{progress}\n{}", place.logs());
    assert!(
        progress.starts_with("chat.yaml written") && place.file().exists(),
        "{progress}"
    );
    assert!(
        progress
            .trim_end()
            .lines()
            .last()
            .unwrap()
            .starts_with("Ready in"),
        "{progress}"
    );
    assert!(block.contains("Running in the background"), "{block}");
    place.await_healthy(2);
    assert_eq!(place.exit_code(&["down"]), 0);
    let log = place.folder.path().join(".tim/chat/logs/supervisor.log");
    let starts = || {
        let told = std::fs::read_to_string(&log).unwrap_or_default();
        told.lines().filter(|line| line.contains("node started")).count()
    };
    let before = starts();
    let second = place.run(&["up", "--detach", "--replicas", "2"]);
    let told = String::from_utf8_lossy(&second.stderr);
    assert_eq!(second.status.code(), Some(0), "{}", place.logs());
    // The message count is omitted if counting is slow.
    let kept = [
        "kept, 0 messages, --fresh starts over",
        "kept, --fresh starts over",
    ];
    assert!(kept.iter().any(|text| told.contains(text)), "{told}");
    let again = place.await_healthy(2);
    assert_eq!(
        place.exit_code(&["scale", "chat", "--replicas", "3", "--wait"]),
        0,
        "{}",
        place.logs()
    );
    assert_eq!(pids(&place.await_healthy(3))[..2], pids(&again)[..]);
    assert_eq!(starts(), before + 3, "nobody was started twice");
    let output = place.run(&["rebalance", "chat", "--output", "json"]);
    assert!(output.status.success(), "{output:?}");
    let spread: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(
        spread["state"] == "balanced" && spread["nodes"][2]["name"] == "chat-2",
        "{spread}"
    );
    assert_eq!(place.exit_code(&["down"]), 0);
}

/// Returns Bob's numbered lines. Those that he sent while the reader was reconnecting arrive as offline
/// messages.
fn bob_lines(output: &str) -> Vec<String> {
    output
        .lines()
        .map(|line| line.trim_end().trim_end_matches("(offline message)"))
        .filter_map(|line| Some(line[line.find("bob: line ")?..].trim_end().to_owned()))
        .collect()
}

#[test]
#[ignore = "starts processes"]
fn manifest_edit_overrides_commands_unless_invalid() {
    let place = place();
    place.edit("replicas: 3", "replicas: 1");
    let mut up = place.start(&["up", "chat.yaml"]);
    up.await_output("Ctrl-C stops");
    place.await_healthy(1);
    place.edit("replicas: 1", "replicas: 2");
    up.await_output("chat.yaml changed: replicas 1 → 2");
    place.await_healthy(2);
    let scaled = place.run(&["scale", "chat", "--replicas", "3", "--wait"]);
    assert_eq!(
        scaled.status.code(),
        Some(0),
        "{}\n{}",
        String::from_utf8_lossy(&scaled.stderr),
        place.logs()
    );
    up.await_output("changed by a command: replicas 2 → 3");
    let before = pids(&place.await_healthy(3));
    each_mistake_is_reported_once(&place, &up);
    assert_eq!(pids(&place.await_healthy(3)), before, "left as it was");
    place.edit("eplicas: 2", "replicas: 1");
    up.await_output("replicas 3 → 1");
    place.await_healthy(1);
    up.signal("-TERM");
    assert_eq!(up.await_end().code(), Some(0));
}

fn each_mistake_is_reported_once(place: &Place, up: &crate::common::Running) {
    let text = std::fs::read_to_string(place.file()).unwrap();
    let line = text
        .lines()
        .position(|line| line.contains("replicas: 2"))
        .unwrap()
        + 1;
    let mut before = "replicas";
    for field in ["replica", "replicsa", "eplicas"] {
        place.edit(&format!("{before}: 2"), &format!("{field}: 2"));
        up.await_output(&format!("TIM-C101 chat.yaml:{line}: spec.{field} is not a field"));
        before = field;
    }
    assert_eq!(up.output().matches("did you mean spec.replicas?").count(), 3);
}

#[test]
#[ignore = "starts processes"]
fn single_node_needs_no_databases_and_zero_replicas_keep_data() {
    let place = place();
    let minimal = "apiVersion: timcluster.io/v1alpha1\nkind: TimCluster\nmetadata:\n  name: chat\nspec:\n  replicas: 1\n";
    std::fs::write(place.file(), minimal).unwrap();
    let mut up = place.start(&["up", "chat.yaml"]);
    let block = up.await_output("Ctrl-C stops");
    assert!(!block.contains("tim split"), "{block}");
    let status = place.await_healthy(1);
    assert_eq!(status["partitions"].as_array().unwrap().len(), 1);
    let refused = place.run(&["scale", "chat", "--replicas", "2"]);
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("TIM-C107"),
        "{refused:?}"
    );
    place.edit("replicas: 1", "replicas: 2");
    up.await_output("TIM-C107");
    place.edit("replicas: 2", "replicas: 0");
    let paused = place.await_status("paused", |status| status["verdict"] == "PAUSED");
    assert_eq!(paused["nodes"].as_array().unwrap().len(), 0);
    place.edit("replicas: 0", "replicas: 1");
    place.await_healthy(1);
    up.signal("-INT");
    assert_eq!(up.await_end().code(), Some(0));
}

#[test]
#[ignore = "starts processes"]
fn startup_names_the_unreachable_database() {
    let place = place();
    place.set_dsn("d1", "postgres://tim:hidden-word@127.0.0.1:9/d1");
    let up = place.start(&["up", "chat.yaml", "--replicas", "1"]);
    await_that("told", || up.errors().contains("TIM-S103"));
    let status = place.await_status("told", |status| {
        status["code"]
            .as_str()
            .is_some_and(|code| code.starts_with("TIM-S1"))
    });
    assert_ne!(status["verdict"], "HEALTHY");
    up.signal("-INT");
    let everything = format!("{}{}{status}{}", up.output(), up.errors(), place.logs());
    assert!(
        !everything.contains("hidden-word"),
        "no password is shown anywhere"
    );
}

#[test]
#[ignore = "starts processes"]
fn a_dsn_with_an_unknown_scheme_is_refused_with_the_known_ones() {
    let place = place();
    place.set_dsn("d1", "postgre://127.0.0.1/d1");
    let mut up = place.start(&["up", "chat.yaml"]);
    // The message is wrapped, and its lines are printed one by one.
    up.await_output("TIM-S101");
    await_that("the database and the known schemes", || {
        let told = up.output().split_whitespace().collect::<Vec<_>>().join(" ");
        told.contains("databases[1] \"d1\"") && told.contains("Known: sqlite, postgres, mysql")
    });
    let status = place.await_status("the same code", |status| status["code"] == "TIM-S101");
    assert_eq!(status["verdict"], "UNAVAILABLE");
    let condition = status["conditions"].as_array().unwrap().iter().any(|condition| {
        condition["message"]
            .as_str()
            .is_some_and(|text| text.starts_with("TIM-S101"))
    });
    assert!(condition, "{status:#}");
    up.signal("-INT");
    assert_eq!(up.await_end().code(), Some(0));
}
