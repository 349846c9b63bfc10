//! Copies of attachments, and the retirement that waits for them.

use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::federation::users::eventually;
use crate::support::messenger::with_peer;
use crate::support::raw::Raw;
use crate::support::{TestCluster, http};
use serde_json::Value;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;
use tim_wire::extension::message::ATTACHMENT;
use tim_wire::extension::{TimRequest, op};
use tim_wire::structs::operation::{NORMAL, REVOKE};
use tim_wire::{Command, TimMessage};

/// A copy of it takes four steps.
const LARGE: usize = 6_500_000;

fn content(size: usize) -> Vec<u8> {
    let mut content = (0..=250).collect::<Vec<u8>>().repeat(size / 251 + 1);
    content.truncate(size);
    content
}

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
        let mut client = cluster.login(0, "alice").await;
        client.offline().await;
        let (id, port) = (id.to_owned(), cluster.nodes[0].client_port);
        Self { id, client, port }
    }

    async fn submit(&mut self, message: TimMessage) -> Option<i64> {
        self.client.send_struct(Command::Message, &message).await;
        loop {
            let echo = self.client.message().await;
            if echo.od_type == message.od_type {
                return echo.mid;
            }
        }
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
        let (id, mid) = (upload.id, self.submit(message).await);
        Sent { id, mid, size }
    }

    async fn revoke(&mut self, file: &Sent) {
        let mut message = TimMessage::direct(self.id.as_str(), REVOKE);
        message.mid = file.mid;
        self.submit(message).await;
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

async fn until_files(cluster: &TestCluster, count: usize) {
    let what = format!("{count} complete files and no parts");
    eventually(&what, async || cluster.attachment_counts() == (count, 0)).await;
}

/// Waits until a copy has saved its first part.
async fn until_copying(cluster: &TestCluster) {
    eventually("a copy is under way", async || cluster.attachment_counts().1 >= 2).await;
}

async fn until_west_reports(sites: &Deployment, missing: u64, texts: &[&str]) {
    let fits = |east: &Value| {
        let message = east["cause"]["message"].as_str().unwrap_or_default();
        east["filesMissing"] == missing && texts.iter().all(|text| message.contains(text))
    };
    sites.until_peer_where(WEST, EAST, &texts.join(", "), fits).await;
    assert_ne!(sites.peer_status(WEST, EAST).await["state"], "Retired");
}

#[tokio::test(start_paused = true)]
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
    until_copying(&sites[WEST]).await;
    sites.kill(WEST);
    assert_eq!(sites[WEST].attachment_counts().0, 0);
    // A copy that started over would fail.
    damage_first_byte(&sites[EAST].attachment_file(&large.id));
    let small = alice.send(10).await;
    sites.run(WEST).await;
    until_files(&sites[WEST], 2).await;

    let revoked = alice.send(LARGE).await;
    until_copying(&sites[WEST]).await;
    alice.revoke(&revoked).await;
    for site in [EAST, WEST] {
        until_files(&sites[site], 2).await;
    }

    sites.in_sync().await;
    sites.kill(EAST);
    let mut alice = Alice::log_in(&sites[WEST], &id).await;
    alice.assert_downloads(&large).await;
    alice.assert_downloads(&small).await;
    alice.revoke(&large).await;
    until_files(&sites[WEST], 1).await;
    sites.run(EAST).await;
    until_files(&sites[EAST], 1).await;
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

#[tokio::test(start_paused = true)]
async fn full_retirement_waits_for_earlier_files_and_names_what_stops_them() {
    let (mut sites, mut alice, [kept, lost]) = retiring_with_a_lost_file().await;
    alice.revoke(&lost).await;
    sites.until_peer(WEST, EAST, "Retired").await;
    sites.kill(EAST);
    Alice::log_in(&sites[WEST], &alice.id)
        .await
        .assert_downloads(&kept)
        .await;
    until_files(&sites[WEST], 1).await;
}

#[tokio::test(start_paused = true)]
async fn full_stopped_data_center_is_retired_without_its_lost_file() {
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
