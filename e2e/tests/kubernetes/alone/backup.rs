//! A backup to SeaweedFS under chat, during which the operator and the working node are killed; the loss of
//! the namespace; and a restore with another layout, which skips a file that the bucket has lost. The restore
//! drill follows.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use k8s_openapi::api::core::v1::{Namespace, Pod, Secret};
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use tim_client::messenger;
use tim_client::wire::{Encoding, TimMessage};
use tim_client::{Client, Credentials, Options, Server};
use tim_crds::backup::BackupPhase;
use tim_crds::{API_VERSION, TimBackup, labels};
use tim_e2e::chat_checker::{ACCOUNT_CANARY, Chat, PASSWORD, Plan, TEXT_CANARY};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::command::run;
use tim_e2e::kubernetes::progress::{NO_TIMEOUT, while_progressing};
use tim_e2e::kubernetes::test_cluster::{OPERATOR, OPERATOR_NAMESPACE};
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_e2e::kubernetes::wait::{until, until_there};
use tim_test_support::Proxy;
use tim_test_support::database::Seaweed;

use super::guides::{
    HOST, accept_loss, bucket, create_bucket_secret, create_key, recover_keys, until_plain_pods,
};
use super::operator::kill_operator;

const CHAT: &str = "backup";
const PAIRS: usize = 3;
/// Messages that each user sends and receives between two steps.
const SOME: usize = 5;
/// The person who sends the attachment, and takes no part in the chat.
const AUTHOR: usize = 2 * PAIRS;
/// The size of the attachment that the backup loses.
const LOST_BYTES: u32 = 900_000;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_a_backup_under_chat_restores_a_destroyed_namespace() -> anyhow::Result<()> {
    let seaweed = Seaweed::start()?;
    let proxy = Proxy::listen((HOST, 0), seaweed.port())?;
    let s3 = bucket(&proxy, "eu/chat");
    let mut saved = None;
    Sandbox::run("backup", async |sandbox| {
        saved = Some(Box::pin(back_up(sandbox, &s3, &seaweed, &proxy)).await?);
        Ok(())
    })
    .await?;
    let saved = saved.context("no backup")?;
    Sandbox::run("restore", async |sandbox| {
        create_bucket_secret(sandbox).await?;
        sandbox.apply_file("examples/postgresql.yaml").await?;
        let namespaces = Api::<Namespace>::all(sandbox.surroundings.client.clone());
        until(&namespaces, &saved.namespace, "its deletion", |found| {
            found.is_none()
        })
        .await?;
        let cluster = Box::pin(restore(sandbox, &s3, &saved)).await?;
        Box::pin(compare(&cluster.service().await?, &saved)).await?;
        Box::pin(super::restore_drill::run(sandbox, &cluster, &s3)).await
    })
    .await
}

/// What survives the namespace, and what the restored cluster must hold.
struct Saved {
    namespace: String,
    backup_name: String,
    /// Holds the recovery key.
    directory: tempfile::TempDir,
    /// Each person's acknowledged messages before the backup was requested.
    acknowledged: Vec<usize>,
    /// Each person's account ID and history after the chat.
    accounts: Vec<(String, Vec<TimMessage>)>,
    /// The number of the attachment's message, and its content.
    attachment: (i64, Vec<u8>),
}

fn database(name: &str) -> Value {
    json!({"name": name, "dsnSecretRef": {"name": format!("chat-{name}"), "key": "dsn"}})
}

/// Each cluster has its own prefix, so that the restored one can have its files only from the backup.
fn attachments(s3: &Value, prefix: &str) -> Value {
    let mut s3 = s3.clone();
    s3["prefix"] = prefix.into();
    json!({"s3": s3})
}

