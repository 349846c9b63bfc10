//! Declarative mode under load, with a rollback and an operator that is killed midway.

use std::collections::BTreeMap;

use anyhow::Context as _;
use kube::ResourceExt as _;
use serde_json::{Value, json};
use tim_crds::repartition::RepartitionPhase as Phase;
use tim_crds::{SLOT_COUNT, TimCluster, TimRepartition};
use tim_e2e::chat_checker::{Chat, Plan};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::tim_cluster::{Cluster, condition, is_settled};
use tim_e2e::kubernetes::wait::{until_all, until_there};

use super::operator::kill_operator;

/// Messages that every client exchanges between two changes.
const SOME: usize = 3;
const ALL: [&str; 4] = ["d0", "d1", "d2", "d3"];
/// Layouts, as the databases of equal ranges.
const ONE: &[&str] = &["d0"];
const TWO: &[&str] = &["d0", "d1"];
const FOUR: &[&str] = &["d0", "d2", "d1", "d3"];
const FIRST_STEP: &str = "chat-layout-1";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_layout_goes_from_one_to_four_partitions_and_back_without_loss() -> anyhow::Result<()> {
    Sandbox::run("layout", async |sandbox| {
        sandbox.apply_file("examples/postgresql.yaml").await?;
        let cluster = apply(sandbox, ONE, ONE, None).await?;
        until_layout(&cluster, ONE).await?;
        let pods = pod_identities(&cluster).await?;
        let server = cluster.service().await?;
        let plan = Plan {
            pairs: 8,
            ..Plan::named("layout")
        };
        let mut chat = Chat::start(&plan, |_| server.clone()).await?;
        chat.until_all_chat(SOME).await?;
        create_databases(sandbox, &["d2", "d3"]).await?;

        roll_back_first_step(sandbox, &cluster, &mut chat).await?;
        apply(sandbox, &ALL, TWO, None).await?;
        sandbox.kubectl(&["delete", "timrepartition", FIRST_STEP]).await?;
        until_layout(&cluster, TWO).await?;
        chat.until_all_chat(SOME).await?;

        apply(sandbox, &ALL, FOUR, None).await?;
        let steps = sandbox.api::<TimRepartition>();
        until_there(&steps, "chat-layout-2", "the step exists", |_| true).await?;
        kill_operator(&sandbox.surroundings.client).await?;
        until_layout(&cluster, FOUR).await?;
        chat.until_all_chat(SOME).await?;

        // The new layout omits d3, but d3 cannot be removed before its range has moved.
        apply(sandbox, &ALL[..3], ONE, None).await?;
        let events = cluster.until_event("TIM-S121").await?;
        let note = events[0].note.as_deref().unwrap_or_default();
        anyhow::ensure!(note.contains("d3"), "{note}");
        until_layout(&cluster, ONE).await?;
        apply(sandbox, ONE, ONE, None).await?;
        until_layout(&cluster, ONE).await?;
        cluster.until_condition("DatabasesReady", "True", "").await?;
        until_databases_are_closed(sandbox).await?;

        chat.until_all_chat(SOME).await?;
        let tally = chat.end().await?;
        anyhow::ensure!(tally.refused.is_empty() && tally.unknown.is_empty(), "{tally:?}");
        anyhow::ensure!(pod_identities(&cluster).await? == pods, "a node was restarted");
        // Three splits and three merges, of which the oldest is deleted.
        let history: Vec<String> = (2..=6).map(|number| format!("chat-layout-{number}")).collect();
        until_all(&steps, "", "five completed steps", |steps| {
            steps.keys().eq(&history) && steps.values().all(|step| phase(step) == Phase::Completed)
        })
        .await?;
        eprintln!("layout: {tally:?}");
        Ok(())
    })
    .await
}

/// Adds three databases and a second range, approves the cutover, and rolls it back after more messages.
async fn roll_back_first_step(sandbox: &Sandbox, cluster: &Cluster, chat: &mut Chat) -> anyhow::Result<()> {
    let defaults = json!({"cutover": "Manual", "rollbackWindowSeconds": 3600, "rowsPerSecond": 10_000});
    apply(sandbox, &ALL, TWO, Some(defaults)).await?;
    let steps = sandbox.api::<TimRepartition>();
    let until_phase = async |wanted: Phase| {
        until_there(&steps, FIRST_STEP, wanted.as_str(), |step| phase(step) == wanted).await
    };
    let command = async |verb: &str, options: &[&str]| {
        let arguments = [&["repartition", verb, "chat"], options].concat();
        let output = sandbox.tim(&arguments).await?;
        anyhow::ensure!(output.success, "{output:?}");
        Ok(output.stdout)
    };
    until_phase(Phase::ReadyToCutOver).await?;
    command("throttle", &["--rows-per-second", "20000"]).await?;
    command("pause", &[]).await?;
    until_phase(Phase::Paused).await?;
    command("resume", &[]).await?;
    until_phase(Phase::ReadyToCutOver).await?;
    let status = command("status", &[]).await?;
    anyhow::ensure!(status.contains("ReadyToCutOver"), "{status}");
    command("approve", &[]).await?;
    let switched = until_phase(Phase::Switched).await?;
    let cutover = switched
        .status
        .and_then(|status| status.cutover)
        .context("no cutover status")?;
    anyhow::ensure!(
        cutover.reversible && cutover.rollback_deadline.is_some(),
        "{cutover:?}"
    );
    chat.until_all_chat(SOME).await?;
    command("rollback", &["--yes"]).await?;
    until_phase(Phase::RolledBack).await?;
    cluster.until_condition("Stalled", "True", "TIM-R124").await?;
    until_there(&cluster.api, "chat", "one range", |object| has_map(object, ONE)).await?;
    chat.until_all_chat(SOME).await
}

