//! Converts stored state to the records of an account's export. The page drops fields that are null or false.

use super::records;
use crate::accounts::device_lists::ListedDevice;
use crate::content::allow_list::is_encrypted;
use crate::profiles;
use crate::tim::stored_message;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tim_core::account_keys::AccountKeys;
use tim_core::conversation::{Entry, EntryKind, Relation, Relations, Side, Standing};
use tim_core::device::sign_on::SignOns;
use tim_core::id::{AccountId, RoomId};
use tim_core::push::Registration;
use tim_node_runtime::clock;
use tim_store::history::OwnRows;
use tim_store::report::Filed;
use tim_store::{Account, Listed};
use tim_wire::extension::message::{ATTACHMENT, ATTACHMENT_NAME, ATTACHMENT_SIZE, ATTACHMENT_TYPE};
use tim_wire::{Encoding, TimMessage, WireStruct as _};

pub(super) fn header(account: &AccountId) -> Value {
    json!({
        "type": "header",
        "format": "tim-account-export",
        "version": 1,
        "account": account.as_str(),
        "exportedAt": clock::wall_ms(),
    })
}

pub(super) fn profile(account: &Account) -> Value {
    let encoded = profiles::profile(account).encode_payload(Encoding::Json);
    let profile: Value = serde_json::from_slice(&encoded).unwrap_or_default();
    json!({"type": "profile", "profile": profile})
}

/// Leaves out the vault, which holds the private keys.
pub(super) fn keys(keys: &AccountKeys) -> Value {
    json!({"type": "keys", "record": STANDARD.encode(&keys.record)})
}

pub(super) fn device(device: &ListedDevice) -> Value {
    json!({
        "type": "device",
        "id": device.identity.id,
        "deviceClass": device.identity.termtyp.0,
        "resource": device.identity.resource,
        "lastLoginAt": device.login_ms,
    })
}

pub(super) fn sign_ons(sign_ons: &SignOns) -> Vec<Value> {
    let links = sign_ons.links().chain(sign_ons.bindings());
    Vec::from_iter(links.map(|link| {
        let identity = &link.identity;
        json!({"type": "signOn", "issuer": identity.issuer, "claim": identity.claim, "subject": identity.subject})
    }))
}

pub(super) fn ban(until_ms: i64) -> Value {
    json!({"type": "ban", "until": until_ms})
}

/// Leaves out the address and its keys, which let anyone wake the device.
pub(super) fn push(registration: &Registration) -> Value {
    json!({"type": "push", "provider": registration.provider.name(), "registeredAt": registration.registered_ms})
}

fn outcome(filed: &Filed) -> &'static str {
    match &filed.resolution {
        None => "open",
        Some(resolution) if resolution.is_actioned => "actioned",
        Some(_) => "dismissed",
    }
}

/// Leaves out the reported text and the administrator's note, which others have written.
pub(super) fn report(filed: &Filed) -> Value {
    let report = &filed.report;
    json!({
        "type": "report",
        "reportedAt": filed.created_ms,
        "account": report.account.as_ref().map(AccountId::as_str),
        "room": report.room.as_ref().map(RoomId::as_str),
        "target": report.message.as_ref().map(|message| message.mid.0),
        "reason": report.reason,
        "comment": report.comment,
        "outcome": outcome(filed),
    })
}

/// Leaves out everything that could identify the reporter, such as the message and the time.
pub(super) fn accusation(filed: &Filed) -> Value {
    json!({"type": "accusation", "reason": filed.report.reason, "outcome": outcome(filed)})
}

/// It does not say whether the peer has blocked the account.
fn contact_relation(account: &AccountId, peer: &AccountId, relations: Relations) -> &'static str {
    let side = Side::of(account, peer);
    match (relations.get(side), relations.get(side.other())) {
        _ if account == peer => "self",
        (Relation::Blocked, _) => "blocked",
        (Relation::Added, Relation::Added) => "friend",
        (Relation::Added, _) => "outgoing",
        (Relation::None, Relation::Added) => "incoming",
        (Relation::None, _) => "none",
    }
}

