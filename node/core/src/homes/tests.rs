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

fn nodes(numbers: impl IntoIterator<Item = usize>) -> View {
    let names: Vec<String> = numbers
        .into_iter()
        .map(|number| format!("chat-{number}"))
        .collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    View::clone(&view(&names))
}

fn conversations() -> impl Iterator<Item = ConversationId> {
    (0..1_000_u128).map(|number| ConversationId(number.to_be_bytes()))
}

#[test]
fn one_database_has_its_homes_on_the_best_nodes() {
    let view = nodes(0..5);
    let homes = Homes::new(&servers(1), &view);
    for conversation in conversations() {
        let best = placement::best(&conversation.0, &view).map(|node| &node.name);
        assert_eq!(homes.of(&conversation), best);
    }
}

fn weighted(map: &PartitionMap, numbers: impl IntoIterator<Item = usize>) -> Homes {
    Homes::new(map, &nodes(numbers))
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
        let view = nodes(numbers);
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
    let view = nodes(0..3);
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
