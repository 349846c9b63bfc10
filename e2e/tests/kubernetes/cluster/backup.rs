//! A backup to SeaweedFS under chat, the loss of the namespace, and a restore with another layout.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use k8s_openapi::api::core::v1::{Namespace, Pod, Secret};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use tim_client::wire::TimMessage;
use tim_client::{Client, Credentials, Options, Server};
use tim_crds::backup::BackupPhase;
use tim_crds::{API_VERSION, TimBackup, labels};
use tim_e2e::chat_checker::{ACCOUNT_CANARY, Chat, PASSWORD, Plan, TEXT_CANARY};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::progress::NO_TIMEOUT;
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_e2e::kubernetes::wait::{until, until_there};
use tim_test_support::database::Seaweed;
use tokio::net::{TcpListener, TcpStream};

/// The test cluster's host, as pods see it. It exists only in that cluster's network namespace.
const HOST: &str = "198.18.0.1";
const CHAT: &str = "backup";
const PAIRS: usize = 3;
/// Messages that everybody sends and receives between two steps.
const SOME: usize = 5;

#[tokio::test(flavor = "multi_thread")]
async fn full_a_backup_under_chat_restores_a_destroyed_namespace() -> anyhow::Result<()> {
    let seaweed = Seaweed::start()?;
    let s3 = json!({
        "bucket": Seaweed::BUCKET,
        "prefix": "eu/chat",
        "endpoint": expose(&seaweed).await?,
        "credentialsSecretRef": {"name": "bucket"},
    });
    let mut saved = None;
    Sandbox::run("backup", async |sandbox| {
        saved = Some(Box::pin(back_up(sandbox, &s3, &seaweed)).await?);
        Ok(())
    })
    .await?;
    let saved = saved.context("no backup")?;
    Sandbox::run("restore", async |sandbox| {
        prepare(sandbox).await?;
        let namespaces = Api::<Namespace>::all(sandbox.surroundings.client.clone());
        until(&namespaces, &saved.namespace, "its deletion", |found| {
            found.is_none()
        })
        .await?;
        let cluster = Box::pin(restore(sandbox, &s3, &saved)).await?;
        Box::pin(compare(&cluster.service().await?, &saved)).await
    })
    .await
}

/// What survives the namespace, and what the restored cluster must hold.
struct Saved {
    namespace: String,
    backup_name: String,
    key: Secret,
    /// Each person's acknowledged messages before the backup was requested.
    acknowledged: Vec<usize>,
    /// Each person's account ID and history after the chat.
    accounts: Vec<(String, Vec<TimMessage>)>,
}

/// Forwards a port of [`HOST`] to SeaweedFS, which listens on loopback, and returns its URL.
async fn expose(seaweed: &Seaweed) -> anyhow::Result<String> {
    let listener = TcpListener::bind((HOST, 0)).await?;
    let url = format!("http://{}", listener.local_addr()?);
    let target = seaweed.endpoint().replace("http://", "");
    tokio::spawn(async move {
        while let Ok((mut pod, _)) = listener.accept().await {
            let target = target.clone();
            tokio::spawn(async move {
                let mut server = TcpStream::connect(target).await?;
                tokio::io::copy_bidirectional(&mut pod, &mut server).await
            });
        }
    });
    Ok(url)
}

async fn prepare(sandbox: &Sandbox) -> anyhow::Result<()> {
    let keys = json!({"AWS_ACCESS_KEY_ID": Seaweed::KEY_ID, "AWS_SECRET_ACCESS_KEY": Seaweed::SECRET_KEY});
    let secret =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "bucket"}, "stringData": keys});
    sandbox.apply(&secret.to_string()).await?;
    sandbox.apply_file("examples/postgresql.yaml").await
}

fn database(name: &str) -> Value {
    json!({"name": name, "dsnSecretRef": {"name": format!("chat-{name}"), "key": "dsn"}})
}

async fn back_up(sandbox: &Sandbox, s3: &Value, seaweed: &Seaweed) -> anyhow::Result<Saved> {
    prepare(sandbox).await?;
    let spec = json!({
        "replicas": 2,
        "databases": [database("d0"), database("d1")],
        "partitioning": {"layout": [{"from": 0, "database": "d0"}, {"from": 524_288, "database": "d1"}]},
        "config": {"inline": {"sessions": {"per_account_max": 10}}},
        "backup": {"s3": s3},
        // Kubernetes looks at a terminating namespace again only after half of its pods' longest grace period.
        "drain": {"timeoutSeconds": 10},
        "pod": {"terminationGracePeriodSeconds": 40},
    });
    let cluster = Cluster::apply(sandbox, spec).await?;
    cluster.until_serving(2).await?;
    let server = cluster.service().await?;
    let plan = Plan {
        pairs: PAIRS,
        ..Plan::named(CHAT)
    };
    let mut chat = Chat::start(&plan, |_| server.clone()).await?;
    chat.until_all_chat(SOME).await?;

    let (acknowledged, begin) = (chat.acknowledged(), Instant::now());
    let output = sandbox.tim(&["backup", "chat", NO_TIMEOUT]).await?;
    ensure!(output.success, "{output:?}");
    eprintln!(
        "figure: backup in {:.1} s\n{}",
        begin.elapsed().as_secs_f32(),
        output.stdout
    );
    let backups = sandbox.api::<TimBackup>().list(&Default::default()).await?;
    let status = backups.items.first().and_then(|backup| backup.status.clone());
    let status = status.context("no TimBackup")?;
    let (backup_name, key) = (
        status.backup_name.context("no name")?,
        status.storage_key.context("no key")?,
    );
    ensure!(status.location == Some(format!("s3://{}/eu/chat/{backup_name}", Seaweed::BUCKET)));
    ensure!(
        output.stdout.contains(&backup_name) && output.stdout.contains(&key.id),
        "{output:?}"
    );

    Box::pin(schedule_and_expire(sandbox, &cluster, seaweed)).await?;
    chat.until_all_chat(SOME).await?;
    let tally = chat.end().await?;
    ensure!(tally.refused.is_empty() && tally.unknown.is_empty(), "{tally:?}");
    Ok(Saved {
        namespace: sandbox.namespace.clone(),
        backup_name,
        key: sandbox.api::<Secret>().get(&key.secret_name).await?,
        acknowledged,
        accounts: histories(&log_in(&server).await?).await?,
    })
}

