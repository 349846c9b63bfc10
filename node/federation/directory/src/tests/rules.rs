//! The rules that need no swarm.

use super::support::*;
use crate::address::Subnet;
use crate::connections::{Connections, Denied};
use crate::hints::Hints;
use crate::schedule::{Priority, Schedule};
use crate::store::{Refusal, Sender, Store};
use crate::table::Table;
use crate::*;
use libp2p_core::transport::{DialOpts, PortUse};
use libp2p_core::{Endpoint, Transport};
use libp2p_kad::KBucketKey;
use libp2p_swarm::ConnectionId;
use std::time::Duration;
use tokio::time::Instant;

const SECOND: Duration = Duration::from_secs(1);
const A: Sender = Sender::Subnet(Subnet::V4([198, 51, 100]));
const B: Sender = Sender::Subnet(Subnet::V4([203, 0, 113]));

fn put(store: &mut Store, sender: Sender, key: &[u8], version: u64, now: Instant) -> Result<(), Refusal> {
    store.put(sender, key, value(key, version), now)
}

#[test]
fn store_keeps_the_newest_valid_record_until_it_expires() {
    let limits = Limits::default();
    let now = Instant::now();
    let mut store = Store::new(limits, validator(), now);
    put(&mut store, A, b"k", 2, now).unwrap();
    assert_eq!(put(&mut store, B, b"k", 1, now), Err(Refusal::Outdated));
    assert_eq!(store.put(B, b"k", value(b"other", 3), now), Err(Refusal::Invalid));
    let oversized = [value(b"k", 3), vec![0; VALUE_BYTES_MAX]].concat();
    assert_eq!(store.put(B, b"k", oversized, now), Err(Refusal::Invalid));
    assert_eq!(
        put(&mut store, B, &[0; KEY_BYTES_MAX + 1], 1, now),
        Err(Refusal::Invalid)
    );

    put(&mut store, B, b"k", 2, now + SECOND).unwrap();
    let expiry = now + SECOND + limits.record_ttl;
    store.expire(expiry - SECOND);
    assert_eq!(store.get(b"k", expiry - SECOND), Some(&record(b"k", 2)));
    assert_eq!(store.get(b"k", expiry), None);
    store.expire(expiry);
    assert_eq!(store.len(), 0);
}

#[test]
fn lower_sha256_wins_between_equal_versions() {
    // SHA-256 of "a" starts with ca, of "b" with 3e.
    let [a, b] = [b"a", b"b"].map(|value| Record {
        version: 1,
        value: value.to_vec(),
    });
    assert!(b.supersedes(&a) && !a.supersedes(&b) && !b.supersedes(&b));
}

#[test]
fn store_enforces_quotas_and_evicts_from_the_largest_sender() {
    let limits = Limits {
        records: 4,
        records_per_sender: 3,
        puts_per_sender: 5,
        ..Limits::default()
    };
    let now = Instant::now();
    let mut store = Store::new(limits, validator(), now);
    put(&mut store, B, b"0", 1, now).unwrap();
    for key in [b"0", b"1", b"2", b"3"] {
        put(&mut store, A, key, 1, now).unwrap();
    }
    assert_eq!(put(&mut store, A, b"4", 1, now), Err(Refusal::Quota));
    assert_eq!(put(&mut store, A, b"3", 2, now), Err(Refusal::Rate));
    let now = now + 10 * SECOND;
    put(&mut store, A, b"3", 2, now).unwrap();

    put(&mut store, B, b"5", 1, now).unwrap();
    assert_eq!(store.get(b"1", now), None);
    assert!(
        store.get(b"0", now).is_some(),
        "a replay must not move the charge"
    );
    assert_eq!(put(&mut store, B, b"6", 1, now), Err(Refusal::Full));
    assert_eq!(store.len(), 4);
}

