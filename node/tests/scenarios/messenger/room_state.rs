//! Pins, invitations, links, personal views and credentials through a split and a restore into another layout.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::messenger::{in_room, messenger_auth, request};
use crate::support::people::{PRIVATE, to_room};
use crate::support::raw::Raw;
use crate::support::repartition::{await_control_group, start, until};
use crate::support::{TestCluster, node_binary, operator};
use std::path::Path;
use tim_proto::control::v1::{RepartitionOperation, RepartitionPhase, StartRepartitionRequest};
use tim_wire::extension::{TimRequest, login, message, op};
use tim_wire::structs::{business, operation};
use tim_wire::{Command, Encoding, TimAuth, TimReq};

const CONFIG: &str = "[rooms]\ninvitations_need_consent = true\n\
                      [sessions]\nper_account_max = 10\nper_device_class_max = 10\nlogin_interval_seconds = 0\n";

struct State {
    room: String,
    /// The cleared message and the one with a mention. Both are pinned.
    mids: [i64; 2],
    link: Option<String>,
    credential: String,
}

async fn log_in(cluster: &TestCluster, name: &str) -> Raw {
    let port = cluster.nodes[0].client_port;
    let mut client = Raw::messenger(port, name, Some("phone"), Encoding::Json).await;
    client.offline().await;
    client
}

async fn ask(client: &mut Raw, rtype: i32, node: &str, other: Option<&str>) -> Option<String> {
    let request = TimReq {
        rtype: Some(rtype),
        node: Some(node.to_owned()),
        node2: other.map(str::to_owned),
        req_int: other.is_none().then_some(PRIVATE),
        ..TimReq::default()
    };
    client.send_struct(Command::Business, &request).await;
    let ack = client.ack(Command::Business).await;
    assert!(ack.ok, "{ack:?}");
    ack.n
}

async fn say(client: &mut Raw, room: &str, text: &str, mentioned: Option<&str>) -> i64 {
    let mut sent = to_room(room, operation::NORMAL, text);
    sent.extend = mentioned.map(|account| [(message::MENTIONS.to_owned(), account.to_owned())].into());
    client.send_struct(Command::Message, &sent).await;
    loop {
        let echo = client.message().await;
        if echo.data_string == sent.data_string {
            return echo.mid.unwrap();
        }
    }
}

async fn fill(cluster: &TestCluster) -> State {
    let mut ids = Vec::new();
    for name in ["alice", "bob", "carol", "dave"] {
        ids.push(cluster.register(0, name).await);
    }
    let (mut alice, mut bob) = (log_in(cluster, "alice").await, log_in(cluster, "bob").await);
    let room = ask(&mut alice, business::NEW_ROOM, "plans", None).await.unwrap();
    let hidden = ask(&mut alice, business::NEW_ROOM, "old", None).await.unwrap();
    for invitee in &ids[1..3] {
        ask(&mut alice, business::PULL_ROOM, &room, Some(invitee)).await;
    }
    bob.call(in_room(op::ACCEPT_INVITATION, &room)).await;
    let mids = [
        say(&mut alice, &room, "first", None).await,
        say(&mut alice, &room, "second", Some(&ids[1])).await,
    ];
    let at = |op, mid| TimRequest {
        mid: Some(mid),
        pinned: Some(true),
        ..in_room(op, &room)
    };
    for mid in mids {
        alice.call(at(op::PIN_MESSAGE, mid)).await;
    }
    bob.call(at(op::CLEAR_HISTORY, mids[0])).await;
    say(&mut alice, &hidden, "third", None).await;
    alice.call(in_room(op::HIDE, &hidden)).await;
    let configure = TimRequest {
        announcement: Some(true),
        ..in_room(op::CONFIGURE_ROOM, &room)
    };
    alice.call(configure).await;
    alice.call(in_room(op::REVOKE_LINKS, &room)).await;
    let link = TimRequest {
        seconds: Some(86_400),
        ..in_room(op::CREATE_LINK, &room)
    };
    State {
        link: alice.call(link).await.token,
        credential: alice.call(request(op::DEVICE_CREDENTIAL)).await.token.unwrap(),
        room,
        mids,
    }
}

async fn check(cluster: &TestCluster, state: &State) {
    let [first, second] = state.mids;
    for (name, invited, mentions, cleared, pins) in [
        ("alice", false, 0, 0, vec![first, second]),
        ("bob", false, 1, first, vec![second]),
        ("carol", true, 0, 0, vec![]),
    ] {
        let mut client = log_in(cluster, name).await;
        let mut list = client
            .call(request(op::CONVERSATIONS))
            .await
            .conversations
            .unwrap();
        list.retain(|item| item.room.is_some());
        assert_eq!(list.len(), 1, "{name}: {list:?}");
        let item = &list[0];
        let found = (item.mentions.unwrap_or(0), item.cleared_mid.unwrap_or(0));
        assert_eq!(
            (item.invited == Some(true), found),
            (invited, (mentions, cleared)),
            "{name}"
        );
        if !invited {
            assert_eq!(item.announcement, Some(true));
            let found = client
                .call(in_room(op::PINS, &state.room))
                .await
                .messages
                .unwrap();
            let mut found = Vec::from_iter(found.iter().map(|item| item.message.mid.unwrap()));
            found.sort_unstable();
            assert_eq!(found, pins, "{name}");
        }
    }
    let mut extend = messenger_auth("alice", Some("phone")).extend.unwrap();
    extend.insert(login::CREDENTIAL.to_owned(), state.credential.clone());
    let auth = TimAuth {
        extend: Some(extend),
        ..TimAuth::default()
    };
    let mut client = Raw::connect(cluster.nodes[0].client_port).await;
    client.send_struct(Command::Auth, &auth).await;
    assert!(client.ack(Command::Auth).await.ok);
}

fn run(cluster: &TestCluster, arguments: [&str; 2], place: &Path) {
    cluster.write_configs();
    let config = cluster.nodes[0].directory.join("node.toml");
    let mut command = std::process::Command::new(node_binary());
    let output = command
        .args(arguments)
        .arg(place)
        .arg("--config")
        .arg(config)
        .output();
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");
}

#[tokio::test(start_paused = true)]
async fn room_state_survives_a_split_and_a_restore() {
    let mut source = TestCluster::prepare(1, &["d0", "d1"]);
    source.extra = format!("{CONFIG}[partitioning]\nlayout = [{{ from = 0, database = \"d0\" }}]\n");
    source.run_all().await;
    await_control_group(&source).await;
    let state = fill(&source).await;

    let mut control = operator::connect(&source, 0).await;
    let split = StartRepartitionRequest {
        operation_id: "split".to_owned(),
        operation: RepartitionOperation::Split.into(),
        at: 1,
        target_database: "d1".to_owned(),
        write_pause_max_ms: 60_000,
        ..Default::default()
    };
    assert_eq!(start(&mut control, split).await, None);
    until(&mut control, "split", |found| {
        found.phase() == RepartitionPhase::Succeeded
    })
    .await;
    check(&source, &state).await;

    source.kill(0);
    let place = source.directory.path().join("backup");
    run(&source, ["backup", "--to"], &place);
    let mut target = TestCluster::prepare(1, &["a", "b", "c"]);
    CONFIG.clone_into(&mut target.extra);
    run(&target, ["restore", "--from"], &place);
    target.run_all().await;
    check(&target, &state).await;
    let join = TimRequest {
        token: state.link,
        ..request(op::JOIN_BY_LINK)
    };
    assert_eq!(
        log_in(&target, "dave").await.call(join).await.room,
        Some(state.room)
    );
}