/// A scheduled backup replaces an earlier one, and leaves the one taken on request.
async fn schedule_and_expire(sandbox: &Sandbox, cluster: &Cluster, seaweed: &Seaweed) -> anyhow::Result<()> {
    let (backups, uid) = (sandbox.api::<TimBackup>(), cluster.get().await?.uid());
    let metadata = json!({"name": "earlier", "labels": {labels::LABEL_SCHEDULED_BY: uid}});
    let spec = json!({"clusterRef": {"name": "chat"}});
    let earlier = json!({"apiVersion": API_VERSION, "kind": "TimBackup", "metadata": metadata, "spec": spec});
    sandbox.apply(&earlier.to_string()).await?;
    until_there(&backups, "earlier", "its completion", |backup| {
        backup.phase() == BackupPhase::Completed
    })
    .await?;
    let (two_backups, _) = seaweed.contents()?;

    let policy = json!({"schedule": "* * * * *", "retention": {"keepLast": 1}});
    cluster.patch(json!({"backup": policy})).await?;
    until(&backups, "earlier", "its expiry", |backup| backup.is_none()).await?;
    cluster.patch(json!({"backup": {"schedule": null}})).await?;
    cluster
        .until_condition("BackupHealthy", "True", "the latest backup is chat-")
        .await?;
    let all = backups.list(&Default::default()).await?.items;
    let (objects, _) = seaweed.contents()?;
    // Another minute may have begun, so there can be a third.
    ensure!(
        all.len() >= 2 && objects <= two_backups / 2 * all.len(),
        "{objects} objects for {all:?}"
    );
    Ok(())
}

/// The cluster waits for its key, does not start from a backup that does not exist, and starts once that is corrected.
async fn restore(sandbox: &Sandbox, s3: &Value, saved: &Saved) -> anyhow::Result<Cluster> {
    let spec = json!({"replicas": 2, "databases": [database("d1")], "restore": {"backupName": "mistyped", "s3": s3}});
    let cluster = Cluster::apply(sandbox, spec).await?;
    cluster.until_condition("Ready", "False", "TIM-K146").await?;
    ensure!(sandbox.api::<Secret>().get_opt("chat-storage").await?.is_none());
    ensure!(cluster.pods().await?.is_empty());

    let key = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "chat-storage"}, "data": saved.key.data});
    sandbox.apply(&key.to_string()).await?;
    let failed = cluster.until_condition("Degraded", "True", "TIM-S15").await?;
    ensure!(failed.message.contains("mistyped"), "{failed:?}");
    let status = cluster.get().await?.status.context("no status")?;
    ensure!(
        status.ready_replicas == 0 && status.restored_from.is_none(),
        "{status:?}"
    );

    let begin = Instant::now();
    cluster
        .patch(json!({"restore": {"backupName": saved.backup_name}}))
        .await?;
    cluster.until_condition("Restored", "True", "").await?;
    let is_plain = |pod: &Pod| pod.spec.iter().all(|spec| spec.init_containers.is_none());
    cluster
        .until_pods("pods without the restore", |pods| {
            pods.len() == 2 && pods.values().all(is_plain)
        })
        .await?;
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

/// Every account logs in. Its history is a prefix of the original, with all that was acknowledged before the backup.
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
    let compared: usize = restored.iter().map(|(_, history)| history.len()).sum();
    eprintln!(
        "figure: {} accounts and {} messages compared",
        restored.len(),
        compared / 2
    );
    Ok(())
}

async fn log_in(server: &Server) -> anyhow::Result<Vec<Client>> {
    let mut clients = Vec::new();
    for person in 0..2 * PAIRS {
        let credentials = Credentials::password(&format!("{ACCOUNT_CANARY}-{CHAT}-{person}"), PASSWORD, "");
        let mut options = Options::new(server.clone(), credentials);
        options.limits.login_timeout = tim_test_support::STALL_LIMIT;
        let (client, mut events) = Box::pin(Client::connect(options)).await?;
        tokio::spawn(async move { while events.next().await.is_some() {} });
        clients.push(client);
    }
    Ok(clients)
}

/// Returns each person's account ID and whole conversation with the partner, oldest first.
async fn histories(clients: &[Client]) -> anyhow::Result<Vec<(String, Vec<TimMessage>)>> {
    let mut accounts = Vec::new();
    for (person, client) in clients.iter().enumerate() {
        let mut messages = BTreeMap::<Option<i64>, TimMessage>::new();
        loop {
            let (known, oldest) = (messages.len(), messages.keys().next().copied().flatten());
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
