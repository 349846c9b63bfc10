//! The JSON bodies of webhook requests.

use super::details::{Detailed, Offline, RECIPIENTS_MAX};
use crate::outbox::event_id;
use serde_json::{Value, json};
use tim_core::conversation::{Entry, EntryKind, SentMessages};
use tim_core::id::{AccountId, Mid, RoomId};
use tim_node_runtime::session::Envelope;
use tim_store::{Event, EventBody, MessageChange, RoomEvent};
use tim_wire::extension::message::BOT;
use tim_wire::{Encoding, WireStruct};

/// Returns the JSON of each event that this version knows.
pub(super) fn events(events: &[Detailed]) -> Vec<Value> {
    events.iter().filter_map(event).collect()
}

/// Returns a message event without its content, or `None` if the event has no content.
pub(super) fn without_content(oversized: &Value) -> Option<Value> {
    let mut event = oversized.clone();
    let message = event
        .get_mut("message")
        .filter(|message| !message["content"].is_null())?;
    message["content"] = Value::Null;
    message["contentOmitted"] = Value::Bool(true);
    Some(event)
}

/// Encodes a batch of events.
pub(super) fn batch(cluster: &str, events: &[Value]) -> Vec<u8> {
    json!({"cluster": cluster, "events": events})
        .to_string()
        .into_bytes()
}

fn event(detailed: &Detailed) -> Option<Value> {
    let event = &detailed.event;
    let mut json = match event.happened.as_ref()? {
        EventBody::Presence { account, online } => json!({
            "type": if *online { "account.online" } else { "account.offline" },
            "account": account.as_str(),
        }),
        EventBody::AccountDeleted {
            account,
            sent: policy,
        } => json!({
            "type": "account.deleted",
            "account": account.as_str(),
            "messages": if *policy == SentMessages::Erased { "erase" } else { "keep" },
        }),
        EventBody::Message { to, entry, .. } => message(detailed, entry, ("to", to.as_str()), to),
        // A room message has many recipients, so it is shown as its sender sees it.
        EventBody::RoomMessage { room, entry } => {
            message(detailed, entry, ("room", room.as_str()), &entry.sender)
        }
        EventBody::MessageChanged {
            change,
            target,
            room,
            peer,
            entry,
        } => match room {
            Some(room) => message_change(*change, *target, entry, ("room", room.as_str()), &entry.sender),
            None => message_change(*change, *target, entry, ("to", peer.as_str()), peer),
        },
        EventBody::Unread { account, room, entry } => unread(account, room.as_ref(), entry),
        EventBody::RoomChanged { room, change, by } => room_change(room, change, by),
        EventBody::Dropped { since_ns, count } => json!({
            "type": "events.dropped",
            "sinceUnixMillis": since_ns / 1_000_000,
            "count": count,
        }),
        EventBody::Reported {
            id,
            kind,
            reporter,
            account,
            room,
            mid,
            reason,
        } => json!({
            "type": "report.created",
            "report": {
                "id": id,
                "kind": kind,
                "reporter": reporter.as_str(),
                "account": account.as_ref().map(AccountId::as_str),
                "room": room.as_ref().map(RoomId::as_str),
                "mid": mid.map(|mid| mid.0),
                "reason": reason,
            },
        }),
    };
    let lacks_content = json["message"].get("content").is_some_and(Value::is_null);
    if lacks_content && detailed.wants_content {
        json["message"]["contentOmitted"] = Value::Bool(true);
    }
    if let Some(tenant) = &detailed.tenant {
        json["tenant"] = Value::from(tenant.as_str());
    }
    if let Some(trace) = detailed.trace {
        for (name, value) in trace.context().headers() {
            json[name] = Value::from(value);
        }
    }
    json["id"] = Value::from(event_id(event));
    json["atUnixMillis"] = Value::from(event.at_ns / 1_000_000);
    Some(json)
}

fn room_change(room: &RoomId, change: &RoomEvent, by: &AccountId) -> Value {
    let (change, account) = match change {
        RoomEvent::Created => ("created", by),
        RoomEvent::Modified => ("modified", by),
        RoomEvent::Cancelled => ("cancelled", by),
        RoomEvent::Joined(account) => ("joined", account),
        RoomEvent::Left(account) => ("left", account),
    };
    let mut json = json!({
        "type": "room.changed",
        "room": room.as_str(),
        "change": change,
    });
    // A change from the external user database has no acting account.
    let people = [("account", account), ("by", by)].into_iter();
    for (name, account) in people.filter(|(_, account)| **account != AccountId::system()) {
        json[name] = Value::from(account.as_str());
    }
    json
}

