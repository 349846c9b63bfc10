//! An externally issued listener certificate: clients trust it, its Secret may appear late, and a renewal
//! restarts nothing.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use super::life::uids;
use anyhow::Context as _;
use serde_json::json;
use tim_client::wire::Encoding;
use tim_client::{Credentials, Server};
use tim_e2e::chat_checker::{Chat, Plan};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::progress::{NO_TIMEOUT, while_progressing};
use tim_e2e::kubernetes::tim_cluster::Cluster;

/// Writes a new self-signed certificate for `address` to the Secret, and returns it for clients to trust.
pub(crate) async fn issue(sandbox: &Sandbox, address: IpAddr) -> anyhow::Result<String> {
    let issued = rcgen::generate_simple_self_signed([address.to_string()])?;
    let certificate = issued.cert.pem();
    let data = json!({"tls.crt": certificate, "tls.key": issued.signing_key.serialize_pem()});
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls", "metadata": {"name": "chat-tls"}, "stringData": data});
    sandbox.apply(&secret.to_string()).await?;
    Ok(certificate)
}

/// Polls until the TLS handshake succeeds. The kubelet's refresh of a mounted Secret cannot be watched.
async fn until_believed(server: &Server) -> anyhow::Result<()> {
    let begin = Instant::now();
    let credentials = Credentials::password("late", "my-secret", "");
    let mut last_error = None;
    let polling = async {
        while let Err(error) = tim_client::register(server, &credentials, Encoding::Thrift).await {
            last_error = Some(error);
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    };
    let outcome = while_progressing(polling).await;
    outcome.with_context(|| format!("the new certificate is not served: {last_error:?}"))?;
    eprintln!(
        "figure: a renewed certificate is shown after {:.1} s",
        begin.elapsed().as_secs_f32()
    );
    Ok(())
}

/// The storage key also reaches running nodes through a mounted Secret.
async fn rotate_storage_key(sandbox: &Sandbox) -> anyhow::Result<()> {
    let template = r#"go-template={{index .data "storage.key" | base64decode}}"#;
    let read = ["get", "secret", "chat-storage", "--output", template];
    let before = sandbox.kubectl(&read).await?;
    let rotated = sandbox
        .tim(&["rotate", "storage-key", "--yes", "--wait", NO_TIMEOUT])
        .await?;
    anyhow::ensure!(rotated.stdout.contains("with storage key 2"), "{rotated:?}");
    let after = sandbox.kubectl(&read).await?;
    anyhow::ensure!(
        after.starts_with(before.trim()) && after.split_whitespace().count() == 2,
        "the Secret must keep its first key and gain one"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_late_and_renewed_listener_certificate_is_served() -> anyhow::Result<()> {
    Sandbox::run("certificate", async |sandbox| {
        let listener =
            json!({"name": "client", "port": 443, "tls": true, "certificateSecretRef": {"name": "chat-tls"}});
        let object = json!({"apiVersion": tim_crds::API_VERSION, "kind": "TimCluster", "metadata": {"name": "chat"}, "spec": {"listeners": [listener]}});
        sandbox.apply(&object.to_string()).await?;
        let cluster = Cluster::of(sandbox, "chat");
        let missing = cluster
            .until_condition("CertificatesValid", "False", "TIM-N131")
            .await?;
        anyhow::ensure!(missing.message.contains("Secret chat-tls"), "{missing:?}");
        super::databases::spoken_everywhere(&cluster, "TIM-N131").await?;
        anyhow::ensure!(
            cluster.pods().await?.is_empty(),
            "no node starts without its certificate"
        );

        let plain = cluster.announced_service().await?;
        let address = plain.addresses.first().context("no address")?;
        let secured = || -> anyhow::Result<Server> {
            Ok(Server::at([
                format!("wss://{}:{}", address.host(), address.port()).parse()?
            ]))
        };
        let first = issue(sandbox, address.host().parse()?).await?;
        cluster.until_serving(1).await?;
        cluster.until_condition("CertificatesValid", "True", "").await?;
        let server = secured()?.trusting(first.as_bytes())?;
        let plan = Plan {
            pairs: 1,
            ..Plan::named("certificate")
        };
        let mut chat = Chat::start(&plan, |_| server.clone()).await?;
        chat.until_all_chat(3).await?;
        let lives = uids(&cluster).await?;

        let second = issue(sandbox, address.host().parse()?).await?;
        until_believed(&secured()?.trusting(second.as_bytes())?).await?;
        rotate_storage_key(sandbox).await?;
        // These clients trust only the first certificate, so they could not have reconnected.
        chat.until_all_chat(3).await?;
        anyhow::ensure!(uids(&cluster).await? == lives, "a node was restarted");
        let tally = chat.end().await?;
        anyhow::ensure!(tally.refused.is_empty() && tally.unknown.is_empty(), "{tally:?}");
        eprintln!("certificate renewed: {tally:?}");
        Ok(())
    })
    .await
}
