//! The usage of other clusters, and retention in signed logs.

use tim_core::feature::FeatureLevel;
use tim_core::feature::upgrade::StoredLevel;
use tim_core::id::Slot;
use tim_core::placement::SLOT_COUNT;
use tim_federation::{Holders, OWED_FOR_NS, Participant, Payer, StorageQuota, StorageUsage};
use tim_store::Database;
use tim_store::replication::RemoteRecord;

use super::*;

on_every_engine!(
    usage_follows_events_through_upgrade_erasure_expiry_and_removal,
    expired_events_are_relayed_with_proofs_that_erase_nothing_else,
);

async fn raise_level(cluster: &Cluster) {
    let [before, after] = [FeatureLevel::BASE, FeatureLevel::SUPPORTED].map(StoredLevel::at);
    assert!(cluster.site.database.replace_level(before, after).await.unwrap());
}

pub(crate) async fn usage(database: &Database, payer: Payer) -> u64 {
    let (mut from, mut usage) = (Slot(0), StorageUsage::default());
    while from.0 < SLOT_COUNT {
        let page = database.remote_usage(EPOCH, from).await.unwrap();
        page.usage
            .into_iter()
            .for_each(|(payer, bytes)| usage.add(payer, bytes));
        from = page.until;
    }
    usage.get(StorageQuota::Account(payer))
}

/// Keeps one message of each direct conversation, and returns the number of deleted entries.
pub(crate) async fn expire(database: &Database, now_ns: i64) -> u64 {
    let mut retention = Retention::default();
    retention.direct.entries_max = Some(1);
    database
        .trim_page(&retention, None, now_ns)
        .await
        .unwrap()
        .removed
}

async fn usage_follows_events_through_upgrade_erasure_expiry_and_removal(engine: Engine) {
    let ([alpha, beta, gamma], _fresh) = clusters(engine).await;
    let (alice, bob) = users();
    let (chat, both) = (alpha.befriend(&alice, &beta, &bob).await, [&alice, &bob]);
    let (database, from_bob) = (&alpha.site.database, Request::direct(&bob, alice.address));
    let (own, relayed) = (
        Payer::account(beta.id, bob.address),
        Payer::conversation(gamma.id, chat.id()),
    );
    let large = [7; 20_000];
    let before_upgrade = beta.send(&from_bob, Operation::Message, &large).await.mid();
    beta.ship(&alpha, chat, &both).await;
    let overdue_ns = now_ns() + 2 * OWED_FOR_NS;
    assert_eq!(
        (usage(database, own).await, expire(database, overdue_ns).await),
        (0, 0)
    );

    raise_level(&alpha).await;
    beta.send(&from_bob, Operation::Message, &large).await;
    beta.ship(&alpha, chat, &both).await;
    let uncounted = async || database.uncounted_conversations(EPOCH, Slot(0)).await.unwrap().0;
    assert_eq!(uncounted().await, [chat.id()]);
    for _ in 0..2 {
        assert_eq!(
            database
                .count_older_events(EPOCH, &chat.id(), None)
                .await
                .unwrap(),
            None
        );
    }
    assert_eq!(uncounted().await, []);
    // The sum of what is stored now, which must equal the running total.
    let is_right = async |large_bodies: u64| {
        let log = alpha.log(chat).await;
        let of_beta = log.iter().filter(|event| event.header().origin == beta.id);
        let bytes: u64 = of_beta.map(|event| event.transfer().stored_bytes()).sum();
        let charged = usage(database, own).await + usage(database, relayed).await;
        assert_eq!((charged, charged / 40_000), (bytes, large_bodies));
    };
    is_right(2).await;

    beta.send(&from_bob, Operation::Revoke(before_upgrade), b"").await;
    beta.send(&from_bob, Operation::Message, b"kept").await;
    beta.ship(&gamma, chat, &both).await;
    gamma.ship(&alpha, chat, &both).await;
    is_right(1).await;
    assert!(usage(database, relayed).await > 0);
    assert_eq!(expire(database, now_ns()).await, 0, "the events are owed");
    assert_eq!(expire(database, overdue_ns).await, 5);
    is_right(0).await;

    let (records, before) = (
        [RemoteRecord::Participant(chat.id(), bob.address)],
        usage(database, own).await,
    );
    for bytes in [100, 100, 30] {
        database.set_charges(EPOCH, &records, own, bytes).await.unwrap();
        assert_eq!(database.charges(EPOCH, &records).await.unwrap(), [bytes]);
        assert_eq!(usage(database, own).await, before + bytes);
    }
    while database.remove_conversation(EPOCH, &chat.id()).await.unwrap() != Removal::Done {}
    assert_eq!(
        (usage(database, own).await, usage(database, relayed).await),
        (0, 0)
    );
}

async fn expired_events_are_relayed_with_proofs_that_erase_nothing_else(engine: Engine) {
    let ([alpha, beta, gamma], _fresh) = clusters(engine).await;
    let (alice, bob) = users();
    raise_level(&alpha).await;
    let (chat, both) = (alpha.befriend(&alice, &beta, &bob).await, [&alice, &bob]);
    let (from_alice, from_bob) = (
        Request::direct(&alice, bob.address),
        Request::direct(&bob, alice.address),
    );
    let mid = alpha.send(&from_alice, Operation::Message, b"own").await.mid();
    alpha.ship(&beta, chat, &both).await;
    beta.send(&from_bob, Operation::React(mid), b"reaction").await;
    for text in ["theirs", "kept"] {
        beta.send(&from_bob, Operation::Message, text.as_bytes()).await;
    }
    beta.ship(&alpha, chat, &both).await;
    let database = &alpha.site.database;
    database.drop_owed(OwedPeer::Router).await.unwrap();
    assert_eq!(expire(database, now_ns()).await, 5);
    beta.ship(&alpha, chat, &both).await;
    assert_eq!(alpha.site.texts(chat.id()).await, ["kept"]);

    let participant = |user: &User| Participant {
        address: user.address,
        record: Some(user.clone()),
        joined: Seq(0),
        left: None,
    };
    let holders = Holders {
        conversation: chat,
        participants: both.map(participant).into(),
    };
    let (identity, mut proven, mut erasers) = (database.federation().unwrap(), Vec::new(), Vec::new());
    for event in alpha.log(chat).await {
        let encoded = event.transfer().encode();
        let event = verify(&identity.prove_expiry(&encoded, &holders).unwrap_or(encoded));
        match event.transfer().body.clone() {
            Body::Present(_) => {}
            Body::Erased(proof) => erasers.push(Transfer {
                header: proof.eraser,
                body: Body::Present(Bytes::new()),
            }),
            Body::Expired(_) => panic!("version 0.2.0 cannot read {event:?}"),
        }
        proven.push(event);
    }
    assert_eq!(erasers.len(), 3);
    gamma.receive(alpha.id, &proven, &both).await;
    assert_eq!(gamma.site.texts(chat.id()).await, ["kept"]);

    // Beta has no retention.
    proven.extend(erasers.iter().map(|eraser| verify(&eraser.encode())));
    beta.receive(alpha.id, &proven, &both).await;
    alpha.ship(&beta, chat, &both).await;
    assert_eq!(beta.site.texts(chat.id()).await, ["kept", "theirs", "own"]);
}
