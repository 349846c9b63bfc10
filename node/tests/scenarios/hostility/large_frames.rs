//! Large content reaches its recipients in frames that every client accepts, without delaying other clients.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::person::{DIRECT_HISTORY, history, nodes_query, profile_change};
use crate::support::raw::{self, Raw};
use crate::support::socket::{self, Socket};
use crate::support::{TestCluster, http};
use std::time::Duration;
use tim_wire::structs::{business, node_kind, operation};
use tim_wire::{Command, Encoding, TimAck, TimMessage, TimMessageList, TimNodes, TimUserBean, WireStruct};
use tokio::time::Instant;

const KIB: usize = 1 << 10;
/// The largest frame that some clients accept.
const SMALL_FRAME: usize = 8 * KIB;

#[tim_macros::scenario]
async fn login_frame_limit_does_not_apply_to_pipelined_frames() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let port = cluster.port(0);
    let (_, bob_id) = cluster.friends("alice", "bob").await;
    // Some clients do not wait for the login's ack.
    let mut alice = Raw::connect(port).await;
    alice
        .send_struct(Command::Auth, &raw::auth("alice", "secret"))
        .await;
    let text = "x".repeat(4 << 20);
    alice.say(&bob_id, &text).await;
    assert!(alice.ack(Command::Auth).await.ok);
    assert_eq!(alice.message().await.data_string, Some(text));

    let mut stranger = Raw::connect(port).await;
    stranger
        .send_struct(Command::Auth, &raw::auth(&"a".repeat(9 * KIB), "secret"))
        .await;
    let frame = stranger.frame(Command::Ack).await;
    let ack = TimAck::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
    let info = ack.error.unwrap().info.unwrap();
    assert_eq!(info, "TIM-P107 limits.login_frame_bytes_max is 8192");
    assert_eq!(stranger.closed().await, Some(1009));
    let (code, body) = http::request(port, "POST", "/tim2", &[14; 9 * KIB])
        .await
        .unwrap();
    let said = String::from_utf8_lossy(&body).into_owned();
    assert_eq!(code, 413);
    assert!(said.contains("limits.login_frame_bytes_max is 8192"), "{said}");
}

#[tim_macros::scenario]
async fn stalled_frame_times_out() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let port = cluster.port(0);
    cluster.register(0, "alice").await;
    cluster.register(0, "bob").await;
    let begun = Instant::now();
    // Half of a 1,000-byte big-data frame, followed only by pings.
    let mut alice = cluster.login(0, "alice").await;
    let mut first = vec![0x60, 0, 0, 0x03, 0xe8];
    first.resize(500, b'x');
    alice.send(first.into()).await;
    // Half of a WebSocket message.
    let mut bob = Socket::upgraded(port).await;
    let login = raw::auth("bob", "secret").encode_payload(Encoding::Thrift);
    bob.send_message(&[&[Command::Auth.number()][..], &login].concat())
        .await;
    bob.send(&socket::message(&vec![90; 100 * KIB])[..50 * KIB]).await;
    let given_up = async {
        loop {
            alice.send(vec![Command::Ping.number()].into()).await;
            let answered = tokio::time::timeout(Duration::from_secs(5), alice.ack(Command::BigBinary));
            if let Ok(ack) = answered.await {
                return ack;
            }
        }
    };
    let (ack, _) = tokio::join!(given_up, bob.rest());
    let error = ack.error.unwrap();
    assert_eq!(error.code, Some(4114));
    assert!(error.info.unwrap().contains("within 30 s"));
    let took = begun.elapsed();
    assert!(took >= Duration::from_secs(30), "{took:?}");
    alice.ping().await;
}

/// Sends messages of these sizes from Alice to Bob, and returns Alice's ID.
async fn talk(cluster: &TestCluster, kibibytes: &[usize]) -> String {
    let (alice_id, bob_id) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    for size in kibibytes {
        alice.say(&bob_id, &"x".repeat(size * KIB)).await;
        alice.message().await;
    }
    alice.close().await;
    alice_id
}

