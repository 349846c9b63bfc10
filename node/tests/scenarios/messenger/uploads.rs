//! Resumable uploads: the protocol, what is left in the store, and the Rust client.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::attachments::{bucket_contents, content};
use crate::support::database::Seaweed;
use crate::support::messenger::{request, with_peer};
use crate::support::nginx::{Nginx, http_proxy};
use crate::support::person::Person;
use crate::support::raw::DOMAIN;
use crate::support::{TestCluster, WAIT_TIMEOUT, eventually, http};
use std::time::Duration;
use tim_client::messenger::{Chat, MessengerOptions, TransferError};
use tim_client::{Client, Credentials, Events, Options};
use tim_test_support::proxy::{ANY_PORT, Link, Proxy};
use tim_wire::extension::message::ATTACHMENT;
use tim_wire::extension::{TimAttachment, TimRequest, op};
use tim_wire::structs::operation;
use tim_wire::{Command, TimMessage};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const PART: usize = 1 << 20;
const TUS: (&str, &str) = ("Tus-Resumable", "1.0.0");
const OFFSET_STREAM: &str = "application/offset+octet-stream";

/// Uploads to the account's own conversation.
impl Person {
    async fn reserve(&mut self, size: usize) -> TimAttachment {
        let upload = TimRequest {
            name: Some("file".to_owned()),
            size: Some(size as i64),
            ..with_peer(op::UPLOAD, &self.id)
        };
        self.raw.call(upload).await.attachment.unwrap()
    }

    async fn used_bytes(&mut self) -> usize {
        let limits = self.raw.call(request(op::INFO)).await.limits;
        limits.unwrap().attachment_used_bytes as usize
    }

    /// Sends an upload, and downloads the message's file.
    async fn read_back(&mut self, port: u16, upload: &TimAttachment) -> Vec<u8> {
        let mut message = TimMessage::direct(&self.id, operation::NORMAL);
        message.extend = Some([(ATTACHMENT.to_owned(), upload.id.clone())].into());
        self.raw.send_struct(Command::Message, &message).await;
        let download = TimRequest {
            mid: self.raw.message().await.mid,
            ..with_peer(op::DOWNLOAD, &self.id)
        };
        let path = self.raw.call(download).await.attachment.unwrap().path;
        assert_eq!(offset(port, &path).await, Err(403), "a download's path");
        http::request(port, "GET", &path, &[]).await.unwrap().1
    }
}

/// Returns the offset, or the status of a refusal.
async fn offset(port: u16, path: &str) -> Result<usize, u16> {
    let head = http::exchange(port, "HEAD", path, &[TUS]).await.unwrap();
    assert_eq!(head.headers["tus-resumable"], "1.0.0");
    if head.code != 200 {
        return Err(head.code);
    }
    assert_eq!(head.headers["cache-control"], "no-store");
    Ok(head.headers["upload-offset"].parse().unwrap())
}

async fn patch(port: u16, path: &str, offset: usize, content: &[u8]) -> u16 {
    let offset = offset.to_string();
    let headers = [TUS, ("Content-Type", OFFSET_STREAM), ("Upload-Offset", &offset)];
    let sent = http::request_with(port, ("PATCH", path), &headers, content);
    sent.await.unwrap().0
}

/// Begins a `PATCH` of `content[range.start..]`, and sends only `range`.
async fn begin_patch(port: u16, path: &str, content: &[u8], range: std::ops::Range<usize>) -> TcpStream {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let head = format!(
        "PATCH {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nTus-Resumable: 1.0.0\r\n\
         Content-Type: {OFFSET_STREAM}\r\nUpload-Offset: {}\r\nContent-Length: {}\r\n\r\n",
        range.start,
        content.len() - range.start
    );
    socket.write_all(head.as_bytes()).await.unwrap();
    socket.write_all(&content[range]).await.unwrap();
    socket
}

async fn status(mut socket: TcpStream) -> u16 {
    let mut response = String::new();
    let read = socket.read_to_string(&mut response);
    // Only ends a hang: the node shows no progress while it encrypts 100 MB.
    tokio::time::timeout(10 * WAIT_TIMEOUT, read)
        .await
        .unwrap()
        .unwrap();
    response[9..12].parse().unwrap()
}

async fn await_offset(port: u16, path: &str, expected: usize) {
    let what = format!("the offset is {expected}");
    eventually(&what, async || offset(port, path).await == Ok(expected)).await;
}

