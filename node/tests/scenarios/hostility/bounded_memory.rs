//! The memory that clients can make a node hold is bounded, whatever they send and however slowly. Each test
//! checks a row of the table in docs/reference/memory.md, most of them against the memory of a node's
//! process.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::databases::Databases;
use crate::support::raw::{self, Raw};
use crate::support::socket::{self, Socket};
use crate::support::stream::big_frame;
use crate::support::{TestCluster, Wait};
use std::sync::Mutex;
use std::time::Duration;
use tim_core::id::AccountId;
use tim_store::account;
use tim_wire::structs::business;
use tim_wire::{Command, Encoding, TimReq, WireStruct};

const KIB: usize = 1 << 10;

/// Returns the peak resident memory of the first node, in KiB.
fn peak_kib(cluster: &TestCluster) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", cluster.pid(0))).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmHWM:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn partial_frames_before_login_stay_within_the_documented_memory() {
    const CONNECTIONS: usize = 3_000;
    /// The bound per connection in docs/reference/memory.md.
    const STATED_KIB: usize = 48;
    let cluster = TestCluster::start_with(1, &["d0"], "[sessions]\nlogin_timeout_millis = 300000\n").await;
    let (_, bob_id) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    let port = cluster.port(0);
    let before = peak_kib(&cluster);
    // A 1 MiB login is sent up to the login frame limit, or well beyond it. A registration lacks only its
    // last byte.
    let login = socket::message(&vec![16; 1 << 20]);
    let request = b"POST /tim2 HTTP/1.1\r\nHost: a\r\nContent-Length: 8192\r\n\r\n";
    let registration = [&request[..], &[14; 8 * KIB - 1]].concat();
    let mut strangers = Vec::with_capacity(CONNECTIONS);
    for number in 0..CONNECTIONS {
        let (mut stranger, sent) = match number % 4 {
            0 => (Socket::plain(port).await, &registration[..]),
            1 => (Socket::upgraded(port).await, &login[..8 * KIB - 1]),
            _ => (Socket::upgraded(port).await, &login[..60 * KIB]),
        };
        stranger.send(sent).await;
        strangers.push(stranger);
    }
    // By the time of this echo, the node has read everything that was sent.
    alice.say(&bob_id, "undisturbed").await;
    alice.message().await;
    let more = peak_kib(&cluster) - before;
    assert!(
        more <= CONNECTIONS * STATED_KIB,
        "{more} KiB for {CONNECTIONS} connections, {} each",
        more / CONNECTIONS
    );
}

/// The frame limit of the next two tests, and how much of a frame they send. With the default they would have
/// to send gigabytes.
const FRAME_BYTES_MAX: usize = 1 << 20;
const SENT_BYTES: usize = 900 * KIB;
const SENDERS: usize = 200;