#[tim_macros::scenario]
async fn websocket_lengths_use_the_shortest_encoding() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let (_, bob_id) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    let mut bob = Socket::upgraded(cluster.port(0)).await;
    let login = raw::auth("bob", "secret").encode_payload(Encoding::Thrift);
    bob.send_message(&[&[Command::Auth.number()][..], &login].concat())
        .await;
    // These sizes surround the points where the length encoding or the node's write path changes.
    for text_bytes in [20, 60, 200, 3_900, 4_200, 20_000, 65_400, 65_600, 200_000] {
        alice.say(&bob_id, &"x".repeat(text_bytes)).await;
        while bob.frame().await.1.len() < text_bytes {}
    }
}

#[tim_macros::scenario]
async fn offline_batches_fit_small_frames() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    talk(&cluster, &[1, 2, 3, 3, 20, 1, 1]).await;
    let mut bob = cluster.login(0, "bob").await;
    bob.ask_offline().await;
    let mut batches = Vec::new();
    loop {
        let frame = bob.frame_where(|_| true).await;
        if frame.command() != Some(Command::OfflineMessages) {
            break;
        }
        let list = TimMessageList::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
        let messages = list.message_list.unwrap().len();
        assert!(frame.payload.len() + 5 <= SMALL_FRAME || messages == 1);
        batches.push(messages);
        bob.confirm(frame.sync_id.unwrap()).await;
    }
    assert_eq!(batches, [3, 1, 1, 2]);
}

/// Reconnects until the 2 KiB message has arrived, closing on every frame above `frame_bytes_max`. Returns
/// the sizes of the received messages, in KiB.
async fn read_in_small_frames(cluster: &TestCluster, frame_bytes_max: usize) -> Vec<usize> {
    /// Confirmations are saved after a session ends, so the next login may get the same messages again.
    const LOGINS_MAX: usize = 100;
    let mut sizes = Vec::new();
    for _ in 0..LOGINS_MAX {
        let mut bob = cluster.login(0, "bob").await;
        bob.ask_offline().await;
        loop {
            let frame = bob.frame(Command::OfflineMessages).await;
            if frame.payload.len() + 5 > frame_bytes_max {
                // Tomcat, which atim uses, closes like this.
                bob.close_with(1009).await;
                tokio::time::sleep(Duration::from_millis(100)).await;
                break;
            }
            let list = TimMessageList::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
            bob.confirm(frame.sync_id.unwrap()).await;
            let messages = list.message_list.unwrap().into_iter();
            sizes.extend(messages.map(|message| message.data_string.unwrap_or_default().len() / KIB));
            if sizes.contains(&2) {
                return sizes;
            }
        }
    }
    panic!("nothing comes behind the large one: {sizes:?}");
}

#[tim_macros::scenario]
async fn message_is_truncated_after_a_close_with_1009() {
    let cluster = TestCluster::start_for_many_devices(1, &["d0"]).await;
    let alice_id = talk(&cluster, &[3, 20, 2]).await;
    let mut sizes = read_in_small_frames(&cluster, SMALL_FRAME).await;
    sizes.dedup();
    assert_eq!(sizes, [3, 1, 2]);
    // A client that accepts large frames still finds it in history.
    let request = history(DIRECT_HISTORY, &alice_id, 0, 10);
    let page = cluster.login(0, "bob").await.pull(&request).await;
    assert_eq!(page.len(), 3);
}

#[tim_macros::scenario]
async fn message_is_skipped_after_repeated_closes_with_1009() {
    let cluster = TestCluster::start_with(
        1,
        &["d0"],
        "[sessions]\nlogin_interval_seconds = 0\n[limits]\natim_frame_bytes_max = 32768\n",
    )
    .await;
    talk(&cluster, &[1, 20, 2]).await;
    let mut sizes = read_in_small_frames(&cluster, SMALL_FRAME).await;
    sizes.dedup();
    assert_eq!(sizes, [1, 2]);
}

