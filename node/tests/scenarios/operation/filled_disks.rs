//! Repartitions and other bulk jobs when a PostgreSQL database that serves chat has run out of space.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::database::{Kind, Server};
use crate::support::person::{DIRECT_HISTORY, texts};
use crate::support::repartition::{await_control_group, split_request, start, until, until_phase};
use crate::support::small_disk::SmallDisk;
use crate::support::{TestCluster, eventually, operator, replace_file};
use tim_proto::control::v1::{Repartition, RepartitionOperation, RepartitionPhase, StartRepartitionRequest};
use tim_wire::{Command, Encoding, TimAck, WireStruct};

const LARGE_MESSAGES: usize = 160;
/// The smallest reserve, and less than the copy needs.
const FREE_MEBIBYTES: u64 = 64 + 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root and a database server"]
async fn copy_that_fills_a_serving_target_gives_the_space_back() {
    let disk = SmallDisk::mount(256);
    let server = Server::start_below(Kind::Postgres, disk.path()).unwrap();
    let target = server.create_database().unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0", "d1"]);
    replace_file(&cluster.directory.path().join("dsn/d1"), &server.dsn(&target));
    cluster.run_all().await;
    await_control_group(&cluster).await;
    let large = "x".repeat(50_000);
    let number = |text: &str| server.sql_in(&target, text).unwrap().parse::<usize>().unwrap();
    let stored = || number("SELECT count(*) FROM tim_message WHERE length(sealed) > 1000");
    let mut chats = Vec::new();
    // The large messages in the source and in the target.
    let mut sent = [0, 0];
    while sent[0] < LARGE_MESSAGES || sent[1] == 0 {
        let name = format!("sender{}", chats.len());
        let (_, peer) = cluster.friends(&name, &format!("receiver{}", chats.len())).await;
        let mut sender = cluster.login(0, &name).await;
        sender.send_text(&peer, &large).await;
        let side = usize::from(stored() > sent[1]);
        sent[side] += 1;
        while side == 0 && sent[0] < LARGE_MESSAGES {
            sender.send_text(&peer, &large).await;
            sent[0] += 1;
        }
        chats.push((sender, peer));
    }

    disk.leave(FREE_MEBIBYTES);
    let mut control = operator::connect(&cluster, 0).await;
    let request = StartRepartitionRequest {
        operation_id: "move".to_owned(),
        operation: RepartitionOperation::Move.into(),
        target_database: "d1".to_owned(),
        ..Default::default()
    };
    assert_eq!(start(&mut control, request.clone()).await, None);
    let failed = until_phase(&mut control, "move", RepartitionPhase::Failed).await;
    assert_eq!(failed.cause.unwrap().code, "TIM-R132");
    for (sender, peer) in &mut chats {
        sender.send_text(peer, &large).await;
    }
    // The file need not shrink, because a new message can follow the deleted copy.
    eventually("the vacuum", async || {
        number("SELECT vacuum_count FROM pg_stat_user_tables WHERE relname = 'tim_message'") > 0
    })
    .await;

    disk.free();
    let again = StartRepartitionRequest {
        operation_id: "again".to_owned(),
        ..request
    };
    assert_eq!(start(&mut control, again).await, None);
    until_phase(&mut control, "again", RepartitionPhase::Succeeded).await;
    assert_eq!(stored(), sent[0] + sent[1] + chats.len());
    for (sender, peer) in &mut chats {
        assert!(texts(sender.newest(DIRECT_HISTORY, peer, 2).await) == [large.as_str(); 2]);
    }
    eventually("the release of the reserve", async || {
        number("SELECT count(*) FROM pg_class WHERE relname = 'space_reserve'") == 0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root and a database server"]
async fn move_from_a_full_source_brings_its_chats_back() {
    let disk = SmallDisk::mount(128);
    let server = Server::start_below(Kind::Postgres, disk.path()).unwrap();
    let source = server.create_database().unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0", "d1"]);
    replace_file(&cluster.directory.path().join("dsn/d0"), &server.dsn(&source));
    cluster.extra += "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
    cluster.run_all().await;
    await_control_group(&cluster).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    let large = "x".repeat(50_000);
    alice.send_text(&bob, &large).await;

    disk.fill();
    alice.say(&bob, &large).await;
    let refusal = alice
        .frame_where(|frame| frame.command() == Some(Command::Ack))
        .await;
    let error = TimAck::decode_payload(&refusal.payload, Encoding::Thrift)
        .unwrap()
        .error;
    assert!(error.unwrap().info.unwrap().starts_with("TIM-S107"));
    let mut control = operator::connect(&cluster, 0).await;
    assert_eq!(start(&mut control, split_request("move", 2, 0)).await, None);
    let is_served = |found: &Repartition| found.serving_database == "d1";
    until(&mut control, "move", is_served).await;
    alice.send_text(&bob, "after").await;
    assert!(texts(alice.newest(DIRECT_HISTORY, &bob, 2).await) == ["after", large.as_str()]);
    until_phase(&mut control, "move", RepartitionPhase::Succeeded).await;

    // A table's first vacuum needs space for its visibility map.
    disk.free();
    assert_eq!(start(&mut control, split_request("next", 1, 0)).await, None);
    eventually("the vacuum of the source", async || {
        let query = "SELECT vacuum_count FROM pg_stat_user_tables WHERE relname = 'tim_message'";
        server.sql_in(&source, query).unwrap() != "0"
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root and a database server"]
async fn packing_leaves_the_last_space_to_chat() {
    let disk = SmallDisk::mount(256);
    let server = Server::start_below(Kind::Postgres, disk.path()).unwrap();
    let name = server.create_database().unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    replace_file(&cluster.directory.path().join("dsn/d0"), &server.dsn(&name));
    cluster.run_all().await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    // Such a message gets a block of its own, which is not compressed.
    let large = "x".repeat(70_000);
    for _ in 0..100 {
        alice.send_text(&bob, &large).await;
    }
    let age = "UPDATE tim_message SET timestamp_ns = timestamp_ns - 60 * 86400000000000";
    server.sql_in(&name, age).unwrap();
    cluster.storage = "pack_after_days = 30\n";

    // The reserve does not fit; it fits, but the blocks do not.
    for mebibytes in [3, FREE_MEBIBYTES] {
        cluster.kill(0);
        disk.leave(mebibytes);
        cluster.run_all().await;
        cluster
            .until_status(0, "the job waits", |status| {
                status["jobs"].to_string().contains("TIM-S243")
            })
            .await;
        let reserves = "SELECT count(*) FROM pg_class WHERE relname = 'space_reserve'";
        eventually("the release of the reserve", async || {
            server.sql_in(&name, reserves).unwrap() == "0"
        })
        .await;
        let mut alice = cluster.login(0, "alice").await;
        for _ in 0..10 {
            alice.send_text(&bob, &large).await;
        }
    }
    cluster.kill(0);
    disk.free();
    cluster.run_all().await;
    cluster
        .until_status(0, "the end of the scan", |status| {
            status["databases"][0]["history"]["packed"] == 102
        })
        .await;
}
