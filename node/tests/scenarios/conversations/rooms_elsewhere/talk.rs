//! The client requests of these tests.

use crate::support::TestCluster;
use crate::support::raw::Raw;
use tim_wire::structs::{business, message_kind};
use tim_wire::{Command, Tid, TimAuth, TimMessage, TimReq};

/// Logs in, and returns the session and its offline messages.
pub(super) async fn log_in_to(cluster: &TestCluster, node: usize, name: &str) -> (Raw, Vec<TimMessage>) {
    let node = node % cluster.nodes.len();
    let auth = TimAuth {
        name: Some(name.to_owned()),
        pwd: Some("secret".to_owned()),
        ..TimAuth::default()
    };
    let mut client = Raw::logged_in(cluster.port(node), &auth).await;
    let missed = client.offline().await;
    (client, missed)
}

pub(super) async fn log_in(cluster: &TestCluster, node: usize, name: &str) -> Raw {
    log_in_to(cluster, node, name).await.0
}

/// Sends a room message that must be refused, and returns the error code.
pub(super) async fn may_not_say(client: &mut Raw, room: &str) -> i32 {
    client.say_in(room, "not allowed").await;
    client.error_code(Command::Message).await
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
    client
        .nodes_if_any()
        .await
        .and_then(|nodes| nodes.nodelist)
        .unwrap_or_default()
}

pub(super) async fn members(client: &mut Raw, room: &str) -> Vec<String> {
    ask(client, business::ROOM_USERS, room, "").await;
    client
        .nodes_if_any()
        .await
        .and_then(|nodes| nodes.nodelist)
        .unwrap_or_default()
}

/// Sends a private message to a fellow member.
pub(super) async fn say_within(client: &mut Raw, room: &str, to: &str, od_type: i8) {
    let mut message = TimMessage::direct(to, od_type);
    message.room_tid = Some(Tid::of(room));
    message.data_string = Some("between us".to_owned());
    client.send_struct(Command::Message, &message).await;
}
