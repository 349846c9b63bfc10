//! Mailboxes through a drain, over TLS, and through a key rotation and a restore.

use super::{DAY, GUEST, RIVAL, Visitor, account, after, data, token};
use crate::privacy::rotation::{key_ids, write_ring};
use crate::support::messenger::request;
use crate::support::raw::Raw;
use crate::support::rewind::{Snapshot, await_scanned};
use crate::support::{TestCluster, operator};
use futures::future::join_all;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use std::sync::Arc;
use std::time::Duration;
use tim_proto::control::v1::DrainRequest;
use tim_test_support::proxy::{ANY_PORT, Link, connect, tunnel};
use tim_wire::extension::mailbox::{ENTRY_BYTES_MAX, TimMailbox};
use tim_wire::extension::op;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

#[tim_macros::scenario]
async fn draining_node_serves_mailbox_connections_until_it_closes_them_in_turn() {
    let mut cluster = TestCluster::prepare(2, &["d0"]);
    cluster.settle_seconds = 3;
    cluster.run_all().await;
    let mut writer = Visitor::connect(&cluster, 0).await;
    writer.create(&mut account(&cluster).await, 1, None).await;
    let mut visitors = Vec::new();
    for _ in 0..200 {
        visitors.push(Visitor::connect(&cluster, 1).await);
    }
    visitors[0].fetch(1, Some(true)).await;

    let mut control = operator::connect(&cluster, 1).await;
    let drain = DrainRequest {
        drain_id: "pod-1".to_owned(),
        ..DrainRequest::default()
    };
    control.drain(drain).await.unwrap();
    cluster.see_each_other_at(0, 1).await;
    let mut late = Raw::connect(cluster.port(1)).await;
    late.send_request(request(op::MAILBOX_INFO)).await;
    assert_eq!(late.closed().await, Some(1012));
    assert_eq!(writer.put(1, b"to the draining node").await, 0);
    assert_eq!(visitors[0].event().await.entries[0].data, "to the draining node");
    assert_eq!(visitors[1].put(1, b"from it").await, 0);

    let closes = visitors.iter_mut().map(|visitor| async move {
        assert_eq!(visitor.raw.closed().await, Some(1012));
        Instant::now()
    });
    let mut times = join_all(closes).await;
    times.sort();
    times.dedup();
    // By default, a drain closes 50 connections at a time.
    assert!(times.len() >= 3, "{times:?}");
}

#[tim_macros::scenario]
async fn owner_forwards_a_change_at_once_and_the_journal_repairs_a_lost_one() {
    let cluster = TestCluster::start(3, &["d0"]).await;
    let mut alice = account(&cluster).await;
    let mut writer = Visitor::connect(&cluster, 0).await;
    let mut reader = Visitor::connect(&cluster, 1).await;
    // Enough for every node to own one.
    let mailboxes = 1..=8;
    for mailbox in mailboxes.clone() {
        writer.create(&mut alice, mailbox, None).await;
        reader.fetch(mailbox, Some(true)).await;
    }
    cluster.advance(Duration::from_secs(5)).await;
    let mut delay = async |mailbox, entry: &[u8]| {
        assert_eq!(writer.put(mailbox, entry).await, 0);
        let stored = Instant::now();
        assert_eq!(reader.event().await.entries[0].data, entry);
        stored.elapsed()
    };
    for mailbox in mailboxes {
        assert!(delay(mailbox, b"announced").await < Duration::from_millis(200));
    }
    cluster.advance(Duration::from_secs(2)).await;
    delay(1, b"announced in the same second").await;
    cluster.cut(1, 0);
    cluster.cut(1, 2);
    assert!(delay(1, b"lost").await < Duration::from_secs(3));
}

/// Returns a port whose connections reach the first node over TLS, because [`Raw`] speaks none.
fn tls_tunnel(cluster: &TestCluster) -> u16 {
    let mut roots = rustls::RootCertStore::empty();
    let root = CertificateDer::from_pem_slice(cluster.authority.pem().as_bytes()).unwrap();
    roots.add(root).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let connector = TlsConnector::from(Arc::new(config));
    let target = cluster.port(0);
    let open = move |connector: TlsConnector| async move {
        let name = ServerName::try_from("localhost").unwrap();
        connector.connect(name, connect("127.0.0.1", target).await?).await
    };
    tunnel(ANY_PORT, Link::default(), move || open(connector.clone())).unwrap()
}

