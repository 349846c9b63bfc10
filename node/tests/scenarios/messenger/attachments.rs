//! Attachments: transfers over HTTP, who may read them, and their deletion.

#![allow(clippy::unwrap_used, clippy::panic, clippy::print_stderr, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::attachments::{bucket_contents, content};
use crate::support::database::Seaweed;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::messenger::{in_room, request, with_peer};
use crate::support::people::{People, to_room};
use crate::support::raw::Raw;
use crate::support::repartition::{await_control_group, split_request, start, until_phase};
use crate::support::rewind::{Snapshot, acknowledge, await_scanned};
use crate::support::{TestCluster, WAIT_TIMEOUT, eventually, http, operator, replace_file};
use serde_json::{Value, json};
use std::time::Duration;
use tim_proto::control::v1::RepartitionPhase;
use tim_wire::extension::message::{ATTACHMENT, ATTACHMENT_NAME, ATTACHMENT_SIZE};
use tim_wire::extension::{TimAttachment, TimRequest, op};
use tim_wire::structs::{business, operation};
use tim_wire::{Command, TimMessage};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

fn upload_request(conversation: TimRequest, size: usize) -> TimRequest {
    TimRequest {
        name: Some("photo.png".to_owned()),
        media_type: Some("image/png".to_owned()),
        size: Some(size as i64),
        ..conversation
    }
}

async fn reserve(client: &mut Raw, peer: &str, size: usize) -> TimAttachment {
    let response = client
        .call(upload_request(with_peer(op::UPLOAD, peer), size))
        .await;
    response.attachment.unwrap()
}

async fn put(port: u16, path: &str, content: &[u8]) -> u16 {
    http::request(port, "PUT", path, content).await.unwrap().0
}

async fn get(port: u16, path: &str) -> (u16, Vec<u8>) {
    http::request(port, "GET", path, &[]).await.unwrap()
}

fn carrying(mut message: TimMessage, attachment: &str) -> TimMessage {
    let forged = (ATTACHMENT_SIZE.to_owned(), "1".to_owned());
    message.extend = Some([(ATTACHMENT.to_owned(), attachment.to_owned()), forged].into());
    message
}

async fn refusal(client: &mut Raw, message: &TimMessage) -> String {
    client.send_struct(Command::Message, message).await;
    client.ack(Command::Message).await.error.unwrap().info.unwrap()
}

/// Uploads and sends a file, and returns the message's `mid`.
async fn share(client: &mut Raw, port: u16, peer: &str, content: &[u8]) -> i64 {
    let upload = reserve(client, peer, content.len()).await;
    assert_eq!(put(port, &upload.path, content).await, 201);
    let message = carrying(TimMessage::direct(peer, operation::NORMAL), &upload.id);
    client.echo_of(&message).await.mid.unwrap()
}

async fn download_path(client: &mut Raw, mut request: TimRequest, mid: i64) -> String {
    request.mid = Some(mid);
    client.call(request).await.attachment.unwrap().path
}

/// Requests a copy of a message's file for the sender's own conversation.
async fn copy(client: &mut Raw, (peer, mid): (&str, i64), own_id: &str) -> Result<TimAttachment, i32> {
    let request = TimRequest {
        mid: Some(mid),
        to_peer: Some(own_id.to_owned()),
        ..with_peer(op::COPY_ATTACHMENT, peer)
    };
    let response = client.try_call(request).await;
    response
        .attachment
        .ok_or_else(|| response.error.unwrap().code.unwrap())
}

/// Sends an upload to the sender's own conversation, and returns the message's `mid` and the path of its
/// file.
async fn keep(client: &mut Raw, own_id: &str, upload: &str) -> (i64, String) {
    let message = carrying(TimMessage::direct(own_id, operation::NORMAL), upload);
    let mid = client.echo_of(&message).await.mid.unwrap();
    (
        mid,
        download_path(client, with_peer(op::DOWNLOAD, own_id), mid).await,
    )
}

