//! The address guard, TLS and timeouts on real connections.
//!
//! The injected resolver returns only the test's own listeners, with their ports, so even a broken guard
//! could reach nothing else.

use super::Fixture;
use crate::Outcome;
use crate::guard::{Resolver, is_global};
use crate::http::Transport;
use crate::outcome::Failure;
use crate::web::Web;
use parking_lot::Mutex;
use rustls_pki_types::PrivateKeyDer;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tim_http::Proxies;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

/// A listener that must receive no connection.
struct Untouched(std::net::TcpListener);

impl Untouched {
    fn bind(address: impl std::net::ToSocketAddrs) -> Self {
        let listener = std::net::TcpListener::bind(address).unwrap();
        listener.set_nonblocking(true).unwrap();
        Self(listener)
    }

    /// Listens on a loopback address other than 127.0.0.1. macOS has only `::1`, which some containers lack.
    fn on_another_address() -> Self {
        let candidates: [SocketAddr; 2] = ["[::1]:0", "127.0.0.2:0"].map(|text| text.parse().unwrap());
        Self::bind(candidates.as_slice())
    }

    fn address(&self) -> SocketAddr {
        self.0.local_addr().unwrap()
    }

    fn assert_no_connection(&self) {
        assert_eq!(
            self.0.accept().unwrap_err().kind(),
            std::io::ErrorKind::WouldBlock
        );
    }
}

/// Returns a client for `push.test` whose DNS lookups consume `answers` in order.
fn web(fixture: &Fixture, answers: Vec<Vec<SocketAddr>>, permits: Option<fn(IpAddr) -> bool>) -> Web {
    web_behind(Proxies::default(), fixture, answers, permits)
}

fn web_behind(
    proxies: Proxies,
    fixture: &Fixture,
    answers: Vec<Vec<SocketAddr>>,
    permits: Option<fn(IpAddr) -> bool>,
) -> Web {
    let answers = Mutex::new(answers.into_iter());
    let resolver = Resolver {
        lookup: Arc::new(move |_| {
            let answer = answers
                .lock()
                .next()
                .ok_or_else(|| std::io::Error::other("no such host"));
            Box::pin(std::future::ready(answer))
        }),
        permits: permits.unwrap_or(is_global),
    };
    let config = tim_config::WebPush {
        hosts: vec!["push.test".to_owned()],
        ..fixture.config.web.clone()
    };
    Web::new(
        &config,
        &Transport::new(&fixture.config, proxies).unwrap(),
        resolver,
    )
    .unwrap()
}

/// Starts an HTTPS server that accepts one request per connection.
async fn https_server(fixture: &Fixture) -> SocketAddr {
    let key = PrivateKeyDer::Pkcs8(fixture.certificate.signing_key.serialize_der().into());
    let tls = rustls::ServerConfig::builder().with_no_client_auth();
    let tls = tls.with_single_cert(vec![fixture.certificate.cert.der().clone()], key);
    let acceptor = TlsAcceptor::from(Arc::new(tls.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(mut stream) = acceptor.accept(stream).await else {
                continue;
            };
            let mut lines = BufReader::new(&mut stream).lines();
            while lines
                .next_line()
                .await
                .unwrap()
                .is_some_and(|line| !line.is_empty())
            {}
            let response = b"HTTP/1.1 201 Created\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
            stream.write_all(response).await.unwrap();
            let _ = stream.shutdown().await;
        }
    });
    address
}

fn non_global() -> Result<(), Failure> {
    let cause = "the URL's host resolves to a non-global IP address";
    Err(Failure::Permanent(cause.to_owned()))
}

#[tokio::test]
async fn forbidden_endpoints_cause_no_connection() {
    let fixture = Fixture::start().await;
    let internal = Untouched::bind("127.0.0.1:0");
    let address = internal.address();
    let web = web(&fixture, vec![vec![address]], None);
    for endpoint in [
        format!("http://{address}/a"),
        format!("https://{address}/a"),
        format!("https://push.test@{address}/a"),
        format!("https://push.test:{}/a", address.port()),
    ] {
        assert!(
            matches!(web.send(&endpoint, None, 0).await, Err(Failure::Permanent(_))),
            "{endpoint}"
        );
    }
    assert_eq!(web.send("https://push.test/a", None, 0).await, non_global());
    internal.assert_no_connection();
}

