//! Follows `docs/how-to/restore-drill.md` and `restore.md` with two encrypted clients that stay open.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use k8s_openapi::api::core::v1::{Pod, Secret, Service};
use serde_json::{Value, json};
use tim_client::encryption::{Content, DeviceStore, Encryption, Protection, RecoveryKey};
use tim_client::messenger::{Chat, MessengerOptions};
use tim_client::wire::{Encoding, TimMessage};
use tim_client::{Credentials, Event, Events, Options, Server};
use tim_crds::TimCluster;
use tim_e2e::chat_checker::{ACCOUNT_CANARY, Chat as CheckedChat, PASSWORD, Plan, TEXT_CANARY};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::progress::{NO_TIMEOUT, while_progressing};
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_e2e::kubernetes::wait::until_there;
use tim_test_support::STALL_LIMIT;

use super::layout::psql;
use crate::cluster::certificates::issue;
use crate::cluster::managed::stored_messages;

const PAGES: &str = concat!(
    include_str!("../../../../docs/how-to/restore.md"),
    include_str!("../../../../docs/how-to/restore-drill.md")
);
const CLIENT_PORT: u16 = 5080;
const NODES: i32 = 2;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Runs a command that a page has on a line of its own, and returns its output.
async fn follow(sandbox: &Sandbox, command: &str) -> anyhow::Result<String> {
    ensure!(
        PAGES.lines().any(|line| line == command),
        "the pages lack `{command}`"
    );
    let words: Vec<&str> = command.split(' ').skip(1).collect();
    let ["tim", arguments @ ..] = words.as_slice() else {
        return sandbox.kubectl(&words).await;
    };
    let output = sandbox.tim(arguments).await?;
    ensure!(output.success, "{output:?}");
    Ok(output.stdout)
}

/// An open client, with the default policy for reconnecting.
struct Device {
    encryption: Encryption,
    events: Events,
}

impl Device {
    /// Registers the account if it is new, and creates or joins its identity.
    async fn open(server: &Server, account: &str, key: &RecoveryKey, name: &str) -> anyhow::Result<Self> {
        let credentials = Credentials::password(&format!("{ACCOUNT_CANARY}-drill-{account}"), PASSWORD, "");
        Box::pin(tim_client::ensure_account(server, &credentials, Encoding::Thrift)).await?;
        let mut options = Options::new(server.clone(), credentials);
        let limits = &mut options.limits;
        limits.login_timeout = STALL_LIMIT;
        limits.send_timeout = STALL_LIMIT;
        limits.request_timeout = STALL_LIMIT;
        let connecting = Encryption::connect(options, MessengerOptions::default(), DeviceStore::in_memory());
        let (encryption, events) = Box::pin(connecting).await?;
        Box::pin(encryption.device().await.create(key, name)).await?;
        encryption.client().request_offline().await?;
        Ok(Self { encryption, events })
    }

    fn id(&self) -> &str {
        self.encryption.client().node()
    }

    fn chat(&self) -> Chat {
        Chat::Peer(self.id().to_owned())
    }

    /// Skips events up to a wanted one. Fails at a message that cannot be decrypted.
    async fn until(&mut self, what: &str, is_wanted: impl Fn(&Event) -> bool) -> anyhow::Result<()> {
        let is_unreadable =
            |message: &TimMessage| matches!(Protection::of(message), Protection::Unreadable { .. });
        let waiting = async {
            while let Some(event) = self.events.next().await {
                let has_failed =
                    matches!(event, Event::Closed(_)) || event.messages().iter().any(is_unreadable);
                ensure!(!has_failed, "{event:?}");
                if is_wanted(&event) {
                    return anyhow::Ok(());
                }
            }
            bail!("the client has ended")
        };
        let outcome = while_progressing(waiting).await;
        outcome.with_context(|| format!("waited for {what}"))?
    }

    /// Sends a text once, waits until `other` has decrypted it, and returns its `mid`.
    async fn tell(&self, other: &mut Self, text: &str) -> anyhow::Result<i64> {
        let chat = other.chat();
        let text = format!("{TEXT_CANARY} {text}");
        let sent = Box::pin(self.encryption.send(&chat, Content::text(text.as_str()))).await;
        let sent = sent.with_context(|| format!("send {text}"))?.sent;
        let is_it = |message: &TimMessage| {
            Protection::of(message).is_decrypted() && message.data_string.as_ref() == Some(&text)
        };
        other
            .until(&text, |event| event.messages().iter().any(is_it))
            .await?;
        sent.mid.context("no number")
    }

    /// Returns the IDs of the account's other devices.
    async fn other_devices(&self) -> anyhow::Result<Vec<String>> {
        let mut device = self.encryption.device().await;
        let all = Box::pin(device.devices()).await?;
        Ok(all
            .into_iter()
            .filter(|one| !one.current)
            .map(|one| one.id)
            .collect())
    }
}

