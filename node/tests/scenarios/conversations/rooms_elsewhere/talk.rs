//! The client requests of these tests.

use crate::support::TestCluster;
use crate::support::raw::Raw;
use tim_wire::structs::{business, message_kind, node_kind, operation};
use tim_wire::{Command, ServerFrame, Tid, TimAuth, TimMessage, TimNodes, TimReq, TimRoomBean, WireStruct};

/// Logs in, and returns the session and its offline messages.
pub(super) async fn log_in_to(cluster: &TestCluster, node: usize, name: &str) -> (Raw, Vec<TimMessage>) {
    let node = node % cluster.nodes.len();
    let mut client = Raw::connect(cluster.nodes[node].client_port).await;
    let auth = TimAuth {
        name: Some(name.to_owned()),
        pwd: Some("secret".to_owned()),
        ..TimAuth::default()
    };
    client.send_struct(Command::Auth, &auth).await;
    assert!(client.ack(Command::Auth).await.ok);
    let missed = client.offline().await;
    (client, missed)
}

pub(super) async fn log_in(cluster: &TestCluster, node: usize, name: &str) -> Raw {
    log_in_to(cluster, node, name).await.0
}

pub(super) fn to_room(room: &str, text: &str) -> TimMessage {
    TimMessage {
        ms_type: message_kind::ROOM,
        od_type: operation::NORMAL,
        room_tid: Some(Tid::of(room)),
        data_string: Some(text.to_owned()),
        ..TimMessage::default()
    }
}

pub(super) async fn say(client: &mut Raw, room: &str, text: &str) {
    client.send_struct(Command::Message, &to_room(room, text)).await;
}

/// Sends a room message that must be refused, and returns the error code.
pub(super) async fn may_not_say(client: &mut Raw, room: &str) -> i32 {
    say(client, room, "not allowed").await;
    refused(client, Command::Message).await
}

pub(super) async fn refused(client: &mut Raw, command: Command) -> i32 {
    client.ack(command).await.error.unwrap().code.unwrap()
}

/// Returns the text of the next room message. Confirms and skips notices.
pub(super) async fn hears(client: &mut Raw) -> String {
    loop {
        let message = client.message().await;
        if message.ms_type == message_kind::ROOM {
            return message.data_string.unwrap();
        }
    }
}

pub(super) async fn all_hear<const N: usize>(clients: [&mut Raw; N], text: &str) {
    for client in clients {
        assert_eq!(hears(client).await, text);
    }
}

/// The answer to a request of command 41 or 42; an empty list is answered by nothing, which the ping behind it shows.
pub(super) async fn nodes(client: &mut Raw) -> Vec<String> {
    let ping = tim_wire::frame::empty_client_frame(Command::Ping, client.encoding);
    client.send(ping).await;
    let answered = |frame: &ServerFrame| matches!(frame.command(), Some(Command::Nodes | Command::Ping));
    let frame = client.frame_where(answered).await;
    if frame.command() == Some(Command::Ping) {
        return Vec::new();
    }
    client.frame(Command::Ping).await;
    let listed = TimNodes::decode_payload(&frame.payload, client.encoding).unwrap();
    listed.nodelist.unwrap_or_default()
}

pub(super) async fn ask(client: &mut Raw, rtype: i32, room: &str, other: &str) {
    let request = TimReq {
        rtype: Some(rtype),
        node: Some(room.to_owned()),
        node2: Some(other.to_owned()),
        req_int: Some(2),
        req_str: Some(String::new()),
        ..TimReq::default()
    };
    client.send_struct(Command::Business, &request).await;
}

pub(super) async fn own_rooms(client: &mut Raw) -> Vec<String> {
    ask(client, business::USER_ROOMS, "", "").await;
    nodes(client).await
}

pub(super) async fn members(client: &mut Raw, room: &str) -> Vec<String> {
    ask(client, business::ROOM_USERS, room, "").await;
    nodes(client).await
}

pub(super) async fn pull_history(client: &mut Raw, room: &str) {
    let request = TimReq {
        rtype: Some(2),
        node: Some(room.to_owned()),
        req_int: Some(0),
        req_int2: Some(50),
        ..TimReq::default()
    };
    client.send_struct(Command::PullMessages, &request).await;
}

/// Sends a private message to a fellow member.
pub(super) async fn say_within(client: &mut Raw, room: &str, to: &str, od_type: i8) {
    let mut message = TimMessage::direct(to, od_type);
    message.room_tid = Some(Tid::of(room));
    message.data_string = Some("between us".to_owned());
    client.send_struct(Command::Message, &message).await;
}

pub(super) async fn info(client: &mut Raw, rooms: &[&str]) -> Vec<(String, TimRoomBean)> {
    let query = TimNodes {
        ntype: node_kind::ROOM_INFO,
        nodelist: Some(rooms.iter().map(|room| (*room).to_owned()).collect()),
        ..TimNodes::default()
    };
    client.send_struct(Command::Nodes, &query).await;
    let frame = client.frame(Command::Nodes).await;
    let told = TimNodes::decode_payload(&frame.payload, client.encoding).unwrap();
    told.roommap.unwrap_or_default().into_iter().collect()
}
