//! Follows `docs/how-to/restore-drill.md` and `restore.md` with two encrypted clients that stay open.

use std::time::Instant;

use anyhow::{Context as _, bail, ensure};
use k8s_openapi::api::core::v1::Service;
use serde_json::{Value, json};
use tim_client::encryption::{Content, DeviceStore, Encryption, Protection, RecoveryKey};
use tim_client::messenger::{Chat, MessengerOptions};
use tim_client::wire::{Encoding, TimMessage};
use tim_client::{Credentials, Event, Events, Options, Server};
use tim_e2e::chat_checker::{ACCOUNT_CANARY, PASSWORD, TEXT_CANARY};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::progress::{NO_TIMEOUT, while_progressing};
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_test_support::STALL_LIMIT;

use super::guides::{follow, until_plain_pods};
use super::layout::psql;
use crate::cluster::certificates::issue;

const CLIENT_PORT: u16 = 5080;
const NODES: i32 = 2;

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
    until_plain_pods(cluster).await?;
    cluster.until_serving(NODES).await?;
    // It is degraded until it has taken over the attachment store.
    let status = sandbox.tim(&["status", "chat"]).await?.stdout;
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

/// Ends the report of the restore. The announcement of a switchover takes the operator's other way to a node.
async fn acknowledge(sandbox: &Sandbox) -> anyhow::Result<()> {
    follow(sandbox, "kubectl tim acknowledge chat").await?;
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
