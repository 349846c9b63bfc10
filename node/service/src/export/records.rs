//! Converts stored state to the records of an import.

use crate::account_index::ListedAccount;
use crate::accounts::bulk::{DEACTIVATED_UNTIL_MS, id_rule};
use crate::accounts::records::is_bot;
use crate::profiles;
use crate::tim::stored_message;
use bytes::Bytes;
use std::collections::BTreeMap;
use tim_core::border::account::Provenance;
use tim_core::border::account::profile::{declared_name, is_unlisted};
use tim_core::conversation::{Audience, Entry, Relation, Relations, Room, RoomMember, Side, Standing};
use tim_core::device::sign_on::SignOns;
use tim_core::id::AccountId;
use tim_core::tenant::Tenant;
use tim_import_format::{
    self as format, FriendshipState, Id, MemberRole, MessageRange, Profile, Record, Time,
};
use tim_wire::extension::message::{
    ATTACHMENT, ATTACHMENT_NAME, ATTACHMENT_SIZE, ATTACHMENT_TYPE, BOT, DISPLAYED_AUTHOR, REPLY_TO, SILENT,
    VISIBLE_TO,
};
use tim_wire::{IdScheme, TimMessage};

type HasRole = fn(Standing) -> bool;

/// The roles that a member's row can have. Managers are among the members.
const ROLES: [(MemberRole, HasRole); 4] = [
    (MemberRole::Member, Standing::is_member),
    (MemberRole::Applicant, |standing| standing == Standing::APPLIED),
    (MemberRole::Banned, Standing::is_banned),
    (MemberRole::Blocked, Standing::has_blocked),
];

pub(super) fn id(text: &str) -> Id {
    Id::Text(text.to_owned())
}

fn binaries(extra: Option<BTreeMap<String, Bytes>>) -> Option<BTreeMap<String, Vec<u8>>> {
    Some(
        extra?
            .into_iter()
            .map(|(key, value)| (key, value.into()))
            .collect(),
    )
}

/// Removes the keys that an import sets by itself.
fn without(extend: Option<BTreeMap<String, String>>, keys: &[&str]) -> Option<BTreeMap<String, String>> {
    let mut extend = extend?;
    extend.retain(|key, _| !keys.contains(&key.as_str()));
    (!extend.is_empty()).then_some(extend)
}

pub(super) fn account(ids: &IdScheme, listed: &ListedAccount, sign_ons: &SignOns) -> Record {
    let account = &listed.account;
    let bot = is_bot(&listed.account);
    let shown = profiles::profile(account);
    let profile = Profile {
        name: shown.name,
        nickname: shown.nick_name,
        birthday: shown.birthday,
        gender: shown.gender,
        cover: shown.cover,
        area: shown.area,
        photos: shown.photo_tid_album,
        extend: without(shown.extend, &[BOT]),
        extra: binaries(shown.extra),
    };
    let identities = sign_ons
        .links()
        .chain(sign_ons.bindings())
        .map(|link| format::Identity {
            issuer: link.identity.issuer.clone(),
            claim: link.identity.claim.clone(),
            subject: link.identity.subject.clone(),
        });
    let is_deactivated = listed.blocked_until_ms >= Some(DEACTIVATED_UNTIL_MS);
    Record::Account(Box::new(format::Account {
        account: id(account.id.as_str()),
        domain: Some(account.domain.clone().unwrap_or_default()),
        password_hash: Some(account.password_hash.clone()).filter(|hash| !bot && !hash.is_empty()),
        created_at: (account.created_ns > 0).then_some(Time(account.created_ns)),
        profile: (profile != Profile::default()).then_some(profile),
        bot,
        unlisted: is_unlisted(&account.profile),
        deactivated: is_deactivated.then_some(true),
        blocked_until: listed
            .blocked_until_ms
            .filter(|_| !is_deactivated)
            .map(|until_ms| Time(until_ms * 1_000_000)),
        deleted: false,
        name_digest: account.name.map(|binding| binding.digest.to_vec()),
        id_rule: Some(id_rule(ids)),
        identities: identities.collect(),
        declared_name: declared_name(&account.profile),
        self_registered: account.provenance == Provenance::Registration,
        // Only a withdrawal at level 8 has that marker, so an older account's record still opens in 0.8.0.
        tokens_revoked_at: sign_ons
            .has_revoked_undated()
            .then(|| Time(sign_ons.jwt_cut_off_ms().saturating_mul(1_000_000))),
    }))
}

pub(super) fn deleted(ids: &IdScheme, account: &AccountId, tenant: &Tenant) -> Record {
    Record::Account(Box::new(format::Account {
        domain: Some(tenant.as_str().to_owned()),
        deleted: true,
        id_rule: Some(id_rule(ids)),
        ..format::Account::new(id(account.as_str()))
    }))
}

/// Returns one account's side of a relation. Of two friends, the first has the record.
pub(super) fn relation(me: &AccountId, other: &AccountId, relations: Relations) -> Option<Record> {
    let side = Side::of(me, other);
    let account = id(me.as_str());
    let peer = id(other.as_str());
    let state = match (relations.get(side), relations.get(side.other())) {
        _ if me == other => return None,
        (Relation::Blocked, _) => return Some(Record::Block(format::Block { account, peer })),
        (Relation::Added, Relation::Added) if me < other => FriendshipState::Friends,
        (Relation::Added, Relation::None) => FriendshipState::Requested,
        _ => return None,
    };
    Some(Record::Friendship(format::Friendship { account, peer, state }))
}

