//! The account index: its query plans, the scan for older rows, and the cost of a page.

#![allow(clippy::print_stdout, reason = "the benchmark prints its results")]

use std::ops::Range;
use std::time::Instant;

use tim_core::border::account::Provenance;
use tim_core::conversation::{RoomOperation, SentMessages};
use tim_core::id::{AccountId, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_core::tenant::Tenant;
use tim_store::account_index::{self, Filter, Indexed, Kind};
use tim_store::deletion::Deletion;
use tim_store::erase::{self, DeletedId};
use tim_store::{Account, AccountPosition, Database, account, block};

use crate::room::Room;
use crate::support::{EPOCH, Engine, Fresh, NOW_NS, Raw, account, on_every_engine};

on_every_engine!(
    page_reads_its_own_index_in_order,
    scan_adds_and_corrects_the_rows_of_older_nodes,
    freed_account_id_is_listed_only_for_its_next_owner,
    freed_room_id_is_listed_only_for_its_next_owner,
    #[ignore = "slow"]
    full_page_time_by_number_of_accounts,
);

/// The size of a page, and of the small tenant.
const PAGE: usize = 50;

fn numbered(number: usize, domain: &str) -> Account {
    Account {
        id: account(&format!("user{number}")),
        password_hash: "hash".to_owned(),
        created_ns: NOW_NS,
        profile: Vec::new(),
        revoked_ms: 0,
        provenance: Provenance::Unknown,
        name: None,
        domain: Some(domain.to_owned()),
    }
}

async fn fill(database: &Database, numbers: Range<usize>) {
    let domain = |number: usize| if number < PAGE { "small" } else { "large" };
    let accounts = Vec::from_iter(numbers.map(|number| (numbered(number, domain(number)), EPOCH)));
    account::create_many(database, &accounts).await.unwrap();
}

/// Counts the rows of the small and of the large tenant.
async fn counts(database: &Database, kind: Kind) -> [u64; 2] {
    let mut counts = [0; 2];
    for (count, tenant) in counts.iter_mut().zip(["small", "large"].map(Tenant::new)) {
        (*count, _) = account_index::count_in_range(database, EPOCH, kind, &tenant, Slot(0))
            .await
            .unwrap();
    }
    counts
}

async fn create_room(database: &Database, name: &str) -> Room {
    let mut room = Room::named(name);
    let founder = account("user0");
    let creation = room.submission(&founder, &founder, RoomOperation::Create, room.creation());
    room.run(database, vec![creation]).await;
    room
}

async fn settle(database: &Database, domain: &str) {
    let pending = page(database, Filter::Pending, 0).await.into_iter();
    let settled = Vec::from_iter(pending.map(|row| (row, Some(Tenant::new(domain)))));
    account_index::settle(database, EPOCH, &settled).await.unwrap();
}

/// Frees all IDs as 0.4.0 does, which leaves their index rows. Those get the version of a subject that has
/// changed often.
async fn free_as_older_node(fresh: &Fresh, tables: &[&str]) {
    let mut raw = Raw::open(fresh).await;
    raw.run("UPDATE tim_directory SET version = version * 10").await;
    for table in tables {
        raw.run(&format!("DELETE FROM {table}")).await;
    }
}

async fn page(database: &Database, filter: Filter<'_>, slot: u32) -> Vec<Indexed> {
    let after = AccountPosition {
        slot: Slot(slot),
        ..AccountPosition::default()
    };
    account_index::list_in_range(database, EPOCH, filter, after, PAGE)
        .await
        .unwrap()
        .0
}

async fn analyze(fresh: &Fresh) {
    let statement = match fresh.engine {
        Engine::MariaDb => "ANALYZE TABLE tim_directory, tim_account",
        Engine::Sqlite | Engine::Postgres => "ANALYZE",
    };
    Raw::open(fresh).await.run(statement).await;
}

async fn scan(database: &Database) {
    let mut from = Slot(0);
    while from.0 < SLOT_COUNT {
        from = account_index::index_slots(database, EPOCH, from).await.unwrap();
    }
}

/// A plan is recorded for the large tenant, where the primary key is most tempting, and may be reused for the
/// small one.
async fn page_reads_its_own_index_in_order(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let [small, large] = ["small", "large"].map(Tenant::new);
    fill(&database, 0..1_500).await;
    analyze(&fresh).await;
    database.explain_from_now_on();
    for (filter, rows) in [
        (Filter::Within(Kind::People, &large), PAGE),
        (Filter::Within(Kind::People, &small), PAGE),
        (Filter::All(Kind::People), PAGE),
        (Filter::All(Kind::Bots), 0),
        (Filter::Pending, 0),
    ] {
        assert_eq!(page(&database, filter, 0).await.len(), rows, "{filter:?}");
    }
    let plans = database.explained();
    for column in ["tenant", "kind", "pending"] {
        let query = plans
            .iter()
            .find(|one| one.text.contains(&format!("ORDER BY {column}")))
            .unwrap();
        let has = |text: &str| query.plan.iter().any(|line| line.contains(text));
        let sorts = ["Sort", "filesort", "TEMP B-TREE"].into_iter().any(has);
        assert!(
            has(&format!("tim_directory_{column}")) && !sorts && query.reads_all_of.is_empty(),
            "{query:#?}"
        );
    }
}

async fn scan_adds_and_corrects_the_rows_of_older_nodes(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let small = Tenant::new("small");
    let count = async |kind: Kind| {
        account_index::count_in_range(&database, EPOCH, kind, &small, Slot(0))
            .await
            .unwrap()
            .0
    };
    fill(&database, 0..1_100).await;
    let room = create_room(&database, "room").await;
    fresh
        .sql("DELETE FROM tim_directory WHERE slot > 500000 OR pending = 1")
        .await;
    fresh.sql("UPDATE tim_directory SET tenant = subject").await;
    assert_eq!(count(Kind::People).await, 0);
    scan(&database).await;
    assert_eq!(
        (count(Kind::People).await, count(Kind::Deletions).await),
        (PAGE as u64, 0)
    );

    // A settlement that has read the founder before it changed its tenant has no effect.
    let stale = page(&database, Filter::Pending, 0).await.remove(0);
    account_index::unsettle_rooms(&database, &[(room.conversation, EPOCH)])
        .await
        .unwrap();
    let current = page(&database, Filter::Pending, 0).await.remove(0);
    for (read, rooms) in [(stale, 0), (current, 1)] {
        account_index::settle(&database, EPOCH, &[(read, Some(small.clone()))])
            .await
            .unwrap();
        assert_eq!(count(Kind::Rooms).await, rooms);
    }
    account_index::record_indexed(&database, EPOCH, 0, Slot(SLOT_COUNT))
        .await
        .unwrap();
    for (rewind_epoch, until) in [(0, SLOT_COUNT), (1_800_000_000, 0)] {
        assert_eq!(
            account_index::indexed_until(&database, EPOCH, rewind_epoch)
                .await
                .unwrap(),
            Slot(until)
        );
    }
}

async fn freed_account_id_is_listed_only_for_its_next_owner(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    fill(&database, 0..3).await;
    free_as_older_node(&fresh, &["tim_account"]).await;
    let next = numbered(0, "large");
    account::create(&database, EPOCH, &next).await.unwrap();
    // The first of these exists, and so keeps its tenant.
    let imported = [(numbered(0, "small"), EPOCH), (numbered(1, "large"), EPOCH)];
    account::create_many(&database, &imported).await.unwrap();
    assert_eq!(counts(&database, Kind::People).await, [1, 2]);
    scan(&database).await;
    assert_eq!(counts(&database, Kind::People).await, [0, 2]);

    // The former owner's last step is repeated, and then the next owner is deleted too.
    erase::finish_deletion(&database, EPOCH, &next.id, DeletedId::Free)
        .await
        .unwrap();
    assert_eq!(counts(&database, Kind::People).await, [0, 2]);
    let deletion = Deletion {
        account: next.id,
        begun_ms: 1,
        sent: SentMessages::Erased,
        foreign: false,
        is_lost: false,
    };
    account::begin_deletion(&database, EPOCH, &deletion, false)
        .await
        .unwrap();
    assert_eq!(counts(&database, Kind::People).await, [0, 1]);
    assert_eq!(counts(&database, Kind::Deletions).await, [0, 1]);
}

async fn freed_room_id_is_listed_only_for_its_next_owner(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    for name in ["reused", "unused"] {
        create_room(&database, name).await;
    }
    settle(&database, "small").await;
    free_as_older_node(
        &fresh,
        &[
            "tim_room",
            "tim_room_member",
            "tim_message",
            "tim_outbox",
            "tim_conversation",
        ],
    )
    .await;
    // This node has not cached the former room.
    let database = fresh.node().await;
    create_room(&database, "reused").await;
    assert_eq!(counts(&database, Kind::Rooms).await, [1, 0]);
    scan(&database).await;
    settle(&database, "large").await;
    assert_eq!(counts(&database, Kind::Rooms).await, [0, 1]);
}

/// Copies the large tenant's rows, spread over all slots. A row's encryption does not depend on its slot, so
/// the copies are readable.
async fn multiply(fresh: &Fresh, factor: u32) {
    let mut raw = Raw::open(fresh).await;
    let width = SLOT_COUNT / factor;
    raw.run(
        "CREATE TEMPORARY TABLE originals AS SELECT d.*, a.credential, a.profile FROM tim_directory d \
         JOIN tim_account a ON a.slot = d.slot AND a.account = d.subject \
         WHERE d.tenant = (SELECT tenant FROM tim_directory GROUP BY tenant ORDER BY COUNT(*) DESC LIMIT 1)",
    )
    .await;
    for copy in 0..factor {
        let slot = format!("{} + slot % {width}", copy * width);
        for (table, columns) in [
            ("tim_account", "credential, profile, 1"),
            ("tim_directory", "kind, tenant, pending, version"),
        ] {
            raw.run(&format!(
                "INSERT INTO {table} SELECT {slot}, subject, {columns} FROM originals WHERE slot <> {slot}"
            ))
            .await;
        }
    }
}

/// Times all reads of a page of the admin API.
async fn page_millis(database: &Database, filter: Filter<'_>, slot: u32) -> f64 {
    let begun = Instant::now();
    account_index::indexed_until(database, EPOCH, 0).await.unwrap();
    let rows = page(database, filter, slot).await;
    let ids = Vec::from_iter(
        rows.iter()
            .filter_map(Indexed::account)
            .map(|id: &AccountId| (id.clone(), EPOCH)),
    );
    assert_eq!(account::find_many(database, &ids).await.unwrap().len(), PAGE);
    block::end_times(database, &ids).await.unwrap();
    begun.elapsed().as_secs_f64() * 1_000.0
}

pub(crate) fn quartiles(values: impl Iterator<Item = f64>) -> String {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    let [low, median, high] = [1, 2, 3].map(|quarter| values[values.len() * quarter / 4]);
    format!("{median:.2} ({low:.2} to {high:.2})")
}

/// Reads from a small and a large database in turn, so that the machine's load slows both.
/// `TIM_TEST_ACCOUNTS` replaces the million.
async fn full_page_time_by_number_of_accounts(engine: Engine) {
    const FEW: usize = 1_000;
    const PAIRS: u32 = 301;
    let most: usize = std::env::var("TIM_TEST_ACCOUNTS").map_or(1_000_000, |count| count.parse().unwrap());
    let mut sides = Vec::new();
    for accounts in [FEW, most] {
        let fresh = Fresh::new(engine).await;
        let database = fresh.node().await;
        fill(&database, 0..FEW).await;
        multiply(&fresh, (accounts - PAGE).div_ceil(FEW - PAGE) as u32).await;
        analyze(&fresh).await;
        println!("{} accounts", fresh.sum("1", "tim_account").await);
        sides.push((database, fresh));
    }
    let [small, large] = ["small", "large"].map(Tenant::new);
    for (name, filter, step) in [
        ("all tenants", Filter::All(Kind::People), 2_900),
        ("large tenant", Filter::Within(Kind::People, &large), 3_000),
        ("small tenant", Filter::Within(Kind::People, &small), 0),
    ] {
        let mut pairs = Vec::new();
        for round in 0..PAIRS {
            let mut pair = [0.0; 2];
            let first = round as usize % 2;
            for side in [first, 1 - first] {
                pair[side] = page_millis(&sides[side].0, filter, round * step).await;
            }
            pairs.push(pair);
        }
        let [few, many] = [0, 1].map(|side| quartiles(pairs.iter().map(|pair| pair[side])));
        let ratio = quartiles(pairs.iter().map(|pair| pair[1] / pair[0]));
        println!("{name}: {few} ms and {many} ms per page of {PAGE}, ratio {ratio}");
    }
}