#[tokio::test]
async fn each_connection_checks_its_own_dns_answer_and_certificate() {
    let fixture = Fixture::start().await;
    let public = https_server(&fixture).await;
    let internal = Untouched::on_another_address();
    let answers = vec![
        vec![public],
        vec![internal.address()],
        vec![public, internal.address()],
        vec![public],
    ];
    let web = web(&fixture, answers, Some(|address| address == Ipv4Addr::LOCALHOST));

    assert_eq!(web.send("https://push.test/a", None, 0).await, Ok(()));
    assert_eq!(web.send("https://push.test/a", None, 0).await, non_global());
    assert_eq!(web.send("https://push.test/a", None, 0).await, non_global());
    internal.assert_no_connection();

    for expected in ["certificate", "no such host"] {
        let outcome = web
            .send("https://other.push.test/a", None, 0)
            .await
            .unwrap_err()
            .outcome(0);
        assert!(
            matches!(&outcome, Outcome::Retry { cause, .. } if cause.contains(expected)),
            "{outcome:?}"
        );
    }
}

/// Starts a proxy that connects every tunnel to `server`. Returns its address and the heads of its requests.
async fn proxy(server: SocketAddr) -> (SocketAddr, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let requests = Arc::new(Mutex::new(Vec::new()));
    let heads = Arc::clone(&requests);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut client = BufReader::new(stream);
            let mut head = String::new();
            while client.read_line(&mut head).await.unwrap() > 2 {}
            heads.lock().push(head);
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            let mut server = TcpStream::connect(server).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    });
    (address, requests)
}

#[tokio::test]
async fn guard_and_certificate_check_apply_behind_a_proxy() {
    let fixture = Fixture::start().await;
    let public = https_server(&fixture).await;
    let (address, requests) = proxy(public).await;
    let internal = Untouched::on_another_address();
    let proxies = Proxies::from_variables(&|name| match name {
        "HTTPS_PROXY" => Some(format!("http://user:p%40ss@{address}")),
        "NO_PROXY" => Some("direct.push.test".to_owned()),
        _ => None,
    });
    let answers = vec![
        vec![internal.address()],
        vec![public, internal.address()],
        vec![public],
    ];
    let web = web_behind(
        proxies,
        &fixture,
        answers,
        Some(|address| address == Ipv4Addr::LOCALHOST),
    );

    assert_eq!(
        web.send("https://direct.push.test/a", None, 0).await,
        non_global()
    );
    // The second attempt uses the cached lookup.
    for now in [0, 59] {
        assert_eq!(web.send("https://push.test/a", None, now).await, non_global());
    }
    let unlisted = web.send("https://other.test/a", None, 0).await;
    assert!(matches!(unlisted, Err(Failure::Permanent(_))), "{unlisted:?}");
    assert!(requests.lock().is_empty());
    internal.assert_no_connection();

    // At 120, the node cannot resolve the name, and leaves that to the proxy.
    for now in [60, 120] {
        assert_eq!(web.send("https://push.test/a", None, now).await, Ok(()));
    }
    let heads = requests.lock().clone();
    assert_eq!(heads.len(), 2);
    assert!(
        heads[0].starts_with("CONNECT push.test:443 ") && heads[0].contains("Basic dXNlcjpwQHNz"),
        "{heads:?}"
    );

    let outcome = web
        .send("https://other.push.test/a", None, 0)
        .await
        .unwrap_err()
        .outcome(0);
    assert!(
        matches!(&outcome, Outcome::Retry { cause, .. } if cause.contains("certificate")),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn unresponsive_provider_times_out() {
    let mut fixture = Fixture::start().await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    fixture.config.apns.url = format!("http://{}", silent.local_addr().unwrap());
    fixture.config.timeout_millis = 100;
    let outcome = fixture.providers().send("apns", "a1", 0, 0).await;
    assert!(matches!(outcome, Outcome::Retry { .. }), "{outcome:?}");
}