#[tim_macros::scenario]
async fn a_page_of_history_is_bounded_and_every_message_is_reached() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let alice_id = talk(&cluster, &[700, 1, 700, 1, 3_000, 700, 1, 1]).await;
    let mut bob = cluster.login(0, "bob").await;
    // Pages as webtim does, from the lowest `mid` that it has.
    let mut oldest = 0;
    let mut sizes = Vec::new();
    loop {
        let request = history(DIRECT_HISTORY, &alice_id, oldest, 100);
        let page = bob.pull(&request).await;
        let texts = page.iter().filter_map(|message| message.data_string.as_ref());
        let bytes: usize = texts.map(String::len).sum();
        assert!(bytes <= 1_100 * KIB || page.len() == 2);
        let older = page
            .iter()
            .filter(|message| oldest == 0 || message.mid < Some(oldest));
        let older: Vec<&TimMessage> = older.collect();
        let Some(last) = older.last() else { break };
        sizes.extend(
            older
                .iter()
                .map(|message| message.data_string.as_ref().unwrap().len() / KIB),
        );
        oldest = last.mid.unwrap();
    }
    assert_eq!(sizes, [1, 1, 700, 3_000, 1, 700, 1, 700]);
}

#[tim_macros::scenario]
async fn many_profiles_are_returned_in_small_frames() {
    const NAMES: usize = 150;
    let cluster = TestCluster::start(1, &["d0"]).await;
    let mut asked = Vec::new();
    for number in 0..NAMES {
        asked.push(cluster.register(0, &format!("user{number}")).await);
    }
    let mut client = cluster.login(0, "user7").await;
    let profile = TimUserBean {
        nick_name: Some("n".repeat(10 * KIB)),
        ..TimUserBean::default()
    };
    let change = profile_change(profile);
    client.accepted(Command::Nodes, &change).await;
    // As many IDs as a large room has members. Most have no profile.
    let strangers = (0..5_000).map(|number| format!("nobody{number}"));
    let query = TimNodes {
        ntype: node_kind::USER_INFO,
        nodelist: Some(asked.iter().cloned().chain(strangers).collect()),
        ..TimNodes::default()
    };
    client.send_struct(Command::Nodes, &query).await;
    let mut told = Vec::new();
    while told.len() < NAMES {
        let frame = client.frame(Command::Nodes).await;
        let nodes = TimNodes::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
        let profiles = nodes.usermap.unwrap();
        assert_eq!(nodes.ntype, node_kind::USER_INFO);
        assert!(frame.payload.len() < SMALL_FRAME || profiles.len() == 1);
        told.extend(profiles.into_keys());
    }
    told.sort();
    asked.sort();
    assert_eq!(told, asked);
    // No further frame follows. A query for only unknown accounts gets an empty map.
    client.ping().await;
    let nobody = TimNodes {
        ntype: node_kind::USER_INFO,
        nodelist: Some(vec!["nobody".to_owned()]),
        ..TimNodes::default()
    };
    client.send_struct(Command::Nodes, &nobody).await;
    let frame = client.frame(Command::Nodes).await;
    let nodes = TimNodes::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
    assert_eq!(nodes.usermap, Some([].into()));
}

/// Logs in with a client that behaves like atim.
async fn like_atim(cluster: &TestCluster, name: &str) -> Raw {
    let mut client = Raw::connect(cluster.port(0)).await;
    client.is_like_atim = true;
    client.login(name, "secret").await;
    client
}

