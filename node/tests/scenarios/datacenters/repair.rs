//! Joining a filled cluster, and refilling a restored one.

use crate::support::database::Kind;
use crate::support::datacenters::{Backup, Deployment, EAST, NORTH, WEST};
use crate::support::load::Pair;
use crate::support::person::{self, DIRECT_HISTORY, ROOM_HISTORY};
use crate::support::raw::{Raw, auth};
use crate::support::{CLUSTER, TestCluster, eventually, http};
use std::path::Path;
use std::process::Command as Process;
use std::time::Duration;
use tim_core::placement::{self, SLOT_COUNT};
use tim_wire::structs::business;
use tim_wire::{TimAuth, TimMessage};

/// Texts with their `mid`s.
type Texts = Vec<(i64, String)>;

fn texts(messages: Vec<TimMessage>) -> Texts {
    let chat = messages.into_iter().filter(|message| message.bn_type.is_none());
    let mut texts: Texts = chat
        .filter_map(|message| message.mid.zip(message.data_string))
        .collect();
    texts.sort();
    texts
}

async fn history(session: &mut Raw, kind: i32, with: &str) -> Texts {
    let mut all = Texts::new();
    loop {
        let request = person::history(kind, with, all.first().map_or(0, |(mid, _)| *mid), 200);
        let known = all.len();
        all.extend(texts(session.pull(&request).await));
        all.sort();
        all.dedup();
        if all.len() == known {
            return all;
        }
    }
}

/// Sends a text and returns it with the `mid` of its echo.
async fn send(session: &mut Raw, to: &str, text: &str) -> (i64, String) {
    session.say(to, text).await;
    (session.skip_to_text(text).await.mid.unwrap(), text.to_owned())
}

/// Makes two registered accounts friends. Each is given as its name and ID.
async fn befriend(cluster: &TestCluster, one: (&str, &str), other: (&str, &str)) {
    let mut first = cluster.login(0, one.0).await;
    let mut second = cluster.login(0, other.0).await;
    person::befriend((&mut first, one.1), (&mut second, other.1)).await;
    first.close().await;
    second.close().await;
}

/// The databases that the first release wrote; see `e2e/fixtures`.
struct Released(tempfile::TempDir);

