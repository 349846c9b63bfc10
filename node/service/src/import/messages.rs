//! Turns a message's record into its entry.

use super::Importer;
use super::resolver::{References, Resolver, Stop};
use crate::attachments::ImportedFile;
use crate::attachments::description::{file_name, media_type};
use crate::command::Body;
use crate::send::backend::{BACKEND_LEVEL, Posting};
use bytes::Bytes;
use std::collections::BTreeMap;
use tim_core::conversation::import::Rules;
use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::{AccountId, ConversationId, DeviceClass, MessageKey, Mid, RoomId, Seq};
use tim_core::placement;
use tim_import_format::{Attachment, Message, Reaction, Time};
use tim_node_runtime::clock;
use tim_node_runtime::session::Envelope;
use tim_store::import::{self, ImportOptions};
use tim_wire::extension::message::{
    ATTACHMENT, ATTACHMENT_NAME, ATTACHMENT_SIZE, ATTACHMENT_TYPE, BOT, DISPLAYED_AUTHOR, REACTION,
    REACTION_BYTES_MAX, REPLY_TO,
};
use tim_wire::structs::{message_kind, operation};
use tim_wire::{Tid, TimMessage};

/// How far a record's time may be ahead. Later messages of its conversation would be dated after it.
const CLOCK_SKEW_NS: i64 = 300_000_000_000;
/// Leaves room for the `mid` that a reply quotes.
const BODY_BYTES_MAX: usize = tim_store::MAX_BODY_BYTES - 64;

/// Where a message belongs.
#[derive(Debug)]
pub(super) struct Addressed {
    pub(super) conversation: ConversationId,
    pub(super) key: MessageKey,
    pub(super) sender: AccountId,
    is_bot: bool,
    is_friend_request: bool,
    /// `None` for a message to a whole room.
    pub(super) to: Option<AccountId>,
    pub(super) room: Option<RoomId>,
    pub(super) file: Option<ImportedFile>,
    /// Set for a message of the backend.
    posting: Option<Box<Posting>>,
}

/// Returns a time in Unix nanoseconds, unless it cannot be that of a past event.
pub(super) fn past(field: &str, Time(nanoseconds): Time) -> Result<i64, String> {
    match nanoseconds {
        ..=0 => Err(format!("{field}: not after 1970; correct the time")),
        _ if nanoseconds - CLOCK_SKEW_NS > clock::wall_ns() => {
            Err(format!("{field}: in the future; correct the time or its offset"))
        }
        _ => Ok(nanoseconds),
    }
}

pub(super) fn binaries(extra: Option<BTreeMap<String, Vec<u8>>>) -> Option<BTreeMap<String, Bytes>> {
    let entries = extra?.into_iter();
    Some(entries.map(|(key, value)| (key, Bytes::from(value))).collect())
}

/// Returns a file's name and media type.
fn description(file: &Attachment) -> Result<(String, String), String> {
    let last_part = file.path.rsplit(['/', '\\']).next();
    let name = file_name(file.name.as_deref().or(last_part).unwrap_or_default());
    let both = name.and_then(|name| Ok((name, media_type(file.media_type.as_deref().unwrap_or_default())?)));
    both.map_err(|error| format!("file.{error}"))
}

/// Resolves the fields of a message of the backend.
fn posting(
    importer: &Importer,
    resolver: &Resolver,
    references: &mut References,
    (message, room): (&Message, RoomId),
) -> Result<Posting, Stop> {
    let store = importer.runtime.databases.store();
    if store.features().level() < BACKEND_LEVEL {
        let reason =
            "backend: it needs feature level 8; finish the upgrade, and remove upgrade.hold_feature_level";
        return Err(reason.to_owned().into());
    }
    if message.visible_to.is_some() && store.topology().is_some() {
        let reason = "visibleTo: it is not available with several data centres; leave the record out";
        return Err(reason.to_owned().into());
    }
    let from = match message
        .from
        .as_ref()
        .map(|from| resolver.author(references, "from", from))
    {
        // The message outlasts the account that it displays.
        Some(Err(Stop::Skipped(_))) => None,
        from => from.transpose()?,
    };
    let reader = message.visible_to.as_ref();
    let reader = reader.map(|reader| resolver.account(references, "visibleTo", reader));
    Ok(Posting {
        room,
        from,
        is_silent: message.silent,
        visible_to: reader.transpose()?,
    })
}