/// Returns the memory bound for a limit: the limit plus the frames that each core is processing, doubled for
/// freed memory that the allocator retains.
fn stated_kib(limit_mib: usize) -> usize {
    let cores = std::thread::available_parallelism().unwrap().get();
    2 * (limit_mib * KIB + cores * 5 * FRAME_BYTES_MAX / KIB)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn unfinished_large_frames_stay_within_the_documented_memory() {
    const LIMIT_MIB: usize = 16;
    let extra = format!(
        "[limits]\nframe_bytes_max = {FRAME_BYTES_MAX}\ninbound_bytes_per_node_max = {}\n",
        LIMIT_MIB << 20
    );
    let cluster = TestCluster::start_with(1, &["d0"], &extra).await;
    let (_, bob_id) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    let port = cluster.port(0);
    let before = peak_kib(&cluster);
    let frame = socket::message(&vec![Command::Message.number(); FRAME_BYTES_MAX - KIB]);
    let mut senders = Vec::with_capacity(SENDERS);
    for number in 0..SENDERS {
        let name = format!("sender{number}");
        cluster.register(0, &name).await;
        let mut sender = Socket::upgraded(port).await;
        let login = raw::auth(&name, "secret").encode_payload(Encoding::Thrift);
        sender
            .send_message(&[&[Command::Auth.number()][..], &login].concat())
            .await;
        while sender.frame().await.1.first() != Some(&Command::Ack.number()) {}
        sender.send(&frame[..SENT_BYTES]).await;
        senders.push(sender);
    }
    alice.say(&bob_id, "undisturbed").await;
    alice.message().await;
    let more = peak_kib(&cluster) - before;
    let stated = stated_kib(LIMIT_MIB);
    let sent = SENDERS * SENT_BYTES / KIB;
    assert!(
        more <= stated && stated < sent / 2,
        "{more} KiB of {sent}; {stated} are stated"
    );
}

/// Holds the write lock of the only database until it is dropped.
struct Lock(
    Option<std::sync::mpsc::Sender<()>>,
    Option<std::thread::JoinHandle<()>>,
);

impl Lock {
    async fn hold(cluster: &TestCluster, account: &str) -> Self {
        let account = AccountId::new(account).unwrap();
        let (database, epoch) = Databases::of(cluster).await.at(account.as_bytes());
        let (release, released) = std::sync::mpsc::channel::<()>();
        let (held, is_held) = tokio::sync::oneshot::channel();
        let thread = std::thread::spawn(move || {
            let released = Mutex::new(released);
            let held = Mutex::new(Some(held));
            let change = |_: &mut tim_store::Account| {
                if let Some(held) = held.lock().unwrap().take() {
                    held.send(()).unwrap();
                }
                let _ = released.lock().unwrap().recv();
                false
            };
            let runtime = tokio::runtime::Runtime::new().unwrap();
            // The node also writes, and may win the lock many times.
            while held.lock().unwrap().is_some() {
                let changed = runtime.block_on(account::change(&database, epoch, &account, &change));
                assert!(
                    !changed.is_ok_and(|account| account.is_none()),
                    "there is the account"
                );
            }
        });
        is_held.await.unwrap();
        Self(Some(release), Some(thread))
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        drop(self.0.take());
        let _ = self.1.take().map(std::thread::JoinHandle::join);
    }
}

/// Whether a message was refused because of the memory limit. An accepted one gets no response while the
/// database is locked, or a database timeout on a slow machine.
async fn is_refused(sender: &mut Raw, command: Command) -> bool {
    let answer = tokio::time::timeout(Duration::from_millis(50), sender.ack(command)).await;
    let Ok(ack) = answer else { return false };
    let info = ack.error.unwrap().info.unwrap();
    let is_refused = info.contains("limits.submitted_bytes_per_node_max");
    assert!(is_refused || info.contains("TIM-S109"), "{info}");
    is_refused
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn messages_queued_for_a_database_stay_within_the_documented_memory() {
    const LIMIT_MIB: usize = 16;
    let extra = format!(
        "[limits]\nframe_bytes_max = {FRAME_BYTES_MAX}\nsubmitted_bytes_per_node_max = {}\n[accounts]\nallow_non_friend_messages = true\n",
        LIMIT_MIB << 20
    );
    let cluster = TestCluster::start_with(1, &["d0"], &extra).await;
    let bob = cluster.register(0, "bob").await;
    let mut senders = Vec::with_capacity(SENDERS);
    for number in 0..SENDERS {
        let name = format!("sender{number}");
        cluster.register(0, &name).await;
        senders.push(cluster.login(0, &name).await);
    }
    let before = peak_kib(&cluster);
    let lock = Lock::hold(&cluster, &bob).await;
    let text = "x".repeat(SENT_BYTES);
    let mut waiting = Vec::with_capacity(SENDERS);
    for (number, mut sender) in senders.into_iter().enumerate() {
        let command = [Command::Message, Command::BigBinary][number % 2];
        if command == Command::Message {
            sender.say(&bob, &text).await;
        } else {
            // Sends two WebSocket messages, the first of which is small.
            let frame = big_frame(command, &bob, text.as_bytes());
            sender.send(frame.slice(..20)).await;
            sender.send(frame.slice(20..)).await;
        }
        // Sends one at a time if the machine keeps up, because inbound frames have their own limit.
        if !is_refused(&mut sender, command).await {
            waiting.push((sender, command));
        }
    }
    let mut wait = Wait::start();
    while waiting.len() >= SENDERS / 2 {
        assert!(wait.progresses(|| waiting.len()), "{} wait", waiting.len());
        let mut still = Vec::new();
        for (mut sender, command) in waiting {
            if !is_refused(&mut sender, command).await {
                still.push((sender, command));
            }
        }
        waiting = still;
    }
    assert!(!waiting.is_empty(), "messages within the limit are accepted");
    let more = peak_kib(&cluster) - before;
    let stated = stated_kib(LIMIT_MIB);
    let sent = SENDERS * SENT_BYTES / KIB;
    assert!(
        more <= stated && stated < sent / 2,
        "{more} KiB of {sent}; {stated} are stated"
    );
    drop(lock);
}

#[tim_macros::scenario]
async fn closed_sessions_messages_count_against_the_limit_until_they_are_stored() {
    let mut cluster = TestCluster::prepare(2, &["d0"]);
    cluster.extra = format!("[limits]\nsubmitted_bytes_per_node_max = {}\n", 1 << 20);
    cluster.membership = "suspicion_millis = 120000\n";
    cluster.run_all().await;
    let (alice, bob) = cluster.friends("alice", "bob").await;
    let (carol, dave) = cluster.friends("carol", "dave").await;
    let leaving = [cluster.login(0, "alice").await, cluster.login(1, "bob").await];
    let mut first = cluster.login(0, "carol").await;
    let mut second = cluster.login(1, "dave").await;
    let text = "x".repeat(600 * KIB);

    // One of the two nodes cannot reach the conversation's home.
    cluster.cut(0, 1);
    for (mut sender, to) in leaving.into_iter().zip([&bob, &alice]) {
        sender.say(to, &text).await;
        cluster.advance(Duration::from_millis(500)).await;
        sender.close_with(1000).await;
    }
    cluster.advance(Duration::from_millis(500)).await;
    first.say(&dave, &text).await;
    second.say(&carol, &text).await;
    let (ack, index) = tokio::select! {
        ack = first.ack(Command::Message) => (ack, 0),
        ack = second.ack(Command::Message) => (ack, 1),
    };
    let info = ack.error.unwrap().info.unwrap();
    assert!(info.contains("limits.submitted_bytes_per_node_max"), "{info}");

    cluster.heal(0, 1);
    cluster.advance(Duration::from_secs(10)).await;
    let (mut refused, to) = if index == 0 {
        (first, dave)
    } else {
        (second, carol)
    };
    let again = "y".repeat(600 * KIB);
    refused.say(&to, &again).await;
    while refused.message().await.data_string.as_ref() != Some(&again) {}
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn oldest_stalled_request_is_evicted() {
    const ASKING: usize = 12;
    /// Each request counts as four times its size.
    const ROOM_FOR: usize = 2;
    let extra = format!("[limits]\ninbound_bytes_per_node_max = {}\n", 16 << 20);
    let cluster = TestCluster::start_with(1, &["d0"], &extra).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    let mut asking = Vec::with_capacity(ASKING);
    for number in 0..ASKING {
        let name = format!("asking{number}");
        cluster.register(0, &name).await;
        asking.push(cluster.login(0, &name).await);
    }
    let lock = Lock::hold(&cluster, &bob).await;
    let request = TimReq {
        rtype: Some(business::ADD_ROSTER),
        node: Some(bob.clone()),
        req_str: Some(String::new()),
        req_str2: Some("x".repeat(1_500 * KIB)),
        ..TimReq::default()
    };
    for client in &mut asking {
        client.send_struct(Command::Business, &request).await;
    }
    let mut wait = Wait::start();
    while asking.len() > ROOM_FOR {
        assert!(wait.progresses(|| asking.len()), "{} are left", asking.len());
        let mut left = Vec::new();
        for mut client in asking {
            match tokio::time::timeout(Duration::from_millis(20), client.closed()).await {
                // If part of the frame is unread, the kernel resets the connection, and there is no close
                // code.
                Ok(code) => assert!(code.is_none_or(|code| code == 1013), "{code:?}"),
                Err(_) => left.push(client),
            }
        }
        asking = left;
    }
    alice.say(&bob, &"x".repeat(500 * KIB)).await;
    drop(lock);
    assert_eq!(
        alice.message().await.data_string.map(|text| text.len()),
        Some(500 * KIB)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn unread_live_streams_stay_within_the_documented_memory() {
    const MIB: usize = KIB * KIB;
    const VIEWERS: usize = 32;
    /// Nearly the largest frame, and more than a socket buffers.
    const FRAME: usize = 8 * MIB - KIB;
    const UNREAD_MAX: usize = 32 * MIB;
    /// From docs/reference/memory.md: stream frames in flight, and the frames that each core is
    /// processing.
    const IN_FLIGHT: usize = 16 * MIB;
    const PER_CORE: usize = 40 * MIB;
    let extra = format!("[limits]\noutbound_bytes_per_node_max = {UNREAD_MAX}\n");
    let cluster = TestCluster::start_with(1, &["d0"], &extra).await;
    cluster.register(0, "owner").await;
    let mut owner = cluster.login(0, "owner").await;
    let before = peak_kib(&cluster);
    let frame = vec![7; FRAME];
    let mut viewers = Vec::with_capacity(VIEWERS);
    for number in 0..VIEWERS {
        let name = format!("viewer{number}");
        cluster.register(0, &name).await;
        let mut viewer = cluster.login(0, &name).await;
        let room = owner.create_room().await;
        assert!(viewer.subscribe(&room, true).await.ok);
        // One frame is being written, and one is queued.
        for _ in 0..2 {
            owner.push(&room, &frame).await;
            owner.ping().await;
        }
        viewers.push(viewer);
    }
    // The last viewer is not evicted. It receives its frame only after all earlier pushes have been
    // forwarded.
    let heard = viewers.last_mut().unwrap().stream().await;
    assert_eq!(heard.body.len(), FRAME);
    let more = peak_kib(&cluster) - before;
    let cores = std::thread::available_parallelism().unwrap().get();
    let stated = (UNREAD_MAX + IN_FLIGHT + cores * PER_CORE) / KIB;
    // The allocator retains some freed memory.
    assert!(
        more <= 2 * stated,
        "{more} KiB for {VIEWERS} viewers; {stated} are stated"
    );
}
