//! Small networks.

use super::support::*;
use crate::driver::{Driver, Query};
use crate::*;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

fn knowing(peers: &[&Identity]) -> Config {
    Config {
        known_peers: peers.iter().map(|peer| peer.address()).collect(),
        ..client(&[])
    }
}

#[tokio::test]
async fn records_outlive_the_bootstrap_peer_and_a_restart() {
    let ids = [(); 3].map(|()| Identity::new());
    let [alpha, beta, gamma] = ids.each_ref().map(|id| start(id.server(&[&ids[0]])));
    let client = start(client(&[&ids[0]]));
    until(&client, |status| status.peers > 0).await;
    until(&gamma, |status| status.peers > 0).await;
    until(&alpha, |status| status.peers == 2).await;
    assert_eq!(client.publish(b"k", value(b"k", 2)).await, Ok(3));
    assert_eq!(client.find(b"missing").await, Ok(None));
    assert_eq!(
        client.publish(b"k", value(b"forged", 3)).await,
        Err(Error::Invalid)
    );
    assert_eq!(
        gamma.publish(b"k", value(b"k", 1)).await,
        Err(Error::Superseded(record(b"k", 2)))
    );
    until(&gamma, |status| status.published == 0 && status.peers == 2).await;
    until(&alpha, |status| status.refused_puts == 1).await;
    assert_eq!(
        alpha.known_peers().await.unwrap().len(),
        2,
        "clients are not routable"
    );

    let known_peers = gamma.known_peers().await.unwrap();
    for directory in [&alpha, &gamma, &client] {
        directory.stop().await;
    }
    assert_eq!(gamma.find(b"k").await, Err(Error::Stopped));
    let gamma = start(Config {
        known_peers,
        ..ids[2].server(&[])
    });
    assert_eq!(gamma.find(b"k").await, Ok(Some(record(b"k", 2))));
    // The first lookup opened a connection, without which the stopped peer is not evicted.
    assert_eq!(gamma.find(b"k").await, Ok(Some(record(b"k", 2))));
    assert_eq!(gamma.known_peers().await, Ok(vec![ids[1].address()]));
    drop(beta);
}

#[tokio::test]
async fn lookup_survives_stale_forged_and_misdirecting_responses() {
    let [stale, forger, first, second, holder] = [(); 5].map(|()| Identity::new());
    let holds = |value| vec![(b"k".to_vec(), value)];
    let forbidden = address("192.0.2.1", SILENT_PORT, PeerId::random());
    stale.script(
        vec![address("10.0.0.1", stale.port, holder.id)],
        holds(value(b"k", 1)),
    );
    forger.script(vec![forbidden.clone()], holds(value(b"forged", 9)));
    first.script(vec![second.address()], vec![]);
    second.script(vec![holder.address()], vec![]);
    holder.script(vec![], holds(value(b"k", 2)));

    let mut config = knowing(&[&stale, &forger, &first]);
    let dials = Dials::default();
    config.known_peers.push(forbidden.clone());
    let transport = memory(&config.keypair, dials.clone());
    let client = Directory::start_on(config, transport).unwrap();
    assert_eq!(client.find(b"k").await, Ok(Some(record(b"k", 2))));
    assert!(client.status().borrow().invalid_responses > 0);
    assert!(!dials.lock().unwrap().contains(&forbidden));

    let discarded = client.publish(b"new", value(b"new", 1)).await;
    assert_eq!(
        discarded,
        Err(Error::Unconfirmed {
            copies: 0,
            targets: 5
        })
    );
}

#[tokio::test]
async fn record_is_retried_republished_and_expires_after_unpublish() {
    let [early, late] = [(); 2].map(|()| Identity::new());
    let mut config = client(&[&early]);
    config.limits.republish_interval = Duration::from_millis(100);
    let publisher = start(config);
    assert_eq!(publisher.publish(b"k", value(b"k", 1)).await, Err(Error::NoPeers));
    let _early = start(early.server(&[]));
    until(&publisher, |status| status.unconfirmed == 0 && status.peers == 1).await;

    let mut config = late.server(&[&early]);
    config.limits.record_ttl = Duration::from_millis(500);
    let late = start(config);
    until(&late, |status| status.held == 1).await;
    publisher.unpublish(b"k").await.unwrap();
    until(&late, |status| status.held == 0).await;
    publisher.republish(b"other", value(b"other", 1)).await.unwrap();
    until(&late, |status| status.held == 1).await;
}

