//! Nodes behind nginx: client addresses and path prefixes.
//!
//! nginx connects from 127.0.0.1, which is trusted. Clients connect from other loopback addresses.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::nginx::{Nginx, X_FORWARDED_FOR, http_proxy};
use crate::support::person::code;
use crate::support::raw::{self, Raw};
use crate::support::thrift_client::{ThriftClient, Value};
use crate::support::{TestCluster, WAIT_TIMEOUT, free_port, http};
use std::net::{Ipv6Addr, SocketAddr};
use tim_client::{Client, Credentials, Options, Server};
use tim_test_support::proxy::{ANY_PORT, Link, tunnel};
use tim_wire::{Command, Encoding};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};

const TRUSTED: &str = "trusted_proxies = [\"127.0.0.1\"]\n";
/// One failure per address. The keys before `[limits]` continue the section `[admin]`.
const LIMITS: &str = "failed_authentications_per_address_per_minute = 1\n[limits]\n\
                      failed_logins_per_address_per_minute = 1\nregistrations_per_address_per_minute = 1\n";

async fn node(listeners: &str) -> Administered {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.listeners = listeners.to_owned();
    cluster.server_api = "enabled = true".to_owned();
    Administered::start_on(cluster, LIMITS).await
}

/// A stream server block that sends the PROXY protocol to `upstream`, and its port.
fn tcp_proxy(upstream: u16) -> (u16, String) {
    let port = free_port().unwrap();
    let block = format!(
        "server {{ listen 127.0.0.1:{port}; proxy_pass 127.0.0.1:{upstream}; proxy_protocol on; }}\n"
    );
    (port, block)
}

/// A port whose connections reach `target` from 127.0.0.`host`, starting with `preamble`.
fn forwarder(host: u8, target: u16, preamble: Vec<u8>) -> u16 {
    let open = move |preamble: Vec<u8>| async move {
        let socket = TcpSocket::new_v4()?;
        socket.bind(SocketAddr::from(([127, 0, 0, host], 0)))?;
        let mut server = socket.connect(([127, 0, 0, 1], target).into()).await?;
        server.write_all(&preamble).await.map(|()| server)
    };
    tunnel(ANY_PORT, Link::default(), move || open(preamble.clone())).unwrap()
}

/// The ports through which two clients with different addresses reach `target`.
fn two_clients(target: u16) -> [u16; 2] {
    [forwarder(2, target, Vec::new()), forwarder(3, target, Vec::new())]
}

async fn register(port: u16, name: &str) -> Option<i32> {
    code(
        &raw::post(
            port,
            Command::Register,
            Encoding::Json,
            &raw::auth(name, "secret"),
        )
        .await,
    )
}

async fn wrong_login(port: u16) -> Option<i32> {
    code(&Raw::attempt(port, &raw::auth("nobody", "wrong")).await.1)
}

/// The first client uses up its limits, and the second still has its own.
async fn client_limits_are_separate([first, second]: [u16; 2]) {
    assert_eq!(register(first, &format!("a{first}")).await, None);
    assert_eq!(register(first, &format!("b{first}")).await, Some(5104));
    assert_eq!(register(second, &format!("b{first}")).await, None);
    assert_eq!(wrong_login(first).await, Some(4105));
    assert_eq!(wrong_login(first).await, Some(5104));
    assert_eq!(wrong_login(second).await, Some(4105));
}

async fn wrong_admin_token(port: u16, header: Option<(&str, &str)>) -> u16 {
    let headers: Vec<_> = [("Authorization", "Bearer wrong")]
        .into_iter()
        .chain(header)
        .collect();
    let answer = http::exchange(port, "GET", "/api/v1/deletions", &headers).await;
    answer.unwrap().code
}