async fn back_up(sandbox: &Sandbox, s3: &Value, seaweed: &Seaweed, proxy: &Proxy) -> anyhow::Result<Saved> {
    create_bucket_secret(sandbox).await?;
    sandbox.apply_file("examples/postgresql.yaml").await?;
    let spec = json!({
        "replicas": 2,
        "databases": [database("d0"), database("d1")],
        "partitioning": {"layout": [{"from": 0, "database": "d0"}, {"from": 524_288, "database": "d1"}]},
        "config": {"inline": {"sessions": {"per_account_max": 10}}},
        "backup": {"s3": s3},
        "attachments": attachments(s3, "original"),
        // Kubernetes rechecks a terminating namespace only after half of its pods' longest grace period.
        "drain": {"timeoutSeconds": 10},
        "pod": {"terminationGracePeriodSeconds": 40},
    });
    let directory = tempfile::tempdir()?;
    create_key(sandbox, directory.path()).await?;
    let cluster = Cluster::apply(sandbox, spec).await?;
    cluster.until_serving(2).await?;
    let server = cluster.service().await?;
    let attachment = Box::pin(send_attachments(&server)).await?;
    let plan = Plan {
        pairs: PAIRS,
        ..Plan::named(CHAT)
    };
    let mut chat = Chat::start(&plan, |_| server.clone()).await?;
    chat.until_all_chat(SOME).await?;

    let acknowledged = chat.acknowledged();
    let begin = Instant::now();
    proxy.block(Some(&format!("PUT /{}/eu/chat/", Seaweed::BUCKET)));
    let backing_up = Box::pin(sandbox.tim(&["backup", "chat", NO_TIMEOUT]));
    let (output, ()) = tokio::try_join!(backing_up, Box::pin(interrupt(sandbox, proxy)))?;
    ensure!(output.success, "{output:?}");
    eprintln!(
        "figure: interrupted backup in {:.1} s\n{}",
        begin.elapsed().as_secs_f32(),
        output.stdout
    );
    let backups = sandbox.api::<TimBackup>().list(&Default::default()).await?;
    let status = backups.items.first().and_then(|backup| backup.status.clone());
    let status = status.context("no TimBackup")?;
    ensure!(status.attempts > 1, "{status:?}");
    let point = status.point_in_time.context("no point in time")?;
    Box::pin(until_metrics(sandbox, point.0.as_second())).await?;
    let backup_name = status.backup_name.context("no name")?;
    let key = status.storage_key.and_then(|key| key.recovery_key);
    let key = key.context("no recovery key")?;
    ensure!(status.location == Some(format!("s3://{}/eu/chat/{backup_name}", Seaweed::BUCKET)));
    ensure!(
        output.stdout.contains(&backup_name) && output.stdout.contains(&key),
        "{output:?}"
    );

    Box::pin(check_listed(sandbox, &backup_name)).await?;

    cluster.until_serving(2).await?;
    Box::pin(verify_and_damage(sandbox, &cluster, seaweed, &backup_name)).await?;
    Box::pin(schedule_and_expire(sandbox, &cluster, seaweed)).await?;
    chat.until_all_chat(SOME).await?;
    let tally = chat.end().await?;
    ensure!(tally.refused.is_empty() && tally.unknown.is_empty(), "{tally:?}");
    Ok(Saved {
        namespace: sandbox.namespace.clone(),
        backup_name,
        directory,
        acknowledged,
        accounts: histories(&log_in(&server).await?).await?,
        attachment,
    })
}

/// The only TimBackup is listed as whole, and records its name for a namespace restore.
async fn check_listed(sandbox: &Sandbox, backup_name: &str) -> anyhow::Result<()> {
    let output = sandbox
        .tim(&["backup", "list", "chat", "--output", "json"])
        .await?;
    let listed: Value = serde_json::from_str(&output.stdout).with_context(|| format!("{output:?}"))?;
    let only = &listed["backups"][0];
    ensure!(
        only["name"] == backup_name && only["state"] == "whole" && only["loss"]["damagedRows"] == 0,
        "{listed}"
    );
    let backups = sandbox.api::<TimBackup>().list(&Default::default()).await?;
    let annotation = backups.items[0].annotations().get(labels::ANNOTATION_BACKUP_NAME);
    ensure!(
        annotation.map(String::as_str) == Some(backup_name),
        "{annotation:?}"
    );
    Ok(())
}

