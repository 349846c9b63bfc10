//! The address guard, TLS and timeouts on real connections.
//!
//! The injected resolver returns only the test's own listeners, with their ports, so even a broken guard could reach
//! nothing else.

use super::Fixture;
use crate::Outcome;
use crate::guard::Resolver;
use crate::http::Transport;
use crate::outcome::Failure;
use crate::web::Web;
use hyper_util::client::legacy::connect::dns::Name;
use parking_lot::Mutex;
use rustls_pki_types::PrivateKeyDer;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

/// A listener that must receive no connection.
struct Untouched(std::net::TcpListener);

impl Untouched {
    fn bind(address: &str) -> Self {
        let listener = std::net::TcpListener::bind(address).unwrap();
        listener.set_nonblocking(true).unwrap();
        Self(listener)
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
    let answers = Arc::new(Mutex::new(answers.into_iter()));
    let resolver = Resolver::new(tower::service_fn(move |_: Name| {
        let answer = answers.lock().next().map(Vec::into_iter);
        std::future::ready(answer.ok_or_else(|| std::io::Error::other("no such host")))
    }));
    let resolver = match permits {
        Some(permits) => resolver.permitting(permits),
        None => resolver,
    };
    let config = tim_config::WebPush {
        hosts: vec!["push.test".to_owned()],
        ..fixture.config.web.clone()
    };
    Web::new(&config, &Transport::new(&fixture.config).unwrap(), resolver).unwrap()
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
            matches!(web.send(&endpoint, 0).await, Err(Failure::Permanent(_))),
            "{endpoint}"
        );
    }
    assert_eq!(web.send("https://push.test/a", 0).await, non_global());
    internal.assert_no_connection();
}

#[tokio::test]
async fn each_connection_checks_its_own_dns_answer_and_certificate() {
    let fixture = Fixture::start().await;
    let public = https_server(&fixture).await;
    let internal = Untouched::bind("127.0.0.2:0");
    let answers = vec![
        vec![public],
        vec![internal.address()],
        vec![public, internal.address()],
        vec![public],
    ];
    let web = web(&fixture, answers, Some(|address| address == Ipv4Addr::LOCALHOST));

    assert_eq!(web.send("https://push.test/a", 0).await, Ok(()));
    assert_eq!(web.send("https://push.test/a", 0).await, non_global());
    assert_eq!(web.send("https://push.test/a", 0).await, non_global());
    internal.assert_no_connection();

    for expected in ["certificate", "no such host"] {
        let outcome = web
            .send("https://other.push.test/a", 0)
            .await
            .unwrap_err()
            .outcome(0);
        assert!(
            matches!(&outcome, Outcome::Retry { cause, .. } if cause.contains(expected)),
            "{outcome:?}"
        );
    }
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
