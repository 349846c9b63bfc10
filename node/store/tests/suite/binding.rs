//! Migrating a database and binding it to a cluster, also from several nodes at once.

use tim_core::id::NodeName;
use tim_store::{
    Announce, Bootstrap, BootstrapReplica, BootstrapReplicas, Database, Retry, StorageKeys, Store,
    StoreConfig, StoreError, migration,
};

use crate::support::{
    CLUSTER, Engine, Fresh, KEY, Pair, append_one, database_name, node_with, on_every_engine, stored, whole,
};

on_every_engine!(
    many_nodes_prepare_at_once,
    preparing_again_changes_nothing,
    interrupted_migration_is_completed,
    another_cluster_is_refused,
    another_name_is_refused,
    another_storage_key_is_refused,
    database_with_another_account_id_rule_is_refused,
    new_cluster_gets_the_rule_of_its_first_node,
    stored_ids_decide_the_rule_for_a_new_database,
    mistaken_rule_leaves_a_database_without_ids_alone,
    recorded_settings_are_added_and_removed,
    a_schema_that_needs_a_newer_node_is_refused,
    only_one_node_may_found_the_control_group,
    bootstrap_record_outlives_its_first_database,
);

async fn many_nodes_prepare_at_once(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let nodes: Vec<_> = (0..5).map(|_| fresh.raw_node().1).collect();
    let prepared = nodes.iter().map(async |node| {
        migration::prepare(node).await?;
        migration::create_fences(node, &whole("d0")).await
    });
    for result in futures::future::join_all(prepared).await {
        result.unwrap();
    }
    assert_eq!(nodes[0].fences().await.unwrap().len(), 1);
}

async fn preparing_again_changes_nothing(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    let again = fresh.node().await;
    assert_eq!(
        stored(&append_one(&again, pair.batch(2, vec![pair.message(b"still here")])).await).len(),
        1
    );
}

/// MySQL commits every DDL statement, so a crash between two leaves some tables without a migration record.
async fn interrupted_migration_is_completed(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    fresh.node().await;
    for statement in [
        "DROP TABLE tim_message",
        "DROP TABLE tim_binding",
        "DELETE FROM tim_migration",
    ] {
        fresh.sql(statement).await;
    }
    let database = fresh.node().await;
    Pair::new("alice", "bob").befriend(&database).await;
}

async fn another_cluster_is_refused(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    fresh.node().await;
    let (_, stranger) = node_with("cluster-2", KEY, "d0", &fresh.dsn);
    let error = migration::prepare(&stranger).await.unwrap_err();
    assert!(
        matches!(&error, StoreError::ForeignCluster { bound_to, .. } if bound_to == CLUSTER),
        "{error}"
    );
    assert_eq!(
        (error.cause().code, error.retry()),
        ("TIM-S105", Retry::AfterRemedy)
    );
    migration::prepare(&fresh.raw_node().1).await.unwrap();
}

async fn another_name_is_refused(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    fresh.node().await;
    let (_, twin) = node_with(CLUSTER, KEY, "d1", &fresh.dsn);
    let error = migration::prepare(&twin).await.unwrap_err();
    assert!(
        matches!(&error, StoreError::ForeignName { bound_to, .. } if bound_to == "d0"),
        "{error}"
    );
}

async fn another_storage_key_is_refused(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    fresh.node().await;
    let (_, other) = node_with(CLUSTER, [1; 32], "d0", &fresh.dsn);
    let error = migration::prepare(&other).await.unwrap_err();
    assert!(matches!(error, StoreError::WrongStorageKey { .. }), "{error}");
    assert_eq!(error.cause().code, "TIM-S108");
}

async fn database_with_another_account_id_rule_is_refused(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let start = async |rule: &[u8]| {
        let config = StoreConfig {
            cluster: CLUSTER.to_owned(),
            keys: StorageKeys::single(KEY.into()).unwrap(),
        };
        let store = Store::with_accounts(config, Announce::default(), &[rule.to_vec()]);
        let name = database_name("d0");
        store.configure([(name.clone(), &fresh.dsn)]).unwrap();
        migration::prepare(&store.database(&name).unwrap()).await?;
        migration::settle_account_rule(&store, &[name], 0).await
    };
    start(b"derived").await.unwrap();
    // No account exists yet.
    start(b"names").await.unwrap();
    Pair::new("alice", "bob").befriend(&fresh.node().await).await;
    let error = start(b"derived").await.unwrap_err();
    assert!(matches!(error, StoreError::OtherAccountIds { .. }), "{error}");
    assert_eq!(
        (error.cause().code, error.retry()),
        ("TIM-S118", Retry::AfterRemedy)
    );
    start(b"names").await.unwrap();
}