async fn used_bytes(client: &mut Raw) -> i64 {
    client
        .call(request(op::INFO))
        .await
        .limits
        .unwrap()
        .attachment_used_bytes
}

/// Begins a `PUT` whose body the caller writes.
async fn begin_put(port: u16, path: &str, framing: &str) -> TcpStream {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let head = format!("PUT {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{framing}\r\n\r\n");
    socket.write_all(head.as_bytes()).await.unwrap();
    socket
}

/// Begins an upload to oneself and leaves it unfinished after `sent` bytes.
async fn partial_upload(client: &mut Raw, port: u16, own_id: &str, sent: usize) -> TcpStream {
    let upload = reserve(client, own_id, sent + 1_000).await;
    let mut socket = begin_put(port, &upload.path, &format!("Content-Length: {}", upload.size)).await;
    socket.write_all(&content(sent)).await.unwrap();
    socket
}

async fn response(mut socket: TcpStream) -> String {
    let mut response = String::new();
    let read = socket.read_to_string(&mut response);
    tokio::time::timeout(WAIT_TIMEOUT, read).await.unwrap().unwrap();
    response
}

/// Kills the only node and starts it two hours later, when all paths and pending uploads have expired.
async fn crash_and_restart_later(cluster: &mut TestCluster) {
    cluster.kill(0);
    cluster.skip_time(Duration::from_hours(2));
    cluster.run(0).await;
}

/// Reads a file of 300,000 bytes in every way.
async fn check_downloads(ports: [u16; 2], path: &str, content: &[u8]) {
    assert!(get(ports[0], path).await == (200, content.to_vec()));
    assert_eq!(get(ports[0], &path[..path.len() - 4]).await.0, 403);
    let range = [("Range", "bytes=65000-70000"), ("Origin", "https://app.example")];
    let part = http::exchange(ports[1], "GET", path, &range).await.unwrap();
    assert!((part.code, &part.body[..]) == (206, &content[65_000..=70_000]));
    assert_eq!(part.headers["content-range"], "bytes 65000-70000/300000");
    assert_eq!(part.headers["x-content-type-options"], "nosniff");
    assert_eq!(part.headers["access-control-allow-origin"], "*");
    assert!(part.headers["content-security-policy"].starts_with("sandbox;"));
    let head = http::exchange(ports[0], "HEAD", path, &[]).await.unwrap();
    assert_eq!(
        (head.headers["content-length"].as_str(), head.body.len()),
        ("300000", 0)
    );
}

/// Alice removes Bob, who has one upload in progress and has reserved another.
async fn removal_ends_uploads(people: &mut People, room: &str) {
    let port = people.cluster.port(0);
    let reservation = upload_request(in_room(op::UPLOAD, room), 1);
    let reserved = people
        .at("bob")
        .call(reservation.clone())
        .await
        .attachment
        .unwrap();
    let begun = people.at("bob").call(reservation).await.attachment.unwrap();
    let mut socket = begin_put(port, &begun.path, "Content-Length: 1").await;
    people.done("alice", business::KICK_ROOM, room, Some("bob")).await;
    socket.write_all(b"x").await.unwrap();
    let refused = response(socket).await;
    assert!(refused.starts_with("HTTP/1.1 403"), "{refused}");
    assert_eq!(put(port, &reserved.path, b"x").await, 403);
    assert_eq!(used_bytes(people.at("bob")).await, 0);
}

