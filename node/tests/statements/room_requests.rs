//! Requests that the statements about rooms share.

use super::stage::Stage;
use crate::support::person::{Person, nodes_query, refusal, room_change};
use std::collections::BTreeMap;
use tim_wire::structs::{business, node_kind};
use tim_wire::{Command, TimReq, TimRoomBean};

pub(super) fn request(rtype: i32, room: &str, account: Option<&str>) -> TimReq {
    TimReq {
        rtype: Some(rtype),
        node: Some(room.to_owned()),
        node2: account.map(str::to_owned),
        req_str: (rtype == business::ADD_ROOM).then(|| "let me in".to_owned()),
        ..TimReq::default()
    }
}

pub(super) async fn asks(person: &mut Person, rtype: i32, room: &str, account: Option<&str>) {
    person
        .send_struct(Command::Business, &request(rtype, room, account))
        .await;
}

/// Sends a room request that must succeed.
pub(super) async fn done(person: &mut Person, rtype: i32, room: &str, account: Option<&str>) {
    asks(person, rtype, room, account).await;
    let ack = person.ack(Command::Business).await;
    assert_eq!((ack.ok, ack.t), (true, Some(i64::from(rtype))), "{ack:?}");
    assert_eq!((ack.n.as_deref(), ack.n2.as_deref()), (Some(room), account));
}

/// Sends a room request that must fail, and returns the error code. The first ack names the operation and the
/// room.
pub(super) async fn refused(person: &mut Person, rtype: i32, room: &str, account: Option<&str>) -> i32 {
    asks(person, rtype, room, account).await;
    let ack = person.ack(Command::Business).await;
    let code = refusal(&ack);
    if ack.t.is_some() {
        assert_eq!((ack.t, ack.n.as_deref()), (Some(i64::from(rtype)), Some(room)));
    }
    // A second ack without those fields may follow. The ping's response comes after both.
    person.ping().await;
    while let Some(second) = person.waiting_ack(Command::Business) {
        assert_eq!(refusal(&second), code);
    }
    code
}

/// Creates a room with Alice as its founder and Bob, on the far node, as a member.
pub(super) async fn room_of_two(stage: &Stage, kind: i64) -> (Person, Person, String) {
    let (mut alice, mut bob) = stage.non_friends().await;
    let room = alice.new_room(kind, &[]).await;
    done(&mut alice, business::PULL_ROOM, &room, Some(&bob.id)).await;
    bob.notice(business::PULL_ROOM).await;
    (alice, bob, room)
}

pub(super) async fn list(person: &mut Person, rtype: i32, room: &str) -> (i32, Vec<String>) {
    person.asks(rtype, room).await;
    let answer = person.nodes().await;
    let mut listed = answer.nodelist.unwrap();
    listed.sort();
    (answer.ntype, listed)
}

pub(super) async fn manage(founder: &mut Person, room: &str, managers: &[&str]) {
    let bean = TimRoomBean {
        managers: Some(managers.iter().map(|id| (*id).to_owned()).collect()),
        ..TimRoomBean::default()
    };
    let ack = change(founder, room, bean).await;
    assert_eq!((ack.ok, ack.t), (true, Some(7)), "{ack:?}");
}

pub(super) async fn change(person: &mut Person, room: &str, bean: TimRoomBean) -> tim_wire::TimAck {
    person.ack_of(Command::Nodes, &room_change(room, bean)).await
}

pub(super) async fn data_of(person: &mut Person, rooms: &[&str]) -> BTreeMap<String, TimRoomBean> {
    let answer = person.query(&nodes_query(node_kind::ROOM_INFO, rooms)).await;
    assert_eq!((answer.ntype, answer.nodelist), (node_kind::ROOM_INFO, None));
    answer.roommap.unwrap_or_default()
}

/// Returns a valid room ID that no room has.
pub(super) fn unknown_room() -> String {
    tim_wire::IdScheme::default().room_id([7; 8], "")
}