#[test]
fn schedule_paces_publications_and_starts_changes_first() {
    let limits = Limits {
        published: 5,
        ..Limits::default()
    };
    let now = Instant::now();
    let mut schedule = Schedule::new(limits, now);
    for key in [b"1", b"2", b"3", b"4"] {
        schedule
            .insert(key, record(key, 1), Priority::Background, now)
            .unwrap();
    }
    schedule
        .insert(b"5", record(b"5", 1), Priority::Change, now)
        .unwrap();
    assert_eq!(
        schedule.insert(b"6", record(b"6", 1), Priority::Change, now),
        Err(Error::Full)
    );
    let first = schedule.start(now).unwrap();
    assert_eq!(first.key, b"5");
    assert!(schedule.start(now).is_none());
    assert_eq!(schedule.next_due(), Some(now + limits.publish_gap));
    let started = (1..10).filter_map(|second| schedule.start(now + second * SECOND));
    assert_eq!(started.count(), 3);
    schedule.finish(&first, &Ok(1), now);
    assert!(schedule.start(now + 10 * SECOND).is_some());
}

#[test]
fn schedule_retries_with_backoff_and_ignores_replaced_attempts() {
    let limits = Limits::default();
    let mut now = Instant::now();
    let mut schedule = Schedule::new(limits, now);
    schedule
        .insert(b"k", record(b"k", 1), Priority::Change, now)
        .unwrap();
    for (result, delay) in [
        (Err(Error::NoPeers), 2 * SECOND),
        (Err(Error::NoPeers), 4 * SECOND),
        (Ok(1), limits.republish_interval),
        (Err(Error::NoPeers), 2 * SECOND),
    ] {
        let attempt = schedule.start(now).unwrap();
        assert!(schedule.finish(&attempt, &result, now));
        now += delay;
        assert_eq!(schedule.next_due(), Some(now));
        assert_eq!(schedule.unconfirmed(), usize::from(result.is_err()));
    }
    let replaced = schedule.start(now).unwrap();
    schedule
        .insert(b"k", record(b"k", 2), Priority::Change, now)
        .unwrap();
    assert!(!schedule.finish(&replaced, &Err(Error::Superseded(record(b"k", 2))), now));
    let older = schedule.insert(b"k", record(b"k", 1), Priority::Change, now);
    assert_eq!(older, Err(Error::Superseded(record(b"k", 2))));
}

#[test]
fn schedule_ends_the_backoff_of_failed_publications_only() {
    let limits = Limits::default();
    let now = Instant::now();
    let later = now + SECOND;
    for (result, due) in [
        (Err(Error::NoPeers), later),
        (Ok(1), now + limits.republish_interval),
    ] {
        let mut schedule = Schedule::new(limits, now);
        schedule
            .insert(b"k", record(b"k", 1), Priority::Change, now)
            .unwrap();
        let attempt = schedule.start(now).unwrap();
        schedule.finish(&attempt, &result, now);
        schedule.retry_failed(later);
        assert_eq!(schedule.next_due(), Some(due));
    }
}

#[test]
fn bucket_admits_two_peers_per_public_subnet_and_twenty_in_all() {
    let local = PeerId::random();
    let in_bucket = |bucket| {
        let distance = |peer: &PeerId| KBucketKey::from(local).distance(&KBucketKey::from(*peer));
        let mut peers = std::iter::repeat_with(PeerId::random);
        peers.find(|peer| distance(peer).ilog2() == Some(bucket)).unwrap()
    };
    let mut table = Table::new(local, filter());
    let mut admits = |bucket, ip: &str| {
        let peer = in_bucket(bucket);
        table.insert(peer, address(ip, 1, peer));
        table.address(&peer).is_some()
    };
    assert!(admits(255, "198.51.100.1") && admits(255, "198.51.100.2"));
    assert!(!admits(255, "198.51.100.3") && !admits(255, "::ffff:198.51.100.3"));
    assert!(admits(254, "198.51.100.3") && admits(255, "203.0.113.1"));
    assert!(admits(255, "2001:db8:1:1::1") && admits(255, "2001:db8:1:2::1"));
    assert!(!admits(255, "2001:db8:1:3::1") && admits(255, "2001:db8:2::1"));
    assert!(!admits(255, "192.0.2.1"));
    assert_eq!((0..20).filter(|_| admits(255, "10.0.0.1")).count(), 14);
}

