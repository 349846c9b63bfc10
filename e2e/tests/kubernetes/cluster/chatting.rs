//! No message is lost, duplicated or reordered while the cluster is disturbed.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use k8s_openapi::api::core::v1::Pod;
use tim_client::Server;
use tim_crds::TimRepartition;
use tim_crds::repartition::RepartitionPhase;
use tim_e2e::chat_checker::{Chat, Plan, Tally};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::progress::while_progressing;
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_e2e::kubernetes::wait::until_there;
use tim_test_support::Progress;

/// Messages that each user sends and receives before and after a disturbance.
const SOME: usize = 10;

/// Starts a chat through the cluster's client Service.
async fn chat_at_the_service(cluster: &Cluster, plan: &Plan) -> anyhow::Result<Chat> {
    let server = cluster.service().await?;
    let mut chat = Chat::start(plan, |_| server.clone()).await?;
    chat.until_all_chat(SOME).await?;
    Ok(chat)
}

/// Ends a chat in which every message must have been acknowledged.
async fn end(what: &str, mut chat: Chat) -> anyhow::Result<Tally> {
    chat.until_all_chat(SOME).await?;
    let tally = chat.end().await?;
    anyhow::ensure!(
        tally.refused.is_empty() && tally.unknown.is_empty(),
        "not everything was acknowledged: {tally:?}"
    );
    eprintln!("{what}: {tally:?}");
    Ok(tally)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_messages_across_nodes_arrive_in_order() -> anyhow::Result<()> {
    Sandbox::run("chat", async |sandbox| {
        let cluster = Cluster::of_the_examples(sandbox).await?;
        let nodes: Vec<Server> = [
            cluster.node(0).await?,
            cluster.node(1).await?,
            cluster.node(2).await?,
        ]
        .into();
        // Each pair spans two nodes, and every combination of nodes occurs.
        let plan = Plan {
            pairs: 6,
            // A slow node must not count as a broken connection below.
            silent_pings_max: 1_000,
            ..Plan::named("across")
        };
        let mut chat = Chat::start(&plan, |person| nodes[(person / 2 + person % 2) % 3].clone()).await?;
        chat.until_all_chat(3 * SOME).await?;
        let tally = end("across nodes", chat).await?;
        anyhow::ensure!(
            tally.breaks == 0 && tally.redelivered == 0,
            "nothing happened, and yet: {tally:?}"
        );
        Ok(())
    })
    .await
}

async fn scale(sandbox: &Sandbox, cluster: &Cluster, replicas: i32) -> anyhow::Result<()> {
    let begin = Instant::now();
    sandbox
        .kubectl(&["scale", "timcluster/chat", &format!("--replicas={replicas}")])
        .await?;
    cluster.until_serving(replicas).await?;
    eprintln!("to {replicas} nodes: {:.1} s", begin.elapsed().as_secs_f32());
    Ok(())
}

/// Runs `tim rebalance`, and returns its document.
async fn rebalance(sandbox: &Sandbox, options: &[&str]) -> anyhow::Result<serde_json::Value> {
    let output = sandbox
        .tim(&[&["rebalance", "chat", "--output=json"], options].concat())
        .await?;
    anyhow::ensure!(output.success, "{output:?}");
    Ok(serde_json::from_str(&output.stdout)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_lost_while_the_cluster_grows_to_four_and_shrinks_to_two() -> anyhow::Result<()> {
    Sandbox::run("grow", async |sandbox| {
        let cluster = Cluster::of_the_examples(sandbox).await?;
        let mut chat = chat_at_the_service(&cluster, &Plan::named("grow")).await?;
        for replicas in [2, 4, 2] {
            scale(sandbox, &cluster, replicas).await?;
            chat.until_all_chat(SOME).await?;
        }
        let spread = rebalance(sandbox, &[]).await?;
        anyhow::ensure!(spread["state"] == "balanced", "{spread:#}");
        end("scaled 3, 2, 4, 2", chat).await?;
        administer(sandbox, &cluster).await
    })
    .await
}

/// The CLI reaches the admin API by itself, and reports what blocks the operator.
async fn administer(sandbox: &Sandbox, cluster: &Cluster) -> anyhow::Result<()> {
    for (line, expected) in [
        ("invitations create --note workshop", "-"),
        ("invitations list", "workshop"),
        ("bots create helper --output=json", "tim-bot-"),
    ] {
        let output = sandbox.tim(&line.split(' ').collect::<Vec<_>>()).await?;
        anyhow::ensure!(output.stdout.contains(expected), "{line}: {output:?}");
    }
    let invalid = serde_json::json!({"config": {"inline": {"sessions": {"per_account_max": -1}}}});
    cluster.patch(invalid).await?;
    cluster.until_condition("Reconciled", "False", "TIM-C102").await?;
    // A node that stalls for a moment changes the verdict.
    let mut progress = Progress::start();
    loop {
        let output = sandbox.tim(&["status", "--output=json"]).await?;
        let status: serde_json::Value = serde_json::from_str(&output.stdout).context(output.stderr)?;
        if status["verdict"] == "DEGRADED" && status["code"] == "TIM-C102" {
            return Ok(());
        }
        progress.observe(()).with_context(|| format!("{status:#}"))?;
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Waits until every node has within 25% of its share, without requesting a run.
pub(crate) async fn until_spread(sandbox: &Sandbox, nodes: u64, sessions: u64) -> anyhow::Result<()> {
    let begin = Instant::now();
    let mut last = serde_json::Value::Null;
    loop {
        let changed = while_progressing(async {
            loop {
                let spread = rebalance(sandbox, &["--dry-run"]).await?;
                if spread != last {
                    return anyhow::Ok(spread);
                }
                tokio::time::sleep(Duration::from_secs(2)).await;
            }
        });
        let changed = Box::pin(changed).await;
        last = changed.with_context(|| format!("{last:#}"))??;
        anyhow::ensure!(last["state"] != "stalled", "{last:#}");
        let listed = last["nodes"].as_array().into_iter().flatten();
        let counts: Vec<u64> = listed.filter_map(|node| node["sessions"].as_u64()).collect();
        let is_close = |count: &u64| (count * nodes).abs_diff(sessions) * 4 <= sessions;
        if last["state"] == "balanced" && counts.len() as u64 == nodes && counts.iter().all(is_close) {
            eprintln!(
                "figure: sessions {counts:?} after {} s",
                begin.elapsed().as_secs()
            );
            return Ok(());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_sessions_follow_scaling_and_a_rolling_restart() -> anyhow::Result<()> {
    Sandbox::run("spread", async |sandbox| {
        let cluster = Cluster::of_the_examples(sandbox).await?;
        scale(sandbox, &cluster, 2).await?;
        let plan = Plan {
            pairs: 10,
            interval: Duration::from_secs(2),
            ..Plan::named("spread")
        };
        let sessions = 2 * plan.pairs as u64;
        let chat = chat_at_the_service(&cluster, &plan).await?;
        scale(sandbox, &cluster, 4).await?;
        until_spread(sandbox, 4, sessions).await?;

        let pods = cluster.pods().await?;
        sandbox
            .kubectl(&["annotate", "timcluster/chat", "timcluster.io/restart=1"])
            .await?;
        for (name, old) in pods {
            let is_new = |pod: &Pod| pod.metadata.uid != old.metadata.uid;
            until_there(&sandbox.api::<Pod>(), &name, "it is replaced", is_new).await?;
        }
        cluster.until_serving(4).await?;
        until_spread(sandbox, 4, sessions).await?;

        scale(sandbox, &cluster, 2).await?;
        until_spread(sandbox, 2, sessions).await?;
        end("scaled 2, 4, restarted, 2", chat).await?;
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_nothing_is_lost_while_a_database_is_split() -> anyhow::Result<()> {
    Sandbox::run("split", async |sandbox| {
        let cluster = Cluster::of_the_examples(sandbox).await?;
        let chat = chat_at_the_service(&cluster, &Plan { pairs: 8, ..Plan::named("split") }).await?;
        declare_third_database(sandbox, &cluster).await?;
        sandbox
            .apply(
                "apiVersion: timcluster.io/v1alpha1\nkind: TimRepartition\nmetadata: {name: chat-split-1}\nspec:\n  \
                 clusterRef: {name: chat}\n  operation: {split: {from: 0, at: [262144], targets: [{database: d2}]}}\n",
            )
            .await?;
        let begin = Instant::now();
        let repartitions = sandbox.api::<TimRepartition>();
        until_there(&repartitions, "chat-split-1", "the split is complete", |repartition| {
            repartition.status.as_ref().is_some_and(|status| status.phase == RepartitionPhase::Completed)
        })
        .await?;
        eprintln!("split: {:.1} s", begin.elapsed().as_secs_f32());
        let object = until_there(&cluster.api, "chat", "three ranges", |object| {
            object.status.as_ref().and_then(|status| status.partitions.as_ref()).is_some_and(|map| map.ranges == 3)
        })
        .await?;
        let map = object.status.and_then(|status| status.partitions).context("no map")?.map;
        let ranges: Vec<(u32, &str)> = map.iter().map(|range| (range.from, range.database.as_str())).collect();
        anyhow::ensure!(ranges == [(0, "d0"), (262_144, "d2"), (524_288, "d1")], "{ranges:?}");
        end("split", chat).await?;
        Ok(())
    })
    .await
}

/// Creates a database on the same server, its Secret, and its entry in the spec.
async fn declare_third_database(sandbox: &Sandbox, cluster: &Cluster) -> anyhow::Result<()> {
    let server = "postgres://tim:timcluster@127.0.0.1/postgres";
    let create = [
        "exec",
        "postgresql-0",
        "--",
        "psql",
        server,
        "-c",
        "CREATE DATABASE d2",
    ];
    sandbox.kubectl(&create).await?;
    sandbox
        .apply("{apiVersion: v1, kind: Secret, metadata: {name: chat-d2}, stringData: {dsn: 'postgres://tim:timcluster@postgresql:5432/d2'}}")
        .await?;
    let mut databases = cluster.get().await?.spec.databases;
    databases.push(serde_json::from_value(
        serde_json::json!({"name": "d2", "dsnSecretRef": {"name": "chat-d2"}}),
    )?);
    cluster
        .patch(serde_json::json!({ "databases": databases }))
        .await?;
    cluster.until_serving(3).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_lost_when_a_node_is_killed() -> anyhow::Result<()> {
    Sandbox::run("kill", async |sandbox| {
        let cluster = Cluster::of_the_examples(sandbox).await?;
        let mut chat = chat_at_the_service(&cluster, &Plan::named("kill")).await?;
        for node in ["chat-1", "chat-0"] {
            let begin = Instant::now();
            sandbox
                .surroundings
                .signal("KILL", &sandbox.namespace, node)
                .await?;
            chat.until_all_chat(SOME).await?;
            let chatting = begin.elapsed();
            until_there(&sandbox.api::<Pod>(), node, "it is started again", is_restarted).await?;
            cluster.until_serving(3).await?;
            eprintln!(
                "{node} killed: everybody chats after {:.1} s, three nodes after {:.1} s",
                chatting.as_secs_f32(),
                begin.elapsed().as_secs_f32()
            );
        }
        end("two nodes killed", chat).await?;
        Ok(())
    })
    .await
}

fn is_restarted(pod: &Pod) -> bool {
    let statuses = pod
        .status
        .as_ref()
        .and_then(|status| status.container_statuses.as_ref());
    statuses
        .into_iter()
        .flatten()
        .any(|container| container.restart_count > 0 && container.ready)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_nothing_is_lost_when_a_node_is_frozen_and_resumed() -> anyhow::Result<()> {
    Sandbox::run("stop", async |sandbox| {
        let cluster = Cluster::of_the_examples(sandbox).await?;
        let mut chat = chat_at_the_service(&cluster, &Plan::named("stop")).await?;
        sandbox
            .surroundings
            .signal("STOP", &sandbox.namespace, "chat-1")
            .await?;
        // Its clients fail over to other nodes, and the cluster is degraded meanwhile.
        cluster.until_condition("Ready", "False", "").await?;
        chat.until_all_chat(SOME).await?;
        sandbox
            .surroundings
            .signal("CONT", &sandbox.namespace, "chat-1")
            .await?;
        cluster.until_serving(3).await?;
        end("one node stopped and woken", chat).await?;
        Ok(())
    })
    .await
}
