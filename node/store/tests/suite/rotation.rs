//! Storage key rotation: no row keeps the old key, whatever else happens to the database.

use std::time::Duration;

use tim_core::border::account::Provenance;
use tim_store::keys::StorageKey;
use tim_store::rotation::{self, KeyState, RotationStep};
use tim_store::{
    Account, Database, Recipient, StorageKeys, Store, StoreConfig, StoreError, account, attachment,
    migration, outbox, probe,
};

use crate::repartition::{Split, check_filled, fill, pairs};
use crate::support::{
    CLUSTER, EPOCH, Engine, Fresh, KEY, NOW_NS, Pair, Raw, account, append_one, database_name,
    on_every_engine, state_of, whole,
};

on_every_engine!(
    rotation_survives_a_restart_after_each_step_and_late_writers,
    rotation_waits_for_running_transactions,
    retired_key_opens_no_row_and_is_refused_while_in_use,
    repartition_pauses_the_scan_and_restarts_it_in_the_target,
);

const COMPLETE: KeyState = KeyState {
    required: 2,
    active: 2,
    completed: 2,
};

/// The encrypted columns that these tests fill.
const COLUMNS: [(&str, &str); 9] = [
    ("account", "credential"),
    ("account", "profile"),
    ("token", "owner"),
    ("account_conversation", "sealed"),
    ("message", "sealed"),
    ("account_block", "sealed"),
    ("room", "sealed"),
    ("room_member", "sealed"),
    ("outbox", "sealed"),
];

pub(crate) fn ring() -> [StorageKey; 2] {
    [KEY.into(), [2; 32].into()]
}

/// A node that has just started with both keys.
fn restarted(fresh: &Fresh) -> Database {
    let (store, database) = fresh.raw_node();
    rotation::extend_keys(&store, &ring()).unwrap();
    database
}

/// Counts the cells that have the first key, in SQL.
async fn with_old_key(fresh: &Fresh) -> u64 {
    let id = rotation::extend_keys(&fresh.raw_node().0, &ring()[..1])
        .unwrap()
        .0 as u32;
    let id = match fresh.engine {
        Engine::Postgres => format!(r"'\x{id:08x}'"),
        Engine::Sqlite | Engine::MariaDb => format!("X'{id:08x}'"),
    };
    let counts = COLUMNS.map(|(table, column)| {
        format!("(SELECT COUNT(*) FROM tim_{table} WHERE substr({column}, 2, 4) = {id})")
    });
    let sum = fresh.sql(&format!("SELECT {}", counts.join(" + "))).await;
    sum.parse().unwrap()
}

/// Rotates until the scan is done or paused.
pub(crate) async fn rotate(database: &Database) -> RotationStep {
    loop {
        if let step @ (RotationStep::Done | RotationStep::Paused) =
            rotation::rotate(database, 2).await.unwrap()
        {
            return step;
        }
    }
}

async fn rotation_survives_a_restart_after_each_step_and_late_writers(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let (store, without_key) = fresh.raw_node();
    let writer = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&writer).await;
    // More than one batch.
    let messages = (0..1_100).map(|_| pair.message(b"text")).collect();
    append_one(&writer, pair.batch(2, messages)).await;
    fresh
        .sql("UPDATE tim_message SET sealed = substr(sealed, 1, 40) WHERE seq = 1")
        .await;
    assert_eq!(with_old_key(&fresh).await, 1_102);
    let ticket = attachment::issue_ticket(&store, &7_u8).unwrap();
    let late_writer = restarted(&fresh);

    let mut version = 3;
    loop {
        let node = restarted(&fresh);
        if rotation::rotate(&node, 2).await.unwrap() == RotationStep::Done {
            assert_eq!(rotation::key_state(&node), Some(COMPLETE));
            break;
        }
        pair.send(&node, version).await.unwrap();
        version += 1;
        node.close().await;
    }
    // It encrypts with the first key before its transaction reads the fence.
    pair.send(&late_writer, version).await.unwrap();
    let online = [(pair.one.clone(), EPOCH)];
    let event = outbox::put_presence_events(&late_writer, &online, true, &[Recipient::Webhook], NOW_NS);
    event.await.unwrap();
    for error in [
        pair.send(&without_key, version + 1).await,
        probe::run(&without_key).await,
        // This scan takes no fence, and must not report the event as corrupt.
        outbox::waiting_events(&without_key, Recipient::Webhook, 1)
            .await
            .map(drop),
    ] {
        assert!(
            matches!(error, Err(StoreError::StorageKeyMissing { generation: 2, .. })),
            "{error:?}"
        );
    }
    assert_eq!(with_old_key(&fresh).await, 1, "the corrupt row blocks nothing");
    assert_eq!(state_of(&late_writer, &pair).await.version.0, version + 1);

    assert_eq!(attachment::open_ticket(&store, &ticket), Some(7_u8));
    rotation::extend_keys(&store, &ring()).unwrap();
    pair.send(&without_key, version + 1).await.unwrap();
    assert_eq!(attachment::open_ticket::<u8>(&store, &ticket), None);
    assert_eq!(
        attachment::open_ticket(&store, &attachment::issue_ticket(&store, &8_u8).unwrap()),
        Some(8_u8)
    );

    let (other, other_key) = fresh.raw_node();
    rotation::extend_keys(&other, &[KEY.into(), [3; 32].into()]).unwrap();
    assert_eq!(
        migration::prepare(&other_key).await.unwrap_err().cause().code,
        "TIM-S123"
    );
}

/// A node that has retired the first key.
fn with_retired_key(fresh: &Fresh) -> Database {
    let store = Store::new(StoreConfig {
        cluster: CLUSTER.to_owned(),
        keys: StorageKeys::new(&ring()).unwrap().retire(1).unwrap(),
    });
    store
        .add(database_name("d0"), &fresh.dsn, tim_store::Limits::default())
        .unwrap()
}

