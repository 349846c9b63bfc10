//! Turns private contacts and their messages into lines, and reports each change once.

use std::collections::HashMap;
use tim_client::network::display_address;
use tim_client::private::{Contact, ContactState, Message};

/// The user's name for a contact, or else its ID. Never the account, which is only the contact's own claim.
pub(super) fn name(contact: &Contact) -> &str {
    if contact.name.is_empty() {
        &contact.id
    } else {
        &contact.name
    }
}

/// Returns the only contact with this ID or name.
pub(super) fn find(mut contacts: Vec<Contact>, text: &str) -> Result<Contact, String> {
    if let Some(index) = contacts.iter().position(|contact| contact.id == text) {
        return Ok(contacts.swap_remove(index));
    }
    contacts.retain(|contact| contact.name == text);
    match (contacts.pop(), contacts.is_empty()) {
        (Some(contact), true) => Ok(contact),
        (Some(_), false) => Err(format!(
            "several private contacts are named \"{text}\"; use an ID from /contacts"
        )),
        (None, _) => Err(format!(
            "no private contact is named \"{text}\"; /contacts lists them"
        )),
    }
}

pub(super) fn state(contact: &Contact) -> String {
    let state = match contact.state {
        ContactState::Invited => "has not accepted your invitation yet",
        ContactState::Expired => "has not accepted in time; /invite creates a new invitation",
        ContactState::Accepting => "is being added",
        ContactState::Active => "is a private contact",
        ContactState::Unreachable => {
            "is unreachable: they have blocked you or deleted their account, or their mailbox has expired"
        }
        ContactState::Ended => "is no longer a contact; exchange a new invitation",
    };
    let gap = if contact.incomplete {
        " (some messages were deleted before this device fetched them)"
    } else {
        ""
    };
    format!("{} {state}{gap}", name(contact))
}

pub(super) fn summary(contact: &Contact) -> String {
    let Contact {
        id, unread, pending, ..
    } = contact;
    format!("{id}  {}; {unread} unread, {pending} pending", state(contact))
}

pub(super) fn identity(contact: &Contact) -> Option<String> {
    let fingerprint = contact.fingerprint.as_ref()?;
    let account = contact.account.as_ref()?;
    Some(format!(
        "{}'s fingerprint: {fingerprint} (states the account {} at {})",
        name(contact),
        display_address(account),
        contact.url.as_deref().unwrap_or_default()
    ))
}

/// The messages of one contact that this run has shown. Their numbers start at 1, and are local to the run.
#[derive(Default)]
pub(super) struct Transcript {
    messages: Vec<Message>,
    indexes: HashMap<String, usize>,
}

impl Transcript {
    pub(super) fn contains(&self, id: &str) -> bool {
        self.indexes.contains_key(id)
    }

    /// Returns a line and its remark if the message is new or has changed.
    pub(super) fn update(&mut self, name: &str, message: Message) -> Option<(String, String)> {
        let shown = self.indexes.get(&message.id).map(|index| &self.messages[*index]);
        (shown != Some(&message)).then(|| self.show(name, message))
    }

    pub(super) fn show(&mut self, name: &str, message: Message) -> (String, String) {
        let index = *self
            .indexes
            .entry(message.id.clone())
            .or_insert(self.messages.len());
        let remarks = [
            message.reply_to.as_ref().map(|id| match self.indexes.get(id) {
                Some(index) => format!("reply to #{}", index + 1),
                None => "reply".to_owned(),
            }),
            (message.edited && !message.revoked).then(|| "edited".to_owned()),
            message.retired.then(|| "from a removed device".to_owned()),
            (message.own_reaction.as_ref()).map(|text| format!("you reacted with {text}")),
            (message.contact_reaction.as_ref()).map(|text| format!("{name} reacted with {text}")),
            message
                .own
                .then(|| if message.pending { "pending" } else { "stored" }.to_owned()),
        ];
        let remarks: Vec<String> = remarks.into_iter().flatten().collect();
        let remark = if remarks.is_empty() {
            String::new()
        } else {
            format!("   ({})", remarks.join(", "))
        };
        let author = if message.own { "you" } else { name };
        let line = if message.revoked {
            format!("#{} {author} revoked this message", index + 1)
        } else {
            format!("#{} {author}: {}", index + 1, message.text)
        };
        match self.messages.get_mut(index) {
            Some(shown) => *shown = message,
            None => self.messages.push(message),
        }
        (line, remark)
    }

    /// Returns the ID of an own message, by default the last one that was shown.
    pub(super) fn own_id(&self, number: Option<i64>) -> Result<String, String> {
        let is_own = |message: &&Message| message.own && !message.revoked;
        let message = match number {
            Some(number) => usize::try_from(number)
                .ok()
                .and_then(|number| self.messages.get(number.checked_sub(1)?)),
            None => self
                .messages
                .iter()
                .filter(is_own)
                .max_by_key(|message| message.order),
        };
        let missing = || "no such message of yours; /history shows the numbers".to_owned();
        message
            .filter(is_own)
            .map(|message| message.id.clone())
            .ok_or_else(missing)
    }
}
