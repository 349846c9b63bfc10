//! What a cluster accepts from a peer that breaks the rules. The simulator covers each admission rule; these
//! tests cover the link.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::eventually;
use crate::support::federation::test_peer::{TestPeer, shipment};
use crate::support::federation::users::{Master, Owner, User, ciphertext, in_chat, join};
use crate::support::federation::{ALPHA, Federation};
use crate::support::messenger::with_peer;
use bytes::Bytes;
use tim_core::conversation::{EntryKind, EventRef, Operation, RoomOperation};
use tim_core::id::Mid;
use tim_federation::{Body, Conversation, Erasure, MAX_EVENT_BYTES, MAX_OPEN_REQUESTS, RoomName, Scope};
use tim_peer::shipments::{SHIPMENTS_MAX, Signal, encode_address};
use tim_proto::border::v1::ShipmentResult;
use tim_proto::border::v1::shipment_result::Status;
use tim_proto::bounded::FIELDS_MAX;
use tim_proto::federation::v1::signals_client::SignalsClient;
use tim_proto::federation::v1::{ComparisonResult, SendSignalsRequest, Shipment, comparison_result};
use tim_wire::extension::{TimRequest, event, op};
use tim_wire::structs::business;
use tonic::Code;

/// A user of the cluster under test.
const ALICE: Master = Master(1);
/// A user of the honest peer, who has left the liar.
const CAROL: Master = Master(2);
/// Users of the liar.
const MALLORY: Master = Master(3);
const EVE: Master = Master(4);

#[track_caller]
fn assert_refused(result: &ShipmentResult, reason: &str) {
    assert!(
        result.status() == Status::Refused && result.reason.contains(reason),
        "{result:?}"
    );
}

/// Carol founds a room with Alice and Mallory. Returns its last event.
async fn found_room(honest: &TestPeer, liar: &TestPeer, alice: &mut User, name: RoomName) -> EventRef {
    let draft = |scope, deps: &[EventRef]| {
        let mut draft = honest.draft(CAROL, scope, deps);
        draft.header.record = Some(CAROL.record(2, &[honest.id]));
        draft
    };
    let room = Scope::Room(name);
    let creation = honest.sign(draft(room, &[]).creation(name));
    let first = honest.sign(draft(room, &[creation.id]).admission(ALICE.address()));
    let second = honest.sign(draft(room, &[first.id]).admission(MALLORY.address()));
    let invitation = Shipment {
        records: vec![liar.record(MALLORY)],
        invitees: vec![encode_address(&ALICE.address())],
        ..shipment(&[&creation, &first, &second])
    };
    // Alice consents to the room by adding its founder.
    honest
        .store(draft(Scope::Direct(ALICE.address()), &[]).friend_request())
        .await;
    assert_refused(&honest.ship(invitation.clone()).await, "not known to host");
    alice.client.add_friend(&CAROL.address().to_string()).await;
    alice.notice(business::FRIEND).await;
    assert_eq!(honest.ship(invitation).await.status(), Status::Present);
    alice.notice(business::PULL_ROOM).await;
    second.id
}

