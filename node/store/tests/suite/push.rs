//! Push registrations, and the notices that commits leave for them.

use tim_core::border::account::Provenance;
use tim_core::conversation::{Operation, SentMessages};
use tim_core::device::{Constraints, DeviceList, Identity};
use tim_core::id::{DeviceClass, Epoch, Seq};
use tim_core::placement;
use tim_core::push::{Change, LIFETIME_MS, MessageRef, Missed, Provider, Registration};
use tim_store::push::{self, Checked, DeviceId, QueuedNotice};
use tim_store::{
    Account, Announce, Database, DeletedId, Deletion, StorageKeys, Store, StoreConfig, account, erase,
    migration,
};

use crate::jobs::expire;
use crate::repartition::{HALF, Split};
use crate::support::{
    CLUSTER, EPOCH, Engine, Fresh, KEY, NOW_NS, Pair, account, append_one, database_name, on_every_engine,
    submission,
};

on_every_engine!(
    notice_keeps_its_first_message_and_then_moves_to_the_newest,
    registration_ends_with_its_device_its_account_or_its_lifetime,
    changes_during_a_copy_reach_the_target,
);

pub(crate) const NOW_MS: i64 = NOW_NS / 1_000_000;

/// Opens a prepared database as a node with push configured.
pub(crate) async fn with_push(fresh: &Fresh, name: &str) -> Database {
    let config = StoreConfig {
        cluster: CLUSTER.to_owned(),
        keys: StorageKeys::single(KEY.into()).unwrap(),
    };
    let announce = Announce {
        push_room_members_max: Some(10),
        ..Announce::default()
    };
    let store = Store::announcing(config, announce);
    store.configure([(database_name(name), &fresh.dsn)]).unwrap();
    let database = store.database(&database_name(name)).unwrap();
    migration::prepare(&database).await.unwrap();
    database
}

async fn notices(database: &Database) -> Vec<QueuedNotice> {
    push::notices(database, NOW_MS + 9, NOW_MS + 1, 10, &Default::default())
        .await
        .unwrap()
}

/// Returns each notice's `seq` and its time relative to the commits.
async fn queued(database: &Database) -> Vec<(u64, i64)> {
    let notices = notices(database).await.into_iter();
    let notices = notices.map(|queued| queued.notice.unwrap());
    let mut found: Vec<_> = notices
        .map(|one| (one.message.seq.0, one.stored_ms - NOW_MS))
        .collect();
    found.sort_unstable();
    found
}

async fn settle(database: &Database, notices: Vec<QueuedNotice>, checked: Checked) {
    let checked: Vec<_> = notices.into_iter().map(|queued| (queued, checked)).collect();
    assert!(
        push::settle_notices(database, &checked, NOW_MS + 5, NOW_MS + 2)
            .await
            .unwrap()
    );
}

pub(crate) async fn register(database: &Database, name: &str, class: DeviceClass) -> Option<DeviceId> {
    let device = DeviceId {
        account: account(name),
        class,
    };
    let registration = Registration::new(Provider::Apns, "00ff".to_owned(), NOW_MS);
    let is_registered = push::register(database, EPOCH, &device, &registration)
        .await
        .unwrap();
    is_registered.then_some(device)
}

pub(crate) async fn change(database: &Database, device: &DeviceId, change: Change) {
    let changed = push::change(database, &[((device.clone(), change), EPOCH)], NOW_MS).await;
    assert_eq!(changed.unwrap(), [Ok(())]);
}

pub(crate) fn missed(pair: &Pair) -> Change {
    Change::Missed(Missed {
        message: MessageRef {
            conversation: pair.id,
            seq: Seq(3),
        },
        stored_ms: NOW_MS,
        confirmed: None,
        interval_ms: 1,
    })
}

async fn classes(database: &Database, name: &str, epoch: Epoch, now_ms: i64) -> Vec<i8> {
    let mut found = push::registrations(database, &[(account(name), epoch)], now_ms)
        .await
        .unwrap();
    found
        .remove(0)
        .unwrap()
        .iter()
        .map(|(device, _)| device.class.0)
        .collect()
}

async fn notice_keeps_its_first_message_and_then_moves_to_the_newest(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let without_push = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    let database = with_push(&fresh, "d0").await;
    pair.befriend(&database).await;
    pair.send(&without_push, 2).await.unwrap();
    pair.send(&without_push, 3).await.unwrap();
    assert_eq!(queued(&database).await, []);

    let reply = submission(&pair, &pair.other, &pair.one, Operation::Message, b"reply");
    append_one(&database, pair.batch(4, vec![pair.message(b"one"), reply])).await;
    pair.send(&database, 5).await.unwrap();
    assert_eq!(queued(&database).await, [(5, 0), (6, 0)]);
    assert_eq!(
        push::notices(&database, NOW_MS - 1, NOW_MS, 10, &Default::default())
            .await
            .unwrap(),
        []
    );

    settle(&database, notices(&database).await, Checked::Postponed).await;
    assert_eq!(
        push::notices(&database, NOW_MS + 4, NOW_MS, 10, &Default::default())
            .await
            .unwrap(),
        []
    );
    settle(&database, notices(&database).await, Checked::Done).await;
    assert_eq!(queued(&database).await, [(7, 1)], "dated at the read");

    let read = notices(&database).await;
    pair.send(&database, 6).await.unwrap();
    settle(&database, read, Checked::Done).await;
    assert_eq!(queued(&database).await, [(8, 2)], "sent during the check");
    settle(&database, notices(&database).await, Checked::Done).await;
    assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_outbox").await, "0");
}

