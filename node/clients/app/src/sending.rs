//! Turns an entry of the outbox into a message, and its echo into the stored item.

use std::collections::BTreeMap;

use tim_client::messenger::Chat;
use tim_client::wire::TimMessage;
use tim_client::wire::extension::message as keys;
use tim_client::wire::structs::operation;
use tim_client::{Client, SendError, Sent};

use crate::timeline_state::{Action, Unsent};
use crate::{Item, ItemState, Protection, convert};

/// Sends an entry without encryption, and returns it as the server has stored it.
pub(crate) async fn send_plain(
    client: &Client,
    chat: &Chat,
    unsent: &Unsent,
    upload: Option<String>,
) -> Result<Item, SendError> {
    let mut extend = app_keys(&unsent.item);
    let item = &unsent.item;
    if unsent.action == Action::Message {
        extend.extend(message_keys(item));
        extend.extend(
            item.reply_to
                .map(|mid| (keys::REPLY_TO.to_owned(), mid.to_string())),
        );
        extend.extend(upload.map(|id| (keys::ATTACHMENT.to_owned(), id)));
    }
    extend.extend(added_mentions(item));
    let message = TimMessage {
        id: Some(item.id),
        mid: unsent.action.target(),
        data_string: item.text.clone(),
        data_binary: item.data.clone().map(Into::into),
        udtype: item.udtype,
        extend: Some(extend).filter(|extend| !extend.is_empty()),
        ..chat.message(match unsent.action {
            Action::Message => operation::NORMAL,
            Action::Edit(_) => keys::EDIT,
            Action::React(_) => keys::REACTION,
            Action::Revoke(_) => operation::REVOKE,
        })
    };
    let (sent, echo) = client.send_for_echo(message).await?;
    let mut item = stored(unsent, sent, Protection::Plain);
    // A send hook may have replaced the content.
    if echo.data_string.is_some() || echo.data_binary.is_some() {
        let new = convert::item(&echo);
        item.text = new.text;
        item.data = new.data;
        item.extend = new.extend;
    }
    Ok(item)
}

/// Returns the item of an entry that the server has accepted. That of a change has its target's `mid`.
pub(crate) fn stored(unsent: &Unsent, sent: Sent, protection: Protection) -> Item {
    Item {
        id: sent.id,
        mid: unsent.action.target().or(sent.mid),
        state: ItemState::Sent,
        timestamp: sent.timestamp.unwrap_or(unsent.item.timestamp),
        protection,
        edit_of: None,
        ..unsent.item.clone()
    }
}

pub(crate) fn app_keys(item: &Item) -> BTreeMap<String, String> {
    item.extend.clone().into_iter().collect()
}

/// Returns the keys that an edit cannot change: the mentions, and the mark of a burnable message.
pub(crate) fn message_keys(item: &Item) -> BTreeMap<String, String> {
    let entry = (!item.mentions.is_empty()).then(|| (keys::MENTIONS.to_owned(), item.mentions.join(",")));
    let mark = item
        .is_burnable
        .then(|| (keys::BURNABLE.to_owned(), "1".to_owned()));
    entry.into_iter().chain(mark).collect()
}

pub(crate) fn added_mentions(item: &Item) -> Option<(String, String)> {
    let accounts = &item.added_mentions;
    (!accounts.is_empty()).then(|| (keys::ADDED_MENTIONS.to_owned(), accounts.join(",")))
}
