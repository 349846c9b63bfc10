//! Attachments follow their sender to a standby and a new host.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::make_token;
use crate::support::federation::users::{Master, Owner, User, add_standby, befriend, in_chat, join};
use crate::support::federation::{ALPHA, BETA, Federation, GAMMA};
use crate::support::messenger::request;
use crate::support::{TestCluster, eventually, http};
use serde_json::Value;
use std::time::Duration;
use tim_wire::extension::message::ATTACHMENT;
use tim_wire::extension::{TimRequest, hosting, op};
use tim_wire::structs::operation::REVOKE;
use tim_wire::{Command, TimMessage};

const ALICE: Master = Master(1);
/// A copy of it takes three steps.
const LARGE: usize = 4_500_000;

pub(super) struct Sent {
    id: String,
    pub(super) mid: Option<i64>,
    content: Vec<u8>,
}

pub(super) async fn send(cluster: &TestCluster, sender: &mut User, chat: &str, content: Vec<u8>) -> Sent {
    let reservation = TimRequest {
        name: Some("file".to_owned()),
        size: Some(content.len() as i64),
        ..in_chat(op::UPLOAD, chat)
    };
    let upload = sender.client.call(reservation).await.attachment.unwrap();
    let put = http::request(cluster.port(0), "PUT", &upload.path, &content).await;
    assert_eq!(put.unwrap().0, 201);
    let mut message = sender.encrypt(chat, "file key").await;
    let extend = message.extend.get_or_insert_default();
    extend.insert(ATTACHMENT.to_owned(), upload.id.clone());
    let id = upload.id;
    let mid = Some(sender.submit(&message).await.unwrap());
    Sent { id, mid, content }
}

async fn revoke(sender: &mut User, chat: &str, file: &Sent) {
    let mut message = TimMessage::direct(chat, REVOKE);
    message.mid = file.mid;
    sender.client.send_struct(Command::Message, &message).await;
}

pub(super) async fn assert_downloads(cluster: &TestCluster, user: &mut User, chat: &str, file: &Sent) {
    let mut download = in_chat(op::DOWNLOAD, chat);
    download.mid = file.mid;
    let found = user.client.call(download).await.attachment.unwrap();
    assert_eq!(found.id, file.id);
    let response = http::request(cluster.port(0), "GET", &found.path, &[]).await;
    let (status, content) = response.unwrap();
    assert!(status == 200 && content == file.content, "status {status}");
}

/// Alice on alpha and Bob on beta are friends. Returns alpha's admin token too.
async fn prepare(gamma: TestCluster) -> (Federation, Owner, [User; 2], String) {
    let mut net = Federation::default();
    let (token, lines) = make_token("read", "read");
    let mut alpha = TestCluster::prepare(1, &["d0"]).steady().with_attachments("");
    let file = alpha.directory.path().join("administrators.toml");
    std::fs::write(&file, lines).unwrap();
    alpha.extra = format!("[admin]\ntokens_file = {file:?}\n");
    net.adopt(alpha);
    net.adopt(TestCluster::prepare(1, &["d0"]).steady().with_attachments(""));
    net.adopt(gamma);
    net.run_all().await;
    let (owner, mut alice) = join(&net, ALPHA, "alice", ALICE).await;
    let (_, mut bob) = join(&net, BETA, "bob", Master(2)).await;
    befriend(&mut alice, &mut bob).await;
    (net, owner, [alice, bob], token)
}

async fn leave(net: &Federation, owner: &mut Owner) {
    let mut leave = request(op::LEAVE_NETWORK);
    leave.record = Some(ALICE.record(3, &[net.id(GAMMA)]));
    owner.client.call(leave).await;
}

