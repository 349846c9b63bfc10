//! Converts a conversation of the list to its wire form.

use super::Candidate;
use crate::content::edit::RESERVED_PREFIX;
use crate::network::checkpoint;
use crate::tim::stored_message;
use std::collections::BTreeMap;
use tim_core::conversation::{Entry, Rank};
use tim_core::id::Mid;
use tim_core::inbox::{Contact, MAX_UNREAD, Mention};
use tim_store::{InboxDetails, Listed};
use tim_wire::TimMessage;
use tim_wire::extension::{TimConversation, TimMention, contact, message};

/// Maximum length of a preview's text, of the reserved values in its `extend`, and of a topic.
const TEXT_BYTES_MAX: usize = 256;
/// Maximum length of the app's keys and values in the `extend` of a room, and in that of a preview.
const EXTEND_BYTES_MAX: usize = 1 << 10;
/// The reserved keys of `extend` that a preview keeps.
const PREVIEW_KEYS: [&str; 9] = [
    message::DISPLAYED_AUTHOR,
    message::VISIBLE_TO,
    message::REPLY_TO,
    message::CALL,
    message::RING,
    message::ATTACHMENT,
    message::ATTACHMENT_NAME,
    message::ATTACHMENT_TYPE,
    message::ATTACHMENT_SIZE,
];

/// Returns a small copy of a stored message, edit or friend request.
pub(super) fn preview(entry: &Entry) -> Option<TimMessage> {
    let mut message = stored_message(entry, &entry.sender, false)?;
    message.data_string = message.data_string.as_deref().map(shortened);
    message.data_binary = None;
    message.extra = None;
    let (mut extend, of_app): (BTreeMap<_, _>, BTreeMap<_, _>) = message
        .extend
        .take()
        .into_iter()
        .flatten()
        .partition(|(key, _)| key.starts_with(RESERVED_PREFIX));
    extend.retain(|key, value| PREVIEW_KEYS.contains(&key.as_str()) && value.len() <= TEXT_BYTES_MAX);
    extend.extend(smallest_entries(&of_app));
    message.extend = Some(extend).filter(|extend| !extend.is_empty());
    Some(message)
}

/// Returns the entries that fit into [`EXTEND_BYTES_MAX`]. The smallest go first, so that one long value does
/// not displace a status. No value is cut, because an app may parse it.
fn smallest_entries(extend: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut entries = Vec::from_iter(extend);
    entries.sort_by_key(|(key, value)| key.len() + value.len());
    let mut kept = BTreeMap::new();
    let mut bytes = 0;
    for (key, value) in entries {
        bytes += key.len() + value.len();
        if bytes > EXTEND_BYTES_MAX {
            break;
        }
        kept.insert(key.clone(), value.clone());
    }
    kept
}

fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}

/// Keeps the newest, as the unread count does.
fn unseen(mentions: &[Mention]) -> Option<Vec<TimMention>> {
    let newest = &mentions[mentions.len().saturating_sub(MAX_UNREAD as usize)..];
    let converted = newest.iter().map(|mention| TimMention {
        mid: mention.mid.0.cast_signed(),
        read_mid: mention.position.0.cast_signed(),
    });
    (!newest.is_empty()).then(|| converted.collect())
}

/// Returns the conversation without its key, or `None` if it is not listed.
pub(super) fn conversation(
    candidate: &Candidate<'_>,
    details: InboxDetails<TimMessage>,
    revision: Option<String>,
) -> Option<TimConversation> {
    if details.is_hidden {
        return None;
    }
    let position = |mid: Mid| Some(mid.0.cast_signed()).filter(|mid| *mid > 0);
    let unseen_mentions = unseen(&details.unseen_mentions);
    let common = TimConversation {
        timestamp: details.timestamp_ns,
        preview: details.preview.map(|preview| preview.content),
        unread: details.unread.cast_signed(),
        mentions: unseen_mentions.as_ref().map(|unseen| unseen.len() as i32),
        unseen_mentions,
        marked_unread: details.own.marked_unread.is_set.then_some(true),
        checkpoint: checkpoint::of_unmarking(&details.own),
        read_mid: position(details.own_read),
        cleared_mid: position(details.own.cleared.end()),
        pinned: details.own.pinned.is_set,
        muted: details.own.muted.is_set,
        encrypted: candidate.summary.is_encrypted.then_some(true),
        expired_mid: details.markers.and_then(|markers| position(markers.expired)),
        revision,
        ..TimConversation::default()
    };
    match &candidate.listed.what {
        Listed::Direct(peer) => {
            let contact = candidate
                .contact
                .filter(|contact| !contact.needs_message() || common.preview.is_some())?;
            Some(TimConversation {
                peer: Some(peer.to_string()),
                peer_read_mid: position(details.peer_read),
                contact: Some(contact_name(contact).to_owned()),
                ..common
            })
        }
        Listed::Room(id) => {
            let (room, member) = details.membership?;
            let is_invited = member.standing.is_invited();
            let whole = room.profile.extend.as_ref().filter(|_| !is_invited);
            let extend = whole.map(smallest_entries).unwrap_or_default();
            let is_truncated = whole.is_some_and(|whole| extend.len() < whole.len());
            // A default room's name is its ID.
            let name = room.declaration().map(|declaration| declaration.name);
            Some(TimConversation {
                room: Some(id.to_string()),
                name: name.filter(|name| !is_invited && name != id.as_str()),
                kind: room.profile.kind.filter(|_| !is_invited),
                extend: Some(extend).filter(|extend| !extend.is_empty()),
                extend_truncated: is_truncated.then_some(true),
                archived: candidate.summary.is_archived.then_some(true),
                topic: room.profile.topic.as_deref().map(shortened),
                members: Some(room.members.cast_signed()),
                moderator: Some(!is_invited && room.rank(&member.account) >= Rank::Manager),
                announcement: room.settings.announcement.then_some(true),
                invited: is_invited.then_some(true),
                invited_by: details.inviter.map(|inviter| inviter.to_string()),
                read_mid: common.read_mid.filter(|_| !is_invited),
                expired_mid: common.expired_mid.filter(|_| !is_invited),
                revision: common.revision.filter(|_| !is_invited),
                slow_mode_seconds: Some(room.declared_state().slow_mode_seconds.cast_signed())
                    .filter(|seconds| *seconds > 0),
                closed: Some(room.settings.closed),
                history_hidden: Some(room.settings.history_hidden),
                muted_until: Some(member.muted_until_ms.saturating_mul(1_000_000)).filter(|until| *until > 0),
                ..common
            })
        }
    }
}

fn contact_name(contact: Contact) -> &'static str {
    match contact {
        Contact::Friend => contact::FRIEND,
        Contact::Incoming => contact::INCOMING,
        Contact::Outgoing => contact::OUTGOING,
        Contact::Blocked => contact::BLOCKED,
        Contact::Own => contact::SELF,
        Contact::Unrelated => contact::NONE,
    }
}