/// The operator verifies the only backup by itself, and again on request after the bucket has lost one of its
/// files.
async fn verify_and_damage(
    sandbox: &Sandbox,
    cluster: &Cluster,
    seaweed: &Seaweed,
    backup_name: &str,
) -> anyhow::Result<()> {
    let verified = format!("the latest backup is {backup_name}; a verification last succeeded");
    cluster
        .until_condition("BackupHealthy", "True", &verified)
        .await?;
    seaweed.delete_by_size(backup_name, LOST_BYTES as usize)?;
    let request = format!("{}=again", labels::ANNOTATION_VERIFY);
    sandbox
        .kubectl(&["annotate", "timbackups", "--all", "--overwrite", &request])
        .await?;
    cluster
        .until_condition("BackupHealthy", "False", "TIM-K152")
        .await?;
    let listed = sandbox.tim(&["backup", "list", "chat"]).await?;
    ensure!(listed.stdout.contains("unusable"), "{listed:?}");
    Ok(())
}

/// Sends the file that will be lost, and returns another that fills several records of a backup.
async fn send_attachments(server: &Server) -> anyhow::Result<(i64, Vec<u8>)> {
    let patient = Server {
        answer_timeout: tim_test_support::STALL_LIMIT,
        ..server.clone()
    };
    tim_client::register(&patient, &credentials(AUTHOR), Encoding::Thrift).await?;
    let client = connect(server, AUTHOR).await?;
    let chat = messenger::Chat::Peer(client.node().to_owned());
    let lost = vec![0_u8; LOST_BYTES as usize];
    let file = client
        .upload(&chat, "lost", "text/plain", u64::from(LOST_BYTES), &lost[..])
        .await?;
    client.send_attachment(&chat, &file, "").await?;
    let content: Vec<u8> = (0..150_000_u32).flat_map(u32::to_le_bytes).collect();
    let size = content.len() as u64;
    let file = client
        .upload(&chat, "file", "text/plain", size, &content[..])
        .await?;
    let sent = client.send_attachment(&chat, &file, "").await?;
    Ok((sent.mid.context("no number")?, content))
}

