//! A host without a public port notices that, and works through its partners.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::eventually;
use crate::support::federation::users::{Master, User, befriend, ciphertext, join};
use crate::support::federation::{ALPHA, BETA, Federation, GAMMA, NETWORK};
use tim_catalogue::node::{BORDER_UNREACHABLE, RELAY_UNAVAILABLE};
use tim_node_network::Identity;
use tim_test_support::free_port;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const DELTA: usize = 3;
const USES_RELAY: &str = "use_relay = true\naddresses_max = 0";

async fn exchange(one: &mut User, other: &mut User, text: &str) {
    one.send(&other.id, text).await;
    assert_eq!(ciphertext(&other.receive().await), text);
    other.send(&one.id, text).await;
    assert_eq!(ciphertext(&one.receive().await), text);
}

/// Returns the relay's port.
fn offer_relay(net: &mut Federation, site: usize, partner: usize) -> u16 {
    let port = free_port().unwrap();
    net.list_partner(site, partner, &format!("relay_port = {port}"));
    port
}

async fn until_relayed(net: &Federation, site: usize, port: u16) {
    let relay = format!("127.0.0.1:{port}");
    net.until(site, "reachable through the relay", |status| {
        status["relay"] == relay && status["reachable"] == true
    })
    .await;
}

async fn connect(port: u16, first_bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    stream.write_all(first_bytes).await.unwrap();
    stream
}

#[tim_macros::scenario]
async fn unreachable_host_reports_it_and_receives_through_its_partner() {
    let mut net = Federation::prepare(&[1, 1]);
    net.configure(ALPHA, |site| site.uses_proxy = false);
    net.configure(BETA, |site| site.is_behind_nat = true);
    net.run_all().await;
    net.until_cause(BETA, BORDER_UNREACHABLE.code, "no peer can connect to 127.0.0.1:")
        .await;
    net.list_partner(BETA, ALPHA, USES_RELAY);
    net.until_cause(BETA, RELAY_UNAVAILABLE.code, "offered no relay")
        .await;
    let port = offer_relay(&mut net, ALPHA, BETA);
    until_relayed(&net, BETA, port).await;
    eventually("no cause remains", async || {
        net[BETA].status(0).await["causes"] == serde_json::json!([])
    })
    .await;

    // Another cluster can neither take the relay over, nor reach anything but the partner through it.
    let stranger = Identity::new(NETWORK, &[9; 32]).unwrap();
    let control = stranger
        .connect(net.id(ALPHA), connect(port, b"tim/ctl1").await)
        .await;
    assert!(control.unwrap().1.read_u8().await.is_err());
    for first_bytes in [
        &b"tim/dat10123456789abcdef"[..],
        b"CONNECT 127.0.0.1:1 HTTP/1.1\r\n\r\n",
    ] {
        assert!(connect(port, first_bytes).await.read_u8().await.is_err());
    }
    assert!(
        stranger
            .connect(net.id(ALPHA), connect(port, b"").await)
            .await
            .is_err()
    );
    assert!(
        stranger
            .connect(net.id(BETA), connect(port, b"").await)
            .await
            .is_ok()
    );

    let (_, mut alice) = join(&net, ALPHA, "alice", Master(1)).await;
    let (_, mut bob) = join(&net, BETA, "bob", Master(2)).await;
    befriend(&mut alice, &mut bob).await;
    exchange(&mut alice, &mut bob, &"x".repeat(500_000)).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn hosts_behind_nat_survive_the_restart_and_the_loss_of_a_relay() {
    let mut net = Federation::prepare(&[1, 1, 1, 1]);
    for site in [ALPHA, BETA, GAMMA, DELTA] {
        net.configure(site, |settings| {
            settings.uses_proxy = false;
            settings.is_behind_nat = site >= GAMMA;
            settings.bootstrap = vec![ALPHA, BETA];
        });
    }
    let first = offer_relay(&mut net, ALPHA, GAMMA);
    let other = offer_relay(&mut net, BETA, DELTA);
    net.list_partner(GAMMA, ALPHA, USES_RELAY);
    net.list_partner(DELTA, BETA, USES_RELAY);
    for site in [ALPHA, BETA, GAMMA, DELTA] {
        net.run(site).await;
    }
    until_relayed(&net, GAMMA, first).await;
    until_relayed(&net, DELTA, other).await;
    let (_, mut carol) = join(&net, GAMMA, "carol", Master(3)).await;
    let (_, mut dave) = join(&net, DELTA, "dave", Master(4)).await;
    befriend(&mut carol, &mut dave).await;
    exchange(&mut carol, &mut dave, "through two relays").await;

    net.restart(ALPHA).await;
    exchange(&mut carol, &mut dave, "after a restart").await;
    let second = offer_relay(&mut net, BETA, GAMMA);
    net.list_partner(GAMMA, BETA, USES_RELAY);
    net.until_partner(GAMMA, BETA, "active").await;
    net.kill(ALPHA);
    until_relayed(&net, GAMMA, second).await;
    exchange(&mut carol, &mut dave, "through the second relay").await;
}