#[tokio::test]
async fn access_lists_apply_without_a_restart_and_networks_are_separate() {
    let [first, second] = [(); 2].map(|()| Identity::new());
    let alpha = start(first.server(&[]));
    let beta = start(second.server(&[&first]));
    until(&alpha, |status| status.peers == 1).await;
    assert_eq!(alpha.find(b"k").await, Ok(None));
    let foreign = start(Config {
        network: "other".into(),
        ..knowing(&[&first])
    });
    assert_eq!(foreign.find(b"k").await, Err(Error::NoPeers));

    let deny = [second.id].into();
    alpha
        .set_access(Access {
            deny,
            ..Access::default()
        })
        .await
        .unwrap();
    assert_eq!(alpha.known_peers().await, Ok(vec![]));
    assert_eq!(beta.find(b"k").await, Err(Error::NoPeers));

    let allow = [second.id].into();
    alpha
        .set_access(Access {
            allow,
            ..Access::default()
        })
        .await
        .unwrap();
    beta.stop().await;
    let _beta = start(second.server(&[&first]));
    until(&alpha, |status| status.peers == 1).await;
    assert_eq!(start(knowing(&[&first])).find(b"k").await, Err(Error::NoPeers));
}

#[tokio::test]
async fn only_a_dialled_address_enters_the_table_and_replaces_the_old_one() {
    let [first, second] = [(); 2].map(|()| Identity::new());
    let old = address("10.0.0.2", CLOSED_PORT, second.id);
    let alpha = start(Config {
        known_peers: vec![old],
        ..first.server(&[])
    });
    let mut config = second.server(&[&first]);
    if let Mode::Server { advertise, .. } = &mut config.mode {
        advertise.push(format!("/ip4/10.0.0.1/tcp/{CLOSED_PORT}").parse().unwrap());
    }
    let _beta = start(config);
    let mut status = alpha.status();
    let replaced = async {
        // The new entry starts a refresh, which changes the status.
        while alpha.known_peers().await != Ok(vec![second.address()]) {
            status.changed().await.unwrap();
        }
    };
    tokio::time::timeout(Duration::from_mins(1), replaced)
        .await
        .unwrap();
}

#[tokio::test]
async fn queries_end_at_their_deadline_and_lookups_are_limited() {
    let mut config = client(&[]);
    config.limits.query_timeout = Duration::from_hours(1);
    config.known_peers = vec![address("10.0.0.1", SILENT_PORT, PeerId::random())];
    let transport = memory(&config.keypair, Dials::default());
    let (handle, _status) = Driver::spawn(config, transport).unwrap();
    let outcomes = handle.call(|driver| {
        let deadline = Instant::now() + Duration::from_millis(50);
        [(); 33].map(|()| {
            let (reply, outcome) = oneshot::channel();
            driver.start_query(b"k".to_vec(), Query::Lookup, deadline, reply);
            outcome
        })
    });
    let [admitted @ .., refused] = outcomes.await.unwrap();
    assert_eq!(refused.await.unwrap().err(), Some(Error::Busy));
    for outcome in admitted {
        let outcome = tokio::time::timeout(Duration::from_mins(1), outcome).await;
        assert!(outcome.unwrap().unwrap().unwrap().is_timed_out);
    }
}

#[tokio::test]
async fn tcp_and_tls_on_loopback() {
    let server = |bootstrap| Config {
        mode: Mode::Server {
            listen: "/ip4/127.0.0.1/tcp/0".parse().unwrap(),
            advertise: vec![],
        },
        bootstrap,
        address_filter: Arc::new(|ip| {
            if ip.is_loopback() {
                Scope::Private
            } else {
                Scope::Forbidden
            }
        }),
        ..client(&[])
    };
    let alpha = Directory::start(server(vec![])).unwrap();
    until(&alpha, |status| !status.addresses.is_empty()).await;
    let addresses = alpha.status().borrow().addresses.clone();
    let beta = Directory::start(server(addresses.clone())).unwrap();
    until(&alpha, |status| status.peers == 1).await;
    let key = [7; KEY_BYTES_MAX];
    let mut largest = record(&key, 1);
    largest.value.resize(VALUE_BYTES_MAX, 0);
    assert_eq!(alpha.publish(&key, largest.value.clone()).await, Ok(1));
    until(&beta, |status| status.held == 1).await;
    alpha.unpublish(&key).await.unwrap();

    let client = Directory::start(Config {
        mode: Mode::Client,
        ..server(addresses)
    })
    .unwrap();
    until(&client, |status| status.peers > 0).await;
    assert_eq!(client.find(&key).await, Ok(Some(largest)));
}
