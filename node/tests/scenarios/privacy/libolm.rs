//! The Rust client against `e2e/interop/olm_client.py`, which implements the protocol page on libolm.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "tests stop at the first failure"
)]

use crate::support::people::{PRIVATE, People};
use crate::support::raw::DOMAIN;
use crate::support::{TestCluster, WAIT_TIMEOUT};
use serde_json::{Value, json};
use std::process::Stdio;
use tim_client::encryption::{Content, DeviceStore, Encryption, Protection, RecoveryKey};
use tim_client::messenger::{Chat, MessengerOptions};
use tim_client::{Credentials, Events, Options};
use tim_wire::structs::business;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../e2e/interop/olm_client.py");

struct Python {
    process: Child,
    results: Lines<BufReader<ChildStdout>>,
}

impl Python {
    fn start(cluster: &TestCluster, name: &str) -> Self {
        let python = std::env::var("TIM_TEST_PYTHON").unwrap_or_else(|_| "/usr/bin/python3".to_owned());
        let mut process = Command::new(python)
            .args([SCRIPT, &cluster.client_url(0), name, "secret", DOMAIN])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let results = BufReader::new(process.stdout.take().unwrap()).lines();
        Self { process, results }
    }

    async fn call(&mut self, call: Value) -> Value {
        let input = self.process.stdin.as_mut().unwrap();
        input.write_all(format!("{call}\n").as_bytes()).await.unwrap();
        let line = tokio::time::timeout(WAIT_TIMEOUT, self.results.next_line()).await;
        let line = line.unwrap().unwrap().expect("a result; see the traceback");
        serde_json::from_str(&line).unwrap()
    }
}

async fn connect(cluster: &TestCluster, name: &str) -> (Encryption, Events) {
    let url = cluster.client_url(0).parse().unwrap();
    let mut options = Options::new(url, Credentials::password(name, "secret", DOMAIN));
    options.limits.request_timeout = WAIT_TIMEOUT;
    let connect = Encryption::connect(options, MessengerOptions::default(), DeviceStore::in_memory());
    Box::pin(connect).await.unwrap()
}

