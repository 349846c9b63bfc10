//! What a platform team adds: its own keys, labels, Service settings and routes, and the tools for support.

use anyhow::Context as _;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use serde_json::{Value, json};
use tim_e2e::kubernetes::progress::NO_TIMEOUT;
use tim_e2e::kubernetes::tim_cluster::{Cluster, condition};
use tim_e2e::kubernetes::wait::until_there;
use tim_e2e::kubernetes::{Sandbox, repository_root};

use super::coexistence::objects;
use super::life::uids;

const KEY: &str = "c2VjcmV0LWNhbmFyeS1zZWNyZXQtY2FuYXJ5LTAxMjM=";
const PROXY: &str = "192.0.2.0/24";
const SALT: &str = "inline-canary";
const KINDS: &str = "statefulsets,pods,persistentvolumeclaims,services,secrets,serviceaccounts,poddisruptionbudgets,ingresses";

/// Stands in for the Gateway API, which the test cluster lacks.
const ROUTE_DEFINITION: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: httproutes.gateway.networking.k8s.io
  annotations: {api-approved.kubernetes.io: 'unapproved, for tests'}
spec:
  group: gateway.networking.k8s.io
  names: {kind: HTTPRoute, plural: httproutes}
  scope: Namespaced
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
";

/// Patches the spec and waits until the operator has applied all of it.
async fn change(cluster: &Cluster, spec: Value) -> anyhow::Result<()> {
    let generation = cluster.patch(spec).await?.metadata.generation;
    until_there(&cluster.api, &cluster.name, "the change is applied", |cluster| {
        condition(cluster, "Reconciled")
            .is_some_and(|found| found.status == "True" && found.observed_generation >= generation)
    })
    .await
    .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_a_cluster_fits_into_a_platform() -> anyhow::Result<()> {
    Sandbox::run("platform", async |sandbox| {
        let service = json!({"type": "NodePort", "externalTrafficPolicy": "Local", "tlsProxy": [PROXY]});
        let spec = json!({
            "storageKeySecretRef": {"name": "vault", "key": "ring"},
            "imagePullSecrets": [{"name": "registry"}],
            "commonMetadata": {"labels": {"team": "im"}},
            "listeners": [{"name": "client", "port": 5080, "service": service}],
            "ingress": {"host": "chat.example.org", "tlsSecretName": "chat-tls"},
            "config": {"inline": {"accounts.salt": SALT, "listeners.forwarded_header": "none"}},
            "pod": {"resources": {"requests": {"cpu": "100m"}, "limits": {"cpu": 2}}},
            "drain": {"settleSeconds": 0},
        });
        let cluster = start_with_provided_secrets(sandbox, spec).await?;
        let key = sandbox.api::<Secret>().get("vault").await?;
        refuse_another_key(sandbox, &cluster).await?;
        change_metadata(sandbox, &cluster).await?;
        add_and_remove_routes(sandbox, &cluster).await?;
        inspect(sandbox).await?;
        uninstall_beside_a_database(sandbox).await?;
        anyhow::ensure!(
            sandbox.api::<Secret>().get("vault").await? == key,
            "the provided key was changed"
        );
        Ok(())
    })
    .await
}

async fn start_with_provided_secrets(sandbox: &Sandbox, spec: Value) -> anyhow::Result<Cluster> {
    let secrets = sandbox.api::<Secret>();
    sandbox
        .kubectl(&[
            "create",
            "secret",
            "generic",
            "chat-ca",
            "--from-literal=ca.key=mine",
        ])
        .await?;
    let authority = secrets.get("chat-ca").await?;
    let cluster = Cluster::apply(sandbox, spec).await?;
    cluster.until_condition("Reconciled", "False", "TIM-K120").await?;
    let ring = format!("--from-literal=ring={KEY}");
    sandbox
        .kubectl(&["create", "secret", "generic", "vault", &ring])
        .await?;
    cluster.until_condition("Reconciled", "False", "TIM-K104").await?;
    anyhow::ensure!(
        secrets.get("chat-ca").await? == authority,
        "the user's Secret was changed"
    );
    sandbox.kubectl(&["delete", "secret", "chat-ca"]).await?;
    cluster.until_serving(1).await?;
    anyhow::ensure!(
        secrets.get_opt("chat-storage").await?.is_none(),
        "a key was generated"
    );
    Ok(cluster)
}

async fn refuse_another_key(sandbox: &Sandbox, cluster: &Cluster) -> anyhow::Result<()> {
    let pods = uids(cluster).await?;
    let ring = format!("--from-literal=ring={}=", "A".repeat(43));
    sandbox
        .kubectl(&["create", "secret", "generic", "other", &ring])
        .await?;
    cluster
        .patch(json!({"storageKeySecretRef": {"name": "other"}}))
        .await?;
    cluster.until_condition("Reconciled", "False", "TIM-K120").await?;
    change(cluster, json!({"storageKeySecretRef": {"name": "vault"}})).await?;
    anyhow::ensure!(uids(cluster).await? == pods, "a node was restarted");
    Ok(())
}

async fn change_metadata(sandbox: &Sandbox, cluster: &Cluster) -> anyhow::Result<()> {
    let pods = uids(cluster).await?;
    let metadata = json!({"labels": {"team": null, "cost": "chat"}, "annotations": {"owner": "ops"}});
    change(cluster, json!({"commonMetadata": metadata})).await?;
    let objects = objects(sandbox, cluster, KINDS).await?;
    anyhow::ensure!(objects.len() >= 14, "only {} objects", objects.len());
    for object in &objects {
        let metadata = &object["metadata"];
        let is_current = metadata["labels"]["cost"] == "chat" && metadata["annotations"]["owner"] == "ops";
        anyhow::ensure!(is_current && metadata["labels"]["team"].is_null(), "{object:#}");
    }
    anyhow::ensure!(uids(cluster).await? == pods, "a node was restarted");
    Ok(())
}

async fn add_and_remove_routes(sandbox: &Sandbox, cluster: &Cluster) -> anyhow::Result<()> {
    cluster
        .patch(json!({"httpRoute": {"parentRefs": [{"name": "public"}]}}))
        .await?;
    cluster.until_condition("Stalled", "True", "TIM-K172").await?;
    // The Service has the same proxy, so no node restarts.
    cluster.patch(json!({"httpRoute": {"tlsProxy": [PROXY]}})).await?;
    cluster.until_condition("Reconciled", "False", "TIM-K121").await?;
    sandbox.apply(ROUTE_DEFINITION).await?;
    let definition = "customresourcedefinition/httproutes.gateway.networking.k8s.io";
    sandbox
        .kubectl(&["wait", definition, "--for=condition=Established", NO_TIMEOUT])
        .await?;
    change(cluster, json!({"httpRoute": {"hostnames": ["chat.example.org"]}})).await?;
    let kinds = "ingresses,httproutes.gateway.networking.k8s.io";
    anyhow::ensure!(
        objects(sandbox, cluster, kinds).await?.len() == 2,
        "a route is missing"
    );
    change(cluster, json!({"httpRoute": null, "ingress": null})).await?;
    anyhow::ensure!(
        objects(sandbox, cluster, kinds).await?.is_empty(),
        "a route remains"
    );
    sandbox.kubectl(&["delete", definition]).await.map(drop)
}

async fn inspect(sandbox: &Sandbox) -> anyhow::Result<()> {
    let logs = sandbox.tim(&["logs", "--lines=3"]).await?;
    let lines: Vec<&str> = logs.stdout.lines().collect();
    anyhow::ensure!(
        lines.len() == 3 && lines.iter().all(|line| line.starts_with("chat-0 | ")),
        "{logs:?}"
    );
    let output = sandbox.tim(&["report", "--output=json"]).await?;
    let report: Value = serde_json::from_str(&output.stdout).context(output.stderr)?;
    anyhow::ensure!(report["errors"] == json!([]), "{}", report["errors"]);
    anyhow::ensure!(
        report["logs"]["chat-0"][0].is_string() && report["events"][0].is_object(),
        "{report:#}"
    );
    anyhow::ensure!(
        !output.stdout.contains(KEY) && !output.stdout.contains(SALT),
        "{report:#}"
    );
    Ok(())
}

/// Runs the manual's command for the volumes beside the claim of a Helm release with the cluster's name.
async fn uninstall_beside_a_database(sandbox: &Sandbox) -> anyhow::Result<()> {
    let claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "database", "labels": {"app.kubernetes.io/instance": "chat"}},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    });
    sandbox.apply(&claim.to_string()).await?;
    sandbox
        .kubectl(&["delete", "timcluster", "chat", "--cascade=foreground"])
        .await?;
    let page = std::fs::read_to_string(repository_root().join("docs/how-to/uninstall.md"))?;
    let command = page
        .split('`')
        .find(|text| text.starts_with("kubectl delete pvc"));
    let arguments: Vec<&str> = command.context("no command")?.split(' ').skip(1).collect();
    sandbox.kubectl(&arguments).await?;
    let claims = sandbox.api::<PersistentVolumeClaim>();
    anyhow::ensure!(
        claims.get_opt("data-chat-0").await?.is_none(),
        "the node's claim remains"
    );
    anyhow::ensure!(
        claims
            .get("database")
            .await?
            .metadata
            .deletion_timestamp
            .is_none(),
        "the database's claim is deleted"
    );
    Ok(())
}