async fn registration_ends_with_its_device_its_account_or_its_lifetime(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let bob = account("bob");
    let made = Account {
        id: bob.clone(),
        password_hash: "hash".to_owned(),
        created_ns: 1,
        profile: Vec::new(),
        revoked_ms: 0,
        provenance: Provenance::Unknown,
        name: None,
        domain: None,
    };
    account::create(&database, EPOCH, &made).await.unwrap();
    let identity = Identity::explicit("phone", DeviceClass(1), None).unwrap();
    let add = |list: &mut DeviceList, used: &std::collections::BTreeSet<DeviceClass>| {
        let constraints = Constraints {
            used,
            reserved: used,
            online: used,
        };
        list.register(&identity, constraints, NOW_MS).unwrap().class
    };
    let class = account::change_devices(&database, EPOCH, &bob, &add)
        .await
        .unwrap()
        .unwrap();
    let phone = register(&database, "bob", class).await.unwrap();
    register(&database, "bob", DeviceClass(2)).await.unwrap();
    change(&database, &phone, missed(&Pair::new("alice", "bob"))).await;
    for (provider, now_ms, count) in [
        (Provider::Apns, NOW_MS, 1),
        (Provider::Apns, NOW_MS - 1, 0),
        (Provider::Web, i64::MAX, 0),
    ] {
        assert_eq!(
            push::due_wakes(&database, provider, now_ms, 10, &Default::default())
                .await
                .unwrap()
                .len(),
            count
        );
    }

    let removed = account::change_devices(&database, EPOCH, &bob, &|list, _| list.remove("phone", NOW_MS));
    assert_eq!(removed.await.unwrap(), Some(vec![class]));
    assert_eq!(register(&database, "bob", class).await, None);
    assert_eq!(classes(&database, "bob", EPOCH, NOW_MS).await, [2]);

    let end_ms = NOW_MS + LIFETIME_MS;
    assert_eq!(classes(&database, "bob", EPOCH, end_ms).await, [0; 0]);
    assert_eq!(expire(&database, end_ms - 1).await, 0);
    assert_eq!(expire(&database, end_ms).await, 1);

    register(&database, "bob", DeviceClass(2)).await.unwrap();
    let deletion = Deletion {
        account: bob.clone(),
        begun_ms: NOW_MS,
        sent: SentMessages::Kept,
        foreign: false,
        is_lost: false,
    };
    account::begin_deletion(&database, EPOCH, &deletion, false)
        .await
        .unwrap();
    assert_eq!(register(&database, "bob", DeviceClass(3)).await, None);
    erase::finish_deletion(&database, EPOCH, &bob, DeletedId::Taken)
        .await
        .unwrap();
    assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_push").await, "0");
}

async fn changes_during_a_copy_reach_the_target(engine: Engine) {
    let split = Split::new(engine, Engine::Sqlite).await;
    let store = split.node().await;
    let database = with_push(&split.source, "d0").await;
    let moves = |pair: &Pair| placement::slot(&pair.id.0).min(placement::slot(pair.other.as_bytes())) >= HALF;
    let mut pairs = (0..).map(|number| Pair::new("alice", &format!("bob-{number}")));
    let pair = pairs.find(moves).unwrap();
    let name = pair.other.as_str();
    pair.befriend(&database).await;
    pair.send(&database, 2).await.unwrap();
    let kept = register(&database, name, DeviceClass(1)).await.unwrap();
    let removed = register(&database, name, DeviceClass(2)).await.unwrap();
    split.copied(&store).await;

    change(&database, &kept, missed(&pair)).await;
    change(&database, &removed, Change::Remove).await;
    settle(&database, notices(&database).await, Checked::Done).await;
    assert_eq!(queued(&database).await, []);
    split.drain_all(&store).await;
    assert!(split.is_equal(&store).await);
    pair.send(&database, 3).await.unwrap();
    split.finish(&store).await;

    let target = store.database(&database_name("d1")).unwrap();
    assert_eq!(queued(&target).await, [(4, 0)]);
    assert_eq!(classes(&target, name, Epoch(2), NOW_MS).await, [1]);
    assert_eq!(
        push::due_wakes(&target, Provider::Apns, NOW_MS, 10, &Default::default())
            .await
            .unwrap()[0]
            .0,
        kept
    );
    assert_eq!(expire(&target, NOW_MS).await, 0);
}
