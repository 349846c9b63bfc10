//! `examples/datacenters.yaml`: three single-node clusters in one namespace.

use serde_json::json;
use tim_crds::cluster::DataCenterState;
use tim_e2e::chat_checker::{Chat, Plan};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::tim_cluster::{Cluster, condition};
use tim_e2e::kubernetes::wait::until_there;

const MESSAGES: usize = 5;

/// Applies the output of `tim secret datacenters`.
async fn apply_secret(sandbox: &Sandbox, options: &[&str]) -> anyhow::Result<()> {
    let output = sandbox
        .tim(&[&["secret", "datacenters"], options].concat())
        .await?;
    anyhow::ensure!(output.success, "{}", output.stderr);
    sandbox.apply(&output.stdout).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_an_existing_cluster_gains_data_centres_and_chat_crosses_them() -> anyhow::Result<()> {
    Sandbox::run("datacenters", async |sandbox| {
        let [east, west, north] = ["east", "west", "north"].map(|name| Cluster::of(sandbox, name));
        let alone = json!({"apiVersion": tim_crds::API_VERSION, "kind": "TimCluster", "metadata": {"name": "east"}, "spec": {}});
        sandbox.apply(&alone.to_string()).await?;
        east.until_serving(1).await?;
        let before = super::life::uids(&east).await?;

        apply_secret(sandbox, &["--cluster", "east"]).await?;
        sandbox.apply_file("examples/datacenters.yaml").await?;
        for cluster in [&east, &west, &north] {
            cluster.until_condition("DataCentersInSync", "True", "").await?;
            cluster.until_serving(1).await?;
        }
        let restarted = super::life::uids(&east).await?;
        anyhow::ensure!(restarted != before, "east did not restart with the new configuration");

        let servers = [east.service().await?, west.service().await?];
        let plan = Plan { pairs: 2, ..Plan::named("datacenters") };
        let mut chat = Chat::start(&plan, |person| servers[person % 2].clone()).await?;
        chat.until_all_chat(MESSAGES).await?;
        let tally = chat.end().await?;
        anyhow::ensure!(tally.refused.is_empty() && tally.unknown.is_empty(), "{tally:?}");

        north.patch(json!({"replicas": 0})).await?;
        let object = until_there(&west.api, "west", "north is unreachable", |object| {
            let mut peers = object.status.iter().flat_map(|status| &status.data_centers);
            peers.any(|peer| peer.name == "north" && peer.state == DataCenterState::Unreachable)
        })
        .await?;
        let states = ["Ready", "DataCentersInSync"].map(|type_| Some(condition(&object, type_)?.status.as_str()));
        anyhow::ensure!(states == [Some("True"), Some("False")], "{:?}", object.status);

        apply_secret(sandbox, &[]).await?;
        east.until_condition("Stalled", "True", "TIM-K115").await?;
        anyhow::ensure!(super::life::uids(&east).await? == restarted, "a wrong Secret replaced a pod");
        Ok(())
    })
    .await
}
