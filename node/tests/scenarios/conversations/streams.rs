//! Virtual rooms, live streams and big data, on one node and on three.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::raw::Raw;
use crate::support::stream::{Heard, big_frame, owners, room_with_relay};
use crate::support::{self, TestCluster};
use bytes::Bytes;
use std::time::Duration;
use tim_client::{Client, Credentials, Event, Events, Options, RequestError, Server, StreamForm};
use tim_wire::structs::virtual_room;
use tim_wire::{Command, Encoding, TimReq, TimStream};
use tokio::time::Instant;

on_redis!(full_on_redis:
    streams_and_big_data_cross_nodes,
);

/// After this much silence more frames are pushed. The simulator checks the failover time, in virtual time.
const SILENCE: Duration = Duration::from_secs(1);

async fn login(cluster: &TestCluster, node: usize, name: &str, encoding: Encoding) -> Raw {
    let mut raw = Raw::connect(cluster.port(node)).await;
    raw.encoding = encoding;
    raw.login(name, "secret").await;
    raw
}

fn as_struct(room: &str, body: &[u8], dtype: Option<i8>, owner: &str) -> Heard {
    Heard {
        room: room.to_owned(),
        body: body.to_vec(),
        of_struct: Some((dtype, owner.to_owned())),
    }
}

fn as_binary(room: &str, body: &[u8]) -> Heard {
    Heard {
        room: room.to_owned(),
        body: body.to_vec(),
        of_struct: None,
    }
}

/// Checks every push form with both subscription forms and both encodings, on the given nodes.
async fn all_forms(cluster: &TestCluster, owner: &str, pusher: usize, subscribers: usize) {
    for encoding in Encoding::ALL {
        let mut push = login(cluster, pusher, "owner", encoding).await;
        let room = push.create_room().await;
        let mut readers = Vec::new();
        for binary in [false, true] {
            let mut reader = login(cluster, subscribers, "reader", encoding).await;
            assert!(reader.subscribe(&room, binary).await.ok);
            readers.push(reader);
        }
        push.push(&room, b"\x01\x83|").await;
        push.send_big(Command::BigBinaryStream, &room, b"raw").await;
        let mut short = vec![Command::BigBinaryStream.number()];
        short.extend_from_slice(room.as_bytes());
        short.extend_from_slice(b"\x83short");
        push.send(Bytes::from(short)).await;
        for (body, dtype) in [(&b"\x01\x83|"[..], Some(7)), (b"raw", None), (b"short", None)] {
            let first = readers[0].stream().await;
            assert_eq!(first, as_struct(&room, body, dtype, owner));
            assert_eq!(readers[1].stream().await, as_binary(&room, body));
        }
        for reader in readers {
            reader.close().await;
        }
        push.close().await;
    }
}

