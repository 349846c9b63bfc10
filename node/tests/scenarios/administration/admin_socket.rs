//! The admin WebSocket of tim 2.1, on one node and on three.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::raw::{self, Raw};
use crate::support::thrift_client::{ThriftClient, texts};
use crate::support::{WAIT_TIMEOUT, Wait};
use bytes::Bytes;
use futures::{SinkExt as _, StreamExt as _};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tim_wire::server_api::{AdmAck, AdmSubBean, AdmSubOnlineBean};
use tim_wire::{Encoding, WireStruct};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream};

on_redis!(full_on_redis:
    #[ignore = "slow"]
    presence_events_reach_consoles_on_all_nodes,
);

const ONLINE: i8 = 1;
const OFFLINE: i8 = 2;

struct Console(WebSocketStream<MaybeTlsStream<TcpStream>>);

/// A receive buffer close to the smallest that the kernel allows.
const TINY_BUFFER_BYTES: u32 = 4_096;
/// The number of clients that log in and out concurrently.
const GUESTS: usize = 2;
/// The time limit for causing enough presence events to overflow a console's queue. It takes 30 s on two idle
/// cores.
const OVERFLOW_TIMEOUT: Duration = Duration::from_secs(300);
/// The pings per batch of a console that does not read the responses.
const PINGS_TOGETHER: usize = 500;
/// A batch that blocks for this long shows that the node has stopped reading.
const STUCK: Duration = Duration::from_secs(2);

/// A decoded frame from the node.
#[derive(Debug)]
enum Received {
    Pong,
    Ack(AdmAck),
    Online(String, i8),
    Closed(Option<u16>),
}

/// Encodes a string in Thrift's compact protocol, as the field after the previous one.
fn text(text: &str) -> Vec<u8> {
    [&[0x18, u8::try_from(text.len()).unwrap()], text.as_bytes()].concat()
}

impl Console {
    async fn connect(it: &Administered, node: usize) -> Self {
        let url = format!("ws://127.0.0.1:{}/tim", it.cluster.nodes[node].admin_port);
        let (socket, _) = tokio_tungstenite::connect_async(url).await.unwrap();
        Self(socket)
    }

    /// As [`Console::connect`], with a minimal receive buffer.
    async fn connect_tiny(it: &Administered) -> Self {
        let port = it.cluster.nodes[0].admin_port;
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(TINY_BUFFER_BYTES).unwrap();
        let stream = socket.connect(([127, 0, 0, 1], port).into()).await.unwrap();
        let url = format!("ws://127.0.0.1:{port}/tim");
        let stream = MaybeTlsStream::Plain(stream);
        let (socket, _) = tokio_tungstenite::client_async(url, stream).await.unwrap();
        Self(socket)
    }

    /// Sends pings without reading the responses, until the buffers towards the console are full.
    async fn fill_buffers(&mut self) {
        let ask = async |socket: &mut WebSocketStream<_>| {
            for _ in 0..PINGS_TOGETHER {
                socket.feed(Message::Binary(vec![11].into())).await.unwrap();
            }
            socket.flush().await.unwrap();
        };
        while tokio::time::timeout(STUCK, ask(&mut self.0)).await.is_ok() {}
    }

    async fn known(it: &Administered, node: usize) -> Self {
        let mut console = Self::connect(it, node).await;
        let ack = console.auth("let me in").await;
        assert_eq!(ack.ok, Some(true), "{ack:?}");
        console
    }

    async fn send(&mut self, frame: Vec<u8>) {
        self.0.send(Message::Binary(frame.into())).await.unwrap();
    }

    async fn auth(&mut self, password: &str) -> AdmAck {
        let frame = [vec![12], text("console"), text(password), vec![0]].concat();
        self.send(frame).await;
        match self.told().await {
            Received::Ack(ack) => ack,
            other => panic!("{other:?}"),
        }
    }

    async fn told(&mut self) -> Received {
        let next = tokio::time::timeout(WAIT_TIMEOUT, self.0.next());
        let frame = match next.await.expect("a frame in time") {
            Some(Ok(Message::Binary(frame))) => frame,
            Some(Ok(Message::Close(close))) => return Received::Closed(close.map(|close| close.code.into())),
            other => panic!("{other:?}"),
        };
        let payload = frame.slice(1..);
        match frame[0] {
            11 => Received::Pong,
            12 => Received::Ack(AdmAck::decode_payload(&payload, Encoding::Thrift).unwrap()),
            13 => {
                let bean = AdmSubBean::decode_payload(&payload, Encoding::Thrift).unwrap();
                assert_eq!(bean.sub_type, Some(1));
                let news = AdmSubOnlineBean::decode_payload(&bean.bs.unwrap(), Encoding::Thrift).unwrap();
                Received::Online(news.node.unwrap(), news.status.unwrap())
            }
            other => panic!("a frame {other}"),
        }
    }

