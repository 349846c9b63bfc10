//! The records of attachments.

use tim_core::conversation::Operation;
use tim_core::id::{ContentHash, Epoch, Mid, Slot};
use tim_core::placement;
use tim_store::attachment::{
    self, Attachment, AttachmentState, Carrier, Exceeded, MessageState, Quota, Replication, ScanCursor, Usage,
};
use tim_store::{Database, Limits, Removal, StoreError};

use crate::support::{
    EPOCH, Engine, Fresh, Pair, append_one, next_key, on_every_engine, stored, submission, with_friends,
};

on_every_engine!(
    concurrent_reservations_fill_the_quota_exactly,
    record_changes_by_version_and_follows_its_message,
    copy_is_reserved_once_and_listed_by_slot_and_owner,
    files_are_summed_only_when_their_bound_reaches_a_limit,
);

pub(crate) const QUOTA: Quota = Quota {
    bytes: 1_000,
    files: 200,
    pending: 101,
};

pub(crate) fn reservation(pair: &Pair, size: u64) -> Attachment {
    Attachment {
        owner: pair.one.clone(),
        id: next_key(),
        conversation: pair.id,
        name: "a.png".to_owned(),
        media_type: "image/png".to_owned(),
        size,
        expires_ms: 1,
        state: AttachmentState::Reserved,
        version: 0,
        evidence_of: None,
        replication: Replication::default(),
    }
}

async fn concurrent_reservations_fill_the_quota_exactly(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let pair = Pair::new("alice", "bob");
    let database = fresh.newest_node().await;
    let reserve = async |size| {
        let attachment = reservation(&pair, size);
        attachment::reserve(&database, EPOCH, &attachment, QUOTA)
            .await
            .unwrap()
    };
    let outcomes = futures::future::join_all((0..8).map(|_| reserve(300))).await;
    let refused: Vec<_> = outcomes.into_iter().filter_map(Result::err).collect();
    assert_eq!(refused, [Exceeded::Bytes { used: 900 }; 5]);

    for _ in 3..QUOTA.pending {
        reserve(0).await.unwrap();
    }
    assert_eq!(reserve(0).await, Err(Exceeded::Pending));
    let (first, next) = attachment::scan(&database, None).await.unwrap();
    let (second, end) = attachment::scan(&database, next).await.unwrap();
    assert_eq!((first.len(), second.len(), end), (100, 1, None));
    assert!(!first.contains(&second[0]));

    let decoded = ScanCursor::decode(&next.unwrap().encode());
    assert_eq!(decoded, next);
    let (own, next) = attachment::owned_by(&database, EPOCH, &pair.one, None)
        .await
        .unwrap();
    let rest = attachment::owned_by(&database, EPOCH, &pair.one, next)
        .await
        .unwrap();
    assert_eq!((own, rest), (first, (second, None)));
}

async fn files_are_summed_only_when_their_bound_reaches_a_limit(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let pair = Pair::new("alice", "bob");
    let held = fresh.node().await;
    let raised = fresh.newest_node().await;
    let quota = Quota { pending: 2, ..QUOTA };
    let reserve = async |database: &Database, size: u64| {
        let file = reservation(&pair, size);
        let reserved = attachment::reserve(database, EPOCH, &file, quota).await;
        reserved.unwrap().map(|()| file.id)
    };
    let release = async |id| {
        let found = attachment::find(&raised, EPOCH, &pair.one, id).await;
        let mut record = found.unwrap().unwrap();
        record.state = AttachmentState::Released { multipart: None };
        let replaced = attachment::replace(&raised, EPOCH, &record).await;
        assert!(replaced.unwrap().is_some());
    };
    let bound = async || fresh.sum("bytes", "tim_file_usage").await;
    let rows = async || fresh.sql("SELECT COUNT(*) FROM tim_file_usage").await;

    let mut ids = vec![reserve(&held, 100).await.unwrap()];
    assert_eq!(rows().await, "0");
    // A sum would leave out the released files. A node that has not learnt of the level raises the bound too.
    for database in [&raised, &held, &raised, &held] {
        let id = reserve(database, 200).await.unwrap();
        release(id).await;
        ids.push(id);
    }
    assert_eq!(bound().await, "900");
    ids.push(reserve(&raised, 300).await.unwrap());
    assert_eq!(bound().await, "400");
    assert_eq!(reserve(&raised, 601).await, Err(Exceeded::Bytes { used: 400 }));
    assert_eq!(reserve(&raised, 1).await, Err(Exceeded::Pending));

    for id in ids {
        assert_eq!(rows().await, "1");
        attachment::delete(&raised, EPOCH, &pair.one, id).await.unwrap();
    }
    assert_eq!(rows().await, "0");
}

