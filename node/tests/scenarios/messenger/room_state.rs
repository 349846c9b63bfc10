//! Pins, invitations, links, personal views and credentials through a split and a restore into another
//! layout.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::messenger::{in_room, messenger_auth, request};
use crate::support::people::{PRIVATE, to_room};
use crate::support::raw::Raw;
use crate::support::repartition::{await_control_group, split_request, start, until_phase};
use crate::support::{TestCluster, operator};
use tim_proto::control::v1::RepartitionPhase;
use tim_wire::extension::{TimRequest, login, message, op};
use tim_wire::structs::{business, operation};
use tim_wire::{Encoding, TimAuth};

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
    let port = cluster.port(0);
    Raw::online(port, name, Some("phone"), Encoding::Json).await
}

async fn say(client: &mut Raw, room: &str, text: &str, mentioned: Option<&str>) -> i64 {
    let mut sent = to_room(room, operation::NORMAL, text);
    sent.extend = mentioned.map(|account| [(message::MENTIONS.to_owned(), account.to_owned())].into());
    client.echo_of(&sent).await.mid.unwrap()
}

async fn fill(cluster: &TestCluster) -> State {
    let mut ids = Vec::new();
    for name in ["alice", "bob", "carol", "dave"] {
        ids.push(cluster.register(0, name).await);
    }
    let mut alice = log_in(cluster, "alice").await;
    let mut bob = log_in(cluster, "bob").await;
    let room = alice.new_room(PRIVATE, &[]).await;
    let hidden = alice.new_room(PRIVATE, &[]).await;
    for invitee in &ids[1..3] {
        alice.performs(business::PULL_ROOM, &room, Some(invitee)).await;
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
    Raw::logged_in(cluster.port(0), &auth).await;
}

#[tim_macros::scenario]
async fn room_state_survives_a_split_and_a_restore() {
    let extra = format!("{CONFIG}[partitioning]\nlayout = [{{ from = 0, database = \"d0\" }}]\n");
    let mut source = TestCluster::start_with(1, &["d0", "d1"], &extra).await;
    await_control_group(&source).await;
    let state = fill(&source).await;

    let mut control = operator::connect(&source, 0).await;
    let split = split_request("split", 1, 60_000);
    assert_eq!(start(&mut control, split).await, None);
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
    check(&source, &state).await;

    source.kill(0);
    let place = source.directory.path().join("backup");
    source.subcommand(&["backup", "--to"], &place).unwrap();
    let mut target = TestCluster::prepare(1, &["a", "b", "c"]);
    CONFIG.clone_into(&mut target.extra);
    target.subcommand(&["restore", "--from"], &place).unwrap();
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
