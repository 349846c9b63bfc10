//! The databases of data centres and federated clusters. The `released` tests of `tim-cli` resume them.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use tim_core::id::DataCenterNumber;
use tim_federation::{Ed25519Key, Identity};
use tim_store::keys::StorageKey;
use tim_store::replication::Topology;
use tim_store::rotation::{self, RotationStep};
use tim_store::{Database, Store, host, hosting_task, migration, owed};
use tim_test_support::fixture;

use super::{copy_sqlite, key_ring, replicated_level_3};
use crate::jobs::items;
use crate::support::{Engine, Fresh, node_with};

/// The tables that a standalone cluster leaves empty.
const DATA_CENTER_TABLES: [&str; 4] = ["tim_data_center", "tim_event", "tim_owed", "tim_replica"];
const FEDERATION_TABLES: [&str; 5] = [
    "tim_host",
    "tim_hosting_task",
    "tim_logged_record",
    "tim_peer",
    "tim_signed_event",
];

pub(super) fn has_table(table: &str) -> bool {
    DATA_CENTER_TABLES.contains(&table) || FEDERATION_TABLES.contains(&table) || table == "tim_remote_usage"
}

/// Returns the tables that have a value encrypted with the key of this ID. A value begins with a version and
/// that ID.
async fn tables_with_key(fresh: &Fresh, id: u32) -> BTreeSet<String> {
    let columns = "SELECT group_concat(t.name || '.' || c.name, ' ') \
        FROM sqlite_master t, pragma_table_info(t.name) c WHERE t.type = 'table' AND c.type = 'BLOB'";
    let select = |column: &str| {
        let (table, _) = column.split_once('.').unwrap();
        format!("SELECT '{table}' AS name FROM {table} WHERE substr({column}, 2, 4) = X'{id:08x}'")
    };
    let all = Vec::from_iter(fresh.sql(columns).await.split(' ').map(select)).join(" UNION ");
    let tables = fresh
        .sql(&format!(
            "SELECT coalesce(group_concat(name, ' '), '') FROM ({all})"
        ))
        .await;
    tables.split_whitespace().map(str::to_owned).collect()
}

/// Opens a cluster's database and checks that every value decrypts: a key rotation leaves none with the old
/// key.
pub(super) async fn open_and_decrypt(directory: &Path, cluster: &str, key: &str) -> (Fresh, Store, Database) {
    let fresh = Fresh::new(Engine::Sqlite).await;
    copy_sqlite(directory, cluster, "sqlite", &fresh);
    let mut ring = key_ring(key);
    let (store, database) = node_with(&format!("default.{cluster}"), *ring[0], "sqlite", &fresh.dsn);
    let old = rotation::extend_keys(&store, &ring).unwrap().0 as u32;
    migration::prepare(&database).await.unwrap();
    assert!(
        tables_with_key(&fresh, old).await.contains("tim_event"),
        "{cluster}"
    );

    ring.push(StorageKey::new([2; 32]));
    let new = rotation::extend_keys(&store, &ring).unwrap().generation();
    while rotation::rotate(&database, new).await.unwrap() != RotationStep::Done {}
    let mut left = tables_with_key(&fresh, old).await;
    // The journal is trimmed instead of re-encrypted. `tenants` decrypts a released one.
    left.remove("tim_journal");
    assert_eq!(left, BTreeSet::new(), "{cluster}");
    (fresh, store, database)
}

async fn check_filled(fresh: &Fresh, tables: &[&str]) {
    for table in tables {
        assert_ne!(
            fresh.sql(&format!("SELECT COUNT(*) FROM {table}")).await,
            "0",
            "{table}"
        );
    }
}

#[tokio::test]
async fn released_replicated_data_decrypts_and_keeps_its_backlog() {
    for release in fixture::releases_from(2).unwrap() {
        let has_level_3 = fixture::level(&release) >= 3;
        let directory = tempfile::tempdir().unwrap();
        let facts = fixture::extract(&release, "data-centers", directory.path()).unwrap();
        for (cluster, own, peer) in [("east", 1, 2), ("west", 2, 1)] {
            let (fresh, store, database) =
                open_and_decrypt(directory.path(), cluster, &facts["storage_key"]).await;
            store.set_topology(Topology {
                own: DataCenterNumber(own),
                peers: vec![DataCenterNumber(peer)],
                is_active: true,
            });
            check_filled(&fresh, &DATA_CENTER_TABLES).await;
            assert!(
                owed::total_backlog(&database).await.unwrap().rows > 0,
                "{cluster}"
            );
            if has_level_3 {
                replicated_level_3::check_data_center(cluster, &database, &facts).await;
            }
        }

        let directory = tempfile::tempdir().unwrap();
        let facts = fixture::extract(&release, "federation", directory.path()).unwrap();
        for (cluster, user) in [("alpha", "alice"), ("beta", "bob"), ("gamma", "alice")] {
            let key = &facts[&format!("{cluster}_storage_key")];
            let (fresh, store, database) = open_and_decrypt(directory.path(), cluster, key).await;
            // Reading a signed log needs an identity, but not its key.
            store.set_federation(Identity {
                network: "fixture".to_owned(),
                key: Arc::new(Ed25519Key::from_seed(&[1; 32])),
            });
            let hosted = items(host::hosted_addresses(&database, None).await);
            let hosted: Vec<_> = hosted
                .iter()
                .map(|host| host.record.address.to_string())
                .collect();
            assert_eq!(hosted, [facts[user].as_str()]);
            let tasks = hosting_task::next(&database, 100).await.unwrap();
            assert!(tasks.iter().all(|queued| queued.task.is_some()), "{cluster}");
            if has_level_3 {
                replicated_level_3::check_federated_cluster(cluster, &database, &facts).await;
            }
            if cluster == "alpha" {
                check_filled(&fresh, &FEDERATION_TABLES).await;
                assert!(owed::total_backlog(&database).await.unwrap().rows > 0);
            }
        }
    }
}