/// Returns the history in the form of the Python client, without files.
async fn history(encryption: &Encryption, chat: &Chat) -> Value {
    let page = Box::pin(encryption.history_page(chat, None, 50)).await.unwrap();
    let items = page.messages.into_iter().rev().map(|item| {
        let protection = Protection::of(&item.message);
        assert!(protection.is_decrypted(), "{protection:?}");
        let mut shown = json!({"text": item.message.data_string});
        if let Some(reactions) = item.reactions {
            shown["reactions"] = reactions.into_iter().map(|reaction| reaction.text).collect();
        }
        shown
    });
    items.collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs python3-olm, python3-nacl and python3-websockets; run by e2e/test-all.sh processes"]
async fn libolm_client_interoperates_with_the_rust_client() {
    let mut cluster = TestCluster::prepare(1, &["d0"]).steady().with_attachments("");
    cluster.extra += "[sessions]\nper_account_max = 10\nper_device_class_max = 10\n";
    cluster.run_all().await;
    let (alice, bob) = cluster.friends("alice", "bob").await;
    let mut people = People::online_at(cluster, &[]).await;
    for (name, id) in [("alice", alice), ("bob", bob)] {
        people.ids.insert(name, id);
        people.log_in(name).await;
    }
    let (alice, mut events) = connect(&people.cluster, "alice").await;
    let mut bob = Python::start(&people.cluster, "bob");
    let alice_key = RecoveryKey::generate();
    alice.device().await.create(&alice_key, "laptop").await.unwrap();
    let bob_key = bob.call(json!(["create"])).await;
    let bob_key: RecoveryKey = bob_key.as_str().unwrap().parse().unwrap();

    let expected = Box::pin(talk_directly(&people, (&alice, &mut events), &mut bob)).await;

    // Each implementation joins the other's identity, and reads history with its reader.
    let (bob_in_rust, _events) = connect(&people.cluster, "bob").await;
    bob_in_rust
        .device()
        .await
        .add_device(&bob_key, "laptop")
        .await
        .unwrap();
    assert_eq!(
        history(&bob_in_rust, &Chat::Peer(people.id("alice"))).await,
        expected
    );
    let mut alice_in_python = Python::start(&people.cluster, "alice");
    let fingerprint = alice_in_python
        .call(json!(["add_device", alice_key.to_string()]))
        .await;
    assert_eq!(fingerprint, alice_key.fingerprint());
    assert_eq!(
        alice_in_python
            .call(json!(["history", {"peer": people.id("bob")}]))
            .await,
        expected
    );
    alice
        .device()
        .await
        .remove_device(&alice_key, "libolm")
        .await
        .unwrap();
    Box::pin(talk_in_rooms(&mut people, &alice, &mut bob)).await;
}

/// Returns the history that both sides have read.
async fn talk_directly(
    people: &People,
    (alice, events): (&Encryption, &mut Events),
    bob: &mut Python,
) -> Value {
    let with_bob = Chat::Peer(people.id("bob"));
    let with_alice = json!({"peer": people.id("alice")});
    bob.call(json!(["encrypt", with_alice])).await;
    let first = bob
        .call(json!(["send", with_alice, {"text": "from libolm ☂"}]))
        .await;
    let is_live = |message: &tim_wire::TimMessage| message.data_string.as_deref() == Some("from libolm ☂");
    while let Some(event) = tokio::time::timeout(WAIT_TIMEOUT, events.next()).await.unwrap() {
        if event.messages().iter().any(is_live) {
            break;
        }
    }
    alice
        .react(&with_bob, first.as_i64().unwrap(), "👍")
        .await
        .unwrap();
    let second = alice
        .send(&with_bob, Content::text("draft"))
        .await
        .unwrap()
        .sent
        .mid
        .unwrap();
    let original = alice.fetch_message(&with_bob, second).await.unwrap().unwrap();
    alice
        .edit(&with_bob, &original.message, "from vodozemac ☀")
        .await
        .unwrap();
    bob.call(json!(["send", with_alice, {"kind": "edit", "target": first, "text": "edited"}]))
        .await;
    bob.call(json!(["send", with_alice, {"kind": "reaction", "target": second, "text": "+1"}]))
        .await;
    let expected =
        json!([{"text": "edited", "reactions": ["👍"]}, {"text": "from vodozemac ☀", "reactions": ["+1"]}]);
    assert_eq!(history(alice, &with_bob).await, expected);
    assert_eq!(bob.call(json!(["history", with_alice])).await, expected);
    expected
}

/// Each implementation founds a room, and the other verifies its member list.
async fn talk_in_rooms(people: &mut People, alice: &Encryption, bob: &mut Python) {
    for (founder, member) in [("alice", "bob"), ("bob", "alice")] {
        let room = people.room(founder, PRIVATE).await;
        let chat = Chat::Room(room.clone());
        let in_room = json!({"room": room});
        if founder == "alice" {
            alice.enable(&chat).await.unwrap();
            alice
                .device()
                .await
                .admit(&room, &[people.id(member)])
                .await
                .unwrap();
        } else {
            bob.call(json!(["encrypt", in_room])).await;
            bob.call(json!(["admit", room, [people.id(member)]])).await;
        }
        people
            .done(founder, business::PULL_ROOM, &room, Some(member))
            .await;
        bob.call(json!(["send", in_room, {"text": "question"}])).await;
        // Exactly one chunk, so that the last one is empty.
        let content = "x".repeat(65_536);
        let upload = alice.upload(&chat, "notes.txt", "text/plain", 65_536, content.as_bytes());
        let file = Box::pin(upload).await.unwrap();
        alice.send_attachment(&chat, &file, "answer").await.unwrap();
        let mut expected = json!([{"text": "question"}, {"text": "answer"}]);
        assert_eq!(history(alice, &chat).await, expected);
        expected[1]["file"] = content.into();
        assert_eq!(bob.call(json!(["history", in_room])).await, expected);
    }
}