/// Returns a node's store that allows two rules, and the names of its databases.
fn with_two_rules(databases: [&Fresh; 2]) -> (Store, [tim_core::id::DatabaseName; 2]) {
    with_rules(databases, &[b"derived".to_vec(), b"keyed".to_vec()])
}

fn with_rules(databases: [&Fresh; 2], rules: &[Vec<u8>]) -> (Store, [tim_core::id::DatabaseName; 2]) {
    let config = StoreConfig {
        cluster: CLUSTER.to_owned(),
        keys: StorageKeys::single(KEY.into()).unwrap(),
    };
    let store = Store::with_accounts(config, Announce::default(), rules);
    let names = ["d0", "d1"].map(database_name);
    let dsns = databases.map(|fresh| fresh.dsn.clone());
    store.configure(names.clone().into_iter().zip(dsns)).unwrap();
    (store, names)
}

/// Opens one more database, and returns the rule that the node then knows.
async fn open(
    node: &(Store, [tim_core::id::DatabaseName; 2]),
    index: usize,
    preferred: usize,
) -> Option<usize> {
    let (store, names) = node;
    migration::prepare(&store.database(&names[index]).unwrap())
        .await
        .unwrap();
    migration::settle_account_rule(store, names, preferred)
        .await
        .unwrap();
    migration::account_rule_index(store)
}

async fn new_cluster_gets_the_rule_of_its_first_node(engine: Engine) {
    let databases = [&Fresh::new(engine).await, &Fresh::new(engine).await];
    let [one, other, late] = [(); 3].map(|()| with_two_rules(databases));
    assert_eq!(open(&one, 0, 1).await, None, "d1 may hold accounts");
    assert_eq!(open(&other, 1, 0).await, None);
    let (first, second) = tokio::join!(open(&one, 1, 1), open(&other, 0, 0));
    assert!(first.is_some() && first == second, "{first:?}, {second:?}");
    let unwanted = usize::from(first == Some(0));
    assert_eq!(open(&late, 1, unwanted).await, first, "one record is enough");
}

async fn stored_ids_decide_the_rule_for_a_new_database(engine: Engine) {
    let databases = [&Fresh::new(engine).await, &Fresh::new(engine).await];
    // As in the first release, which recorded no rule.
    Pair::new("alice", "bob")
        .befriend(&databases[0].node().await)
        .await;
    let node = with_two_rules(databases);
    assert_eq!(open(&node, 1, 1).await, None);
    assert_eq!(open(&node, 0, 1).await, Some(0));
    assert_eq!(open(&with_two_rules(databases), 1, 1).await, Some(0));
    let error = migration::adopt_account_rule(&node.0, 1).await.unwrap_err();
    assert!(matches!(error, StoreError::OtherAccountIds { .. }), "{error}");
}

async fn mistaken_rule_leaves_a_database_without_ids_alone(engine: Engine) {
    let databases = [&Fresh::new(engine).await, &Fresh::new(engine).await];
    let founder = with_two_rules(databases);
    assert_eq!(open(&founder, 0, 1).await, None);
    assert_eq!(open(&founder, 1, 1).await, Some(1));
    Pair::new("alice", "bob")
        .befriend(&databases[0].node().await)
        .await;
    let mistaken = with_rules(databases, &[b"derived".to_vec()]);
    assert_eq!(open(&mistaken, 1, 0).await, None, "d0 may hold accounts");
    let corrected = with_two_rules(databases);
    assert_eq!(open(&corrected, 1, 0).await, Some(1));
    assert_eq!(open(&corrected, 0, 0).await, Some(1));
}

async fn recorded_settings_are_added_and_removed(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let start = async |wanted: Option<[u16; 2]>| {
        let (store, database) = fresh.raw_node();
        migration::protect(
            &store,
            Box::new(move |recorded| wanted.map(Into::into).ok_or_else(|| format!("{recorded:?}"))),
        );
        migration::prepare(&database).await
    };
    start(Some([2, 3])).await.unwrap();
    start(Some([3, 32_767])).await.unwrap();
    let error = start(None).await.unwrap_err();
    assert!(error.to_string().contains("{3, 32767}"), "{error}");
    assert_eq!(error.retry(), Retry::AfterRemedy);
}

