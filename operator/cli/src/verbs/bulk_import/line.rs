//! A record as it is sorted and sent.

use super::names::Names;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use tim_import_format::{FriendshipState, Id, MemberRole, Message, Record};

/// The types of records, in import order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Account,
    Friendship,
    Block,
    Room,
    Member,
    Message,
    Read,
}

impl Kind {
    pub(super) const ALL: [Self; 7] = [
        Self::Account,
        Self::Friendship,
        Self::Block,
        Self::Room,
        Self::Member,
        Self::Message,
        Self::Read,
    ];

    /// The `type` of each, by its number.
    pub(super) const NAMES: [&'static str; 7] = [
        "account",
        "friendship",
        "block",
        "room",
        "member",
        "message",
        "read",
    ];

    /// Returns the first of the kinds that are sorted and sent together with a record.
    pub(super) fn stage(record: &Record) -> Self {
        match record {
            Record::Block(_) => Self::Friendship,
            // It names messages, and must not join before they can be hidden.
            Record::Member(member) if !member.hidden.is_empty() => Self::Read,
            Record::Member(_) => Self::Room,
            other => Self::of(other),
        }
    }

    pub(super) fn of(record: &Record) -> Self {
        match record {
            Record::Account(_) => Self::Account,
            Record::Friendship(_) => Self::Friendship,
            Record::Block(_) => Self::Block,
            Record::Room(_) => Self::Room,
            Record::Member(_) => Self::Member,
            Record::Message(_) => Self::Message,
            Record::Read(_) => Self::Read,
        }
    }
}

/// Where a record is in the source.
#[derive(Debug, Clone, Default)]
pub(super) struct Place {
    /// Its number among all items, as read.
    pub(super) number: i64,
    /// The index of its input.
    pub(super) input: usize,
    pub(super) text: String,
}

/// A message's file.
#[derive(Debug)]
pub(super) struct Upload {
    pub(super) path: String,
    /// The record without its content, as a line.
    pub(super) record: Vec<u8>,
}

/// A record in the sorted source.
#[derive(Debug)]
pub(super) struct Line {
    /// Starts at 1.
    pub(super) position: i64,
    pub(super) place: Place,
    pub(super) kind: Kind,
    pub(super) stage: Kind,
    /// See [`Key`].
    pub(super) subject: String,
    pub(super) part: i64,
    pub(super) bytes: Vec<u8>,
    pub(super) has_file: bool,
    /// The record that it contradicts. It is then not sent.
    pub(super) conflict: Option<Box<Place>>,
}

impl Line {
    pub(super) fn message(&self) -> Option<Box<Message>> {
        match Record::from_line(&self.bytes) {
            Ok(Some(Record::Message(message))) => Some(message),
            _ => None,
        }
    }

    pub(super) fn is_deleted_account(&self) -> bool {
        matches!(Record::from_line(&self.bytes), Ok(Some(Record::Account(account))) if account.deleted)
    }

    pub(super) fn upload(&self) -> Option<Upload> {
        let mut message = self.has_file.then(|| self.message())??;
        let path = message.file.as_ref()?.path.clone();
        message.text = None;
        message.data = None;
        message.extend = None;
        message.extra = None;
        message.reactions.clear();
        let record = Record::Message(message).to_line();
        Some(Upload { path, record })
    }
}

/// Returns a hash that is the same in every run of this program.
pub(super) fn hash(value: impl Hash) -> i64 {
    BuildHasherDefault::<DefaultHasher>::default()
        .hash_one(value)
        .cast_signed()
}

/// Sorts the records of one [stage](Kind::stage), and finds those that contradict each other.
#[derive(Debug, Default)]
pub(super) struct Key {
    /// The cluster's ID of the account or the conversation.
    pub(super) subject: String,
    /// A message's time, or a hash of the member.
    pub(super) part: i64,
    pub(super) rank: i64,
    /// Hashes of what the record states about its subject, as field and value.
    pub(super) claims: Vec<(i64, i64)>,
}

impl Key {
    pub(super) fn of(record: &Record, names: &Names) -> Self {
        let ([one, other], room) = record.subjects();
        let account = |id: Option<&Id>| id.map(|id| names.account(id));
        let one = account(one).unwrap_or_default();
        let other = account(other);
        let room = room.map(|id| names.room(id));
        let subject = match other {
            Some(other) => format!("{}|{}", one.min(other), one.max(other)),
            None => room.unwrap_or(one).to_owned(),
        };
        let mut key = Self {
            subject,
            ..Self::default()
        };
        match record {
            Record::Account(it) => {
                let values = [
                    it.password_hash.as_ref().map(hash),
                    it.profile.as_ref().map(hash),
                    it.domain.as_ref().map(hash),
                    it.created_at.map(hash),
                    it.deactivated.map(hash),
                    Some(it.deleted.into()),
                ];
                key.rank = it.password_hash.is_none().into();
                key.claims.extend(
                    (1..)
                        .zip(values)
                        .filter_map(|(field, value)| Some((field, value?))),
                );
            }
            Record::Friendship(it) => key.rank = (it.state != FriendshipState::None).into(),
            Record::Block(_) => key.rank = 2,
            Record::Member(it) => {
                key.part = hash(one);
                key.rank = if it.role == MemberRole::None {
                    -1
                } else {
                    it.role as i64
                };
            }
            Record::Room(it) => {
                let details = (&it.topic, &it.cover, &it.label, it.kind, &it.extend, &it.extra);
                key.part = i64::MIN;
                let settings = [it.private, it.archived, it.history_hidden, it.announcement];
                key.claims
                    .push((0, hash((one, settings, it.created_at, details))));
            }
            Record::Message(it) => {
                let content = (
                    &it.text, &it.data, it.udtype, it.udshow, &it.extend, &it.extra, &it.file,
                );
                let state = (&it.reply_to, &it.reactions, it.edited_at, it.friend_request);
                let state = (state, it.backend, it.silent, &it.visible_to);
                key.part = it.sent_at.0;
                key.rank = it.id.parse().unwrap_or(i64::MAX);
                key.claims
                    .push((hash(&it.id), hash((one, room, it.sent_at, state, content))));
            }
            Record::Read(it) => {
                key.part = hash(("reader", one));
                key.claims
                    .push((key.part, hash((&it.first_unread, &it.last_cleared))));
            }
        }
        key
    }
}
