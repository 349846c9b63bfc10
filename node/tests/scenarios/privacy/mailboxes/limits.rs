//! The limits per client address and per node. Clients connect from several loopback addresses.

use super::{Visitor, account, code, data};
use crate::support::messenger::request;
use crate::support::raw::Raw;
use crate::support::{TestCluster, http, virtual_time};
use std::time::Duration;
use tim_wire::extension::op;
use tokio::net::TcpSocket;
use tokio::time::Instant;
use tokio_tungstenite::MaybeTlsStream;

/// One node with mailbox 1 and two logged-in friends.
struct Site {
    cluster: TestCluster,
    carol: Raw,
    bob: Raw,
    bob_id: String,
}

impl Site {
    async fn start(config: &str) -> Self {
        let extra = format!("[mailboxes]\n{config}\n");
        let cluster = TestCluster::start_with(1, &["d0"], &extra).await;
        let (_, bob_id) = cluster.friends("carol", "bob").await;
        let carol = cluster.login(0, "carol").await;
        let bob = cluster.login(0, "bob").await;
        let mut owner = Visitor::connect(&cluster, 0).await;
        owner.create(&mut account(&cluster).await, 1, None).await;
        Self {
            cluster,
            carol,
            bob,
            bob_id,
        }
    }

    /// Connects from 127.0.0.`host`, after the node has noticed closed connections.
    async fn connect(&self, host: u8) -> Raw {
        virtual_time::settle();
        let socket = TcpSocket::new_v4().unwrap();
        let port = self.cluster.port(0);
        socket.bind(([127, 0, 0, host], 0).into()).unwrap();
        let stream = socket.connect(([127, 0, 0, 1], port).into()).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let url = self.cluster.client_url(0);
        let upgraded = tokio_tungstenite::client_async(url, MaybeTlsStream::Plain(stream)).await;
        Raw::on(upgraded.unwrap().0)
    }

    async fn visitor(&self, host: u8) -> Visitor {
        Visitor::on(self.connect(host).await).await
    }

    async fn is_refused(&self, host: u8, key: &str) {
        let mut raw = self.connect(host).await;
        let error = raw.try_call(request(op::MAILBOX_INFO)).await.error.unwrap();
        let info = error.info.unwrap();
        assert!(info.starts_with("TIM-N113") && info.contains(key), "{info}");
        assert_eq!((error.code, raw.closed().await), (Some(5104), Some(1013)));
    }

    async fn chat(&mut self) {
        self.carol.say(&self.bob_id, "hello").await;
        assert_eq!(self.bob.text().await, "hello");
    }

    /// Returns the sample of `tim.limit.refused` for a key.
    async fn refusals(&self, key: &str) -> Option<String> {
        let port = self.cluster.nodes[0].admin_port;
        let (_, metrics) = http::get(port, "/metrics").await.unwrap();
        let fits = |line: &&str| line.starts_with("tim_limit_refused") && line.contains(key);
        metrics.lines().find(fits).map(str::to_owned)
    }

    /// Exceeds a limit of 20 requests/s from two connections. Ordinary chat and the `unaffected` visitors go
    /// on meanwhile.
    async fn slows_and_recovers(&mut self, key: &str, hosts: [u8; 2], unaffected: &mut [Visitor]) {
        let mut visitors = [self.visitor(hosts[0]).await, self.visitor(hosts[1]).await];
        let begun = Instant::now();
        for visitor in &mut visitors {
            for signer in 100..110 {
                let put = visitor.sign(op::PUT, (1, signer), data(b"denied"));
                visitor.raw.send_request(put).await;
            }
        }
        self.cluster.advance(Duration::from_secs(1)).await;
        let limited = Instant::now();
        self.chat().await;
        for visitor in unaffected {
            visitor.put_all(1, &[vec![1], vec![2], vec![3]]).await;
        }
        assert!(limited.elapsed() < Duration::from_secs(1));
        for visitor in &mut visitors {
            for _ in 100..110 {
                assert_eq!(code(&visitor.raw.response_where(|_| true).await), 4105);
            }
        }
        // 20 requests with new signatures count as 80, of which 20 are the burst.
        assert!(
            begun.elapsed() >= Duration::from_millis(2_900),
            "{:?}",
            begun.elapsed()
        );

        let refusals = self.refusals(key).await;
        assert!(refusals.is_some(), "{key}");
        self.cluster.advance(Duration::from_secs(1)).await;
        let burst: Vec<Vec<u8>> = (10..25).map(|number| vec![number]).collect();
        visitors[0].put_all(1, &burst).await;
        assert_eq!(self.refusals(key).await, refusals);
    }
}

#[tim_macros::scenario]
async fn refused_connections_learn_the_limit_and_leave_half_of_the_node_to_logins() {
    let mut site = Site::start("connections_per_address_max = 2\n[limits]\nconnections_max = 8").await;
    let first = site.visitor(2).await;
    let _second = site.visitor(2).await;
    site.is_refused(2, "mailboxes.connections_per_address_max").await;
    let mut other = site.visitor(3).await;
    let _fourth = site.visitor(4).await;
    site.is_refused(5, "mailboxes.connections_max").await;
    assert_eq!(other.put(1, b"other").await, 0);
    site.bob = site.cluster.login(0, "bob").await;
    site.chat().await;

    first.raw.close().await;
    assert_eq!(site.visitor(2).await.put(1, b"again").await, 0);
}

#[tim_macros::scenario]
async fn signature_checks_and_events_slow_only_their_address() {
    let mut site = Site::start("requests_per_address_per_second = 20").await;
    let mut readers = Vec::new();
    for _ in 0..10 {
        let mut reader = site.visitor(4).await;
        reader.fetch(1, Some(true)).await;
        readers.push(reader);
    }
    let mut writer = site.visitor(3).await;
    site.cluster.advance(Duration::from_secs(1)).await;
    let begun = Instant::now();
    for number in 50..58 {
        assert_eq!(writer.put(1, &[number]).await, 0);
        for reader in &mut readers {
            assert_eq!(reader.event().await.entries[0].data[..], [number]);
        }
    }
    // The last events wait for the 70 before them, of which 20 are the burst.
    assert!(begun.elapsed() >= Duration::from_secs(2), "{:?}", begun.elapsed());
    drop(readers);
    site.cluster.advance(Duration::from_secs(1)).await;

    let key = "mailboxes.requests_per_address_per_second";
    site.slows_and_recovers(key, [2, 2], &mut [writer]).await;
}

#[tim_macros::scenario]
async fn node_rate_is_shared_by_all_addresses_and_spares_ordinary_chat() {
    let mut site = Site::start("requests_per_node_per_second = 20").await;
    let key = "mailboxes.requests_per_node_per_second";
    site.slows_and_recovers(key, [2, 3], &mut []).await;
}

#[tim_macros::scenario]
async fn at_the_ceiling_only_retries_and_removals_succeed() {
    let site = Site::start("total_bytes_max = 3000").await;
    let mut visitor = site.visitor(1).await;
    assert_eq!(visitor.put(1, &[1; 1_000]).await, 0);
    site.cluster.advance(Duration::from_secs(12)).await;
    assert_eq!(visitor.put(1, &[2; 1_000]).await, 4111);
    assert!(site.refusals("mailboxes.total_bytes_max").await.is_some());
    assert_eq!(visitor.put(1, &[1; 1_000]).await, 0);
    assert_eq!(visitor.run(op::DELETE_MAILBOX, (1, 1), data(b"")).await, 0);
}