    async fn news(&mut self) -> (String, i8) {
        match self.told().await {
            Received::Online(account, status) => (account, status),
            other => panic!("{other:?}"),
        }
    }

    async fn subscribe(&mut self) {
        self.send(vec![13, 0x13, 1, 0]).await;
        // Frames are handled in order, so the response to this ping follows the subscription.
        self.send(vec![11]).await;
        assert!(matches!(self.told().await, Received::Pong));
    }
}

#[tim_macros::scenario]
async fn socket_is_off_by_default_and_allows_only_pings_before_login() {
    let off = Administered::start(1, "").await;
    let url = format!("ws://127.0.0.1:{}/tim", off.cluster.nodes[0].admin_port);
    assert!(tokio_tungstenite::connect_async(url).await.is_err());
    let it = Administered::start(1, "tim_2_1_websocket = true\nwebsockets_max = 1").await;
    let mut console = Console::connect(&it, 0).await;
    let url = format!("ws://127.0.0.1:{}/tim", it.cluster.nodes[0].admin_port);
    let full = tokio_tungstenite::connect_async(url).await.unwrap_err();
    assert!(full.to_string().contains("503"), "{full}");
    console.send(vec![11]).await;
    assert!(matches!(console.told().await, Received::Pong));
    assert_eq!(console.auth("wrong").await.errcode, Some(4105));
    console.send(vec![13, 0x13, 1, 0]).await;
    assert!(matches!(console.told().await, Received::Closed(Some(1008))));
    drop(console);
    // The node frees the connection's slot once it has seen the close.
    let mut wait = Wait::start();
    let url = format!("ws://127.0.0.1:{}/tim", it.cluster.nodes[0].admin_port);
    let mut silent = loop {
        match tokio_tungstenite::connect_async(&url).await {
            Ok((socket, _)) => break Console(socket),
            Err(_) => assert!(wait.continues()),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    };
    let begun = tokio::time::Instant::now();
    assert!(matches!(silent.told().await, Received::Closed(Some(1008))));
    let waited = begun.elapsed();
    assert!(
        (Duration::from_secs(5)..Duration::from_secs(15)).contains(&waited),
        "{waited:?}"
    );
}

async fn presence_events_reach_consoles_on_all_nodes() {
    let it = Administered::start_steady(3, "tim_2_1_websocket = true").await;
    let mut accounts = BTreeMap::new();
    for name in ["alice", "bob", "carol"] {
        accounts.insert(name, it.register(name).await);
    }
    let mut first = Console::known(&it, 0).await;
    let mut second = Console::known(&it, 1).await;
    first.subscribe().await;
    second.subscribe().await;
    // A console gets another node's events only once that node has been reached. Probe logins wait for that.
    let probes = ["probe0", "probe1", "probe2"];
    for name in probes {
        it.register(name).await;
    }
    for console in [&mut first, &mut second] {
        for (node, name) in probes.into_iter().enumerate() {
            loop {
                let probe = it.cluster.login(node, name).await;
                let heard = tokio::time::timeout(Duration::from_millis(300), console.news()).await;
                probe.close().await;
                if heard.is_ok() {
                    break;
                }
            }
        }
    }
    // The probes' remaining events arrive within this time.
    let quiet = Duration::from_secs(7);
    while tokio::time::timeout(quiet, first.news()).await.is_ok() {}
    while tokio::time::timeout(Duration::from_millis(100), second.news())
        .await
        .is_ok()
    {}

    let mut sessions = Vec::new();
    for (node, name) in ["alice", "bob", "carol"].into_iter().enumerate() {
        sessions.push(it.cluster.login(node, name).await);
        for console in [&mut first, &mut second] {
            assert_eq!(console.news().await, (accounts[name].clone(), ONLINE), "{name}");
        }
    }
    sessions.remove(0).close().await;
    drop(second);
    assert_eq!(first.news().await, (accounts["alice"].clone(), OFFLINE));
}

#[tim_macros::scenario]
async fn console_users_push_into_virtual_rooms() {
    let it = Administered::start(3, "tim_2_1_websocket = true").await;
    let alice = it.register("alice").await;
    let bob = it.register("bob").await;
    let mut owner = it.cluster.login(1, "alice").await;
    let room = owner.create_room().await;
    let mut reader = it.cluster.login(2, "bob").await;
    assert!(reader.subscribe(&room, true).await.ok);
    let mut console = Console::known(&it, 0).await;
    // Upstream tim ignores these three commands too.
    for command in [14, 15, 16] {
        console.send(vec![command]).await;
    }
    console.send(vec![11]).await;
    assert!(matches!(console.told().await, Received::Pong));
    let push = |from: &str, body: &[u8]| {
        let parts = [
            &[17][..],
            room.as_bytes(),
            &[0x83],
            from.as_bytes(),
            &[0x83],
            body,
        ];
        parts.concat()
    };
    console.send(push(&alice, b"frame\x83")).await;
    assert_eq!(reader.stream().await.body, b"frame\x83");
    console.send(push(&bob, b"not his")).await;
    let Received::Ack(ack) = console.told().await else {
        panic!("no ack");
    };
    assert_eq!((ack.ok, ack.errcode), (Some(false), Some(4105)));
    assert_eq!((ack.tim_type, ack.n.as_deref()), (Some(17), Some(room.as_str())));
    assert!(ack.t.is_some());
    console.send(Bytes::from_static(&[17, b'a']).to_vec()).await;
    let Received::Ack(ack) = console.told().await else {
        panic!("no ack");
    };
    assert_eq!(ack.errcode, Some(4104));
    // The console does not count as a session.
    let status = it.cluster.status(0).await;
    assert_eq!(status["sessions"], serde_json::json!(0), "{status}");
}

/// Logs new accounts in and out until `stop` is set, and returns their names.
async fn log_in_and_out(port: u16, guest: usize, stop: Arc<AtomicBool>) -> Vec<String> {
    let mut come = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let name = format!("guest-{guest}-{}", come.len());
        let client = Raw::logged_in(port, &raw::auth(&name, "")).await;
        client.close().await;
        come.push(name);
    }
    come
}