#[tim_macros::scenario]
async fn room_members_download_a_file_until_its_message_is_revoked() {
    let mut cluster = TestCluster::prepare(2, &["d0", "d1"])
        .steady()
        .with_attachments("");
    cluster.run_all().await;
    let ports = [0, 1].map(|node| cluster.port(node));
    let mut people = People::online_at(cluster, &["alice", "bob", "carol"]).await;
    let room = people.room("alice", 2).await;
    people.join("bob", &room).await;
    let content = content(300_000);

    let reservation = upload_request(in_room(op::UPLOAD, &room), content.len());
    let outsider = people.at("carol").try_call(reservation.clone()).await;
    assert_eq!(outsider.error.unwrap().code, Some(4105));
    let upload = people.at("alice").call(reservation).await.attachment.unwrap();
    let mut message = carrying(to_room(&room, operation::NORMAL, "look"), &upload.id);
    message.id = Some(7);
    let refused = refusal(people.at("alice"), &message).await;
    assert!(refused.contains("has not been uploaded"), "{refused}");
    assert_eq!(put(ports[1], &upload.path, &content).await, 201);
    assert_eq!(put(ports[0], &upload.path, &content).await, 409);
    assert_eq!(get(ports[0], &upload.path).await.0, 403);
    assert!(refusal(people.at("bob"), &message).await.starts_with("TIM-P110"));
    let elsewhere = carrying(
        TimMessage::direct(people.id("alice"), operation::NORMAL),
        &upload.id,
    );
    let refused = refusal(people.at("alice"), &elsewhere).await;
    assert!(refused.starts_with("TIM-P110"), "{refused}");

    let mid = people.at("alice").echo_of(&message).await.mid.unwrap();
    assert_eq!(
        people.at("alice").echo_of(&message).await.mid,
        Some(mid),
        "a retry"
    );
    message.id = Some(8);
    let refused = refusal(people.at("alice"), &message).await;
    assert!(refused.contains("another message"), "{refused}");
    let extend = people.hears("bob").await.extend.unwrap();
    assert_eq!(
        [&extend[ATTACHMENT_NAME], &extend[ATTACHMENT_SIZE]],
        ["photo.png", "300000"]
    );

    let mut download = in_room(op::DOWNLOAD, &room);
    download.mid = Some(mid);
    let outsider = people.at("carol").try_call(download.clone()).await;
    assert_eq!(outsider.error.unwrap().code, Some(4105));
    let path = download_path(people.at("bob"), download.clone(), mid).await;
    check_downloads(ports, &path, &content).await;

    Box::pin(removal_ends_uploads(&mut people, &room)).await;
    assert_eq!(get(ports[0], &path).await.0, 403);
    let path = download_path(people.at("alice"), download, mid).await;
    let mut revocation = to_room(&room, operation::REVOKE, "");
    revocation.mid = Some(mid);
    people.at("alice").echo_of(&revocation).await;
    assert_eq!(get(ports[0], &path).await.0, 404);
    eventually("the file is deleted", async || {
        people.cluster.attachment_files().is_empty()
    })
    .await;
    assert_eq!(used_bytes(people.at("alice")).await, 0);
}

