//! `examples/federation.yaml`: three independent single-node clusters in one namespace.

use std::time::Duration;

use anyhow::Context as _;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use serde_json::{Value, json};
use tim_client::encryption::{Content, DeviceStore, Encryption, RecoveryKey};
use tim_client::messenger::{Chat, MessengerOptions};
use tim_client::network::{AddressLogin, Join, JoinMode};
use tim_client::wire::{Encoding, TimMessage};
use tim_client::{Client, Credentials, Event, Events, Options, ensure_account};
use tim_crds::cluster::FederationStatus;
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::progress::while_progressing;
use tim_e2e::kubernetes::tim_cluster::Cluster;

/// Nothing announces that a record has been published.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(250);

/// Registers an account, joins the network and logs in as the new address.
async fn join(cluster: &Cluster) -> anyhow::Result<(Encryption, Events)> {
    let (server, credentials) = (
        cluster.service().await?,
        Credentials::password("alice", "correct horse", ""),
    );
    ensure_account(&server, &credentials, Encoding::Thrift).await?;
    let (options, key) = (Options::new(server, credentials), RecoveryKey::generate());
    let (owner, _events) = Client::connect(options.clone()).await?;
    let new = Join {
        mode: JoinMode::New,
        ..Join::default()
    };
    owner.join_network(&key, new).await?;
    owner.close().await;
    let messenger = MessengerOptions::default().address(AddressLogin::new(key.address()));
    let (user, events) = Box::pin(Encryption::connect(options, messenger, DeviceStore::in_memory())).await?;
    Box::pin(user.device().await.set_up_address(&key, "test")).await?;
    Ok((user, events))
}

async fn receive(events: &mut Events, is_wanted: impl Fn(&TimMessage) -> bool) -> anyhow::Result<()> {
    loop {
        match events.next().await.context("the client has stopped")? {
            Event::Message { message, .. } if is_wanted(&message) => return Ok(()),
            Event::OfflineBatch { messages, .. } if messages.iter().any(&is_wanted) => return Ok(()),
            _ => {}
        }
    }
}

/// A user of `one` finds a user of `other` by bare address, and gets an encrypted reply.
async fn chat(one: &Cluster, other: &Cluster) -> anyhow::Result<()> {
    let (caller, mut caller_events) = Box::pin(join(one)).await?;
    let (callee, mut callee_events) = Box::pin(join(other)).await?;
    let (from, to) = (caller.client().node(), callee.client().node());
    while caller.client().find_address(to).await?.is_none() {
        tokio::time::sleep(LOOKUP_INTERVAL).await;
    }
    caller.client().add_friend(to, "").await?;
    receive(&mut callee_events, |message| message.from_node() == Some(from)).await?;
    callee.client().add_friend(from, "").await?;
    Box::pin(callee.send(&Chat::Peer(from.to_owned()), Content::text("hello"))).await?;
    receive(&mut caller_events, |message| {
        message.data_string.as_deref() == Some("hello")
    })
    .await
}

async fn identity(cluster: &Cluster) -> anyhow::Result<FederationStatus> {
    let status = cluster.get().await?.status;
    status
        .and_then(|status| status.federation)
        .context("no status.federation")
}

#[tokio::test(flavor = "multi_thread")]
async fn full_federated_clusters_find_each_other_and_deny_applies_without_a_restart() -> anyhow::Result<()> {
    Sandbox::run("federation", async |sandbox| {
        let [alpha, beta, gamma] = ["alpha", "beta", "gamma"].map(|name| Cluster::of(sandbox, name));
        sandbox.apply_file("examples/federation.yaml").await?;
        for cluster in [&alpha, &beta, &gamma] {
            cluster.until_serving(1).await?;
            cluster.until_condition("FederationConnected", "True", "").await?;
        }
        let chatted = while_progressing(Box::pin(chat(&beta, &gamma))).await;
        chatted.context("no chat between beta and gamma")??;

        // The operator and the node derive these independently.
        let expected = identity(&beta).await?;
        let output = sandbox.tim(&["status", "beta", "--output=json"]).await?;
        let reported = serde_json::from_str::<Value>(&output.stdout)?["federation"].take();
        anyhow::ensure!(
            reported["id"] == expected.id
                && reported["bootstrapAddress"] == json!(expected.bootstrap_address),
            "{reported} differs from {expected:?}"
        );

        let pods = super::life::uids(&gamma).await?;
        let deny = [identity(&alpha).await?.id, expected.id];
        gamma.patch(json!({"federation": {"deny": deny}})).await?;
        gamma
            .until_condition("FederationConnected", "False", "TIM-K119")
            .await?;
        anyhow::ensure!(super::life::uids(&gamma).await? == pods, "deny replaced a pod");

        let key = sandbox.api::<Secret>().get("gamma-federation").await?;
        anyhow::ensure!(
            key.owner_references().is_empty(),
            "the key would be deleted with the TimCluster"
        );
        sandbox.kubectl(&["delete", "secret", "gamma-federation"]).await?;
        gamma
            .until_condition("Stalled", "True", "TIM-K118")
            .await
            .map(drop)
    })
    .await
}
