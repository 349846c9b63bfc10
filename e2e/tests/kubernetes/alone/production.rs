//! The production guide's manifest and commands: chat over TLS, a file, the loss of the namespace, and a
//! restore. The test plays CloudNativePG, cert-manager and the load balancer.

use std::path::Path;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tim_client::messenger;
use tim_client::wire::Encoding;
use tim_client::{Client, Credentials, Options, Server};
use tim_e2e::chat_checker::{ACCOUNT_CANARY, Chat, PASSWORD, Plan};
use tim_e2e::generate::repository_root;
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::progress::NO_TIMEOUT;
use tim_e2e::kubernetes::test_cluster::ISSUER;
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_test_support::Proxy;
use tim_test_support::database::Seaweed;

use super::guides::{HOST, accept_loss, follow, tim};

const GUIDE: &str = include_str!("../../../../docs/how-to/production.md");
const PREPARE: &str = "kubectl tim prepare chat.yaml --keys chat-keys --s3-access-key-id-file id --s3-secret-access-key-file secret";
const FILE: &[u8] = b"an attachment that outlives its namespace";
/// Messages that each user sends and receives between two steps.
const SOME: usize = 5;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_nine_lines_serve_over_tls_and_survive_their_namespace() -> anyhow::Result<()> {
    let seaweed = Seaweed::start()?;
    let proxy = Proxy::listen((HOST, 0), seaweed.port())?;
    let directory = tempfile::tempdir()?;
    let laptop = directory.path();
    std::fs::write(laptop.join("id"), Seaweed::KEY_ID)?;
    std::fs::write(laptop.join("secret"), Seaweed::SECRET_KEY)?;
    let block = GUIDE
        .split("```yaml\n")
        .nth(1)
        .and_then(|rest| rest.split("```").next());
    let mut manifest: Value = serde_yaml::from_str(block.context("the guide has no manifest")?)?;
    // The only change is the place of the bucket.
    manifest["spec"]["objectStorage"]["bucket"] = Seaweed::BUCKET.into();
    manifest["spec"]["objectStorage"]["endpoint"] = format!("http://{HOST}:{}", proxy.port()).into();

    let mut saved = None;
    Sandbox::run("production", async |sandbox| {
        let number = Box::pin(serve(sandbox, laptop, &manifest)).await?;
        saved = Some((sandbox.namespace.clone(), number));
        Ok(())
    })
    .await?;
    let (namespace, number) = saved.context("no backup")?;
    manifest["spec"]["restore"] = json!({"from": format!("{namespace}.chat")});
    Sandbox::run("production-restored", async |sandbox| {
        Box::pin(restore(sandbox, laptop, &manifest, number)).await
    })
    .await
}

/// Returns the number of the attachment's message, which the backup has.
async fn serve(sandbox: &Sandbox, laptop: &Path, manifest: &Value) -> anyhow::Result<i64> {
    let (cluster, server) = Box::pin(set_up(sandbox, laptop, manifest)).await?;
    follow(
        sandbox,
        "kubectl wait timcluster/chat --for=condition=Ready --timeout=15m",
    )
    .await?;
    cluster.until_condition("HostReady", "False", "TIM-K202").await?;
    let address = json!({"status": {"loadBalancer": {"ingress": [{"hostname": "balancer.example"}]}}});
    let address = format!("--patch={address}");
    sandbox
        .kubectl(&[
            "patch",
            "service/chat",
            "--subresource=status",
            "--type=merge",
            &address,
        ])
        .await?;
    let ready = cluster.until_condition("HostReady", "True", "").await?;
    ensure!(ready.message.contains("balancer.example"), "{ready:?}");
    let status = cluster.get().await?.status.context("no status")?;
    ensure!(
        status.url.as_deref() == Some("https://chat.example.com"),
        "{status:?}"
    );
    let expanded = follow(sandbox, "kubectl tim expand chat").await?;
    for part in ["LoadBalancer", "postgresql.cnpg.io/v1", "keepDays"] {
        ensure!(expanded.contains(part), "no {part} in {expanded}");
    }

    cluster.service().await?;
    let mut chat = Chat::start(&Plan::named("production"), |_| server.clone()).await?;
    chat.until_all_chat(SOME).await?;
    tim_client::register(&server, &author(), Encoding::Thrift).await?;
    let client = connect(&server).await?;
    let own = messenger::Chat::Peer(client.node().to_owned());
    let file = client
        .upload(&own, "file", "text/plain", FILE.len() as u64, FILE)
        .await?;
    let sent = client.send_attachment(&own, &file, "").await?;
    follow(sandbox, "kubectl tim backup chat").await?;
    // It would be false without the recovery key.
    cluster.until_condition("BackupHealthy", "True", "").await?;
    chat.until_all_chat(SOME).await?;
    let tally = chat.end().await?;
    ensure!(tally.refused.is_empty() && tally.unknown.is_empty(), "{tally:?}");
    sent.mid.context("no number")
}

