//! Standby hosts, orderly and forced moves, and the end of hosting.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::eventually;
use crate::support::federation::test_peer::TestPeer;
use crate::support::federation::users::{
    Master, Owner, User, add_standby, assert_error, befriend, ciphertext, join,
};
use crate::support::federation::{ALPHA, BETA, Federation, GAMMA};
use crate::support::messenger::{request, with_peer};
use crate::support::rewind::{Snapshot, acknowledge, await_scanned};
use bytes::Bytes;
use std::cell::Cell;
use std::time::Duration;
use tim_core::border::account::AccountRecord;
use tim_federation::{ClusterId, Scope};
use tim_peer::shipments::{encode_address, encode_name};
use tim_proto::federation::v1::hosting_client::HostingClient;
use tim_proto::federation::v1::{RequestStatesRequest, SyncAccountRequest, SyncAccountResponse};
use tim_wire::extension::{TimRequest, hosting, op};
use tim_wire::structs::business;
use tim_wire::structs::operation::{NORMAL, REVOKE};

const ALICE: Master = Master(1);
const BOB: Master = Master(2);
const MOVING: &str = "TIM-P123";

fn leave_request(version: u64, hosts: &[ClusterId]) -> TimRequest {
    TimRequest {
        record: Some(ALICE.record(version, hosts)),
        ..request(op::LEAVE_NETWORK)
    }
}

/// Returns the number of a table's rows in all databases of a cluster.
fn rows(net: &Federation, site: usize, table: &str) -> usize {
    let data = net[site].directory.path().join("data");
    crate::support::sqlite::sum(&data, &format!("SELECT COUNT(*) FROM {table}"))
}

/// Alice on alpha and Bob on beta are friends, and each has founded a room with the other. Both have written
/// everywhere.
async fn acquainted(net: &Federation) -> (Owner, User, User, [String; 2]) {
    let (owner, mut alice) = join(net, ALPHA, "alice", ALICE).await;
    let (_, mut bob) = join(net, BETA, "bob", BOB).await;
    befriend(&mut alice, &mut bob).await;
    let rooms = [alice.create_room().await, bob.create_room().await];
    alice.pull(&rooms[0], &mut bob).await;
    bob.pull(&rooms[1], &mut alice).await;
    for room in [None, Some(&rooms[0]), Some(&rooms[1])] {
        exchange(&mut alice, &mut bob, room, "early").await;
    }
    (owner, alice, bob, rooms)
}

/// Sends one message each way, in a room or directly.
async fn exchange(alice: &mut User, bob: &mut User, room: Option<&String>, text: &str) {
    let question = format!("{text} question");
    let answer = format!("{text} answer");
    alice.send(room.unwrap_or(&bob.id), &question).await;
    bob.message_where(|message| ciphertext(message) == question).await;
    bob.send(room.unwrap_or(&alice.id), &answer).await;
    alice.message_where(|message| ciphertext(message) == answer).await;
}