/// Uploads a file through two nodes, over a broken connection and past a request that is still open.
async fn upload_with_interruptions(cluster: &TestCluster, size: usize) {
    let ports = [0, 1].map(|node| cluster.port(node));
    let content = content(size);
    let mut alice = cluster.person(0, "alice").await;
    let upload = alice.reserve(size).await;
    let path = upload.path.as_str();
    let broken = PART + 7;
    assert_eq!(
        (upload.resumable, offset(ports[0], path).await),
        (Some(true), Ok(0))
    );
    drop(begin_patch(ports[0], path, &content, 0..broken).await);
    await_offset(ports[1], path, broken).await;
    assert_eq!(patch(ports[1], path, 0, b"x").await, 409);
    assert_eq!(patch(ports[1], path, broken, &content[broken - 1..]).await, 413);
    assert_eq!(
        http::request(ports[1], "PUT", path, &content).await.unwrap().0,
        409
    );

    // This request saves up to the end of the second part, and then offers other bytes for what follows.
    let other = [&content[..2 * PART], &vec![1; size - 2 * PART]].concat();
    let mut stale = begin_patch(ports[1], path, &other, broken..2 * PART + 1).await;
    await_offset(ports[0], path, 2 * PART).await;
    assert_eq!(
        patch(ports[0], path, 2 * PART, &content[2 * PART..][..9]).await,
        204
    );
    stale.write_all(&other[2 * PART + 1..]).await.unwrap();
    assert_eq!(status(stale).await, 409);

    let rest = 2 * PART + 9;
    assert_eq!(patch(ports[1], path, rest, &content[rest..]).await, 204);
    assert_eq!(offset(ports[0], path).await, Ok(size));
    assert!(alice.read_back(ports[0], &upload).await == content);
    assert_eq!(alice.used_bytes().await, size);
}

