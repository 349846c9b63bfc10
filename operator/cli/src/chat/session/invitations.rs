//! Shows and declines invitations to rooms. Joining the room accepts one.

use super::{MARK_READ_MAX, Session};
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use tim_client::messenger::ConversationList;
use tim_client::wire::extension::TimConversation;

#[derive(Default)]
pub(super) struct Invitations {
    list: ConversationList,
    /// The rooms whose open invitation has been shown.
    shown: BTreeSet<String>,
    /// The sync in flight, which works on a copy of the list.
    sync: Option<BoxFuture<'static, ConversationList>>,
}

impl Invitations {
    /// Waits for the sync in flight, which survives a cancellation. Never completes if there is none.
    pub(super) async fn await_sync(&mut self) {
        let Some(sync) = &mut self.sync else {
            return std::future::pending().await;
        };
        self.list = sync.await;
        self.sync = None;
    }
}

impl Session<'_> {
    /// Shows the new invitations. The chat loop finishes a slow sync, so that it delays no message for long.
    pub(super) async fn check_invitations(&mut self) {
        self.start_sync();
        let sync = tokio::time::timeout(MARK_READ_MAX, self.invitations.await_sync());
        if sync.await.is_ok() {
            self.show_new_invitations();
        }
    }

    /// Replaces a sync in flight, which may have missed the latest change.
    fn start_sync(&mut self) {
        let client = self.client.clone();
        let mut list = self.invitations.list.clone();
        self.invitations.sync = Some(Box::pin(async move {
            // Failures are ignored, because other tim servers have no invitations.
            client.sync_conversations(&mut list).await.ok();
            list
        }));
    }

    pub(super) fn show_new_invitations(&mut self) {
        let earlier = std::mem::take(&mut self.invitations.shown);
        for item in self.invitations.list.items() {
            if let (Some(room), Some(true)) = (&item.room, item.invited) {
                self.invitations.shown.insert(room.clone());
                if !earlier.contains(room) {
                    self.show_invitation(room, item);
                }
            }
        }
    }

    /// Shows all open invitations.
    pub(super) async fn list_invitations(&mut self) {
        self.start_sync();
        self.invitations.await_sync().await;
        self.invitations.shown.clear();
        self.show_new_invitations();
    }

    pub(super) async fn decline_invitation(&mut self, room: &str) {
        self.invitations.shown.remove(room);
        let outcome = self.client.decline_invitation(room).await;
        // A sync in flight would show the invitation again.
        if self.invitations.sync.is_some() {
            self.start_sync();
        }
        match outcome {
            Ok(()) => self.note(&format!("declined the invitation to room {room}")),
            Err(error) => self.note(&error.to_string()),
        }
    }

    fn show_invitation(&self, room: &str, item: &TimConversation) {
        let inviter = item
            .invited_by
            .as_deref()
            .map(|id| format!(" from {}", self.accounts.of(id)));
        self.note(&format!(
            "invitation{} to the room {:?}; answer with /room join {room} or /room decline {room}",
            inviter.unwrap_or_default(),
            item.topic.as_deref().unwrap_or_default()
        ));
    }
}
