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