pub(super) fn address(
    importer: &Importer,
    resolver: &Resolver,
    references: &mut References,
    message: &Message,
) -> Result<Addressed, Stop> {
    let sender = match &message.from {
        Some(from) if !message.backend => resolver.author(references, "from", from)?,
        _ => AccountId::system(),
    };
    let to = message.to.as_ref().map(|to| resolver.recipient(references, to));
    let to = to.transpose()?;
    if to.as_ref().is_some_and(|to| resolver.is_deleted(to)) && resolver.is_deleted(&sender) {
        return Err(Stop::Skipped("to: both accounts are deleted".to_owned()));
    }
    // A private message is part of the direct conversation, and outlasts its room.
    let room = message.room.as_ref().map(|room| match to {
        Some(_) => resolver.any_room(references, room),
        None => resolver.room(references, room),
    });
    let room = room.transpose()?;
    let of_backend = room.as_ref().filter(|_| message.backend);
    let posting = of_backend.map(|room| posting(importer, resolver, references, (message, room.clone())));
    let posting = posting.transpose()?.map(Box::new);
    let conversation = match &room {
        Some(room) if to.is_none() => placement::room_conversation(room),
        _ => placement::direct_conversation(&sender, to.as_ref().unwrap_or(&sender)),
    };
    let key = import::key(importer.runtime.databases.store(), &conversation, &message.id);
    let file = message.file.as_ref().map(description).transpose()?;
    let file = file.map(|(name, media_type)| ImportedFile {
        sender: sender.clone(),
        conversation,
        key,
        name,
        media_type,
    });
    Ok(Addressed {
        conversation,
        key,
        is_bot: resolver.is_bot(&sender),
        is_friend_request: message.friend_request,
        sender,
        to,
        room,
        file,
        posting,
    })
}

impl Addressed {
    /// Returns the account whose deletion erases the message.
    pub(super) fn owner(&self) -> Option<&AccountId> {
        match &self.posting {
            Some(posting) => posting.visible_to.as_ref(),
            None => Some(&self.sender),
        }
    }

    /// Returns the entry without a position.
    pub(super) fn entry(&self, timestamp_ns: i64, body: Bytes) -> Entry {
        let posting = self.posting.as_deref();
        Entry {
            seq: Seq(0),
            mid: None,
            kind: match self.to {
                Some(_) if self.is_friend_request => EntryKind::FriendRequest,
                Some(_) => EntryKind::Message,
                None => EntryKind::RoomMessage,
            },
            key: self.key,
            sender: self.sender.clone(),
            sender_class: if posting.is_some_and(|posting| posting.is_silent) {
                Entry::SILENT_IMPORT
            } else {
                DeviceClass(0)
            },
            client_id: None,
            timestamp_ns,
            audience: Vec::from_iter(posting.and_then(|posting| posting.visible_to.clone())),
            body,
        }
    }

    /// Returns the body of each author's reaction. Those of accounts that were deleted in this cluster are
    /// left out.
    pub(super) fn reactions(
        &self,
        resolver: &Resolver,
        references: &mut References,
        given: &[Reaction],
        most: usize,
    ) -> Result<BTreeMap<AccountId, Bytes>, Stop> {
        let is_invalid = |reaction: &Reaction| !(1..=REACTION_BYTES_MAX).contains(&reaction.text.len());
        if given.len() > most || given.iter().any(is_invalid) {
            return Err(format!(
                "reactions: a message has at most {most}, each of 1 to {REACTION_BYTES_MAX} bytes; leave the others out"
            )
            .into());
        }
        let mut bodies = BTreeMap::new();
        for reaction in given {
            let author = match resolver.author(references, "reactions", &reaction.account) {
                Err(Stop::Skipped(_)) => continue,
                author => author?,
            };
            if self
                .to
                .as_ref()
                .is_some_and(|to| author != *to && author != self.sender)
            {
                let account = &reaction.account;
                return Err(format!(
                    "reactions: account {account} is neither `from` nor `to`; leave its reaction out"
                )
                .into());
            }
            let message = TimMessage {
                ms_type: self.message_kind(),
                od_type: REACTION,
                data_string: Some(reaction.text.clone()),
                ..TimMessage::default()
            };
            let (body, _) = Envelope::seal(message, &Tid::of(author.as_str()), None, None);
            bodies.insert(author, body);
        }
        Ok(bodies)
    }

