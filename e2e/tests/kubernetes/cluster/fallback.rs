//! One input is wrong, or an update waits, while access is revoked, a DSN begins to work, or the cluster is
//! scaled.

use std::time::Duration;

use serde_json::{Value, json};
use tim_config::Role;
use tim_e2e::kubernetes::progress::while_progressing;
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_e2e::kubernetes::{Sandbox, command};
use tim_node_admin::new_token;

use super::life::uids;
use super::mistakes::{until_named, write};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_revoked_tokens_stay_revoked_on_a_fallback() -> anyhow::Result<()> {
    Sandbox::run("revoked", async |sandbox| {
        let [alice, bob, carol] = ["alice", "bob", "carol"].map(|name| new_token(name, Role::Read));
        let files = |tokens: &str, secret| json!({"administrators.toml": tokens, "webhook.secret": secret});
        write(sandbox, "chat-files", files(&format!("{}{}", alice.lines, bob.lines), "right")).await?;
        let inline = json!({
            "admin.tokens_file": "/etc/tim/files/administrators.toml",
            "admin.tokens": tim_config::Administrators::parse(&carol.lines, "")?.tokens,
            "webhooks": {"url": "http://127.0.0.1:5082/", "secret_file": "/etc/tim/files/webhook.secret"},
        });
        let overlay = json!({"spec": {
            "volumes": [{"name": "files", "secret": {"secretName": "chat-files"}}],
            "containers": [{"name": "node", "volumeMounts": [{"name": "files", "mountPath": "/etc/tim/files"}]}],
        }});
        let cluster = start(sandbox, json!({"config": {"inline": inline}, "pod": {"overlay": overlay}})).await?;
        let until_status = async |token: &str, status: u16| until_all(&cluster, "/api/v1/sessions", token, &format!("HTTP/1.1 {status}")).await;
        until_status(&alice.token, 200).await?;

        write(sandbox, "chat-files", files(&bob.lines, "")).await?;
        until_named(sandbox, &cluster, "Secret chat-files").await?;
        restart(sandbox, &cluster, "chat-1").await?;
        until_refused(&cluster, "webhooks.secret_file").await?;
        until_status(&bob.token, 200).await?;
        until_status(&alice.token, 401).await?;

        sandbox.kubectl(&["delete", "secret/chat-files"]).await?;
        restart(sandbox, &cluster, "chat-1").await?;
        until_refused(&cluster, "webhooks.secret_file").await?;
        until_status(&carol.token, 200).await?;
        until_status(&alice.token, 401).await?;
        until_status(&bob.token, 401).await?;

        // The third pod starts from the last working revision, which lists carol.
        write(sandbox, "chat-files", files(&bob.lines, "right")).await?;
        let inline = json!({"admin.tokens": [], "sessions.per_account_max": -1});
        cluster.patch(json!({"replicas": 3, "config": {"inline": inline}})).await?;
        until_named(sandbox, &cluster, "sessions.per_account_max").await?;
        until_ready(&cluster, 3).await?;
        until_status(&bob.token, 200).await?;
        until_status(&carol.token, 401).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_a_refused_dsn_is_adopted_once_it_works_and_scaling_continues() -> anyhow::Result<()> {
    Sandbox::run("corrected", async |sandbox| {
        let cluster = start(sandbox, json!({})).await?;
        let psql = async |statement: &str| {
            let server = "postgres://tim:timcluster@127.0.0.1/postgres";
            sandbox
                .kubectl(&["exec", "postgresql-0", "--", "psql", server, "-Atc", statement])
                .await
        };
        let dsn = json!({"dsn": "postgres://rotated:new@postgresql:5432/d0"});
        write(sandbox, "chat-d0", dsn.clone()).await?;
        until_named(sandbox, &cluster, "Secret chat-d0").await?;
        restart(sandbox, &cluster, "chat-0").await?;
        restart(sandbox, &cluster, "chat-1").await?;
        until_refused(&cluster, "storage.databases.d0").await?;

        let before = uids(&cluster).await?;
        psql("CREATE ROLE rotated LOGIN PASSWORD 'new' IN ROLE tim").await?;
        cluster.until_condition("Ready", "True", "").await?;
        let clients =
            psql("SELECT count(DISTINCT client_addr) FROM pg_stat_activity WHERE usename = 'rotated'")
                .await?;
        anyhow::ensure!(clients.trim() == "2", "{clients} nodes use the new role");
        anyhow::ensure!(uids(&cluster).await? == before, "a pod was replaced");

        sandbox.kubectl(&["delete", "secret/chat-d0"]).await?;
        until_named(sandbox, &cluster, "no such Secret").await?;
        sandbox
            .kubectl(&["scale", "timcluster/chat", "--replicas=3"])
            .await?;
        until_ready(&cluster, 3).await?;

        // The API server refuses this template.
        write(sandbox, "chat-d0", dsn).await?;
        cluster
            .patch(json!({"pod": {"overlay": {"spec": {"restartPolicy": "Never"}}}}))
            .await?;
        until_named(sandbox, &cluster, "restartPolicy").await?;
        cluster
            .patch(json!({"replicas": 4, "rollout": {"copySecrets": false}}))
            .await?;
        until_ready(&cluster, 4).await?;
        let keys = "--output=go-template={{range $key, $_ := .data}}{{$key}} {{end}}";
        let keys = sandbox
            .kubectl(&["get", "secret/chat-last-working", keys])
            .await?;
        anyhow::ensure!(keys.trim() == "record.json", "{keys}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_revocation_scaling_and_updates_do_not_wait_for_a_repartition() -> anyhow::Result<()> {
    Sandbox::run("deferred", async |sandbox| {
        let [alice, bob] = ["alice", "bob"].map(|name| new_token(name, Role::Read));
        let tokens = |lines: &str| json!({"tim.toml": lines.replace("[[tokens", "[[admin.tokens")});
        write(sandbox, "chat-tokens", tokens(&alice.lines)).await?;
        write(
            sandbox,
            "chat-variables",
            json!({"TIM_ACCOUNTS__JWT__AUDIENCE": "old"}),
        )
        .await?;
        let node = json!({"name": "node", "envFrom": [{"secretRef": {"name": "chat-variables"}}]});
        let spec = json!({
            "config": {"secretRefs": [{"name": "chat-tokens"}]},
            "pod": {"overlay": {"spec": {"containers": [node]}}},
        });
        let cluster = start(sandbox, spec).await?;
        let until_status = async |token: &str, status: u16| {
            until_all(&cluster, "/api/v1/sessions", token, &format!("HTTP/1.1 {status}")).await
        };
        until_status(&alice.token, 200).await?;
        hold_split(sandbox, &cluster).await?;

        let opening = k8s_openapi::jiff::Timestamp::now() + Duration::from_hours(12);
        let window = json!({"start": opening.strftime("%H:%M").to_string(), "durationMinutes": 60});
        cluster
            .patch(json!({"rollout": {"maintenanceWindows": [window]}}))
            .await?;
        write(sandbox, "chat-tokens", tokens(&bob.lines)).await?;
        cluster
            .until_condition("Progressing", "True", "the update")
            .await?;
        cluster.patch(json!({"replicas": 3})).await?;
        until_ready(&cluster, 3).await?;
        until_status(&alice.token, 401).await?;
        until_status(&bob.token, 200).await?;
        let status = cluster.get().await?.status.unwrap_or_default();
        anyhow::ensure!(status.updated_replicas == 0, "{status:?}");

        write(
            sandbox,
            "chat-variables",
            json!({"TIM_ACCOUNTS__JWT__AUDIENCE": "new"}),
        )
        .await?;
        cluster
            .until_condition("RevocationPending", "True", "TIM-K162")
            .await?;

        cluster.patch(json!({"rollout": null})).await?;
        cluster.until_condition("Ready", "True", "").await?;
        cluster.until_condition("Repartitioning", "True", "").await?;
        let approval = r#"--patch={"spec": {"cutover": {"approved": true}}}"#;
        sandbox
            .kubectl(&["patch", "timrepartition/split", "--type=merge", approval])
            .await?;
        cluster.until_condition("Repartitioning", "False", "").await?;
        let status = json!(cluster.get().await?.status).to_string();
        anyhow::ensure!(!status.contains("RevocationPending"), "{status}");
        until_status(&alice.token, 401).await
    })
    .await
}

/// Starts a split that waits for its approval.
async fn hold_split(sandbox: &Sandbox, cluster: &Cluster) -> anyhow::Result<()> {
    let databases =
        ["d0", "d1"].map(|name| json!({"name": name, "dsnSecretRef": {"name": format!("chat-{name}")}}));
    cluster.patch(json!({"databases": databases})).await?;
    let split = json!({
        "apiVersion": tim_crds::API_VERSION,
        "kind": "TimRepartition",
        "metadata": {"name": "split"},
        "spec": {
            "clusterRef": {"name": "chat"},
            "operation": {"split": {"from": 0, "at": [524_288], "targets": [{"database": "d1"}]}},
            "cutover": {"policy": "Manual"},
        },
    });
    sandbox.apply(&split.to_string()).await?;
    cluster
        .until_condition("Repartitioning", "True", "")
        .await
        .map(drop)
}

async fn start(sandbox: &Sandbox, mut spec: Value) -> anyhow::Result<Cluster> {
    sandbox.apply_file("examples/postgresql.yaml").await?;
    spec["replicas"] = 2.into();
    spec["databases"] = json!([{"name": "d0", "dsnSecretRef": {"name": "chat-d0"}}]);
    spec["drain"] = json!({"settleSeconds": 1});
    let cluster = Cluster::apply(sandbox, spec).await?;
    cluster.until_serving(2).await?;
    cluster.until_condition("Ready", "True", "").await?;
    Ok(cluster)
}

async fn restart(sandbox: &Sandbox, cluster: &Cluster, pod: &str) -> anyhow::Result<()> {
    sandbox.kubectl(&["delete", "pod", pod]).await?;
    until_ready(cluster, 2).await
}

async fn until_ready(cluster: &Cluster, count: usize) -> anyhow::Result<()> {
    cluster
        .until_pods("all pods are ready", |pods| {
            pods.len() == count
                && pods
                    .values()
                    .all(|pod| json!(pod)["status"]["containerStatuses"][0]["ready"] == true)
        })
        .await
        .map(drop)
}

async fn until_refused(cluster: &Cluster, setting: &str) -> anyhow::Result<()> {
    let labels = format!("tim_input_setting=\"{setting}\",tim_input_state=\"refused\"");
    until_all(cluster, "/metrics", "", &labels).await
}

/// Waits until the response of each node's admin port has the text.
async fn until_all(cluster: &Cluster, path: &str, token: &str, text: &str) -> anyhow::Result<()> {
    let header = format!("Authorization: Bearer {token}");
    for (name, address) in cluster.node_addresses().await? {
        eprintln!("waiting for {text} from {name}");
        let url = format!("http://{}:5082{path}", address.host());
        let arguments = ["--silent", "--include", "--header", &header, &url];
        while_progressing(async {
            while !command::expect("curl", &arguments, None).await?.contains(text) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            anyhow::Ok(())
        })
        .await??;
    }
    Ok(())
}
