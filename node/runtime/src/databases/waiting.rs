//! Reads and confirms the undelivered messages of a device class without a session, for the admin API and the
//! webhooks of bots.

use super::Databases;
use super::shown::Reader;
use tim_catalogue::Report;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, DeviceClass, Seq};
use tim_core::placement;
use tim_store::{CursorAdvance, Position, PositionQuery, cursor, load};

/// A conversation with undelivered entries.
#[derive(Debug)]
pub struct Waiting {
    pub conversation: ConversationId,
    /// The last entry that was confirmed.
    pub cursor: Seq,
    position: Position,
}

impl Waiting {
    /// Returns the newest entry that the account can see.
    pub fn head(&self) -> Seq {
        self.position.head
    }
}

impl Databases {
    /// Returns the conversations with undelivered entries.
    #[crate::boxed]
    pub async fn waiting(&self, account: &AccountId, class: DeviceClass) -> Result<Vec<Waiting>, Report> {
        let list = self.list_of(account).await?;
        let is_new = !list.classes.contains(&class);
        let listed = self
            .active_in_list(account, list.conversations)
            .await?
            .into_iter();
        let mut conversations: Vec<ConversationId> = listed.map(|listed| listed.conversation).collect();
        // Every account has a system conversation, so it is not listed.
        conversations.push(placement::system_conversation(account));
        self.waiting_among(account, (class, is_new), conversations).await
    }

    /// [`Self::waiting`] for some conversations. A class is new unless the account's list has it.
    #[crate::boxed]
    pub async fn waiting_among(
        &self,
        account: &AccountId,
        (class, is_new): (DeviceClass, bool),
        conversations: Vec<ConversationId>,
    ) -> Result<Vec<Waiting>, Report> {
        let positions = self
            .of_each(
                &conversations,
                |conversation| &conversation.0[..],
                |database, asked| async move {
                    let queries: Vec<PositionQuery> = asked
                        .into_iter()
                        .map(|(conversation, epoch)| PositionQuery {
                            conversation,
                            epoch,
                            account: account.clone(),
                        })
                        .collect();
                    load::reading_positions(&database, &queries).await
                },
            )
            .await?;
        let mut waiting = Vec::new();
        for (conversation, position) in conversations.into_iter().zip(positions) {
            let cursor = if is_new {
                position.initial_cursor(account, class)
            } else {
                position.cursor(account, class)
            };
            if cursor < position.head {
                waiting.push(Waiting {
                    conversation,
                    cursor,
                    position,
                });
            }
        }
        Ok(waiting)
    }

    /// Returns the first page of a conversation's undelivered entries, oldest first. At most `limit` are
    /// visible to the account.
    #[crate::boxed]
    pub async fn waiting_entries(
        &self,
        account: &AccountId,
        class: DeviceClass,
        waiting: &Waiting,
        limit: u32,
    ) -> Result<Vec<Entry>, Report> {
        let page = self.waiting_after(account, class, waiting, waiting.cursor, limit);
        Ok(page.await?.0)
    }

    /// [`Self::waiting_entries`] after `cursor`. Also returns the last entry that the page covers, even if it
    /// is empty.
    #[crate::boxed]
    pub async fn waiting_after(
        &self,
        account: &AccountId,
        class: DeviceClass,
        waiting: &Waiting,
        cursor: Seq,
        limit: u32,
    ) -> Result<(Vec<Entry>, Seq), Report> {
        let conversation = &waiting.conversation;
        let position = &waiting.position;
        let mut next = self
            .at(&conversation.0, false, |database, epoch| async move {
                let reader = Reader {
                    conversation,
                    epoch,
                    account,
                    position,
                };
                reader.read(&database, cursor, limit, Vec::new()).await
            })
            .await?;
        let settled = position.settled(account, class);
        for entry in next
            .entries
            .iter_mut()
            .filter(|entry| settled.covers(account, entry))
        {
            *entry = entry.erased();
        }
        let last = next.entries.last().map_or(next.nothing_until, |entry| entry.seq);
        Ok((next.entries, last))
    }

    /// Advances a cursor if it is still at `from`.
    #[crate::boxed]
    pub async fn confirm(
        &self,
        account: &AccountId,
        class: DeviceClass,
        conversation: &ConversationId,
        (from, to): (Seq, Seq),
    ) -> Result<(), Report> {
        self.of_each(
            std::slice::from_ref(conversation),
            |conversation| &conversation.0[..],
            |database, asked| async move {
                let advances: Vec<CursorAdvance> = asked
                    .into_iter()
                    .map(|(conversation, epoch)| CursorAdvance {
                        conversation,
                        epoch,
                        account: account.clone(),
                        class,
                        from,
                        to,
                    })
                    .collect();
                cursor::advance(&database, &advances).await
            },
        )
        .await?;
        Ok(())
    }
}