async fn retired_key_opens_no_row_and_is_refused_while_in_use(engine: Engine) {
    let row = |name| Account {
        id: account(name),
        password_hash: "hash".to_owned(),
        created_ns: NOW_NS,
        profile: Vec::new(),
        revoked_ms: 0,
        provenance: Provenance::Unknown,
        name: None,
        domain: None,
    };
    let fresh = Fresh::new(engine).await;
    let alice = row("alice");
    let forged = row("forged");
    account::create(&fresh.node().await, EPOCH, &alice).await.unwrap();
    let old = restarted(&fresh);
    let strict = with_retired_key(&fresh);
    let early = migration::prepare(&strict).await;
    assert!(
        matches!(early, Err(StoreError::StorageKeyRetired { generation: 1, .. })),
        "{early:?}"
    );
    rotate(&old).await;

    // An attacker with the first key and write access to the database adds a row with that key.
    fresh.sql("UPDATE tim_storage_key SET active = 1").await;
    account::create(&old, EPOCH, &forged).await.unwrap();
    fresh.sql("UPDATE tim_storage_key SET active = 2").await;
    migration::prepare(&strict).await.unwrap();
    assert_eq!(
        account::find(&strict, EPOCH, &alice.id).await.unwrap(),
        Some(alice.clone())
    );
    assert!(account::find(&old, EPOCH, &forged.id).await.unwrap().is_some());
    let read = account::find(&strict, EPOCH, &forged.id).await;
    assert!(matches!(read, Err(StoreError::DamagedRow { .. })), "{read:?}");

    let added = Fresh::new(engine).await;
    let database = with_retired_key(&added);
    migration::prepare(&database).await.unwrap();
    migration::create_fences(&database, &whole("d0")).await.unwrap();
    account::create(&database, EPOCH, &alice).await.unwrap();
    assert_eq!(
        (rotation::key_state(&database), with_old_key(&added).await),
        (Some(COMPLETE), 0)
    );
}

async fn rotation_waits_for_running_transactions(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    fresh.node().await;
    let database = restarted(&fresh);
    let mut running = Raw::open(&fresh).await;
    let hold_fence = match engine {
        Engine::Sqlite => "BEGIN IMMEDIATE",
        Engine::Postgres => "BEGIN; SELECT pg_advisory_xact_lock_shared(1414090054, 0)",
        Engine::MariaDb => "BEGIN; SELECT epoch FROM tim_fence LOCK IN SHARE MODE",
    };
    // Before the activation, and before the scan.
    for _ in 0..2 {
        assert_eq!(
            rotation::rotate(&database, 2).await.unwrap(),
            RotationStep::Switched
        );
        running.run(hold_fence).await;
        let step = tokio::time::timeout(Duration::from_millis(200), rotation::rotate(&database, 2)).await;
        assert!(!matches!(step, Ok(Ok(_))), "{step:?}");
        running.run("ROLLBACK").await;
    }
    assert_eq!(rotate(&database).await, RotationStep::Done);
}

async fn repartition_pauses_the_scan_and_restarts_it_in_the_target(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store: Store = split.node().await;
    let pairs = pairs(10);
    fill(&store, &pairs).await;
    rotation::extend_keys(&store, &ring()).unwrap();
    let [source, target] = ["d0", "d1"].map(|name| store.database(&database_name(name)).unwrap());
    migration::prepare(&target).await.unwrap();
    assert_eq!(rotate(&target).await, RotationStep::Done);

    split.copied(&store).await;
    for database in [&source, &target] {
        assert_eq!(rotate(database).await, RotationStep::Paused);
    }
    assert!(split.is_equal(&store).await);
    split.finish(&store).await;

    for (database, fresh) in [(&source, &split.source), (&target, &split.target)] {
        assert!(with_old_key(fresh).await > 0);
        assert_eq!(rotate(database).await, RotationStep::Done);
        assert_eq!(with_old_key(fresh).await, 0);
    }
    check_filled(&store, &pairs).await;
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn postgres_rewrites_messages_in_stored_order_and_returns_for_moved_ones() {
    let fresh = Fresh::new(Engine::Postgres).await;
    let writer = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&writer).await;
    for version in 2..6 {
        let messages = (0..500).map(|_| pair.message(&[b'x'; 600])).collect();
        append_one(&writer, pair.batch(version, messages)).await;
    }
    // The snapshot keeps pages from being freed, so an updated row moves past the end of a scan.
    let mut raw = Raw::open(&fresh).await;
    raw.run("CREATE INDEX o ON tim_message (seq DESC); CLUSTER tim_message USING o; DROP INDEX o")
        .await;
    raw.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await;
    let key_of = async |seq: u32| {
        let text = format!(
            "SELECT ('x' || encode(substr(sealed, 2, 4), 'hex'))::bit(32)::bigint FROM tim_message WHERE seq = {seq}"
        );
        fresh.sql(&text).await
    };
    let old = key_of(1).await;
    let database = restarted(&fresh);
    while key_of(2_000).await == old {
        assert_ne!(rotation::rotate(&database, 2).await.unwrap(), RotationStep::Done);
    }
    assert_eq!(key_of(1).await, old, "it is on the last page");

    fresh
        .sql("UPDATE tim_message SET version = version WHERE seq < 200")
        .await;
    fresh
        .sql("UPDATE tim_message SET sealed = substr(sealed, 1, 40) WHERE seq = 300")
        .await;
    assert_eq!(rotate(&restarted(&fresh)).await, RotationStep::Done);
    assert_eq!(with_old_key(&fresh).await, 1, "only the corrupt row is left");
}
