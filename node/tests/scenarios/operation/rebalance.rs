//! Sessions move to an empty node on request, and the nodes give up if the clients come back.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::load::{self, Pair};
use crate::support::messenger::{request, with_peer};
use crate::support::raw::{DOMAIN, Raw};
use crate::support::{TestCluster, http};
use serde_json::Value;
use std::time::Duration;
use tim_client::{Client, Credentials, Options};
use tim_wire::extension::{TimRequest, op};
use tim_wire::structs::virtual_room;
use tim_wire::{Command, TimReq};

const PATH: &str = "/cluster/rebalance";
const CONFIG: &str = "[limits]
registrations_per_address_per_minute = 0
[sessions]
per_account_max = 30
per_device_class_max = 30
[streamed_messages]
idle_timeout_seconds = 120";

/// Requests a run on one node, and returns its result from the other.
async fn rebalance(it: &Administered, node: usize) -> Value {
    let (status, body) = it.call(node, &it.operate, ("POST", PATH), Value::Null).await;
    assert_eq!(status, 200, "{body}");
    let mut progress = body;
    for _ in 0..100 {
        it.cluster.advance(Duration::from_secs(3)).await;
        progress = it.get(1 - node, PATH).await.1;
        if progress["state"] == "balanced" || progress["state"] == "stalled" {
            break;
        }
    }
    progress
}

/// Connects a client that knows only the second node, as behind a sticky load balancer.
async fn sticky_client(cluster: &TestCluster) -> Client {
    let credentials = Credentials::password("sticky", "secret", DOMAIN);
    let (client, mut events) = Client::connect(Options::new(load::at(cluster, [1]), credentials))
        .await
        .unwrap();
    tokio::spawn(async move { while events.next().await.is_some() {} });
    client
}

/// Returns three sessions of the viewer that have subscribed to a virtual room.
async fn subscribe_three(cluster: &TestCluster, mut viewer: Raw) -> Vec<Raw> {
    let of_room = |rtype, node| TimReq {
        rtype: Some(rtype),
        node,
        ..TimReq::default()
    };
    let room = viewer
        .accepted(Command::VirtualRoom, &of_room(virtual_room::CREATE, None))
        .await
        .n;
    let mut viewers = vec![
        viewer,
        cluster.login(0, "viewer").await,
        cluster.login(0, "viewer").await,
    ];
    for viewer in &mut viewers {
        viewer
            .accepted(
                Command::VirtualRoom,
                &of_room(virtual_room::SUBSCRIBE, room.clone()),
            )
            .await;
    }
    viewers
}

#[tim_macros::scenario]
async fn sessions_move_without_loss_or_interruption() {
    let cluster = TestCluster::prepare(2, &["d0"]).steady().with_attachments("");
    let it = Administered::start_on(cluster, CONFIG).await;
    let cluster = &it.cluster;
    let mut writer = cluster.person(0, "writer").await;
    let mut viewer = cluster.person(0, "viewer").await;
    let mut uploader = cluster.person(0, "uploader").await;
    viewer.befriend(&mut uploader).await;

    // Four of the seven sessions cannot move, so the other three must.
    let of_stream = |request| TimRequest {
        message_id: Some(1),
        ..request
    };
    writer
        .raw
        .call(of_stream(with_peer(op::START_MESSAGE, &writer.id)))
        .await;
    let mut viewers = subscribe_three(cluster, viewer.raw).await;
    let upload = TimRequest {
        name: Some("file".to_owned()),
        size: Some(4),
        ..with_peer(op::UPLOAD, &uploader.id)
    };
    let upload = uploader.raw.call(upload).await.attachment.unwrap();
    let servers = [load::at(cluster, [0, 1]), load::at(cluster, [0, 1])];
    let pair = Pair::between(cluster, servers, 0, Duration::from_secs(1)).await;
    assert_eq!(it.get(0, PATH).await.1["state"], "off");

    let reconnect = async {
        assert_eq!(uploader.closed().await, Some(1012));
        cluster.login(1, "uploader").await
    };
    let (progress, _uploader) = tokio::join!(rebalance(&it, 0), reconnect);
    assert!(
        progress["state"] == "balanced" && progress["moved"] == 3,
        "{progress}"
    );
    assert_eq!(cluster.status(1).await["sessions"], 3);
    let is_count = |line: &str| line.starts_with("tim_rebalance_session_closed") && line.ends_with(" 3");
    assert!(cluster.metrics(0).await.lines().any(is_count));
    let stored = http::request(cluster.port(0), "PUT", &upload.path, b"data").await;
    assert_eq!(stored.unwrap().0 / 100, 2);
    let piece = TimRequest {
        offset: Some(0),
        text: Some("whole".to_owned()),
        ..request(op::APPEND_MESSAGE)
    };
    writer.call(of_stream(piece)).await;
    assert!(
        writer
            .call(of_stream(request(op::FINISH_MESSAGE)))
            .await
            .mid
            .is_some()
    );
    assert!(viewers[0].silent(Command::Presence, Duration::from_secs(6)).await);
    pair.check().await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn run_stalls_with_a_cause_if_clients_come_back() {
    let it = Administered::start_steady(2, CONFIG).await;
    let cluster = &it.cluster;
    cluster.register(1, "sticky").await;
    let mut sticky = Vec::new();
    for _ in 0..20 {
        sticky.push(sticky_client(cluster).await);
    }
    let progress = rebalance(&it, 1).await;
    assert_eq!(progress["cause"]["code"], "TIM-N211", "{progress}");
    let statuses = [cluster.status(0).await, cluster.status(1).await];
    assert!(
        statuses
            .iter()
            .any(|status| status["capacity"][0]["code"] == "TIM-N211")
    );
}