#[tim_macros::scenario]
async fn invalid_requests_name_their_field() {
    let cluster = TestCluster::start_for_many_devices(1, &["d0"]).await;
    cluster.register(0, "owner").await;
    let reader = cluster.register(0, "reader").await;
    let mut client = cluster.login(0, "owner").await;
    let room = client.create_room().await;
    let request = |rtype: Option<i32>, node: Option<&str>, node2: Option<&str>, req_int| TimReq {
        rtype,
        node: node.map(str::to_owned),
        node2: node2.map(str::to_owned),
        req_int,
        ..TimReq::default()
    };
    let table = [
        (request(None, None, None, None), 4104, "request.rtype"),
        (request(Some(7), Some(&room), None, None), 4104, "request.rtype"),
        (request(Some(2), None, None, None), 4104, "request.node"),
        (
            request(Some(5), Some("nonsense!"), None, None),
            4104,
            "request.node",
        ),
        (request(Some(6), Some(""), None, None), 4104, "request.node"),
        (request(Some(3), Some(&room), None, None), 4104, "request.node2"),
        (
            request(Some(4), Some(&room), Some("x!"), None),
            4104,
            "request.node2",
        ),
        (
            request(Some(5), Some(&room), None, Some(2)),
            5101,
            "request.reqInt",
        ),
        (
            request(Some(5), Some(&reader), None, None),
            5101,
            "no such virtual room",
        ),
        (
            request(Some(3), Some(&reader), Some(&reader), None),
            5101,
            "no such virtual room",
        ),
    ];
    for (request, code, text) in table {
        let ack = client.ask_room(&request).await;
        let error = ack.error.unwrap();
        assert!(!ack.ok);
        assert_eq!(error.code, Some(code), "{request:?}");
        assert!(error.info.unwrap().contains(text), "{request:?}");
        assert_eq!(ack.t, Some(i64::from(request.rtype.unwrap_or(0))));
    }
    // Pushes to an invalid room ID, to an unknown room, and without permission.
    client.push("nonsense!", b"x").await;
    let (code, text) = client.refusal(Command::Stream).await;
    assert!(code == 4104 && text.contains("stream.VNode"), "{code} {text}");
    client.push(&reader, b"x").await;
    assert_eq!(client.refusal(Command::Stream).await.0, 4105);
    let mut other = cluster.login(0, "reader").await;
    other.send_big(Command::BigBinaryStream, &room, b"x").await;
    let ack = other.ack(Command::Stream).await;
    assert_eq!(ack.n.as_deref(), Some(room.as_str()));
    assert_eq!(ack.error.unwrap().code, Some(4105));
    client.ping().await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn idle_rooms_and_closed_subscriptions_are_released() {
    let cluster = TestCluster::start_with(1, &["d0"], "[sessions]\nvirtual_room_idle_seconds = 10\n").await;
    cluster.register(0, "owner").await;
    cluster.register(0, "guest").await;
    let mut owner = cluster.login(0, "owner").await;
    let mut guest = cluster.login(0, "guest").await;
    let removed = owner.create_room().await;
    let idle = owner.create_room().await;
    for room in [&removed, &idle] {
        assert!(owner.subscribe(room, false).await.ok);
        assert!(guest.subscribe(room, true).await.ok);
    }
    owner.done(virtual_room::REMOVE, &removed, None).await;
    owner.close().await;
    guest.close().await;
    cluster
        .until(0, "/metrics", "no room and no subscription", |_, body| {
            let is_zero = |name: &str| {
                let mut lines = body.lines().filter(|line| line.starts_with(name));
                lines.next().is_some_and(|line| line.ends_with(" 0"))
            };
            is_zero("tim_stream_room_count") && is_zero("tim_stream_subscription_count")
        })
        .await;
}

#[tim_macros::scenario]
async fn slow_subscriber_loses_the_oldest_frames_and_delays_no_other() {
    let cluster =
        TestCluster::start_with(1, &["d0"], "[limits]\nstream_bytes_per_session_max = 65536\n").await;
    let (_, slow_id) = cluster.friends("owner", "slow").await;
    cluster.register(0, "quick").await;
    let mut owner = cluster.login(0, "owner").await;
    let mut slow = cluster.login(0, "slow").await;
    let mut quick = cluster.login(0, "quick").await;
    let room = owner.create_room().await;
    for reader in [&mut slow, &mut quick] {
        assert!(reader.subscribe(&room, true).await.ok);
    }
    slow.offline().await;
    // The slow subscriber does not read, so frames beyond its kernel buffers must be dropped.
    let piece = vec![0_u8; 32 * 1_024];
    let count = 1_000_u32;
    for number in 0..count {
        let data = [&number.to_be_bytes()[..], &piece].concat();
        owner.push(&room, &data).await;
        assert_eq!(quick.stream().await.body[..4], number.to_be_bytes());
        if number == count / 2 {
            owner.send_big(Command::BigString, &slow_id, b"hang up").await;
        }
    }
    owner.say(&slow_id, "a message").await;
    owner.message().await;
    let metrics = cluster.metrics(0).await;
    let dropped = metrics
        .lines()
        .find(|line| line.starts_with("tim_stream_frames_dropped"));
    assert!(dropped.is_some_and(|line| !line.ends_with(" 0")), "{dropped:?}");
    assert_eq!(slow.text().await, "a message");
    assert_eq!(slow.big(Command::BigString).await.1, b"hang up");
    let mut last = None;
    while last != Some(count - 1) {
        let body = slow.stream().await.body;
        let number = u32::from_be_bytes(body[..4].try_into().unwrap());
        assert!(last.is_none_or(|last| last < number), "in order");
        last = Some(number);
    }
}

#[tim_macros::scenario]
async fn oversized_big_data_in_pieces_is_refused_and_skipped() {
    const LENGTH_MAX: usize = 5_000;
    let extra = format!("[limits]\nbig_data_bytes_max = {LENGTH_MAX}\n");
    let cluster = TestCluster::start_with(1, &["d0"], &extra).await;
    let (alice, bob) = cluster.friends("alice", "bob").await;
    let mut one = cluster.login(0, "alice").await;
    let mut other = cluster.login(0, "bob").await;
    // Parsed as a frame, each piece after the first would be an unknown command. The first piece alone may
    // exceed the limit.
    for piece_length in [1_000, LENGTH_MAX + 1] {
        let frame = big_frame(Command::BigBinary, &bob, &[1; 4 * LENGTH_MAX]);
        for piece in frame.chunks(piece_length) {
            one.send(Bytes::copy_from_slice(piece)).await;
        }
        one.ping().await;
        let (code, info) = one.refusal(Command::BigBinary).await;
        assert!(code == 4114 && info.contains("at most 5000"), "{code} {info}");
        assert!(one.silent(Command::Ack, Duration::from_millis(100)).await);
    }
    one.send_big(Command::BigBinary, &bob, b"after").await;
    assert_eq!(other.big(Command::BigBinary).await, (alice, b"after".to_vec()));
}

#[tim_macros::scenario]
async fn partial_big_data_before_login_closes_the_connection() {
    let cluster = TestCluster::start_for_many_devices(1, &["d0"]).await;
    let mut stranger = Raw::connect(cluster.port(0)).await;
    stranger.send(Bytes::from_static(b"\x60\0\x01\0\0abcdef")).await;
    assert_eq!(stranger.closed().await, Some(1008));
}

async fn streams_and_big_data_cross_nodes() {
    let cluster = TestCluster::prepare(3, &["d0", "d1"]).steady();
    let cluster = cluster.run_for_many_devices().await;
    let owner_id = cluster.register(0, "owner").await;
    cluster.register(0, "reader").await;
    for (pusher, subscribers) in [(0, 1), (2, 2), (1, 0)] {
        all_forms(&cluster, &owner_id, pusher, subscribers).await;
    }
    // Owner, relay and subscriber are on different nodes. The subscriber also pushes.
    let guest_id = cluster.register(0, "guest").await;
    let mut owner = cluster.login(0, "owner").await;
    let mut guest = cluster.login(2, "guest").await;
    let room = room_with_relay(&cluster, &mut owner, 1).await;
    assert!(guest.subscribe(&room, false).await.ok);
    owner.done(virtual_room::GRANT, &room, Some(&guest_id)).await;
    for number in 0..200_u32 {
        owner.push(&room, &number.to_be_bytes()).await;
    }
    for number in 0..200_u32 {
        let heard = guest.stream().await;
        assert_eq!(heard, as_struct(&room, &number.to_be_bytes(), Some(7), &owner_id));
    }
    guest.push(&room, b"guest").await;
    assert_eq!(guest.stream().await.body, b"guest");
    owner.done(virtual_room::WITHDRAW, &room, Some(&guest_id)).await;
    guest.push(&room, b"guest").await;
    assert_eq!(guest.refusal(Command::Stream).await.0, 4105);
    let (alice, bob) = cluster.friends("alice", "bob").await;
    let mut sender = cluster.login(0, "alice").await;
    let mut devices = Vec::new();
    for node in 0..3 {
        devices.push(cluster.login(node, "bob").await);
    }
    let large = vec![3_u8; 900_000];
    for _ in 0..8 {
        sender.send_big(Command::BigBinary, &bob, &large).await;
        for device in &mut devices {
            assert_eq!(
                device.big(Command::BigBinary).await,
                (alice.clone(), large.clone())
            );
        }
    }
}

/// Pushes at least `count` frames until the last one arrives; checks order and absence of duplicates.
async fn push_and_check(pusher: &mut Raw, reader: &mut Raw, room: &str, from: &mut u32, count: u32) {
    let mut since = Instant::now();
    let mut last = None;
    let mut end = *from + count;
    while last.is_none_or(|last| last + 1 < end) {
        // Frames may be lost until a new relay is chosen, so silence causes more pushes.
        if *from < end || since.elapsed() > SILENCE {
            pusher.push(room, &from.to_be_bytes()).await;
            *from += 1;
            end = end.max(*from);
        }
        let heard = tokio::time::timeout(Duration::from_millis(10), reader.stream()).await;
        if let Ok(heard) = heard {
            let number = u32::from_be_bytes(heard.body.try_into().unwrap());
            assert!(last.is_none_or(|last| last < number), "in order and never twice");
            last = Some(number);
            since = Instant::now();
        }
        assert!(since.elapsed() < support::WAIT_TIMEOUT, "the stream goes on");
    }
}

/// A stream from the first node to the last, with its relay between them.
struct Streaming {
    cluster: TestCluster,
    owner: Raw,
    reader: Raw,
    room: String,
    number: u32,
}

impl Streaming {
    async fn begin(binary: bool) -> Self {
        let cluster = TestCluster::prepare(3, &["d0"])
            .steady()
            .run_for_many_devices()
            .await;
        cluster.register(0, "owner").await;
        cluster.register(0, "reader").await;
        let mut owner = cluster.login(0, "owner").await;
        let mut reader = cluster.login(2, "reader").await;
        let room = room_with_relay(&cluster, &mut owner, 1).await;
        assert_eq!(owners(&cluster, &room)[0], 1);
        assert!(reader.subscribe(&room, binary).await.ok);
        Self {
            cluster,
            owner,
            reader,
            room,
            number: 0,
        }
    }

    async fn push_and_check(&mut self, count: u32) {
        let Self {
            owner, reader, room, ..
        } = self;
        push_and_check(owner, reader, room, &mut self.number, count).await
    }

    /// Kills and restarts the relay's node, which must recover the room and its subscriptions.
    async fn is_killed_and_back(&mut self) {
        self.cluster.kill(1);
        self.push_and_check(100).await;
        self.cluster.see_each_other(2).await;
        self.push_and_check(50).await;
        self.cluster.run(1).await;
        self.cluster.see_each_other(3).await;
        self.push_and_check(100).await;
    }

    /// Pauses and resumes the relay's node. Its connections stay open and silent.
    async fn is_stopped_and_back(&mut self) {
        self.cluster.pause(1);
        self.push_and_check(100).await;
        // Failover did not wait for the failure detector: the stalled node is still a member.
        self.cluster.see_each_other_at(0, 3).await;
        self.cluster.resume(1);
        self.cluster.see_each_other(3).await;
        self.push_and_check(50).await;
    }

    /// Drains and stops the relay's node.
    async fn leaves(&mut self) {
        let Self {
            cluster,
            owner,
            reader,
            room,
            number,
        } = self;
        let streaming = push_and_check(owner, reader, room, number, 300);
        tokio::join!(streaming, cluster.terminate(1));
    }
}

#[tim_macros::scenario]
async fn stream_continues_when_its_relay_crashes_or_stalls() {
    let mut streaming = Streaming::begin(true).await;
    streaming.push_and_check(100).await;
    streaming.is_killed_and_back().await;
    let mut late = streaming.cluster.login(1, "reader").await;
    assert!(late.subscribe(&streaming.room, true).await.ok);
    streaming.owner.push(&streaming.room, b"late").await;
    assert_eq!(late.stream().await.body, b"late");
    assert_eq!(streaming.reader.stream().await.body, b"late");
    late.close().await;
    streaming.is_stopped_and_back().await;
}

#[tim_macros::scenario]
async fn stream_continues_when_its_relay_leaves() {
    let mut streaming = Streaming::begin(false).await;
    streaming.leaves().await;
    let Streaming {
        cluster,
        mut owner,
        reader: _subscribed,
        room,
        ..
    } = streaming;
    cluster.see_each_other(2).await;
    // Requests reach the new relay too.
    owner.done(virtual_room::REMOVE, &room, None).await;
    owner.push(&room, b"gone").await;
    assert_eq!(owner.refusal(Command::Stream).await.0, 4105);
}

#[tim_macros::scenario]
async fn rust_client_streams_and_sends_big_data() {
    let cluster = TestCluster::start_for_many_devices(1, &["d0"]).await;
    let (owner_id, friend_id) = cluster.friends("owner", "friend").await;
    let (owner, _) = connect(&cluster, "owner").await;
    let (friend, mut events) = connect(&cluster, "friend").await;
    let room = owner.create_virtual_room().await.unwrap();
    friend.subscribe(&room, StreamForm::Struct).await.unwrap();
    let refused = friend.grant_push(&room, &friend_id).await.unwrap_err();
    assert!(matches!(refused, RequestError::Rejected(rejection) if rejection.number == 4105));
    owner.grant_push(&room, &friend_id).await.unwrap();
    friend
        .push_stream(&room, Some(1), Bytes::from_static(b"mine"))
        .await
        .unwrap();
    match next(&mut events).await {
        Event::Stream(stream) => assert_eq!(stream.from_node, owner_id),
        other => panic!("{other:?}"),
    }
    owner.withdraw_push(&room, &friend_id).await.unwrap();
    friend.subscribe(&room, StreamForm::Binary).await.unwrap();
    owner
        .push_binary(&room, Bytes::from_static(b"raw"))
        .await
        .unwrap();
    match next(&mut events).await {
        Event::BinaryStream(stream) => {
            assert_eq!((stream.node, &stream.data[..]), (room.clone(), &b"raw"[..]))
        }
        other => panic!("{other:?}"),
    }
    friend.unsubscribe(&room).await.unwrap();
    owner.remove_virtual_room(&room).await.unwrap();
    owner.send_big_string(&friend_id, "text").await.unwrap();
    owner
        .send_big_binary(&friend_id, Bytes::from_static(b"bytes"))
        .await
        .unwrap();
    for data in [&b"text"[..], b"bytes"] {
        match next(&mut events).await {
            Event::BigData(big) => assert_eq!((big.node, &big.data[..]), (owner_id.clone(), data)),
            other => panic!("{other:?}"),
        }
    }
}

async fn connect(cluster: &TestCluster, name: &str) -> (Client, Events) {
    let server = Server::at([cluster.client_url(0).parse().unwrap()]);
    let options = Options::new(
        server,
        Credentials::password(name, "secret", support::raw::DOMAIN),
    );
    Client::connect(options).await.unwrap()
}

/// Returns the next event other than `Connected`.
async fn next(events: &mut Events) -> Event {
    loop {
        let event = tokio::time::timeout(support::WAIT_TIMEOUT, events.next()).await;
        match event.unwrap().unwrap() {
            Event::Connected { .. } => {}
            event => return event,
        }
    }
}

#[tim_macros::scenario]
async fn json_stream_carries_every_byte_value() {
    let cluster = TestCluster::start_for_many_devices(1, &["d0"]).await;
    let owner_id = cluster.register(0, "owner").await;
    let mut client = login(&cluster, 0, "owner", Encoding::Json).await;
    let room = client.create_room().await;
    assert!(client.subscribe(&room, false).await.ok);
    let body: Vec<u8> = (0..=255).collect();
    let stream = TimStream {
        v_node: room.clone(),
        body: Some(Bytes::from(body.clone())),
        ..TimStream::default()
    };
    client.send_struct(Command::Stream, &stream).await;
    assert_eq!(client.stream().await, as_struct(&room, &body, None, &owner_id));
}
