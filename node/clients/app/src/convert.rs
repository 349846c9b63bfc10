//! Converts the protocol's structs into records.

use std::collections::{BTreeMap, HashMap};

use tim_client::encryption::Protection as ClientProtection;
use tim_client::messenger::{Chat, HistoryPage, Update};
use tim_client::wire::TimMessage;
use tim_client::wire::extension::{TimConversation, TimHistoryItem, TimReaction, contact, message as keys};
use tim_client::wire::structs::operation;

use crate::timeline_state::{Input, Message, Page, reaction_of};
use crate::{
    Attachment, Contact, Conversation, ConversationId, Error, Item, Protection, Reaction, ReactionCount,
    Result,
};

const PREVIEW_BYTES_MAX: usize = 256;

impl From<Chat> for ConversationId {
    fn from(chat: Chat) -> Self {
        match chat {
            Chat::Peer(account) => Self::Direct { account },
            Chat::Room(room) => Self::Room { room },
        }
    }
}

impl ConversationId {
    pub(crate) fn chat(&self) -> Result<Chat> {
        match self {
            Self::Direct { account } => Ok(Chat::Peer(account.clone())),
            Self::Room { room } => Ok(Chat::Room(room.clone())),
            Self::System => Err(Error::invalid("the system conversation is read-only")),
        }
    }
}

/// Converts a message that has passed through decryption.
pub(crate) fn item(message: &TimMessage) -> Item {
    let key = |key: &str| message.extend.as_ref()?.get(key);
    let attachment = key(keys::ATTACHMENT_NAME).map(|name| Attachment {
        name: name.clone(),
        media_type: key(keys::ATTACHMENT_TYPE).cloned().unwrap_or_default(),
        size: key(keys::ATTACHMENT_SIZE)
            .and_then(|size| size.parse().ok())
            .unwrap_or(0),
    });
    let accounts = |name| {
        let accounts = key(name).into_iter().flat_map(|accounts| accounts.split(','));
        accounts.map(str::to_owned).collect()
    };
    Item {
        sender: message.from_node().unwrap_or_default().to_owned(),
        is_bot: message.is_from_bot(),
        id: message.id.unwrap_or(0),
        mid: message.mid,
        timestamp: message.timestamp.unwrap_or(0),
        text: message.data_string.clone(),
        reply_to: key(keys::REPLY_TO).and_then(|mid| mid.parse().ok()),
        mentions: accounts(keys::MENTIONS),
        added_mentions: accounts(keys::ADDED_MENTIONS),
        attachment,
        call: crate::calls::call_record(message),
        protection: match ClientProtection::of(message) {
            ClientProtection::Plain => Protection::Plain,
            ClientProtection::Verified => Protection::Verified,
            ClientProtection::Retired => Protection::Retired,
            ClientProtection::Unreadable { reason } => Protection::Unreadable {
                reason: reason.to_owned(),
            },
            _ => Protection::Unverified,
        },
        is_forwarded: key(keys::FORWARDED).is_some(),
        is_burnable: key(keys::BURNABLE).is_some_and(|value| value == "1"),
        is_incomplete: key(keys::INCOMPLETE).is_some(),
        data: message
            .data_binary
            .as_deref()
            .filter(|data| !data.is_empty())
            .map(<[u8]>::to_vec),
        udtype: message.udtype,
        extend: app_keys(message.extend.as_ref()),
        is_backend: message.is_from_backend(),
        displayed_author: message.displayed_author().map(str::to_owned),
        is_silent: message.is_silent(),
        visible_to: message.visible_to().map(str::to_owned),
        ..Item::default()
    }
}

pub(crate) fn is_reserved(key: &str) -> bool {
    key.starts_with("tim.") || key == keys::KEY_EPOCH
}

pub(crate) fn app_keys(extend: Option<&BTreeMap<String, String>>) -> HashMap<String, String> {
    let entries = extend.cloned().into_iter().flatten();
    entries.filter(|(key, _)| !is_reserved(key)).collect()
}

pub(crate) fn message(message: &TimMessage) -> Option<Message> {
    Some(Message {
        mid: message.mid.filter(|mid| *mid > 0)?,
        item: item(message),
        is_hidden: message.od_type != operation::NORMAL,
    })
}

/// Returns the effect of a delivery to the account `me` on a timeline, if it has one.
pub(crate) fn input(delivery: &TimMessage, me: &str) -> Option<(Chat, Input)> {
    let chat = Chat::of_message(delivery, me)?;
    let message = message(delivery)?;
    let mid = message.mid;
    let input = match (delivery.od_type, Update::of_message(delivery, me)) {
        (operation::NORMAL, _) => Input::Message(message),
        (operation::REVOKE | operation::BURN, _) => Input::Erase(mid),
        (_, Some(Update::Edited { content: Some(_), .. })) => Input::Edit(mid, message.item),
        (keys::GAP, _) => Input::Reset,
        (keys::EDIT, _) => Input::Stale(mid - 1),
        (_, Some(Update::Reaction { .. })) => Input::Reaction {
            mid,
            reaction: reaction_of(&message.item),
            is_own: message.item.sender == me,
        },
        _ => return None,
    };
    Some((chat, input))
}