#[tim_macros::scenario]
async fn forged_events_in_a_room_have_no_effect() {
    let net = Federation::start(&[1]).await;
    let (_owner, mut alice) = join(&net, ALPHA, "alice", ALICE).await;
    let honest = TestPeer::connect(&net, ALPHA, 1).await;
    let liar = TestPeer::connect(&net, ALPHA, 2).await;
    let name = RoomName {
        founder: CAROL.address(),
        suffix: [1; 5],
    };
    let room = Scope::Room(name);
    let id = name.id().as_str().to_owned();
    let deps = [Box::pin(found_room(&honest, &liar, &mut alice, name)).await];

    // These are stored as void events, because the liar hosts a member.
    let mut forged = liar.draft(CAROL, room, &deps).message("forged sender");
    forged.header.record = None;
    liar.store(forged).await;
    liar.store(liar.draft(CAROL, room, &deps).message("old record"))
        .await;
    let admission = liar
        .store(liar.draft(EVE, room, &deps).admission(EVE.address()))
        .await;
    liar.store(liar.draft(EVE, room, &[admission.id]).message("not a member"))
        .await;

    let mut genuine = honest.draft(CAROL, room, &deps).message("genuine");
    genuine.header.record = None;
    let genuine = honest.sign(genuine);
    let revoke = Operation::Room(RoomOperation::Revoke(genuine.id.mid));
    let mut eraser = liar
        .draft(MALLORY, room, &[genuine.id])
        .operation(revoke, EntryKind::RoomRevoke);
    eraser.header.target = Some(genuine.id);
    let mut stripped = genuine.clone();
    stripped.transfer.body = Body::Erased(Erasure {
        eraser: liar.sign(eraser).transfer.header,
        record: liar.record(MALLORY),
        message: genuine.transfer.header.clone(),
    });
    assert_refused(&liar.ship(shipment(&[&stripped])).await, "without proof");

    // Any member's host may relay, and a replay is stored once.
    for peer in [&liar, &honest] {
        assert_eq!(peer.ship(shipment(&[&genuine])).await.status(), Status::Present);
    }
    liar.store(liar.draft(MALLORY, room, &[genuine.id]).message("last"))
        .await;
    for expected in ["genuine", "last"] {
        assert_eq!(ciphertext(&alice.receive().await), expected);
    }
    let mut history = alice.history(&id).await;
    history.sort();
    assert_eq!(history, ["genuine", "last"]);
    let members = alice
        .client
        .call(in_chat(op::CONVERSATION_KEYS, &id))
        .await
        .members
        .unwrap();
    assert!(
        members.len() == 3 && !members.contains(&EVE.address().to_string()),
        "{members:?}"
    );
    Box::pin(check_that_naming_a_member_reveals_nothing(&net, name)).await;
}

/// A local user requests a copy of a room that they are not in, and names an accomplice on another cluster as
/// its member.
async fn check_that_naming_a_member_reveals_nothing(net: &Federation, name: RoomName) {
    let outsider = TestPeer::connect(net, ALPHA, 3).await;
    let accomplice = Master(6);
    let mut owner = Owner::register(net, ALPHA, "trudy").await;
    let request = TimRequest {
        accounts: Some(vec![accomplice.address().to_string()]),
        rooms: Some(vec![name.id().as_str().to_owned()]),
        ..owner.join_request(Master(5), 1, &[net.id(ALPHA)])
    };
    owner.client.call(request).await;
    eventually("the accomplice to count as a source of the copy", async || {
        let records = vec![outsider.record(accomplice)];
        let result = outsider.compare(Conversation::Room(name), records).await;
        assert!(result.heads.is_empty() && result.records.is_empty(), "{result:?}");
        result.status() == comparison_result::Status::Unavailable
    })
    .await;
}

/// The liar holds Carol's first record, and queries her conversation with Alice and one that does not exist.
async fn check_that_a_former_host_learns_nothing(liar: &TestPeer, heads: &[EventRef]) {
    let refusal = ComparisonResult {
        status: comparison_result::Status::Refused.into(),
        ..ComparisonResult::default()
    };
    for other in [CAROL, EVE] {
        let conversation = Conversation::Direct(ALICE.address(), other.address());
        let records = vec![liar.record(CAROL), liar.record(MALLORY)];
        assert_eq!(liar.compare(conversation, records).await, refusal);
    }
    let message = liar
        .draft(CAROL, Scope::Direct(ALICE.address()), heads)
        .message("old record");
    assert_refused(
        &liar.ship(shipment(&[&liar.sign(message)])).await,
        "not known to host",
    );
}

async fn signal_typing(peer: &TestPeer, sender: Master) {
    let signal = Signal {
        sender: sender.address(),
        scope: Scope::Direct(ALICE.address()),
        presence: None,
    };
    let signals = vec![signal.encode()];
    let mut client = SignalsClient::new(peer.channel.clone());
    Box::pin(client.send_signals(SendSignalsRequest { signals }))
        .await
        .unwrap();
}

