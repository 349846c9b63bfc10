use std::collections::BTreeSet;

use super::*;
use crate::fixture::view;

fn servers(count: usize) -> PartitionMap {
    let database = |number| {
        (
            DatabaseName::new(format!("d{number}")).unwrap(),
            HomePlacement::PerConversation,
        )
    };
    PartitionMap::even(&(0..count).map(database).collect::<Vec<_>>()).unwrap()
}

fn nodes(numbers: impl IntoIterator<Item = usize>, groups_homes: bool) -> View {
    let names: Vec<String> = numbers
        .into_iter()
        .map(|number| format!("chat-{number}"))
        .collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    View::clone(&view(&names)).with_grouped_homes(groups_homes)
}

fn conversations() -> impl Iterator<Item = ConversationId> {
    (0..1_000_u128).map(|number| ConversationId(number.to_be_bytes()))
}

#[test]
fn databases_get_their_share_of_the_nodes_and_every_node_writes() {
    for (node_count, database_count) in (1..=18).flat_map(|nodes| (1..=18).map(move |count| (nodes, count))) {
        let homes = Homes::new(&servers(database_count), &nodes(0..node_count, true));
        let mut loads = std::collections::BTreeMap::<_, usize>::new();
        for writers in &homes.databases {
            let distinct: BTreeSet<_> = writers.nodes.iter().map(|node| &node.name).collect();
            assert_eq!(distinct.len(), node_count.div_ceil(database_count));
            for name in distinct {
                *loads.entry(name).or_default() += 1;
            }
        }
        let most = loads.values().sum::<usize>().div_ceil(node_count);
        assert_eq!(loads.len(), node_count);
        assert!(loads.values().all(|load| *load <= most), "{loads:?}");
    }
}

#[test]
fn homes_are_those_of_released_nodes_until_they_are_grouped_and_with_one_database() {
    for (database_count, groups_homes) in [(4, false), (1, true)] {
        let view = nodes(0..5, groups_homes);
        let homes = Homes::new(&servers(database_count), &view);
        for conversation in conversations() {
            let released = placement::best(&conversation.0, &view).map(|node| &node.name);
            assert_eq!(homes.of(&conversation), released);
        }
    }
}

#[test]
fn losing_one_of_sixteen_nodes_moves_few_homes() {
    let map = servers(16);
    let before = Homes::new(&map, &nodes(0..16, true));
    let mut moved = 0;
    for lost in 0..16 {
        let after = Homes::new(&map, &nodes((0..16).filter(|node| *node != lost), true));
        moved += conversations()
            .filter(|one| before.of(one) != after.of(one))
            .count();
    }
    assert!(moved / 16 < 250, "{} of 1,000 on average", moved / 16);
}

#[test]
fn grouped_writers_are_the_same_in_every_version() {
    let homes = Homes::new(&servers(4), &nodes(0..4, true));
    let writers = homes
        .databases
        .iter()
        .map(|writers| writers.nodes[0].name.as_str());
    assert_eq!(
        writers.collect::<Vec<_>>(),
        ["chat-1", "chat-0", "chat-2", "chat-3"]
    );
}

fn weighted(map: &PartitionMap, numbers: impl IntoIterator<Item = usize>) -> Homes {
    Homes::new(map, &nodes(numbers, true).with_weighted_homes(true))
}

#[test]
fn one_node_more_or_fewer_moves_at_most_three_shares_of_the_weighted_homes() {
    for (count, databases) in [(4, 4), (16, 4), (20, 16), (64, 16)] {
        let map = servers(databases);
        let before = weighted(&map, 0..count);
        let without = |lost| weighted(&map, (0..count).filter(|node| *node != lost));
        for after in [weighted(&map, 0..=count), without(1), without(count - 1)] {
            let moved = conversations().filter(|one| before.of(one) != after.of(one));
            assert!(
                moved.count() * count <= 3_000,
                "{count} nodes, {databases} databases"
            );
        }
    }
}

#[test]
fn weights_cover_every_database_with_few_writers_and_overload_no_node() {
    let names: Vec<_> = (0..16)
        .map(|number| DatabaseName::new(format!("d{number}")).unwrap())
        .collect();
    for seed in 0..200_u64 {
        let draw = |salt: usize| placement::hash(format!("{seed} {salt}").as_bytes());
        let count = 1 + (draw(100) % 16) as usize;
        let databases: Vec<_> = (0..count)
            .map(|index| (&names[index], 1 + draw(index) % 65_536))
            .collect();
        let numbers = (0..=(draw(101) % 70) as usize).filter(|node| *node == 0 || draw(200 + node) % 8 > 0);
        let view = nodes(numbers, true);
        let size = view.nodes().len();
        let assigned = weights::assign(&databases, view.nodes());
        for ((_, slots), weights) in databases.iter().zip(&assigned) {
            assert_eq!(weights.iter().sum::<u64>().div_ceil(100 * size as u64), *slots);
        }
        let mean = assigned.iter().flatten().sum::<u64>() / size as u64;
        for node in 0..size {
            let load: u64 = assigned.iter().map(|weights| weights[node]).sum();
            assert!(load > 0 && 4 * load <= 5 * mean, "seed {seed}");
        }
        let writers = assigned.iter().flatten().filter(|weight| **weight > 0);
        assert!(writers.count() <= 2 * size + count, "seed {seed}");
    }
}

#[test]
fn homes_follow_the_weights() {
    let view = nodes(0..3, true);
    let shares = [100, 300, 600];
    for (node, share) in view.nodes().iter().zip(shares) {
        let homes =
            conversations().filter(|one| weights::choose(&one.0, view.nodes(), &shares) == Some(node));
        assert!(share.abs_diff(homes.count() as u64) < 40);
    }
    for one in conversations() {
        assert_eq!(
            weights::choose(&one.0, view.nodes(), &[7; 3]),
            placement::best(&one.0, &view)
        );
    }
}

#[test]
fn weighted_homes_are_the_same_in_every_version() {
    let homes = weighted(&servers(4), 0..5);
    let names: String = conversations()
        .map(|one| homes.of(&one).unwrap().as_str())
        .collect();
    assert_eq!(placement::hash(names.as_bytes()), 7_735_280_431_886_416_236);
}
