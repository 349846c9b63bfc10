//! A node and the app layer on each release's archive `apps`. `e2e/fixtures/generator/apps.py` has the
//! scenario.

use crate::support::administered::Administered;
use crate::support::raw::{Raw, auth};
use crate::support::{CLUSTER, TestCluster, eventually, http, sqlite};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;
use tim_app::{Config, ConversationId, Event, Item, ItemState, Messenger, Options, Protection, Timeline};
use tim_client::Credentials;
use tim_test_support::fixture;
use tim_wire::{Encoding, TimAuth};

const CONFIG: &str = "[accounts]\nids = \"keyed\"\nregistration = \"invitation\"\n\
    [limits]\nstored_bytes_per_account_max = 268435456\n[tenants]\nenabled = true";
/// One day after the scenario, when its invitation code is still valid.
const UNIX_SECONDS: i64 = 1_767_398_400;

pub(super) type Facts = HashMap<String, String>;

fn prepare(release: &Path) -> (TestCluster, Facts) {
    prepare_archive(release, "apps", &["d0"])
}

/// Returns a cluster with an archive's data, without starting it.
pub(super) fn prepare_archive(release: &Path, archive: &str, databases: &[&str]) -> (TestCluster, Facts) {
    prepare_cluster(release, (archive, "chat"), databases)
}

/// As [`prepare_archive`], for one of an archive's clusters.
pub(super) fn prepare_cluster(
    release: &Path,
    (archive, source): (&str, &str),
    databases: &[&str],
) -> (TestCluster, Facts) {
    let cluster = TestCluster::prepare(1, databases).with_attachments("");
    let root = cluster.directory.path();
    let facts = fixture::extract(release, archive, root).unwrap();
    for name in ["data", "attachments", "keys/storage.key"] {
        let stored = root.join(".tim").join(source).join(name);
        std::fs::rename(&stored, root.join(stored.file_name().unwrap())).unwrap();
    }
    // The harness has its own cluster ID and node volume.
    let rebind = format!("UPDATE tim_binding SET cluster = '{CLUSTER}'; DELETE FROM tim_bootstrap");
    for name in databases {
        sqlite::query(&root.join(format!("data/{name}.db")), &rebind);
    }
    let step = UNIX_SECONDS - UNIX_EPOCH.elapsed().unwrap().as_secs() as i64;
    cluster.nodes[0].clock_step.store(step, Ordering::Relaxed);
    (cluster, facts)
}

#[tim_macros::scenario]
async fn released_import_bots_codes_and_rewind_epoch_are_kept() {
    for release in fixture::releases_with("apps").unwrap() {
        let (cluster, facts) = prepare(&release);
        let it = Box::pin(Administered::start_on(cluster, CONFIG)).await;
        Box::pin(check_imported_data(&it, &facts)).await;
        check_repeated_import(&it).await;
        check_finished_import(&it).await;
        check_bots(&it, &facts).await;

        let server = it.cluster.client_url(0).parse().unwrap();
        for (name, is_admitted) in [("last", true), ("surplus", false)] {
            let login = Credentials::password(name, "secret", "");
            let code = &facts["invitation_code"];
            let result = Box::pin(tim_client::register_with_code(
                &server,
                &login,
                code,
                Encoding::Thrift,
            ))
            .await;
            assert_eq!(result.is_ok(), is_admitted, "{result:?}");
        }
        let status = it.cluster.status(0).await;
        assert_eq!(status["rewind"]["epoch"].to_string(), facts["rewind_epoch"]);
    }
}

async fn check_imported_data(it: &Administered, facts: &Facts) {
    let login = TimAuth {
        domain: Some("example.org".to_owned()),
        ..auth("alice", "fixture-password")
    };
    let mut alice = Raw::logged_in(it.cluster.port(0), &login).await;
    assert_eq!(alice.offline_texts().await, ["unread"]);
    alice.close().await;
    let (_, file) = it.api("GET", &facts["imported_file"], Value::Null).await;
    let download = http::get(it.cluster.port(0), file["path"].as_str().unwrap()).await;
    assert_eq!(download.unwrap(), (200, "move the chat".to_owned()));
}