fn room_relation(standing: Option<Standing>) -> &'static str {
    match standing {
        Some(standing) if standing.is_member() => "member",
        Some(standing) if standing.has_blocked() => "blocked",
        Some(standing) if standing.is_banned() => "banned",
        Some(standing) if standing.is_invited() => "invited",
        Some(standing) if standing == Standing::APPLIED => "applicant",
        _ => "none",
    }
}

pub(super) fn conversation(account: &AccountId, what: &Listed, relations: Relations, own: &OwnRows) -> Value {
    let mut record = match what {
        Listed::Direct(peer) => {
            let relation = contact_relation(account, peer, relations);
            json!({"type": "contact", "account": peer.as_str(), "relation": relation})
        }
        Listed::Room(room) => {
            let relation = room_relation(own.member.as_ref().map(|row| row.standing));
            json!({"type": "room", "room": room.as_str(), "relation": relation})
        }
    };
    record["pinned"] = json!(own.state.pinned.is_set);
    record["muted"] = json!(own.state.muted.is_set);
    record["read"] = json!(Some(own.state.read.0).filter(|mid| *mid > 0));
    record
}

/// Returns a record's `type`, and whether it refers to an earlier message.
fn record_type(kind: EntryKind) -> (&'static str, bool) {
    match kind {
        EntryKind::Message | EntryKind::RoomMessage => ("message", false),
        EntryKind::Application | EntryKind::RoomApplication => ("applicationMessage", false),
        EntryKind::System => ("systemMessage", false),
        EntryKind::Edit | EntryKind::RoomEdit => ("edit", true),
        EntryKind::Reaction | EntryKind::RoomReaction => ("reaction", true),
        EntryKind::Revoke | EntryKind::RoomRevoke | EntryKind::Burn => ("revocation", true),
        _ => ("notice", false),
    }
}

fn attachment(content: &TimMessage) -> Option<Value> {
    let extend = content
        .extend
        .as_ref()
        .filter(|extend| extend.contains_key(ATTACHMENT))?;
    let size = extend
        .get(ATTACHMENT_SIZE)
        .and_then(|size| size.parse::<u64>().ok());
    Some(json!({"name": extend.get(ATTACHMENT_NAME), "mediaType": extend.get(ATTACHMENT_TYPE), "size": size}))
}

pub(super) fn entry(account: &AccountId, what: &Listed, entry: &Entry) -> Value {
    let (name, has_target) = record_type(entry.kind);
    let mut record = json!({
        "type": name,
        "mid": entry.mid().0,
        "from": entry.sender.as_str(),
        "sentAt": entry.timestamp_ns / 1_000_000,
        "bnType": entry.kind.notice_type(),
    });
    match what {
        Listed::Direct(peer) => record["peer"] = json!(peer.as_str()),
        Listed::Room(room) => record["room"] = json!(room.as_str()),
    }
    let Some(content) = stored_message(entry, account, false) else {
        record["unreadable"] = json!("the stored content is damaged");
        return record;
    };
    record["target"] = json!(content.mid.filter(|_| has_target));
    record["encrypted"] = json!(is_encrypted(&content));
    record["attachment"] = json!(attachment(&content));
    if matches!(entry.kind, EntryKind::Message | EntryKind::Application)
        && let Some(room) = &content.room_tid
    {
        record["room"] = json!(room.node);
    }
    let message = records::message(entry, content);
    let extra = message.extra.map(|extra| {
        BTreeMap::from_iter(
            extra
                .into_iter()
                .map(|(key, value)| (key, STANDARD.encode(value))),
        )
    });
    record["text"] = json!(message.text);
    record["data"] = json!(message.data.map(|data| STANDARD.encode(data)));
    record["udtype"] = json!(message.udtype);
    record["udshow"] = json!(message.udshow);
    record["extend"] = json!(message.extend);
    record["extra"] = json!(extra);
    record["replyTo"] = json!(message.reply_to.and_then(|mid| mid.parse::<u64>().ok()));
    record
}
