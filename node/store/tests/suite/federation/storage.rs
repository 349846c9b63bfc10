//! The usage of other clusters, and retention in signed logs.

use tim_core::id::{DeviceClass, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_federation::{Holders, OWED_FOR_NS, Participant, Payer, StorageQuota, StorageUsage};
use tim_store::ids::CursorId;
use tim_store::remote_usage::{self, RemoteRecord};
use tim_store::{Database, erase, owed, retention};

use super::*;

on_every_engine!(
    usage_follows_events_through_upgrade_erasure_expiry_and_removal,
    expired_events_are_relayed_with_proofs_that_erase_nothing_else,
    older_events_are_counted_like_new_ones,
    budget_of_an_address_includes_its_signed_copies,
);

/// Makes the received events those of old data, which name no payer. Their origin, on SQLite, stores them so.
async fn remove_charges(receiver: &Fresh, origin: &Fresh) {
    let blob = if receiver.engine == Engine::Postgres {
        r"'\x"
    } else {
        "X'"
    };
    let rows = "SELECT group_concat(hex(event) || ':' || hex(header), ' ') FROM tim_signed_event";
    for row in origin.sql(rows).await.split(' ') {
        let (event, header) = row.split_once(':').unwrap();
        let update =
            format!("UPDATE tim_signed_event SET header = {blob}{header}' WHERE event = {blob}{event}'");
        receiver.sql(&update).await;
    }
    receiver.sql("DELETE FROM tim_remote_usage").await;
}

pub(crate) async fn usage(database: &Database, payer: Payer) -> u64 {
    let mut from = Slot(0);
    let mut usage = StorageUsage::default();
    while from.0 < SLOT_COUNT {
        let page = remote_usage::page(database, EPOCH, from).await.unwrap();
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
    retention::trim_page(database, &retention, None, now_ns)
        .await
        .unwrap()
        .removed
}

fn holders(conversation: Conversation, both: [&User; 2]) -> Holders {
    let participant = |user: &User| Participant {
        address: user.address,
        record: Some(user.clone()),
        joined: Seq(0),
        left: None,
    };
    Holders {
        conversation,
        participants: both.map(participant).into(),
    }
}

async fn usage_follows_events_through_upgrade_erasure_expiry_and_removal(engine: Engine) {
    let ([alpha, beta, gamma], fresh) = clusters(engine).await;
    let (alice, bob) = users();
    let chat = alpha.befriend(&alice, &beta, &bob).await;
    let both = [&alice, &bob];
    let database = &alpha.site.database;
    let from_bob = Request::direct(&bob, alice.address);
    let own = Payer::account(beta.id, bob.address);
    let relayed = Payer::conversation(gamma.id, chat.id());
    let large = [7; 20_000];
    let before_upgrade = beta.send(&from_bob, Operation::Message, &large).await.mid();
    beta.ship(&alpha, chat, &both).await;
    remove_charges(&fresh[0], &fresh[1]).await;
    let overdue_ns = now_ns() + 2 * OWED_FOR_NS;

    beta.send(&from_bob, Operation::Message, &large).await;
    beta.ship(&alpha, chat, &both).await;
    let uncounted = async || {
        remote_usage::uncounted_conversations(database, EPOCH, Slot(0))
            .await
            .unwrap()
            .0
    };
    assert_eq!(uncounted().await, [chat.id()]);
    for _ in 0..2 {
        assert_eq!(
            remote_usage::count_older_events(database, EPOCH, &chat.id(), &[], None)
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

    let records = [RemoteRecord::Participant(chat.id(), bob.address)];
    let before = usage(database, own).await;
    for bytes in [100, 100, 30] {
        remote_usage::set_charges(database, EPOCH, &records, own, bytes)
            .await
            .unwrap();
        assert_eq!(
            remote_usage::charges(database, EPOCH, &records).await.unwrap(),
            [bytes]
        );
        assert_eq!(usage(database, own).await, before + bytes);
    }
    while erase::remove_conversation(database, EPOCH, &chat.id())
        .await
        .unwrap()
        != Removal::Done
    {}
    assert_eq!(
        (usage(database, own).await, usage(database, relayed).await),
        (0, 0)
    );
}

async fn expired_events_are_relayed_with_proofs_that_erase_nothing_else(engine: Engine) {
    let ([alpha, beta, gamma], _fresh) = clusters(engine).await;
    let (alice, bob) = users();
    let chat = alpha.befriend(&alice, &beta, &bob).await;
    let both = [&alice, &bob];
    let from_alice = Request::direct(&alice, bob.address);
    let from_bob = Request::direct(&bob, alice.address);
    let mid = alpha.send(&from_alice, Operation::Message, b"own").await.mid();
    alpha.ship(&beta, chat, &both).await;
    beta.send(&from_bob, Operation::React(mid), b"reaction").await;
    for text in ["theirs", "kept"] {
        beta.send(&from_bob, Operation::Message, text.as_bytes()).await;
    }
    beta.ship(&alpha, chat, &both).await;
    let database = &alpha.site.database;
    owed::drop_peer(database, OwedPeer::Router).await.unwrap();
    assert_eq!(expire(database, now_ns()).await, 5);
    beta.ship(&alpha, chat, &both).await;
    assert_eq!(alpha.site.texts(chat.id()).await, ["kept"]);

    let holders = holders(chat, both);
    let identity = database.federation().unwrap();
    let mut proven = Vec::new();
    let mut erasers = Vec::new();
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

#[tokio::test]
async fn expired_event_erases_no_other_of_its_group() {
    let ([alpha, beta, gamma], _fresh) = clusters(Engine::Sqlite).await;
    let (alice, bob) = users();
    let chat = alpha.befriend(&alice, &beta, &bob).await;
    let both = [&alice, &bob];
    beta.ship(&gamma, chat, &both).await;
    let from_alice = Request::direct(&alice, bob.address);
    let from_bob = Request::direct(&bob, alice.address);
    let to_both_hosts = Request {
        client_id: Some(1),
        ..from_bob
    };
    let mid = beta.send(&to_both_hosts, Operation::Message, b"live").await.mid();
    let twin = gamma
        .send(&to_both_hosts, Operation::Message, b"live")
        .await
        .mid();
    beta.ship(&alpha, chat, &both).await;
    for reaction in [b"one", b"two"] {
        alpha.send(&from_alice, Operation::React(mid), reaction).await;
    }
    alpha.send(&from_alice, Operation::Message, b"kept").await;
    assert_eq!(expire(&alpha.site.database, now_ns() + 2 * OWED_FOR_NS).await, 5);

    // The reaction with the lower ID gets the proof, so that a search of the group finds it first.
    let mut reactions = alpha.log(chat).await[3..5].to_vec();
    let first = reactions.iter_mut().min_by_key(|event| event.id().id.0).unwrap();
    let identity = alpha.site.database.federation().unwrap();
    let proven = identity.prove_expiry(&first.transfer().encode(), &holders(chat, both));
    *first = verify(&proven.unwrap());
    beta.receive(alpha.id, &reactions, &both).await;
    let live = Some(&b"live"[..]);
    assert_eq!(bodies(&beta.log(chat).await), [live, None, None]);

    gamma.ship(&beta, chat, &both).await;
    assert_eq!(
        bodies(&beta.log(chat).await),
        [live, None, None, live],
        "after the twin"
    );

    // A revocation still erases what arrives after it.
    beta.send(&from_bob, Operation::Revoke(mid), b"").await;
    gamma.send(&from_bob, Operation::React(twin), b"late").await;
    gamma.ship(&beta, chat, &both).await;
    assert_eq!(bodies(&beta.log(chat).await), [None; 5]);
}

async fn older_events_are_counted_like_new_ones(engine: Engine) {
    let ([older, beta, _], fresh) = clusters(engine).await;
    let empty = Fresh::new(Engine::Sqlite).await;
    let newer = Cluster::open(&empty, ALPHA).await;
    let (alice, bob) = users();
    let chat = older.befriend(&alice, &beta, &bob).await;
    let both = [&alice, &bob];
    beta.ship(&newer, chat, &both).await;
    let id = chat.id();
    let from_bob = Request::direct(&bob, alice.address);
    let send = async |operation, body: &[u8]| {
        let entry = beta.send(&from_bob, operation, body).await;
        let events = [verify(&beta.site.log(id, entry.seq.0).await[0].body)];
        for cluster in [&older, &newer] {
            let verdicts = cluster.receive(beta.id, &events, &both).await;
            assert!(kind(&verdicts[0]).is_ok(), "{verdicts:?}");
        }
        entry.mid()
    };
    let database = &older.site.database;
    let payer = Payer::account(beta.id, bob.address);
    let usages = async || {
        (
            usage(database, payer).await,
            usage(&newer.site.database, payer).await,
        )
    };
    let count = async |after| {
        remote_usage::count_older_events(database, EPOCH, &id, &[], after)
            .await
            .unwrap()
    };
    let uncounted = async || {
        remote_usage::uncounted_conversations(database, EPOCH, Slot(0))
            .await
            .unwrap()
            .0
    };

    // They fill more than one piece.
    let mut large = Vec::new();
    for _ in 0..6 {
        large.push(send(Operation::Message, &vec![7; 900 << 10]).await);
    }
    remove_charges(&fresh[0], &fresh[1]).await;
    send(Operation::Revoke(large[0]), b"").await;
    send(Operation::Message, b"charged at once").await;
    let (before, _) = usages().await;

    assert!(count(None).await.is_some());
    let (partial, expected) = usages().await;
    assert!(
        before < partial && partial < expected,
        "{before} {partial} {expected}"
    );
    assert_eq!(uncounted().await, [id]);
    // The node restarts, so it begins again. A second run changes nothing.
    for _ in 0..2 {
        let mut after = count(None).await;
        while after.is_some() {
            after = count(after).await;
        }
        assert_eq!(
            (usages().await, uncounted().await),
            ((expected, expected), vec![])
        );
    }
    let sum = fresh[0].sum("bytes", "tim_remote_usage").await;
    assert_eq!(sum, expected.to_string(), "Alice's event is not charged");

    for mid in &large[1..] {
        send(Operation::Revoke(*mid), b"").await;
    }
    let (counted, expected) = usages().await;
    assert!(counted == expected && counted < 100 << 10, "{counted} {expected}");
}

#[tokio::test]
async fn retention_waits_for_exactly_the_hosted_addresses() {
    let ([alpha, beta, _], _fresh) = clusters(Engine::Sqlite).await;
    let (alice, bob) = users();
    let chat = alpha.befriend(&alice, &beta, &bob).await;
    let database = &alpha.site.database;
    for _ in 0..3 {
        let request = Request::direct(&alice, bob.address);
        alpha.send(&request, Operation::Message, b"text").await;
    }
    let mut retention = Retention::default();
    retention.direct.age_ns = Some(1);
    retention.direct.undelivered_ns = Some(OWED_FOR_NS);
    let trim = async |hosted: &[&User]| {
        let mut page = retention::page(database, &retention, None, now_ns())
            .await
            .unwrap();
        assert_eq!(page.addresses.len(), 2);
        page.addresses = Vec::from_iter(hosted.iter().map(|user| user.address));
        retention::trim_batch(database, &mut page).await;
        page.removed
    };
    let cursor = |user: &User| CursorId {
        conversation: chat.id(),
        account: user.address.account(),
        class: DeviceClass(1),
    };
    alpha.site.confirm(&cursor(&alice), 4).await;
    assert_eq!(trim(&[&alice]).await, 0, "the events are owed");
    owed::drop_peer(database, OwedPeer::Router).await.unwrap();
    assert_eq!(trim(&[&alice, &bob]).await, 0, "Bob has no cursor");
    alpha.site.confirm(&cursor(&bob), 3).await;
    assert_eq!(trim(&[&alice, &bob]).await, 3);
    assert_eq!(trim(&[&alice]).await, 1, "Bob has moved away");
}

async fn budget_of_an_address_includes_its_signed_copies(engine: Engine) {
    let ([alpha, beta, _gamma], _fresh) = clusters(engine).await;
    let (alice, bob) = users();
    let chat = alpha.befriend(&alice, &beta, &bob).await;
    let from_bob = Request::direct(&bob, alice.address);
    beta.send(&from_bob, Operation::Message, &[7; 20_000]).await;
    for (address, expected) in [(bob.address, 40_000..45_000), (alice.address, 1..5_000)] {
        let bytes = crate::budget::count(&beta.site.database, chat.id(), &address.account()).await;
        assert!(expected.contains(&bytes), "{bytes}");
    }
}
