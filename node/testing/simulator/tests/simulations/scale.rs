//! A message costs the same in a larger cluster, except for each database's cycle, and a fault costs its own
//! share. `--nocapture` prints the counts.

#![allow(clippy::print_stdout, reason = "the counts are for the manual")]

use tim_simulator::scale::{Cluster, Fault};

/// Messages per second and node.
const BUSY: u64 = 32;
const LIGHT: u64 = 2;
/// Covers a fault, its detection and the repairs.
const FAULT_MS: u64 = 8_000;

/// Returns the peer items and the database calls per direct message.
fn cost_of_a_message(cluster: &mut Cluster, nodes: usize) -> [f64; 2] {
    cluster.send_to_room();
    let room = cluster.run(3_000, 0);
    assert!(room.peer_items <= nodes + 1, "{room:?}");
    assert_eq!(
        (room.lookups, room.conversations_read, cluster.undelivered()),
        (0, 0, 0)
    );
    let idle = cluster.run(1_000, 0);
    assert_eq!(
        (idle.journal_reads, idle.batches, idle.peer_items),
        (nodes * nodes / 4, 0, 0)
    );

    // Each run sends one message in every conversation. The first loads them.
    cluster.run(2_000, BUSY);
    let busy = cluster.run(2_000, BUSY);
    assert_eq!(busy.conversations_read, 0);
    let cost =
        [busy.peer_items, busy.journal_reads + busy.batches].map(|count| count as f64 / busy.messages as f64);
    println!(
        "{nodes} nodes: {cost:.2?} per direct message, {} items for the room",
        room.peer_items
    );
    cost
}

fn check_faults(cluster: &mut Cluster, nodes: usize) {
    // The nodes stop being busy.
    cluster.run(6_000, 0);
    for fault in [Fault::Kill, Fault::Join, Fault::Drain, Fault::Join, Fault::Freeze] {
        cluster.inject(fault);
        assert_eq!(cluster.run(FAULT_MS, 0).batches, 0, "{fault:?}");
    }
    cluster.run(FAULT_MS, LIGHT);
    let healthy = cluster.run(FAULT_MS, LIGHT);
    println!("{nodes} nodes, healthy: {healthy:?}");
    for fault in [
        Fault::Kill,
        Fault::Join,
        Fault::Drain,
        Fault::Join,
        Fault::Freeze,
        Fault::Slow,
    ] {
        cluster.inject(fault);
        let work = cluster.run(FAULT_MS, LIGHT);
        println!("{nodes} nodes, {fault:?}: {work:?}");
        assert!(work.conversations_read <= cluster.conversations() / nodes);
        if matches!(fault, Fault::Kill | Fault::Slow) {
            assert!(work.batches * 10 <= healthy.batches * 11);
            assert!(work.journal_reads * 10 <= healthy.journal_reads * 11);
        }
    }
    cluster.run(FAULT_MS, 0);
    assert_eq!(cluster.undelivered(), 0);
}

#[test]
fn messages_and_faults_cost_no_more_at_16_and_64_nodes_than_at_4() {
    let costs = [4, 16, 64].map(|nodes| {
        let mut cluster = Cluster::new(nodes);
        let cost = cost_of_a_message(&mut cluster, nodes);
        check_faults(&mut cluster, nodes);
        cost
    });
    for (databases, [items, calls]) in [1_u64, 4, 16].into_iter().zip(costs) {
        // The cycle grows at most to 850 ms. Beyond four databases, each costs a node up to five calls a
        // second: a poll, and three in each cycle.
        let cycles = (5 * databases.saturating_sub(4)) as f64 / BUSY as f64;
        assert!(
            items <= 1.35 * costs[0][0] && calls <= 1.35 * costs[0][1] + cycles,
            "{costs:?}"
        );
    }
}
