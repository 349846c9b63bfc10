//! A settled operator writes nothing and reads from its cache.

use std::time::Duration;

use tim_e2e::chat_checker::{Chat, Plan};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::audit::requests_of;
use tim_e2e::kubernetes::command::{expect, kubectl};
use tim_e2e::kubernetes::test_cluster::{OPERATOR, OPERATOR_NAMESPACE};
use tim_e2e::kubernetes::tim_cluster::Cluster;

/// The observation period, in which nothing may be written.
const QUIET: Duration = Duration::from_secs(60);
/// Reads allowed in that time: one late refresh of the cache. Polling would take six.
const READS_MAX: usize = 25;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_a_settled_operator_writes_nothing_under_chat() -> anyhow::Result<()> {
    Sandbox::run("quiet", async |sandbox| {
        let cluster = Cluster::of_the_examples(sandbox).await?;
        let server = cluster.service().await?;
        let mut chat = Chat::start(
            &Plan {
                pairs: 2,
                ..Plan::named("quiet")
            },
            |_| server.clone(),
        )
        .await?;
        chat.until_all_chat(3).await?;
        let user = format!("system:serviceaccount:{OPERATOR_NAMESPACE}:{OPERATOR}");
        let requests = async |writes: bool| -> anyhow::Result<Vec<String>> {
            let log = sandbox.surroundings.audit_log().await?;
            let requests = requests_of(&log, &user)?;
            let here = |namespace: &str| namespace == sandbox.namespace;
            Ok(requests
                .iter()
                .filter(|request| request.is_write() == writes)
                .filter(|request| {
                    request
                        .object_ref
                        .as_ref()
                        .is_some_and(|object| here(&object.namespace))
                })
                .map(tim_e2e::kubernetes::audit::Request::shown)
                .collect())
        };
        let written = requests(true).await?;
        let read = requests(false).await?;
        anyhow::ensure!(!written.is_empty(), "the audit log shows nothing of the operator");
        // The test measures a fixed period, so it must sleep.
        tokio::time::sleep(QUIET).await;
        let news = requests(true).await?[written.len()..].join("\n");
        anyhow::ensure!(news.is_empty(), "written:\n{news}");
        let reads = &requests(false).await?[read.len()..];
        eprintln!("figure: {} reads in an idle minute", reads.len());
        anyhow::ensure!(reads.len() <= READS_MAX, "read:\n{}", reads.join("\n"));
        chat.end().await?;
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_exactly_one_replica_reports_that_it_is_the_leader() -> anyhow::Result<()> {
    Sandbox::run("leader", async |sandbox| {
        let cluster = Cluster::apply(sandbox, serde_json::json!({"replicas": 0})).await?;
        cluster.until_condition("Reconciled", "True", "").await?;
        let metrics = operator_metrics().await?;
        let samples = |name: &'static str| metrics.lines().filter(move |line| line.starts_with(name));
        let leaders = samples("tim_operator_leader").filter(|line| line.ends_with(" 1"));
        anyhow::ensure!(leaders.count() == 1, "{metrics}");
        anyhow::ensure!(
            samples("tim_operator_backoff_object_count").count() == 1,
            "{metrics}"
        );
        Ok(())
    })
    .await
}

/// Returns the metrics of all of the operator's replicas.
pub(super) async fn operator_metrics() -> anyhow::Result<String> {
    let selector = format!("--selector=app.kubernetes.io/name={OPERATOR}");
    let list = [
        "--namespace",
        OPERATOR_NAMESPACE,
        "get",
        "pods",
        &selector,
        "--output=jsonpath={.items[*].status.podIP}",
    ];
    let mut metrics = String::new();
    for address in kubectl(&list).await?.split_whitespace() {
        let url = format!("http://{address}:8080/metrics");
        metrics += &expect("curl", &["--silent", "--fail", &url], None).await?;
    }
    Ok(metrics)
}
