//! Independent clusters in one namespace: those of `examples/federation.yaml`, a key rotation and the
//! directory's failover.

use std::time::Duration;

use anyhow::Context as _;
use k8s_openapi::api::core::v1::{Secret, Service};
use kube::ResourceExt as _;
use serde_json::{Value, json};
use tim_client::encryption::{Content, DeviceStore, Encryption, RecoveryKey};
use tim_client::messenger::{Chat, MessengerOptions};
use tim_client::network::{AddressLogin, Join, JoinMode};
use tim_client::wire::{Encoding, TimMessage};
use tim_client::{Client, Credentials, Event, Events, Options, ensure_account};
use tim_crds::cluster::{FederationStatus, ListenerName};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::progress::while_progressing;
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_e2e::kubernetes::wait::until_there;

/// The publication of a record and the reload of a key cannot be watched.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Registers an account, joins the network and logs in as the new address.
async fn join(cluster: &Cluster, account: &str) -> anyhow::Result<(Encryption, Events)> {
    let server = cluster.service().await?;
    let credentials = Credentials::password(account, "correct horse", "");
    ensure_account(&server, &credentials, Encoding::Thrift).await?;
    let options = Options::new(server, credentials);
    let key = RecoveryKey::generate();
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

/// A new user of `one` finds a new user of `other` by bare address, and gets an encrypted reply. Both are
/// named `account`.
async fn chat(one: &Cluster, other: &Cluster, account: &str) -> anyhow::Result<()> {
    let chatted = while_progressing(Box::pin(exchange(one, other, account))).await;
    chatted
        .and_then(|outcome| outcome)
        .with_context(|| format!("no chat of {account} between {} and {}", one.name, other.name))
}

async fn exchange(one: &Cluster, other: &Cluster, account: &str) -> anyhow::Result<()> {
    let (caller, mut caller_events) = Box::pin(join(one, account)).await?;
    let (callee, mut callee_events) = Box::pin(join(other, account)).await?;
    let from = caller.client().node();
    let to = callee.client().node();
    while caller.client().find_address(to).await?.is_none() {
        tokio::time::sleep(POLL_INTERVAL).await;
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
#[ignore = "slow"]
async fn full_federated_clusters_find_each_other_and_deny_applies_without_a_restart() -> anyhow::Result<()> {
    Sandbox::run("federation", async |sandbox| {
        let [alpha, beta, gamma] = ["alpha", "beta", "gamma"].map(|name| Cluster::of(sandbox, name));
        sandbox.apply_file("examples/federation.yaml").await?;
        for cluster in [&alpha, &beta, &gamma] {
            cluster.until_serving(1).await?;
            cluster.until_condition("FederationConnected", "True", "").await?;
        }
        chat(&beta, &gamma, "alice").await?;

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

/// Starts a cluster that knows only the Service `chat-directory`.
async fn start(sandbox: &Sandbox, name: &str, mut spec: Value) -> anyhow::Result<Cluster> {
    spec["federation"] = json!({
        "network": "example",
        "bootstrap": [{"cluster": "chat"}],
        "privateNetworks": ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "198.18.0.0/15"],
    });
    let object = json!({"apiVersion": tim_crds::API_VERSION, "kind": "TimCluster", "metadata": {"name": name}, "spec": spec});
    sandbox.apply(&object.to_string()).await?;
    let cluster = Cluster::of(sandbox, name);
    cluster.until_serving(cluster.get().await?.spec.replicas).await?;
    Ok(cluster)
}

/// Rotates the key of `chat`, and returns the public signing key that the command prints.
async fn rotate(sandbox: &Sandbox) -> anyhow::Result<String> {
    let directory = tempfile::tempdir()?;
    let root = format!("--root-key-file={}/root.key", directory.path().display());
    let arguments = ["rotate", "federation-key", "--cluster=chat", "--yes", &root];
    let output = while_progressing(async {
        loop {
            let output = sandbox.tim(&arguments).await?;
            // On a busy machine, all nodes may miss the command's limit for their status.
            if !output.stderr.contains("TIM-L130") {
                return anyhow::Ok(output);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })
    .await
    .context("the nodes cannot be queried")??;
    let printed = output
        .stdout
        .split_once("signing key ")
        .filter(|_| output.success);
    Ok(printed
        .with_context(|| format!("{output:?}"))?
        .1
        .trim()
        .to_owned())
}

async fn until_nodes_use(sandbox: &Sandbox, cluster: &Cluster, key: &str) -> anyhow::Result<()> {
    let port = cluster.get().await?.spec.listener(ListenerName::Admin).port;
    for pod in cluster.pods().await?.into_keys() {
        let path = format!(
            "/api/v1/namespaces/{}/pods/{pod}:{port}/proxy/status",
            sandbox.namespace
        );
        let mut page = String::new();
        let polled = while_progressing(async {
            while !serde_json::from_str::<Value>(&page)
                .is_ok_and(|status| status["federation"]["signingKey"] == key)
            {
                tokio::time::sleep(POLL_INTERVAL).await;
                let read = sandbox.kubectl(&["get", "--raw", &path]).await;
                page = read.unwrap_or_else(|error| format!("{error:#}"));
            }
        })
        .await;
        polled.with_context(|| format!("{pod} does not use {key}: {page}"))?;
    }
    Ok(())
}

async fn until_directory_is_on(sandbox: &Sandbox, pod: &str) -> anyhow::Result<()> {
    let selects =
        |service: &Service| json!(service)["spec"]["selector"]["statefulset.kubernetes.io/pod-name"] == pod;
    let what = format!("the directory on {pod}");
    until_there(&sandbox.api(), "chat-directory", &what, selects)
        .await
        .map(drop)
}

/// Stops node 0, and lets a new cluster join the network meanwhile.
async fn join_without_node_0(sandbox: &Sandbox, cluster: &Cluster) -> anyhow::Result<()> {
    let set_finalizers = async |finalizers: Value| {
        let patch = format!("--patch={}", json!({"metadata": {"finalizers": finalizers}}));
        sandbox
            .kubectl(&["patch", "pod/chat-0", "--type=merge", &patch])
            .await
    };
    // The StatefulSet cannot replace a pod that still exists.
    set_finalizers(json!(["test.timcluster.io/hold"])).await?;
    let outcome = Box::pin(async {
        sandbox.kubectl(&["delete", "pod/chat-0", "--wait=false"]).await?;
        cluster
            .until_pods("chat-0 has exited", |pods| {
                json!(pods.get("chat-0"))["status"]["containerStatuses"][0]["state"]["terminated"].is_object()
            })
            .await?;
        until_directory_is_on(sandbox, "chat-2").await?;
        let late = Box::pin(start(sandbox, "late", json!({}))).await?;
        late.until_condition("FederationConnected", "True", "").await?;
        chat(&late, cluster, "carol").await
    })
    .await;
    set_finalizers(Value::Null).await?;
    outcome
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_federation_survives_a_key_rotation_and_the_loss_of_node_0() -> anyhow::Result<()> {
    Box::pin(Sandbox::run("federation-key", async |sandbox| {
        sandbox.apply_file("examples/postgresql.yaml").await?;
        let databases = json!([{"name": "d0", "dsnSecretRef": {"name": "chat-d0", "key": "dsn"}}]);
        let cluster = Box::pin(start(
            sandbox,
            "chat",
            json!({"replicas": 3, "databases": databases}),
        ))
        .await?;
        let peer = Box::pin(start(sandbox, "peer", json!({}))).await?;
        peer.until_condition("FederationConnected", "True", "").await?;
        chat(&peer, &cluster, "alice").await?;

        let pods = super::life::uids(&cluster).await?;
        let key = rotate(sandbox).await?;
        until_nodes_use(sandbox, &cluster, &key).await?;
        chat(&peer, &cluster, "bob").await?;
        // The operator accepts the rotated Secret as the key of the published ID.
        cluster.until_condition("Reconciled", "True", "").await?;
        anyhow::ensure!(
            super::life::uids(&cluster).await? == pods,
            "the rotation replaced a pod"
        );

        join_without_node_0(sandbox, &cluster).await?;
        until_directory_is_on(sandbox, "chat-0").await?;
        cluster.until_serving(3).await?;
        until_nodes_use(sandbox, &cluster, &key).await
    }))
    .await
}