/// Kills the operator and the working node while the proxy stalls the backup's first upload.
async fn interrupt(sandbox: &Sandbox, proxy: &Proxy) -> anyhow::Result<()> {
    let stalled = async {
        loop {
            let backups = sandbox.api::<TimBackup>().list(&Default::default()).await?;
            let node = backups.into_iter().find_map(|backup| backup.status?.node);
            match node.filter(|_| proxy.has_blocked()) {
                Some(node) => return anyhow::Ok(node),
                None => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    };
    let node = while_progressing(stalled)
        .await
        .context("waited for an upload")??;
    kill_operator(&sandbox.surroundings.client).await?;
    // The deletion alone would let the node drain, and finish the backup meanwhile.
    sandbox
        .surroundings
        .signal("KILL", &sandbox.namespace, &node)
        .await?;
    sandbox
        .kubectl(&["delete", "pod", &node, "--now", "--wait=false"])
        .await?;
    proxy.block(None);
    Ok(())
}

/// Waits until the leader reports the cluster's backups as healthy, and `point` as the last success.
async fn until_metrics(sandbox: &Sandbox, point: i64) -> anyhow::Result<()> {
    let pods = Api::<Pod>::namespaced(sandbox.surroundings.client.clone(), OPERATOR_NAMESPACE);
    let selector = ListParams::default().labels(&format!("app.kubernetes.io/name={OPERATOR}"));
    let namespace = format!("k8s_namespace_name=\"{}\"", sandbox.namespace);
    let expected = [
        ("tim_operator_leader", "", 1),
        ("tim_operator_backup_healthy_ratio{", &namespace, 1),
        ("tim_operator_backup_last_success_seconds{", &namespace, point),
    ];
    let mut seen = BTreeMap::new();
    let reported = async {
        loop {
            let listed = pods.list(&selector).await?;
            for address in listed.into_iter().filter_map(|pod| pod.status?.pod_ip) {
                let url = format!("http://{address}:8080/metrics");
                let metrics = run("curl", &["--silent", &url], None).await?.stdout;
                let has = |(name, label, value): &(&str, &str, i64)| {
                    let mut samples = metrics.lines().filter(|line| line.starts_with(name));
                    samples.any(|line| line.contains(label) && line.ends_with(&format!(" {value}")))
                };
                if expected.iter().all(has) {
                    return anyhow::Ok(());
                }
                seen.insert(address, metrics);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let outcome = while_progressing(reported).await;
    outcome.with_context(|| format!("waited for {expected:?} in {seen:?}"))?
}

/// A scheduled backup replaces an earlier one, and leaves the one taken on request.
async fn schedule_and_expire(sandbox: &Sandbox, cluster: &Cluster, seaweed: &Seaweed) -> anyhow::Result<()> {
    let backups = sandbox.api::<TimBackup>();
    let uid = cluster.get().await?.uid();
    let metadata = json!({"name": "earlier", "labels": {labels::LABEL_SCHEDULED_BY: uid}});
    let spec = json!({"clusterRef": {"name": "chat"}});
    let earlier = json!({"apiVersion": API_VERSION, "kind": "TimBackup", "metadata": metadata, "spec": spec});
    sandbox.apply(&earlier.to_string()).await?;
    until_there(&backups, "earlier", "its completion", |backup| {
        backup.phase() == BackupPhase::Completed
    })
    .await?;
    let status = backups.get("earlier").await?.status;
    let name = status.and_then(|status| status.backup_name).context("its name")?;
    ensure!(seaweed.has_directory(&name)?);

    let endless = cluster.patch(json!({"backup": {"schedule": "@daily"}})).await;
    ensure!(endless.is_err(), "a new schedule needs a retention");
    let policy = json!({"schedule": "* * * * *", "retention": {"keepLast": 1}});
    cluster.patch(json!({"backup": policy})).await?;
    until(&backups, "earlier", "its expiry", |backup| backup.is_none()).await?;
    cluster.patch(json!({"backup": {"schedule": null}})).await?;
    cluster
        .until_condition("BackupHealthy", "True", "the latest backup is chat-")
        .await?;
    let all = backups.list(&Default::default()).await?.items;
    // Another minute may have begun, so there can be a third.
    ensure!(all.len() >= 2 && !seaweed.has_directory(&name)?, "{all:?}");
    Ok(())
}

/// The cluster waits for its key, does not start from a backup that is absent or damaged, and starts once it
/// may skip the damage.
async fn restore(sandbox: &Sandbox, s3: &Value, saved: &Saved) -> anyhow::Result<Cluster> {
    let spec = json!({
        "replicas": 2,
        "databases": [database("d1")],
        "attachments": attachments(s3, "restored"),
        "restore": {"backupName": "mistyped", "s3": s3},
    });
    let cluster = Cluster::apply(sandbox, spec).await?;
    cluster.until_condition("Ready", "False", "TIM-K146").await?;
    ensure!(sandbox.api::<Secret>().get_opt("chat-storage").await?.is_none());
    ensure!(cluster.pods().await?.is_empty());

    Box::pin(recover_keys(sandbox, s3, saved.directory.path())).await?;
    let failed = cluster.until_condition("Degraded", "True", "TIM-S15").await?;
    ensure!(failed.message.contains("mistyped"), "{failed:?}");
    let status = cluster.get().await?.status.context("no status")?;
    ensure!(
        status.ready_replicas == 0 && status.restored_from.is_none(),
        "{status:?}"
    );

    cluster
        .patch(json!({"restore": {"backupName": saved.backup_name}}))
        .await?;
    cluster.until_condition("Degraded", "True", "TIM-S154").await?;
    let begin = Instant::now();
    cluster
        .patch(json!({"restore": {"skipDamaged": "Attachments"}}))
        .await?;
    let restored = cluster.until_condition("Restored", "True", "TIM-S205").await?;
    ensure!(
        restored.message.contains("(rows: 0, attachments: 1)"),
        "{restored:?}"
    );
    accept_loss(sandbox).await?;
    until_plain_pods(&cluster).await?;
    let status = cluster.until_serving(2).await?.status.context("no status")?;
    eprintln!(
        "figure: restored and serving in {:.1} s",
        begin.elapsed().as_secs_f32()
    );
    ensure!(
        status.restored_from.as_ref() == Some(&saved.backup_name),
        "{status:?}"
    );
    ensure!(status.partitions.is_some_and(|partitions| partitions.ranges == 1));
    Ok(cluster)
}

/// Every account logs in. Its history is a prefix of the original, with all that was acknowledged before the
/// backup.
async fn compare(server: &Server, saved: &Saved) -> anyhow::Result<()> {
    let clients = log_in(server).await?;
    let restored = histories(&clients).await?;
    for (person, ((id, history), (original_id, original))) in restored.iter().zip(&saved.accounts).enumerate()
    {
        ensure!(id == original_id, "person {person} has another account ID");
        ensure!(
            original.starts_with(history) && history.len() < original.len(),
            "person {person}:\n{history:?}\n{original:?}"
        );
        let numbers = history
            .iter()
            .filter(|message| message.from_node() == Some(id.as_str()));
        let numbers: Vec<usize> = numbers
            .filter_map(|message| {
                message
                    .data_string
                    .as_ref()?
                    .strip_prefix(TEXT_CANARY)?
                    .trim()
                    .parse()
                    .ok()
            })
            .collect();
        let is_whole =
            numbers.len() >= saved.acknowledged[person] && numbers.iter().copied().eq(0..numbers.len());
        ensure!(
            is_whole,
            "person {person}: {numbers:?} of {:?}",
            saved.acknowledged
        );
        // Only friends may write to each other.
        clients[person]
            .send_text(&restored[person ^ 1].0, "after the restore")
            .await?;
    }
    let author = connect(server, AUTHOR).await?;
    let mut content = Vec::new();
    let chat = messenger::Chat::Peer(author.node().to_owned());
    author
        .download(&chat, saved.attachment.0, .., &mut content)
        .await?;
    ensure!(content == saved.attachment.1, "the attachment differs");
    // Later backups lack data until the skipped file's message is revoked.
    author.revoke(author.node(), saved.attachment.0 - 1).await?;
    let compared: usize = restored.iter().map(|(_, history)| history.len()).sum();
    eprintln!(
        "figure: {} accounts and {} messages compared",
        restored.len(),
        compared / 2
    );
    Ok(())
}

fn credentials(person: usize) -> Credentials {
    Credentials::password(&format!("{ACCOUNT_CANARY}-{CHAT}-{person}"), PASSWORD, "")
}

async fn connect(server: &Server, person: usize) -> anyhow::Result<Client> {
    let mut options = Options::new(server.clone(), credentials(person));
    options.limits.login_timeout = tim_test_support::STALL_LIMIT;
    let (client, mut events) = Box::pin(Client::connect(options)).await?;
    tokio::spawn(async move { while events.next().await.is_some() {} });
    Ok(client)
}

async fn log_in(server: &Server) -> anyhow::Result<Vec<Client>> {
    let mut clients = Vec::new();
    for person in 0..2 * PAIRS {
        clients.push(connect(server, person).await?);
    }
    Ok(clients)
}

/// Returns each person's account ID and whole conversation with the partner, oldest first.
async fn histories(clients: &[Client]) -> anyhow::Result<Vec<(String, Vec<TimMessage>)>> {
    let mut accounts = Vec::new();
    for (person, client) in clients.iter().enumerate() {
        let mut messages = BTreeMap::<Option<i64>, TimMessage>::new();
        loop {
            let known = messages.len();
            let oldest = messages.keys().next().copied().flatten();
            let page = client.history(clients[person ^ 1].node(), oldest, 100).await?;
            messages.extend(page.into_iter().map(|message| (message.mid, message)));
            if messages.len() == known {
                break;
            }
        }
        accounts.push((client.node().to_owned(), messages.into_values().collect()));
    }
    Ok(accounts)
}