/// The import recognises what the release has imported, and still follows its source.
async fn check_repeated_import(it: &Administered) {
    let records = std::fs::read_to_string(it.cluster.directory.path().join("import.jsonl")).unwrap();
    let changed = records
        .replace("Bob", "Robert")
        .replace("Planning", "Plans")
        .replace("manager", "member");
    let (_, result) = it
        .cluster
        .admin_send(0, &it.admin, ("POST", "/import"), changed.as_bytes())
        .await;
    let expected = records.lines().zip(changed.lines()).map(|(old, new)| {
        if old != new {
            "updated"
        } else if old.contains("header") {
            "ignored"
        } else if old.contains("passwordHash") {
            // Alice has logged in.
            "kept"
        } else {
            "unchanged"
        }
    });
    assert_eq!(result["outcomes"], json!(Vec::from_iter(expected)), "{result}");
}

/// The release has stored only the beginning of this source. An import keeps no other state than its rows.
async fn check_finished_import(it: &Administered) {
    let records = std::fs::read_to_string(it.cluster.directory.path().join("import.jsonl")).unwrap();
    let stored = records.lines().find(|line| line.contains("replyTo")).unwrap();
    let mut source = format!("{stored}\n");
    for (id, sent_at) in [
        (5, "2025-01-02T00:00:00Z"),
        (4, "2025-01-01T00:00:00Z"),
        (0, "2020-01-01T00:00:00Z"),
    ] {
        let mut record: Value = serde_json::from_str(stored).unwrap();
        record["id"] = json!(id);
        record["sentAt"] = json!(sent_at);
        source += &format!("{record}\n");
    }
    for (path, expected) in [
        ("/import", ["unchanged", "created", "created", "refused"]),
        (
            "/import?late=append",
            ["unchanged", "unchanged", "unchanged", "created"],
        ),
        ("/import?mode=compare", ["unchanged"; 4]),
    ] {
        let (_, result) = it
            .cluster
            .admin_send(0, &it.admin, ("POST", path), source.as_bytes())
            .await;
        assert_eq!(result["outcomes"], json!(expected), "{result}");
    }
}

async fn check_bots(it: &Administered, facts: &Facts) {
    let path = format!("/accounts/{}/history/{}", facts["bot"], facts["bob"]);
    let (_, history) = it.call(0, &facts["bot_token"], ("GET", &path), Value::Null).await;
    let message = &history["messages"][0];
    assert!(
        message["text"] == "from a bot" && message["bot"] == true,
        "{history}"
    );
    // This fails if the stored webhooks are unreadable.
    let path = format!("/accounts/{}/webhook", facts["idle_bot"]);
    assert_eq!(it.api("DELETE", &path, Value::Null).await.0, 204);
}

fn config(cluster: &TestCluster, name: &str) -> Config {
    let store = cluster.directory.path().join(format!("{name}.db"));
    Config::new(&cluster.client_url(0), store.to_str().unwrap(), vec![7; 32])
}

/// Opens a store, with the timelines of the plain room and of the encrypted conversation with `peer`.
async fn open(
    cluster: &TestCluster,
    facts: &Facts,
    [name, peer]: [&str; 2],
) -> (Arc<Messenger>, [Arc<Timeline>; 2]) {
    let messenger = Messenger::open(config(cluster, name)).await.unwrap();
    messenger.suspend().await;
    let room = facts["garden"].clone();
    let account = facts[peer].clone();
    let room = messenger.timeline(ConversationId::Room { room }).await.unwrap();
    let direct = messenger
        .timeline(ConversationId::Direct { account })
        .await
        .unwrap();
    (messenger, [room, direct])
}

/// Lists the texts with their reactions. Unsent messages are in brackets.
fn outline(items: &[Item]) -> String {
    let shown = items.iter().filter_map(|item| {
        let reactions = item.reactions.iter().map(|reaction| reaction.text.as_str());
        let text = item.text.clone()? + &String::from_iter(reactions);
        Some(if item.state == ItemState::Sent {
            text
        } else {
            format!("[{text}]")
        })
    });
    Vec::from_iter(shown).join(" ")
}