#[test]
fn connection_limits_apply_per_direction_subnet_and_peer() {
    let limits = Limits {
        inbound_connections: 4,
        inbound_connections_per_subnet: 1,
        outbound_connections: 1,
        ..Limits::default()
    };
    let mut connections = Connections::new(limits, Access::default());
    let id = ConnectionId::new_unchecked;
    let peer = PeerId::random();
    let subnet = Subnet::V4([198, 51, 100]);
    connections.accept(id(0), Some(subnet)).unwrap();
    assert_eq!(connections.accept(id(1), Some(subnet)), Err(Denied::Limit));
    connections.establish(id(0), peer, Some(subnet)).unwrap();
    for index in 1..4 {
        connections.accept(id(index), None).unwrap();
        connections.establish(id(index), peer, None).unwrap();
    }
    assert_eq!(connections.sender(id(0), peer), Sender::Subnet(subnet));
    assert_eq!(connections.sender(id(1), peer), Sender::Peer(peer));
    assert!(connections.take_dial_back(id(0)) && !connections.take_dial_back(id(0)));
    assert_eq!(connections.accept(id(4), None), Err(Denied::Limit));
    connections.dial(id(5), Some(peer)).unwrap();
    assert_eq!(connections.dial(id(6), None), Err(Denied::Limit));
    assert_eq!(connections.establish(id(5), peer, None), Err(Denied::Limit));
    connections.close(id(0));
    connections.accept(id(7), Some(subnet)).unwrap();
}

#[test]
fn hints_are_bounded() {
    let mut hints = Hints::default();
    let peer = PeerId::random();
    for port in 0..20 {
        hints.insert(peer, address("10.0.0.1", port, peer));
    }
    assert_eq!(hints.get(&peer).len(), 8);
    for _ in 0..8_192 {
        hints.insert(PeerId::random(), Multiaddr::empty());
    }
    assert!(hints.get(&peer).is_empty());
}

#[tokio::test]
async fn forbidden_and_malformed_addresses_do_not_reach_the_transport() {
    let config = client(&[]);
    let dials = Dials::default();
    // On the silent port the transport only records the dial.
    let mut transport = transport::guard(memory(&config.keypair, dials.clone()), &config);
    let options = DialOpts {
        role: Endpoint::Dialer,
        port_use: PortUse::Reuse,
    };
    let allowed = "/ip4/10.0.0.1/tcp/1";
    for address in [
        "/ip4/192.0.2.1/tcp/1",
        "/ip6/::ffff:192.0.2.1/tcp/1",
        "/ip4/10.0.0.1/tcp/1/ip4/192.0.2.1/tcp/1",
        "/dns4/peer.invalid/tcp/1",
        "/ip4/10.0.0.1/udp/1",
        allowed,
    ] {
        assert_eq!(
            transport.dial(address.parse().unwrap(), options).is_ok(),
            address == allowed
        );
    }
    assert_eq!(*dials.lock().unwrap(), [allowed.parse::<Multiaddr>().unwrap()]);
}

#[tokio::test]
async fn invalid_configuration_is_refused() {
    let error = |change: fn(&mut Config)| {
        let mut config = client(&[]);
        change(&mut config);
        let transport = memory(&config.keypair, Dials::default());
        Directory::start_on(config, transport).err().unwrap()
    };
    assert!(matches!(
        error(|config| config.network = "a/b".into()),
        StartError::Network
    ));
    assert!(matches!(
        error(|config| config.limits.records = 0),
        StartError::Limit("records")
    ));
    let without_id = error(|config| config.bootstrap = vec!["/ip4/10.0.0.1/tcp/1".parse().unwrap()]);
    assert!(matches!(without_id, StartError::BootstrapForm(_)));
    let forbidden = error(|config| config.bootstrap = vec![address("192.0.2.1", 1, PeerId::random())]);
    assert!(matches!(forbidden, StartError::BootstrapForbidden(_)));
}
