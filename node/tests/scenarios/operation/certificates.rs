//! Certificates from an external CA: clients that do not trust the cluster's CA connect with TLS, and a
//! renewal needs no restart.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::authority::Authority;
use crate::support::{TestCluster, Wait};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use std::path::PathBuf;
use std::process::Command as Process;
use std::sync::Arc;
use std::time::Duration;
use tim_client::wire::Encoding;
use tim_client::{Client, Credentials, Event, Events, Options, Server};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

const NAME: &str = "localhost";

/// One node that serves a certificate from an external CA.
struct Public {
    cluster: TestCluster,
    authority: Authority,
    folder: PathBuf,
}

impl Public {
    fn prepare() -> Self {
        let mut cluster = TestCluster::prepare(1, &["d0"]);
        let folder = cluster.directory.path().join("public");
        std::fs::create_dir(&folder).unwrap();
        cluster.certificate = Some(folder.clone());
        cluster.client_tls = true;
        Self {
            cluster,
            authority: Authority::new(),
            folder,
        }
    }

    fn issue(&self, expired: bool) {
        self.authority.write_server(&self.folder, NAME, expired);
    }

    /// Returns the certificate that a client trusting only that CA sees, or `None` if the connection fails.
    async fn shown(&self, port: u16) -> Option<Vec<u8>> {
        let mut roots = rustls::RootCertStore::empty();
        let root = CertificateDer::from_pem_slice(self.authority.pem().as_bytes()).unwrap();
        roots.add(root).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let stream = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
        let name = ServerName::try_from(NAME).unwrap();
        let stream = TlsConnector::from(Arc::new(config))
            .connect(name, stream)
            .await
            .ok()?;
        Some(stream.get_ref().1.peer_certificates()?.first()?.to_vec())
    }

    /// Waits until the port serves a certificate other than `other_than`, and returns it.
    async fn until_shown(&self, port: u16, other_than: &[u8]) -> Vec<u8> {
        let mut wait = Wait::start();
        loop {
            match self.shown(port).await {
                Some(shown) if shown != other_than => return shown,
                _ => assert!(wait.continues(), "no other certificate is shown"),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    async fn log_in(&self, name: &str) -> (Client, Events) {
        let address = format!("wss://{NAME}:{}", self.cluster.port(0));
        let server = Server::at([address.parse().unwrap()]);
        let server = server.trusting(self.authority.pem().as_bytes()).unwrap();
        let credentials = Credentials::password(name, "secret", "");
        tim_client::register(&server, &credentials, Encoding::Thrift)
            .await
            .unwrap();
        let options = Options {
            reconnect: None,
            ..Options::new(server, credentials)
        };
        Client::connect(options).await.unwrap()
    }
}

/// Asserts that a client's first connection still works. A broken one would end the client.
async fn answers((client, events): &mut (Client, Events)) {
    client.request_offline().await.unwrap();
    loop {
        match events.next().await {
            Some(Event::OfflineEnd) => return,
            Some(Event::Closed(reason)) => panic!("{reason}"),
            Some(_) => {}
            None => panic!("the client has ended"),
        }
    }
}

#[tim_macros::scenario]
async fn external_certificate_is_served_and_renewed_without_disconnects() {
    let mut it = Public::prepare();
    it.issue(false);
    it.cluster.run(0).await;
    let port = it.cluster.port(0);
    let mut alice = it.log_in("alice").await;
    let first = it.shown(port).await.unwrap();
    let metrics = it
        .cluster
        .until(0, "/metrics", "the expiry time is exported", |_, text| {
            text.contains("tim_certificate_not_after") && text.contains("tim_certificate_purpose=\"client\"")
        })
        .await;
    assert!(metrics.contains("tim_certificate_purpose=\"peer\""), "{metrics}");

    // An unusable key file is reported, and the node keeps serving the previous certificate.
    let key = it.folder.join("tls.key");
    std::fs::write(&key, "half a key").unwrap();
    let told = |code: &'static str| move |status: u16, text: &str| status == 200 && text.contains(code);
    let causes = it
        .cluster
        .until(0, "/readyz", "the invalid key is reported", told("TIM-N131"))
        .await;
    assert!(
        causes.contains("public/tls.key contains no unencrypted PEM private key"),
        "{causes}"
    );
    it.issue(true);
    let causes = it
        .cluster
        .until(0, "/readyz", "the expiry is reported", told("TIM-N132"))
        .await;
    assert!(causes.contains("expired on Sat, 01 Feb 2020"), "{causes}");
    assert_eq!(it.shown(port).await.as_ref(), Some(&first));

    it.issue(false);
    it.until_shown(port, &first).await;
    it.cluster
        .until(0, "/readyz", "healed", |_, text| !text.contains("TIM-N13"))
        .await;
    answers(&mut alice).await;
    it.log_in("bob").await;
}

#[tim_macros::scenario]
async fn missing_certificate_blocks_clients_and_is_reported() {
    let mut it = Public::prepare();
    it.cluster.spawn(0);
    let waits = |code: u16, text: &str| code == 503 && text.contains("TIM-N131");
    let causes = it.cluster.until(0, "/readyz", "waits for the file", waits).await;
    assert!(
        causes.contains("listeners.client: ") && causes.contains("public/tls.crt: No such file"),
        "{causes}"
    );
    it.issue(false);
    it.cluster.ready(0).await;
    it.log_in("alice").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn drain_command_works_with_an_external_admin_certificate() {
    let mut it = Public::prepare();
    it.cluster.admin_tls = true;
    it.issue(false);
    it.cluster.spawn(0);
    let ports = (it.cluster.port(0), it.cluster.nodes[0].admin_port);
    it.until_shown(ports.0, &[]).await;
    it.until_shown(ports.1, &[]).await;
    let drain = Process::new(env!("CARGO_BIN_EXE_tim-node"))
        .args(["drain", "--wait", "--timeout", "20", "--config"])
        .arg(it.cluster.nodes[0].directory.join("node.toml"))
        .output()
        .unwrap();
    assert!(
        drain.status.success(),
        "{}",
        String::from_utf8_lossy(&drain.stderr)
    );
}
