//! A restore divides the slots by the backup's size, or is refused before it writes.

use super::*;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use tim_backup::{Capacities, Sizes};
use tim_core::id::Slot;
use tim_core::placement::SLOT_COUNT;

fn databases(count: usize, capacity: u64) -> (Capacities, PartitionMap) {
    let names = Vec::from_iter((0..count).map(|index| DatabaseName::new(format!("db-{index}")).unwrap()));
    let capacities = Capacities {
        bytes: names.iter().map(|name| (name.clone(), capacity)).collect(),
        spares: Vec::new(),
    };
    let homes = Vec::from_iter(
        names
            .into_iter()
            .map(|name| (name, HomePlacement::PerConversation)),
    );
    (capacities, PartitionMap::even(&homes).unwrap())
}

#[test]
fn the_advised_number_of_databases_holds_the_rows() {
    for seed in 0..40 {
        let mut random = StdRng::seed_from_u64(seed);
        let crowded = SLOT_COUNT >> random.random_range(0..3);
        let rows = Vec::from_iter((0..random.random_range(1..60)).map(|_| {
            let slot = Slot(random.random_range(0..crowded));
            (slot, f64::from(random.random_range(1..400)))
        }));
        let mut sizes = Sizes::default();
        rows.iter().for_each(|(slot, bytes)| sizes.add(*slot, *bytes));
        let count = random.random_range(1..4);
        let (capacities, configured) = databases(count, 1_000);
        let map = capacities.fit(&sizes, &configured).unwrap_or_else(|refusal| {
            let (_, rest) = refusal.observed().split_once(" needs ").unwrap();
            let further: usize = rest.split_once(" more ").unwrap().0.parse().unwrap();
            let (capacities, configured) = databases(count + further, 1_000);
            capacities.fit(&sizes, &configured).unwrap()
        });
        for name in map.databases() {
            let own = rows
                .iter()
                .filter(|(slot, _)| map.range_of(*slot).database == *name);
            assert!(own.map(|(_, bytes)| bytes).sum::<f64>() <= 900.0, "seed {seed}");
        }
    }
}

#[test]
fn a_spare_gets_slots_only_if_the_others_are_too_small() {
    let (mut capacities, configured) = databases(1, 1_000);
    capacities.spares.push(DatabaseName::new("spare").unwrap());
    let mut sizes = Sizes::default();
    sizes.add(Slot(0), 700.0);
    assert_eq!(capacities.fit(&sizes, &configured).unwrap(), configured);
    sizes.add(Slot(9_000), 700.0);
    assert_eq!(capacities.fit(&sizes, &configured).unwrap().databases().len(), 2);
}

#[tokio::test]
async fn a_backup_that_does_not_fit_is_refused_before_any_write() {
    let source = Site::new("old", 1);
    let store = source.fill(&[100]).await;
    let place = place(&source.directory.path().join("backup"));
    source.back_up(&store, &place).await.unwrap();
    let site = Site::new("new", 1);
    let mut target = site.target(&place, STALL_LIMIT);
    let name = site.map.ranges()[0].database.clone();
    target.capacities.bytes.insert(name.clone(), 100);
    assert_eq!(code(restore(&target, &place).await), "TIM-S235");
    assert!(target.databases.inspect().await.unwrap().unwrap().is_new());
    target.capacities.bytes.insert(name, 100_000);
    restore(&target, &place).await.unwrap().unwrap();
    site.check(&[Some(100)]).await;
}
