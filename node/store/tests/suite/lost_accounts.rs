//! The reservations of accounts that a rewind has lost.

use tim_core::feature::FeatureLevel;
use tim_store::{Account, Created, StoreError};

use crate::erase::made;
use crate::support::{EPOCH, Engine, Fresh, account, on_every_engine};

on_every_engine!(lost_id_is_reserved_until_the_rewind_is_confirmed);

async fn lost_id_is_reserved_until_the_rewind_is_confirmed(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    fresh.node().await;
    let (store, database) = fresh.raw_node();
    database.prepare().await.unwrap();
    let [alive, early, lost, back] = ["alive", "early", "lost", "back"].map(account);
    database.create_account(EPOCH, &made(&alive)).await.unwrap();
    fresh.sql("UPDATE tim_timeline SET server = 'restored'").await;
    let rewind = database.settle_timeline(true).await.unwrap().unwrap().epoch;
    database.reserve_lost(EPOCH, &early).await.unwrap();
    store.features().raise(FeatureLevel::SUPPORTED);
    for id in [&alive, &early, &lost, &lost, &back] {
        database.reserve_lost(EPOCH, id).await.unwrap();
    }
    database.record_repair(rewind, None).await.unwrap();
    assert_eq!(database.count_lost().await.unwrap(), 3);
    assert!(
        database.is_deleted(EPOCH, &early).await.unwrap(),
        "older nodes need a tombstone"
    );
    assert_eq!(
        database.account_record(EPOCH, &lost).await.unwrap(),
        None,
        "nothing is replicated"
    );

    assert_eq!(
        database.create_account(EPOCH, &made(&lost)).await.unwrap(),
        Created::Exists
    );
    let imported = database.create_accounts(&[(made(&lost), EPOCH)]).await.map(drop);
    for refused in [imported, database.delete_lost(EPOCH, &lost, 1).await.map(drop)] {
        assert!(
            matches!(refused, Err(StoreError::RewindUnconfirmed)),
            "{refused:?}"
        );
    }
    let issued = Account {
        password_hash: String::new(),
        ..made(&back)
    };
    assert_eq!(
        database.create_account(EPOCH, &issued).await.unwrap(),
        Created::New
    );
    let mut listed = database.lost_accounts(10).await.unwrap();
    listed.sort();
    assert_eq!(listed, [early.clone(), lost.clone()]);
    assert_eq!(database.deletions().await.unwrap(), []);
    assert_eq!(database.reserved_accounts(rewind - 1, 10).await.unwrap(), []);

    database.confirm_rewinds(rewind).await.unwrap();
    for (id, is_deleted) in [(&alive, false), (&early, true), (&lost, true), (&back, false)] {
        assert_eq!(database.delete_lost(EPOCH, id, 1).await.unwrap(), is_deleted);
        assert_eq!(database.is_deleted(EPOCH, id).await.unwrap(), is_deleted);
    }
    assert_eq!(database.deletions().await.unwrap().len(), 2);
    assert_eq!(database.reserved_accounts(rewind, 10).await.unwrap(), []);
}
