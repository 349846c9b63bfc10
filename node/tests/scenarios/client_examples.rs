//! Runs the documented example clients against three nodes, one of which is killed: acknowledged messages
//! arrive once and in order. The examples also accept large messages, and stop reconnecting after a refused
//! login.
//!
//! The tests are ignored by default, because the examples need Node, Python and Go.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests")]

use crate::support;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use support::TestCluster;
use support::administered::Administered;
use support::people::PRIVATE;
use support::raw::Raw;
use support::receiver::Receiver;
use tim_wire::Encoding;
use tim_wire::extension::event::PIECE;
use tim_wire::extension::message::{INCOMPLETE, REPLY_TO};
use tim_wire::structs::business;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

/// The timeout for one line of an example's output. It includes compiling the Go example.
const LINE_TIMEOUT: Duration = Duration::from_secs(240);
/// How many messages each example sends.
const MESSAGES: usize = 300;
/// The node is killed after this many messages.
const KILL_AT: usize = 100;
/// A bot that stalls beyond the default timeout would get its event again, and would answer twice.
const NO_REPEATED_EVENTS: &str = "[webhooks]\ntimeout_millis = 60000";

/// A running example. It has its own process group, because `go run` and `cargo run` start the binary as a
/// child.
struct Example {
    process: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Example {
    fn start(command: &mut Command, arguments: &[&str]) -> Self {
        let mut process = command
            .args(arguments)
            .stdout(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .unwrap_or_else(|error| panic!("{command:?} does not start: {error}"));
        let output = process.stdout.take().unwrap();
        Self {
            process,
            lines: BufReader::new(output).lines(),
        }
    }

    /// Returns the next line that starts with `beginning`, or `None` once the example has exited.
    async fn line(&mut self, beginning: &str) -> Option<String> {
        loop {
            let line = tokio::time::timeout(LINE_TIMEOUT, self.lines.next_line()).await;
            let line = line.unwrap_or_else(|_| panic!("no line that begins with {beginning:?}"));
            match line.unwrap() {
                Some(line) if line.starts_with(beginning) => return Some(line),
                Some(_) => {}
                None => return None,
            }
        }
    }
}

/// Runs all checks on one example.
async fn is_a_client(name: &str, command: impl Fn() -> Command) {
    Box::pin(loses_nothing(name, &command)).await;
    Box::pin(receives_a_large_message(name, &command)).await;
    Box::pin(stops_after_a_refused_login(name, &command)).await;
}

/// Sends a message of three times the default limit of many libraries. JSON makes it six times larger again.
async fn receives_a_large_message(name: &str, command: impl Fn() -> Command) {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let mut receiver = Example::start(&mut command(), &[&cluster.client_url(0), "bob", "secret"]);
    let online = receiver.line("online as ").await.unwrap();
    let bob = online.trim_start_matches("online as ");
    cluster.register(0, "carol").await;
    let mut carol = cluster.login(0, "carol").await;
    carol.add_friend(bob).await;
    carol.notice(5).await;
    let text = "\u{1}".repeat(3 << 20);
    carol.say(bob, &text).await;
    // A client that cannot receive it would reconnect and get it again, for ever.
    let next = receiver.line("").await.unwrap();
    assert!(next.starts_with("received "), "{name}: {next:.80}");
    assert!(next.ends_with(&text), "{name}: {} bytes", next.len());
}

/// Changes the password while the client is online, and then breaks its connection.
async fn stops_after_a_refused_login(name: &str, command: impl Fn() -> Command) {
    let mut it = Administered::start(1, "").await;
    let url = it.cluster.client_url(0);
    let mut example = Example::start(&mut command(), &[&url, "bob", "secret"]);
    let online = example.line("online as ").await.unwrap();
    let path = format!("/accounts/{}/password", online.trim_start_matches("online as "));
    let another = json!({"password": "another"});
    assert_eq!(it.api("PUT", &path, another).await.0, 204);
    it.cluster.kill(0);
    it.cluster.spawn(0);
    assert_eq!(
        example.line("").await,
        None,
        "{name} reconnects after a refused login"
    );
}

/// Runs two copies of the example on one node, and kills that node half-way.
async fn loses_nothing(name: &str, command: impl Fn() -> Command) {
    let mut cluster = TestCluster::start(3, &["d0", "d1"]).await;
    cluster.see_each_other(3).await;
    let urls: Vec<String> = (0..3).map(|index| cluster.client_url(index)).collect();
    let urls = urls.join(",");
    let mut receiver = Example::start(&mut command(), &[&urls, "bob", "secret"]);
    let online = receiver.line("online as ").await.unwrap();
    let bob = online.trim_start_matches("online as ").to_owned();
    let count = MESSAGES.to_string();
    let mut sender = Example::start(&mut command(), &[&urls, "alice", "secret", &bob, &count]);
    for number in 1..=MESSAGES {
        let stored = sender.line("stored ").await;
        let expected = format!("stored {number} as ");
        let stored = stored.unwrap_or_else(|| panic!("{name} ended before message {number} was stored"));
        assert!(
            stored.starts_with(&expected),
            "{name}: {stored:?}, not {expected:?}"
        );
        if number == KILL_AT {
            cluster.kill(0);
        }
    }
    assert_eq!(
        sender.line("done").await,
        Some(format!("done: {MESSAGES} stored")),
        "{name}"
    );
    for number in 1..=MESSAGES {
        let received = receiver.line("received ").await.unwrap();
        let expected = format!(": message {number}");
        assert!(
            received.ends_with(&expected),
            "{name}: {received:?}, not {expected:?}"
        );
    }
}

impl Drop for Example {
    fn drop(&mut self) {
        if let Some(group) = self.process.id() {
            let group = format!("-{group}");
            // This fails if the example has already exited.
            let _ = std::process::Command::new("kill")
                .args(["-9", "--", &group])
                .status();
        }
    }
}

fn examples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/clients")
}

#[test]
fn each_example_has_at_most_60_lines() {
    for file in [
        "javascript/client.mjs",
        "python/client.py",
        "go/main.go",
        "rust/client.rs",
        "../bot/bot.py",
    ] {
        let text = std::fs::read_to_string(examples().join(file)).unwrap();
        let lines = text.lines().count();
        let widest = text.lines().map(|line| line.chars().count()).max();
        assert!(lines <= 60, "{file} has {lines} lines");
        assert!(widest <= Some(130), "{file} has a line of {widest:?} characters");
    }
}

#[test]
fn documented_commands_run_from_one_directory() {
    let text = std::fs::read_to_string(examples().join("README.md")).unwrap();
    let (before, table) = text.split_once("|---|").unwrap();
    assert!(before.contains("\nexport URLS=ws://"), "the commands use $URLS");
    // After a `cd`, the next command would not find its file.
    assert!(!table.contains("`cd "), "{table}");
    let words = table.split([' ', '`']);
    let files: Vec<_> = words
        .filter(|word| word.ends_with(".mjs") || word.ends_with(".py"))
        .collect();
    assert_eq!(files.len(), 4, "{files:?}");
    for file in files {
        assert!(examples().join(file).exists(), "{file}");
    }
}

/// Returns a command for the binary that `variable` names, or else for `otherwise`.
fn program(variable: &str, otherwise: &str) -> Command {
    Command::new(std::env::var(variable).unwrap_or_else(|_| otherwise.to_owned()))
}

#[tokio::test]
#[ignore = "needs Node and its package ws; run by e2e/test-all.sh processes"]
async fn javascript() {
    is_a_client("javascript", || {
        let mut command = program("TIM_TEST_NODE", "node");
        command.arg(examples().join("javascript/client.mjs"));
        command
    })
    .await;
}

#[tokio::test]
#[ignore = "needs Python and its package websockets; run by e2e/test-all.sh processes"]
async fn python() {
    is_a_client("python", || {
        let mut command = program("TIM_TEST_PYTHON", "python3");
        command.arg(examples().join("python/client.py"));
        command
    })
    .await;
}

#[tokio::test]
#[ignore = "needs Go; run by e2e/test-all.sh processes"]
async fn go() {
    is_a_client("go", || {
        let mut command = program("TIM_TEST_GO", "go");
        command.args(["run", "."]).current_dir(examples().join("go"));
        command
    })
    .await;
}

#[tokio::test]
#[ignore = "needs the built example; run by e2e/test-all.sh processes"]
async fn rust() {
    is_a_client("rust", || {
        Command::new(Path::new(env!("CARGO_BIN_EXE_tim-node")).with_file_name("examples/client"))
    })
    .await;
}

/// Creates a bot with a webhook and runs a Python example as it. Returns the example, the bot's ID and the
/// webhook's port.
async fn start_bot(it: &Administered, file: &str, model_url: &str) -> (Example, String, u16) {
    let port = tim_test_support::free_port().unwrap();
    let body = json!({"name": "helper", "webhookUrl": format!("http://127.0.0.1:{port}/")});
    let (_, bot) = it.api("POST", "/bots", body).await;
    let field = |name: &str| bot[name].as_str().unwrap().to_owned();
    let mut command = program("TIM_TEST_PYTHON", "python3");
    command.arg(examples().join("../bot").join(file)).envs([
        (
            "BOT_API",
            format!("http://127.0.0.1:{}", it.cluster.nodes[0].admin_port),
        ),
        ("BOT_ACCOUNT", field("account")),
        ("BOT_TOKEN", field("token")),
        ("BOT_SECRET", field("webhookSecret")),
        ("BOT_PORT", port.to_string()),
        ("OPENAI_BASE_URL", model_url.to_owned()),
        ("OPENAI_MODEL", "mock".to_owned()),
        ("OPENAI_API_KEY", "key".to_owned()),
        ("PYTHONDONTWRITEBYTECODE", "1".to_owned()),
        ("no_proxy", "127.0.0.1".to_owned()),
    ]);
    let mut example = Example::start(&mut command, &[]);
    example.line("listening").await.unwrap();
    (example, field("account"), port)
}

/// Sends a message as an account, and returns its number.
async fn post(it: &Administered, from: &str, body: Value) -> i64 {
    let (status, sent) = it.api("POST", &format!("/accounts/{from}/messages"), body).await;
    assert_eq!(status, 201, "{sent}");
    sent["message"]["number"].as_i64().unwrap()
}

#[tokio::test]
#[ignore = "needs Python; run by e2e/test-all.sh processes"]
async fn python_bot_streams_its_answer_to_a_signed_webhook() {
    let it = Administered::start(1, NO_REPEATED_EVENTS).await;
    let (_example, bot, port) = start_bot(&it, "bot.py", "").await;
    let alice = it.register("alice").await;

    let message = json!({"from": alice, "to": bot, "mid": 1, "content": {"dataString": "unsigned"}});
    let body = json!({"events": [{"id": "1", "type": "message.sent", "message": message}]}).to_string();
    let now = tim_environment::clock::unix_time().as_secs().to_string();
    let headers = [("Tim-Timestamp", now.as_str()), ("Tim-Signature", "v1=00")];
    let unsigned = support::http::request_with(port, ("POST", "/"), &headers, body.as_bytes());
    assert_eq!(unsigned.await.unwrap().0, 401);

    let mut session = Raw::online(it.cluster.port(0), "alice", None, Encoding::Json).await;
    session.add_friend(&bot).await;
    session.notice(business::FRIEND).await;
    session.say(&bot, "你好 & one two three four five six").await;
    let question = session.message().await;
    let answer = session.message().await;
    let text = answer.data_string.unwrap();
    assert_eq!(text, "You said: 你好 & one two three four five six ");
    assert_eq!(
        answer.extend.unwrap()[REPLY_TO],
        question.mid.unwrap().to_string()
    );
    let piece = session.event(PIECE).await;
    assert_eq!((piece.message_id, piece.offset), (answer.id, Some(0)));
    assert!(text.starts_with(&piece.text.unwrap()));
}

const COMPLETION: &str = r#": keep-alive

data: {"choices": [{"delta": {"role": "assistant", "content": null}}]}

data: {"choices": [{"delta": {"content": "At "}}]}

data: {"choices": [{"delta": {"content": "noon."}}]}

data: {"choices": [], "usage": {}}

data: [DONE]

"#;

#[tokio::test]
#[ignore = "needs Python; run by e2e/test-all.sh processes"]
async fn python_assistant_answers_a_mention_with_context_and_ignores_bots() {
    let it = Administered::start(1, NO_REPEATED_EVENTS).await;
    let model = Receiver::start().await;
    model.says(COMPLETION.as_bytes());
    let url = format!("http://127.0.0.1:{}/v1", model.port);
    let (_example, bot, _) = start_bot(&it, "assistant.py", &url).await;
    let (_, other) = it.api("POST", "/bots", json!({"name": "other"})).await;
    let alice = it.register("alice").await;
    let other = other["account"].as_str().unwrap();
    let mut session = Raw::online(it.cluster.port(0), "alice", None, Encoding::Json).await;
    let room = session.new_room(PRIVATE, &[bot.as_str(), other]).await;
    let profile = format!("/accounts/{alice}/profile");
    it.api("PATCH", &profile, json!({"nickname": "Alice"})).await;
    post(&it, &bot, json!({"id": 1, "room": room, "text": "Hello"})).await;

    post(
        &it,
        &alice,
        json!({"id": 1, "room": room, "text": "Lunch is at noon"}),
    )
    .await;
    post(
        &it,
        other,
        json!({"id": 2, "room": room, "text": "Beep", "mentions": [bot]}),
    )
    .await;
    let question = post(
        &it,
        &alice,
        json!({"id": 3, "room": room, "text": "When?", "mentions": [bot]}),
    )
    .await;
    let answer = session.skip_to_text("At noon.").await;
    assert!(answer.is_from_bot());
    assert_eq!(answer.extend.unwrap()[REPLY_TO], question.to_string());

    let requests = model.requests("/v1/chat/completions");
    assert_eq!(requests.len(), 1);
    assert_eq!(requests[0].headers["authorization"], "Bearer key");
    let request: Value = serde_json::from_slice(&requests[0].body).unwrap();
    assert_eq!(
        json!([request["model"], request["stream"]]),
        json!(["mock", true])
    );
    assert_eq!(requests[0].headers["user-agent"], "timcluster-assistant");
    let turn = json!({"role": "user", "content": "Alice: Lunch is at noon\n\nAlice: When?"});
    assert_eq!(request["messages"].as_array().unwrap()[1..], [turn]);
}

#[tokio::test]
#[ignore = "needs Python; run by e2e/test-all.sh processes"]
async fn python_assistant_shows_and_logs_each_failure_of_the_model() {
    const HALF: &str = r#"data: {"choices": [{"delta": {"content": "Half"}}]}"#;
    const CUT: &str = r#"data: {"choices": [{"delta": {"content": "Cut"}, "finish_reason": "length"}]}"#;
    const SORRY: &str = "Sorry, I could not get an answer from the model. Please try again later.";
    let it = Administered::start(1, NO_REPEATED_EVENTS).await;
    let model = Receiver::start().await;
    let url = format!("http://127.0.0.1:{}/v1", model.port);
    let (mut example, bot, _) = start_bot(&it, "assistant.py", &url).await;
    it.register("alice").await;
    let mut session = Raw::online(it.cluster.port(0), "alice", None, Encoding::Json).await;
    session.add_friend(&bot).await;
    session.notice(business::FRIEND).await;
    for (status, body, shown, cause) in [
        (200, HALF, "Half", "without [DONE]"),
        (200, CUT, "Cut", "length"),
        (200, "data: [DONE]", SORRY, "empty"),
        (429, "quota used up", SORRY, "quota used up"),
    ] {
        model.answers(status);
        model.says(body.as_bytes());
        session.say(&bot, cause).await;
        let answer = session.skip_to_text(shown).await;
        assert_eq!(
            answer.extend.unwrap().contains_key(INCOMPLETE),
            shown != SORRY,
            "{body}"
        );
        let line = example.line("the ").await.unwrap();
        assert!(line.contains(cause), "{line}");
    }
    assert!(session.event(PIECE).await.text.unwrap().starts_with(' '));
}
