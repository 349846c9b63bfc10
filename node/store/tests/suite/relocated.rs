//! The rows that move to a table of their own at feature level 8.

use futures::future::{join, join_all};
use tim_core::budget::{Charge, Purpose, Usage};
use tim_store::expiring_record::{self, Counter, CreationRecord, ExpiringRecord};
use tim_store::{Database, DeletedId, budget, erase, migration, peer, token, withdrawals};
use tokio::sync::mpsc;

use crate::jobs::expire;
use crate::mailbox::CONTEXT;
use crate::support::{EPOCH, Engine, Fresh, account, on_every_engine};

on_every_engine!(
    row_moves_with_its_first_write_at_level_8,
    directory_peers_move_with_their_first_change_at_level_8,
    nodes_of_both_levels_create_one_row,
    creation_record_is_dismissed_by_either_release,
    replayed_dismissal_spares_a_later_record,
);

const EXPIRES_MS: i64 = 1_000;
const COUNTER: Counter<'static> = Counter {
    id: b"counter",
    limit: 100,
    expires_ms: EXPIRES_MS,
};
const CREATED: CreationRecord = CreationRecord {
    created_ns: 7,
    expires_ms: EXPIRES_MS,
};

/// Writes a row of each kind. Returns the counter's earlier value, and the request's state.
pub(crate) async fn write_each(database: &Database) -> (u32, Vec<u8>) {
    let charge = Charge {
        purpose: Purpose::Content,
        bytes: 10,
    };
    budget::lease_storage(database, EPOCH, &account("alice"), charge, 1_000)
        .await
        .unwrap();
    expiring_record::put_creation_record(database, EPOCH, b"created", CREATED)
        .await
        .unwrap();
    let append = |record: &mut ExpiringRecord| {
        record.value.push(1);
        record.expires_ms = EXPIRES_MS;
        true
    };
    let request = expiring_record::change_idempotent_request(database, EPOCH, b"request", &append);
    let request = request.await.unwrap();
    let earlier = expiring_record::count_up(database, EPOCH, COUNTER, 1).await;
    (earlier.unwrap(), request.value)
}

/// Checks the rows after one [`write_each`].
pub(crate) async fn is_as_filled(database: &Database) {
    assert_ne!(usage(database).await, Usage::default());
    assert_eq!(created_ns(database).await, Some(7));
    assert_eq!(write_each(database).await, (1, vec![1, 1]));
}

async fn usage(database: &Database) -> Usage {
    let usage = budget::storage_usage(database, EPOCH, &account("alice")).await;
    usage.unwrap()
}

async fn created_ns(database: &Database) -> Option<i64> {
    let found = expiring_record::creation_record(database, EPOCH, b"created", 0).await;
    found.unwrap()
}

/// Returns the rows in the two old locations, and in the two new ones.
async fn rows(fresh: &Fresh) -> Vec<u32> {
    let mut counts = Vec::new();
    for table in ["token", "remote_usage", "expiring_record", "storage_budget"] {
        let count = fresh.sql(&format!("SELECT COUNT(*) FROM tim_{table}")).await;
        counts.push(count.parse().unwrap());
    }
    counts
}

async fn row_moves_with_its_first_write_at_level_8(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let held = fresh.node().await;
    let raised = fresh.newest_node().await;
    assert_eq!(write_each(&held).await, (0, vec![1]));
    assert_eq!(rows(&fresh).await, [3, 1, 0, 0]);
    // This is how 0.8.0 reads the counter.
    let counted = token::find(&held, EPOCH, COUNTER.id, 0).await.unwrap();
    assert_eq!(counted, Some(1_u32.to_be_bytes().to_vec()));

    is_as_filled(&raised).await;
    assert_eq!(rows(&fresh).await, [0, 0, 3, 1]);
    // A node that has not learnt of the level yet follows the rows.
    assert_eq!(write_each(&held).await, (2, vec![1, 1, 1]));
    assert_eq!(rows(&fresh).await, [0, 0, 3, 1]);

    // The budget has all three leases, as one that has never moved.
    let unmoved = Fresh::new(engine).await;
    let reference = unmoved.node().await;
    for _ in 0..3 {
        write_each(&reference).await;
    }
    assert_eq!(usage(&raised).await, usage(&reference).await);

    assert_eq!(expire(&raised, EXPIRES_MS).await, 3);
    let alice = account("alice");
    let deleted = erase::finish_deletion(&raised, EPOCH, &alice, DeletedId::Free);
    deleted.await.unwrap();
    assert_eq!(rows(&fresh).await, [0; 4]);
}