async fn copy_is_reserved_once_and_listed_by_slot_and_owner(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let pair = Pair::new("alice", "bob");
    let database = fresh.node().await;
    let mut copy = reservation(&pair, 600);
    copy.replication = Replication {
        copy_of: Some(Carrier {
            key: next_key(),
            client_id: Some(1),
            content: ContentHash::default(),
        }),
        is_unverified: true,
        sha256: None,
    };
    let reserve = || attachment::reserve(&database, EPOCH, &copy, QUOTA);
    for outcome in futures::future::join_all([reserve(), reserve(), reserve()]).await {
        assert_eq!(outcome.unwrap(), Ok(()));
    }
    let usage = attachment::usage(&database, EPOCH, &pair.one).await.unwrap();
    assert_eq!((usage.bytes, usage.files, usage.pending), (600, 1, 0));

    let Slot(slot) = placement::slot(pair.one.as_bytes());
    for (from, count) in [(0, 1), (slot, 1), (slot + 1, 0)] {
        let page = attachment::list(&database, EPOCH, ScanCursor::before(Slot(from)));
        let (records, next) = page.await.unwrap();
        let found: Vec<_> = records.iter().map(|one| one.replication).collect();
        assert_eq!((found, next), (vec![copy.replication; count], None));
    }
    let stale = attachment::list(&database, Epoch(2), ScanCursor::before(Slot(0))).await;
    assert!(matches!(stale, Err(StoreError::FenceRefused { .. })), "{stale:?}");
    let (others, _) = attachment::owned_by(&database, EPOCH, &pair.other, None)
        .await
        .unwrap();
    assert_eq!(others, []);
}

async fn record_changes_by_version_and_follows_its_message(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let (database, pair) = with_friends(&fresh.dsn, Limits::default()).await;
    let usage = async || attachment::usage(&database, EPOCH, &pair.one).await.unwrap();
    let new = reservation(&pair, 10);
    attachment::reserve(&database, EPOCH, &new, QUOTA)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(
        attachment::find(&database, EPOCH, &pair.other, new.id)
            .await
            .unwrap(),
        None
    );
    let mut record = attachment::pending(&database, EPOCH, &pair.one)
        .await
        .unwrap()
        .remove(0);

    let carriers = [None, Some(-7)].map(|client_id| Carrier {
        key: next_key(),
        client_id,
        content: ContentHash::default(),
    });
    record.state = AttachmentState::Stored {
        key: [1; 32],
        carriers: carriers.to_vec(),
    };
    let version = attachment::replace(&database, EPOCH, &record)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(
        attachment::replace(&database, EPOCH, &record).await.unwrap(),
        None
    );
    record.version = version;
    let found = attachment::find(&database, EPOCH, &pair.one, new.id)
        .await
        .unwrap();
    assert_eq!(found.as_ref(), Some(&record));
    let sent = Usage {
        bytes: 10,
        files: 1,
        pending: 0,
    };
    assert_eq!(usage().await, sent);

    for (carrier, version) in carriers.into_iter().zip([2, 4]) {
        let state = async || {
            attachment::message_state(&database, EPOCH, &pair.id, carrier)
                .await
                .unwrap()
        };
        assert_eq!(state().await, MessageState::Absent);
        let mut message = pair.message(b"picture");
        message.key = carrier.key;
        message.client_id = carrier.client_id;
        let seq = stored(&append_one(&database, pair.batch(version, vec![message])).await)[0];
        assert_eq!(state().await, MessageState::Live);
        let revoke = submission(
            &pair,
            &pair.one,
            &pair.other,
            Operation::Revoke(Mid::from(seq)),
            b"",
        );
        append_one(&database, pair.batch(version + 1, vec![revoke])).await;
        assert_eq!(state().await, MessageState::Erased);
    }

    record.state = AttachmentState::Released { multipart: None };
    attachment::replace(&database, EPOCH, &record)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(usage().await, Usage { bytes: 0, ..sent });
    let removal = attachment::delete(&database, EPOCH, &pair.one, new.id).await;
    assert_eq!((removal.unwrap(), usage().await.files), (Removal::Done, 0));
}