#[tim_macros::scenario]
async fn largest_entries_and_the_frame_limit_work_over_tls() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.client_tls = true;
    cluster.run_all().await;
    cluster.nodes[0].client_port = tls_tunnel(&cluster);
    let mut reader = Visitor::connect(&cluster, 0).await;
    let mut writer = Visitor::connect(&cluster, 0).await;
    reader.create(&mut account(&cluster).await, 1, None).await;

    let entries: Vec<Vec<u8>> = (0..10).map(|number| vec![number; ENTRY_BYTES_MAX]).collect();
    writer.put_all(1, &entries).await;
    assert_eq!(reader.subscribe(1, 10).await, entries);
    assert_eq!(writer.put(1, b"live").await, 0);
    assert_eq!(reader.event().await.entries[0].data, "live");
    writer.raw.send(vec![98; 40 << 10].into()).await;
    assert_eq!(writer.raw.closed().await, Some(1009));
}

/// Fills mailbox 1 and trims its first entry, uses the invitation of mailbox 2, and deletes mailbox 3.
async fn fill(visitor: &mut Visitor, alice: &mut Raw) {
    for (mailbox, invitation_seconds) in [(1, None), (2, Some(DAY)), (3, None)] {
        visitor.create(alice, mailbox, invitation_seconds).await;
    }
    visitor
        .put_all(1, &[vec![1], vec![2], vec![3; ENTRY_BYTES_MAX]])
        .await;
    let first = after(&visitor.fetch(1, None).await.entries[0].position, None);
    assert_eq!(visitor.run(op::TRIM, (1, 1), first).await, 0);
    assert_eq!(visitor.accept(2, GUEST).await, 0);
    assert_eq!(visitor.run(op::DELETE_MAILBOX, (3, 3), data(b"")).await, 0);
}

async fn is_as_filled(cluster: &TestCluster, page: &TimMailbox) -> Visitor {
    let mut visitor = Visitor::connect(cluster, 0).await;
    assert_eq!(visitor.fetch(1, None).await, *page);
    assert_eq!(visitor.accept(2, RIVAL).await, 4117);
    assert_eq!(visitor.run(op::PUT, (2, GUEST), data(b"guest")).await, 0);
    assert_eq!(visitor.put(3, b"deleted").await, 4108);
    visitor
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn entries_positions_and_tokens_survive_a_key_rotation_and_a_restore() {
    let mut source = TestCluster::start(1, &["d0", "d1"]).await;
    let mut alice = account(&source).await;
    let mut visitor = Visitor::connect(&source, 0).await;
    fill(&mut visitor, &mut alice).await;
    let unspent = token(&mut alice, 4).await.unwrap();
    let page = visitor.fetch(1, None).await;
    assert_eq!((page.truncated, page.entries.len()), (true, 2));

    let old = key_ids(&source);
    write_ring(&source, &[7, 8]);
    source
        .until_status(0, "the rotation is complete", |status| {
            status["storageKey"]["completed"] == 2
        })
        .await;
    let new = key_ids(&source);
    assert!(new.len() == 1 && new != old, "{new:?}");
    is_as_filled(&source, &page).await;

    let place = source.directory.path().join("backup");
    source.kill(0);
    source.subcommand(&["backup", "--to"], &place).unwrap();
    source.run_all().await;
    let mut reader = is_as_filled(&source, &page).await;
    assert_eq!(reader.put(1, b"lost").await, 0);
    assert_eq!(reader.subscribe(1, 3).await[2], "lost");
    source.kill(0);
    source.advance(Duration::from_secs(1)).await;

    let mut target = TestCluster::prepare(1, &["a", "b", "c"]);
    write_ring(&target, &[7, 8]);
    target.subcommand(&["restore", "--from"], &place).unwrap();
    target.run_all().await;
    let mut visitor = is_as_filled(&target, &page).await;
    assert_eq!(visitor.run(op::CREATE_MAILBOX, (4, 4), unspent).await, 0);
    assert_eq!(visitor.put(1, b"new").await, 0);
    visitor.position = reader.position;
    assert_eq!(
        visitor.subscribe(1, 1).await,
        ["new"],
        "the reader is past the backup"
    );
}

#[tim_macros::scenario]
async fn mailbox_is_not_idle_on_the_evidence_of_an_old_copy() {
    let keys = "[mailboxes]\nentry_days = 1\nidle_days = 1\n[storage.retention]\nclock_grace_seconds = 0\n";
    let cluster = TestCluster::start_with(1, &["d0"], keys).await;
    let mut owner = Visitor::connect(&cluster, 0).await;
    owner.create(&mut account(&cluster).await, 1, None).await;
    assert_eq!(owner.put(1, b"expires").await, 0);
    Snapshot::take(&cluster.directory.path().join("data/d0.db"))
        .await
        .promote()
        .await;
    await_scanned(&cluster, 0).await;
    cluster.nodes[0]
        .clock_step
        .store(3 * DAY, std::sync::atomic::Ordering::Relaxed);
    cluster.advance(Duration::from_secs(91)).await;
    let page = Visitor::connect(&cluster, 0).await.fetch(1, None).await;
    assert_eq!(page.used_entries, 0, "the scan has run");
}
