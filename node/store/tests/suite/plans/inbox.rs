//! The conversation list.

use tim_core::id::{AccountId, ConversationId, Mid};
use tim_core::inbox::Visibility;
use tim_store::{Database, HistoryQuery, InboxQuery, PositionQuery, history, inbox, load};

use crate::support::EPOCH;

/// Lists one conversation that has messages, and opens it at its first one.
pub(crate) async fn list(database: &Database, account: &AccountId, conversation: ConversationId) {
    let list = inbox::list(database, EPOCH, account, None).await.unwrap();
    inbox::list(database, EPOCH, account, Some(&list)).await.unwrap();
    let summaries = inbox::summaries(database, account, &[(inbox::key(database, conversation), EPOCH)]).await;
    let mixed = [((account.clone(), inbox::key(database, conversation)), EPOCH)];
    assert_eq!(
        inbox::mixed_summaries(database, &mixed).await.unwrap(),
        *summaries.as_ref().unwrap()
    );
    let query = InboxQuery {
        account: account.clone(),
        conversation,
        summary: summaries.unwrap().remove(0).unwrap().unwrap(),
        peer: None,
        has_open_request: true,
        with_markers: true,
    };
    let details = inbox::details(database, &[(query, EPOCH)], |_| Some(()), |_, _| false).await;
    assert!(details.unwrap().remove(0).unwrap().unwrap().preview.is_some());
    let query = HistoryQuery {
        conversation,
        epoch: EPOCH,
        up_to: None,
        not_after_ns: None,
        limit: 2,
        max_bytes: usize::MAX,
    };
    let everything = Visibility::all();
    let page = history::visible_page(database, query, &everything, Some(Mid(0))).await;
    assert!(!page.unwrap().0.is_empty());
    tim_store::mention::is_indexed(database, &[(conversation, EPOCH)], account)
        .await
        .unwrap();
    let query = tim_store::MentionQuery {
        account,
        visibility: &everything,
        is_replicated: false,
        after: Mid(0),
        up_to: Mid::MAX,
        limit: 2,
    };
    history::mentions(database, EPOCH, &conversation, query)
        .await
        .unwrap();
    let query = PositionQuery {
        conversation,
        epoch: EPOCH,
        account: account.clone(),
    };
    load::reading_positions(database, &[query]).await.unwrap();
}
