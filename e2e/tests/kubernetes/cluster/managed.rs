//! Managed databases without a template, under checked chat.

pub(crate) mod template;

use anyhow::{Context as _, ensure};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};
use tim_client::{Client, Credentials, Options, Server};
use tim_crds::TimCluster;
use tim_crds::cluster::{BalanceState, DatabaseState};
use tim_e2e::chat_checker::{ACCOUNT_CANARY, Chat, PASSWORD, Plan};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::tim_cluster::{Cluster, is_settled};
use tim_e2e::kubernetes::wait::{until_all, until_there};

/// Messages that every client exchanges between two changes.
const SOME: usize = 3;
const LEDGER: &str = "chat-managed-databases";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_one_resource_scales_its_nodes_and_databases_and_outlives_its_deletion() -> anyhow::Result<()> {
    Sandbox::run("managed", async |sandbox| {
        sandbox.apply_file("examples/chat.yaml").await?;
        let cluster = Cluster::of(sandbox, "chat");
        until_even(&cluster, 3, 2).await?;
        let plan = Plan::named("managed");
        let server = cluster.service().await?;
        let mut chat = Chat::start(&plan, |_| server.clone()).await?;
        chat.until_all_chat(SOME).await?;

        sandbox
            .kubectl(&["scale", "timcluster", "chat", "--replicas=5"])
            .await?;
        cluster.until_serving(5).await?;
        cluster.patch(json!({"managedDatabases": {"count": 4}})).await?;
        until_even(&cluster, 5, 4).await?;
        chat.until_all_chat(SOME).await?;
        let scaled = sandbox.tim(&["scale", "chat", "--databases=3"]).await?;
        ensure!(scaled.success, "{scaled:?}");
        until_even(&cluster, 5, 3).await?;
        cluster.until_event("database db-4 is retired").await?;
        let shown = sandbox.tim(&["status", "chat"]).await?;
        ensure!(
            shown.success && shown.stdout.contains("db-4: Retired"),
            "{shown:?}"
        );
        chat.until_all_chat(SOME).await?;
        let tally = chat.end().await?;
        ensure!(tally.refused.is_empty() && tally.unknown.is_empty(), "{tally:?}");

        sandbox
            .kubectl(&["delete", "timcluster", "chat", "--cascade=foreground"])
            .await?;
        Cluster::apply(sandbox, json!({"replicas": 5, "managedDatabases": {"count": 3}})).await?;
        until_even(&cluster, 5, 3).await?;
        let stored = stored_messages(&cluster.service().await?, &plan).await?;
        ensure!(
            stored == tally.acknowledged,
            "{stored} messages are stored: {tally:?}"
        );

        // A StatefulSet is created again around its volume.
        sandbox
            .kubectl(&["delete", "statefulset", "chat-db-1", "--cascade=orphan"])
            .await?;
        sandbox
            .kubectl(&["wait", "--for=create", "statefulset/chat-db-1", "--timeout=150s"])
            .await?;

        // So is its Secret, with the password that the volume knows.
        let secrets = sandbox.api::<Secret>();
        let lost = secrets.get("chat-db-1").await?;
        sandbox
            .kubectl(&["delete", "secret", "chat-db-1", "--wait=false"])
            .await?;
        let is_back = |secret: &Secret| secret.metadata.uid != lost.metadata.uid && secret.data == lost.data;
        until_there(&secrets, "chat-db-1", "the Secret is back", is_back).await?;

        delete_retired(sandbox, &cluster).await?;
        let label = "timcluster.io/database=db-4";
        until_all(&sandbox.api::<Pod>(), label, "its pod is gone", |pods| {
            pods.is_empty()
        })
        .await?;
        sandbox
            .kubectl(&["wait", "--for=delete", "pvc/data-chat-db-4-0", "--timeout=150s"])
            .await?;
        let left = sandbox
            .kubectl(&[
                "get",
                "statefulsets,services,secrets",
                "--selector",
                label,
                "--output=name",
            ])
            .await?;
        ensure!(left.trim().is_empty(), "{left}");
        eprintln!("managed: {tally:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_sqlite_cluster_gets_databases_and_replicas_in_one_edit() -> anyhow::Result<()> {
    Sandbox::run("managed-sqlite", async |sandbox| {
        let cluster = Cluster::apply(sandbox, json!({})).await?;
        cluster.until_serving(1).await?;
        let plan = Plan::named("sqlite");
        let server = cluster.service().await?;
        let mut chat = Chat::start(&plan, |_| server.clone()).await?;
        chat.until_all_chat(SOME).await?;
        cluster
            .patch(json!({"replicas": 3, "managedDatabases": {"count": 2}}))
            .await?;
        until_even(&cluster, 3, 2).await?;
        chat.until_all_chat(SOME).await?;
        let tally = chat.end().await?;
        let stored = stored_messages(&server, &plan).await?;
        ensure!(
            stored == tally.acknowledged,
            "{stored} messages are stored: {tally:?}"
        );
        Ok(())
    })
    .await
}

/// Waits until the nodes serve, and `count` databases share the data evenly. All others must be retired.
async fn until_even(cluster: &Cluster, nodes: i32, count: usize) -> anyhow::Result<()> {
    let is_reached = |object: &TimCluster| {
        let Some(status) = object.status.as_ref().filter(|_| is_settled(object, nodes)) else {
            return false;
        };
        let used = status
            .databases
            .iter()
            .filter(|database| database.state != DatabaseState::Retired);
        used.map(|database| database.state)
            .eq(vec![DatabaseState::Serving; count])
            && status
                .balance
                .iter()
                .any(|balance| balance.state == BalanceState::Balanced)
    };
    let object = until_there(
        &cluster.api,
        "chat",
        &format!("{count} even databases"),
        is_reached,
    )
    .await?;
    let balance = object
        .status
        .and_then(|status| status.balance)
        .context("no balance")?;
    let used = balance.databases.iter().filter(|share| share.percent > 0.0);
    let mut totals = used.map(|share| share.percent * count as f64);
    ensure!(totals.all(|total| (90.0..110.0).contains(&total)), "{balance:?}");
    Ok(())
}

/// Sets `whenRetired: Delete`, moves each retirement into the past, and waits until no retired database is
/// listed.
async fn delete_retired(sandbox: &Sandbox, cluster: &Cluster) -> anyhow::Result<()> {
    let secrets = sandbox.api::<Secret>();
    let data = secrets.get(LEDGER).await?.data.context("the ledger is empty")?;
    let mut ledger: Value = serde_json::from_slice(&data["ledger.json"].0)?;
    for database in ledger["databases"].as_array_mut().context("no databases")? {
        database["since"] = json!("2020-01-01T00:00:00Z");
    }
    let patch = Patch::Merge(json!({"stringData": {"ledger.json": ledger.to_string()}}));
    secrets.patch(LEDGER, &PatchParams::default(), &patch).await?;
    cluster
        .patch(json!({"managedDatabases": {"whenRetired": "Delete"}}))
        .await?;
    let is_done = |object: &TimCluster| {
        let mut databases = object.status.iter().flat_map(|status| &status.databases);
        databases.all(|database| database.state != DatabaseState::Retired)
    };
    until_there(&cluster.api, "chat", "no retired database", is_done)
        .await
        .map(drop)
}

/// Returns how many messages the histories of a finished chat hold.
pub(crate) async fn stored_messages(server: &Server, plan: &Plan) -> anyhow::Result<usize> {
    let connect = async |person: usize| -> anyhow::Result<Client> {
        let credentials =
            Credentials::password(&format!("{ACCOUNT_CANARY}-{}-{person}", plan.name), PASSWORD, "");
        let mut options = Options::new(server.clone(), credentials);
        options.limits.login_timeout = tim_test_support::STALL_LIMIT;
        let (client, mut events) = Box::pin(Client::connect(options)).await?;
        tokio::spawn(async move { while events.next().await.is_some() {} });
        Ok(client)
    };
    let mut stored = 0;
    for pair in 0..plan.pairs {
        let reader = connect(2 * pair).await?;
        let partner = connect(2 * pair + 1).await?;
        let mut mids = std::collections::BTreeSet::new();
        loop {
            let known = mids.len();
            let page = reader.history(partner.node(), mids.first().copied(), 20).await?;
            mids.extend(page.iter().filter_map(|message| message.mid));
            if mids.len() == known {
                break;
            }
        }
        stored += mids.len();
    }
    Ok(stored)
}