/// Runs the drill on a restored cluster with the database d1, and backs up to `s3`.
pub(super) async fn run(sandbox: &Sandbox, cluster: &Cluster, s3: &Value) -> anyhow::Result<()> {
    let server = Box::pin(publish(sandbox, cluster, s3)).await?;
    let alice_key = RecoveryKey::generate();
    let bob_key = RecoveryKey::generate();
    let mut alice = Box::pin(Device::open(&server, "alice", &alice_key, "laptop")).await?;
    let mut bob = Box::pin(Device::open(&server, "bob", &bob_key, "laptop")).await?;
    drop(Box::pin(Device::open(&server, "bob", &bob_key, "phone")).await?);
    for (one, other) in [(&alice, &bob), (&bob, &alice)] {
        one.encryption.client().add_friend(other.id(), "").await?;
    }
    for device in [&mut alice, &mut bob] {
        device.until("the friendship", Event::is_friendship).await?;
    }
    Box::pin(alice.encryption.enable(&bob.chat())).await?;
    let old = alice.tell(&mut bob, "before the backup").await?;
    bob.tell(&mut alice, "also before the backup").await?;
    let output = sandbox.tim(&["backup", "chat", NO_TIMEOUT]).await?;
    ensure!(output.success, "{output:?}");

    // The removal changes the key epoch, so both start a session whose grants the backup lacks.
    let phone = bob.other_devices().await?.pop().context("no phone")?;
    Box::pin(bob.encryption.device().await.remove_device(&bob_key, &phone)).await?;
    alice.tell(&mut bob, "lost").await?;
    bob.tell(&mut alice, "also lost").await?;

    Box::pin(replace(sandbox, cluster, s3)).await?;
    let ready = Instant::now();
    let question = alice.tell(&mut bob, "after the restore").await?;
    let first = ready.elapsed().as_secs_f32();
    let answer = bob.tell(&mut alice, "also after the restore").await?;
    eprintln!(
        "figure: open encrypted clients read the first message {first:.1} s after Ready, and its reply after {:.1} s",
        ready.elapsed().as_secs_f32()
    );
    ensure!(
        bob.other_devices().await?.is_empty(),
        "the removed device is back"
    );

    follow(
        sandbox,
        "kubectl wait timcluster/chat --for=condition=DataIntact=False --timeout=10m",
    )
    .await?;
    let is_plain = |pod: &Pod| pod.spec.iter().all(|spec| spec.init_containers.is_none());
    cluster
        .until_pods("pods without the restore", |pods| {
            pods.len() == 2 && pods.values().all(is_plain)
        })
        .await?;
    cluster.until_serving(NODES).await?;
    let status = follow(
        sandbox,
        "kubectl tim status chat --wait-for healthy --timeout 10m",
    )
    .await?;
    ensure!(
        status.contains("Rewind: ") && status.contains("d1 restored"),
        "{status}"
    );
    acknowledge(sandbox).await?;

    // A new device has no session in memory, so it reads only what the server has the grants for.
    let tablet = Box::pin(Device::open(&server, "bob", &bob_key, "tablet")).await?;
    for mid in [old, question, answer] {
        let item = Box::pin(tablet.encryption.fetch_message(&alice.chat(), mid)).await?;
        let message = item.with_context(|| format!("no message {mid}"))?.message;
        ensure!(Protection::of(&message).is_decrypted(), "{message:?}");
    }
    Ok(())
}

/// Restores the same backup twice into managed databases, and each time loses what was sent since.
pub(super) async fn repeat_with_managed_databases(
    sandbox: &Sandbox,
    cluster: &Cluster,
) -> anyhow::Result<()> {
    let mut spec = json!(cluster.get().await?.spec);
    for field in ["databases", "partitioning", "listeners"] {
        spec.as_object_mut().context("no spec")?.remove(field);
    }
    spec["managedDatabases"] = json!({"count": 1});
    let secrets = sandbox.api::<Secret>();
    let token = secrets.get("chat-administrator").await?.data;
    let plan = Plan {
        pairs: 1,
        ..Plan::named("after-backup")
    };
    for expected in ["db-1 Serving", "db-1 Replaced, db-2 Serving"] {
        follow(sandbox, "kubectl delete timcluster chat --cascade=foreground").await?;
        Cluster::apply(sandbox, spec.clone()).await?;
        follow(
            sandbox,
            "kubectl wait timcluster/chat --for=condition=Restored --timeout=1h",
        )
        .await?;
        accept_loss(sandbox, cluster).await?;
        let is_plain = |pod: &Pod| pod.spec.iter().all(|spec| spec.init_containers.is_none());
        cluster
            .until_pods("pods without the restore", |pods| {
                pods.len() == 2 && pods.values().all(is_plain)
            })
            .await?;
        let status = cluster.until_serving(NODES).await?.status.context("no status")?;
        let states = status
            .databases
            .iter()
            .map(|entry| format!("{} {:?}", entry.name, entry.state));
        ensure!(Vec::from_iter(states).join(", ") == expected, "{status:?}");

        let server = cluster.service().await?;
        let mut chat = CheckedChat::start(&plan, |_| server.clone()).await?;
        chat.until_all_chat(3).await?;
        let tally = chat.end().await?;
        let stored = stored_messages(&server, &plan).await?;
        ensure!(
            stored == tally.acknowledged,
            "{stored} messages are stored: {tally:?}"
        );
    }
    ensure!(
        secrets.get("chat-administrator").await?.data == token,
        "the admin token has changed"
    );
    follow(
        sandbox,
        "kubectl delete statefulset,service,secret,pvc --selector app.kubernetes.io/instance=chat,timcluster.io/database=db-1",
    )
    .await?;
    let is_gone = |object: &TimCluster| object.status.iter().all(|status| status.databases.len() == 1);
    until_there(&cluster.api, "chat", "db-1 has left the status", is_gone)
        .await
        .map(drop)
}