async fn directory_peers_move_with_their_first_change_at_level_8(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let held = fresh.node().await;
    let raised = fresh.newest_node().await;
    // The last writer has not learnt of the level yet, and follows the row.
    for (writer, address, old_rows, own_rows) in [
        (&held, "a", "1", "0"),
        (&held, "b", "1", "0"),
        (&raised, "c", "0", "1"),
        (&held, "d", "0", "1"),
    ] {
        let peers = [address.to_owned()];
        peer::put_directory_peers(writer, EPOCH, &peers).await.unwrap();
        assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_peer").await, old_rows);
        assert_eq!(
            fresh.sql("SELECT COUNT(*) FROM tim_routing_table").await,
            own_rows
        );
        for reader in [&held, &raised] {
            assert_eq!(peer::directory_peers(reader, EPOCH).await.unwrap(), peers);
        }
    }
}

async fn nodes_of_both_levels_create_one_row(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let nodes = [fresh.node().await, fresh.newest_node().await];
    for number in 0..10_u8 {
        let id = [number];
        let counter = Counter { id: &id, ..COUNTER };
        let counts = nodes
            .iter()
            .map(|node| expiring_record::count_up(node, EPOCH, counter, 1));
        let mut earlier = Vec::from_iter(join_all(counts).await.into_iter().map(Result::unwrap));
        earlier.sort_unstable();
        assert_eq!(earlier, [0, 1]);
    }
    assert_eq!(rows(&fresh).await, [0, 0, 10, 0]);
}

async fn creation_record_is_dismissed_by_either_release(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    write_each(&database).await;
    assert!(token::take(&database, EPOCH, b"created", 0).await.unwrap());
    assert_eq!(created_ns(&database).await, None);

    write_each(&database).await;
    assert_eq!(created_ns(&database).await, Some(7));
    let dismissed = expiring_record::dismiss_creation_record(&database, EPOCH, b"created");
    dismissed.await.unwrap();
    assert_eq!(created_ns(&database).await, None);
    assert_eq!(token::find(&database, EPOCH, b"created", 0).await.unwrap(), None);
}

async fn replayed_dismissal_spares_a_later_record(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    write_each(&fresh.newest_node().await).await;
    let (store, database) = fresh.raw_node();
    migration::prepare(&database).await.unwrap();
    let (log, mut committed) = mpsc::channel(1);
    withdrawals::attach(&store, log, |_| None);
    let dismiss = expiring_record::dismiss_creation_record(&database, EPOCH, b"created");
    let logged = async { committed.recv().await.unwrap().withdrawals };
    let (dismissed, logged) = join(dismiss, logged).await;
    dismissed.unwrap();

    for (time_ns, expected) in [(CREATED.created_ns, None), (8, Some(8))] {
        let record = CreationRecord {
            created_ns: time_ns,
            ..CREATED
        };
        expiring_record::put_creation_record(&database, EPOCH, b"created", record)
            .await
            .unwrap();
        let replay = withdrawals::replay(&database, EPOCH, &logged[0], true, &CONTEXT);
        withdrawals::replaying(replay).await.unwrap();
        assert_eq!(created_ns(&database).await, expected);
    }
}
