//! The commands of the guides on backups and restores, and the bucket that they use.

use std::path::Path;

use anyhow::{Context as _, ensure};
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::progress::NO_TIMEOUT;
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_test_support::Proxy;
use tim_test_support::database::Seaweed;

/// The test cluster's host, as pods see it. It exists only in that cluster's network namespace.
pub(super) const HOST: &str = "198.18.0.1";
const PAGES: &str = concat!(
    include_str!("../../../../docs/how-to/production.md"),
    include_str!("../../../../docs/how-to/refill.md"),
    include_str!("../../../../docs/how-to/restore.md"),
    include_str!("../../../../docs/how-to/restore-drill.md")
);
/// The database in the examples of `refill.md`.
const EXAMPLE_DATABASE: &str = "db-2";

/// Runs a command that a page has on a line of its own, and returns its output.
pub(super) async fn follow(sandbox: &Sandbox, command: &str) -> anyhow::Result<String> {
    follow_for(sandbox, command, EXAMPLE_DATABASE).await
}

/// As [`follow`], for another database than the page's.
pub(super) async fn follow_for(sandbox: &Sandbox, command: &str, database: &str) -> anyhow::Result<String> {
    ensure!(
        PAGES.lines().any(|line| line == command),
        "the pages lack `{command}`"
    );
    let command = command
        .replace(EXAMPLE_DATABASE, database)
        .replace("=default.chat", &format!("={}.chat", sandbox.namespace));
    let words: Vec<&str> = command.split(' ').skip(1).collect();
    let ["tim", arguments @ ..] = words.as_slice() else {
        return sandbox.kubectl(&words).await;
    };
    let mut arguments = arguments.to_vec();
    // There is no terminal to type the cluster's name into.
    if matches!(arguments.as_slice(), ["acknowledge" | "takeover", _]) {
        arguments.push("--yes");
    }
    if !arguments.contains(&"--timeout") {
        arguments.push(NO_TIMEOUT);
    }
    tim(sandbox, &arguments).await
}

/// Runs `kubectl tim`, which must succeed.
pub(super) async fn tim(sandbox: &Sandbox, arguments: &[&str]) -> anyhow::Result<String> {
    let output = sandbox.tim(arguments).await?;
    ensure!(output.success, "{arguments:?}: {output:?}");
    Ok(output.stdout)
}

/// Returns the `s3` of a manifest, for the SeaweedFS behind a proxy on [`HOST`].
pub(super) fn bucket(proxy: &Proxy, prefix: &str) -> Value {
    json!({
        "bucket": Seaweed::BUCKET,
        "prefix": prefix,
        "endpoint": format!("http://{HOST}:{}", proxy.port()),
        "credentialsSecretRef": {"name": "bucket"},
    })
}

pub(super) async fn create_bucket_secret(sandbox: &Sandbox) -> anyhow::Result<()> {
    let keys = json!({"AWS_ACCESS_KEY_ID": Seaweed::KEY_ID, "AWS_SECRET_ACCESS_KEY": Seaweed::SECRET_KEY});
    let secret =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "bucket"}, "stringData": keys});
    sandbox.apply(&secret.to_string()).await
}

fn recovery_key_option(directory: &Path) -> String {
    format!("--recovery-key-file={}/recovery.key", directory.display())
}

/// Creates a recovery key in `directory`.
pub(super) async fn create_key(sandbox: &Sandbox, directory: &Path) -> anyhow::Result<()> {
    let option = recovery_key_option(directory);
    tim(sandbox, &["backup", "create-key", "chat", &option])
        .await
        .map(drop)
}

/// Recreates the Secrets from the bucket and the recovery key in `directory`.
pub(super) async fn recover_keys(sandbox: &Sandbox, s3: &Value, directory: &Path) -> anyhow::Result<()> {
    let prefix = s3["prefix"].as_str().context("no prefix")?;
    let endpoint = s3["endpoint"].as_str().context("no endpoint")?;
    let mut options = vec![
        format!("s3://{}/{prefix}", Seaweed::BUCKET),
        format!("--s3-endpoint={endpoint}"),
        recovery_key_option(directory),
    ];
    for (name, value) in [
        ("access-key-id", Seaweed::KEY_ID),
        ("secret-access-key", Seaweed::SECRET_KEY),
    ] {
        let file = directory.join(name);
        std::fs::write(&file, value)?;
        options.push(format!("--s3-{name}-file={}", file.display()));
    }
    let mut arguments = vec!["backup", "recover-keys", "--cluster=chat", NO_TIMEOUT];
    arguments.extend(options.iter().map(String::as_str));
    tim(sandbox, &arguments).await.map(drop)
}

/// Acknowledges a restore, which admits clients even if the withdrawal log is incomplete.
pub(super) async fn accept_loss(sandbox: &Sandbox) -> anyhow::Result<()> {
    follow(
        sandbox,
        "kubectl wait timcluster/chat --for=condition=DataIntact=False --timeout=10m",
    )
    .await?;
    follow(sandbox, "kubectl tim acknowledge chat").await.map(drop)
}

/// Waits until the operator has replaced both pods that ran a restore.
pub(super) async fn until_plain_pods(cluster: &Cluster) -> anyhow::Result<()> {
    let is_plain = |pod: &Pod| pod.spec.iter().all(|spec| spec.init_containers.is_none());
    let replaced = cluster.until_pods("pods without the restore", |pods| {
        pods.len() == 2 && pods.values().all(is_plain)
    });
    replaced.await.map(drop)
}