#[tim_macros::scenario]
async fn failed_uploads_are_explained_and_leave_nothing_behind() {
    let limits = "file_bytes_max = 500000\nquota_bytes = 600000\nidle_timeout_millis = 2000";
    let mut cluster = TestCluster::prepare(1, &["d0"]).with_attachments(limits);
    cluster.run_all().await;
    let port = cluster.port(0);
    let id = cluster.register(0, "alice").await;
    let mut alice = cluster.login(0, "alice").await;

    let held = reserve(&mut alice, &id, 200_000).await;
    for (size, code) in [(500_001, "TIM-P113"), (400_001, "TIM-P114")] {
        let refused = alice
            .try_call(upload_request(with_peer(op::UPLOAD, &id), size))
            .await;
        assert!(refused.error.unwrap().info.unwrap().starts_with(code));
    }
    assert_eq!(put(port, &held.path, &content(200_000)).await, 201);
    assert_eq!(
        http::request(port, "DELETE", &held.path, &[]).await.unwrap().0,
        204
    );

    for (sent, status, code) in [(400_001, 413, "TIM-P113"), (399_999, 400, "TIM-P116")] {
        let upload = reserve(&mut alice, &id, 400_000).await;
        assert_eq!(put(port, &upload.path, &content(sent)).await, status);
        assert_eq!(put(port, &upload.path, &content(400_000)).await, 404);

        let upload = reserve(&mut alice, &id, 400_000).await;
        let mut socket = begin_put(port, &upload.path, "Transfer-Encoding: chunked").await;
        let body = [
            format!("{sent:x}\r\n").as_bytes(),
            &content(sent),
            b"\r\n0\r\n\r\n",
        ]
        .concat();
        socket.write_all(&body).await.unwrap();
        let response = response(socket).await;
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status}")) && response.contains(code),
            "{response}"
        );
    }
    let stalled = response(partial_upload(&mut alice, port, &id, 300_000).await).await;
    assert!(
        stalled.starts_with("HTTP/1.1 408") && stalled.contains("idle_timeout_millis"),
        "{stalled}"
    );
    assert_eq!(
        (used_bytes(&mut alice).await, cluster.attachment_files()),
        (0, Vec::new())
    );

    drop(partial_upload(&mut alice, port, &id, 300_000).await);
    let is_clean = async || used_bytes(&mut alice).await == 0 && cluster.attachment_files().is_empty();
    eventually("the interrupted upload is deleted", is_clean).await;
}

#[tim_macros::scenario]
async fn files_survive_a_repartition_and_the_sweep_follows_crashes_and_account_deletion() {
    let mut cluster = TestCluster::prepare(1, &["d0", "d1"]).with_attachments("sweep_interval_seconds = 1");
    cluster.attachments += "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
    let mut it = Administered::start_on(cluster, "[accounts.deletion]\nsettle_seconds = 1").await;
    let port = it.cluster.port(0);
    let id = it.register("alice").await;
    let post = async |path: &str, body: Value| it.api("POST", path, body).await;
    let uploads = format!("/accounts/{id}/attachments");
    let (code, upload) = post(
        &uploads,
        json!({"peer": id, "name": "a.html", "mediaType": "text/html", "size": 5}),
    )
    .await;
    assert_eq!(code, 201, "{upload}");
    assert_eq!(put(port, upload["path"].as_str().unwrap(), b"<svg>").await, 201);
    let message = format!("{uploads}/{}/message", upload["id"].as_str().unwrap());
    let (code, sent) = post(&message, json!({"peer": id})).await;
    assert_eq!((code, &sent), (200, &post(&message, json!({"peer": id})).await.1));
    let attachment = format!("/accounts/{id}/history/{id}/{}/attachment", sent["number"]);
    let (_, old) = it.api("GET", &attachment, Value::Null).await;

    await_control_group(&it.cluster).await;
    let mut control = operator::connect(&it.cluster, 0).await;
    let split = split_request("split", 1, 10_000);
    assert_eq!(start(&mut control, split).await, None);
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;

    let mut alice = it.cluster.login(0, "alice").await;
    let unsent = reserve(&mut alice, &id, 3).await;
    assert_eq!(put(port, &unsent.path, b"abc").await, 201);
    let _socket = partial_upload(&mut alice, port, &id, 300_000).await;
    eventually("the upload is staged", async || {
        it.cluster.attachment_files().len() == 3
    })
    .await;
    crash_and_restart_later(&mut it.cluster).await;
    let usage = async || it.get(0, &uploads).await.1;
    let is_swept = async || usage().await["usedBytes"] == 5 && it.cluster.attachment_files().len() == 1;
    eventually("only the sent file is left", is_swept).await;

    assert_eq!(get(port, old["path"].as_str().unwrap()).await.0, 403, "expired");
    let (_, new) = it.api("GET", &attachment, Value::Null).await;
    let page = http::exchange(port, "GET", new["path"].as_str().unwrap(), &[])
        .await
        .unwrap();
    assert_eq!(page.body, b"<svg>");
    assert_eq!(page.headers["content-type"], "application/octet-stream");

    let (code, deletion) = it.api("DELETE", &format!("/accounts/{id}"), Value::Null).await;
    assert_eq!(code, 202, "{deletion}");
    eventually("the file is deleted", async || {
        it.cluster.attachment_files().is_empty()
    })
    .await;
}