#[tim_macros::scenario]
async fn atim_client_never_gets_a_large_frame() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let alice_id = talk(&cluster, &[1, 20, 2]).await;
    let mut alice = cluster.login(0, "alice").await;
    let profile = TimUserBean {
        name: Some("Alice".to_owned()),
        cover: Some("picture".repeat(2 * KIB)),
        ..TimUserBean::default()
    };
    let change = profile_change(profile);
    alice.accepted(Command::Nodes, &change).await;

    let mut bob = like_atim(&cluster, "bob").await;
    let kibibytes = |messages: &[TimMessage]| -> Vec<Option<usize>> {
        let texts = messages.iter().map(|message| message.data_string.as_ref());
        texts.map(|text| text.map(|text| text.len() / KIB)).collect()
    };
    let waited = bob.offline().await;
    assert_eq!(kibibytes(&waited), [Some(1), Some(1), Some(2)]);
    let bob_id = &waited[0].to_tid.as_ref().unwrap().node;
    alice.say(bob_id, &"x".repeat(30 * KIB)).await;
    assert_eq!(kibibytes(&[bob.message().await]), [Some(1)]);
    let request = history(DIRECT_HISTORY, &alice_id, 0, 10);
    assert_eq!(
        kibibytes(&bob.pull(&request).await),
        [Some(1), Some(2), Some(1), Some(1)]
    );
    let query = nodes_query(node_kind::USER_INFO, &[&alice_id]);
    bob.send_struct(Command::Nodes, &query).await;
    let frame = bob.frame(Command::Nodes).await;
    let told = TimNodes::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
    let alice = &told.usermap.unwrap()[&alice_id];
    assert_eq!((alice.name.as_deref(), &alice.cover), (Some("Alice"), &None));
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn long_list_is_returned_in_small_frames() {
    const NAMES: usize = 300;
    let cluster =
        TestCluster::start_with(1, &["d0"], "[accounts]\nids = \"names\"\nusers = \"anyone\"\n").await;
    let mut client = like_atim(&cluster, "alice").await;
    let mut blocked: Vec<String> = (0..NAMES).map(|number| format!("{number:050}")).collect();
    for node in &blocked {
        client.performs(business::BLOCK_ROSTER, node, None).await;
    }
    let mut listed = Vec::new();
    client.asks(business::BLOCK_ROSTER_LIST, "").await;
    while listed.len() < NAMES {
        let frame = client.frame(Command::Nodes).await;
        let nodes = TimNodes::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
        assert_eq!(nodes.ntype, node_kind::BLOCKED_ACCOUNTS);
        listed.extend(nodes.nodelist.unwrap());
    }
    listed.sort();
    blocked.sort();
    assert_eq!(listed, blocked);
}

#[tim_macros::scenario]
async fn a_client_that_reads_slowly_gets_a_large_message_once() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let (_, bob_id) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    let mut message = TimMessage::direct(&bob_id, operation::NORMAL);
    message.data_string = Some("x".repeat(7 << 20));
    alice.send_struct(Command::Message, &message).await;
    alice.message().await;
    let mut bob = cluster.login(0, "bob").await;
    bob.ask_offline().await;
    // Twice the confirmation timeout passes while the message, which exceeds the socket buffers, is still in
    // flight.
    cluster.advance(Duration::from_secs(22)).await;
    let frame = bob.frame(Command::OfflineMessages).await;
    bob.confirm(frame.sync_id.unwrap()).await;
    let next = bob.frame_where(|_| true).await;
    assert_eq!(next.command(), Some(Command::OfflineEnd), "no duplicate was sent");
    bob.ping().await;
}

#[tim_macros::scenario]
async fn slow_reader_gets_all_big_data() {
    /// Together more than a socket buffers, and less than a session's queue holds.
    const PIECES: u8 = 120;
    let cluster = TestCluster::start(1, &["d0"]).await;
    let (alice_id, bob_id) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    let mut bob = cluster.login(0, "bob").await;
    for piece in 0..PIECES {
        alice
            .send_big(Command::BigBinary, &bob_id, &vec![piece; 100_000])
            .await;
    }
    // The node has accepted every piece, and Bob has read none.
    alice.ping().await;
    for piece in 0..PIECES {
        let (from, data) = bob.big(Command::BigBinary).await;
        assert!(from == alice_id && data == vec![piece; 100_000], "{piece}");
    }
}
