//! Hostile and broken clients get the protocol's error or are disconnected. Other clients keep chatting, and
//! nothing is logged above INFO.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::person::{DIRECT_HISTORY, history, password_change};
use crate::support::raw::{self, Raw};
use crate::support::socket::{self, Socket};
use crate::support::{TestCluster, http, loud_lines};
use bytes::Bytes;
use std::time::Duration;
use tim_wire::frame::{client_frame, empty_client_frame};
use tim_wire::structs::{node_kind, operation};
use tim_wire::{Command, Encoding, TimAck, TimMessage, TimNodes, WireStruct};
use tokio::sync::{mpsc, oneshot};

/// A node with two friends whose chat must stay undisturbed.
struct Peaceful {
    cluster: TestCluster,
    alice: Raw,
    bob: Raw,
    bob_id: String,
}

impl Peaceful {
    async fn begin(extra: &str) -> Self {
        let cluster = TestCluster::start_with(1, &["d0"], extra).await;
        let (_, bob_id) = cluster.friends("alice", "bob").await;
        cluster.register(0, "mallory").await;
        let alice = cluster.login(0, "alice").await;
        let mut bob = cluster.login(0, "bob").await;
        bob.offline().await;
        Self {
            cluster,
            alice,
            bob,
            bob_id,
        }
    }

    fn port(&self) -> u16 {
        self.cluster.port(0)
    }

    /// Checks that a message from Alice reaches Bob.
    async fn chats(&mut self, text: &str) {
        self.alice.say(&self.bob_id, text).await;
        assert_eq!(self.bob.text().await, text);
        self.alice.message().await;
    }

    fn nothing_is_logged(&self) {
        let log = self.cluster.log(0);
        let loud = loud_lines(&log);
        assert!(loud.is_empty(), "{loud:#?}");
    }
}

/// Returns the code of the close frame at the end of `bytes`.
fn close_code(bytes: &[u8]) -> Option<u16> {
    let begins = |rest: &&[u8]| rest[0] == 0x88 && usize::from(rest[1]) == rest.len() - 2;
    let frame = (0..bytes.len().saturating_sub(3))
        .map(|start| &bytes[start..])
        .find(begins)?;
    Some(u16::from_be_bytes([frame[2], frame[3]]))
}

#[tim_macros::scenario]
async fn only_login_and_ping_are_accepted_before_login() {
    let mut peaceful = Peaceful::begin("").await;
    let port = peaceful.port();
    let strangers = (0..=127_u8).filter(|number| ![13, 16].contains(number));
    let cut_off = strangers.map(|number| async move {
        let mut socket = Socket::upgraded(port).await;
        socket.send_message(&[number, 1, 2, 3]).await;
        let said = socket.rest().await;
        let is_alone = said[0] == 0x88 && usize::from(said[1]) == said.len() - 2;
        assert!(is_alone, "command {number} gets no answer: {said:?}");
        assert_eq!(close_code(&said), Some(1008), "command {number}");
    });
    futures::future::join_all(cut_off).await;
    peaceful.chats("undisturbed").await;
    peaceful.nothing_is_logged();
}

#[tim_macros::scenario]
async fn malformed_and_partial_frames_close_only_their_connection() {
    let mut peaceful = Peaceful::begin("[sessions]\nlogin_timeout_millis = 5000\n").await;
    let port = peaceful.port();
    let broken: [(&str, &[u8], Option<u16>); 6] = [
        ("not masked", &[0x82, 1, 13], Some(1002)),
        ("reserved bits", &[0xf2, 0x81, 0, 0, 0, 0, 13], Some(1002)),
        ("an unknown kind", &[0x87, 0x81, 0, 0, 0, 0, 13], Some(1002)),
        (
            "a control frame too long, never seen whole",
            &[0x89, 0xfe, 0xff, 0xff, 0, 0, 0, 0],
            Some(1008),
        ),
        (
            "text that is none",
            &[0x81, 0x82, 0, 0, 0, 0, 0xc3, 0x28],
            Some(1002),
        ),
        ("half a header", &[0x82], Some(1008)),
    ];
    for (what, bytes, code) in broken {
        let mut socket = Socket::upgraded(port).await;
        socket.send(bytes).await;
        assert_eq!(close_code(&socket.rest().await), code, "{what}");
    }
    let mut socket = Socket::upgraded(port).await;
    let whole = socket::message(&[16, 0x18, 4, b't']);
    socket.send(&whole[..whole.len() - 2]).await;
    assert_eq!(close_code(&socket.rest().await), Some(1008), "half a frame");
    peaceful.chats("undisturbed").await;
    peaceful.nothing_is_logged();
}

