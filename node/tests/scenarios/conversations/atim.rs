//! Requests as the Java client atim sends them.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::TestCluster;
use crate::support::people::OPEN;
use crate::support::person::nodes_query;
use crate::support::raw::Raw;
use tim_wire::structs::node_kind;
use tim_wire::{Command, TimNodes, TimRoomBean, TimUserBean};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_tungstenite::tungstenite::protocol::Role;
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream};

const ORIGIN: &str = "Origin: https://example.org\r\n";
const KEY: &str = "Sec-WebSocket-Key: 89tQYTX6jyQgQdIykpeYXQ==\r\n";

/// Logs in without padding, after a handshake that starts with `headers`.
async fn log_in(cluster: &TestCluster, name: &str, headers: [&str; 2]) -> Raw {
    let address = ("127.0.0.1", cluster.port(0));
    let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
    let request = format!(
        "GET /tim HTTP/1.1\r\n{}Connection: upgrade\r\nSec-WebSocket-Version: 13\r\nHost: localhost\r\nUpgrade: websocket\r\n\r\n",
        headers.concat()
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = Vec::new();
    while !response.ends_with(b"\r\n\r\n") {
        response.push(stream.read_u8().await.unwrap());
    }
    let socket = WebSocketStream::from_raw_socket(MaybeTlsStream::Plain(stream), Role::Client, None);
    let mut client = Raw::on(socket.await);
    client.login(name, "secret").await;
    client
}

#[tim_macros::scenario]
async fn oversized_frames_are_truncated_or_reported_whatever_the_login_length() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let (alice_id, bob_id) = cluster.friends("alice", "bob").await;
    // timgo behind nginx differs from atim only in the order of these two headers.
    let mut timgo = log_in(&cluster, "alice", [KEY, ORIGIN]).await;
    let text = "字".repeat(3_000);
    timgo.say(&bob_id, &text).await;
    assert_eq!(timgo.text().await, text);

    let mut atim = log_in(&cluster, "bob", [ORIGIN, KEY]).await;
    atim.is_like_atim = true;
    let message = atim.offline().await.remove(0);
    let received = message.data_string.unwrap();
    let start = received.strip_suffix("… [truncated]").unwrap();
    assert!(text.starts_with(start) && (1_020..=1_024).contains(&received.len()));
    assert!(message.extend.unwrap()["tim.truncated"].parse::<usize>().unwrap() > text.len());

    for (bytes, is_whole) in [(1_024, true), (1_025, false)] {
        let text = "x".repeat(bytes);
        timgo.say(&bob_id, &text).await;
        assert_eq!(atim.message().await.data_string == Some(text), is_whole);
    }

    timgo.send_big(Command::BigString, &bob_id, text.as_bytes()).await;
    let received = String::from_utf8(atim.big(Command::BigString).await.1).unwrap();
    assert!(text.starts_with(received.strip_suffix("... [truncated]").unwrap()));
    timgo
        .send_big(Command::BigBinary, &bob_id, &vec![7; 100_000])
        .await;
    let notice = atim.ack(Command::BigBinary).await;
    assert_eq!(
        (notice.error.unwrap().code, notice.n),
        (Some(4114), Some(alice_id))
    );
}

async fn query(client: &mut Raw, id: &str) -> TimNodes {
    client.query(&nodes_query(0, &[id])).await
}

#[tim_macros::scenario]
async fn profile_requests_without_a_type_are_inferred_from_their_content() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let account = cluster.register(0, "alice").await;
    let mut client = cluster.login(0, "alice").await;
    let room = client.new_room(OPEN, &[]).await;
    let new = Some("new".to_owned());
    let profile = TimUserBean {
        name: new.clone(),
        ..TimUserBean::default()
    };
    let details = TimRoomBean {
        topic: new.clone(),
        ..TimRoomBean::default()
    };
    for (usermap, roommap) in [
        (Some([(String::new(), profile)].into()), None),
        (None, Some([(room.clone(), details)].into())),
    ] {
        let change = TimNodes {
            usermap,
            roommap,
            ..TimNodes::default()
        };
        client.accepted(Command::Nodes, &change).await;
    }
    let users = query(&mut client, &account).await;
    assert_eq!(
        (users.ntype, &users.usermap.unwrap()[&account].name),
        (node_kind::USER_INFO, &new)
    );
    let rooms = query(&mut client, &room).await;
    assert_eq!(
        (rooms.ntype, &rooms.roommap.unwrap()[&room].topic),
        (node_kind::ROOM_INFO, &new)
    );
}