/// Runs on real time, which the kernel's flow control follows.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn slow_console_is_closed_and_others_miss_no_event() {
    let more =
        "tim_2_1_websocket = true\nwebsockets_max = 2\n[accounts]\nids = \"names\"\nusers = \"anyone\"";
    let it = Administered::start(1, more).await;
    let mut slow = Console::connect_tiny(&it).await;
    assert_eq!(slow.auth("let me in").await.ok, Some(true));
    slow.subscribe().await;
    slow.fill_buffers().await;
    let mut reading = Console::known(&it, 0).await;
    reading.subscribe().await;
    let stop = Arc::new(AtomicBool::new(false));
    let port = it.cluster.port(0);
    let guests: Vec<_> = (0..GUESTS)
        .map(|guest| tokio::spawn(log_in_and_out(port, guest, Arc::clone(&stop))))
        .collect();
    let heard = tokio::spawn(async move {
        let mut heard = BTreeSet::new();
        loop {
            let (account, status) = reading.news().await;
            if account == "last" {
                return heard;
            }
            if status == ONLINE {
                heard.insert(account);
            }
        }
    });
    // The slow console's slot becomes free although it has read nothing.
    let url = format!("ws://127.0.0.1:{}/tim", it.cluster.nodes[0].admin_port);
    let deadline = tokio::time::Instant::now() + OVERFLOW_TIMEOUT;
    while tokio_tungstenite::connect_async(&url).await.is_err() {
        assert!(tokio::time::Instant::now() < deadline, "it is not closed");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    stop.store(true, Ordering::Relaxed);
    let mut come = BTreeSet::new();
    for guest in guests {
        come.extend(guest.await.unwrap());
    }
    let _last = Raw::logged_in(port, &raw::auth("last", "")).await;
    let heard = heard.await.unwrap();
    let missed: Vec<_> = come.difference(&heard).take(5).collect();
    assert!(missed.is_empty(), "{missed:?} of {}", come.len());
    // It gets only the frames that were in flight, and then the close.
    let rest = async { while matches!(slow.0.next().await, Some(Ok(Message::Binary(_)))) {} };
    tokio::time::timeout(WAIT_TIMEOUT, rest)
        .await
        .expect("the end in time");
}

#[tim_macros::scenario]
async fn open_connections_end_when_their_credential_is_removed() {
    let server_api = "enabled = true\nidle_timeout_millis = 60000";
    let it =
        Administered::start_with_server_api(1, "tim_2_1_websocket = true\ntim_2_0_api = true", server_api)
            .await;
    let port = it.cluster.nodes[0].server_api_port;
    let mut console = Console::known(&it, 0).await;
    let mut as_user = ThriftClient::authenticated(port);
    let mut with_token = ThriftClient::connect(port);
    with_token.auth("admin", &it.admin);

    let file = it.cluster.directory.path().join("administrators.toml");
    let before = std::fs::read_to_string(&file).unwrap();
    crate::support::replace_file(&file, before.split_once("[[users]]").unwrap().0);
    let reloaded = async {
        while it.post_with("/timOnline", &[], b"").await.0 != 401 {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, reloaded).await.unwrap();

    assert!(as_user.try_call("SysBlockList", &texts(&[])).is_err());
    console.send(vec![11]).await;
    assert!(matches!(console.told().await, Received::Closed(Some(1008))));
    with_token.call("SysBlockList", texts(&[])).unwrap();
}
