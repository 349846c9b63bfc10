//! Shows and declines invitations to rooms. Joining the room accepts one.

use super::{MARK_READ_MAX, Session};
use std::collections::BTreeSet;
use tim_client::messenger::ConversationList;
use tim_client::wire::extension::TimConversation;

#[derive(Default)]
pub(super) struct Invitations {
    list: ConversationList,
    /// The rooms whose open invitation has been shown.
    shown: BTreeSet<String>,
}

impl Session<'_> {
    /// Shows the new invitations. Failures are ignored, because other tim servers have none.
    pub(super) async fn check_invitations(&mut self) {
        let sync = self.client.sync_conversations(&mut self.invitations.list);
        tokio::time::timeout(MARK_READ_MAX, sync).await.ok();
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
        self.invitations.shown.clear();
        self.check_invitations().await;
    }

    pub(super) async fn decline_invitation(&mut self, room: &str) {
        self.invitations.shown.remove(room);
        match self.client.decline_invitation(room).await {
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