#[tim_macros::scenario]
async fn released_local_store_opens_offline_and_sends_its_outbox_once() {
    for release in fixture::releases_with("apps").unwrap() {
        let (mut cluster, facts) = prepare(&release);
        let (rita, hers) = Box::pin(open(&cluster, &facts, ["rita", "sam"])).await;
        let (sam, his) = Box::pin(open(&cluster, &facts, ["sam", "rita"])).await;
        let list = rita.conversations().snapshot().await.unwrap();
        let entries = list
            .iter()
            .map(|entry| (&*entry.title, &*entry.draft, entry.unsent));
        assert_eq!(
            Vec::from_iter(entries),
            [("Sam", "draft", 4), ("Garden", "draft", 5)]
        );
        // The server has the unconfirmed message, but its echo was lost.
        let expected = [
            "edited question👍 [unconfirmed] [queued]",
            "edited question👍 [queued]",
        ];
        for (timeline, expected) in hers.iter().zip(expected) {
            assert_eq!(outline(&timeline.snapshot().await.unwrap().items), expected);
        }

        CONFIG.clone_into(&mut cluster.extra);
        cluster.run_all().await;
        rita.resume().await;
        sam.resume().await;
        for (timeline, expected) in hers.iter().zip(expected).chain(his.iter().zip(expected)) {
            let expected = expected.replace(['[', ']'], "");
            eventually(&expected, async || {
                outline(&timeline.snapshot().await.unwrap().items) == expected
            })
            .await;
        }
        let mut items = his[1].snapshot().await.unwrap().items;
        let reply = items.pop().unwrap();
        let question = items.pop().unwrap();
        assert_eq!(
            (reply.reply_to, reply.protection),
            (question.mid, Protection::Unverified)
        );
        rita.close().await;
        sam.close().await;
    }
}

async fn download(cluster: &TestCluster, timeline: &Timeline, mid: Option<i64>) -> String {
    let file = cluster
        .directory
        .path()
        .join(format!("download-{}", mid.unwrap()));
    timeline
        .download(mid.unwrap(), file.display().to_string())
        .await
        .unwrap();
    std::fs::read_to_string(file).unwrap()
}

#[tim_macros::scenario]
async fn released_local_store_keeps_its_events_caches_and_queued_file() {
    // Version 2 of the store came with feature level 4.
    for release in fixture::releases_from_with(4, "apps").unwrap() {
        let (mut cluster, facts) = prepare(&release);
        let mut options = Options::default();
        options.durable_events = true;
        let vera = Messenger::open_with(config(&cluster, "vera"), options)
            .await
            .unwrap();
        vera.suspend().await;
        let Event::Message { conversation, item } = vera.next_stored_event().await.unwrap().event else {
            panic!("the first unacknowledged event is not a message");
        };
        let hers = vera.timeline(conversation.clone()).await.unwrap();
        assert_eq!(
            outline(&hers.snapshot().await.unwrap().items),
            "handled cached [queued]"
        );
        assert_eq!(download(&cluster, &hers, item.mid).await, "cached");
        assert_eq!(hers.draft_reply_to().await.unwrap(), item.mid);
        let found = vera.search("cached".to_owned(), None, 9, 0).await.unwrap();
        assert_eq!(
            Vec::from_iter(found.iter().map(|found| found.item.mid)),
            [item.mid]
        );
        let room = &facts["studio"];
        let walt_id = &facts["walt"];
        assert_eq!(vera.room(room.clone()).await.unwrap().unwrap().topic, "Studio");
        assert!(vera.members(room.clone()).await.unwrap().contains(walt_id));
        assert_eq!(
            vera.profiles(vec![walt_id.clone()]).await.unwrap()[0].name,
            "Walt"
        );

        CONFIG.clone_into(&mut cluster.extra);
        cluster.run_all().await;
        vera.resume().await;
        let walt = Messenger::open(config(&cluster, "walt")).await.unwrap();
        let his = walt.timeline(conversation).await.unwrap();
        eventually("the queued file arrives", async || {
            outline(&his.snapshot().await.unwrap().items) == "handled cached queued"
        })
        .await;
        let sent = his.snapshot().await.unwrap().items.pop().unwrap();
        assert_eq!(download(&cluster, &his, sent.mid).await, "queued");
        assert_eq!((sent.udtype, sent.data), (Some(7), Some(vec![1, 2])));
        vera.close().await;
        walt.close().await;
    }
}