/// Gives the cluster an address and a certificate that outlive it, and a bucket for backups.
async fn publish(sandbox: &Sandbox, cluster: &Cluster, s3: &Value) -> anyhow::Result<Server> {
    follow(sandbox, "kubectl expose service chat --name chat-public").await?;
    let service = sandbox.api::<Service>().get("chat-public").await?;
    let address = service
        .spec
        .and_then(|spec| spec.cluster_ip)
        .context("no address")?;
    let certificate = issue(sandbox, address.parse()?).await?;
    let listener = json!({"name": "client", "port": CLIENT_PORT, "tls": true, "certificateSecretRef": {"name": "chat-tls"}});
    let spec = json!({
        "restore": null,
        "listeners": [listener],
        "backup": {"s3": s3},
        "config": {"inline": {"sessions": {"per_account_max": 10}}},
        "drain": {"timeoutSeconds": 10},
        "pod": {"terminationGracePeriodSeconds": 40},
    });
    cluster.patch(spec).await?;
    cluster.until_serving(NODES).await?;
    let server = Server {
        answer_timeout: STALL_LIMIT,
        ..Server::at([format!("wss://{address}:{CLIENT_PORT}").parse()?])
    };
    Ok(server.trusting(certificate.as_bytes())?)
}

/// Deletes the cluster, restores its only backup, and returns once it is ready.
async fn replace(sandbox: &Sandbox, cluster: &Cluster, s3: &Value) -> anyhow::Result<()> {
    let listed = follow(sandbox, "kubectl tim backup list chat").await?;
    let whole = listed.lines().find(|line| line.contains(" whole "));
    let name = whole.and_then(|line| line.split_whitespace().next());
    let name = name.with_context(|| format!("no whole backup in:\n{listed}"))?;
    let manifest = sandbox
        .kubectl(&["get", "timcluster", &cluster.name, "--output=json"])
        .await?;
    let mut spec = serde_json::from_str::<Value>(&manifest)?["spec"].take();

    follow(sandbox, "kubectl delete timcluster chat --cascade=foreground").await?;
    psql(sandbox, "CREATE DATABASE d1_restored").await?;
    let dsn = json!({"dsn": "postgres://tim:timcluster@postgresql:5432/d1_restored"});
    let secret =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "chat-d1"}, "stringData": dsn});
    sandbox.apply(&secret.to_string()).await?;

    spec["restore"] = json!({"backupName": name, "s3": s3});
    Cluster::apply(sandbox, spec).await?;
    follow(
        sandbox,
        "kubectl wait timcluster/chat --for=condition=Ready --timeout=1h",
    )
    .await?;
    Ok(())
}

/// Acknowledges a restore, which admits clients even if the withdrawal log was lost with the namespace.
pub(super) async fn accept_loss(sandbox: &Sandbox, cluster: &Cluster) -> anyhow::Result<()> {
    cluster.until_condition("DataIntact", "False", "").await?;
    // The command fails while the operator replaces the pods, and until the repair has counted the loss.
    let accepting = async {
        while !sandbox.tim(&["acknowledge", "chat", "--yes"]).await?.success {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        anyhow::Ok(())
    };
    while_progressing(accepting).await?
}

/// Ends the report of the restore. The announcement of a switchover takes the operator's other way to a node.
async fn acknowledge(sandbox: &Sandbox) -> anyhow::Result<()> {
    follow(sandbox, "kubectl tim acknowledge chat --yes").await?;
    follow(sandbox, "kubectl tim takeover chat").await?;
    follow(
        sandbox,
        "kubectl tim status chat --wait-for healthy --timeout 10m",
    )
    .await?;
    let intact = [
        "wait",
        "timcluster/chat",
        "--for=condition=DataIntact",
        "--timeout=2m",
    ];
    sandbox.kubectl(&intact).await?;
    let announced = sandbox.tim(&["switchover", "chat", "d1"]).await?;
    ensure!(announced.success, "{announced:?}");
    Ok(())
}
