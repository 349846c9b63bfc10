//! The admin port and the server API over TLS.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::thrift_client::{ThriftClient, Value, only};
use crate::support::{CLUSTER, TestCluster, eventually, http};
use std::process::Command as Process;
use std::sync::Arc;
use tim_cluster::tls::{Material, PeerIdentity, Trust};
use tim_core::id::NodeName;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// Returns a client configuration that trusts the cluster's CA and expects the first node's name.
fn client_config(cluster: &TestCluster) -> Arc<rustls::ClientConfig> {
    let identity = PeerIdentity::Node {
        cluster_id: CLUSTER.to_owned(),
        name: NodeName::new(&cluster.nodes[0].name).unwrap(),
    };
    let folder = cluster.directory.path().join("tls");
    let material = Material::load(&folder, &cluster.nodes[0].name, &identity).unwrap();
    let mut config = Trust::new(material).unwrap().client_config(identity).unwrap();
    config.alpn_protocols.clear();
    Arc::new(config)
}

/// Returns the response and the server's certificate, or `None` if the request fails.
async fn get(cluster: &TestCluster, path: &str) -> Option<(http::Answer, Vec<u8>)> {
    let tls = TlsConnector::from(client_config(cluster));
    let port = cluster.nodes[0].admin_port;
    let stream = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
    let address = std::net::IpAddr::from([127, 0, 0, 1]).into();
    let stream = tls.connect(address, stream).await.ok()?;
    let certificate = stream.get_ref().1.peer_certificates()?.first()?.to_vec();
    Some((
        http::send_on(stream, ("GET", path), &[], &[]).await.ok()?,
        certificate,
    ))
}

async fn until<T>(mut wanted: impl AsyncFnMut() -> Option<T>) -> T {
    let mut found = None;
    eventually("the expected response", async || {
        found = wanted().await;
        found.is_some()
    })
    .await;
    found.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn admin_port_serves_tls_and_the_drain_command_reaches_it() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.admin_tls = true;
    cluster.spawn(0);
    let ready = async |path: &str| {
        let answered = get(&cluster, path).await;
        answered.filter(|(answer, _)| answer.code == 200)
    };
    let (_, certificate) = until(async || ready("/readyz").await).await;
    let (metrics, _) = ready("/metrics").await.unwrap();
    let metrics = String::from_utf8(metrics.body).unwrap();
    assert!(metrics.contains("tim_"), "{metrics}");

    // Plain HTTP gets status 400 and no data.
    let mut plain = TcpStream::connect(("127.0.0.1", cluster.nodes[0].admin_port))
        .await
        .unwrap();
    plain
        .write_all(b"GET /status HTTP/1.1\r\nHost: x\r\n\r\n")
        .await
        .unwrap();
    let mut told = String::new();
    plain.read_to_string(&mut told).await.unwrap();
    assert!(
        told.starts_with("HTTP/1.1 400") && !told.contains("clusterId"),
        "{told}"
    );

    // A renewed certificate is used without a restart.
    let folder = cluster.directory.path().join("tls");
    cluster
        .authority
        .write_node(&folder, CLUSTER, &cluster.nodes[0].name);
    until(async || {
        ready("/readyz")
            .await
            .filter(|(_, present)| *present != certificate)
    })
    .await;

    let config = cluster.nodes[0].directory.join("node.toml");
    let drain = Process::new(env!("CARGO_BIN_EXE_tim-node"))
        .args(["drain", "--wait", "--timeout", "20", "--config"])
        .arg(&config)
        .output()
        .unwrap();
    let told = String::from_utf8_lossy(&drain.stderr);
    assert!(drain.status.success(), "{told}");
    let (status, _) = get(&cluster, "/readyz").await.unwrap();
    assert_eq!(status.code, 503, "it has left: {status:?}");
}

#[tim_macros::scenario]
async fn the_server_api_speaks_tls_with_the_thrift_crate() {
    let it = Administered::start_with_server_api(1, "", "enabled = true\ntls = true").await;
    let port = it.cluster.nodes[0].server_api_port;
    let config = client_config(&it.cluster);
    let mut client = ThriftClient::connect_tls(port, Arc::clone(&config)).known();
    let bean = vec![(1, "anna".into()), (2, "secret".into()), (3, "tlnet.top".into())];
    let made = client.done("Register", only(bean));
    let account = made.text(5).unwrap().to_owned();
    // This needs several TLS records in each direction.
    let long = "x".repeat(40_000);
    let bean = vec![
        (1, account.as_str().into()),
        (2, "secret".into()),
        (3, long.as_str().into()),
    ];
    assert!(client.call("Register", only(bean)).is_ok());
    client.done("Ping", Value::Struct(Vec::new()));

    // A client without TLS and one that does not trust the CA both fail.
    let mut plain = ThriftClient::connect(port);
    assert!(plain.try_call("Ping", &Value::Struct(Vec::new())).is_err());
    let nobody = rustls::ClientConfig::builder()
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth();
    let mut distrustful = ThriftClient::connect_tls(port, Arc::new(nobody));
    assert!(distrustful.try_call("Ping", &Value::Struct(Vec::new())).is_err());
    // Other clients are unaffected.
    ThriftClient::connect_tls(port, config).known();
    client.done("Ping", Value::Struct(Vec::new()));
}