#[tim_macros::scenario]
async fn file_of_a_lost_message_stays_until_the_rewind_is_confirmed() {
    let keys = "pending_seconds = 300\nsweep_interval_seconds = 1";
    let mut cluster = TestCluster::prepare(1, &["d0"]).with_attachments(keys);
    cluster.run_all().await;
    let id = cluster.register(0, "alice").await;
    let mut alice = cluster.login(0, "alice").await;
    let upload = reserve(&mut alice, &id, 3).await;
    assert_eq!(put(cluster.port(0), &upload.path, b"abc").await, 201);
    let before = Snapshot::take(&cluster.directory.path().join("data/d0.db")).await;
    keep(&mut alice, &id, &upload.id).await;
    before.promote().await;
    let epoch = await_scanned(&cluster, 0).await;
    cluster.nodes[0]
        .clock_step
        .store(600, std::sync::atomic::Ordering::Relaxed);
    cluster.advance(Duration::from_secs(6)).await;
    assert_eq!(cluster.attachment_files().len(), 1);
    acknowledge(&cluster, epoch).await;
    cluster.until_files(0).await;
}

#[tim_macros::scenario]
async fn failed_sweep_is_retried_before_its_interval_ends() {
    let mut cluster = TestCluster::prepare(1, &["d0"]).with_attachments("");
    cluster.run_all().await;
    let id = cluster.register(0, "alice").await;
    let unsent = reserve(&mut cluster.login(0, "alice").await, &id, 3).await;
    assert_eq!(put(cluster.port(0), &unsent.path, b"abc").await, 201);

    let [directory, away] = ["attachments", "away"].map(|name| cluster.directory.path().join(name));
    std::fs::rename(&directory, &away).unwrap();
    std::fs::write(&directory, "not a directory").unwrap();
    crash_and_restart_later(&mut cluster).await;
    cluster.advance(Duration::from_secs(10)).await;
    std::fs::remove_file(&directory).unwrap();
    std::fs::rename(&away, &directory).unwrap();
    assert_eq!(cluster.attachment_files().len(), 1);
    eventually("the expired upload is deleted", async || {
        cluster.attachment_files().is_empty()
    })
    .await;
}