async fn restore(sandbox: &Sandbox, laptop: &Path, manifest: &Value, number: i64) -> anyhow::Result<()> {
    let key_file = laptop.join("chat-keys/storage.key");
    let key = std::fs::read(&key_file)?;
    let (cluster, server) = Box::pin(set_up(sandbox, laptop, manifest)).await?;
    ensure!(std::fs::read(&key_file)? == key, "the saved key has changed");
    follow(
        sandbox,
        "kubectl wait timcluster/chat --for=condition=Restored --timeout=1h",
    )
    .await?;
    accept_loss(sandbox).await?;
    follow(sandbox, "kubectl tim takeover chat").await?;
    follow(
        sandbox,
        "kubectl tim status chat --wait-for healthy --timeout 10m",
    )
    .await?;

    cluster.service().await?;
    let client = connect(&server).await?;
    let own = messenger::Chat::Peer(client.node().to_owned());
    let mut content = Vec::new();
    client.download(&own, number, .., &mut content).await?;
    ensure!(content == FILE, "the attachment differs");
    // An upload needs a store that this cluster owns.
    client
        .upload(&own, "later", "text/plain", FILE.len() as u64, FILE)
        .await?;

    // Otherwise cert-manager would keep renewing it.
    cluster.patch(json!({"host": null})).await?;
    let certificate = "certificates.cert-manager.io/chat-host-tls";
    sandbox
        .kubectl(&["wait", "--for=delete", certificate, NO_TIMEOUT])
        .await?;
    Ok(())
}

/// Follows the guide up to its wait, and answers as the other controllers would.
async fn set_up(sandbox: &Sandbox, laptop: &Path, manifest: &Value) -> anyhow::Result<(Cluster, Server)> {
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    sandbox.define("postgresql.cnpg.io", "Cluster", &schema).await?;
    sandbox.define("cert-manager.io", "Certificate", &schema).await?;
    std::fs::write(laptop.join("chat.yaml"), manifest.to_string())?;
    ensure!(
        GUIDE.lines().any(|line| line == PREPARE),
        "the guide lacks `{PREPARE}`"
    );
    let mut words = Vec::new();
    for word in PREPARE.split(' ').skip(2) {
        let is_file = word != "prepare" && !word.starts_with("--");
        words.push(if is_file {
            laptop.join(word).display().to_string()
        } else {
            word.to_owned()
        });
    }
    tim(sandbox, &Vec::from_iter(words.iter().map(String::as_str))).await?;
    sandbox.apply(&manifest.to_string()).await?;

    provide_database(sandbox).await?;
    let cluster = Cluster::of(sandbox, "chat");
    let server = issue_certificate(sandbox, &cluster).await?;
    Ok((cluster, server))
}

async fn create_secret(sandbox: &Sandbox, name: &str, data: Value) -> anyhow::Result<()> {
    let secret =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data});
    sandbox.apply(&secret.to_string()).await
}