impl Released {
    fn unpack() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("../e2e/fixtures/bf082fe/sqlite.tar.gz");
        let tar = Process::new("tar")
            .arg("xzf")
            .arg(archive)
            .current_dir(&directory)
            .status();
        assert!(tar.unwrap().success());
        Self(directory)
    }

    fn fact(&self, name: &str) -> String {
        let facts = std::fs::read_to_string(self.0.path().join("facts.txt")).unwrap();
        let value = facts.lines().find_map(|line| line.strip_prefix(name));
        value.unwrap().trim().to_owned()
    }

    /// Returns an empty cluster with the fixture's storage key.
    fn cluster(&self, databases: &[&str]) -> TestCluster {
        let cluster = TestCluster::prepare(1, databases).steady();
        let key = self.0.path().join(".tim/chat/keys/storage.key");
        std::fs::copy(key, cluster.directory.path().join("storage.key")).unwrap();
        cluster
    }

    fn filled_cluster(&self) -> TestCluster {
        let cluster = self.cluster(&["d0", "d1"]);
        // The harness has its own cluster ID and node volume.
        let rebind = format!(
            "import sqlite3, sys; c = sqlite3.connect(sys.argv[1]); \
             c.execute(\"UPDATE tim_binding SET cluster = '{CLUSTER}'\"); \
             c.execute(\"DELETE FROM tim_bootstrap\"); c.commit(); c.close()"
        );
        for file in ["data/d0.db", "data/d1.db"] {
            let copy = cluster.directory.path().join(file);
            std::fs::copy(self.0.path().join(".tim/chat").join(file), &copy).unwrap();
            assert!(
                Process::new("python3")
                    .args(["-c", &rebind])
                    .arg(copy)
                    .status()
                    .unwrap()
                    .success()
            );
        }
        cluster
    }

    fn auth(name: &str) -> TimAuth {
        TimAuth {
            domain: Some("example.org".to_owned()),
            ..auth(name, "fixture-password")
        }
    }

    async fn histories(&self, cluster: &TestCluster) -> Vec<Texts> {
        let mut histories = Vec::new();
        for (name, kind, with) in [
            ("alice", DIRECT_HISTORY, "bob"),
            ("alice", ROOM_HISTORY, "room"),
            ("carol", DIRECT_HISTORY, "dave"),
        ] {
            let mut session = cluster.try_login(0, &Self::auth(name)).await.unwrap();
            histories.push(history(&mut session, kind, &self.fact(with)).await);
            session.close().await;
        }
        histories
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn released_cluster_gains_a_data_center_under_load() {
    let released = Released::unpack();
    let mut east = released.filled_cluster();
    east.run_all().await;
    let before = released.histories(&east).await;
    assert!(before.iter().all(|history| !history.is_empty()), "{before:?}");
    // More entries than fit in one page, from before and after replication begins.
    let pair = Pair::begin(&east, 0, Duration::ZERO).await;
    pair.more(1_100).await;
    let old = (pair.accounts.1.clone(), pair.check().await);

    let mut deployment = Deployment::default();
    deployment.adopt(east);
    deployment.adopt(released.cluster(&["d0", "d1", "d2"]));
    deployment.restart(EAST).await;
    let pair = Pair::begin(&deployment[EAST], 1, Duration::from_millis(5)).await;
    deployment.delay(EAST, WEST, Duration::from_millis(30));
    deployment.spawn(WEST);
    let is_copying = async || {
        deployment[WEST]
            .log(0)
            .contains("copying conversations from east")
    };
    eventually("the copy reaches the conversations", is_copying).await;
    deployment.restart(WEST).await;
    pair.more(20).await;
    let new = (pair.accounts.1.clone(), pair.check().await);

    let west = &deployment[WEST];
    assert_eq!(released.histories(west).await, before);
    for (sender, (receiver, count)) in [("sender0", old), ("sender1", new)] {
        let sent = history(
            &mut deployment[EAST].login(0, sender).await,
            DIRECT_HISTORY,
            &receiver,
        )
        .await;
        assert_eq!(sent.len(), count);
        let mut session = west.login(0, sender).await;
        eventually(sender, async || {
            history(&mut session, DIRECT_HISTORY, &receiver).await == sent
        })
        .await;
    }
    let mut bob = west.try_login(0, &Released::auth("bob")).await.unwrap();
    let missed = texts(bob.offline().await);
    let missed_texts: Vec<&str> = missed.iter().map(|(_, text)| text.as_str()).collect();
    assert_eq!(missed_texts, ["maintenance tonight", "undelivered"]);
    assert_eq!(missed.last(), before[0].last());
    assert!(
        west.try_login(0, &Released::auth("mallory")).await.is_err(),
        "blocked"
    );
    assert!(
        west.try_login(0, &Released::auth("erin")).await.is_err(),
        "deleted"
    );

    let reply = send(&mut bob, &released.fact("alice"), "from the west").await;
    let arrived = async || released.histories(&deployment[EAST]).await[0].last() == Some(&reply);
    eventually("an old conversation continues", arrived).await;
}

/// Whether a data centre has everything that [`backup_is_restored`] wrote after the backup.
async fn is_refilled(cluster: &TestCluster, chats: &[(String, Texts)]) -> bool {
    let mut alice = cluster.login(0, "alice").await;
    let mut holds = alice.list(business::ROSTER, "").await.len() == chats.len();
    for (with, sent) in chats {
        holds = holds && history(&mut alice, DIRECT_HISTORY, with).await == *sent;
    }
    alice.close().await;
    holds
        && cluster.try_login(0, &auth("carol", "secret")).await.is_ok()
        && cluster.try_login(0, &auth("bob", "changed")).await.is_ok()
        && cluster.try_login(0, &auth("bob", "secret")).await.is_err()
}

async fn backup_is_restored(engine: Option<Kind>) {
    let mut deployment = Deployment::prepare(&[1, 1, 1]);
    if let Some(kind) = engine {
        deployment.on_engine(WEST, kind);
    }
    deployment.run_all().await;
    let (alice, bob) = deployment[EAST].friends("alice", "bob").await;
    let mut with_bob = vec![send(&mut deployment[EAST].login(0, "alice").await, &bob, "before").await];
    eventually("west has the chat", async || {
        let Ok(mut alice) = deployment[WEST].try_login(0, &auth("alice", "secret")).await else {
            return false;
        };
        history(&mut alice, DIRECT_HISTORY, &bob).await == with_bob
            && deployment[WEST]
                .try_login(0, &auth("bob", "secret"))
                .await
                .is_ok()
    })
    .await;
    let backup = deployment.backup(WEST);

    for (site, text) in [(EAST, "a foreign event"), (WEST, "an own event")] {
        with_bob.push(send(&mut deployment[site].login(0, "alice").await, &bob, text).await);
    }
    let carol = deployment[WEST].register(0, "carol").await;
    befriend(&deployment[WEST], ("alice", &alice), ("carol", &carol)).await;
    let with_carol = vec![send(&mut deployment[WEST].login(0, "alice").await, &carol, "new").await];
    deployment[WEST]
        .login(0, "bob")
        .await
        .change_password("secret", "changed")
        .await;
    with_bob.sort();
    let chats = [(bob, with_bob), (carol, with_carol)];
    for site in [EAST, WEST] {
        eventually("replicated", async || {
            is_refilled(&deployment[site], &chats).await
        })
        .await;
    }
    deployment.in_sync().await;
    deployment.kill(NORTH);

    // Without `resync` it serves the old data at once, and is refilled in the background.
    deployment.isolate(WEST);
    deployment.restore(WEST, &backup);
    deployment.run(WEST).await;
    assert!(!is_refilled(&deployment[WEST], &chats).await);
    // It notices the rewind, and replays the new password, only if it had saved a later high-water mark.
    let has_noticed = !deployment[WEST].status(0).await["rewind"].is_null();
    let password = if has_noticed { "changed" } else { "secret" };
    let login = deployment[WEST].try_login(0, &auth("bob", password)).await;
    assert_eq!(login.err(), None, "{password}");
    deployment.reconnect(WEST);
    eventually("refilled", async || is_refilled(&deployment[WEST], &chats).await).await;
    deployment.in_sync().await;

    // With `resync` it waits for one peer, but not for the one that is down.
    deployment.isolate(WEST);
    deployment.restore(WEST, &backup);
    deployment.raise_resync(WEST);
    deployment.spawn(WEST);
    let west = &deployment[WEST];
    west.until_text(0, "/status", "Syncing").await;
    deployment.until_peer(WEST, EAST, "Unreachable").await;
    assert_eq!(
        http::get(west.nodes[0].admin_port, "/readyz").await.unwrap().0,
        503
    );
    // The delay makes a data centre that is ready too early miss the changes.
    deployment.delay(EAST, WEST, Duration::from_millis(100));
    deployment.ready(WEST).await;
    assert!(west.try_login(0, &auth("bob", "secret")).await.is_err());
    assert!(is_refilled(west, &chats).await);
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn sweep_returns_cursors_to_a_restored_data_center() {
    let mut deployment = Deployment::start(&[1, 1]).await;
    let (alice, bob) = deployment[EAST].friends("alice", "bob").await;
    deployment.in_sync().await;
    let backup = deployment.backup(WEST);
    // The accounts of a cursor are found as the sender and as the recipient of the newest event.
    send(&mut deployment[EAST].login(0, "bob").await, &alice, "question").await;
    send(&mut deployment[EAST].login(0, "alice").await, &bob, "answer").await;
    for name in ["alice", "bob"] {
        deployment[EAST].nothing_waits(name).await;
    }
    deployment[EAST].advance(Duration::from_secs(3)).await;
    deployment.in_sync().await;

    deployment.restore(WEST, &backup);
    deployment.run(WEST).await;
    deployment[WEST].advance(Duration::from_secs(20)).await;
    for (name, peer) in [("alice", &bob), ("bob", &alice)] {
        let mut session = deployment[WEST].login(0, name).await;
        assert_eq!(texts(session.offline().await), [], "{name}");
        assert_eq!(history(&mut session, DIRECT_HISTORY, peer).await.len(), 2);
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn restored_sqlite_is_refilled() {
    backup_is_restored(None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_restored_postgres_is_refilled() {
    backup_is_restored(Some(Kind::Postgres)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_restored_mariadb_is_refilled() {
    backup_is_restored(Some(Kind::MariaDb)).await;
}

#[tim_macros::scenario]
async fn list_is_refilled_when_only_its_database_loses_commits() {
    let mut deployment = Deployment::prepare(&[1]);
    deployment.adopt(TestCluster::prepare(1, &["d0", "d1"]).steady());
    deployment.run_all().await;
    let database_of = |id: &[u8]| {
        if placement::slot(id).0 < SLOT_COUNT / 2 {
            "d0"
        } else {
            "d1"
        }
    };
    let account = |id: &str| tim_core::id::AccountId::new(id).unwrap();
    let alice = account(&deployment[WEST].register(0, "alice").await);
    let mut number = 0;
    let (name, friend) = loop {
        let name = format!("friend{number}");
        let id = account(&deployment[WEST].register(0, &name).await);
        if database_of(&placement::direct_conversation(&alice, &id).0) != database_of(alice.as_bytes()) {
            break (name, id);
        }
        number += 1;
    };
    let old = deployment.backup(WEST);
    befriend(
        &deployment[WEST],
        ("alice", alice.as_str()),
        (&name, friend.as_str()),
    )
    .await;
    let has_friend = async |cluster: &TestCluster| match cluster.try_login(0, &auth("alice", "secret")).await
    {
        Ok(mut session) => session.list(business::ROSTER, "").await.len() == 1,
        Err(_) => false,
    };
    eventually("replicated", async || has_friend(&deployment[EAST]).await).await;
    deployment.in_sync().await;

    let mixed = deployment.backup(WEST);
    let (Backup::Files(from), Backup::Files(to)) = (&old, &mixed) else {
        unreachable!("SQLite");
    };
    for suffix in ["db", "db-wal"] {
        let file = format!("{}.{suffix}", database_of(alice.as_bytes()));
        std::fs::copy(from.path().join(&file), to.path().join(&file)).unwrap();
    }
    deployment.isolate(WEST);
    deployment.restore(WEST, &mixed);
    deployment.run(WEST).await;
    assert!(!has_friend(&deployment[WEST]).await);
    deployment.reconnect(WEST);
    eventually("refilled", async || has_friend(&deployment[WEST]).await).await;
}
