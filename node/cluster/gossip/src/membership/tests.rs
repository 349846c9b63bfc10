use super::core::{Core, Effect, Event, Outside};
use super::identity::MemberState;
use super::settings::Settings;
use super::simulation::{Cluster, address, identity, name};
use tim_core::id::Generation;
use tim_core::time::Moment;

#[test]
fn a_dead_node_is_seen_by_all_within_three_seconds() {
    for n_nodes in [3, 5, 16] {
        for seed in 0..10 {
            let mut cluster = Cluster::formed(n_nodes, seed);
            cluster.run(1_000 + seed * 37);
            cluster.nodes[n_nodes - 1].dead = true;
            let seen = cluster.run_until(3_000, |cluster| {
                (0..n_nodes - 1).all(|index| !cluster.sees(index, n_nodes - 1))
            });
            assert!(seen, "{n_nodes} nodes, seed {seed}");
            assert!((0..n_nodes - 1).all(|index| cluster.serving(index).len() == n_nodes - 1));
        }
    }
}

/// Returns clusters of several sizes, at different phases of their probe cycle, whose first node begins to
/// stall.
fn stalled_for(milliseconds: u64) -> impl Iterator<Item = Cluster> {
    (0..15)
        .zip([3, 5, 16].into_iter().cycle())
        .map(move |(seed, n_nodes)| {
            let mut cluster = Cluster::formed(n_nodes, seed);
            cluster.run(1_000 + seed * 37);
            cluster.nodes[0].stalled_until = cluster.now.plus_ms(milliseconds);
            cluster
        })
}

#[test]
fn a_three_second_stall_ejects_no_node() {
    for (seed, mut cluster) in stalled_for(3_000).enumerate() {
        let n_nodes = cluster.nodes.len();
        let ejected = cluster.run_until(10_000, |cluster| {
            (0..n_nodes).any(|index| cluster.n_serving(index) < n_nodes)
        });
        assert!(!ejected, "seed {seed}");
    }
}

#[test]
fn a_silent_node_is_ejected_within_six_seconds() {
    for (seed, mut cluster) in stalled_for(60_000).enumerate() {
        let ejected = cluster.run_until(6_000, |cluster| {
            (1..cluster.nodes.len()).all(|index| !cluster.sees(index, 0))
        });
        assert!(ejected, "seed {seed}");
    }
}

fn assert_no_false_alarm_at_thirty_percent_loss(n_nodes: usize, seed: u64) {
    let mut cluster = Cluster::formed(n_nodes, seed);
    cluster.loss = 0.3;
    let whole = |cluster: &Cluster| (0..n_nodes).all(|index| cluster.n_serving(index) == n_nodes);
    let alarm = cluster.run_until(600_000, |cluster| !whole(cluster));
    assert!(!alarm, "{n_nodes} nodes, seed {seed}, at {:?}", cluster.now);
    assert!(cluster.nodes.iter().all(|node| node.outs.is_empty()));
}

#[test]
#[ignore = "slow"]
fn no_false_alarm_in_ten_minutes_at_thirty_percent_loss() {
    assert_no_false_alarm_at_thirty_percent_loss(3, 0);
}

#[test]
#[ignore = "slow"]
fn full_no_false_alarm_in_larger_clusters() {
    for (n_nodes, seed) in [(3, 1), (5, 4), (16, 6)] {
        assert_no_false_alarm_at_thirty_percent_loss(n_nodes, seed);
    }
}

#[test]
fn a_draining_node_leaves_the_view_and_stays_a_member() {
    let mut cluster = Cluster::formed(3, 1);
    cluster.event(0, Event::State(MemberState::Draining));
    assert!(!cluster.sees(0, 0), "it leaves its own view at once");
    assert!(cluster.run_until(3_000, |cluster| (1..3).all(|index| {
        !cluster.sees(index, 0) && cluster.nodes[index].core.members().get(&name(0)).is_some()
    })));
    cluster.event(0, Event::State(MemberState::Serving));
    assert!(cluster.run_until(3_000, |cluster| (0..3).all(|index| cluster.sees(index, 0))));
}

#[test]
fn a_leaving_node_is_gone_without_suspicion() {
    let mut cluster = Cluster::formed(5, 2);
    cluster.event(4, Event::Leave);
    assert_eq!(cluster.nodes[4].outs, [Outside::Left]);
    cluster.nodes[4].dead = true;
    let gone = cluster.run_until(1_000, |cluster| (0..4).all(|index| !cluster.sees(index, 4)));
    assert!(gone, "faster than failure detection");
}

#[test]
fn stalled_node_is_out_until_it_rejoins_with_a_new_generation() {
    let mut cluster = Cluster::formed(3, 3);
    cluster.event(2, Event::Stopped);
    assert!(!cluster.sees(2, 2));
    assert!(cluster.run_until(5_000, |cluster| !cluster.sees(0, 2) && !cluster.sees(1, 2)));
    cluster.event(2, Event::Rejoin(Generation(2)));
    cluster.event(2, Event::State(MemberState::Serving));
    assert!(cluster.run_until(5_000, |cluster| {
        (0..3).all(|index| {
            let view = cluster.nodes[index].core.members().view();
            view.get(&name(2))
                .is_some_and(|node| node.boot_generation == Generation(2))
        })
    }));
    assert!((0..3).all(|index| cluster.serving(index).len() == 3));
}

