//! Translates between the numbers of accounts and rooms and their IDs on the server.

use super::checker::{List, Summary};
use super::topology::Conversation;
use crate::bench::payload;
use std::collections::HashMap;
use tim_client::messenger::{Chat, ConversationList};
use tim_client::wire::extension::TimConversation;

#[derive(Debug)]
pub(super) struct Directory {
    accounts: Vec<Chat>,
    rooms: Vec<Chat>,
    numbers: HashMap<Chat, usize>,
}

impl Directory {
    /// Takes the IDs in numerical order.
    pub(super) fn new(accounts: Vec<String>, rooms: Vec<String>) -> Self {
        let accounts: Vec<Chat> = accounts.into_iter().map(Chat::Peer).collect();
        let rooms: Vec<Chat> = rooms.into_iter().map(Chat::Room).collect();
        let numbers = accounts
            .iter()
            .cloned()
            .zip(0..)
            .chain(rooms.iter().cloned().zip(0..))
            .collect();
        Self {
            accounts,
            rooms,
            numbers,
        }
    }

    /// Returns the name that `account` uses for a conversation.
    pub(super) fn chat(&self, account: usize, conversation: Conversation) -> &Chat {
        match conversation {
            Conversation::Room(room) => &self.rooms[room],
            Conversation::Direct(..) => &self.accounts[conversation.peer(account).unwrap_or(account)],
        }
    }

    /// The inverse of [`Self::chat`]. Returns `None` for an account or room outside the workload.
    fn conversation(&self, account: usize, chat: &Chat) -> Option<Conversation> {
        let number = *self.numbers.get(chat)?;
        Some(match chat {
            Chat::Peer(_) => Conversation::between(account, number),
            Chat::Room(_) => Conversation::Room(number),
        })
    }

    /// Reduces an account's list to the fields that are checked.
    pub(super) fn summarise(&self, account: usize, list: &ConversationList) -> List {
        let entry = |item: &TimConversation| {
            let preview = item.preview.as_ref();
            let text = preview.and_then(|preview| preview.data_string.as_deref());
            let summary = Summary {
                last_mid: preview.and_then(|preview| preview.mid).unwrap_or(0),
                last_number: text.and_then(payload::read).map(|(number, _)| number as usize),
                unread: usize::try_from(item.unread).unwrap_or(usize::MAX),
                read_mid: item.read_mid.unwrap_or(0),
                peer_read_mid: item.peer_read_mid.unwrap_or(0),
            };
            Some((self.conversation(account, &Chat::of_item(item)?)?, summary))
        };
        list.items().iter().filter_map(entry).collect()
    }
}