pub(super) fn room(room: &Room) -> Record {
    let profile = room.profile.clone();
    let declared = room.declaration().is_some();
    let state = room.declared_state();
    Record::Room(Box::new(format::Room {
        room: id(room.id.as_str()),
        founder: (!declared).then(|| id(room.founder.as_str())),
        declared,
        private: room.private,
        archived: room.settings.closed,
        history_hidden: room.settings.history_hidden,
        announcement: room.settings.announcement,
        declared_archived: state.archived.then_some(true),
        audience: match room.audience() {
            Audience::None => None,
            Audience::Readers => Some(format::Audience::Readers),
            Audience::Writers => Some(format::Audience::Writers),
        },
        slow_mode_seconds: Some(state.slow_mode_seconds).filter(|seconds| *seconds > 0),
        revision: state.revision,
        created_at: (room.created_ns > 0).then_some(Time(room.created_ns)),
        topic: profile.topic,
        cover: profile.cover,
        label: profile.label,
        kind: profile.kind,
        extend: profile.extend,
        // That of a declared room holds only its name and the state above.
        extra: binaries(profile.extra).filter(|_| !declared),
    }))
}

/// Returns a record for each role of an account, without restrictions.
fn member(room: &Room, row: &RoomMember) -> Vec<format::Member> {
    let roles = ROLES.into_iter().filter(|(_, has_role)| has_role(row.standing));
    Vec::from_iter(roles.map(|(role, _)| with_role(room, &row.account, role)))
}

fn with_role(room: &Room, account: &AccountId, role: MemberRole) -> format::Member {
    let is_manager = role == MemberRole::Member && room.managers.contains(account);
    let role = if is_manager { MemberRole::Manager } else { role };
    format::Member::new(id(room.id.as_str()), id(account.as_str()), role)
}

/// [`member`] with restrictions. The founder and former members have a record only if they have any.
pub(super) fn restricted_member(
    room: &Room,
    row: &RoomMember,
    hidden: Vec<MessageRange>,
    now_ms: i64,
) -> Vec<Record> {
    let mut records = member(room, row);
    let is_muted = row.muted_until_ms > now_ms;
    if is_muted || !hidden.is_empty() {
        let record = records
            .pop()
            .unwrap_or_else(|| with_role(room, &row.account, MemberRole::None));
        records.push(format::Member {
            muted_until: is_muted.then_some(Time(row.muted_until_ms.saturating_mul(1_000_000))),
            mute_locked: is_muted && row.is_mute_locked,
            hidden,
            ..record
        });
    } else if row.account == room.founder {
        records.clear();
    }
    records.into_iter().map(Record::Member).collect()
}

/// Returns the notice of a request, unless it is damaged or the account has sent it.
pub(super) fn friend_request(entry: &Entry, to: &AccountId) -> Option<Record> {
    let notice = stored_message(entry, to, false).filter(|_| entry.sender != *to)?;
    Some(Record::Message(Box::new(format::Message {
        to: Some(id(to.as_str())),
        text: notice.data_string,
        friend_request: true,
        ..message(entry, TimMessage::default())
    })))
}

/// Returns a message without its recipient, file and reactions. Its ID is its number.
pub(super) fn message(entry: &Entry, content: TimMessage) -> format::Message {
    let quoted = content
        .extend
        .as_ref()
        .and_then(|extend| extend.get(REPLY_TO)?.parse::<u64>().ok());
    let derived = [
        ATTACHMENT,
        ATTACHMENT_NAME,
        ATTACHMENT_SIZE,
        ATTACHMENT_TYPE,
        BOT,
        REPLY_TO,
    ];
    format::Message {
        id: entry.mid().0.to_string(),
        from: Some(id(entry.sender.as_str())),
        to: None,
        room: content.room_tid.map(|room| Id::Text(room.node)),
        sent_at: Time(entry.timestamp_ns),
        text: content.data_string,
        data: content.data_binary.map(Vec::from),
        udtype: content.udtype,
        udshow: content.udshow,
        extend: without(content.extend, &derived),
        extra: binaries(content.extra),
        reply_to: quoted.map(|mid| mid.to_string()),
        file: None,
        reactions: Vec::new(),
        edited_at: None,
        friend_request: false,
        backend: false,
        silent: false,
        visible_to: None,
    }
}

/// Turns the server's keys in a message of the backend into fields. Returns the account that it displays,
/// which the caller may put into `from`.
pub(super) fn mark_as_backend(record: &mut format::Message, entry: &Entry) -> Option<AccountId> {
    let value = |key: &str| record.extend.as_ref().and_then(|extend| extend.get(key));
    let displayed = value(DISPLAYED_AUTHOR).and_then(|text| AccountId::new(text).ok());
    let is_silent = value(SILENT).is_some();
    record.from = None;
    record.backend = true;
    record.silent = is_silent;
    record.visible_to = entry.audience.first().map(|member| id(member.as_str()));
    record.extend = without(record.extend.take(), &[DISPLAYED_AUTHOR, SILENT, VISIBLE_TO]);
    displayed
}