#[tim_macros::scenario]
async fn a_frame_that_is_too_large_is_refused_before_it_is_read() {
    let limits = "[limits]\nframe_bytes_max = 4096\nlogin_frame_bytes_max = 4096\n";
    let mut peaceful = Peaceful::begin(limits).await;
    let port = peaceful.port();
    for length in [4_097_u64, 1 << 31, (1 << 63) - 1] {
        let mut socket = Socket::upgraded(port).await;
        let mut header = vec![0x82, 0xff];
        header.extend_from_slice(&length.to_be_bytes());
        header.extend_from_slice(&[0; 4]);
        socket.send(&header).await;
        let said = socket.rest().await;
        assert_eq!(close_code(&said), Some(1009), "{length}");
        let text = String::from_utf8_lossy(&said).into_owned();
        assert!(text.contains("TIM-P107 limits.frame_bytes_max is 4096"), "{text}");
    }
    // The limit also applies after a login, and to fragmented messages.
    let mut client = peaceful.cluster.login(0, "mallory").await;
    client.send(vec![90; 5_000].into()).await;
    let frame = client.frame(Command::Ack).await;
    let ack = TimAck::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
    assert_eq!(ack.error.unwrap().code, Some(4104));
    assert_eq!(client.closed().await, Some(1009));
    let mut pieces = Socket::upgraded(port).await;
    let mut first = socket::message(&[16; 4_000]);
    first[0] = 0x02;
    let mut next = socket::message(&[16; 4_000]);
    next[0] = 0x00;
    pieces.send(&first).await;
    pieces.send(&next).await;
    assert_eq!(close_code(&pieces.rest().await), Some(1009));
    let (code, body) = http::request(port, "POST", "/tim2", &[14; 5_000]).await.unwrap();
    assert_eq!(code, 413);
    assert!(String::from_utf8_lossy(&body).starts_with("TIM-P107"));
    // A frame of exactly the limit is accepted.
    let mut client = Raw::connect(port).await;
    client.login("mallory", "secret").await;
    client.send(vec![90; 4_096].into()).await;
    client.ack(Command::Message).await;
    client.ping().await;
    peaceful.chats("undisturbed").await;
    peaceful.nothing_is_logged();
}

/// Returns payloads that are not a valid struct in their encoding.
fn nonsense() -> Vec<(Encoding, Vec<u8>)> {
    let nested = |depth: usize| {
        let mut text = "{\"msType\":2,\"odType\":1,\"extend\":".to_owned();
        text.extend(std::iter::repeat_n("[", depth));
        text.into_bytes()
    };
    let in_lists = |depth: u8| {
        // Nested lists in an unknown field.
        let mut bytes = vec![0xf9];
        bytes.extend(std::iter::repeat_n(0x19, usize::from(depth)));
        bytes
    };
    vec![
        (Encoding::Json, nested(100_000)),
        (
            Encoding::Json,
            [nested(50_000), b"]".repeat(50_000), b"}".to_vec()].concat(),
        ),
        (
            Encoding::Json,
            b"{\"dataString\":\"\xc3\x28\",\"msType\":2}".to_vec(),
        ),
        (Encoding::Json, vec![0xff; 1_000]),
        (Encoding::Json, Vec::new()),
        (Encoding::Thrift, in_lists(250)),
        // A string and a list that each claim a length of four billion.
        (Encoding::Thrift, vec![0x18, 0xff, 0xff, 0xff, 0xff, 0x0f]),
        (Encoding::Thrift, vec![0x19, 0xf8, 0xff, 0xff, 0xff, 0xff, 0x0f]),
        (Encoding::Thrift, vec![0x18, 2, 0xc3, 0x28, 0]),
    ]
}

