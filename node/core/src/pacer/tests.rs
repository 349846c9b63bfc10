use super::*;
use crate::placement;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the times and accounts of a minute of random requests.
fn requests(accounts: u64, per_second: u64) -> impl Iterator<Item = (Moment, u64)> {
    (0..60_000_u64).filter_map(move |ms| {
        let random = placement::hash(&ms.to_be_bytes());
        (random % 1_000 < per_second).then_some((Moment(ms), (random >> 32) % accounts))
    })
}

#[test]
fn few_accounts_or_few_requests_never_wait() {
    for (accounts, per_second) in [(BUSY_ACCOUNTS as u64 - 1, 500), (10_000, 3)] {
        let mut pacer = Pacer::default();
        for (now, account) in requests(accounts, per_second) {
            pacer.count(now, account);
            assert_eq!(pacer.join(now, 4), now);
        }
    }
}

/// The second case is idle sessions that sync once a minute.
#[test]
fn node_stays_busy_while_its_load_lasts() {
    for (accounts, per_second) in [(256, 40), (1_000, 17)] {
        let mut pacer = Pacer::default();
        for (now, account) in requests(accounts, per_second) {
            pacer.count(now, account);
            assert!(now.0 < BUSY_MS || pacer.is_busy(now), "{now:?}");
        }
        assert!(!pacer.is_busy(Moment(60_000 + BUSY_MS)));
    }
}

#[test]
fn many_databases_take_turns_with_one_batch_per_cycle() {
    let mut pacer = Pacer::default();
    let mut batches = BTreeMap::<Moment, BTreeSet<u64>>::new();
    for (now, account) in requests(256, 900) {
        pacer.count(now, account);
        let database = placement::hash(format!("db-{}", account % 64).as_bytes());
        assert_eq!(pacer.turn(now, TOGETHER_MAX, database), None);
        if let Some(start) = pacer.turn(now, 64, database) {
            assert!(now <= start && start.since_ms(now) < LENGTH_MAX_MS);
            batches.entry(start).or_default().insert(database);
        }
    }
    let sizes = batches.range(Moment(10_000)..Moment(50_000));
    let sizes: Vec<usize> = sizes.map(|(_, databases)| databases.len()).collect();
    assert!(
        (47 * 64..=48 * 64).contains(&sizes.iter().sum::<usize>()),
        "{sizes:?}"
    );
    assert!(sizes.iter().all(|&size| size <= TOGETHER_MAX), "{sizes:?}");
    assert_eq!(pacer.turn(Moment(60_000 + BUSY_MS), 64, 1), None);
}

#[test]
fn cycle_grows_with_the_databases() {
    for (databases, length_ms) in [(1, 250), (4, 700), (16, 850), (64, 850)] {
        let mut pacer = Pacer::default();
        let mut starts = BTreeSet::new();
        for (now, account) in requests(256, 400) {
            pacer.count(now, account);
            let start = pacer.join(now, databases);
            assert!(start.since_ms(now) <= length_ms);
            starts.insert(start);
        }
        let cycles = starts.range(Moment(10_000)..Moment(50_000)).count() as u64;
        assert!(
            cycles.abs_diff(40_000 / length_ms) <= 1,
            "{cycles} with {databases}"
        );
    }
}

#[test]
fn tick_grows_with_the_load_where_a_database_gains_by_it() {
    let tick_ms = |on_node, on_database, max_ms| {
        let mut pacer = Pacer::default();
        let mut database = Rate::default();
        pacer.count_conversations(Moment(0), on_node);
        database.add(Moment(0), on_database);
        for account in 0..BUSY_ACCOUNTS as u64 {
            pacer.count(Moment(0), account);
        }
        let config = TickConfig {
            max_ms,
            ..TickConfig::default()
        };
        let at = |ms| pacer.tick_ms(Moment(ms), &database, HomePlacement::PerDatabase, 1, config);
        assert_eq!(at(2_000), 0);
        at(1_000)
    };
    assert_eq!(
        [150, 210, 270, 5_000].map(|load| tick_ms(load, load, 20)),
        [0, 10, 20, 20]
    );
    assert_eq!(
        [4, 16, 64].map(|databases| tick_ms(300, 300 / databases, 20)),
        [20, 0, 0]
    );
    assert_eq!(tick_ms(300, 300, 0), 0);
}

#[test]
fn bare_messages_get_a_shorter_tick_at_a_higher_load() {
    let tick_ms = |homes, nodes, load| {
        let mut pacer = Pacer::default();
        let mut database = Rate::default();
        pacer.count_conversations(Moment(0), load);
        database.add(Moment(0), load);
        pacer.tick_ms(Moment(1_000), &database, homes, nodes, TickConfig::default())
    };
    let loads = [400, 1_000, 5_000];
    let server = HomePlacement::PerConversation;
    assert_eq!(loads.map(|load| tick_ms(server, 1, load)), [0, 4, 4]);
    assert_eq!(
        loads.map(|load| tick_ms(HomePlacement::PerDatabase, 1, load)),
        [0, 0, 4]
    );
    assert_eq!([4, 16].map(|nodes| tick_ms(server, nodes, 1_000)), [8, 10]);
}

#[test]
fn cursors_are_saved_less_often_from_a_high_rate_down_to_a_lower_one() {
    let mut pacer = Pacer::default();
    let mut now = Moment(0);
    let is_busy_after = |per_second: usize| {
        for _ in 0..50 {
            now = now.plus_ms(100);
            pacer.count_cursors(now, per_second / 10, 1);
        }
        pacer.is_busy_with_cursors(now)
    };
    assert_eq!(
        [400, 600, 200, 50, 200].map(is_busy_after),
        [false, true, true, false, false]
    );
}

#[test]
fn more_databases_lower_the_rate_for_cursors() {
    for (databases, threshold) in [(1, 500), (4, 125), (64, 62)] {
        let mut pacer = Pacer::default();
        pacer.count_cursors(Moment(0), threshold, databases);
        assert!(!pacer.is_busy_with_cursors(Moment(0)), "{databases} databases");
        pacer.count_cursors(Moment(0), 1, databases);
        assert!(pacer.is_busy_with_cursors(Moment(0)), "{databases} databases");
    }
}
