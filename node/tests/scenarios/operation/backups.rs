//! Backups through the control API, and `tim-node restore`.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::database::{Kind, Server};
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::load::{Pair, client};
use crate::support::person::{DIRECT_HISTORY, ROOM_HISTORY, texts};
use crate::support::rewind::await_repaired;
use crate::support::{TestCluster, WAIT_TIMEOUT, eventually, http, operator, replace_file, sqlite};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use tim_proto::control::v1::{Backup, BackupPhase, BackupRequest};

async fn back_up(cluster: &TestCluster) -> Backup {
    let mut control = operator::connect(cluster, 0).await;
    let request = BackupRequest {
        name: "first".to_owned(),
        verification_id: "1".to_owned(),
        ..BackupRequest::default()
    };
    let poll = async {
        let mut reply = control.start_backup(request.clone()).await.unwrap().into_inner();
        let is_busy = |backup: &Backup| {
            backup.phase() == BackupPhase::Running
                || backup
                    .verification
                    .as_ref()
                    .is_some_and(|verification| !verification.is_finished)
        };
        while is_busy(reply.backup.as_ref().unwrap()) {
            tokio::time::sleep(Duration::from_millis(20)).await;
            reply = control.backup_status(request.clone()).await.unwrap().into_inner();
        }
        let backup = reply.backup.unwrap();
        assert!(
            backup
                .verification
                .as_ref()
                .is_some_and(|verification| verification.cause.is_none()),
            "{backup:?}"
        );
        backup
    };
    tokio::time::timeout(WAIT_TIMEOUT, poll).await.unwrap()
}

