//! What clients make a node hold is bounded in bytes, whatever they send and however slowly: each test holds a line of the table in
//! docs/explanation/threat-model.md against the memory of a node's process.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::databases::Databases;
use crate::support::raw::{self, Raw};
use crate::support::socket::{self, Socket};
use crate::support::stream::big_frame;
use crate::support::{PATIENCE, TestCluster};
use std::sync::Mutex;
use std::time::Duration;
use tim_core::id::AccountId;
use tim_wire::structs::business;
use tim_wire::{Command, Encoding, TimReq, WireStruct};

const KIB: usize = 1 << 10;

/// The most memory that a node's process has had, in KiB.
fn peak_kib(cluster: &TestCluster) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", cluster.pid(0))).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmHWM:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn thousands_of_half_frames_before_a_login_take_the_memory_that_is_stated() {
    const STRANGERS: usize = 3_000;
    /// docs/explanation/threat-model.md
    const STATED_KIB: usize = 48;
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.extra = "[sessions]\nlogin_timeout_millis = 300000\n".to_owned();
    cluster.run_all().await;
    let (_, bob_id) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    let port = cluster.nodes[0].client_port;
    let before = peak_kib(&cluster);
    // Of a login of a mebibyte comes as much as is taken, or a good deal more; of a registration all but the last byte.
    let login = socket::message(&vec![16; 1 << 20]);
    let request = b"POST /tim2 HTTP/1.1\r\nHost: a\r\nContent-Length: 8192\r\n\r\n";
    let registration = [&request[..], &[14; 8 * KIB - 1]].concat();
    let mut strangers = Vec::with_capacity(STRANGERS);
    for number in 0..STRANGERS {
        let (mut stranger, sent) = match number % 4 {
            0 => (Socket::plain(port).await, &registration[..]),
            1 => (Socket::upgraded(port).await, &login[..8 * KIB - 1]),
            _ => (Socket::upgraded(port).await, &login[..60 * KIB]),
        };
        stranger.send(sent).await;
        strangers.push(stranger);
    }
    // Whatever was sent has been looked at when this is answered.
    alice.say(&bob_id, "undisturbed").await;
    alice.message().await;
    let more = peak_kib(&cluster) - before;
    assert!(
        more <= STRANGERS * STATED_KIB,
        "{more} KiB for {STRANGERS} strangers, {} each",
        more / STRANGERS
    );
}

/// Largest frame of the two tests below, and how much of one is sent: with the default they would have to send gigabytes.
const FRAME_BYTES_MAX: usize = 1 << 20;
const SENT_BYTES: usize = 900 * KIB;
const SENDERS: usize = 200;

