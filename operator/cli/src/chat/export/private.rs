//! Exports the private contacts, whose messages no server can return once the account is deleted.

use super::file::Draft;
use super::queries::failed;
use crate::failure::Outcome;
use serde::Serialize;
use std::ops::Not;
use tim_client::encryption::Encryption;
use tim_client::private::{Contact, Message, PrivateOptions};

/// `tim import` skips these, so they are only written.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "camelCase", rename_all_fields = "camelCase")]
enum Record<'a> {
    PrivateContact {
        contact: &'a str,
        name: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        account: Option<&'a str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        fingerprint: Option<&'a str>,
        #[serde(skip_serializing_if = "Not::not")]
        incomplete: bool,
    },
    PrivateMessage {
        contact: &'a str,
        id: &'a str,
        #[serde(skip_serializing_if = "Not::not")]
        own: bool,
        sent_at: u64,
        text: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        reply_to: Option<&'a str>,
        #[serde(skip_serializing_if = "Not::not")]
        edited: bool,
        #[serde(skip_serializing_if = "Option::is_none")]
        own_reaction: Option<&'a str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        contact_reaction: Option<&'a str>,
    },
}

/// What an export holds of the private chats.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) messages: u64,
    /// The chats that may lack messages.
    pub(super) incomplete: u64,
}

/// Fetches what the mailboxes still hold, and writes the device's history. The device must be ready.
/// `options` is `None` if another process has the device's file, so that this one must not fetch.
#[tim_macros::boxed]
pub(super) async fn write(
    encryption: &Encryption,
    options: Option<PrivateOptions>,
    draft: &mut Draft,
) -> Outcome<Counts> {
    let mut counts = Counts::default();
    let known = encryption.device().await.private_contacts();
    let mut fetched = Vec::new();
    if !known.is_empty()
        && let Some(options) = options
    {
        let (contacts, events) = encryption.private_contacts(options).await.map_err(failed)?;
        drop(events);
        for contact in &known {
            // A contact's cluster that is down must not stop the export.
            if contacts.poll(&contact.id).await.is_ok() {
                fetched.push(contact.id.as_str());
            }
        }
    }
    let device = encryption.device().await;
    for contact in device.private_contacts() {
        let incomplete = contact.incomplete || !fetched.contains(&contact.id.as_str());
        counts.incomplete += u64::from(incomplete);
        draft.write(&contact_record(&contact, incomplete))?;
        let history = device.private_history(&contact.id, None, usize::MAX);
        let history = history.map_err(failed)?;
        for message in history.iter().rev().filter(|message| !message.revoked) {
            counts.messages += 1;
            draft.write(&message_record(&contact.id, message))?;
        }
    }
    Ok(counts)
}

fn contact_record(contact: &Contact, incomplete: bool) -> Record<'_> {
    Record::PrivateContact {
        contact: &contact.id,
        name: &contact.name,
        account: contact.account.as_deref(),
        fingerprint: contact.fingerprint.as_deref(),
        incomplete,
    }
}

fn message_record<'a>(contact: &'a str, message: &'a Message) -> Record<'a> {
    Record::PrivateMessage {
        contact,
        id: &message.id,
        own: message.own,
        sent_at: message.sent_ms,
        text: &message.text,
        reply_to: message.reply_to.as_deref(),
        edited: message.edited,
        own_reaction: message.own_reaction.as_deref(),
        contact_reaction: message.contact_reaction.as_deref(),
    }
}