/// The texts of the first pair, oldest first.
async fn history(cluster: &TestCluster, receiver: &str) -> Vec<(i64, Option<String>)> {
    let (client, _events) = client(cluster, "sender0", 0).await;
    let mut stored = BTreeMap::new();
    loop {
        let oldest = stored.keys().next().copied();
        let page = client.history(receiver, oldest, 100).await.unwrap();
        stored.extend(
            page.into_iter()
                .map(|message| (message.mid.unwrap(), message.data_string)),
        );
        if stored.keys().next().copied() == oldest {
            return stored.into_iter().collect();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn backup_taken_under_chat_starts_a_cluster_with_another_layout() {
    let mut source = TestCluster::prepare(1, &["d0", "d1"]).steady().federated();
    // The target takes the ID format from the backup.
    source.extra = format!(
        "[accounts]\nids = \"keyed\"\n[backup]\ndirectory = {:?}\n",
        source.directory.path().join("backups")
    );
    source.run_all().await;
    let pair = Pair::begin(&source, 0, Duration::from_millis(5)).await;
    let receiver = pair.accounts.1.clone();
    pair.more(20).await;
    let backup = back_up(&source).await;
    assert_eq!(backup.phase(), BackupPhase::Complete, "{backup:?}");
    assert!(
        backup.key_id.starts_with("1-") && backup.n_rows > 20,
        "{backup:?}"
    );
    pair.more(5).await;
    pair.check().await;

    let mut target = TestCluster::prepare(1, &["a", "b", "c"]).steady().federated();
    let place = Path::new(&backup.place);
    // The place is taken.
    source.subcommand(&["backup", "--to"], place).unwrap_err();
    let key_file = target.directory.path().join("federation.key");
    let key = std::fs::read_to_string(&key_file).unwrap();
    replace_file(&key_file, &crate::support::authority::base64_key(1));
    assert!(
        target
            .subcommand(&["restore", "--from"], place)
            .unwrap_err()
            .starts_with("tim-node: TIM-S156")
    );
    replace_file(&key_file, &key);
    let attempt = ["restore", "--if-empty", "--id=drill-1", "--from"];
    target.subcommand(&attempt, place).unwrap();
    target.run_all().await;
    target.subcommand(&attempt, place).unwrap();
    for other in [
        &["restore", "--id=drill-1", "--from"][..],
        &["restore", "--if-empty", "--id=drill-2", "--from"],
        &["restore", "--if-empty", "--from"],
    ] {
        let refusal = target.subcommand(other, place).unwrap_err();
        assert!(refusal.contains("TIM-S157"), "{other:?}: {refusal}");
    }
    assert!(
        source
            .subcommand(&["restore", "--if-empty", "--from"], place)
            .unwrap_err()
            .contains("TIM-S157")
    );

    let all = history(&source, &receiver).await;
    let restored = history(&target, &receiver).await;
    assert!((20..all.len()).contains(&restored.len()) && all.starts_with(&restored));
    let later = Pair::begin(&target, 1, Duration::from_millis(5)).await;
    later.more(3).await;
    later.check().await;
    init_container_reports_skipped_damage(place);
}

fn init_container_reports_skipped_damage(place: &Path) {
    let paths = |directory: &Path| {
        std::fs::read_dir(directory)
            .unwrap()
            .map(|entry| entry.unwrap().path())
    };
    let segments = paths(place).find(|path| path.is_dir()).unwrap();
    std::fs::remove_file(paths(&segments).min().unwrap()).unwrap();
    let target = TestCluster::prepare(1, &["a"]);
    let file = target.directory.path().join("report");
    let arguments = [
        "restore",
        "--skip-damaged=all",
        "--report-to",
        file.to_str().unwrap(),
        "--from",
    ];
    target.subcommand(&arguments, place).unwrap();
    assert!(std::fs::read_to_string(file).unwrap().starts_with("TIM-S205"));
}

#[tim_macros::scenario]
async fn repair_resumes_delivery_after_a_missing_message() {
    let mut cluster = TestCluster::start(1, &["d0"]).await;
    let file = cluster.directory.path().join("data/d0.db");
    let (_, bob) = cluster.friends("alice", "bob").await;
    eventually("both have a cursor", async || {
        sqlite::query(&file, "SELECT 1 FROM tim_member").len() == 2
    })
    .await;
    for text in ["lost", "kept"] {
        cluster.login(0, "alice").await.send_text(&bob, text).await;
    }
    cluster.kill(0);
    sqlite::query(
        &file,
        "DELETE FROM tim_message WHERE seq = (SELECT max(seq) - 1 FROM tim_message)",
    );
    let found = cluster.subcommand(&["repair"], Path::new("--dry-run"));
    assert!(found.unwrap_err().contains("TIM-S244"));
    cluster.subcommand(&[], Path::new("repair")).unwrap();

    cluster.run_all().await;
    let mut alice = cluster.login(0, "alice").await;
    alice.send_text(&bob, "new").await;
    assert_eq!(
        cluster.login(0, "bob").await.offline_texts().await,
        ["kept", "new"]
    );
    assert_eq!(
        texts(alice.newest(DIRECT_HISTORY, &bob, 10).await),
        ["new", "kept"]
    );
}

#[tim_macros::scenario]
async fn backup_without_conversation_rows_lacks_data_and_its_restore_rebuilds_them() {
    let mut source = TestCluster::start(1, &["d0"]).await;
    let (_, bob) = source.friends("alice", "bob").await;
    let mut alice = source.login(0, "alice").await;
    alice.send_text(&bob, "direct").await;
    let room = alice.new_room(2, &[]).await;
    alice.send_text_in(&room, "before").await;
    source.kill(0);
    let file = source.directory.path().join("data/d0.db");
    sqlite::query(&file, "DELETE FROM tim_conversation");
    let place = source.directory.path().join("backup");
    let lack = source.subcommand(&["backup", "--to"], &place).unwrap_err();
    assert!(lack.contains("TIM-S165"), "{lack}");

    let mut target = TestCluster::prepare(1, &["a", "b"]);
    target.subcommand(&["restore", "--from"], &place).unwrap();
    target.run_all().await;
    await_repaired(&target, 0).await;
    let mut alice = target.login(0, "alice").await;
    alice.offline().await;
    assert_eq!(texts(alice.newest(DIRECT_HISTORY, &bob, 10).await), ["direct"]);
    alice.send_text_in(&room, "after").await;
    assert_eq!(
        texts(alice.newest(ROOM_HISTORY, &room, 10).await),
        ["after", "before"]
    );
}

#[tim_macros::scenario]
async fn restored_data_center_is_unready_until_it_has_caught_up() {
    let mut deployment = Deployment::start(&[1, 1]).await;
    deployment[WEST].register(0, "alice").await;
    deployment.in_sync().await;
    let place = deployment[WEST].directory.path().join("backup");
    deployment.kill(WEST);
    deployment[WEST].subcommand(&["backup", "--to"], &place).unwrap();
    deployment.run(WEST).await;
    deployment[WEST].register(0, "bob").await;
    deployment.in_sync().await;

    deployment.wipe(WEST);
    deployment.isolate(WEST);
    deployment[WEST]
        .subcommand(&["restore", "--from"], &place)
        .unwrap();
    deployment.spawn(WEST);
    let west = &deployment[WEST];
    west.take_over().await;
    west.until_text(0, "/status", "Syncing").await;
    deployment.until_peer(WEST, EAST, "Unreachable").await;
    assert_eq!(
        http::get(west.nodes[0].admin_port, "/readyz").await.unwrap().0,
        503
    );
    deployment.reconnect(WEST);
    deployment.ready(WEST).await;
    for name in ["alice", "bob"] {
        west.login(0, name).await.close().await;
    }
}

/// Follows `docs/how-to/restore-with-other-tools.md#point-in-time-recovery`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_two_servers_are_recovered_to_one_time_with_pgbackrest() {
    let mut cluster = TestCluster::prepare(1, &["d0", "d1"]);
    let mut servers = ["d0", "d1"].map(|name| {
        let mut server = Server::start(Kind::Postgres).unwrap();
        replace_file(
            &cluster.directory.path().join("dsn").join(name),
            &server.dsn("postgres"),
        );
        server.enable_archiving().unwrap();
        server.pgbackrest(&["--type=full", "backup"]).unwrap();
        server
    });
    cluster.run_all().await;
    let has_messages = |server: &Server| server.sql("SELECT count(*) FROM tim_message").unwrap() != "0";
    let mut chats = Vec::new();
    while !servers.iter().all(has_messages) {
        let sender = format!("sender{}", chats.len());
        let (_, receiver) = cluster
            .friends(&sender, &format!("receiver{}", chats.len()))
            .await;
        cluster.login(0, &sender).await.send_text(&receiver, "kept").await;
        chats.push((sender, receiver));
    }
    // pgBackRest chooses a backup that ended in an earlier second.
    let target = servers[0]
        .sql("SELECT clock_timestamp() FROM pg_sleep(1)")
        .unwrap();
    for (sender, receiver) in &chats {
        cluster.login(0, sender).await.send_text(receiver, "lost").await;
    }

    cluster.kill(0);
    for server in &mut servers {
        server.sql("SELECT txid_current()").unwrap();
        server.pgbackrest(&["check"]).unwrap();
        server.recover_to(&target).unwrap();
        server.sql("UPDATE tim_timeline SET server = 'restored'").unwrap();
    }
    cluster.run_all().await;
    await_repaired(&cluster, 0).await;
    for (sender, receiver) in &chats {
        let mut client = cluster.login(0, sender).await;
        client.send_text(receiver, "new").await;
        let mut history = texts(client.newest(DIRECT_HISTORY, receiver, 10).await);
        history.sort();
        assert_eq!(history, ["kept", "new"]);
    }
}
