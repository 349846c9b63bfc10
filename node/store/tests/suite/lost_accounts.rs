//! The reservations of accounts that a rewind has lost.

use tim_store::{Account, Created, StoreError, account, deletion, erase, migration, rewind};

use crate::erase::made;
use crate::support::{EPOCH, Engine, Fresh, account, on_every_engine};

on_every_engine!(lost_id_is_reserved_until_the_rewind_is_confirmed);

async fn lost_id_is_reserved_until_the_rewind_is_confirmed(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    fresh.node().await;
    let (_, database) = fresh.raw_node();
    migration::prepare(&database).await.unwrap();
    let [alive, lost, back] = ["alive", "lost", "back"].map(account);
    account::create(&database, EPOCH, &made(&alive)).await.unwrap();
    fresh.sql("UPDATE tim_timeline SET server = 'restored'").await;
    let rewind = rewind::settle_timeline(&database, true)
        .await
        .unwrap()
        .unwrap()
        .epoch;
    for id in [&alive, &lost, &lost, &back] {
        erase::reserve_lost(&database, EPOCH, id).await.unwrap();
    }
    rewind::record_repair(&database, rewind, None).await.unwrap();
    assert_eq!(erase::count_lost(&database).await.unwrap(), 2);
    assert_eq!(
        account::record(&database, EPOCH, &lost).await.unwrap(),
        None,
        "nothing is replicated"
    );

    assert_eq!(
        account::create(&database, EPOCH, &made(&lost)).await.unwrap(),
        Created::Exists
    );
    let imported = account::create_many(&database, &[(made(&lost), EPOCH)])
        .await
        .map(drop);
    for refused in [
        imported,
        erase::delete_lost(&database, EPOCH, &lost, 1).await.map(drop),
    ] {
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
        account::create(&database, EPOCH, &issued).await.unwrap(),
        Created::New
    );
    let listed = erase::lost_accounts(&database, 10).await.unwrap();
    assert_eq!(listed, std::slice::from_ref(&lost));
    assert_eq!(deletion::list(&database).await.unwrap(), []);
    assert_eq!(
        erase::reserved_accounts(&database, rewind - 1, 10).await.unwrap(),
        []
    );

    rewind::confirm(&database, rewind).await.unwrap();
    for (id, is_deleted) in [(&alive, false), (&lost, true), (&back, false)] {
        assert_eq!(
            erase::delete_lost(&database, EPOCH, id, 1).await.unwrap(),
            is_deleted
        );
        assert_eq!(
            account::is_deleted(&database, EPOCH, id).await.unwrap(),
            is_deleted
        );
    }
    assert_eq!(deletion::list(&database).await.unwrap().len(), 1);
    assert_eq!(erase::reserved_accounts(&database, rewind, 10).await.unwrap(), []);
}
