//! What a restored copy may do before and after its takeover, and the record that a cluster has held data.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::messenger::{request, with_peer};
use crate::support::raw::Raw;
use crate::support::receiver::Receiver;
use crate::support::rewind::await_repaired;
use crate::support::{TestCluster, WAIT_TIMEOUT, eventually, http};
use serde_json::{Value, json};
use std::time::Duration;
use tim_test_support::push::PushReceiver;
use tim_wire::extension::message::ATTACHMENT;
use tim_wire::extension::{TimRequest, op};
use tim_wire::structs::operation::NORMAL;
use tim_wire::{Encoding, TimMessage};

/// Longer than every interval of these mechanisms, and of the scan in [`with_store`].
const A_WHILE: Duration = Duration::from_secs(15);

/// Prepares a cluster that uses the attachment store of `original`, or its own.
fn with_store(original: Option<&TestCluster>) -> TestCluster {
    let mut cluster = TestCluster::prepare(1, &["d0"]).with_attachments("sweep_interval_seconds = 5");
    if let Some(original) = original {
        cluster.attachments.clone_from(&original.attachments);
    }
    cluster
}

fn restore(original: &TestCluster, copy: &TestCluster) {
    let place = original.directory.path().join("backup");
    original.subcommand(&["backup", "--to"], &place).unwrap();
    copy.subcommand(&["restore", "--from"], &place).unwrap();
}

/// Alice sends a file to herself. Returns its message's `mid`, or `None` if the upload is refused.
async fn send_file(cluster: &TestCluster, alice: &str) -> Option<i64> {
    let mut client = cluster.login(0, "alice").await;
    let reservation = TimRequest {
        name: Some("notes.bin".to_owned()),
        size: Some(1),
        ..with_peer(op::UPLOAD, alice)
    };
    let upload = client.try_call(reservation).await.attachment;
    let mut mid = None;
    if let Some(upload) = upload {
        let put = http::request(cluster.port(0), "PUT", &upload.path, b"x").await;
        assert_eq!(put.unwrap().0, 201);
        let mut message = TimMessage::direct(alice, NORMAL);
        message.extend = Some([(ATTACHMENT.to_owned(), upload.id)].into());
        mid = client.echo_of(&message).await.mid;
    }
    client.close().await;
    mid
}

async fn revoke(cluster: &TestCluster, alice: &str, mid: i64) {
    let mut client = cluster.login(0, "alice").await;
    client.revoke(alice, mid).await;
    client.close().await;
    cluster.advance(A_WHILE).await;
}

async fn until_reported(it: &Administered, code: &str, is_expected: bool) {
    eventually(code, async || {
        let (_, advised) = it.call(0, &it.admin, ("GET", "/cluster"), Value::Null).await;
        let status = it.cluster.status(0).await;
        format!("{advised}{status}").contains(code) == is_expected
    })
    .await;
}

#[tim_macros::scenario]
async fn only_the_owner_of_a_store_writes_and_deletes_there() {
    let mut it = Administered::start_on(with_store(None), "").await;
    let alice = it.register("alice").await;
    let mut mids = Vec::new();
    for _ in 0..3 {
        mids.push(send_file(&it.cluster, &alice).await.unwrap());
    }

    // As after an upgrade.
    it.cluster.terminate(0).await;
    std::fs::remove_file(it.cluster.directory.path().join("attachments/owner")).unwrap();
    it.cluster.run(0).await;
    until_reported(&it, "TIM-S226", true).await;
    send_file(&it.cluster, &alice).await.unwrap();
    revoke(&it.cluster, &alice, mids[0]).await;
    assert_eq!(it.cluster.attachment_counts().0, 4);
    assert_eq!(it.api("POST", "/cluster/takeover", Value::Null).await.0, 204);
    it.cluster.until_files(3).await;
    until_reported(&it, "TIM-S226", false).await;

    let original = &it.cluster;
    let copy = with_store(Some(original));
    restore(original, &copy);
    let copy = Administered::start_on(copy, "").await;
    await_repaired(&copy.cluster, 0).await;
    until_reported(&copy, "TIM-S225", true).await;
    assert_eq!(send_file(&copy.cluster, &alice).await, None);
    revoke(&copy.cluster, &alice, mids[1]).await;
    assert_eq!(original.attachment_counts().0, 3);

    copy.cluster.take_over().await;
    original.until_files(2).await;
    until_reported(&copy, "TIM-S225", false).await;
    original.advance(A_WHILE).await;
    revoke(original, &alice, mids[2]).await;
    assert_eq!(send_file(original, &alice).await, None);
    until_reported(&it, "TIM-S225", true).await;
    send_file(&copy.cluster, &alice).await.unwrap();
    assert_eq!(original.attachment_counts().0, 3);
}