/// What a limit of so many mebibytes lets a node take: it, the frames at hand of each core, and what the allocator keeps of memory that
/// was freed.
fn stated_kib(limit_mib: usize) -> usize {
    let cores = std::thread::available_parallelism().unwrap().get();
    2 * (limit_mib * KIB + cores * 5 * FRAME_BYTES_MAX / KIB)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn large_frames_that_never_end_take_the_memory_that_is_stated() {
    const LIMIT_MIB: usize = 16;
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.extra = format!(
        "[limits]\nframe_bytes_max = {FRAME_BYTES_MAX}\ninbound_bytes_per_node_max = {}\n",
        LIMIT_MIB << 20
    );
    cluster.run_all().await;
    let (_, bob_id) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    let port = cluster.nodes[0].client_port;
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

/// Keeps everybody from writing to the only database until it is dropped.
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
            let (released, held) = (Mutex::new(released), Mutex::new(Some(held)));
            let change = |_: &mut tim_store::Account| {
                if let Some(held) = held.lock().unwrap().take() {
                    held.send(()).unwrap();
                }
                let _ = released.lock().unwrap().recv();
                false
            };
            let runtime = tokio::runtime::Runtime::new().unwrap();
            // The node writes as well, and may be faster many times.
            while held.lock().unwrap().is_some() {
                let changed = runtime.block_on(database.change_account(epoch, &account, &change));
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

/// Whether a message was refused because of the memory limit. An accepted one gets no response while the database is locked,
/// or a database timeout on a slow machine.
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
async fn messages_that_wait_for_a_database_take_the_memory_that_is_stated() {
    const LIMIT_MIB: usize = 16;
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.extra = format!(
        "[limits]\nframe_bytes_max = {FRAME_BYTES_MAX}\nsubmitted_bytes_per_node_max = {}\n[accounts]\nstrangers_may_write = true\n",
        LIMIT_MIB << 20
    );
    cluster.run_all().await;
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
            // In two messages, of which the first looks small.
            let frame = big_frame(command, &bob, text.as_bytes());
            sender.send(frame.slice(..20)).await;
            sender.send(frame.slice(20..)).await;
        }
        // One after the other as far as the machine keeps up, since frames on their way have a limit of their own.
        if !is_refused(&mut sender, command).await {
            waiting.push((sender, command));
        }
    }
    let deadline = tokio::time::Instant::now() + PATIENCE;
    while waiting.len() >= SENDERS / 2 {
        assert!(tokio::time::Instant::now() < deadline, "{} wait", waiting.len());
        let mut still = Vec::new();
        for (mut sender, command) in waiting {
            if !is_refused(&mut sender, command).await {
                still.push((sender, command));
            }
        }
        waiting = still;
    }
    assert!(!waiting.is_empty(), "what there is room for is taken");
    let more = peak_kib(&cluster) - before;
    let stated = stated_kib(LIMIT_MIB);
    let sent = SENDERS * SENT_BYTES / KIB;
    assert!(
        more <= stated && stated < sent / 2,
        "{more} KiB of {sent}; {stated} are stated"
    );
    drop(lock);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn of_large_requests_that_are_not_answered_the_oldest_yield_and_none_is_in_the_way_of_messages() {
    const ASKING: usize = 12;
    /// Each counts four times its size.
    const ROOM_FOR: usize = 2;
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.extra = format!("[limits]\ninbound_bytes_per_node_max = {}\n", 16 << 20);
    cluster.run_all().await;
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
    let deadline = tokio::time::Instant::now() + PATIENCE;
    while asking.len() > ROOM_FOR {
        assert!(
            tokio::time::Instant::now() < deadline,
            "{} are left",
            asking.len()
        );
        let mut left = Vec::new();
        for mut client in asking {
            match tokio::time::timeout(Duration::from_millis(20), client.closed()).await {
                // Where some of its frame is still unread the system resets the connection, and nothing is told.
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
async fn live_streams_that_nobody_reads_take_the_memory_that_is_stated() {
    const MIB: usize = KIB * KIB;
    const VIEWERS: usize = 32;
    /// Nearly the largest frame, and more than a socket takes by itself.
    const FRAME: usize = 8 * MIB - KIB;
    const UNREAD_MAX: usize = 32 * MIB;
    /// docs/explanation/threat-model.md: live streams on their way, and the frames at hand of each core.
    const ON_THEIR_WAY: usize = 16 * MIB;
    const AT_HAND: usize = 40 * MIB;
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.extra = format!("[limits]\noutbound_bytes_per_node_max = {UNREAD_MAX}\n");
    cluster.run_all().await;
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
        // One is being written, and one waits.
        for _ in 0..2 {
            owner.push(&room, &frame).await;
            owner.ping().await;
        }
        viewers.push(viewer);
    }
    // Who came last is in nobody's way. It hears nothing before all that was pushed earlier has been handed on.
    let heard = viewers.last_mut().unwrap().stream().await;
    assert_eq!(heard.body.len(), FRAME);
    let more = peak_kib(&cluster) - before;
    let cores = std::thread::available_parallelism().unwrap().get();
    let stated = (UNREAD_MAX + ON_THEIR_WAY + cores * AT_HAND) / KIB;
    // The allocator keeps some of what was freed.
    assert!(
        more <= 2 * stated,
        "{more} KiB for {VIEWERS} viewers; {stated} are stated"
    );
}
