//! One row of each kind from the planner's table of mistakes, under checked chat.

use anyhow::Context as _;
use kube::ResourceExt as _;
use serde_json::{Value, json};
use tim_e2e::chat_checker::{Chat, Plan};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::progress::NO_TIMEOUT;
use tim_e2e::kubernetes::tim_cluster::{Cluster, condition};
use tim_e2e::kubernetes::wait::until_there;

/// A cluster of three nodes, and its clients.
struct Trial<'a> {
    sandbox: &'a Sandbox,
    cluster: Cluster,
    chat: Chat,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_wrong_values_are_named_and_stop_nothing() -> anyhow::Result<()> {
    Sandbox::run("mistakes", async |sandbox| {
        let cluster = Box::pin(start_with_a_misspelt_class(sandbox)).await?;
        let server = cluster.service().await?;
        let plan = Plan {
            pairs: 1,
            ..Plan::named("mistakes")
        };
        let chat = Chat::start(&plan, |_| server.clone()).await?;
        let mut trial = Trial {
            sandbox,
            cluster,
            chat,
        };
        Box::pin(trial.fields()).await?;
        Box::pin(trial.secrets()).await?;
        Box::pin(trial.restart()).await?;
        eprintln!("wrong values: {:?}", trial.chat.end().await?);
        Ok(())
    })
    .await
}

/// Returns a spec whose only listed listener has a certificate.
fn listeners(service: &Value) -> Value {
    let certificate = json!({"name": "chat-tls"});
    json!({"listeners": [{"name": "admin", "port": 5082, "tls": true, "certificateSecretRef": certificate, "service": service}]})
}

pub(super) async fn write(sandbox: &Sandbox, name: &str, data: Value) -> anyhow::Result<()> {
    let secret =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data});
    sandbox.apply(&secret.to_string()).await
}

async fn issue(sandbox: &Sandbox) -> anyhow::Result<()> {
    super::certificates::issue(sandbox, [127, 0, 0, 1].into())
        .await
        .map(drop)
}

async fn start_with_a_misspelt_class(sandbox: &Sandbox) -> anyhow::Result<Cluster> {
    let class = |name: &str| json!({"storage": {"storageClassName": name}});
    // Without databases, the edit must be admitted. The claim outlives that cluster.
    let cluster = Cluster::apply(sandbox, class("standart")).await?;
    until_named(sandbox, &cluster, "standart").await?;
    cluster.patch(class("standrad")).await?;
    until_named(sandbox, &cluster, "standrad").await?;
    sandbox
        .kubectl(&["delete", "timcluster/chat", "--cascade=foreground"])
        .await?;

    sandbox.apply_file("examples/postgresql.yaml").await?;
    issue(sandbox).await?;
    write(
        sandbox,
        "turn",
        json!({"secret": "a-shared-secret-of-the-turn-server"}),
    )
    .await?;
    let spec = json!({
        "replicas": 3,
        "databases": [{"name": "d0", "dsnSecretRef": {"name": "chat-d0"}}],
        "drain": {"settleSeconds": 1},
        "listeners": listeners(&json!({}))["listeners"],
        "calls": {"turn": {"urls": ["turn:localhost"], "secretRef": {"name": "turn"}}},
    });
    let cluster = Cluster::apply(sandbox, spec).await?;
    cluster.until_serving(3).await?;
    cluster.until_condition("Ready", "True", "").await?;
    Ok(cluster)
}

/// Waits until a condition and an Event have the text, and checks that `tim status` has it too.
pub(super) async fn until_named(sandbox: &Sandbox, cluster: &Cluster, text: &str) -> anyhow::Result<()> {
    until_there(&cluster.api, "chat", text, |object| {
        condition(object, "Degraded").is_some_and(|degraded| degraded.message.contains(text))
    })
    .await?;
    cluster.until_event(text).await?;
    let status = sandbox.tim(&["status", "chat"]).await?;
    let words = Vec::from_iter(status.stdout.split_whitespace()).join(" ");
    anyhow::ensure!(words.contains(text) && !words.contains("HEALTHY"), "{status:?}");
    eprintln!("{}", status.stdout);
    Ok(())
}