#[tim_macros::scenario]
async fn copy_counts_towards_the_quota_and_is_independent_of_its_original() {
    let cluster = TestCluster::prepare(1, &["d0", "d1"])
        .with_attachments("file_bytes_max = 300000\nquota_bytes = 700000");
    let it = Administered::start_on(cluster, "").await;
    let cluster = &it.cluster;
    let content = content(300_000);
    let port = cluster.port(0);
    let (alice_id, bob_id) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    let mut bob = cluster.login(0, "bob").await;
    bob.offline().await;
    let mid = share(&mut alice, port, &bob_id, &content).await;
    assert_eq!(bob.message().await.mid, Some(mid));

    let first = copy(&mut bob, (&alice_id, mid), &bob_id).await.unwrap();
    assert_eq!(
        (&*first.name, &*first.media_type, first.size),
        ("photo.png", "image/png", 300_000)
    );
    let path = format!("/accounts/{bob_id}/attachment-copies");
    let body = json!({"peer": alice_id, "number": mid, "toPeer": bob_id});
    let (status, second) = it.api("POST", &path, body).await;
    assert_eq!(status, 201, "{second}");
    assert_eq!(copy(&mut bob, (&alice_id, mid), &bob_id).await.err(), Some(4111));
    assert_eq!(
        (used_bytes(&mut alice).await, used_bytes(&mut bob).await),
        (300_000, 600_000)
    );
    let (first_mid, _) = keep(&mut bob, &bob_id, &first.id).await;
    let (_, second_path) = keep(&mut bob, &bob_id, second["id"].as_str().unwrap()).await;

    bob.revoke(&bob_id, first_mid).await;
    eventually("the copy is deleted", async || {
        cluster.attachment_files().len() == 2
    })
    .await;
    let original = download_path(&mut alice, with_peer(op::DOWNLOAD, &bob_id), mid).await;
    assert!(get(port, &original).await == (200, content.clone()));
    alice.revoke(&bob_id, mid).await;
    eventually("the original is deleted", async || {
        cluster.attachment_files().len() == 1
    })
    .await;
    assert!(get(port, &second_path).await == (200, content));
    assert_eq!(copy(&mut bob, (&alice_id, mid), &bob_id).await.err(), Some(4109));

    // A source that cannot be read is an outage, and leaves no reservation.
    let own = share(&mut bob, port, &bob_id, b"short").await;
    for file in cluster.attachment_files() {
        let length = std::fs::read(&file).unwrap().len();
        std::fs::write(file, vec![0; length]).unwrap();
    }
    assert_eq!(copy(&mut bob, (&bob_id, own), &bob_id).await.err(), Some(5104));
    assert_eq!(
        (used_bytes(&mut bob).await, cluster.attachment_files().len()),
        (300_005, 2)
    );
}