async fn own_record(user: &mut User) -> Option<String> {
    let record = user.client.call(request(op::KEYS)).await.records?.pop()?.record;
    Some(String::from_utf8(record.to_vec()).unwrap())
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn move_while_a_contact_writes_loses_and_duplicates_nothing() {
    let net = Federation::start(&[1, 1, 1]).await;
    let (mut old, mut alice, mut bob, rooms) = acquainted(&net).await;
    let address = alice.id.clone();
    let gamma = net.id(GAMMA);
    assert_error(
        old.client.try_call(leave_request(2, &[gamma])).await.error,
        "join that cluster first",
    );
    alice.client.ping().await;
    alice.client.close().await;

    let has_moved = Cell::new(false);
    let mut sent = Vec::new();
    let write = async {
        // The history of each conversation must fit one page.
        for (number, chat) in [&address, &rooms[0], &rooms[1]]
            .into_iter()
            .cycle()
            .take(270)
            .enumerate()
        {
            sent.push(number.to_string());
            bob.send(chat, &sent[number]).await;
            if has_moved.get() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let relocate = async {
        let mut new = add_standby(&net, (ALPHA, GAMMA), "alice", ALICE).await;
        let progress = new.network().await;
        assert_eq!((progress.conversations, progress.copied), (Some(3), Some(3)));
        assert_error(
            old.client.try_call(leave_request(1, &[gamma])).await.error,
            "newer host record",
        );
        old.client.call(leave_request(3, &[gamma])).await;
        old.until_state(None).await;
        old.client.call(leave_request(3, &[gamma])).await;
        has_moved.set(true);
        new
    };
    let ((), mut new) = tokio::join!(write, relocate);

    assert_eq!(new.network().await.record, Some(ALICE.record(3, &[gamma])));
    let mut alice = new.open("phone").await;
    assert_eq!(alice.id, address);
    assert_eq!(own_record(&mut alice).await, Some(format!("record of {address}")));
    let mut received = Vec::new();
    while received.len() < sent.len() {
        received.push(ciphertext(&alice.receive().await));
    }
    received.sort_by_key(|text| text.parse::<usize>().ok());
    assert_eq!(received, sent);
    for room in [None, Some(&rooms[0]), Some(&rooms[1])] {
        exchange(&mut alice, &mut bob, room, "late").await;
        let history = alice.history(room.unwrap_or(&bob.id)).await;
        assert!(history.contains(&"early question".to_owned()));
        assert_eq!(history, bob.history(room.unwrap_or(&address)).await);
    }
    assert!(
        alice.inbox.iter().all(|message| message.od_type != NORMAL),
        "{:?}",
        alice.inbox
    );
    let ack = alice.business(business::KICK_ROOM, &rooms[0], Some(&bob.id));
    assert!(ack.await.ok);
    bob.notice(business::KICK_ROOM).await;
    for table in ["tim_signed_event", "tim_room"] {
        assert_eq!(rows(&net, ALPHA, table), 0, "{table}");
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn standby_takes_over_and_a_restored_host_gives_the_address_up() {
    let mut net = Federation::start(&[1, 1, 1]).await;
    let (first, mut at_first, mut bob, rooms) = acquainted(&net).await;
    let backup = net.backup(ALPHA);
    let mut standby = add_standby(&net, (ALPHA, GAMMA), "alice", ALICE).await;
    let mut alice = standby.open("laptop").await;
    at_first.put_keys("from alpha", false).await;
    eventually("keys reach the standby", async || {
        own_record(&mut alice).await.unwrap() == "from alpha"
    })
    .await;
    alice.put_keys("from gamma", false).await;
    eventually("keys reach the first host", async || {
        own_record(&mut at_first).await.unwrap() == "from gamma"
    })
    .await;

    net.kill(ALPHA);
    for room in [None, Some(&rooms[0]), Some(&rooms[1])] {
        exchange(&mut alice, &mut bob, room, "outage").await;
    }

    // The handover cannot finish while the other host is down. Joining again cancels it.
    standby.client.call(leave_request(3, &[net.id(ALPHA)])).await;
    let message = alice.encrypt(&bob.id, "refused").await;
    assert_error(alice.submit(&message).await.err(), MOVING);
    let alone = standby.join_request(ALICE, 4, &[net.id(GAMMA)]);
    standby.client.call(alone).await;
    exchange(&mut alice, &mut bob, None, "alone").await;

    // Gamma announces the record until it is accepted. After the restore, alpha must look it up.
    for is_restored in [false, true] {
        if is_restored {
            net.restore(ALPHA, &backup);
            // On the same server, the restore is noticed only if the killed node had saved its high-water
            // mark.
            let file = net[ALPHA].directory.path().join("data/d0.db");
            Snapshot::take(&file).await.promote().await;
        }
        net.run(ALPHA).await;
        if is_restored {
            acknowledge(&net[ALPHA], await_scanned(&net[ALPHA], 0).await).await;
        }
        let mut owner = Owner::log_in(&net, ALPHA, ("alice", &first.id)).await;
        owner.until_state(None).await;
        assert!(
            owner
                .client
                .try_call(request(op::ADDRESS_TOKEN))
                .await
                .error
                .is_some()
        );
    }
    exchange(&mut alice, &mut bob, Some(&rooms[0]), "last").await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn forced_move_recovers_history_and_deletion_withdraws_it() {
    let mut net = Federation::start(&[1, 1, 1]).await;
    let (_, alice, mut bob, rooms) = acquainted(&net).await;
    let mut owner = Owner::register(&net, GAMMA, "alice").await;
    net.until(GAMMA, "knows beta", |status| status["peers"] == 2)
        .await;
    net.kill(ALPHA);

    let lost = Master(3).address().to_string();
    let join = TimRequest {
        accounts: Some(vec![lost.clone(), bob.id.clone()]),
        rooms: Some(rooms.to_vec()),
        ..owner.join_request(ALICE, 2, &[net.id(GAMMA)])
    };
    owner.client.call(join).await;
    eventually("only the lost contact remains", async || {
        let network = owner.network().await;
        (network.conversations, network.copied) == (Some(4), Some(3))
    })
    .await;
    owner.until_state(Some(hosting::ACTIVE)).await;
    let address = alice.id;
    let mut alice = owner.open("phone").await;
    let blocked = alice.encrypt(&lost, "refused").await;
    assert_error(alice.submit(&blocked).await.err(), MOVING);
    for room in [None, Some(&rooms[0]), Some(&rooms[1])] {
        exchange(&mut alice, &mut bob, room, "late").await;
        let history = alice.history(room.unwrap_or(&bob.id)).await;
        assert_eq!(history.len(), 4, "{history:?}");
        assert_eq!(history, bob.history(room.unwrap_or(&address)).await);
    }

    let deletion = TimRequest {
        password: Some("secret".to_owned()),
        ..request(op::DELETE_ACCOUNT)
    };
    owner.client.call(deletion).await;
    alice.client.closed().await;
    bob.message_where(|message| message.od_type == REVOKE).await;
    bob.notice(business::REMOVE_ROSTER).await;
    for chat in [&address, &rooms[0], &rooms[1]] {
        eventually("only Bob's messages remain", async || {
            let mut history = bob.history(chat).await;
            history.sort();
            history == ["early answer", "late answer"]
        })
        .await;
    }
    eventually("gamma erases its copies", async || {
        rows(&net, GAMMA, "tim_signed_event") == 0
    })
    .await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn adding_an_unnamed_contact_after_a_forced_move_keeps_the_history() {
    let mut net = Federation::start(&[1, 1, 1]).await;
    let (_, _, mut bob, rooms) = acquainted(&net).await;
    let mut owner = Owner::register(&net, GAMMA, "alice").await;
    net.until(GAMMA, "knows beta", |status| status["peers"] == 2)
        .await;
    net.nothing_owed().await;
    net.kill(ALPHA);
    let join = owner.join_request(ALICE, 2, &[net.id(GAMMA)]);
    owner.client.call(join).await;
    let mut alice = owner.open("phone").await;
    alice
        .client
        .call(with_peer(op::FIND_ADDRESS, &bob.invitation))
        .await;
    alice.client.add_friend(&bob.id).await;

    // Beta learns the record and sends Bob's room by itself. Alice's own room needs a named member.
    eventually("both are copied", async || {
        let network = owner.network().await;
        network.copied == Some(2) && network.state.as_deref() == Some(hosting::ACTIVE)
    })
    .await;
    for room in [None, Some(&rooms[1])] {
        exchange(&mut alice, &mut bob, room, "late").await;
        assert_eq!(alice.history(room.unwrap_or(&bob.id)).await.len(), 4);
    }
}

#[tim_macros::scenario]
async fn conversation_waits_for_its_host_through_a_month_and_another_move() {
    let mut net = Federation::start(&[1, 1, 1]).await;
    let (_, mut alice) = join(&net, ALPHA, "alice", ALICE).await;
    let (bobs, mut bob) = join(&net, BETA, "bob", BOB).await;
    befriend(&mut alice, &mut bob).await;
    exchange(&mut alice, &mut bob, None, "early").await;
    let mut owner = Owner::register(&net, GAMMA, "alice").await;
    let find = with_peer(op::FIND_ADDRESS, &bob.invitation);
    owner.client.call(find.clone()).await;
    net.wipe(ALPHA);
    net.kill(BETA);

    let forced = TimRequest {
        accounts: Some(vec![bob.id.clone()]),
        ..owner.join_request(ALICE, 2, &[net.id(GAMMA)])
    };
    owner.client.call(forced).await;
    assert_only_waits_for(&mut owner, &bob.id).await;

    for site in [ALPHA, BETA, GAMMA] {
        net[site].nodes[0].clock_offset = Duration::from_hours(31 * 24);
    }
    net.run(ALPHA).await;
    net.restart(GAMMA).await;
    let mut old = Owner::log_in(&net, GAMMA, ("alice", &owner.id)).await;
    let mut new = Owner::register(&net, ALPHA, "alice").await;
    let standby = new.join_request(ALICE, 3, &[net.id(GAMMA), net.id(ALPHA)]);
    new.client.call(standby).await;
    assert_only_waits_for(&mut new, &bob.id).await;
    assert_only_waits_for(&mut old, &bob.id).await;
    old.client.call(leave_request(4, &[net.id(ALPHA)])).await;
    old.until_state(None).await;
    assert_only_waits_for(&mut new, &bob.id).await;

    net.run(BETA).await;
    new.client.call(find).await;
    eventually("the conversation is copied", async || {
        new.network().await.waiting.is_none()
    })
    .await;
    let mut alice = new.open("laptop").await;
    let mut bob = Owner::log_in(&net, BETA, ("bob", &bobs.id))
        .await
        .open("phone")
        .await;
    exchange(&mut alice, &mut bob, None, "late").await;
    let history = alice.history(&bob.id).await;
    assert_eq!(
        history,
        ["late answer", "late question", "early answer", "early question"]
    );
    assert_eq!(history, bob.history(&alice.id).await);
}

/// Checks that the address becomes active, and that its host signs nothing for `contact`.
async fn assert_only_waits_for(owner: &mut Owner, contact: &str) {
    owner.until_state(Some(hosting::ACTIVE)).await;
    assert_eq!(owner.network().await.waiting, Some(vec![contact.to_owned()]));
    let mut user = owner.open("phone").await;
    let message = user.encrypt(contact, "refused").await;
    assert_error(user.submit(&message).await.err(), MOVING);
}

#[tim_macros::scenario]
async fn contacts_host_restates_after_a_move_and_shares_no_account() {
    let net = Federation::start(&[1]).await;
    let (_owner, mut alice) = join(&net, ALPHA, "alice", ALICE).await;
    let old = TestPeer::connect(&net, ALPHA, 1).await;
    let new = TestPeer::connect(&net, ALPHA, 2).await;
    let heads = old.befriend(BOB, &mut alice).await;
    let mut draft = new.draft(BOB, Scope::Direct(ALICE.address()), &heads);
    draft.header.record = Some(BOB.record(2, &[new.id]));
    let moved = new.store(draft).await;
    let restated = new.heads_after(moved.conversation, &[moved.id]).await;
    assert!(
        restated.len() == 1 && restated[0].mid > moved.id.mid,
        "{restated:?}"
    );
    alice.send(&BOB.address().to_string(), "still friends").await;

    // A contact's host gets nothing. A former host learns only the current record.
    let mut client = HostingClient::new(new.channel.clone());
    let current = ALICE.record(1, &[net.id(ALPHA)]);
    let former = ALICE.record(0, &[net.id(ALPHA), new.id]);
    for (presented, record) in [(current.clone(), Bytes::new()), (former, current)] {
        let account = AccountRecord::new(ALICE.address().account(), 0, String::new(), Vec::new());
        let request = SyncAccountRequest {
            record: presented,
            account: account.encode().into(),
            wants_conversations: true,
            ..SyncAccountRequest::default()
        };
        let expected = SyncAccountResponse {
            record,
            ..SyncAccountResponse::default()
        };
        assert_eq!(client.sync_account(request).await.unwrap().into_inner(), expected);
    }
    let request = RequestStatesRequest {
        address: encode_address(&ALICE.address()),
        conversation: Some(encode_name(moved.conversation)),
    };
    let refusal = client.request_states(request).await.unwrap_err();
    assert_eq!(refusal.code(), tonic::Code::PermissionDenied);
}

#[tim_macros::scenario]
async fn conversations_of_a_departed_address_stay_until_a_rewind_is_confirmed() {
    let net = Federation::start(&[1]).await;
    let (mut owner, mut alice) = join(&net, ALPHA, "alice", ALICE).await;
    alice.create_room().await;
    Snapshot::take(&net[ALPHA].directory.path().join("data/d0.db"))
        .await
        .promote()
        .await;
    let epoch = await_scanned(&net[ALPHA], 0).await;
    let deletion = TimRequest {
        password: Some("secret".to_owned()),
        ..request(op::DELETE_ACCOUNT)
    };
    owner.client.call(deletion).await;
    net[ALPHA].advance(Duration::from_secs(20)).await;
    assert_eq!(rows(&net, ALPHA, "tim_room"), 1);
    acknowledge(&net[ALPHA], epoch).await;
    eventually("the room is erased", async || rows(&net, ALPHA, "tim_room") == 0).await;
}
