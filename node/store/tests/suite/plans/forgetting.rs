//! Retention and account deletion.

use super::rooms::Room;
use crate::support::{EPOCH, NOW_NS, Pair};
use tim_core::conversation::SentMessages;
use tim_core::id::Seq;
use tim_core::placement;
use tim_store::{
    Database, DeletedId, Deletion, Detached, Keep, Removal, Retention, account, attachment, deletion, erase,
    message, retention, search_filter, segment,
};

/// Runs one page of retention that deletes entries, and the query of a device whose cursor is behind them.
pub(crate) async fn old_messages(database: &Database) {
    let keep = Keep {
        age_ns: Some(i64::MAX),
        undelivered_ns: Some(1),
        entries_max: Some(40),
    };
    let retention = Retention {
        direct: keep,
        room: keep,
        system: keep,
    };
    let first = retention::trim_page(database, &retention, None, NOW_NS + 10)
        .await
        .unwrap();
    assert!(first.removed > 0 && first.next.is_some(), "{first:?}");
    retention::trim_page(database, &retention, first.next, NOW_NS + 10)
        .await
        .unwrap();
    let pair = Pair::new("one-0", "other-0");
    message::trimmed_up_to(database, EPOCH, &pair.id).await.unwrap();
}

/// Runs all steps of a deletion, in a direct conversation and in a room.
pub(crate) async fn an_account(database: &Database, pair: &Pair, room: &Room) {
    let account = &pair.one;
    let deletion = Deletion {
        account: account.clone(),
        begun_ms: 1,
        sent: SentMessages::Erased,
        foreign: false,
        is_lost: false,
    };
    let begun = account::begin_deletion(database, EPOCH, &deletion, false)
        .await
        .unwrap();
    assert_eq!(begun.as_ref(), Some(&deletion));
    deletion::list(database).await.unwrap();
    erase::detach_from_chat(database, EPOCH, &pair.id).await.unwrap();
    let founder = crate::support::account("member-0");
    let done = erase::detach_from_room(database, EPOCH, &room.id, &founder, NOW_NS, true)
        .await
        .unwrap();
    assert_eq!(done, Detached::Done);
    erase::entries(database, EPOCH, &pair.id, &deletion, Seq(0))
        .await
        .unwrap();
    crate::jobs::erase(database, room.conversation, "member-1", SentMessages::Erased).await;
    segment::unindexed_logs(database, None).await.unwrap();
    search_filter::unfiltered_logs(database, None).await.unwrap();
    erase::remove_cursors(
        database,
        &[(pair.id, EPOCH)],
        account,
        &[tim_core::id::DeviceClass(1)],
    )
    .await
    .unwrap();
    let carriers = [None, Some(7)].map(|client_id| {
        let carrier = attachment::Carrier {
            key: Default::default(),
            client_id,
            content: Default::default(),
        };
        ((pair.id, carrier), EPOCH)
    });
    attachment::live_carriers(database, &carriers).await.unwrap();
    for conversation in [&pair.id, &room.conversation] {
        let removed = erase::remove_traces(database, EPOCH, conversation, account).await;
        assert_eq!(removed.unwrap(), Removal::Done);
    }
    erase::remove_listing(database, EPOCH, account, &pair.id)
        .await
        .unwrap();
    while erase::remove_conversation(database, EPOCH, &pair.id)
        .await
        .unwrap()
        == Removal::Some
    {}
    let system = placement::system_conversation(account);
    erase::remove_conversation(database, EPOCH, &system)
        .await
        .unwrap();
    assert_eq!(
        erase::finish_deletion(database, EPOCH, account, DeletedId::Taken)
            .await
            .unwrap(),
        Removal::Done
    );
}
