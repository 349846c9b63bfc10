//! Copies of attachments, and the retirement that waits for them.

use crate::support::attachments::{bucket_contents, content};
use crate::support::authority::base64_key;
use crate::support::database::Seaweed;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::messenger::with_peer;
use crate::support::raw::Raw;
use crate::support::repartition::{self, until_phase};
use crate::support::{TestCluster, eventually, http, operator, replace_file};
use serde_json::Value;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;
use tim_proto::control::v1::{RepartitionPhase, StartRepartitionRequest, UpdateRepartitionRequest};
use tim_wire::TimMessage;
use tim_wire::extension::message::ATTACHMENT;
use tim_wire::extension::{TimRequest, op};
use tim_wire::structs::operation::NORMAL;

/// A copy of it takes four steps.
const LARGE: usize = 6_500_000;

struct Sent {
    id: String,
    mid: Option<i64>,
    size: usize,
}

/// Alice, who sends files to herself.
struct Alice {
    id: String,
    client: Raw,
    port: u16,
}

impl Alice {
    async fn log_in(cluster: &TestCluster, id: &str) -> Self {
        Self::log_in_as(cluster, "alice", id).await
    }

    async fn log_in_as(cluster: &TestCluster, name: &str, id: &str) -> Self {
        let mut client = cluster.login(0, name).await;
        client.offline().await;
        let id = id.to_owned();
        let port = cluster.port(0);
        Self { id, client, port }
    }

    async fn send(&mut self, size: usize) -> Sent {
        let reservation = TimRequest {
            name: Some("notes.bin".to_owned()),
            size: Some(size as i64),
            ..with_peer(op::UPLOAD, &self.id)
        };
        let upload = self.client.call(reservation).await.attachment.unwrap();
        let put = http::request(self.port, "PUT", &upload.path, &content(size)).await;
        assert_eq!(put.unwrap().0, 201);
        let mut message = TimMessage::direct(self.id.as_str(), NORMAL);
        message.extend = Some([(ATTACHMENT.to_owned(), upload.id.clone())].into());
        let id = upload.id;
        let mid = self.client.echo_of(&message).await.mid;
        Sent { id, mid, size }
    }

    async fn revoke(&mut self, file: &Sent) {
        self.client.revoke(&self.id, file.mid.unwrap()).await;
    }

    async fn assert_downloads(&mut self, file: &Sent) {
        let mut request = with_peer(op::DOWNLOAD, &self.id);
        request.mid = file.mid;
        let found = self.client.call(request).await.attachment.unwrap();
        assert_eq!((&found.id, found.name.as_str()), (&file.id, "notes.bin"));
        let response = http::request(self.port, "GET", &found.path, &[]).await.unwrap();
        assert!(response == (200, content(file.size)), "status {}", response.0);
    }
}

fn site() -> TestCluster {
    TestCluster::prepare(1, &["d0", "d1"]).steady()
}

fn damage_first_byte(path: &Path) {
    let file = std::fs::File::options()
        .read(true)
        .write(true)
        .open(path)
        .unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, 0).unwrap();
    file.write_all_at(&[!byte[0]], 0).unwrap();
}