async fn a_schema_that_needs_a_newer_node_is_refused(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    fresh.node().await;
    // A newer schema is accepted, because migrations are additive.
    fresh
        .sql("INSERT INTO tim_migration (version, applied_at) VALUES ('m9999_later', 1)")
        .await;
    migration::prepare(&fresh.raw_node().1).await.unwrap();
    fresh.sql("UPDATE tim_binding SET schema_minimum = 999").await;
    let error = migration::prepare(&fresh.raw_node().1).await.unwrap_err();
    assert!(
        matches!(error, StoreError::SchemaTooNew { needed: 999, .. }),
        "{error}"
    );
}

async fn only_one_node_may_found_the_control_group(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    assert_eq!(migration::bootstrap(&fresh.node().await).await.unwrap(), None);
    let mut claims = Vec::new();
    for number in 0..6_u64 {
        let node = NodeName::new(format!("chat-{number}")).unwrap();
        claims.push((
            fresh.node().await,
            Bootstrap {
                node,
                raft_id: u64::MAX - number,
            },
        ));
    }
    let asked = claims
        .iter()
        .map(|(database, claim)| migration::claim_bootstrap(database, claim));
    let holders: Vec<_> = futures::future::join_all(asked)
        .await
        .into_iter()
        .map(Result::unwrap)
        .collect();
    assert!(holders.iter().all(|holder| *holder == holders[0]), "{holders:?}");
    assert!(claims.iter().any(|(_, claim)| *claim == holders[0]));
    assert_eq!(
        migration::bootstrap(&claims[0].0).await.unwrap().as_ref(),
        Some(&holders[0])
    );
}

fn replicas(databases: &[&Database]) -> BootstrapReplicas {
    let replica = |database: &&Database| BootstrapReplica {
        database: (*database).clone(),
        required: true,
    };
    BootstrapReplicas {
        replicas: databases.iter().map(replica).collect(),
        founded: true,
    }
}

async fn bootstrap_record_outlives_its_first_database(engine: Engine) {
    let one = Fresh::new(engine).await;
    let other = Fresh::new(engine).await;
    let first = one.node().await;
    let second = other.node().await;
    let group = |raft_id| Bootstrap {
        node: NodeName::new("chat-0").unwrap(),
        raft_id,
    };
    let both = replicas(&[&first, &second]);
    let only_second = replicas(&[&second]);
    migration::claim_bootstrap(&first, &group(1)).await.unwrap();
    assert!(!migration::has_joined_founded_cluster(&first).await.unwrap());
    assert_eq!(both.read().await.unwrap(), Some(group(1)));
    assert_eq!(only_second.read().await.unwrap(), Some(group(1)));

    // Release 0.1.0 replaces the group in the first database alone.
    one.sql("UPDATE tim_bootstrap SET raft_id = 2 WHERE id = 1").await;
    assert_eq!(both.read().await.unwrap(), Some(group(2)));

    // The first database is removed, misses a recovery, and returns.
    assert_eq!(
        only_second.claim(Some(1), &group(9)).await.unwrap(),
        Some(group(2))
    );
    assert_eq!(
        only_second.claim(Some(2), &group(3)).await.unwrap(),
        Some(group(3))
    );
    assert_eq!(both.read().await.unwrap(), Some(group(3)));
    assert_eq!(migration::bootstrap(&first).await.unwrap(), Some(group(3)));

    let claims: Vec<_> = (10..14).map(group).collect();
    let claimed = futures::future::join_all(claims.iter().map(|claim| both.claim(Some(3), claim))).await;
    let winner = both.read().await.unwrap();
    assert!(claims.iter().any(|claim| Some(claim) == winner.as_ref()));
    assert!(claimed.into_iter().all(|holder| holder.unwrap() == winner));

    other.sql("DROP TABLE tim_bootstrap").await;
    assert!(both.read().await.is_err());
    let mut tolerant = both.clone();
    tolerant.replicas[1].required = false;
    assert_eq!(tolerant.read().await.unwrap(), winner);
}