/// Creates a Secret with a self-signed certificate, and returns the certificate.
async fn create_tls_secret(sandbox: &Sandbox, name: &str, hosts: &[&str]) -> anyhow::Result<String> {
    let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
    let issued = rcgen::generate_simple_self_signed(hosts)?;
    let certificate = issued.cert.pem();
    let data = json!({"tls.crt": certificate, "tls.key": issued.signing_key.serialize_pem()});
    create_secret(sandbox, name, data).await?;
    Ok(certificate)
}

/// Runs a PostgreSQL with TLS for the first database, because the class makes the nodes verify it.
async fn provide_database(sandbox: &Sandbox) -> anyhow::Result<()> {
    let object = "clusters.postgresql.cnpg.io/chat-db-1";
    sandbox
        .kubectl(&["wait", "--for=create", object, NO_TIMEOUT])
        .await?;
    let certificate = create_tls_secret(sandbox, "postgresql-tls", &["postgresql"]).await?;
    let mut server = std::fs::read_to_string(repository_root().join("examples/postgresql.yaml"))?;
    for (place, added) in [
        (
            "args: [",
            "-c, ssl=on, -c, ssl_cert_file=/tls/tls.crt, -c, ssl_key_file=/tls/tls.key, ",
        ),
        ("volumeMounts:\n", "            - {name: tls, mountPath: /tls}\n"),
        (
            "volumes:\n",
            "        - {name: tls, secret: {secretName: postgresql-tls, defaultMode: 288}}\n",
        ),
    ] {
        ensure!(server.contains(place), "the example lacks {place}");
        server = server.replace(place, &format!("{place}{added}"));
    }
    sandbox.apply(&server).await?;
    sandbox
        .kubectl(&["rollout", "status", "statefulset/postgresql", NO_TIMEOUT])
        .await?;
    create_secret(sandbox, "chat-db-1-ca", json!({"ca.crt": certificate})).await?;
    let dsn = json!({"uri": "postgresql://tim:timcluster@postgresql:5432/d0"});
    create_secret(sandbox, "chat-db-1-app", dsn).await?;
    let ready = json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}});
    sandbox
        .kubectl(&["patch", object, "--type=merge", &format!("--patch={ready}")])
        .await
        .map(drop)
}

/// Signs the Certificate, also for the Service's address, and returns a server that trusts only the result.
async fn issue_certificate(sandbox: &Sandbox, cluster: &Cluster) -> anyhow::Result<Server> {
    let object = "certificates.cert-manager.io/chat-host-tls";
    for created in [object, "service/chat"] {
        sandbox
            .kubectl(&["wait", "--for=create", created, NO_TIMEOUT])
            .await?;
    }
    cluster.until_condition("HostReady", "False", "TIM-K201").await?;
    let request: Value = serde_json::from_str(&sandbox.kubectl(&["get", object, "--output=json"]).await?)?;
    let spec = &request["spec"];
    ensure!(spec["issuerRef"]["name"] == ISSUER, "{spec}");
    let plain = cluster.announced_service().await?;
    let address = plain.addresses.first().context("no address")?;
    let hosts = [spec["dnsNames"][0].as_str().context("no host")?, address.host()];
    let secret = spec["secretName"].as_str().context("no Secret")?;
    let certificate = create_tls_secret(sandbox, secret, &hosts).await?;
    let server = Server::at([format!("wss://{}:443", address.host()).parse()?]);
    Ok(Server {
        answer_timeout: tim_test_support::STALL_LIMIT,
        ..server.trusting(certificate.as_bytes())?
    })
}

fn author() -> Credentials {
    Credentials::password(&format!("{ACCOUNT_CANARY}-author"), PASSWORD, "")
}

async fn connect(server: &Server) -> anyhow::Result<Client> {
    let mut options = Options::new(server.clone(), author());
    options.limits.login_timeout = tim_test_support::STALL_LIMIT;
    let (client, mut events) = Box::pin(Client::connect(options)).await?;
    tokio::spawn(async move { while events.next().await.is_some() {} });
    Ok(client)
}
