//! Applies this account's blocks where the server cannot: it sends all members of a room the same deliveries,
//! and takes no part in a call's media.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tim_client::messenger::Update;
use tim_client::wire::extension::message::{ADDED_MENTIONS, MENTIONS};

use super::deliveries::Change;
use super::{Link, retry};
use crate::Result;

/// How long after a reconnect a block that another device has made meanwhile can go unnoticed.
const RECHECK_DELAY: Duration = Duration::from_secs(30);

impl Link {
    /// Keeps the blocked accounts current. The conversation list cannot, because it omits hidden chats.
    pub(super) async fn follow_blocks(self: Arc<Self>) -> Result<()> {
        // After a node's failure all its devices reconnect at once, so a known list is checked later.
        if self.shared.has_loaded_blocks.load(Ordering::Relaxed) {
            let _ = tokio::time::timeout(RECHECK_DELAY, self.blocks_changed.notified()).await;
        }
        loop {
            match retry(|| self.blocked()).await {
                Ok(blocked) => {
                    self.shared.blocked.send_replace(blocked.into_iter().collect());
                    self.shared.has_loaded_blocks.store(true, Ordering::Relaxed);
                }
                Err(error) => tracing::debug!(%error, "cannot load the blocked accounts"),
            }
            self.blocks_changed.notified().await;
        }
    }

    pub(crate) async fn blocked(self: &Arc<Self>) -> Result<Vec<String>> {
        self.ids(|client| async move { client.request_blocked().await })
            .await
    }
}

/// Drops the typing and the mentions of blocked accounts. Their messages in shared rooms stay.
pub(super) fn apply(blocked: &HashSet<String>, changes: &mut Vec<Change>) {
    changes.retain_mut(|change| match change {
        Change::Update(Update::Typing { account, .. }) => !blocked.contains(account.as_str()),
        Change::Message(message) => {
            let is_blocked = message.from_node().is_some_and(|sender| blocked.contains(sender));
            if is_blocked && let Some(extend) = &mut message.extend {
                extend.remove(MENTIONS);
                extend.remove(ADDED_MENTIONS);
            }
            true
        }
        _ => true,
    });
}

#[cfg(test)]
mod tests {
    use tim_client::messenger::Chat;
    use tim_client::wire::{Tid, TimMessage};

    use super::*;

    #[test]
    fn only_the_typing_and_the_mentions_of_a_blocked_account_are_dropped() {
        for (sender, is_kept) in [("mallory", false), ("bob", true)] {
            let keys = [MENTIONS, ADDED_MENTIONS].map(|key| (key.to_owned(), "*".to_owned()));
            let message = TimMessage {
                from_tid: Some(Tid::of(sender)),
                extend: Some(keys.into()),
                ..TimMessage::default()
            };
            let typing = Update::Typing {
                chat: Chat::Room("room".to_owned()),
                account: sender.to_owned(),
            };
            let mut changes = vec![Change::Message(Box::new(message)), Change::Update(typing)];
            apply(&HashSet::from(["mallory".to_owned()]), &mut changes);
            let Change::Message(message) = &changes[0] else {
                panic!("the message is dropped");
            };
            let mentions = message.extend.as_ref().unwrap().len();
            assert_eq!((changes.len(), mentions), if is_kept { (2, 2) } else { (1, 0) });
        }
    }
}