async fn until_west_reports(sites: &Deployment, missing: u64, texts: &[&str]) {
    let fits = |east: &Value| {
        let message = east["cause"]["message"].as_str().unwrap_or_default();
        east["filesMissing"] == missing && texts.iter().all(|text| message.contains(text))
    };
    sites.until_peer_where(WEST, EAST, &texts.join(", "), fits).await;
    assert_ne!(sites.peer_status(WEST, EAST).await["state"], "Retired");
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn copies_continue_after_a_crash_and_are_erased_with_their_message() {
    let mut sites = Deployment::default();
    for _ in [EAST, WEST] {
        sites.adopt(site().with_attachments(""));
    }
    sites.run_all().await;
    let id = sites[EAST].register(0, "alice").await;
    let mut alice = Alice::log_in(&sites[EAST], &id).await;
    sites.delay(EAST, WEST, Duration::from_millis(100));

    let large = alice.send(LARGE).await;
    sites[WEST].until_copying().await;
    sites.kill(WEST);
    assert_eq!(sites[WEST].attachment_counts().0, 0);
    // A copy that started over would fail.
    damage_first_byte(&sites[EAST].attachment_file(&large.id));
    let small = alice.send(10).await;
    sites.run(WEST).await;
    sites[WEST].until_files(2).await;

    let revoked = alice.send(LARGE).await;
    sites[WEST].until_copying().await;
    alice.revoke(&revoked).await;
    for site in [EAST, WEST] {
        sites[site].until_files(2).await;
    }

    sites.in_sync().await;
    sites.kill(EAST);
    let mut alice = Alice::log_in(&sites[WEST], &id).await;
    alice.assert_downloads(&large).await;
    alice.assert_downloads(&small).await;
    alice.revoke(&large).await;
    sites[WEST].until_files(1).await;
    sites.run(EAST).await;
    sites[EAST].until_files(1).await;
}

/// East has sent one file before it had a peer, and one since. West has not run yet.
async fn before_west_joins(mut east: TestCluster, west: TestCluster) -> (Deployment, Alice, [Sent; 2]) {
    east.run_all().await;
    let id = east.register(0, "alice").await;
    let first = Alice::log_in(&east, &id).await.send(10).await;
    let mut sites = Deployment::default();
    sites.adopt(east);
    sites.adopt(west);
    sites.restart(EAST).await;
    let is_active = |_, status: &str| status.contains(r#""phase":"Active""#);
    for node in 0..sites[EAST].nodes.len() {
        sites[EAST].until(node, "/status", "replicating", is_active).await;
    }
    let mut alice = Alice::log_in(&sites[EAST], &id).await;
    let second = alice.send(20).await;
    assert_eq!(first.mid, Some(1), "a position, as before replication");
    assert!(second.mid > Some(2), "the mid of an event");
    (sites, alice, [first, second])
}

/// Returns a node that has a queued copy.
async fn copying_node(cluster: &TestCluster) -> usize {
    for (index, node) in cluster.nodes.iter().enumerate() {
        let (_, metrics) = http::get(node.admin_port, "/metrics").await.unwrap();
        if metrics.lines().any(|line| line == "tim_attachment_copy_queued 1") {
            return index;
        }
    }
    panic!("no node is copying");
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn new_data_center_gets_earlier_files_and_any_node_finishes_the_copy_of_a_killed_one() {
    // These two databases have their homes on different nodes.
    let [east, west] = [(); 2].map(|()| TestCluster::prepare(2, &["d0", "d2"]).with_attachments(""));
    let (mut sites, alice, earlier) = Box::pin(before_west_joins(east, west)).await;
    sites.run_all().await;
    sites[WEST].until_files(2).await;

    // A conversation's home copies its files. Only one of the two nodes also compares the lists.
    let mut was_killed = [false; 2];
    let mut senders = Vec::new();
    while was_killed != [true; 2] {
        assert!(senders.len() < 20, "one node is the home of every conversation");
        // Lets the comparisons that follow a start end.
        sites[WEST].advance(Duration::from_secs(5)).await;
        let name = format!("sender{}", senders.len());
        let id = sites[EAST].register(0, &name).await;
        let mut sender = Alice::log_in_as(&sites[EAST], &name, &id).await;
        sites.delay(EAST, WEST, Duration::from_millis(50));
        let file = sender.send(LARGE).await;
        sites[WEST].until_copying().await;
        let node = copying_node(&sites[WEST]).await;
        if !std::mem::replace(&mut was_killed[node], true) {
            sites[WEST].kill(node);
            assert_eq!(sites[WEST].attachment_counts().0, 2 + senders.len());
            // A copy that started over would fail.
            damage_first_byte(&sites[EAST].attachment_file(&file.id));
        }
        sites.heal(EAST, WEST);
        senders.push((name, id, file));
        sites[WEST].until_files(2 + senders.len()).await;
        sites.run_all().await;
    }

    sites.kill(EAST);
    let mut alice = Alice::log_in(&sites[WEST], &alice.id).await;
    for file in &earlier {
        alice.assert_downloads(file).await;
    }
    for (name, id, file) in &senders {
        let mut sender = Alice::log_in_as(&sites[WEST], name, id).await;
        sender.assert_downloads(file).await;
    }
}

/// Sends a file, and moves the record of its unfinished copy to west's other database.
async fn send_during_split(sites: &Deployment, alice: &mut Alice) -> Sent {
    repartition::await_control_group(&sites[WEST]).await;
    let mut control = operator::connect(&sites[WEST], 0).await;
    let id = "split";
    let split = StartRepartitionRequest {
        operation_id: id.to_owned(),
        at: 1,
        target_database: "d1".to_owned(),
        manual_cutover: true,
        ..Default::default()
    };
    assert_eq!(repartition::start(&mut control, split).await, None);
    until_phase(&mut control, id, RepartitionPhase::ReadyToCutOver).await;
    let file = alice.send(LARGE).await;
    sites[WEST].until_copying().await;
    let approval = UpdateRepartitionRequest {
        operation_id: id.to_owned(),
        approved: true,
        ..Default::default()
    };
    control.update_repartition(approval).await.unwrap();
    until_phase(&mut control, id, RepartitionPhase::Succeeded).await;
    file
}

async fn until_storage_key(cluster: &TestCluster, stage: &str) {
    cluster
        .until_status(0, stage, |status| status["storageKey"][stage] == 2)
        .await;
}

/// Backs up west, deletes its databases and files, and restores it.
fn restore_west(sites: &mut Deployment) {
    let place = sites[WEST].directory.path().join("backup");
    sites.kill(WEST);
    sites[WEST].subcommand(&["backup", "--to"], &place).unwrap();
    sites.wipe(WEST);
    for file in sites[WEST].attachment_files() {
        std::fs::remove_file(file).unwrap();
    }
    std::fs::remove_file(sites[WEST].directory.path().join("attachments/owner")).unwrap();
    sites[WEST].subcommand(&["restore", "--from"], &place).unwrap();
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn copies_survive_a_repartition_a_key_rotation_and_a_restore() {
    let mut sites = Deployment::default();
    for _ in [EAST, WEST] {
        sites.adopt(site().with_attachments(""));
    }
    sites[WEST].extra = "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n".to_owned();
    sites.run_all().await;
    let id = sites[EAST].register(0, "alice").await;
    let mut alice = Alice::log_in(&sites[EAST], &id).await;
    sites.delay(EAST, WEST, Duration::from_millis(300));

    let moved = Box::pin(send_during_split(&sites, &mut alice)).await;
    // From here on, west cannot fetch the file's beginning again.
    damage_first_byte(&sites[EAST].attachment_file(&moved.id));
    let ring = [7, 8].map(base64_key).join("\n");
    replace_file(&sites[WEST].directory.path().join("storage.key"), &ring);
    until_storage_key(&sites[WEST], "active").await;
    sites.cut(EAST, WEST);
    until_storage_key(&sites[WEST], "completed").await;
    assert_eq!(sites[WEST].attachment_counts().0, 0, "the copy is unfinished");
    sites.delay(EAST, WEST, Duration::from_millis(50));
    sites[WEST].until_files(1).await;

    // A backup has the record of an unfinished copy, but not its parts.
    let unfinished = Alice::log_in(&sites[EAST], &id).await.send(LARGE).await;
    sites[WEST].until_copying().await;
    restore_west(&mut sites);
    assert_eq!(sites[WEST].attachment_counts(), (1, 0));
    sites.heal(EAST, WEST);
    sites.spawn(WEST);
    sites[WEST].take_over().await;
    sites.ready(WEST).await;
    sites[WEST].until_files(2).await;

    sites.in_sync().await;
    sites.kill(EAST);
    let mut alice = Alice::log_in(&sites[WEST], &id).await;
    for (file, remaining) in [(moved, 1), (unfinished, 0)] {
        alice.assert_downloads(&file).await;
        alice.revoke(&file).await;
        sites[WEST].until_files(remaining).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a server"]
async fn copy_into_s3_leaves_one_object_until_its_message_is_revoked() {
    let s3 = Seaweed::start().unwrap();
    let mut sites = Deployment::default();
    sites.adopt(site().with_attachments(""));
    sites.adopt(site().with_s3(&s3));
    sites.run_all().await;
    let id = sites[EAST].register(0, "alice").await;
    let file = Alice::log_in(&sites[EAST], &id).await.send(LARGE).await;
    // The series of failed attempts have a label.
    let has_copied = |_, metrics: &str| metrics.contains("\ntim_attachment_copy_attempts_total ");
    sites[WEST].until(0, "/metrics", "done copying", has_copied).await;
    eventually("one object is left", async || bucket_contents(&s3) == (1, 0)).await;

    sites.in_sync().await;
    sites.kill(EAST);
    let mut alice = Alice::log_in(&sites[WEST], &id).await;
    alice.assert_downloads(&file).await;
    alice.revoke(&file).await;
    eventually("the object is deleted", async || bucket_contents(&s3) == (0, 0)).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn retirement_waits_for_a_message_that_is_owed_but_not_for_expired_ones() {
    let mut west = site().with_attachments("sweep_interval_seconds = 1");
    west.extra = "[storage.retention]\nentries_per_conversation_max = 1\ninterval_seconds = 1\n".to_owned();
    let (mut sites, mut alice, _) = Box::pin(before_west_joins(site().with_attachments(""), west)).await;
    sites.run_all().await;
    let expired = alice.send(30).await;
    let has_copy = async || sites[WEST].attachment_file(&expired.id).exists();
    eventually("the file is copied", has_copy).await;
    let message = TimMessage::direct(alice.id.as_str(), NORMAL);
    alice.client.echo_of(&message).await;
    sites[WEST].until_files(0).await;

    sites.cut_calls(EAST, WEST);
    let owed = alice.send(40).await;
    sites.retire(EAST);
    until_west_reports(&sites, 1, &["TIM-N187", "the messages of 1 "]).await;
    sites[WEST].advance(Duration::from_secs(10)).await;
    assert_ne!(sites.peer_status(WEST, EAST).await["state"], "Retired");
    sites.heal(EAST, WEST);
    sites.until_peer(WEST, EAST, "Retired").await;
    assert_eq!(sites[EAST].attachment_counts(), (4, 0));
    sites.kill(EAST);
    let mut alice = Alice::log_in(&sites[WEST], &alice.id).await;
    alice.assert_downloads(&owed).await;
}

/// East has sent two files before west had a store, has lost the second one, and is being retired.
async fn retiring_with_a_lost_file() -> (Deployment, Alice, [Sent; 2]) {
    let mut sites = Deployment::default();
    sites.adopt(site().with_attachments(""));
    sites.adopt(site());
    sites.run_all().await;
    let id = sites[EAST].register(0, "alice").await;
    let mut alice = Alice::log_in(&sites[EAST], &id).await;
    let files = [alice.send(10).await, alice.send(20).await];
    std::fs::remove_file(sites[EAST].attachment_file(&files[1].id)).unwrap();

    sites.retire(EAST);
    until_west_reports(
        &sites,
        2,
        &["TIM-N186", "retirement waits", "no attachment store"],
    )
    .await;
    sites[WEST].enable_attachments("");
    sites[WEST].write_configs();
    sites.restart(WEST).await;
    until_west_reports(&sites, 1, &["retirement waits", "east cannot read", &files[1].id]).await;
    (sites, alice, files)
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn retirement_waits_for_earlier_files_and_names_what_stops_them() {
    let (mut sites, mut alice, [kept, lost]) = retiring_with_a_lost_file().await;
    alice.revoke(&lost).await;
    sites.until_peer(WEST, EAST, "Retired").await;
    sites.kill(EAST);
    Alice::log_in(&sites[WEST], &alice.id)
        .await
        .assert_downloads(&kept)
        .await;
    sites[WEST].until_files(1).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn stopped_data_center_is_retired_without_its_lost_file() {
    let (mut sites, alice, [kept, _]) = retiring_with_a_lost_file().await;
    sites.kill(EAST);
    sites[WEST].advance(Duration::from_mins(9)).await;
    until_west_reports(&sites, 1, &["TIM-N187", "unreachable"]).await;
    sites[WEST].advance(Duration::from_mins(1)).await;
    sites.until_peer(WEST, EAST, "Retired").await;
    Alice::log_in(&sites[WEST], &alice.id)
        .await
        .assert_downloads(&kept)
        .await;
}