    fn message_kind(&self) -> i8 {
        match self.to {
            Some(_) => message_kind::DIRECT,
            None => message_kind::ROOM,
        }
    }

    /// Encodes the message as its sender's node would have. `upload` is its stored file.
    pub(super) fn body(
        &self,
        record: Message,
        upload: Option<&tim_store::attachment::Attachment>,
    ) -> Result<Bytes, String> {
        let has = |key: &str| {
            record
                .extend
                .as_ref()
                .is_some_and(|extend| extend.contains_key(key))
        };
        if has(ATTACHMENT) || has(REPLY_TO) {
            return Err(format!(
                "extend: {ATTACHMENT} and {REPLY_TO} are set by the import; use `file` and `replyTo`"
            ));
        }
        let given = TimMessage {
            ms_type: self.message_kind(),
            od_type: operation::NORMAL,
            data_string: record.text,
            data_binary: record.data.map(Bytes::from),
            udtype: record.udtype,
            udshow: record.udshow,
            extend: record.extend,
            extra: binaries(record.extra),
            ..TimMessage::default()
        };
        let validated = if self.is_friend_request {
            Ok(Body::notice(given.data_string.unwrap_or_default(), None))
        } else {
            Body::validated(given, self.room.as_ref())
        };
        let mut message = *validated.map_err(|error| error.to_string())?.0;
        if let Some(posting) = &self.posting {
            posting.mark(&mut message);
        }
        if self.is_bot {
            message
                .extend
                .get_or_insert_default()
                .insert(BOT.to_owned(), "1".to_owned());
        }
        if let Some(file) = &self.file {
            let keys = [
                (ATTACHMENT, file.key.to_string()),
                (ATTACHMENT_NAME, file.name.clone()),
                (ATTACHMENT_TYPE, file.media_type.clone()),
                (
                    ATTACHMENT_SIZE,
                    upload.map_or(0, |upload| upload.size).to_string(),
                ),
            ];
            let extend = message.extend.get_or_insert_default();
            extend.extend(keys.map(|(key, value)| (key.to_owned(), value)));
        }
        let to = self.to.as_ref().map(|to| Tid::of(to.as_str()));
        let (mut body, _) = Envelope::seal(message, &Tid::of(self.sender.as_str()), to, None);
        if let Some(time) = record.edited_at {
            body = Envelope::with_edit_time(&body, past("editedAt", time)?)
                .map_err(|error| error.to_string())?;
        }
        if body.len() <= BODY_BYTES_MAX {
            Ok(body)
        } else {
            Err(format!(
                "the message exceeds {BODY_BYTES_MAX} bytes; attach its content as a file"
            ))
        }
    }
}

/// Returns a body from [`Addressed::body`] as a reply to `quoted`.
fn quote(body: &Bytes, quoted: Mid) -> Bytes {
    let reply = Envelope::open(body).and_then(|envelope| {
        let mut message = envelope.clone().message()?;
        let extend = message.extend.get_or_insert_default();
        extend.insert(REPLY_TO.to_owned(), quoted.to_string());
        let reply = envelope.with_content(message);
        match Envelope::edit_time(body) {
            Some(edited_ns) => Envelope::with_edit_time(&reply, edited_ns),
            None => Ok(reply),
        }
    });
    reply.unwrap_or_else(|_| body.clone())
}

/// Compares two bodies without the fields that the import derives from the cluster's state.
fn is_same(stored: &Bytes, wanted: &Bytes) -> bool {
    let content = |body: &Bytes| {
        let mut message = Envelope::open(body).and_then(Envelope::message).ok()?;
        let extend = message.extend.get_or_insert_default();
        extend.retain(|key, _| ![ATTACHMENT_SIZE, BOT, DISPLAYED_AUTHOR, REPLY_TO].contains(&key.as_str()));
        Some(message)
    };
    stored == wanted || content(stored) == content(wanted)
}

pub(super) fn options(rules: Rules, writes: bool) -> ImportOptions {
    ImportOptions {
        rules,
        writes,
        quote,
        is_same,
    }
}