#[tim_macros::scenario]
async fn upload_resumes_on_another_node_and_leaves_one_file() {
    let mut cluster = TestCluster::prepare(2, &["d0"]).steady().with_attachments("");
    cluster.run_all().await;
    Box::pin(upload_with_interruptions(&cluster, 2 * PART + 100)).await;
    assert_eq!(cluster.attachment_files().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a server"]
async fn upload_resumes_on_s3_and_leaves_one_object() {
    let s3 = Seaweed::start().unwrap();
    let mut cluster = TestCluster::prepare(2, &["d0"]).steady().with_s3(&s3);
    cluster.run_all().await;
    Box::pin(upload_with_interruptions(&cluster, 6 * PART)).await;
    eventually("one object is left", async || bucket_contents(&s3) == (1, 0)).await;
}

/// Uploads 100 MB over a connection that breaks once. Returns the most memory that this adds to the node, in
/// KiB.
async fn memory_of_large_upload(mut cluster: TestCluster) -> u64 {
    const SIZE: usize = 100_000_000;
    const BROKEN: usize = SIZE / 2;
    cluster.run_all().await;
    let port = cluster.port(0);
    let content = content(SIZE);
    let mut alice = cluster.person(0, "alice").await;
    let before = cluster.anonymous_kib(0);
    let upload = alice.reserve(SIZE).await;
    let mut uploading = Box::pin(async {
        drop(begin_patch(port, &upload.path, &content, 0..BROKEN).await);
        await_offset(port, &upload.path, BROKEN).await;
        status(begin_patch(port, &upload.path, &content, BROKEN..SIZE).await).await
    });
    let mut peak = before;
    let mut samples = tokio::time::interval(Duration::from_millis(5));
    let code = loop {
        tokio::select! {
            code = &mut uploading => break code,
            _ = samples.tick() => peak = peak.max(cluster.anonymous_kib(0)),
        }
    };
    assert_eq!(code, 204);
    alice.raw = cluster.login(0, "alice").await;
    assert!(alice.read_back(port, &upload).await == content);
    peak - before
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn interrupted_upload_of_100_mb_takes_bounded_memory() {
    let s3 = Seaweed::start().unwrap();
    let prepare = || TestCluster::prepare(1, &["d0"]).steady();
    let directory = Box::pin(memory_of_large_upload(prepare().with_attachments(""))).await;
    let bucket = Box::pin(memory_of_large_upload(prepare().with_s3(&s3))).await;
    eprintln!("the upload added {directory} KiB with a directory and {bucket} KiB with S3");
    assert!(directory.max(bucket) * 1_024 < 16_000_000);
}

async fn crash_and_restart(cluster: &mut TestCluster, alice: &mut Person, minutes_later: u64) {
    cluster.kill(0);
    cluster.skip_time(Duration::from_mins(minutes_later));
    cluster.run(0).await;
    alice.raw = cluster.login(0, "alice").await;
}

#[tim_macros::scenario]
async fn parts_survive_a_crash_and_are_deleted_when_cancelled_lost_or_abandoned() {
    let settings = "idle_timeout_millis = 2000\nsweep_interval_seconds = 60";
    let mut cluster = TestCluster::prepare(1, &["d0"]).with_attachments(settings);
    cluster.run_all().await;
    let port = cluster.port(0);
    let content = content(1_000);
    let mut alice = cluster.person(0, "alice").await;

    let cancelled = alice.reserve(1_000).await;
    assert_eq!(
        status(begin_patch(port, &cancelled.path, &content, 0..400).await).await,
        408
    );
    assert_eq!(patch(port, &cancelled.path, 400, &content[400..500]).await, 204);
    let is_plain = |file| {
        std::fs::read(file)
            .unwrap()
            .windows(16)
            .any(|bytes| bytes == &content[..16])
    };
    assert!(!cluster.attachment_files().into_iter().any(is_plain));
    let headers = [("X-HTTP-Method-Override", "DELETE")];
    let deleted = http::exchange(port, "POST", &cancelled.path, &headers).await;
    assert_eq!(
        (deleted.unwrap().code, cluster.attachment_files()),
        (204, Vec::new())
    );
    assert_eq!(
        (offset(port, &cancelled.path).await, alice.used_bytes().await),
        (Err(404), 0)
    );

    // As after a restore, since backups leave parts out.
    let resumed = alice.reserve(1_000).await;
    assert_eq!(patch(port, &resumed.path, 0, &[1; 400]).await, 204);
    std::fs::remove_file(&cluster.attachment_files()[0]).unwrap();
    assert_eq!(patch(port, &resumed.path, 400, &content[400..]).await, 503);
    assert_eq!(patch(port, &resumed.path, 0, &content[..400]).await, 204);

    let abandoned = alice.reserve(1_000).await;
    let unused = alice.reserve(1_000).await;
    assert_eq!(patch(port, &abandoned.path, 0, &content[..400]).await, 204);
    crash_and_restart(&mut cluster, &mut alice, 30).await;
    assert_eq!(offset(port, &unused.path).await, Err(403));
    assert_eq!(patch(port, &resumed.path, 400, &content[400..]).await, 204);
    assert!(alice.read_back(port, &resumed).await == content);
    assert_eq!(
        (alice.used_bytes().await, cluster.attachment_files().len()),
        (3_000, 2)
    );

    crash_and_restart(&mut cluster, &mut alice, 120).await;
    assert_eq!(offset(port, &abandoned.path).await, Err(404));
    let is_swept = async || alice.used_bytes().await == 1_000 && cluster.attachment_files().len() == 1;
    eventually("only the sent file is left", is_swept).await;
}

async fn connect(ports: &[u16]) -> (Client, Events, Chat) {
    let urls = Vec::from_iter(ports.iter().map(|port| format!("ws://127.0.0.1:{port}/tim")));
    let credentials = Credentials::password("alice", "secret", DOMAIN);
    let options = Options::new(urls.join(",").parse().unwrap(), credentials);
    let connecting = Client::connect_messenger(options, MessengerOptions::default());
    let (client, events) = Box::pin(connecting).await.unwrap();
    let chat = Chat::Peer(client.node().to_owned());
    (client, events, chat)
}

async fn upload_and_read_back(client: &Client, chat: &Chat, content: &[u8]) -> TimAttachment {
    let upload = client.upload(chat, "file", "", content.len() as u64, content);
    let upload = Box::pin(upload).await.unwrap();
    let mut read = Vec::new();
    let mid = client.send_attachment(chat, &upload, "").await.unwrap().mid;
    Box::pin(client.download(chat, mid.unwrap(), .., &mut read))
        .await
        .unwrap();
    assert!(read == content);
    upload
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn client_resumes_while_it_makes_progress_and_otherwise_gives_up() {
    let mut cluster = TestCluster::prepare(1, &["d0"]).with_attachments("");
    cluster.run_all().await;
    cluster.register(0, "alice").await;
    let proxy = Proxy::spawn(ANY_PORT, Link::mobile(), vec![cluster.port(0)]).unwrap();
    proxy.limit(350_000);
    let (client, _events, chat) = connect(&[proxy.port()]).await;
    // Two requests' worth, with more breaks in the first than the client has attempts. The download breaks as
    // often.
    let size = 4 * PART + 400_000;
    for size in [size, 0] {
        upload_and_read_back(&client, &chat, &content(size)).await;
    }
    assert_eq!(cluster.attachment_files().len(), 2);

    proxy.limit(10);
    let failed = Box::pin(client.upload(&chat, "file", "", 1, &b"x"[..])).await;
    assert!(matches!(failed, Err(TransferError::Interrupted(_))), "{failed:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn client_shrinks_its_requests_to_the_body_limit_of_nginx() {
    let mut cluster = TestCluster::prepare(1, &["d0"]).steady().with_attachments("");
    cluster.extra =
        "[sessions]\nlogin_interval_seconds = 0\nper_account_max = 3\nper_device_class_max = 3\n".to_owned();
    cluster.run_all().await;
    cluster.register(0, "alice").await;
    let proxies = ["", "client_max_body_size 300k;", "client_max_body_size 1k;"];
    let [(default, one), (small, two), (tiny, three)] =
        proxies.map(|limit| http_proxy("/", cluster.port(0), limit));
    let _nginx = Nginx::start(&[one, two, three].concat(), "").await;
    let content = content(PART + 100);
    for port in [default, small] {
        let (client, _events, chat) = connect(&[port]).await;
        upload_and_read_back(&client, &chat, &content).await;
    }
    let (client, _events, chat) = connect(&[tiny]).await;
    let failed = Box::pin(client.upload(&chat, "file", "", 2_000, &content[..])).await;
    assert!(
        matches!(failed, Err(TransferError::Rejected { status: 413, .. })),
        "{failed:?}"
    );
}
