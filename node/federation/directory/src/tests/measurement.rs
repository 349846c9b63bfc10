//! Lookup success among 200 swarms.
//!
//! The swarms join through one peer. Lookups come from clients, which hold no copy, and succeed only with the
//! latest version. Stopped peers refuse connections at once.

use super::support::*;
use crate::*;
use futures::{StreamExt, stream};
use tokio::time::Instant;

const SWARMS: usize = 200;
const LIARS: usize = SWARMS * 3 / 10;
const KEYS: usize = 50;

struct Node {
    identity: Identity,
    directory: Directory,
}

fn start_with_default_limits(config: Config) -> Directory {
    start(Config {
        limits: Limits::default(),
        ..config
    })
}

async fn join(nodes: &mut Vec<Node>) {
    while nodes.len() < SWARMS {
        // Joins overlap, because each waits 500 ms before its first refresh.
        let first = nodes.len();
        for _ in first..SWARMS.min(first + 10) {
            let identity = Identity::new();
            let bootstrap = nodes.first().map_or(&identity, |node| &node.identity);
            let directory = start_with_default_limits(identity.server(&[bootstrap]));
            nodes.push(Node { identity, directory });
        }
        for node in &nodes[first..] {
            until(&node.directory, |status| status.refreshes > 0).await;
        }
    }
}

fn keys(prefix: &str) -> Vec<Vec<u8>> {
    (0..KEYS)
        .map(|index| format!("{prefix}-{index:02}").into_bytes())
        .collect()
}

/// Publishes version 2 once, from a client that then stops. A failed publication counts against the lookups.
async fn publish(nodes: &[Node], keys: &[Vec<u8>]) {
    let publisher = start_with_default_limits(client(&[&nodes[0].identity]));
    until(&publisher, |status| status.refreshes > 0).await;
    let mut copies = Vec::new();
    for key in keys {
        copies.push(publisher.publish(key, value(key, 2)).await.unwrap_or(0));
    }
    publisher.stop().await;
    copies.sort_unstable();
    println!(
        "confirmed copies: minimum {}, median {}",
        copies[0],
        copies[KEYS / 2]
    );
}

/// Prints the success rates and returns whether disjoint paths met the target, in tenths of a percent.
async fn measure(name: &str, nodes: &[Node], keys: &[Vec<u8>], target: usize) -> bool {
    let mut is_met = false;
    for disjoint_paths in [true, false] {
        // 1,000 lookups resolve 99.9 %. The others are fewer, to save CPU time.
        let clients = if disjoint_paths && target > 990 { 20 } else { 4 };
        let mut found = 0;
        let started = Instant::now();
        for node in nodes.iter().step_by(4).take(clients) {
            let known_peers = node.directory.known_peers().await.unwrap();
            let client = start_with_default_limits(Config {
                known_peers,
                disjoint_paths,
                ..client(&[])
            });
            let lookups = keys
                .iter()
                .map(async |key| client.find(key).await == Ok(Some(record(key, 2))));
            let results: Vec<_> = stream::iter(lookups).buffer_unordered(2).collect().await;
            found += results.into_iter().filter(|is_found| *is_found).count();
            client.stop().await;
        }
        let total = clients * KEYS;
        println!(
            "{name}, disjoint paths {disjoint_paths}: {found} of {total}, {:.1} % (target {:.1} %), in {:.0?}",
            100.0 * found as f64 / total as f64,
            target as f64 / 10.0,
            started.elapsed(),
        );
        is_met |= disjoint_paths && found * 1_000 >= total * target;
    }
    is_met
}

/// Liars keep their IDs and places in routing tables, discard puts, and return an old or forged version.
/// Half of them name only other liars; the others name the closest honest peers at false addresses.
fn lie(liars: &[Node], honest: &[Node], keys: &[Vec<u8>]) -> Vec<tokio::task::JoinHandle<()>> {
    let scripts = liars.iter().enumerate().map(|(index, liar)| {
        let false_address = |node: &Node| address(&format!("10.1.0.{index}"), CLOSED_PORT, node.identity.id);
        let peers = match index % 2 {
            0 => liars.iter().map(|node| node.identity.address()).collect(),
            _ => honest.iter().map(false_address).collect(),
        };
        let records = keys.iter().map(|key| match index / 2 % 2 {
            0 => (key.clone(), value(key, 1)),
            _ => (key.clone(), value(b"forged", 3)),
        });
        liar.identity.script(peers, records.collect())
    });
    scripts.collect()
}

#[tokio::test]
#[ignore = "takes minutes"]
async fn full_lookup_success_among_200_swarms() {
    let mut nodes = Vec::new();
    let started = Instant::now();
    join(&mut nodes).await;
    println!("{SWARMS} swarms joined in {:.0?}", started.elapsed());
    let first_keys = keys("first");
    let second_keys = keys("second");
    publish(&nodes, &first_keys).await;
    let honest = measure("honest", &nodes, &first_keys, 999).await;

    let liars = nodes.split_off(SWARMS - LIARS);
    for liar in &liars {
        liar.directory.stop().await;
    }
    let scripts = lie(&liars, &nodes, &second_keys);
    publish(&nodes, &second_keys).await;
    let lying = measure("30 % lying", &nodes, &second_keys, 990).await;

    // The liars have lost their records, so they are among the replaced half.
    scripts.iter().for_each(tokio::task::JoinHandle::abort);
    for node in nodes.split_off(SWARMS / 2) {
        node.directory.stop().await;
    }
    join(&mut nodes).await;
    // Alternates clients between the tables of old and new peers.
    for index in (4..SWARMS / 2).step_by(8) {
        nodes.swap(index, index + SWARMS / 2);
    }
    let replaced = measure("half replaced", &nodes, &first_keys, 990).await;
    assert_eq!([honest, lying, replaced], [true; 3]);
}
