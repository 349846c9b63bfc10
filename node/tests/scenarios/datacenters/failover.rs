//! Clients fail over when their data centre is killed under load.

use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::load::at;
use crate::support::raw::DOMAIN;
use crate::support::{TestCluster, WAIT_TIMEOUT, Wait, eventually, sqlite};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tim_client::{Client, Credentials, Event, Events, Options};
use tim_wire::TimMessage;
use tim_wire::structs::operation;

const EARLY: usize = 20;
const ALL: usize = 200;

/// The client knows only this cluster, and shows every repeated delivery.
async fn connect(cluster: &TestCluster, name: &str) -> (Client, Events) {
    let mut options = Options::new(at(cluster, [0]), Credentials::password(name, "secret", DOMAIN));
    options.limits.remembered_max = 0;
    options.limits.send_timeout = WAIT_TIMEOUT;
    Box::pin(Client::connect_with_failover(options)).await.unwrap()
}

fn numbers(messages: &[TimMessage]) -> impl Iterator<Item = (usize, i64)> {
    let number = |message: &TimMessage| Some((message.data_string.as_ref()?.parse().ok()?, message.mid?));
    messages.iter().filter_map(number)
}

/// Counts deliveries by message number until `count` different ones have arrived.
async fn receive(client: &Client, events: &mut Events, counts: &mut BTreeMap<usize, usize>, count: usize) {
    while counts.len() < count {
        let event = tokio::time::timeout(WAIT_TIMEOUT, events.next())
            .await
            .unwrap()
            .unwrap();
        if matches!(event, Event::Connected { .. }) {
            client.request_offline().await.ok();
        }
        for (number, _) in numbers(event.messages()) {
            *counts.entry(number).or_default() += 1;
        }
    }
}

/// Returns the whole history as pairs of `mid` and message number.
async fn history(client: &Client, peer: &str) -> BTreeSet<(i64, usize)> {
    let mut listed = BTreeSet::new();
    loop {
        let before = listed.len();
        let oldest = listed.first().map(|(mid, _)| *mid);
        let page = client.history(peer, oldest, 100).await.unwrap();
        listed.extend(numbers(&page).map(|(number, mid)| (mid, number)));
        if listed.len() == before {
            return listed;
        }
    }
}

/// Waits until west has stored that both accounts have confirmed the early messages.
async fn await_cursors_in_west(deployment: &Deployment) {
    let sum = |site: usize, sql: &str| sqlite::sum(&deployment[site].directory.path().join("data"), sql);
    // No other conversation is that long.
    let newest = format!("SELECT COALESCE(MAX(seq), 0) FROM tim_message WHERE seq >= {EARLY}");
    let newest = sum(EAST, &newest);
    let cursors = format!("SELECT COUNT(*) FROM tim_member WHERE position >= {newest}");
    eventually("the cursors arrive", async || sum(WEST, &cursors) == 2).await;
}

/// Kills real processes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn clients_of_a_killed_data_center_fail_over_and_lose_nothing() {
    let mut deployment = Deployment::start(&[1, 1]).await;
    let (_, to) = deployment[EAST].friends("alice", "bob").await;
    let (alice, _) = connect(&deployment[EAST], "alice").await;
    let (bob, mut events) = connect(&deployment[EAST], "bob").await;
    assert_eq!(alice.data_center(), Some("east"));
    let submit = async |number: usize| {
        let mut message = TimMessage::direct(&to, operation::NORMAL);
        message.data_string = Some(number.to_string());
        alice.submit(message).await
    };
    let mut counts = BTreeMap::new();
    for number in 0..EARLY {
        submit(number).await.unwrap().await.unwrap();
    }
    receive(&bob, &mut events, &mut counts, EARLY).await;
    await_cursors_in_west(&deployment).await;
    deployment.in_sync().await;

    // The latency leaves acknowledged messages behind in east, and makes west store some of the resent ones
    // as twins.
    deployment.delay(EAST, WEST, Duration::from_millis(200));
    let mut receipts = std::collections::VecDeque::new();
    for number in EARLY..ALL {
        receipts.push_back(submit(number).await.unwrap());
        if number < ALL / 2 && receipts.len() > 8 {
            receipts.pop_front().unwrap().await.unwrap();
        } else if number == ALL / 2 {
            deployment.kill(EAST);
        }
    }
    for receipt in receipts {
        receipt.await.unwrap();
    }
    assert_eq!(alice.data_center(), Some("west"));

    deployment.heal(EAST, WEST);
    deployment.run(EAST).await;
    receive(&bob, &mut events, &mut counts, ALL).await;
    assert!(counts.values().take(EARLY).all(|count| *count == 1), "{counts:?}");
    let (returned, _events) = connect(&deployment[EAST], "alice").await;
    let mut wait = Wait::start();
    let listed = loop {
        deployment.in_sync().await;
        let east = history(&returned, &to).await;
        let west = history(&alice, &to).await;
        if east == west {
            break east;
        }
        assert!(wait.progresses(|| (east.len(), west.len())), "{east:?}\n{west:?}");
    };
    let mut listed: Vec<usize> = listed.into_iter().map(|(_, number)| number).collect();
    listed.sort_unstable();
    assert_eq!(listed, Vec::from_iter(0..ALL));
}