/// Returns the `message` of a `message.sent` event, with the fields that every endpoint gets. `key` is `to`
/// or `room`.
pub(super) fn sent(entry: &Entry, (key, to): (&str, &str), shown_to: &AccountId) -> Value {
    let mut message = json!({
        // A string, because JavaScript rounds numbers of this size.
        "id": entry.wire_id().to_string(),
        "mid": entry.mid().0,
        "from": entry.sender.as_str(),
        "isApplication": matches!(entry.kind, EntryKind::Application | EntryKind::RoomApplication),
        "content": content(entry, shown_to),
    });
    message[key] = Value::from(to);
    if message["content"]["extend"][BOT].is_string() {
        message["bot"] = Value::Bool(true);
    }
    if entry.is_by_backend() {
        message["backend"] = Value::Bool(true);
        if !entry.is_for_all() {
            message["visibleTo"] = entry.audience.iter().map(AccountId::as_str).collect();
        }
    }
    message
}

fn message(detailed: &Detailed, entry: &Entry, recipient: (&str, &str), shown_to: &AccountId) -> Value {
    let mut message = sent(entry, recipient, shown_to);
    message["deviceClass"] = Value::from(detailed.termtyp.unwrap_or(entry.sender_class).0);
    let (recipients, is_truncated) = match &detailed.offline {
        Some(offline) => offline_recipients(offline, |account| {
            *account != entry.sender && entry.notifies(account)
        }),
        None => (Vec::new(), true),
    };
    json!({
        "type": "message.sent",
        "message": message,
        "offlineRecipients": recipients,
        "offlineRecipientsTruncated": is_truncated,
    })
}

fn unread(account: &AccountId, room: Option<&RoomId>, entry: &Entry) -> Value {
    let message = match room {
        Some(room) => sent(entry, ("room", room.as_str()), &entry.sender),
        None => sent(entry, ("to", account.as_str()), account),
    };
    json!({"type": "message.unread", "account": account.as_str(), "message": message})
}

/// Returns the list, and whether it is incomplete.
fn offline_recipients(offline: &Offline, is_recipient: impl Fn(&AccountId) -> bool) -> (Vec<Value>, bool) {
    let mut others = offline
        .accounts
        .iter()
        .filter(|absent| is_recipient(&absent.account));
    let listed = others.by_ref().take(RECIPIENTS_MAX);
    let listed = listed.map(|absent| json!({"account": absent.account.as_str(), "muted": absent.is_muted}));
    (listed.collect(), offline.is_truncated || others.next().is_some())
}

fn message_change(
    change: MessageChange,
    target: Mid,
    entry: &Entry,
    (key, to): (&str, &str),
    shown_to: &AccountId,
) -> Value {
    let (kind, reason) = match change {
        MessageChange::Edited => ("message.edited", None),
        MessageChange::Reacted => ("message.reacted", None),
        MessageChange::Revoked => ("message.deleted", Some("revoked")),
        MessageChange::Burnt => ("message.deleted", Some("burnt")),
        MessageChange::Deleted => ("message.deleted", Some("administrator")),
    };
    let mut message = json!({"mid": target.0, "from": entry.sender.as_str()});
    message[key] = Value::from(to);
    match reason {
        Some(reason) => json!({"type": kind, "message": message, "reason": reason}),
        None => {
            message["content"] = content(entry, shown_to).unwrap_or_default();
            json!({"type": kind, "message": message})
        }
    }
}

/// Returns the message in the client protocol's JSON, or `None` if its content is omitted or unreadable.
pub(super) fn content(entry: &Entry, to: &AccountId) -> Option<Value> {
    if entry.body.is_empty() {
        return None;
    }
    let (body, stamp) = Envelope::open(&entry.body)
        .and_then(|envelope| envelope.listed(entry, to, false))
        .ok()?;
    let message = body.message(stamp).ok()?;
    serde_json::from_slice(&message.encode_payload(Encoding::Json)).ok()
}

/// Encodes a login or logout in the format of upstream tim 2.0. Returns `None` for other events.
pub(super) fn login_state(event: &Event) -> Option<Vec<u8>> {
    match event.happened.as_ref()? {
        EventBody::Presence { account, online } => {
            let state = json!({"node": account.as_str(), "active": online});
            Some(state.to_string().into_bytes())
        }
        EventBody::Message { .. }
        | EventBody::RoomMessage { .. }
        | EventBody::RoomChanged { .. }
        | EventBody::Unread { .. }
        | EventBody::Reported { .. }
        | EventBody::Dropped { .. }
        | EventBody::AccountDeleted { .. }
        | EventBody::MessageChanged { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::webhooks::details::Absent;

    #[test]
    fn offline_recipients_exclude_the_sender_and_report_truncation() {
        let account = |index: usize| AccountId::new(format!("user{index}")).unwrap();
        let absent = |index| Absent {
            account: account(index),
            is_muted: false,
        };
        let offline = Offline {
            accounts: (0..=RECIPIENTS_MAX).map(absent).collect(),
            is_truncated: false,
        };
        for (sender, is_truncated) in [(0, false), (RECIPIENTS_MAX, false), (RECIPIENTS_MAX + 1, true)] {
            let (listed, truncated) = offline_recipients(&offline, |one| *one != account(sender));
            assert_eq!((listed.len(), truncated), (RECIPIENTS_MAX, is_truncated));
        }
    }
}