#[tim_macros::scenario]
async fn data_center_without_a_copy_streams_a_file_from_its_origin() {
    let mut sites = Deployment::default();
    for _ in [EAST, WEST] {
        sites.adopt(TestCluster::prepare(1, &["d0"]).steady().with_attachments(""));
    }
    sites.run_all().await;
    let [east, west] = [EAST, WEST].map(|site| sites[site].port(0));
    let alice_id = sites[WEST].register(0, "alice").await;
    let bob_id = sites[WEST].register(0, "bob").await;
    let mut alice = sites[EAST].login(0, "alice").await;
    let mut bob = sites[WEST].login(0, "bob").await;
    bob.offline().await;
    alice.offline().await;
    alice.add_friend(&bob_id).await;
    bob.notice(4).await;
    bob.add_friend(&alice_id).await;
    alice.notice(5).await;
    bob.notice(5).await;

    let content = content(1_200_000);
    let upload = reserve(&mut alice, &bob_id, content.len()).await;
    assert_eq!(put(east, &upload.path, &content).await, 201);
    // West cannot complete its copy while a directory has the file's name.
    std::fs::create_dir_all(sites[WEST].attachment_file(&upload.id)).unwrap();
    let message = carrying(TimMessage::direct(bob_id.as_str(), operation::NORMAL), &upload.id);
    let mid = alice.echo_of(&message).await.mid.unwrap();
    assert_eq!(bob.message().await.mid, Some(mid));
    let path = download_path(&mut bob, with_peer(op::DOWNLOAD, &alice_id), mid).await;
    assert!(get(west, &path).await == (200, content.clone()));
    let tail = http::exchange(west, "GET", &path, &[("Range", "bytes=-600001")]).await;
    assert!(tail.unwrap().body == content[599_999..]);
    let copied = copy(&mut bob, (&alice_id, mid), &bob_id).await.unwrap();
    let (_, copy_path) = keep(&mut bob, &bob_id, &copied.id).await;

    sites.cut(EAST, WEST);
    eventually("the origin is unreachable", async || {
        get(west, &path).await.0 == 503
    })
    .await;
    assert!(get(west, &copy_path).await == (200, content));
    assert_eq!(copy(&mut bob, (&alice_id, mid), &bob_id).await.err(), Some(5104));
    bob.close().await;
    alice.close().await;
    sites.heal(EAST, WEST);
    sites[WEST].login(0, "alice").await.revoke(&bob_id, mid).await;
    eventually("the origin deletes the file", async || {
        !sites[EAST].attachment_file(&upload.id).exists()
    })
    .await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn failed_deletion_is_retried_before_the_next_scan() {
    let mut cluster = TestCluster::prepare(1, &["d0"]).steady().with_attachments("");
    cluster.run_all().await;
    let port = cluster.port(0);
    let id = cluster.register(0, "alice").await;
    let mut alice = cluster.login(0, "alice").await;
    // The first scan would retry the deletion too.
    cluster.advance(Duration::from_secs(10)).await;
    let mid = share(&mut alice, port, &id, b"content").await;
    // The store cannot delete a directory.
    let file = cluster.attachment_files().remove(0);
    std::fs::remove_file(&file).unwrap();
    std::fs::create_dir(&file).unwrap();
    alice.revoke(&id, mid).await;
    cluster.advance(Duration::from_secs(15)).await;
    assert!(cluster.log(0).contains("TIM-S122"));

    std::fs::remove_dir(&file).unwrap();
    std::fs::write(&file, "content").unwrap();
    cluster.until_files(0).await;
}

#[tim_macros::scenario]
async fn store_that_fails_after_the_start_is_reported_until_it_recovers() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let directory = cluster.directory.path().join("files");
    cluster.attachments = format!("directory = {directory:?}");
    cluster.run_all().await;
    let until_metric = async |line: &str| {
        let has_line = |_, body: &str| body.lines().any(|other| other == line);
        cluster.until(0, "/metrics", line, has_line).await;
    };
    until_metric("tim_attachment_store_up_ratio 1").await;
    std::fs::remove_dir_all(&directory).unwrap();
    std::fs::write(&directory, "not a directory").unwrap();

    let port = cluster.port(0);
    let id = cluster.register(0, "alice").await;
    let mut alice = cluster.login(0, "alice").await;
    let upload = reserve(&mut alice, &id, 1).await;
    let mut socket = begin_put(port, &upload.path, "Content-Length: 1").await;
    socket.write_all(b"x").await.unwrap();
    assert!(response(socket).await.starts_with("HTTP/1.1 503"));
    until_metric("tim_attachment_store_up_ratio 0").await;
    cluster
        .until(0, "/status", "reporting the store", |_, status: &str| {
            status.contains("TIM-S122")
        })
        .await;
    let has_counted = |_, body: &str| {
        let mut counts = body
            .lines()
            .filter_map(|line| line.strip_prefix("tim_attachment_store_errors_total "));
        counts.any(|count| count != "0")
    };
    cluster
        .until(0, "/metrics", "counting the error", has_counted)
        .await;

    std::fs::remove_file(&directory).unwrap();
    std::fs::create_dir(&directory).unwrap();
    until_metric("tim_attachment_store_up_ratio 1").await;
}

