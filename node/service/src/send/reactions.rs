//! An author can always remove its own reaction.
//!
//! A home cannot tell a removal from another reaction, because it does not decode bodies. The sender's node
//! therefore marks the removal's key with the reaction that it removes. That allows exactly one entry,
//! however many requests are in flight.

use super::SendPath;
use crate::chat::Chat;
use crate::command::Body;
use crate::error::Error;
use bytes::Bytes;
use tim_core::conversation::Reaction;
use tim_core::id::{AccountId, ConversationId, MessageKey, Mid};
use tim_node_runtime::databases::Databases;
use tim_node_runtime::random;
use tim_node_runtime::session::Envelope;
use tim_wire::TimMessage;

fn is_empty(reaction: &TimMessage) -> bool {
    reaction.data_string.as_ref().is_none_or(String::is_empty) && reaction.data_binary.is_none()
}

/// Returns whether a stored reaction is the removal of an earlier one.
pub(crate) fn is_removed(reaction: &Reaction) -> bool {
    let message = Envelope::open(&reaction.body).and_then(Envelope::message);
    message.is_ok_and(|message| is_empty(&message))
}

/// Returns the text of a stored reaction, unless it is encrypted.
pub(crate) fn plain_text(body: &Bytes) -> Option<String> {
    let message = Envelope::open(body).ok()?.message().ok()?;
    if message.data_binary.is_some() {
        return None;
    }
    Some(message.data_string.unwrap_or_default())
}

/// Returns an account's latest reaction to the message `mid`.
pub(crate) async fn reaction_of(
    databases: &Databases,
    (conversation, mid): (ConversationId, Mid),
    author: &AccountId,
) -> Result<Option<Reaction>, Error> {
    let Some(seq) = databases
        .entry_by_mid(&conversation, mid)
        .await?
        .map(|entry| entry.seq)
    else {
        return Ok(None);
    };
    let mut found = databases.annotations(&[(conversation, seq)], 0).await?;
    let mut annotations = found.pop().unwrap_or_default().annotations;
    databases
        .list_reactions_of(&conversation, author, vec![(seq, &mut annotations)])
        .await?;
    Ok(annotations.reactions.remove(author))
}

impl SendPath {
    /// Returns the key for a reaction to `mid` that removes its author's present one, and `None` for any
    /// other reaction.
    #[crate::boxed]
    pub(super) async fn removal_key(
        &self,
        (author, chat): (&AccountId, Chat),
        mid: Mid,
        Body(message): &Body,
    ) -> Option<MessageKey> {
        // Other clusters admit a reaction only from an address that may send.
        if !is_empty(message) || self.accounts.is_address(author) {
            return None;
        }
        // After a database error it is an ordinary reaction, which is retried later.
        let target = (chat.conversation(author), mid);
        let present = reaction_of(&self.runtime.databases, target, author)
            .await
            .ok()??;
        (!is_removed(&present)).then(|| random::message_key().removing(present.mid))
    }
}
