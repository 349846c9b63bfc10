//! Reaches a mock API server through real proxies on loopback.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::Request;
use kube::config::Kubeconfig;
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use serde_json::json;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tim_kube::Connection;
use tim_test_support::free_port;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// Returns an acceptor for 127.0.0.1, and its certificate as a kubeconfig has it.
fn tls() -> (TlsAcceptor, String) {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let pair = rcgen::generate_simple_self_signed(vec!["127.0.0.1".to_owned()]).unwrap();
    let key = PrivateKeyDer::try_from(pair.signing_key.serialize_der()).unwrap();
    let config = ServerConfig::builder().with_no_client_auth();
    let config = config
        .with_single_cert(vec![pair.cert.der().clone()], key)
        .unwrap();
    (
        TlsAcceptor::from(Arc::new(config)),
        STANDARD.encode(pair.cert.pem()),
    )
}

/// Accepts TLS connections, and returns the port.
async fn serve<F>(acceptor: TlsAcceptor, handle: impl Fn(TlsStream<TcpStream>) -> F + Send + 'static) -> u16
where
    F: Future<Output = std::io::Result<()>> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let stream = acceptor.accept(socket).await.unwrap();
            tokio::spawn(handle(stream));
        }
    });
    port
}

/// Responds with the head of the request.
async fn echo(mut stream: TlsStream<TcpStream>) -> std::io::Result<()> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(char::from(stream.read_u8().await?));
    }
    let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{head}", head.len());
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown().await
}

async fn forward(mut stream: TlsStream<TcpStream>, port: u16) -> std::io::Result<()> {
    let mut target = TcpStream::connect(("127.0.0.1", port)).await?;
    tokio::io::copy_bidirectional(&mut stream, &mut target)
        .await
        .map(drop)
}

/// Starts a proxy, and waits until it listens.
async fn start(program: &str, arguments: &[&str], port: u16) -> Child {
    let child = Command::new(program).args(arguments).kill_on_drop(true).spawn();
    let mut child = child.expect("start a proxy, which e2e/install-prerequisites installs");
    while TcpStream::connect(("127.0.0.1", port)).await.is_err() {
        assert!(child.try_wait().unwrap().is_none(), "{program} has exited");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    child
}

/// Returns the response, or the error with its sources.
async fn get(port: u16, authority: &str, proxy: &str) -> Result<String, String> {
    let server = format!("https://127.0.0.1:{port}");
    let cluster = json!({"server": server, "certificate-authority-data": authority, "proxy-url": proxy});
    let file = json!({
        "current-context": "eu",
        "contexts": [{"name": "eu", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": cluster}],
        "users": [{"name": "u", "user": {"token": "secret"}}],
    });
    let file = Kubeconfig::from_yaml(&file.to_string()).unwrap();
    let mut connection = Connection::from_kubeconfig(file, None).await.unwrap();
    connection.config.connect_timeout = None;
    let client = connection.client().unwrap();
    let request = Request::get("/version").body(Vec::new()).unwrap();
    client.request_text(request).await.map_err(|error| {
        let first: &(dyn Error + 'static) = &error;
        let chain = std::iter::successors(Some(first), |&error| error.source());
        chain.map(|error| format!("{error} {error:?}\n")).collect()
    })
}

#[tokio::test]
#[ignore = "needs tinyproxy and microsocks: e2e/test-all.sh processes"]
async fn requests_pass_through_each_kind_of_proxy_and_errors_omit_its_password() {
    let (acceptor, authority) = tls();
    let server = serve(acceptor.clone(), echo).await;
    let http = free_port().unwrap();
    let socks = free_port().unwrap();
    let https = serve(acceptor, move |stream| forward(stream, http)).await;

    let file = tempfile::NamedTempFile::new().unwrap();
    let config = format!("Listen 127.0.0.1\nPort {http}\nLogLevel Critical\nBasicAuth user hunter2\n");
    std::fs::write(file.path(), config).unwrap();
    let _tinyproxy = start("tinyproxy", &["-d", "-c", file.path().to_str().unwrap()], http).await;
    let arguments = format!("-i 127.0.0.1 -p {socks} -u user -P hunter2");
    let _microsocks = start("microsocks", &Vec::from_iter(arguments.split(' ')), socks).await;

    for (scheme, port) in [("http", http), ("https", https), ("socks5", socks)] {
        let url = |password: &str| format!("{scheme}://user:{password}@127.0.0.1:{port}");
        let head = get(server, &authority, &url("hunter%32")).await.unwrap();
        assert!(
            head.starts_with("GET /version ") && head.contains("Bearer secret"),
            "{head}"
        );
        assert!(!head.contains("Basic"), "{head}");

        let error = get(server, &authority, &url("hunter3")).await.unwrap_err();
        let named = format!("through the proxy {scheme}://127.0.0.1:{port}");
        assert!(error.contains(&named) && !error.contains("hunter"), "{error}");
    }
}