async fn admin_limits_are_separate([first, second]: [u16; 2]) {
    assert_eq!(wrong_admin_token(first, None).await, 401);
    for forged in [("X-Forwarded-For", "192.0.2.9"), ("Forwarded", "for=192.0.2.9")] {
        assert_eq!(wrong_admin_token(first, Some(forged)).await, 429, "{forged:?}");
    }
    assert_eq!(wrong_admin_token(second, None).await, 401);
}

async fn limits_follow_the_header(setting: &str, header: &str) -> Administered {
    let it = node(&format!("{TRUSTED}{setting}\n")).await;
    let (client, one) = http_proxy("/", it.cluster.port(0), header);
    let (admin, other) = http_proxy("/", it.cluster.nodes[0].admin_port, header);
    let _nginx = Nginx::start(&(one + &other), "").await;
    client_limits_are_separate(two_clients(client)).await;
    admin_limits_are_separate(two_clients(admin)).await;
    it
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn limits_follow_x_forwarded_for_from_trusted_proxies_only() {
    let it = limits_follow_the_header("", X_FORWARDED_FOR).await;
    let admin = it.cluster.nodes[0].admin_port;
    let untrusted = forwarder(4, admin, Vec::new());
    for (address, code) in [("192.0.2.1", 401), ("192.0.2.2", 429)] {
        let forged = Some(("X-Forwarded-For", address));
        assert_eq!(wrong_admin_token(untrusted, forged).await, code);
    }
    // A proxy on the node's machine does not make its clients local.
    let remote = [("X-Forwarded-For", "192.0.2.1")];
    let drain = http::exchange(admin, "POST", "/drain?id=test", &remote).await;
    assert_eq!(drain.unwrap().code, 403);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn limits_follow_the_forwarded_header() {
    let header = "proxy_set_header Forwarded \"$http_forwarded, for=$remote_addr;proto=$scheme\";";
    limits_follow_the_header("forwarded_header = \"forwarded\"", header).await;
}

/// A version 2 header for TCP over IPv6, with an extension like those of cloud load balancers.
fn version_2(source: &str) -> Vec<u8> {
    let source = source.parse::<Ipv6Addr>().unwrap().octets();
    let extension = [&[0x04, 0, 200][..], &[0; 200]].concat();
    let body = [
        &source[..],
        &Ipv6Addr::LOCALHOST.octets(),
        &[1, 2, 3, 4],
        &extension,
    ]
    .concat();
    let length = u16::try_from(body.len()).unwrap().to_be_bytes();
    [&b"\r\n\r\n\0\r\nQUIT\n\x21\x21"[..], &length, &body].concat()
}

/// Sends a request byte by byte, and returns what arrives until the connection closes.
async fn exchange_slowly(port: u16, request: &[u8]) -> String {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    socket.set_nodelay(true).unwrap();
    for byte in request {
        // The node may close at the first invalid byte.
        let _ = socket.write_all(&[*byte]).await;
    }
    let mut response = Vec::new();
    let read = tokio::time::timeout(WAIT_TIMEOUT, socket.read_to_end(&mut response));
    let _ = read.await.unwrap();
    String::from_utf8_lossy(&response).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn limits_follow_the_proxy_protocol_on_every_listener() {
    let it = node(&format!(
        "{TRUSTED}proxy_protocol = [\"client\", \"admin\", \"server_api\"]\n"
    ))
    .await;
    let node = &it.cluster.nodes[0];
    let proxies = [node.client_port, node.admin_port, node.server_api_port].map(tcp_proxy);
    let blocks: String = proxies.iter().map(|(_, block)| block.as_str()).collect();
    let _nginx = Nginx::start("", &blocks).await;
    let [client, admin, server_api] = proxies.map(|(port, _)| port);
    client_limits_are_separate(two_clients(client)).await;
    admin_limits_are_separate(two_clients(admin)).await;
    // The server API shares the admin port's limit, which 127.0.0.2 has used up.
    for (host, is_accepted) in [(2, false), (4, true)] {
        let port = forwarder(host, server_api, Vec::new());
        let ack = ThriftClient::connect(port).auth("console", "let me in");
        assert_eq!(ack.field(1), Some(&Value::Bool(is_accepted)), "{ack:?}");
    }

    // This nginx sends only version 1.
    client_limits_are_separate([
        forwarder(1, node.client_port, version_2("2001:db8:1::1")),
        forwarder(1, node.client_port, version_2("2001:db8:2::1")),
    ])
    .await;

    let request = &b"GET /healthz HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n"[..];
    let version_1 = &b"PROXY TCP6 2001:db8::1 ::1 4711 5082\r\n"[..];
    let health_check = &b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0"[..];
    for header in [version_1, b"PROXY UNKNOWN\r\n", health_check, b""] {
        let response = exchange_slowly(node.admin_port, &[header, request].concat()).await;
        assert!(response.starts_with("HTTP/1.1 200"), "{header:?}: {response}");
    }
    let malformed = [b"PROXY TCP4 nonsense ", request].concat();
    assert_eq!(exchange_slowly(node.admin_port, &malformed).await, "");
    assert!(it.cluster.log(0).contains("TIM-N136"));
    let untrusted = forwarder(2, node.admin_port, version_1.to_vec());
    let response = exchange_slowly(untrusted, b"").await;
    assert!(response.starts_with("HTTP/1.1 400"), "{response}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn the_proxy_header_precedes_the_tls_handshake() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.listeners = format!("{TRUSTED}proxy_protocol = [\"client\"]\n");
    cluster.client_tls = true;
    cluster.extra = "[limits]\nregistrations_per_address_per_minute = 1\n".to_owned();
    cluster.run_all().await;
    let (port, block) = tcp_proxy(cluster.port(0));
    // Two clients for which nginx speaks TLS.
    let clients = [2, 3].map(|host| (host, free_port().unwrap()));
    let blocks = clients.map(|(host, listen)| {
        format!(
            "server {{ listen 127.0.0.1:{listen}; proxy_bind 127.0.0.{host}; proxy_ssl on; proxy_pass 127.0.0.1:{port}; }}\n"
        )
    });
    let _nginx = Nginx::start("", &(block + &blocks.concat())).await;
    let [first, second] = clients.map(|(_, listen)| listen);
    assert_eq!(register(first, "alice").await, None);
    assert_eq!(register(first, "bob").await, Some(5104));
    assert_eq!(register(second, "bob").await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn the_client_library_and_start_pages_keep_a_path_prefix() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let (port, one) = http_proxy("/im/", cluster.port(0), "");
    let (admin, other) = http_proxy("/admin/", cluster.nodes[0].admin_port, "");
    let _nginx = Nginx::start(&(one + &other), "").await;
    let server = Server::at([format!("ws://127.0.0.1:{port}/im/tim").parse().unwrap()]);
    let alice = Credentials::password("alice", "secret", raw::DOMAIN);
    tim_client::register(&server, &alice, Encoding::Thrift)
        .await
        .unwrap();
    tim_client::token(&server, &alice, Encoding::Thrift)
        .await
        .unwrap();
    Client::connect(Options::new(server, alice)).await.unwrap();
    // nginx resolves `..` as a browser would.
    for (port, directory, page) in [
        (port, "/im/", ""),
        (port, "/im/no/such/", "page"),
        (admin, "/admin/", ""),
    ] {
        let (_, html) = http::get(port, &format!("{directory}{page}")).await.unwrap();
        let links: Vec<_> = html
            .split("href=\"")
            .skip(1)
            .filter_map(|rest| rest.split('"').next())
            .collect();
        assert!(!links.is_empty(), "{html}");
        for link in links {
            assert!(!link.starts_with('/'), "{link}");
            let (code, _) = http::get(port, &format!("{directory}{link}")).await.unwrap();
            assert_eq!(code, 200, "{directory}{link}");
        }
    }
}