async fn s3_copies_in_bounded_memory(
    cluster: &TestCluster,
    alice: &mut Raw,
    (id, mid): (&str, i64),
    end: &[u8],
) {
    let before = cluster.anonymous_kib(0);
    let mut peak = before;
    let mut samples = tokio::time::interval(Duration::from_millis(20));
    let copied = {
        let mut copying = std::pin::pin!(copy(alice, (id, mid), id));
        loop {
            tokio::select! {
                copied = &mut copying => break copied.unwrap(),
                _ = samples.tick() => peak = peak.max(cluster.anonymous_kib(0)),
            }
        }
    };
    assert!(
        (peak - before) * 1_024 < 32_000_000,
        "{before} KiB grew to {peak} KiB"
    );
    let (mid, path) = keep(alice, id, &copied.id).await;
    let tail = http::exchange(cluster.port(0), "GET", &path, &[("Range", "bytes=-1000000")]).await;
    assert!(tail.unwrap().body == end);
    alice.revoke(id, mid).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn s3_takes_100_mb_in_bounded_memory_and_keeps_no_parts() {
    let s3 = Seaweed::start().unwrap();
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let [key_id, secret] = ["key-id", "secret"].map(|name| cluster.directory.path().join(name));
    replace_file(&key_id, &format!("\u{feff}{}\r\n", Seaweed::KEY_ID));
    replace_file(&secret, "wrong");
    cluster.attachments = format!(
        "[attachments.s3]\nbucket = {:?}\nendpoint = {:?}\nprefix = \"a/b\"\n\
         access_key_id_file = {key_id:?}\nsecret_access_key_file = {secret:?}",
        Seaweed::BUCKET,
        s3.endpoint()
    );
    cluster.run_all().await;
    let is_reported = |_, status: &str| status.contains("TIM-S122");
    cluster
        .until(0, "/status", "aware of the wrong key", is_reported)
        .await;
    replace_file(&secret, Seaweed::SECRET_KEY);
    cluster
        .until(0, "/status", "using the new key", |code, status| {
            !is_reported(code, status)
        })
        .await;
    let port = cluster.port(0);
    let id = cluster.register(0, "alice").await;
    let mut alice = cluster.login(0, "alice").await;

    let megabyte = content(1_000_000);
    let before = cluster.anonymous_kib(0);
    let upload = reserve(&mut alice, &id, 100_000_000).await;
    let mut socket = begin_put(port, &upload.path, "Content-Length: 100000000").await;
    let mut peak = before;
    for _ in 0..100 {
        socket.write_all(&megabyte).await.unwrap();
        peak = peak.max(cluster.anonymous_kib(0));
    }
    assert!(response(socket).await.starts_with("HTTP/1.1 201"));
    eprintln!("the upload added {} KiB", peak - before);
    assert!(
        (peak - before) * 1_024 < 16_000_000,
        "{before} KiB grew to {peak} KiB"
    );

    let mut alice = cluster.login(0, "alice").await;
    let message = carrying(TimMessage::direct(&id, operation::NORMAL), &upload.id);
    let mid = alice.echo_of(&message).await.mid.unwrap();
    let path = download_path(&mut alice, with_peer(op::DOWNLOAD, &id), mid).await;
    let tail = http::exchange(port, "GET", &path, &[("Range", "bytes=-6000000")]).await;
    assert!(tail.unwrap().body == megabyte.repeat(6));
    assert_eq!(bucket_contents(&s3), (1, 0));
    Box::pin(s3_copies_in_bounded_memory(
        &cluster,
        &mut alice,
        (&id, mid),
        &megabyte,
    ))
    .await;
    alice.revoke(&id, mid).await;
    eventually("the object is deleted", async || bucket_contents(&s3) == (0, 0)).await;

    for crashes in [false, true] {
        let socket = Box::pin(settled_upload(&cluster, &mut alice, &id)).await;
        assert_eq!(bucket_contents(&s3), (0, 1));
        if crashes {
            crash_and_restart_later(&mut cluster).await;
        }
        drop(socket);
        eventually("the upload is aborted", async || bucket_contents(&s3) == (0, 0)).await;
    }
}

/// Returns a partial upload once the node has read all that was sent. No part is then in flight, which S3 may
/// store after an abort.
async fn settled_upload(cluster: &TestCluster, client: &mut Raw, own_id: &str) -> TcpStream {
    const SENT: usize = 12_000_000;
    let received = async || -> usize {
        let metrics = cluster.metrics(0).await;
        let is_received = |line: &&str| line.starts_with("tim_attachment_io") && line.contains("receive");
        let line = metrics.lines().find(is_received).unwrap();
        line.rsplit(' ').next().unwrap().parse().unwrap()
    };
    let before = received().await;
    let socket = partial_upload(client, cluster.port(0), own_id, SENT).await;
    eventually("the node has read it", async || received().await == before + SENT).await;
    socket
}