/// Waits for an obstacle, and checks that the move is still waiting later. Returns the copied and the total
/// files.
async fn until_stalled(owner: &mut Owner, text: &str) -> (Option<i32>, Option<i32>) {
    eventually(text, async || {
        let obstacle = owner.network().await.files_obstacle.unwrap_or_default();
        obstacle.starts_with("TIM-P142") && obstacle.contains(text)
    })
    .await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let network = owner.network().await;
    assert_eq!(network.state.as_deref(), Some(hosting::LEAVING));
    (network.files_copied, network.files)
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn files_reach_a_standby_intact_and_a_move_waits_for_all_of_them() {
    let quota = format!("quota_bytes = {}", 2 * LARGE + 1_000);
    let gamma = TestCluster::prepare(1, &["d0"]).steady().with_attachments(&quota);
    let (mut net, mut old, [mut alice, mut bob], token) = Box::pin(prepare(gamma)).await;
    let early = send(
        &net[ALPHA],
        &mut alice,
        &bob.id,
        b"sent before the standby".to_vec(),
    )
    .await;
    net.damage(GAMMA, ALPHA, &early.content);
    let mut new = add_standby(&net, (ALPHA, GAMMA), "alice", ALICE).await;

    net.delay(ALPHA, GAMMA, Duration::from_millis(50));
    // These bytes read as millions of protobuf fields, which links limit.
    let large = send(&net[ALPHA], &mut alice, &bob.id, vec![8; LARGE]).await;
    net[GAMMA].until_copying().await;
    net.cut(ALPHA, GAMMA);
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_ne!(net[GAMMA].attachment_counts().1, 0);
    net.delay(ALPHA, GAMMA, Duration::from_millis(50));
    net[GAMMA].until_files(2).await;
    let transferred = net.traffic(GAMMA, ALPHA).len();
    assert!((LARGE..LARGE + (1 << 20)).contains(&transferred), "{transferred}");

    let revoked = send(&net[ALPHA], &mut alice, &bob.id, vec![15; LARGE]).await;
    net[GAMMA].until_copying().await;
    revoke(&mut alice, &bob.id, &revoked).await;
    for site in [ALPHA, GAMMA] {
        net[site].until_files(2).await;
    }

    net.heal(ALPHA, GAMMA);
    let excess = send(&net[ALPHA], &mut alice, &bob.id, vec![23; LARGE + 1_000]).await;
    leave(&net, &mut old).await;
    let advice = format!("message {} to {} exceeds", excess.mid.unwrap(), bob.id);
    assert_eq!(until_stalled(&mut old, &advice).await, (Some(2), Some(3)));
    let path = format!("/api/v1/accounts/{}/attachments", old.id);
    let bearer = format!("Bearer {token}");
    let port = net[ALPHA].nodes[0].admin_port;
    let headers = [("Authorization", bearer.as_str())];
    let (_, body) = http::request_with(port, ("GET", &path), &headers, b"")
        .await
        .unwrap();
    let shown = serde_json::from_slice::<Value>(&body).unwrap()["otherHost"].take();
    assert!(shown["copied"] == 2 && shown["obstacle"].is_string(), "{shown}");

    let mut moved = new.open("phone").await;
    revoke(&mut moved, &bob.id, &excess).await;
    old.until_state(None).await;
    net[ALPHA].until_files(0).await;
    net.kill(ALPHA);
    assert_downloads(&net[GAMMA], &mut moved, &bob.id, &large).await;
    assert_downloads(&net[BETA], &mut bob, &alice.id, &early).await;
    assert!(net[BETA].attachment_files().is_empty());
    revoke(&mut moved, &bob.id, &large).await;
    net[GAMMA].until_files(1).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn move_to_a_host_without_a_store_says_so_and_can_be_forced() {
    let gamma = TestCluster::prepare(1, &["d0"]).steady();
    let (net, mut old, [mut alice, bob], _) = Box::pin(prepare(gamma)).await;
    send(&net[ALPHA], &mut alice, &bob.id, vec![1; 10]).await;
    let mut new = add_standby(&net, (ALPHA, GAMMA), "alice", ALICE).await;
    leave(&net, &mut old).await;
    assert_eq!(
        until_stalled(&mut old, "no attachment store").await,
        (Some(0), Some(1))
    );

    let forced = new.join_request(ALICE, 4, &[net.id(GAMMA)]);
    new.client.call(forced).await;
    old.until_state(None).await;
    net[ALPHA].until_files(0).await;
}

/// Starts three clusters. Alpha relays for those in `behind_nat`.
async fn with_relays(behind_nat: &[usize]) -> Federation {
    let mut net = Federation::default();
    for site in [ALPHA, BETA, GAMMA] {
        net.adopt(TestCluster::prepare(1, &["d0"]).steady().with_attachments(""));
        net.configure(site, |settings| {
            settings.uses_proxy = false;
            settings.is_behind_nat = behind_nat.contains(&site);
            settings.limits = "bytes_per_second = 1_000_000_000".to_owned();
        });
    }
    let mut relays = Vec::new();
    for &site in behind_nat {
        let port = tim_test_support::free_port().unwrap();
        net.list_partner(ALPHA, site, &format!("relay_port = {port}"));
        net.list_partner(site, ALPHA, "use_relay = true\naddresses_max = 0");
        relays.push((site, format!("127.0.0.1:{port}")));
    }
    for site in [ALPHA, BETA, GAMMA] {
        net.run(site).await;
    }
    for (site, relay) in relays {
        net.until(site, "reachable through the relay", |status| {
            status["relay"] == relay && status["reachable"] == true
        })
        .await;
    }
    net
}

/// Makes a new user of `site` send a file of 20 MB. Returns that user's address too.
async fn receive_20_mb(net: &Federation, site: usize, recipient: &mut User) -> (String, Sent) {
    let (_, mut sender) = join(net, site, "sender", Master(10 + site as u16)).await;
    befriend(&mut sender, recipient).await;
    let file = send(&net[site], &mut sender, &recipient.id, vec![7; 20_000_000]).await;
    recipient.receive().await;
    (sender.id, file)
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn file_of_20_mb_passes_between_two_hosts_behind_nat() {
    let net = Box::pin(with_relays(&[BETA, GAMMA])).await;
    let (_, mut bob) = join(&net, GAMMA, "bob", Master(2)).await;
    let (sender, file) = Box::pin(receive_20_mb(&net, BETA, &mut bob)).await;
    assert_downloads(&net[GAMMA], &mut bob, &sender, &file).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a benchmark"]
#[allow(clippy::print_stdout, reason = "shows the results")]
async fn full_throughput_of_a_relay() {
    let net = Box::pin(with_relays(&[BETA])).await;
    let (_, mut bob) = join(&net, GAMMA, "bob", Master(2)).await;
    let direct = Box::pin(receive_20_mb(&net, ALPHA, &mut bob)).await;
    let relayed = Box::pin(receive_20_mb(&net, BETA, &mut bob)).await;
    for _ in 0..7 {
        let mut rates = Vec::new();
        for (sender, file) in [&direct, &relayed] {
            let start = std::time::Instant::now();
            assert_downloads(&net[GAMMA], &mut bob, sender, file).await;
            rates.push(20.0 / start.elapsed().as_secs_f64());
        }
        let resident = net[ALPHA].status(0).await["residentBytes"].clone();
        println!(
            "MB/s, direct and relayed: {rates:.1?}; ratio {:.2}; relay's resident bytes: {resident}",
            rates[1] / rates[0]
        );
    }
}