#[tim_macros::scenario]
async fn former_host_and_blocked_sender_cannot_reach_a_direct_conversation() {
    let net = Federation::start(&[1]).await;
    let (_owner, mut alice) = join(&net, ALPHA, "alice", ALICE).await;
    let honest = TestPeer::connect(&net, ALPHA, 1).await;
    let liar = TestPeer::connect(&net, ALPHA, 2).await;
    let to_alice = Scope::Direct(ALICE.address());
    let mallory = MALLORY.address().to_string();
    let heads = liar.befriend(CAROL, &mut alice).await;
    let mut moved = honest.draft(CAROL, to_alice, &heads).message("moved");
    moved.header.record = Some(CAROL.record(2, &[honest.id]));
    let moved = honest.store(moved).await;
    assert_eq!(ciphertext(&alice.receive().await), "moved");
    Box::pin(check_that_a_former_host_learns_nothing(&liar, &[moved.id])).await;

    let before = liar.befriend(MALLORY, &mut alice).await;
    signal_typing(&liar, CAROL).await;
    signal_typing(&liar, MALLORY).await;
    assert_eq!(
        alice.client.event(event::TYPING).await.account.as_ref(),
        Some(&mallory)
    );

    let conversation = Conversation::Direct(ALICE.address(), MALLORY.address());
    net[ALPHA].advance(std::time::Duration::from_millis(100)).await;
    alice.client.asks(business::BLOCK_ROSTER, &mallory).await;
    let after = liar.heads_after(conversation, &before).await;
    let mut backdated = liar.draft(MALLORY, to_alice, &before).message("backdated");
    backdated.header.mid = Mid::next(0, before[0].mid.timestamp_ns(), liar.id.number());
    assert!(backdated.header.mid.timestamp_ns() <= after[0].mid.timestamp_ns());
    liar.store(backdated).await;
    assert_eq!(alice.history(&mallory).await, [""; 0]);
    signal_typing(&liar, MALLORY).await;
    signal_typing(&honest, CAROL).await;
    assert_eq!(
        alice.client.event(event::TYPING).await.account,
        Some(CAROL.address().to_string())
    );
    assert_eq!(alice.history(&CAROL.address().to_string()).await, ["moved"]);
}

async fn check_sizes(liar: &TestPeer) {
    let request = liar.sign(
        liar.draft(EVE, Scope::Direct(ALICE.address()), &[])
            .friend_request(),
    );
    let oversized = Shipment {
        transfers: vec![vec![0; MAX_EVENT_BYTES + 1].into()],
        ..shipment(&[&request])
    };
    assert_refused(&liar.ship(oversized).await, "exceeds the limit");
    for (count, code) in [
        (SHIPMENTS_MAX + 1, Code::InvalidArgument),
        (FIELDS_MAX + 1, Code::OutOfRange),
    ] {
        let error = liar.request(vec![Shipment::default(); count]).await.unwrap_err();
        assert_eq!(error.code(), code, "{error}");
    }
    let readable = liar
        .draft(EVE, Scope::Direct(ALICE.address()), &[])
        .content("hello", Bytes::from("x"));
    assert_refused(
        &liar.ship(shipment(&[&liar.sign(readable)])).await,
        "not encrypted",
    );
}

#[tim_macros::scenario]
async fn non_friends_are_limited_in_size_and_open_requests() {
    let net = Federation::start(&[1]).await;
    let (_owner, mut alice) = join(&net, ALPHA, "alice", ALICE).await;
    let liar = TestPeer::connect(&net, ALPHA, 2).await;
    Box::pin(check_sizes(&liar)).await;

    // A record that names the cluster does not make it store an address's conversations.
    let request = liar.sign(
        liar.draft(MALLORY, Scope::Direct(EVE.address()), &[])
            .friend_request(),
    );
    let unowned = Shipment {
        records: vec![EVE.record(1, &[net.id(ALPHA)])],
        ..shipment(&[&request])
    };
    assert_refused(&liar.ship(unowned).await, "not known to host");
    let found = alice
        .client
        .try_call(with_peer(op::FIND_ADDRESS, &EVE.address().to_string()))
        .await;
    assert!(found.error.is_some(), "{found:?}");

    let strangers: Vec<Master> = (100..).map(Master).take(MAX_OPEN_REQUESTS + 1).collect();
    let request = |stranger: &Master| {
        let request = liar
            .draft(*stranger, Scope::Direct(ALICE.address()), &[])
            .friend_request();
        shipment(&[&liar.sign(request)])
    };
    let requests: Vec<Shipment> = strangers.iter().map(request).collect();
    let results = liar.request(requests.clone()).await.unwrap();
    let stored = results.iter().filter(|result| result.status() == Status::Present);
    assert_eq!(stored.count(), MAX_OPEN_REQUESTS, "{results:?}");
    let waiting = results
        .iter()
        .position(|result| result.status() == Status::Unavailable)
        .unwrap();
    let declined = alice.notice(business::ADD_ROSTER).await.from_tid.unwrap().node;
    alice.client.asks(business::BLOCK_ROSTER, &declined).await;
    eventually("room for the last request", async || {
        liar.ship(requests[waiting].clone()).await.status() == Status::Present
    })
    .await;
}
