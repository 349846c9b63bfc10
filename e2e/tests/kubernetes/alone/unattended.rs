//! Storage grows without a command, on volumes whose size is enforced, while processes are killed.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use tim_crds::TimCluster;
use tim_crds::cluster::{BalanceState, DatabaseState};
use tim_e2e::chat_checker::{Chat, Plan};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::tim_cluster::{Cluster, condition, is_settled};
use tim_e2e::kubernetes::wait::until_there;

use super::operator::kill_operator;
use crate::cluster::managed::stored_messages;

const CAPACITY_BYTES: usize = 8 << 20;
const MESSAGE_BYTES: usize = 12_000;
const DATABASES_MAX: usize = 6;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_storage_grows_by_itself_while_processes_are_killed() -> anyhow::Result<()> {
    Sandbox::run("unattended", async |sandbox| {
        let managed = json!({"count": 1, "maxCount": DATABASES_MAX, "capacity": "8Mi"});
        let spec =
            json!({"replicas": 3, "storage": {"storageClassName": "sized"}, "managedDatabases": managed});
        let cluster = Cluster::apply(sandbox, spec).await?;
        cluster.until_serving(3).await?;
        // A conversation is never split, so each must be small beside the capacity.
        let plan = Plan {
            pairs: 32,
            interval: Duration::from_secs(5),
            padding: MESSAGE_BYTES,
            ..Plan::named("unattended")
        };
        let server = cluster.service().await?;
        let mut chat = Chat::start(&plan, |_| server.clone()).await?;
        let written = |chat: &Chat| chat.acknowledged().iter().sum::<usize>() * MESSAGE_BYTES;
        let mut victims = ["chat-1", "operator", "chat-db-1-0", "chat-0"]
            .into_iter()
            .enumerate()
            .peekable();
        while written(&chat) < 4 * CAPACITY_BYTES {
            chat.until_all_chat(1).await?;
            check_status(&cluster.get().await?)?;
            let is_due = |(index, _): &(usize, &str)| written(&chat) > (index + 2) * CAPACITY_BYTES * 2 / 3;
            match victims.next_if(is_due) {
                Some((_, "operator")) => kill_operator(&sandbox.surroundings.client).await?,
                Some((_, pod)) => {
                    sandbox
                        .surroundings
                        .signal("KILL", &sandbox.namespace, pod)
                        .await?
                }
                None => {}
            }
        }
        ensure!(victims.next().is_none(), "not every process was killed");
        let tally = chat.end().await?;
        // The killed database has no standby, so its messages are refused until it has restarted.
        let is_outage = |reason: &String| reason.starts_with("5103: TIM-S103");
        ensure!(
            tally.refused.iter().all(is_outage) && tally.unknown.is_empty(),
            "{tally:?}"
        );

        let object = until_there(&cluster.api, "chat", "the data fits", has_room).await?;
        check_status(&object)?;
        let databases = object.status.context("no status")?.databases;
        for database in &databases {
            let pod = format!("chat-{}-0", database.name);
            let mut log = sandbox.kubectl(&["logs", &pod]).await?;
            log.extend(sandbox.kubectl(&["logs", "--previous", &pod]).await.ok());
            ensure!(!log.contains("No space left"), "{pod}: {log}");
        }
        let stored = stored_messages(&server, &plan).await?;
        ensure!(
            stored == tally.acknowledged,
            "{stored} messages are stored: {tally:?}"
        );
        eprintln!("unattended: {} databases, {tally:?}", databases.len());
        Ok(())
    })
    .await
}

/// Returns whether all the data has been measured, no database is full, and nothing is under way.
fn has_room(object: &TimCluster) -> bool {
    let Some(balance) = object.status.as_ref().and_then(|status| status.balance.as_ref()) else {
        return false;
    };
    let sizes = || balance.databases.iter().map(|share| share.bytes as usize);
    is_settled(object, 3)
        && matches!(balance.state, BalanceState::Balanced | BalanceState::Uneven)
        && sizes().sum::<usize>() >= 4 * CAPACITY_BYTES * 9 / 10
        && sizes().all(|bytes| bytes <= CAPACITY_BYTES * 9 / 10)
}

/// The status must list every database that holds slots, and must not be Ready with a node missing.
fn check_status(object: &TimCluster) -> anyhow::Result<()> {
    let status = object.status.as_ref().context("no status")?;
    ensure!(status.databases.len() <= DATABASES_MAX, "{status:?}");
    for range in status.partitions.iter().flat_map(|partitions| &partitions.map) {
        let entry = status
            .databases
            .iter()
            .find(|database| database.name == range.database);
        ensure!(
            entry.is_some_and(|entry| entry.state == DatabaseState::Serving),
            "{status:?}"
        );
    }
    let is_ready = condition(object, "Ready").is_some_and(|ready| ready.status == "True");
    ensure!(!is_ready || status.ready_replicas == 3, "{status:?}");
    Ok(())
}
