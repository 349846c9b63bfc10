//! Revoking a message repairs the loss of its file, before any node has deleted the attachment's record.

use crate::{EPOCH, Site, alice, files, place};
use std::sync::Arc;
use tim_backup::{Loss, verify};
use tim_core::conversation::{ConversationBatch, ConversationOutcome, Operation, Submission, Verdict};
use tim_core::id::{ContentHash, ConversationId, DeviceClass, MessageKey, Mid, Version};
use tim_core::placement;
use tim_store::attachment::{self, AttachmentState, Carrier, object_name};
use tim_store::{Store, append};

const CONTENT: ContentHash = ContentHash([7; 16]);
const NOW_NS: i64 = 1_700_000_000_000_000_000;
/// The numbers of the attachments and of their messages.
const LOST: u8 = 1;
const DAMAGED: u8 = 2;

fn conversation() -> ConversationId {
    placement::direct_conversation(&alice(), &alice())
}

/// Stores the entry with this number in alice's conversation with herself.
async fn commit(site: &Site, store: &Store, number: u8, operation: Operation) {
    let conversation = conversation();
    let submission = Submission {
        key: MessageKey([number; 16]),
        conversation,
        sender: alice(),
        peer: alice(),
        sender_class: DeviceClass(1),
        operation,
        client_id: Some(i64::from(number)),
        content_hash: CONTENT,
        attempt: 1,
        vouched: true,
        body: "text".into(),
        replicated: None,
        key_epoch: None,
        federated: None,
        claim: None,
    };
    let batches = [ConversationBatch {
        conversation,
        expected_version: Version(u64::from(number) - 1),
        epoch: EPOCH,
        room_members_max: 100,
        encrypted_members_max: 100,
        last_sent_ns: std::collections::BTreeMap::new(),
        submissions: vec![Arc::new(submission)],
    }];
    let name = &site.map.range_of_id(&conversation.0).database;
    let database = store.database(name).unwrap();
    let outcomes = Box::pin(append::commit(&database, &batches, NOW_NS))
        .await
        .unwrap();
    let [ConversationOutcome::Done { verdicts, .. }] = &outcomes[..] else {
        panic!("{outcomes:?}");
    };
    assert!(matches!(verdicts[..], [Verdict::Store { .. }]), "{verdicts:?}");
}

/// Sends the attachment with this number.
async fn send(site: &Site, store: &Store, number: u8) {
    let database = site.database(store);
    let key = MessageKey([number; 16]);
    let mut record = attachment::find(&database, EPOCH, &alice(), key)
        .await
        .unwrap()
        .unwrap();
    record.conversation = conversation();
    let AttachmentState::Stored { carriers, .. } = &mut record.state else {
        panic!("attachment {number} is incomplete");
    };
    carriers.push(Carrier {
        key,
        client_id: Some(i64::from(number)),
        content: CONTENT,
    });
    attachment::replace(&database, EPOCH, &record)
        .await
        .unwrap()
        .unwrap();
    commit(site, store, number, Operation::Message).await;
}

#[tokio::test]
async fn lost_or_damaged_file_of_a_revoked_message_is_no_loss() {
    let source = Site::new("old", 2);
    let store = source.fill(&[100, 100, 100]).await;
    send(&source, &store, LOST).await;
    send(&source, &store, DAMAGED).await;
    let file = |number: u8| {
        let name = object_name(MessageKey([number; 16]));
        source.cluster.attachments.directory.join(name)
    };
    std::fs::remove_file(file(LOST)).unwrap();
    std::fs::write(file(DAMAGED), "damaged").unwrap();

    let before = place(&source.directory.path().join("before"));
    let loss = Loss {
        lost_slots: 0,
        lost_attachments: 1,
        damaged_attachments: 1,
        damaged_rows: 0,
    };
    assert_eq!(source.back_up(&store, &before).await.unwrap().loss, Some(loss));

    commit(&source, &store, 3, Operation::Revoke(Mid(LOST.into()))).await;
    commit(&source, &store, 4, Operation::Revoke(Mid(DAMAGED.into()))).await;
    let directory = source.directory.path().join("after");
    let after = place(&directory);
    let manifest = source.back_up(&store, &after).await.unwrap();
    assert_eq!(manifest.loss, Some(Loss::default()));
    assert_eq!((manifest.attachments, manifest.attachments_missing), (1, 2));
    assert_eq!(files(&directory).len() as u64, manifest.segments + 1);
    assert_eq!(verify(&after, Some(&store)).await, Ok(manifest));

    let target = Site::new("new", 1);
    target.restore(&after).await.unwrap().unwrap();
    target.check(&[Some(100)]).await;
    let database = target.database(&target.open().await);
    for number in [LOST, DAMAGED] {
        let found = attachment::find(&database, EPOCH, &alice(), MessageKey([number; 16])).await;
        assert!(found.unwrap().is_none(), "attachment {number}");
    }
}