#[tim_macros::scenario]
async fn store_that_has_lost_its_files_takes_uploads_only_after_a_takeover() {
    let mut cluster = with_store(None);
    cluster.run_all().await;
    let alice = cluster.register(0, "alice").await;
    send_file(&cluster, &alice).await.unwrap();
    cluster.kill(0);
    std::fs::remove_dir_all(cluster.directory.path().join("attachments")).unwrap();
    cluster.run(0).await;
    cluster.until_text(0, "/status", "TIM-S234").await;
    cluster
        .until_text(0, "/metrics", "tim_attachment_store_owned_ratio 0")
        .await;
    assert_eq!(send_file(&cluster, &alice).await, None);

    cluster.take_over().await;
    cluster
        .until_text(0, "/metrics", "tim_attachment_store_owned_ratio 1")
        .await;
    send_file(&cluster, &alice).await.unwrap();
}

#[tim_macros::scenario]
async fn copy_delivers_its_events_only_after_its_takeover() {
    let [backend, bot] = [Receiver::start().await, Receiver::start().await];
    let push = PushReceiver::start().await.unwrap();
    let original = TestCluster::prepare(1, &["d0"]);
    let secret = original.directory.path().join("hook.secret");
    std::fs::write(&secret, "only the two of us know").unwrap();
    let url = |receiver: &Receiver| format!("http://127.0.0.1:{}/hook", receiver.port);
    let outbound = format!(
        "[webhooks]\nurl = {:?}\nsecret_file = {secret:?}\nevents = [\"message.sent\"]\n[push]\n{}",
        url(&backend),
        push.config()
    );
    let mut original = Administered::start_on(original, &outbound).await;
    let (alice, bob) = original.cluster.friends("alice", "bob").await;
    let helper = json!({"name": "helper", "webhookUrl": url(&bot)});
    let (_, helper) = original.api("POST", "/bots", helper).await;
    let mut phone = Raw::messenger(original.cluster.port(0), "bob", Some("phone"), Encoding::Json).await;
    let registration = TimRequest {
        provider: Some("web".to_owned()),
        address: Some(push.endpoint("phone")),
        ..request(op::REGISTER_PUSH)
    };
    phone.call(registration).await;
    phone.close().await;
    original.cluster.terminate(0).await;

    let copy = TestCluster::prepare(1, &["d0"]);
    restore(&original.cluster, &copy);
    let mut copy = Administered::start_on(copy, &outbound).await;
    await_repaired(&copy.cluster, 0).await;
    until_reported(&copy, "TIM-N285", true).await;
    for (id, peer) in [(1, json!(bob)), (2, helper["account"].clone())] {
        let message = json!({"id": id, "peer": peer, "text": "hello"});
        let (status, body) = copy
            .api("POST", &format!("/accounts/{alice}/messages"), message)
            .await;
        assert!(status < 300, "{body}, {helper}");
    }
    copy.cluster.advance(A_WHILE).await;
    assert!(backend.events().is_empty() && bot.events().is_empty() && push.try_next().is_none());

    copy.cluster.take_over().await;
    backend.until("both events", |it| it.events().len() == 2).await;
    bot.until("the bot's event", |it| !it.events().is_empty()).await;
    tokio::time::timeout(WAIT_TIMEOUT, push.next()).await.unwrap();
    copy.cluster.restart(0).await;
    until_reported(&copy, "TIM-N285", false).await;
}

#[tim_macros::scenario]
async fn cluster_that_has_lost_all_its_files_needs_an_explicit_new_start() {
    let mut cluster = TestCluster::start(1, &["d0", "d1"]).await;
    cluster.register(0, "alice").await;
    cluster.kill(0);
    let data = cluster.directory.path().join("data");
    for directory in [&data, &cluster.nodes[0].directory.join("state")] {
        std::fs::remove_dir_all(directory).unwrap();
        std::fs::create_dir(directory).unwrap();
    }
    let from_operator = cluster
        .directory
        .path()
        .join("dsn")
        .join(tim_config::HELD_DATA_FILE);
    cluster.spawn(0);
    cluster.until_text(0, "/status", "chat.held-data").await;
    std::fs::write(&from_operator, "").unwrap();
    cluster.allow_new_start();
    cluster.until_text(0, "/status", "the annotation").await;
    cluster.until_text(0, "/status", "TIM-S224").await;
    assert_eq!(std::fs::read_dir(&data).unwrap().count(), 0);
    std::fs::remove_file(from_operator).unwrap();
    cluster.ready(0).await;
    cluster.register(0, "alice").await;
}
