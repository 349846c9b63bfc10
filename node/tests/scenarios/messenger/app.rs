//! The app layer on real nodes. Its crate holds the generator and the checks.

#[path = "../../../clients/app/tests/histories/mod.rs"]
mod histories;
mod lifecycle;
mod sign_on;

use crate::support::TestCluster;
use crate::support::datacenters::{Deployment, EAST};
use crate::support::federation::{ALPHA, BETA, Federation};
use crate::support::receiver::Receiver;
use crate::support::rewind::{Snapshot, await_repaired};
use histories::{Cluster, features, random_history};

struct Nodes {
    cluster: TestCluster,
    rewind_epoch: u64,
}

impl Nodes {
    async fn start(count: usize) -> Self {
        let cluster = TestCluster::prepare(count, &["d0"]).with_attachments("");
        Self {
            cluster: Box::pin(cluster.run_for_many_devices()).await,
            rewind_epoch: 0,
        }
    }
}

impl Cluster for Nodes {
    type Snapshot = Snapshot;

    fn ports(&self) -> Vec<u16> {
        self.cluster.nodes.iter().map(|node| node.client_port).collect()
    }

    fn kill(&mut self, node: usize) {
        self.cluster.kill(node);
    }

    async fn restart(&mut self, node: usize) {
        Box::pin(self.cluster.run(node)).await;
    }

    async fn snapshot(&self) -> Snapshot {
        Box::pin(Snapshot::take(&self.cluster.directory.path().join("data/d0.db"))).await
    }

    async fn rewind(&mut self, snapshot: Snapshot) {
        Box::pin(snapshot.promote()).await;
        self.rewind_epoch = Box::pin(await_repaired(&self.cluster, self.rewind_epoch)).await;
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn timelines_equal_the_history_after_kills_failovers_and_a_rewind() {
    let mut nodes = Box::pin(Nodes::start(3)).await;
    Box::pin(random_history(&mut nodes, 1, 20)).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_twenty_random_histories() {
    let mut nodes = Box::pin(Nodes::start(3)).await;
    for seed in 2..22 {
        Box::pin(random_history(&mut nodes, seed, 40)).await;
    }
}

#[tim_macros::scenario]
async fn files_receipts_streams_contacts_and_fetches_work() {
    let nodes = Box::pin(Nodes::start(1)).await;
    Box::pin(features::everyday_use(&nodes.ports())).await;
}

#[tim_macros::scenario]
async fn room_watched_before_joining_gets_its_receipts() {
    let nodes = Box::pin(Nodes::start(1)).await;
    Box::pin(features::receipts_after_joining(&nodes.ports())).await;
}

#[tim_macros::scenario]
async fn directory_and_default_rooms_work() {
    let config = "[directory]\nenabled = true\nsearches_per_minute = 0\ndefault_rooms = [\"General\"]";
    let cluster = Box::pin(TestCluster::start_with(1, &["d0"], config)).await;
    Box::pin(histories::directory::colleagues_find_each_other(&[
        cluster.port(0)
    ]))
    .await;
}

#[tim_macros::scenario]
async fn media_pins_forwarding_rooms_profiles_and_the_account_work() {
    let nodes = Box::pin(Nodes::start(1)).await;
    Box::pin(features::content_and_management(&nodes.ports())).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn gap_discards_the_stored_messages_and_history_fills_it() {
    let nodes = Box::pin(Nodes::start(1)).await;
    Box::pin(histories::gaps::long_backlog(&nodes.ports())).await;
}

#[tim_macros::scenario]
async fn app_starts_in_another_data_center_while_its_own_is_down() {
    let mut deployment = Box::pin(Deployment::start(&[1, 1])).await;
    let port = deployment[EAST].nodes[0].client_port;
    Box::pin(histories::deployments::failover(port, || {
        deployment[EAST].kill(0)
    }))
    .await;
}

#[tim_macros::scenario]
async fn apps_chat_as_addresses_of_two_clusters() {
    let net = Box::pin(Federation::start(&[1, 1])).await;
    let ports = [ALPHA, BETA].map(|site| net[site].nodes[0].client_port);
    Box::pin(histories::deployments::addresses(ports)).await;
}

#[tim_macros::scenario]
async fn timeline_shows_the_send_hooks_replacement_and_refusal() {
    let hook = Receiver::start().await;
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, "only the two of us know").unwrap();
    let port = hook.port;
    let secret = secret.path();
    let config = format!("[send_hook]\nurl = \"http://127.0.0.1:{port}/\"\nsecret_file = {secret:?}");
    let cluster = Box::pin(TestCluster::start_with(1, &["d0"], &config)).await;
    let ports = [cluster.nodes[0].client_port];
    Box::pin(features::moderation(&ports, |response| hook.says(response))).await;
}

#[tim_macros::scenario]
async fn call_rings_on_all_devices_carries_signals_and_is_recorded() {
    let nodes = Box::pin(Nodes::start(1)).await;
    Box::pin(histories::calls::one_call(&nodes.ports())).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_reconnect_with_nothing_new_takes_at_most_two_round_trips() {
    let nodes = Box::pin(Nodes::start(1)).await;
    let round_trips = Box::pin(features::reconnect_round_trips(&nodes.ports())).await;
    assert!(round_trips <= 2, "{round_trips} round trips after the login");
}