pub(crate) fn reaction(reaction: TimReaction) -> Reaction {
    Reaction {
        account: reaction.account,
        text: reaction.text,
        timestamp: reaction.timestamp,
    }
}

pub(crate) fn history_item(entry: TimHistoryItem) -> Option<Message> {
    let mut message = message(&entry.message)?;
    let reactions = entry.reactions.into_iter().flatten().map(reaction);
    let counts = entry
        .more_reactions
        .into_iter()
        .flatten()
        .map(|counted| ReactionCount {
            text: counted.text,
            count: counted.count.try_into().unwrap_or(0),
        });
    message.item.more_reactions = counts.collect();
    message.item.edited_at = entry.edited_at;
    message.item.reactions = reactions.collect();
    message
        .item
        .reactions
        .sort_by(|one, other| one.account.cmp(&other.account));
    Some(message)
}

pub(crate) fn page(page: HistoryPage, before: Option<i64>) -> Page {
    let messages = page.messages.into_iter().filter_map(history_item);
    Page {
        before,
        after: None,
        more: page.more,
        messages: messages.collect(),
    }
}

pub(crate) fn preview(mut item: Item) -> Item {
    if let Some(text) = &mut item.text {
        text.truncate(text.floor_char_boundary(PREVIEW_BYTES_MAX));
    }
    item.reactions.clear();
    item.more_reactions.clear();
    item.data = None;
    item
}

/// The server's preview has not passed through decryption, so it is either plain or without content.
pub(crate) fn conversation(id: ConversationId, entry: &TimConversation) -> Conversation {
    let is_encrypted = entry.encrypted == Some(true);
    let preview = entry.preview.as_ref().map(item).map(|item| {
        if is_encrypted {
            Item {
                sender: item.sender,
                id: item.id,
                mid: item.mid,
                timestamp: item.timestamp,
                is_backend: item.is_backend,
                is_silent: item.is_silent,
                protection: Protection::Unreadable {
                    reason: "this message has not been fetched yet".to_owned(),
                },
                ..Item::default()
            }
        } else {
            Item {
                protection: Protection::Plain,
                ..item
            }
        }
    });
    let count = |count: Option<i32>| count.and_then(|count| count.try_into().ok()).unwrap_or(0);
    let unseen = entry
        .unseen_mentions
        .iter()
        .flatten()
        .map(|mention| crate::UnseenMention {
            mid: mention.mid,
            read_mid: mention.read_mid,
        });
    Conversation {
        id,
        title: entry.topic.clone().unwrap_or_default(),
        timestamp: entry.timestamp,
        preview,
        unread: count(Some(entry.unread)),
        mentions: count(entry.mentions),
        unseen_mentions: unseen.collect(),
        is_marked_unread: entry.marked_unread == Some(true),
        read_mid: entry.read_mid.unwrap_or(0),
        contact: match entry.contact.as_deref() {
            Some(contact::FRIEND) => Contact::Friend,
            Some(contact::INCOMING) => Contact::Incoming,
            Some(contact::OUTGOING) => Contact::Outgoing,
            Some(contact::BLOCKED) => Contact::Blocked,
            Some(contact::SELF) => Contact::Own,
            _ => Contact::Unrelated,
        },
        members: count(entry.members),
        is_moderator: entry.moderator == Some(true),
        is_invited: entry.invited == Some(true),
        is_pinned: entry.pinned,
        is_muted: entry.muted,
        is_closed: entry.closed == Some(true),
        is_announcement: entry.announcement == Some(true),
        is_history_hidden: entry.history_hidden == Some(true),
        muted_until: entry.muted_until,
        invited_by: entry.invited_by.clone(),
        is_encrypted,
        name: entry.name.clone(),
        kind: entry.kind,
        extend: app_keys(entry.extend.as_ref()),
        is_extend_truncated: entry.extend_truncated == Some(true),
        is_archived: entry.archived == Some(true),
        slow_mode_seconds: entry
            .slow_mode_seconds
            .and_then(|seconds| seconds.try_into().ok()),
        ..Conversation::default()
    }
}

#[cfg(test)]
mod tests {
    use tim_client::wire::Tid;
    use tim_client::wire::structs::message_kind;

    use super::*;

    #[test]
    fn only_the_backend_can_name_an_author_or_be_silent() {
        for (sender, is_backend) in [(keys::BACKEND, true), ("mallory", false)] {
            let entries = [
                (keys::DISPLAYED_AUTHOR, "alice"),
                (keys::SILENT, "1"),
                (keys::VISIBLE_TO, "bob"),
            ];
            let shown = item(&TimMessage {
                ms_type: message_kind::ROOM,
                from_tid: Some(Tid {
                    node: sender.to_owned(),
                    ..Tid::default()
                }),
                extend: Some(
                    entries
                        .map(|(key, value)| (key.to_owned(), value.to_owned()))
                        .into(),
                ),
                ..TimMessage::default()
            });
            assert_eq!(shown.sender, sender);
            assert_eq!((shown.is_backend, shown.is_silent), (is_backend, is_backend));
            assert_eq!(shown.displayed_author.as_deref(), is_backend.then_some("alice"));
            assert_eq!(shown.visible_to.as_deref(), is_backend.then_some("bob"));
        }
    }
}
