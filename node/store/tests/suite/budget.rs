//! The counters of storage budgets, counts and the sums for ceilings. Their rules are tested in
//! `tim_core::budget`.

use tim_core::budget::{Charge, Lease, Purpose, ROW_BYTES, Usage};
use tim_core::conversation::Operation;
use tim_core::id::{AccountId, ConversationId, Mid, Slot};
use tim_core::mailbox::MailboxId;
use tim_core::placement::SLOT_COUNT;
use tim_store::{
    CountPosition, Database, DeletedId, Keep, Limits, Pool, Retention, attachment, budget, erase,
    remote_usage, retention,
};

use crate::attachments::{QUOTA, reservation};
use crate::encryption::encrypted_room;
use crate::mailbox::{CONTEXT, INVITATION, change, put};
use crate::replication::site::Site;
use crate::support::{
    EPOCH, Engine, Fresh, NOW_NS, Pair, account, append_one, on_every_engine, stored, submission,
    with_friends,
};

on_every_engine!(
    concurrent_leases_fill_the_budget_exactly_until_a_count_or_deletion,
    count_charges_the_sender_and_follows_erasure_and_retention,
    count_includes_key_material_and_the_created_room,
    pools_sum_files_and_mailboxes,
);

pub(crate) async fn count(database: &Database, conversation: ConversationId, account: &AccountId) -> u64 {
    let mut total = 0;
    let mut next = Some(CountPosition::START);
    while let Some(position) = next {
        let page = budget::count_storage(database, EPOCH, &conversation, account, position);
        let (bytes, after) = page.await.unwrap();
        total += bytes;
        next = after;
    }
    total
}

async fn sum(fresh: &Fresh, summand: &str, table: &str) -> u64 {
    fresh.sum(summand, table).await.parse().unwrap()
}

async fn concurrent_leases_fill_the_budget_exactly_until_a_count_or_deletion(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let alice = account("alice");
    let database = fresh.node().await;
    let lease = async |bytes: u64| {
        let purpose = Purpose::Content;
        let leased = budget::lease_storage(&database, EPOCH, &alice, Charge { purpose, bytes }, 1_000);
        leased.await.unwrap()
    };
    let leases = futures::future::join_all((0..5).map(|_| lease(300))).await;
    assert_eq!(leases.iter().filter(|one| **one == Lease::Uncertain).count(), 2);

    let before = budget::storage_usage(&database, EPOCH, &alice).await.unwrap();
    let recorded = budget::record_storage_count(&database, EPOCH, &alice, before, 400);
    recorded.await.unwrap();
    assert_eq!(lease(601).await, Lease::Full { used: 400 });
    assert!(matches!(lease(600).await, Lease::Granted { .. }));
    let of_other_clusters = remote_usage::page(&database, EPOCH, Slot(0)).await.unwrap();
    assert!(of_other_clusters.usage.iter().all(|(_, bytes)| *bytes == 0));

    let deleted = erase::finish_deletion(&database, EPOCH, &alice, DeletedId::Free);
    deleted.await.unwrap();
    let usage = budget::storage_usage(&database, EPOCH, &alice).await.unwrap();
    assert_eq!(usage, Usage::default());
}

async fn count_charges_the_sender_and_follows_erasure_and_retention(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let (database, pair) = with_friends(&fresh.dsn, Limits::default()).await;
    let of_receiver = count(&database, pair.id, &pair.other).await;
    // More than a page.
    let mut messages = vec![pair.message(&[7; 10_000])];
    messages.extend((0..1_100).map(|_| pair.message(b"text")));
    stored(&append_one(&database, pair.batch(2, messages)).await);
    let of_sender = count(&database, pair.id, &pair.one).await;
    assert_eq!(count(&database, pair.id, &pair.other).await, of_receiver);
    let rows = format!("LENGTH(sealed) + {ROW_BYTES}");
    assert_eq!(of_sender + of_receiver, sum(&fresh, &rows, "tim_message").await);

    let revoke = submission(&pair, &pair.one, &pair.other, Operation::Revoke(Mid(3)), b"");
    stored(&append_one(&database, pair.batch(3, vec![revoke])).await);
    let freed = of_sender - count(&database, pair.id, &pair.one).await;
    assert!((10_000..10_010).contains(&freed), "{freed}");

    let retention = Retention {
        direct: Keep {
            age_ns: Some(1),
            ..Keep::default()
        },
        ..Retention::default()
    };
    let later_ns = NOW_NS + 1_000_000_000;
    retention::trim_page(&database, &retention, None, later_ns)
        .await
        .unwrap();
    assert_eq!(count(&database, pair.id, &pair.one).await, 0);
}

async fn count_includes_key_material_and_the_created_room(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let room = encrypted_room(&site).await;
    let rows = format!("LENGTH(sealed) + {ROW_BYTES}");
    let expected = sum(&fresh, &rows, "tim_message").await
        + sum(&fresh, &rows, "tim_grant").await
        + sum(&fresh, "LENGTH(sealed)", "tim_room").await;
    for (name, bytes) in [("alice", expected), ("bob", 0)] {
        let counted = count(&site.database, room.conversation, &account(name)).await;
        assert_eq!(counted, bytes, "{name}");
    }
}

async fn pools_sum_files_and_mailboxes(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    for (owner, size) in [("alice", 300), ("bob", 400)] {
        let file = reservation(&Pair::new(owner, "carol"), size);
        let reserved = attachment::reserve(&database, EPOCH, &file, QUOTA).await;
        reserved.unwrap().unwrap();
    }
    let operations = [INVITATION, put(vec![1; 100]), put(vec![2; 50])];
    let changed = change((&database, EPOCH), MailboxId([1; 32]), CONTEXT.today, operations);
    changed.await.unwrap();
    for (pool, bytes) in [(Pool::Attachments, 700), (Pool::Mailboxes, 150 + 3 * ROW_BYTES)] {
        let summed = budget::pool_bytes(&database, EPOCH, pool, Slot(0)).await.unwrap();
        assert_eq!(summed, (bytes, Slot(SLOT_COUNT)));
    }
}
