//! Exchanges presence with friends. The server announces only that it has gone offline.

use std::sync::Arc;

use tim_client::wire::TimPresence;

use super::{Link, accounts};
use crate::state::{Local, State, Subset};
use crate::{Contact, ConversationId, Result};

/// The values of `subStatus`.
const REQUEST: i8 = 1;
const RESPONSE: i8 = 2;
/// The server's limit for `toList`.
const RECIPIENTS_MAX: usize = 1000;
pub(crate) const STATUS_BYTES_MAX: usize = 1024;

impl Link {
    /// Notifies all friends, and then each new one, whose request may have preceded the list's change.
    pub(super) async fn announce_presence(self: Arc<Self>) -> Result<()> {
        let mut changed = self.shared.list_changed.subscribe();
        let (mut friends, _) = self.new_friends(Subset::new(is_friend)).await?;
        let request = self
            .shared
            .with(|state| Ok(state.options.presence.then_some(REQUEST)))
            .await?;
        self.send_presence(request, None).await?;
        while changed.changed().await.is_ok() {
            let (current, added) = self.new_friends(friends).await?;
            for accounts in added.chunks(RECIPIENTS_MAX) {
                self.send_presence(request, Some(accounts.to_vec())).await?;
            }
            friends = current;
        }
        Ok(())
    }

    /// Updates `friends`, and returns it with the accounts that have joined it.
    async fn new_friends(&self, mut friends: Subset) -> Result<(Subset, Vec<String>)> {
        let update = move |state: &mut State| {
            let added = accounts(friends.update(&state.local));
            Ok((friends, added))
        };
        self.shared.with(update).await
    }

    /// Notes a friend's presence, and responds to its request. Any account can send one, and must not learn
    /// from it who is online.
    pub(super) async fn respond_to_presence(&self, presence: TimPresence) -> Result<()> {
        let Some(from) = presence.from_tid else {
            return Ok(());
        };
        let account = from.node.clone();
        let note = move |state: &mut State| {
            let id = ConversationId::Direct {
                account: account.clone(),
            };
            let is_allowed = state.local.get(&id).is_some_and(|local| is_friend(&id, local));
            if is_allowed && state.options.presence {
                let mut status = presence.status.unwrap_or_default();
                status.truncate(status.floor_char_boundary(STATUS_BYTES_MAX));
                match presence.offline {
                    Some(true) => state.presence.remove(&account),
                    _ => state.presence.insert(account, status),
                };
                state.local.touch(&id);
                state.list_changed.send_replace(());
            }
            Ok(is_allowed)
        };
        if self.shared.with(note).await? && presence.sub_status == Some(REQUEST) {
            self.send_presence(Some(RESPONSE), Some(vec![from.node])).await?;
        }
        Ok(())
    }

    /// Without `to_list`, it goes to all friends.
    pub(crate) async fn send_presence(
        &self,
        sub_status: Option<i8>,
        to_list: Option<Vec<String>>,
    ) -> Result<()> {
        let presence = TimPresence {
            sub_status,
            to_list,
            status: self.shared.with(|state| Ok(state.own_presence.clone())).await?,
            ..TimPresence::default()
        };
        if self.is_foreground {
            // It fails only without a connection, and the next one starts over.
            let _ = self.client().send_presence(&presence).await;
        }
        Ok(())
    }
}

fn is_friend(_: &ConversationId, local: &Local) -> bool {
    (local.listed.as_ref()).is_some_and(|listed| listed.conversation.contact == Contact::Friend)
}