fn phase(step: &TimRepartition) -> Phase {
    step.status
        .as_ref()
        .map(|status| status.phase)
        .unwrap_or_default()
}

fn ranges<'a>(layout: &[&'a str]) -> Vec<(u32, &'a str)> {
    let starts = (0..SLOT_COUNT).step_by(SLOT_COUNT as usize / layout.len());
    starts.zip(layout.iter().copied()).collect()
}

async fn apply(
    sandbox: &Sandbox,
    databases: &[&str],
    layout: &[&str],
    defaults: Option<Value>,
) -> anyhow::Result<Cluster> {
    let databases: Vec<Value> = databases
        .iter()
        .map(|name| json!({"name": name, "dsnSecretRef": {"name": format!("chat-{name}")}}))
        .collect();
    let layout: Vec<Value> = ranges(layout)
        .iter()
        .map(|(from, database)| json!({"from": from, "database": database}))
        .collect();
    let mut partitioning = json!({"mode": "Declarative", "layout": layout});
    if let Some(defaults) = defaults {
        partitioning["defaults"] = defaults;
    }
    let spec = json!({"replicas": 3, "databases": databases, "partitioning": partitioning});
    Cluster::apply(sandbox, spec).await
}

fn has_map(cluster: &TimCluster, layout: &[&str]) -> bool {
    let partitions = cluster.status.iter().flat_map(|status| &status.partitions);
    let map = partitions.flat_map(|partitions| &partitions.map);
    map.map(|range| (range.from, range.database.as_str()))
        .eq(ranges(layout))
}

async fn until_layout(cluster: &Cluster, layout: &[&str]) -> anyhow::Result<()> {
    let what = format!("the layout {layout:?}");
    until_there(&cluster.api, "chat", &what, |object| {
        let is_false = |type_: &&str| condition(object, type_).is_some_and(|found| found.status == "False");
        is_settled(object, 3)
            && has_map(object, layout)
            && ["LayoutDiffers", "Repartitioning", "Stalled"]
                .iter()
                .all(is_false)
    })
    .await
    .map(drop)
}

/// Returns each pod's UID and restart count.
pub(super) async fn pod_identities(cluster: &Cluster) -> anyhow::Result<BTreeMap<Option<String>, i32>> {
    let pods = cluster.pods().await?;
    let identities = pods.values().map(|pod| {
        let statuses = pod.status.iter().flat_map(|status| &status.container_statuses);
        (
            pod.uid(),
            statuses.flatten().map(|container| container.restart_count).sum(),
        )
    });
    Ok(identities.collect())
}

pub(crate) async fn psql(sandbox: &Sandbox, statement: &str) -> anyhow::Result<String> {
    let server = "postgres://tim:timcluster@127.0.0.1/postgres";
    let arguments = ["exec", "postgresql-0", "--", "psql", server, "-c", statement];
    sandbox.kubectl(&arguments).await
}

pub(super) async fn create_databases(sandbox: &Sandbox, names: &[&str]) -> anyhow::Result<()> {
    for name in names {
        psql(sandbox, &format!("CREATE DATABASE {name}")).await?;
        let dsn = format!("postgres://tim:timcluster@postgresql:5432/{name}");
        let metadata = json!({"name": format!("chat-{name}")});
        let secret =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {"dsn": dsn}});
        sandbox.apply(&secret.to_string()).await?;
    }
    Ok(())
}

/// Waits until no node is connected to a removed database, and drops them.
async fn until_databases_are_closed(sandbox: &Sandbox) -> anyhow::Result<()> {
    // PostgreSQL has no notification for a closed connection.
    let wait = "DO $$ BEGIN \
         WHILE EXISTS (SELECT FROM pg_stat_activity WHERE datname IN ('d1', 'd2', 'd3') AND application_name <> 'pg_isready') \
         LOOP PERFORM pg_sleep(0.1), pg_stat_clear_snapshot(); END LOOP; END $$";
    psql(sandbox, wait).await?;
    // The readiness probe of the example connects to d1.
    for name in ["d2", "d3"] {
        psql(sandbox, &format!("DROP DATABASE {name}")).await?;
    }
    Ok(())
}