impl Trial<'_> {
    async fn fields(&mut self) -> anyhow::Result<()> {
        let refused = self.cluster.patch(json!({"clusterId": "other"})).await;
        anyhow::ensure!(refused.is_err_and(|error| format!("{error:#}").contains("clusterId")));
        self.sandbox
            .kubectl(&["create", "quota", "cpu", "--hard=requests.cpu=100"])
            .await?;
        let inline = json!({"inline": {"sessions": {"per_account_max": -1}}});
        let resources = json!({"resources": {"requests": {"cpu": "500"}}});
        for (wrong, named, right) in [
            (
                json!({"image": "localhost/tim-node:typo"}),
                "spec.image",
                json!({"image": null}),
            ),
            (
                json!({"config": inline}),
                "sessions.per_account_max",
                json!({"config": {"inline": {"sessions": null}}}),
            ),
            (
                json!({"pod": resources}),
                "spec.pod.resources.requests.cpu",
                json!({"pod": {"resources": null}}),
            ),
            (
                listeners(&json!({"type": "NodePort", "nodePort": 80})),
                "spec.listeners",
                listeners(&json!({})),
            ),
        ] {
            self.cluster.patch(wrong).await?;
            self.survive(named).await?;
            self.cluster.patch(right).await?;
            self.converge().await?;
        }
        Ok(())
    }

    async fn secrets(&mut self) -> anyhow::Result<()> {
        let sandbox = self.sandbox;
        let dsn = |password: &str| json!({"dsn": format!("postgres://tim:{password}@postgresql:5432/d0")});
        write(sandbox, "chat-d0", dsn("wrong")).await?;
        self.survive("Secret chat-d0").await?;
        write(sandbox, "chat-d0", dsn("timcluster")).await?;
        self.converge().await?;

        // As docs/how-to/recover.md describes it.
        sandbox.kubectl(&["delete", "secret/chat-storage"]).await?;
        self.survive("Secret chat-storage").await?;
        let template = r#"--output=go-template={{index .data "storage_storage.key" | base64decode}}"#;
        let key = sandbox
            .kubectl(&["get", "secret/chat-last-working", template])
            .await?;
        write(sandbox, "chat-storage", json!({"storage.key": key})).await?;
        self.converge().await?;

        sandbox
            .kubectl(&[
                "patch",
                "secret/chat-tls",
                r#"--patch={"stringData": {"tls.key": "wrong"}}"#,
            ])
            .await?;
        self.survive("Secret chat-tls").await?;
        issue(sandbox).await?;
        self.converge().await?;

        sandbox.kubectl(&["delete", "secret/turn"]).await?;
        self.survive("spec.calls.turn").await?;
        write(
            sandbox,
            "turn",
            json!({"secret": "another-secret-of-the-turn-server"}),
        )
        .await?;
        self.converge().await
    }

    /// Waits for a restart as docs/how-to/upgrade.md describes it.
    async fn restart(&mut self) -> anyhow::Result<()> {
        let before = super::life::uids(&self.cluster).await?;
        self.sandbox
            .kubectl(&["rollout", "restart", "statefulset/chat"])
            .await?;
        for state in ["--for=condition=Ready=false", "--for=condition=Ready"] {
            self.sandbox
                .kubectl(&["wait", "timcluster/chat", state, NO_TIMEOUT])
                .await?;
        }
        let after = super::life::uids(&self.cluster).await?;
        anyhow::ensure!(
            after.iter().all(|uid| !before.contains(uid)),
            "the wait ended early"
        );
        for ordinal in 0..3 {
            self.cluster
                .until_event(&format!("recreating chat-{ordinal} after"))
                .await?;
        }
        self.cluster.patch(json!({"replicas": 2})).await?;
        self.cluster.until_event("scaling from 3 to 2").await?;
        eprintln!(
            "{}",
            self.sandbox.kubectl(&["events", "--for=timcluster/chat"]).await?
        );
        self.chat.until_all_chat(3).await
    }

    /// Deletes a serving pod while the mistake is reported, and waits until it serves again.
    async fn survive(&mut self, named: &str) -> anyhow::Result<()> {
        until_named(self.sandbox, &self.cluster, named).await?;
        let nodes = self.cluster.get().await?.status.context("no status")?.nodes;
        let node = nodes
            .into_iter()
            .find(|node| node.serving)
            .context("no node serves")?;
        self.sandbox
            .kubectl(&["delete", "pod", &node.name, "--wait=false"])
            .await?;
        self.cluster
            .until_pods("the deleted pod is ready again", |pods| {
                pods.get(&node.name).is_some_and(|pod| {
                    pod.uid() != node.uid && json!(pod)["status"]["containerStatuses"][0]["ready"] == true
                })
            })
            .await?;
        self.chat.until_all_chat(3).await
    }

    async fn converge(&mut self) -> anyhow::Result<()> {
        self.cluster.until_condition("Ready", "True", "").await?;
        self.cluster.until_serving(3).await?;
        self.chat.until_all_chat(3).await
    }
}
