//! The conversation list.

use tim_core::id::{AccountId, ConversationId};
use tim_store::{Database, InboxQuery};

use crate::support::EPOCH;

/// Lists one conversation that has messages.
pub(crate) async fn list(database: &Database, account: &AccountId, conversation: ConversationId) {
    let list = database.inbox_list(EPOCH, account, None).await.unwrap();
    database.inbox_list(EPOCH, account, Some(&list)).await.unwrap();
    let summaries = database
        .inbox_summaries(account, &[(database.inbox_key(conversation), EPOCH)])
        .await;
    let query = InboxQuery {
        conversation,
        summary: summaries.unwrap().remove(0).unwrap().unwrap(),
        peer: None,
        has_open_request: true,
    };
    let details = database
        .inbox_details(account, &[(query, EPOCH)], |_| Some(()))
        .await;
    assert!(details.unwrap().remove(0).unwrap().unwrap().preview.is_some());
}
