//! Managed databases from a template. The test defines the kinds, and plays their controller.

use anyhow::ensure;
use serde_json::{Value, json};
use tim_crds::TimCluster;
use tim_e2e::chat_checker::{Chat, Plan};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::audit::{requests_of, rights_used};
use tim_e2e::kubernetes::progress::NO_TIMEOUT;
use tim_e2e::kubernetes::test_cluster::{OPERATOR, OPERATOR_NAMESPACE, TEMPLATE_GROUP};
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_e2e::kubernetes::wait::until_there;

use super::{SOME, delete_retired, until_even};
use crate::alone::layout::psql;

/// Defines a kind whose `spec.size` must be positive. The chart allows only `Server`.
async fn define(sandbox: &Sandbox, kind: &str) -> anyhow::Result<()> {
    let spec = json!({"type": "object", "properties": {"size": {"type": "integer", "minimum": 1}}});
    let schema = json!({"type": "object", "properties": {"spec": spec}});
    sandbox.define(TEMPLATE_GROUP, kind, &schema).await
}

fn template(kind: &str, size: u32) -> Value {
    json!({"apiVersion": format!("{TEMPLATE_GROUP}/v1"), "kind": kind, "spec": {"size": size}})
}

async fn publish_dsn(sandbox: &Sandbox, number: u32) -> anyhow::Result<()> {
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": format!("chat-db-{number}-app")},
        "stringData": {"uri": format!("postgres://tim:timcluster@postgresql:5432/db{number}")},
    });
    sandbox.apply(&secret.to_string()).await
}

pub(crate) async fn until_message(cluster: &Cluster, database: &str, text: &str) -> anyhow::Result<()> {
    let has_message = |object: &TimCluster| {
        let mut databases = object.status.iter().flat_map(|status| &status.databases);
        databases.any(|entry| entry.name == database && entry.message.contains(text))
    };
    until_there(&cluster.api, "chat", &format!("{database}: {text}"), has_message)
        .await
        .map(drop)
}

/// Returns `NAME=SIZE` of each Server.
async fn servers(sandbox: &Sandbox) -> anyhow::Result<String> {
    let output = "--output=jsonpath={range .items[*]}{.metadata.name}={.spec.size} {end}";
    Ok(sandbox
        .kubectl(&["get", "servers", output])
        .await?
        .trim()
        .to_owned())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_template_survives_a_late_controller_and_uses_only_its_permissions() -> anyhow::Result<()> {
    Sandbox::run("template", async |sandbox| {
        sandbox.apply_file("examples/postgresql.yaml").await?;
        define(sandbox, "Server").await?;
        define(sandbox, "Farm").await?;
        let managed = json!({"count": 1, "dsnSecret": {"suffix": "-app", "key": "uri"}, "template": template("Farm", 1)});
        let cluster = Cluster::apply(sandbox, json!({"replicas": 2, "managedDatabases": managed})).await?;
        let set_template = async |size| cluster.patch(json!({"managedDatabases": {"template": template("Server", size)}})).await;
        let refusal = cluster.until_condition("Stalled", "True", "TIM-K171").await?;
        ensure!(refusal.message.contains("resource: farms"), "{refusal:?}");
        set_template(0).await?;
        cluster.until_condition("Stalled", "True", "TIM-K109 write Server chat-db-1").await?;

        // The controller is late.
        set_template(1).await?;
        until_message(&cluster, "db-1", "Secret chat-db-1-app, key uri").await?;
        ensure!(cluster.pods().await?.is_empty(), "a node has started without a database");
        sandbox.kubectl(&["rollout", "status", "statefulset/postgresql", NO_TIMEOUT]).await?;
        psql(sandbox, "CREATE DATABASE db1").await?;
        publish_dsn(sandbox, 1).await?;
        until_even(&cluster, 2, 1).await?;
        let server = cluster.service().await?;
        let mut chat = Chat::start(&Plan::named("template"), |_| server.clone()).await?;

        // It writes the Secret first.
        cluster.patch(json!({"managedDatabases": {"count": 2}})).await?;
        publish_dsn(sandbox, 2).await?;
        until_message(&cluster, "db-2", "to open database db-2: TIM-S").await?;
        cluster.until_condition("Ready", "True", "").await?;
        psql(sandbox, "CREATE DATABASE db2").await?;
        until_even(&cluster, 2, 2).await?;
        chat.until_all_chat(SOME).await?;

        set_template(2).await?;
        until_message(&cluster, "db-2", "five minutes after that of db-1").await?;
        ensure!(servers(sandbox).await? == "chat-db-1=2 chat-db-2=1");
        cluster.patch(json!({"managedDatabases": {"count": 1}})).await?;
        until_even(&cluster, 2, 1).await?;
        delete_retired(sandbox, &cluster).await?;
        ensure!(servers(sandbox).await? == "chat-db-1=2");
        let tally = chat.end().await?;
        ensure!(tally.refused.is_empty() && tally.unknown.is_empty(), "{tally:?}");

        // A controller deletes the Secret with its object.
        sandbox.kubectl(&["delete", "server/chat-db-1", "secret/chat-db-1-app"]).await?;
        cluster.until_condition("Stalled", "True", "TIM-K170").await?;
        ensure!(servers(sandbox).await?.is_empty(), "an empty replacement was created");
        check_permissions(sandbox).await
    })
    .await
}

async fn check_permissions(sandbox: &Sandbox) -> anyhow::Result<()> {
    let user = format!("system:serviceaccount:{OPERATOR_NAMESPACE}:{OPERATOR}");
    let mut requests = requests_of(&sandbox.surroundings.audit_log().await?, &user)?;
    requests.retain(|request| {
        request
            .object_ref
            .iter()
            .any(|object| object.api_group == TEMPLATE_GROUP)
    });
    ensure!(
        !requests.iter().any(|request| request.is_forbidden()),
        "{requests:?}"
    );
    let used = rights_used(&requests).into_iter();
    let used: Vec<String> = used
        .map(|(_, resource, verb)| format!("{verb} {resource}"))
        .collect();
    ensure!(
        used == ["create", "delete", "get", "list", "patch"].map(|verb| format!("{verb} servers")),
        "{used:?}"
    );
    Ok(())
}
