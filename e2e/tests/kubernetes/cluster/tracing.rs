//! One trace for a message across two nodes, one for a repartition from the operator to the databases, and
//! one for each of the operator's own operations.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::json;
use tim_crds::TimRepartition;
use tim_crds::repartition::RepartitionPhase;
use tim_e2e::chat_checker::{Chat, Plan};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::signals::{Signals, Span, read};
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_e2e::kubernetes::wait::until_there;
use tim_test_support::Progress;

/// The spans in the trace of a delivered message, in order of their start.
const STAGES: [&str; 5] = [
    "tim.frame message",
    "tim.home append",
    "tim.home commit",
    "tim.presence lookup",
    "tim.deliver",
];
/// Permitted difference between the acknowledgement latency and the sum of its stages.
const TOLERANCE_NANOS: u128 = 1_000_000;

fn stage<'a>(spans: &[&'a Span], name: &str) -> Option<&'a Span> {
    spans
        .iter()
        .copied()
        .filter(|span| span.name == name)
        .min_by_key(|span| span.start_nanos)
}

/// Returns a trace that has every stage and spans at least two of `nodes`.
fn complete<'a>(signals: &'a Signals, nodes: &BTreeSet<String>) -> Option<Vec<&'a Span>> {
    signals.traces().into_values().find(|spans| {
        let instances: BTreeSet<&str> = spans.iter().map(|span| span.instance.as_str()).collect();
        let ours = instances
            .iter()
            .filter(|instance| nodes.contains(**instance))
            .count();
        ours >= 2 && STAGES.iter().all(|name| stage(spans, name).is_some())
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn one_trace_follows_a_message_from_the_senders_node_to_the_confirmation() -> anyhow::Result<()> {
    Sandbox::run("trace", async |sandbox| {
        let endpoint = sandbox.surroundings.collector().await?.context("no collector")?;
        sandbox.apply_file("examples/postgresql.yaml").await?;
        let mut object: serde_json::Value = serde_yaml::from_str(&std::fs::read_to_string(
            tim_e2e::kubernetes::repository_root().join("examples/own-databases.yaml"),
        )?)?;
        // A unique name, so that its spans can be identified.
        object["metadata"]["name"] = json!("traced");
        object["spec"]["telemetry"] = json!({"otlpEndpoint": endpoint});
        object["spec"]["config"] = json!({"inline": {"telemetry": {"trace_ratio": 1.0}}});
        sandbox.apply(&object.to_string()).await?;
        let cluster = Cluster::of(sandbox, "traced");
        cluster.until_serving(3).await?;
        let nodes = [
            cluster.node(0).await?,
            cluster.node(1).await?,
            cluster.node(2).await?,
        ];
        let plan = Plan {
            pairs: 6,
            ..Plan::named("traced")
        };
        let mut chat = Chat::start(&plan, |person| nodes[(person / 2 + person % 2) % 3].clone()).await?;
        chat.until_all_chat(10).await?;
        chat.end().await?;

        let names: BTreeSet<String> = cluster.pods().await?.into_keys().collect();
        let mut progress = Progress::start();
        let signals = loop {
            let signals = read(&sandbox.surroundings.collected().await?)?;
            if complete(&signals, &names).is_some() {
                break signals;
            }
            let seen = seen(&signals, &names);
            progress
                .observe(&seen)
                .with_context(|| format!("no complete trace: {seen}"))?;
            // The collector's file must be polled.
            tokio::time::sleep(Duration::from_millis(500)).await;
        };
        check(&complete(&signals, &names).context("the trace that was just seen")?)?;
        Box::pin(check_repartition(sandbox)).await
    })
    .await
}

/// Runs a merge, whose spans must all hang below the operator's root.
async fn check_repartition(sandbox: &Sandbox) -> anyhow::Result<()> {
    let merge = json!({
        "apiVersion": tim_crds::API_VERSION,
        "kind": "TimRepartition",
        "metadata": {"name": "merge"},
        "spec": {"clusterRef": {"name": "traced"}, "operation": {"merge": {"from": 524_288}}},
    });
    sandbox.apply(&merge.to_string()).await?;
    let is_completed = |object: &TimRepartition| {
        let status = object.status.as_ref();
        status.is_some_and(|status| status.phase == RepartitionPhase::Completed)
    };
    let object = until_there(&sandbox.api::<TimRepartition>(), "merge", "its end", is_completed).await?;
    let trace = object.metadata.uid.context("no UID")?.replace('-', "");
    let wanted = [
        "tim.operator.repartition",
        "tim.operator.repartition call",
        "tim.repartition copy",
        "tim.repartition cutover",
        "tim.repartition clean",
    ];
    let mut progress = Progress::start();
    loop {
        let mut spans = read(&sandbox.surroundings.collected().await?)?.spans;
        spans.retain(|span| span.trace == trace);
        let names: BTreeSet<&str> = spans.iter().map(|span| span.name.as_str()).collect();
        if wanted.iter().all(|name| names.contains(name)) {
            let root = spans
                .iter()
                .find(|span| span.name == wanted[0])
                .context("no root")?;
            let is_attached = |span: &Span| span.id == root.id || span.parent == root.id;
            anyhow::ensure!(
                root.parent.is_empty() && spans.iter().all(is_attached),
                "{spans:?}"
            );
            eprintln!("one trace: {} spans, named {names:?}", spans.len());
            return Ok(());
        }
        let seen = format!("the repartition's trace has only {names:?}");
        progress.observe(&seen).context(seen)?;
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_trace_has_the_waits_actions_and_logs_of_a_scaling_or_an_update() -> anyhow::Result<()> {
    Sandbox::run("operations", async |sandbox| {
        sandbox.surroundings.collector().await?.context("no collector")?;
        let cluster = Cluster::of_the_examples(sandbox).await?;
        cluster.patch(json!({"replicas": 2})).await?;
        cluster.until_serving(2).await?;
        check_operation(sandbox, "Scaling", "ApplyStatefulSet").await?;
        cluster
            .patch(json!({"config": {"inline": {"sessions.undelivered_check_seconds": 30}}}))
            .await?;
        cluster.until_serving(2).await?;
        check_operation(sandbox, "Update", "DeletePod").await
    })
    .await
}

/// Finds the trace of a completed operation from its log line, as an administrator does.
async fn check_operation(sandbox: &Sandbox, kind: &str, action: &str) -> anyhow::Result<()> {
    let mut progress = Progress::start();
    loop {
        let mut signals = read(&sandbox.surroundings.collected().await?)?;
        let records = &mut signals.records;
        records.retain(|record| record.attributes.get("k8s.namespace.name") == Some(&sandbox.namespace));
        let traces_of = |reason: &str| -> Vec<&String> {
            let lines = records.iter().map(|record| &record.attributes);
            let lines = lines.filter(|line| line.get("tim.operator.reason").is_some_and(|own| own == reason));
            lines.filter_map(|line| line.get("trace_id")).collect()
        };
        let completed = traces_of(&format!("{kind}Completed"));
        signals.spans.retain(|span| completed.contains(&&span.trace));
        if let Some(root) = signals.spans.iter().find(|span| span.parent.is_empty()) {
            anyhow::ensure!(
                root.name == format!("tim.operator.{}", kind.to_lowercase()),
                "{root:?}"
            );
            anyhow::ensure!(
                traces_of(&format!("{kind}Started")) == [&root.trace],
                "{records:?}"
            );
            anyhow::ensure!(traces_of(action).contains(&&root.trace), "{records:?}");
            for name in ["tim.operator.wait", "tim.operator.action"] {
                let is_child = |span: &Span| span.name == name && span.parent == root.id;
                anyhow::ensure!(
                    signals.spans.iter().any(is_child),
                    "no {name}: {:?}",
                    signals.spans
                );
            }
            let dump = records.iter().find(|record| record.body.contains(" { "));
            anyhow::ensure!(dump.is_none(), "a debug dump: {dump:?}");
            return Ok(());
        }
        let seen = format!("no trace of a {kind} among {} log lines", records.len());
        progress.observe(&seen).context(seen)?;
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

fn seen(signals: &Signals, nodes: &BTreeSet<String>) -> String {
    let names: BTreeSet<(&str, &str)> = signals
        .spans
        .iter()
        .filter(|span| nodes.contains(&span.instance))
        .map(|span| (span.instance.as_str(), span.name.as_str()))
        .collect();
    format!("these nodes have the spans {names:?}")
}

/// Checks that every span's parent is in the trace, that spans start in stage order, and that the stages up
/// to the commit add up to the acknowledgement latency.
fn check(spans: &[&Span]) -> anyhow::Result<()> {
    let ids: BTreeSet<&str> = spans.iter().map(|span| span.id.as_str()).collect();
    let roots: Vec<&str> = spans
        .iter()
        .filter(|span| !ids.contains(span.parent.as_str()))
        .map(|span| span.name.as_str())
        .collect();
    anyhow::ensure!(roots == ["tim.frame message"], "roots: {roots:?}");
    let stages: Vec<&Span> = STAGES.iter().filter_map(|name| stage(spans, name)).collect();
    for pair in stages.windows(2) {
        let [before, after] = pair else { continue };
        anyhow::ensure!(
            before.start_nanos <= after.start_nanos + TOLERANCE_NANOS,
            "{} begins after {}",
            before.name,
            after.name
        );
    }
    let frame = stages[0];
    let append = stages[1];
    let commit = stages[2];
    let within = |inner: &Span, outer: &Span| {
        inner.start_nanos + TOLERANCE_NANOS >= outer.start_nanos
            && inner.end_nanos <= outer.end_nanos + TOLERANCE_NANOS
    };
    anyhow::ensure!(
        within(append, frame),
        "the append is no part of the time to the acknowledgement"
    );
    anyhow::ensure!(within(commit, append), "the commit is no part of the append");
    let line: Vec<String> = stages
        .iter()
        .map(|span| {
            format!(
                "{} on {} {:.2} ms",
                span.name,
                span.instance,
                (span.end_nanos - span.start_nanos) as f64 / 1e6
            )
        })
        .collect();
    eprintln!("one trace: {}", line.join(" → "));
    Ok(())
}