#[tim_macros::scenario]
async fn malformed_payloads_get_an_error() {
    let mut peaceful = Peaceful::begin("[limits]\nlogin_frame_bytes_max = 262144\n").await;
    let mut client = peaceful.cluster.login(0, "mallory").await;
    let payloads = nonsense();
    let commands = [
        Command::Message,
        Command::Presence,
        Command::BroadcastPresence,
        Command::Business,
        Command::Nodes,
        Command::PullMessages,
    ];
    for (place, (encoding, payload)) in payloads.iter().enumerate() {
        for command in commands {
            client.send(client_frame(command, *encoding, payload)).await;
            // Frames are handled in order, so the error precedes the response to the ping.
            let ping = empty_client_frame(Command::Ping, Encoding::Thrift);
            client.send(ping).await;
            let mut answers = Vec::new();
            loop {
                let frame = client.next().await.expect("the connection stays");
                if frame.command() == Some(Command::Ping) {
                    break;
                }
                answers.push(TimAck::decode_payload(&frame.payload, Encoding::Thrift).unwrap());
            }
            let code = answers.first().and_then(|ack| ack.error.as_ref()?.code);
            // A broadcast presence has no required field.
            let may_be_fine = command == Command::BroadcastPresence;
            let refused = code.is_some_and(|code| (4_104..=4_113).contains(&code));
            assert!(refused || may_be_fine, "{place} {command:?}: {answers:?}");
            assert!(answers.iter().all(|ack| ack.tim_type == command.tim_type()));
        }
    }
    for (_, payload) in &payloads {
        let mut stranger = Raw::connect(peaceful.port()).await;
        for encoding in Encoding::ALL {
            stranger.encoding = encoding;
            stranger
                .send(client_frame(Command::Auth, encoding, payload))
                .await;
            let ack = stranger.ack(Command::Auth).await;
            let code = ack.error.unwrap().code.unwrap();
            assert!([4104, 4105, 4113].contains(&code), "{code}");
            let register = client_frame(Command::Register, encoding, payload);
            let (code, body) = http::request(peaceful.port(), "POST", "/tim2", &register)
                .await
                .unwrap();
            assert_eq!((code, body.first()), (200, Some(&Command::Ack.number())));
        }
    }
    peaceful.chats("undisturbed").await;
    peaceful.nothing_is_logged();
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn a_message_of_too_many_entries_is_refused_and_the_next_one_arrives() {
    const ENTRIES: usize = 330_000;
    let mut peaceful = Peaceful::begin("[sessions]\nlogin_interval_seconds = 0\n").await;
    let port = peaceful.port();
    for (name, session) in [("alice", &mut peaceful.alice), ("bob", &mut peaceful.bob)] {
        let mut in_json = Raw::connect(port).await;
        in_json.encoding = Encoding::Json;
        in_json.login(name, "secret").await;
        in_json.offline().await;
        *session = in_json;
    }
    // Each map alone is within the limit.
    let keys = || (0..ENTRIES).map(|number| format!("{number:x}"));
    let crowded = TimMessage {
        extend: Some(keys().map(|key| (key, String::new())).collect()),
        extra: Some(keys().map(|key| (key, Bytes::new())).collect()),
        ..TimMessage::direct(peaceful.bob_id.as_str(), operation::NORMAL)
    };
    let error = peaceful
        .alice
        .ack_of(Command::Message, &crowded)
        .await
        .error
        .unwrap();
    assert_eq!(error.code, Some(4104));
    let info = error.info.unwrap();
    assert!(info.contains("send fewer entries"), "{info}");
    peaceful.chats("hello").await;
    peaceful.nothing_is_logged();
}

#[tim_macros::scenario]
async fn hundreds_of_unauthenticated_connections_block_no_login() {
    let mut peaceful = Peaceful::begin("[sessions]\nlogin_timeout_millis = 4000\n").await;
    let port = peaceful.port();
    let mut strangers = Vec::new();
    for number in 0..600 {
        strangers.push(match number % 3 {
            0 => Socket::upgraded(port).await,
            // These two never complete an HTTP request.
            1 => Socket::plain(port).await,
            _ => {
                let mut half = Socket::plain(port).await;
                half.send(b"GET /tim HTTP/1.1\r\nHost:").await;
                half
            }
        });
    }
    peaceful.cluster.login(0, "mallory").await.ping().await;
    peaceful.chats("undisturbed").await;
    for (number, mut stranger) in strangers.into_iter().enumerate() {
        let said = stranger.rest().await;
        if number % 3 == 0 {
            assert_eq!(close_code(&said), Some(1008));
        }
    }
    peaceful.nothing_is_logged();
}

#[tim_macros::scenario]
async fn idle_unauthenticated_connection_is_evicted_at_limit() {
    let limits = "[limits]\nunauthenticated_max = 20\n[sessions]\nlogin_timeout_millis = 300000\n";
    let mut peaceful = Peaceful::begin(limits).await;
    let port = peaceful.port();
    let mut strangers = Vec::new();
    for number in 0..20 {
        strangers.push(match number % 2 {
            0 => Socket::upgraded(port).await,
            _ => Socket::plain(port).await,
        });
    }
    peaceful.cluster.login(0, "mallory").await.ping().await;
    assert_eq!(close_code(&strangers.remove(0).rest().await), Some(1013));
    // Each registration arrives at the limit. Only as many of the oldest connections as necessary are
    // evicted.
    for number in 0..3 {
        peaceful.cluster.register(0, &format!("user{number}")).await;
    }
    assert_eq!(
        strangers.remove(0).rest().await,
        b"",
        "it had sent no HTTP request"
    );
    let metrics = peaceful.cluster.until_text(0, "/metrics", "tim_stranger_yielded");
    assert!(!metrics.await.contains("limits.unauthenticated_max"));
    peaceful.chats("existing sessions continue").await;
    peaceful.nothing_is_logged();
}

#[tim_macros::scenario]
async fn connection_with_a_pending_login_is_not_evicted() {
    let (asked, mut waiting) = mpsc::unbounded_channel::<oneshot::Sender<()>>();
    let answer = move |body: String| async move {
        if body.contains("mallory") {
            let (answer, may_answer) = oneshot::channel();
            asked.send(answer).unwrap();
            may_answer.await.unwrap();
        }
        "\u{1}"
    };
    let outside = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", outside.local_addr().unwrap());
    let router = axum::Router::new().fallback(answer);
    tokio::spawn(async move { axum::serve(outside, router).await });
    let config = format!(
        "[limits]\nunauthenticated_max = 2\n[accounts.callback]\nurl = \"{url}\"\ntimeout_millis = 30000\n"
    );
    let peaceful = Peaceful::begin(&config).await;
    let port = peaceful.port();
    let mut first = Raw::connect(port).await;
    first
        .send_struct(Command::Auth, &raw::auth("mallory", "secret"))
        .await;
    let answer_first = waiting.recv().await.unwrap();
    let mut silent = Socket::upgraded(port).await;
    // The idle connection is newer, but is evicted first.
    let mut second = Raw::connect(port).await;
    assert_eq!(close_code(&silent.rest().await), Some(1013));
    second
        .send_struct(Command::Auth, &raw::auth("mallory", "wrong"))
        .await;
    let answer_second = waiting.recv().await.unwrap();
    // Both connections have a pending login, so neither can be evicted.
    let (code, body) = upgrade(port).await;
    assert_eq!(code, 503, "{body}");
    assert!(body.contains("TIM-N113") && body.contains("limits.unauthenticated_max"));
    answer_first.send(()).unwrap();
    assert!(first.ack(Command::Auth).await.ok);
    answer_second.send(()).unwrap();
    assert!(!second.ack(Command::Auth).await.ok);
    // After its failed login, the second can be evicted. One new connection takes the first's slot, and the
    // next evicts the second.
    let _newcomer = Raw::connect(port).await;
    let _another = Raw::connect(port).await;
    assert_eq!(second.closed().await, Some(1013));
    first.ping().await;
    peaceful.nothing_is_logged();
}

#[tim_macros::scenario]
async fn login_beyond_the_connection_limit_is_closed() {
    let mut peaceful = Peaceful::begin("[limits]\nconnections_max = 30\n").await;
    let port = peaceful.port();
    let mut sessions = Vec::new();
    for number in 0..28 {
        let name = format!("user{number}");
        peaceful.cluster.register(0, &name).await;
        sessions.push(peaceful.cluster.login(0, &name).await);
    }
    // The upgrade succeeds, because timgo never reconnects after status 503.
    let mut late = Raw::connect(port).await;
    late.send_struct(Command::Auth, &raw::auth("user0", "secret"))
        .await;
    let (code, why) = late.closed_because().await.unwrap();
    assert!(
        code == 1013 && why.contains("limits.connections_max"),
        "{code} {why}"
    );
    peaceful.chats("existing sessions continue").await;
    drop(sessions);
    let metrics = peaceful
        .cluster
        .until_text(0, "/metrics", "limits.connections_max");
    assert!(metrics.await.contains("tim_limit_refused"));
    peaceful.nothing_is_logged();
}

/// Requests a WebSocket upgrade, and returns the status and the text of the response.
async fn upgrade(port: u16) -> (u16, String) {
    let mut socket = Socket::plain(port).await;
    let request = "GET /tim HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
                   Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    socket.send(request.as_bytes()).await;
    let said = String::from_utf8_lossy(&socket.rest().await).into_owned();
    let code = said.split_whitespace().nth(1).and_then(|code| code.parse().ok());
    (code.unwrap_or_else(|| panic!("no code in {said}")), said)
}

/// One and a half frames arrive in the same packet as the upgrade request.
#[tim_macros::scenario]
async fn frames_sent_with_the_upgrade_request_are_handled() {
    const PING: u8 = 0x89;
    const PONG: u8 = 0x8a;
    let peaceful = Peaceful::begin("").await;
    let first = [&[PING, 0x83, 0, 0, 0, 0][..], b"one"].concat();
    // Masked so that its second half looks like the header of a large frame.
    let second = [PING, 0x83, 0x54, 0x77, 0x82, 0xfe, 0x20, 0x00, 0xed];
    let early = [&first[..], &second[..4]].concat();
    let mut hasty = Socket::upgraded_with(peaceful.port(), &early).await;
    hasty.send(&second[4..]).await;
    assert_eq!(hasty.frame().await, (PONG, b"one".to_vec()));
    assert_eq!(hasty.frame().await, (PONG, b"two".to_vec()));
    peaceful.nothing_is_logged();
}

#[tim_macros::scenario]
async fn incomplete_http_request_times_out() {
    let mut peaceful = Peaceful::begin("").await;
    let mut idle = Socket::plain(peaceful.port()).await;
    idle.send(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n").await;
    let mut slow = Socket::plain(peaceful.port()).await;
    slow.send(b"POST /tim2 HTTP/1.1\r\nHost: a\r\nContent-Length: 100\r\n\r\n\x0e\x18")
        .await;
    peaceful.chats("undisturbed").await;
    let said = String::from_utf8_lossy(&slow.rest().await).into_owned();
    // An idle keep-alive connection is closed too.
    let answered = String::from_utf8_lossy(&idle.rest().await).into_owned();
    assert!(answered.starts_with("HTTP/1.1 200"), "{answered}");
    assert!(
        said.starts_with("HTTP/1.1 408") && said.contains("TIM-P108"),
        "{said}"
    );
    peaceful.nothing_is_logged();
}

#[tim_macros::scenario]
async fn flood_is_rate_limited_with_a_retry_time_and_spares_others() {
    const BURST: usize = 50;
    const FLOOD: usize = 2_000;
    let limits = format!("[limits]\nsession_requests_per_second = {BURST}\n");
    let mut peaceful = Peaceful::begin(&limits).await;
    let bob = peaceful.bob_id.clone();
    let port = peaceful.port();
    let flood = tokio::spawn(async move {
        let mut mallory = Raw::connect(port).await;
        mallory.login("mallory", "secret").await;
        let mut refused = 0;
        let mut waits = Vec::new();
        for number in 1..=i64::try_from(FLOOD).unwrap() {
            mallory.say_with_id(&bob, "flood", Some(number)).await;
        }
        // Bob is not Mallory's friend, so messages within the rate limit are refused with another code.
        for _ in 0..FLOOD {
            let ack = mallory.ack(Command::Message).await;
            assert!(ack.t2.is_some_and(|id| id > 0), "the message is named");
            let error = ack.error.unwrap();
            if error.code == Some(5104) {
                let info = error.info.unwrap();
                assert!(
                    info.starts_with(&format!(
                        "TIM-P103 limits.session_requests_per_second is {BURST}; try again in "
                    )),
                    "{info}"
                );
                let wait = info.rsplit_once("again in ").unwrap().1;
                waits.push(wait.strip_suffix(" ms").unwrap().parse::<u64>().unwrap());
                refused += 1;
            }
        }
        mallory.ping().await;
        let wait = Duration::from_millis(*waits.last().unwrap());
        tokio::time::sleep(wait + Duration::from_millis(20)).await;
        mallory.say(&bob, "slowly now").await;
        let error = mallory.ack(Command::Message).await.error.unwrap();
        assert_eq!(error.code, Some(4105), "the rate limit has passed: {error:?}");
        refused
    });
    for number in 0..10 {
        peaceful.chats(&format!("undisturbed {number}")).await;
    }
    let refused = flood.await.unwrap();
    assert!(refused > FLOOD / 2, "{refused} of {FLOOD}");
    assert!(refused <= FLOOD - BURST, "a burst passes: {refused}");
    peaceful.nothing_is_logged();
}

#[tim_macros::scenario]
async fn burst_of_queries_is_delayed_not_refused() {
    const FRIENDS: usize = 40;
    let peaceful = Peaceful::begin("[limits]\nsession_requests_per_second = 20\n").await;
    let mut mallory = peaceful.cluster.login(0, "mallory").await;
    let question = history(DIRECT_HISTORY, &peaceful.bob_id, 0, 10);
    // As webtim does after its login.
    for _ in 0..FRIENDS {
        mallory.send_struct(Command::PullMessages, &question).await;
    }
    for _ in 0..FRIENDS {
        let answer = mallory.frame_where(|_| true).await;
        assert_eq!(answer.command(), Some(Command::PullMessages));
    }
    peaceful.nothing_is_logged();
}

#[tim_macros::scenario]
async fn query_that_would_wait_too_long_is_refused() {
    const DEVICES: usize = 12;
    let extra = format!(
        "[limits]\naccount_requests_per_second = 2\n[sessions]\nper_account_max = {DEVICES}\nper_device_class_max = {DEVICES}\n"
    );
    let cluster = TestCluster::start_with(1, &["d0"], &extra).await;
    let mallory = cluster.register(0, "mallory").await;
    let mut devices = Vec::new();
    for _ in 0..DEVICES {
        devices.push(cluster.login(0, "mallory").await);
    }
    let profile = TimNodes {
        ntype: node_kind::USER_INFO,
        nodelist: Some(vec![mallory]),
        ..TimNodes::default()
    };
    for device in &mut devices {
        device.send_struct(Command::Nodes, &profile).await;
    }
    // Two queries pass at once, and two more for each second that a query may wait.
    let mut answered = 0;
    let mut refused = 0;
    for device in &mut devices {
        let answer = device.frame_where(|_| true).await;
        match answer.command() {
            Some(Command::Nodes) => answered += 1,
            Some(Command::Ack) => {
                let ack = TimAck::decode_payload(&answer.payload, Encoding::Thrift).unwrap();
                assert_eq!(ack.error.unwrap().code, Some(5104));
                refused += 1;
            }
            other => panic!("{other:?}"),
        }
    }
    assert!(
        answered > 2 && refused > 2,
        "{answered} answered, {refused} refused"
    );
}

#[tim_macros::scenario]
async fn all_sessions_of_an_account_share_its_rate() {
    let extra = "[limits]\naccount_requests_per_second = 40\n[sessions]\nper_account_max = 4\nper_device_class_max = 4\n";
    let peaceful = Peaceful::begin(extra).await;
    let mut devices = Vec::new();
    for _ in 0..4 {
        devices.push(peaceful.cluster.login(0, "mallory").await);
    }
    let mut refused = 0;
    for device in &mut devices {
        for _ in 0..30 {
            device.say(&peaceful.bob_id, "flood").await;
        }
    }
    for device in &mut devices {
        for _ in 0..30 {
            let error = device.ack(Command::Message).await.error.unwrap();
            refused += usize::from(error.code == Some(5104));
            let info = error.info.unwrap();
            assert!(
                error.code != Some(5104) || info.contains("limits.account_requests_per_second is 40"),
                "{info}"
            );
        }
        device.ping().await;
    }
    assert!(refused > 0, "120 at once are more than 40");
    peaceful.nothing_is_logged();
}

#[tim_macros::scenario]
async fn node_stops_reading_from_a_client_that_does_not_read() {
    let mut peaceful =
        Peaceful::begin("[limits]\noutbound_bytes_max = 65536\nframe_bytes_max = 1024\nsession_requests_per_second = 0\naccount_requests_per_second = 0\n").await;
    let mut mallory = peaceful.cluster.login(0, "mallory").await;
    // Each frame gets an error of about 100 bytes. Unread errors fill the socket buffers, and then the node's
    // queue.
    let mut stream = TimMessage::direct("", operation::STREAM);
    stream.data_string = Some("x".repeat(500));
    let frame: Bytes = client_frame(
        Command::Message,
        Encoding::Thrift,
        &stream.encode_payload(Encoding::Thrift),
    );
    let mut sent = 0;
    while sent < 400_000 {
        let sending = mallory.send(frame.clone());
        if tokio::time::timeout(Duration::from_secs(2), sending)
            .await
            .is_err()
        {
            break;
        }
        sent += 1;
    }
    assert!(sent < 400_000, "the server stops to read");
    peaceful.chats("undisturbed").await;
    // Once the client reads, every frame that was sent completely has its response.
    for _ in 0..sent {
        assert_eq!(mallory.error_code(Command::Message).await, 4104);
    }
    peaceful.nothing_is_logged();
}

#[tim_macros::scenario]
async fn password_change_attempts_share_the_failed_login_limit() {
    let mut peaceful = Peaceful::begin("[limits]\nfailed_logins_per_address_per_minute = 1\n").await;
    let found = &mut peaceful.alice;
    for (guess, codes) in [
        ("a guess", &[4105, 4112][..]),
        ("another guess", &[5104][..]),
        ("secret", &[5104][..]),
    ] {
        let change = password_change(Some(guess), Some("mine now"));
        found.send_struct(Command::Business, &change).await;
        for code in codes {
            let error = found.ack(Command::Business).await.error.unwrap();
            assert_eq!(error.code, Some(*code), "{guess}");
        }
    }
    peaceful.chats("undisturbed").await;
    peaceful.nothing_is_logged();
}

#[tim_macros::scenario]
async fn logins_and_registrations_are_rate_limited_and_disabled_commands_refused() {
    let extra = "[limits]\nfailed_logins_per_address_per_minute = 10\nregistrations_per_address_per_minute = 5\n\
                 [sessions]\ncommands_off = [15, 21, 42, 95]\n";
    let mut peaceful = Peaceful::begin(extra).await;
    let port = peaceful.port();
    let mut codes = Vec::new();
    for _ in 0..11 {
        let mut mallory = Raw::connect(port).await;
        mallory
            .send_struct(Command::Auth, &raw::auth("bob", "guess"))
            .await;
        let error = mallory.login_answer().await.error.unwrap();
        codes.push(error.code.unwrap());
        let info = error.info.unwrap();
        assert!(
            error.code == Some(4105) || info.contains("limits.failed_logins_per_address_per_minute is 10"),
            "{info}"
        );
    }
    assert_eq!(codes[..10], [4105; 10]);
    assert_eq!(codes[10], 5104);
    // An account with a recent login can still log in from that address.
    peaceful.bob.close().await;
    peaceful.bob = peaceful.cluster.login(0, "bob").await;
    // Three accounts are registered already.
    let register = async |name: &str| {
        let auth = raw::auth(name, "secret");
        raw::post(port, Command::Register, Encoding::Json, &auth).await
    };
    assert!(register("dave").await.ok && register("erin").await.ok);
    let error = register("frank").await.error.unwrap();
    assert_eq!(error.code, Some(5104));
    let info = error.info.unwrap();
    assert!(
        info.starts_with("TIM-P103 limits.registrations_per_address_per_minute is 5"),
        "{info}"
    );
    let token = raw::post(port, Command::Token, Encoding::Json, &raw::auth("bob", "secret")).await;
    assert_eq!(token.error.unwrap().code, Some(4107));
    for number in [21_u8, 42, 95] {
        let alice = &mut peaceful.alice;
        alice
            .send(vec![number, 0, 0, 0, 9, b'a', b'|', b'x', b'y'].into())
            .await;
        let frame = alice.frame(Command::Ack).await;
        let ack = TimAck::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
        assert_eq!(ack.tim_type, number.cast_signed());
        let error = ack.error.unwrap();
        assert_eq!(error.code, Some(4107));
        assert!(
            error
                .info
                .unwrap()
                .starts_with(&format!("TIM-P102 command {number}"))
        );
    }
    peaceful.chats("undisturbed").await;
    peaceful.nothing_is_logged();
}
