//! Storage grows without a command, on volumes whose size is enforced, while processes are killed.

use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, bail, ensure};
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
const IMPORT_CAPACITY_BYTES: usize = 32 << 20;
/// The import has 112 MiB of text, which one volume cannot hold beside its log and its reserve.
const IMPORT_CONVERSATIONS: usize = 448;
const IMPORT_MESSAGES_EACH: usize = 64;
const IMPORT_MESSAGE_BYTES: usize = 4_096;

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

        let object = until_there(&cluster.api, "chat", "the data fits", |object| {
            has_room(object, 4 * CAPACITY_BYTES, CAPACITY_BYTES)
        })
        .await?;
        check_status(&object)?;
        let databases = check_disks(sandbox, &object).await?;
        let stored = stored_messages(&server, &plan).await?;
        ensure!(
            stored == tally.acknowledged,
            "{stored} messages are stored: {tally:?}"
        );
        eprintln!("unattended: {databases} databases, {tally:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_import_at_its_full_speed_fills_no_disk_and_never_stalls() -> anyhow::Result<()> {
    Sandbox::run("import-growth", async |sandbox| {
        let managed = json!({"count": 1, "maxCount": DATABASES_MAX, "capacity": "32Mi"});
        let spec =
            json!({"replicas": 3, "storage": {"storageClassName": "sized"}, "managedDatabases": managed});
        let cluster = Cluster::apply(sandbox, spec).await?;
        let directory = tempfile::tempdir()?;
        let source = directory.path().join("history.jsonl");
        std::fs::write(&source, history()?)?;
        let source = source.to_str().context("the path is not UTF-8")?;
        until_there(&cluster.api, "chat", "the first sample", |object| {
            has_room(object, 0, IMPORT_CAPACITY_BYTES)
        })
        .await?;
        let server = cluster.service().await?;
        let plan = Plan::named("growth");
        let mut chat = Chat::start(&plan, |_| server.clone()).await?;
        chat.until_all_chat(1).await?;

        let growth = Box::pin(async {
            let imported = sandbox.tim(&["bulk-import", source, "--cluster=chat"]).await?;
            ensure!(imported.success, "{imported:?}");
            let bytes = IMPORT_CONVERSATIONS * IMPORT_MESSAGES_EACH * IMPORT_MESSAGE_BYTES;
            until_there(&cluster.api, "chat", "the data fits", |object| {
                has_room(object, bytes, IMPORT_CAPACITY_BYTES)
            })
            .await
        });
        let stall = Box::pin(until_there(
            &cluster.api,
            "chat",
            "the growth",
            needs_administrator,
        ));
        let object = tokio::select! {
            grown = growth => grown?,
            stalled = stall => bail!("the cluster asks for an administrator: {:?}", stalled?.status),
        };
        check_status(&object)?;
        let databases = check_disks(sandbox, &object).await?;
        let tally = chat.end().await?;
        ensure!(tally.refused.is_empty() && tally.unknown.is_empty(), "{tally:?}");
        eprintln!("import: {databases} databases, {tally:?}");
        Ok(())
    })
    .await
}

/// Returns the records of equally long conversations.
fn history() -> anyhow::Result<String> {
    let mut lines = String::new();
    let text = "x".repeat(IMPORT_MESSAGE_BYTES);
    // Older messages would be packed, and shrink.
    let start_ms = (SystemTime::UNIX_EPOCH.elapsed()?.as_secs() - 3_600) * 1_000;
    for conversation in 0..IMPORT_CONVERSATIONS {
        let [from, to] = ["from", "to"].map(|side| json!({"name": format!("{side}{conversation}")}));
        let mut records = vec![
            json!({"type": "account", "account": from}),
            json!({"type": "account", "account": to}),
            json!({"type": "friendship", "account": from, "peer": to}),
        ];
        for id in 1..=IMPORT_MESSAGES_EACH {
            let sent_at = start_ms + id as u64;
            records.push(
                json!({"type": "message", "id": id, "from": from, "to": to, "sentAt": sent_at, "text": text}),
            );
        }
        for record in records {
            writeln!(lines, "{record}")?;
        }
    }
    Ok(lines)
}

fn needs_administrator(object: &TimCluster) -> bool {
    let balance = object.status.as_ref().and_then(|status| status.balance.as_ref());
    balance.is_some_and(|balance| balance.state == BalanceState::Halted)
        || condition(object, "Stalled").is_some_and(|stalled| stalled.status == "True")
}

/// Fails if a database has ever found its disk full. Returns the number of databases.
async fn check_disks(sandbox: &Sandbox, object: &TimCluster) -> anyhow::Result<usize> {
    let databases = &object.status.as_ref().context("no status")?.databases;
    for database in databases {
        let pod = format!("chat-{}-0", database.name);
        let mut log = sandbox.kubectl(&["logs", &pod]).await?;
        log.extend(sandbox.kubectl(&["logs", "--previous", &pod]).await.ok());
        ensure!(!log.contains("No space left"), "{pod}: {log}");
    }
    Ok(databases.len())
}

/// Returns whether all the `written` bytes have been measured, no database is full, and nothing is under way.
fn has_room(object: &TimCluster, written: usize, capacity: usize) -> bool {
    let Some(balance) = object.status.as_ref().and_then(|status| status.balance.as_ref()) else {
        return false;
    };
    let sizes = || balance.databases.iter().map(|share| share.bytes as usize);
    is_settled(object, 3)
        && matches!(balance.state, BalanceState::Balanced | BalanceState::Uneven)
        && sizes().sum::<usize>() >= written * 9 / 10
        && sizes().all(|bytes| bytes <= capacity * 9 / 10)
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