#[test]
fn node_declared_dead_learns_of_it_and_leaves() {
    let mut cluster = Cluster::formed(3, 4);
    cluster.cut.extend([(0, 2), (1, 2)]);
    assert!(cluster.run_until(5_000, |cluster| !cluster.sees(0, 2) && !cluster.sees(1, 2)));
    cluster.cut.clear();
    let told = cluster.run_until(30_000, |cluster| {
        (0..3).any(|index| !cluster.nodes[index].outs.is_empty())
    });
    assert!(told, "a node learns that it was declared dead");
    assert!(
        cluster
            .nodes
            .iter()
            .flat_map(|node| &node.outs)
            .all(|out| *out == Outside::DeclaredDead)
    );
}

#[test]
fn node_that_cannot_receive_is_the_only_one_to_rejoin() {
    for (seed, (n_nodes, deaf_ms)) in (0..).zip([(3, 6_000), (3, 20_000), (5, 6_000), (8, 10_000)]) {
        let mut cluster = Cluster::formed(n_nodes, seed);
        cluster.run(1_000);
        cluster.deaf = Some(0);
        cluster.run(deaf_ms);
        assert!(
            (1..n_nodes).all(|index| cluster.n_serving(index) == n_nodes - 1),
            "seed {seed}"
        );
        cluster.deaf = None;
        assert!(cluster.run_until(10_000, |cluster| !cluster.nodes[0].outs.is_empty()));
        cluster.event(0, Event::Rejoin(Generation(2)));
        cluster.event(0, Event::State(MemberState::Serving));
        cluster.run(6_000);
        assert!(
            (0..n_nodes).all(|index| cluster.n_serving(index) == n_nodes),
            "seed {seed}"
        );
        assert!(
            cluster.nodes[1..].iter().all(|node| node.outs.is_empty()),
            "seed {seed}"
        );
    }
}

#[test]
fn partition_heals_when_the_ejected_nodes_rejoin() {
    let mut cluster = Cluster::formed(5, 5);
    for one in 0..2 {
        cluster.cut.extend((2..5).map(|other| (one, other)));
    }
    assert!(cluster.run_until(10_000, |cluster| cluster.serving(0).len() == 2
        && cluster.serving(2).len() == 3));
    cluster.cut.clear();
    let mut generation = 1;
    for _ in 0..600 {
        cluster.run(100);
        for index in 0..5 {
            if cluster.nodes[index].outs.pop().is_some() {
                generation += 1;
                cluster.event(index, Event::Rejoin(Generation(generation)));
                cluster.event(index, Event::State(MemberState::Serving));
            }
        }
    }
    assert!((0..5).all(|index| cluster.serving(index).len() == 5));
}

#[test]
fn member_that_refuted_a_suspicion_is_not_declared_dead() {
    // Loss causes suspicions. Each is refuted, and its timer expires afterwards.
    let mut cluster = Cluster::formed(3, 0);
    cluster.loss = 0.3;
    cluster.run(20_000);
    assert!(cluster.nodes.iter().all(|node| node.outs.is_empty()));
}

#[test]
fn restarted_node_replaces_its_previous_generation() {
    let mut cluster = Cluster::formed(3, 6);
    cluster.nodes[1].core = Core::new(identity(1, 2), &Settings::default(), 99);
    cluster.event(1, Event::Announce(vec![address(0)]));
    cluster.event(1, Event::State(MemberState::Serving));
    assert!(cluster.run_until(3_000, |cluster| {
        (0..3).all(|index| {
            let view = cluster.nodes[index].core.members().view();
            view.get(&name(1))
                .is_some_and(|node| node.boot_generation == Generation(2))
        })
    }));
}

#[test]
fn outdated_generation_is_declared_dead_at_once() {
    let mut cluster = Cluster::formed(3, 7);
    cluster.nodes[1].core = Core::new(identity(1, 0), &Settings::default(), 99);
    cluster.event(1, Event::Announce(vec![address(0)]));
    assert!(cluster.run_until(1_000, |cluster| cluster.nodes[1].outs == [Outside::DeclaredDead]));
}

#[test]
fn simulation_is_deterministic() {
    let trace = || {
        let mut cluster = Cluster::formed(5, 8);
        cluster.loss = 0.2;
        cluster.run(20_000);
        (
            cluster.now,
            (0..5)
                .map(|index| cluster.nodes[index].core.deadline())
                .collect::<Vec<_>>(),
        )
    };
    assert_eq!(trace(), trace());
}

#[test]
fn junk_is_refused_and_changes_nothing() {
    let mut core = Core::new(identity(0, 1), &Settings::default(), 1);
    let before = core.members().clone();
    for junk in [vec![], vec![0], vec![0xff; 300], b"chat".to_vec()] {
        let mut effects = Vec::new();
        core.handle(Moment(1), Event::Payload(junk), &mut effects);
        assert_eq!(effects, [Effect::Malformed]);
        assert_eq!(core.members(), &before);
    }
}
