//! The stored form of entries: plain columns and an encrypted part.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tim_core::conversation::{Entry, EntryKind, KnownEntry, Submission};
use tim_core::id::{AccountId, ContentHash, DeviceClass, MessageKey, Seq};

use crate::sql::column::Sealed;
use crate::sql::contents::Fields;
use crate::sql::decode::{Length, from_columns};
use crate::sql::entity::{MESSAGE, MESSAGE_BLOCK};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::log::BlockEntry;
use crate::sql::seal::{MAX_SEALED_BYTES, Place};
use crate::sql::store::{Database, FindMentions, MergeEdit, ReactionText, Store};

/// The most bytes that are encrypted with a body: the sender, its device class, the client ID and the content
/// hash.
const BESIDE_BODY_BYTES: usize = 1_024;

/// The largest message body that a database accepts.
pub const MAX_BODY_BYTES: usize = MAX_SEALED_BYTES - BESIDE_BODY_BYTES;

/// The encrypted part of an entry. The `mid` of an event follows it.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Secret<'a> {
    sender: &'a str,
    sender_class: i8,
    client_id: Option<i64>,
    content_hash: [u8; 16],
    #[serde(borrow)]
    audience: Vec<&'a str>,
    #[serde(serialize_with = "as_bytes")]
    body: &'a [u8],
}

impl<'a> Secret<'a> {
    fn of(entry: &'a Entry, content_hash: ContentHash) -> Self {
        Self {
            sender: entry.sender.as_str(),
            sender_class: entry.sender_class.0,
            client_id: entry.client_id,
            content_hash: content_hash.0,
            audience: entry.audience.iter().map(AccountId::as_str).collect(),
            body: &entry.body,
        }
    }
}

/// Produces the same encoding as the default, with one copy instead of a call per byte.
fn as_bytes<S: serde::Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

/// An entry before it is decoded.
#[derive(Clone)]
pub(crate) struct StoredEntry {
    pub(crate) seq: Seq,
    pub(crate) key: RowKey,
    pub(crate) code: i16,
    pub(crate) timestamp_ns: i64,
    pub(crate) payload: Payload,
}

/// The encrypted part of an entry, as far as its read has opened it.
#[derive(Clone)]
pub(crate) enum Payload {
    Sealed(Sealed),
    /// From a block.
    Plain(Bytes),
    /// Why the block is unreadable.
    InDamagedBlock(&'static str),
}

/// An entry whose content may have been left out.
#[derive(Clone)]
pub(crate) struct SizedEntry {
    pub(crate) seq: Seq,
    /// `None` if its block was not read.
    pub(crate) key: Option<RowKey>,
    pub(crate) code: i16,
    pub(crate) timestamp_ns: i64,
    /// The length of its encrypted part.
    pub(crate) bytes: usize,
    /// `None` if the content did not come with the query.
    pub(crate) small: Option<StoredEntry>,
}

/// The position, message key, kind and timestamp in a row.
type RowHeader = (Seq, RowKey, i16, i64);

impl StoredEntry {
    pub(crate) fn of_row((seq, key, code, timestamp_ns): RowHeader, sealed: Sealed) -> Self {
        Self {
            seq,
            key,
            code,
            timestamp_ns,
            payload: Payload::Sealed(sealed),
        }
    }
}

impl SizedEntry {
    pub(crate) fn of_row(header: RowHeader, sealed: Option<Sealed>, bytes: usize) -> Self {
        let (seq, key, code, timestamp_ns) = header;
        Self {
            seq,
            key: Some(key),
            code,
            timestamp_ns,
            bytes,
            small: sealed.map(|sealed| StoredEntry::of_row(header, sealed)),
        }
    }

    /// Returns `None` for a kind from a newer version.
    pub(crate) fn kind(&self) -> Option<EntryKind> {
        EntryKind::from_code(self.code)
    }
}

// From the columns of `ENTRY_COLUMNS` and of `SIZED_COLUMNS`.
from_columns! {
    StoredEntry: |(header, sealed)| as (RowHeader, Sealed) => StoredEntry::of_row(header, sealed);
    SizedEntry: |(header, sealed, Length(bytes))| as (RowHeader, Option<Sealed>, Length) =>
        SizedEntry::of_row(header, sealed, bytes);
}

/// A decrypted entry, with the hash that identifies its retries.
struct Opened {
    entry: Entry,
    content_hash: ContentHash,
    /// Set if a newer version wrote the row. `entry` is then an invisible placeholder that keeps its
    /// position.
    too_new: Option<StoreError>,
}

impl Store {
    /// Makes an edit replace the stored content of its message. The store does not know the format of bodies.
    pub fn merge_edits_with(&self, merge: MergeEdit) {
        self.shared.merge_edit.get_or_init(|| merge);
    }

    /// Makes commits count reactions by the text that `read` returns. Without it, all count as encrypted, and
    /// history lists them.
    pub fn count_reactions_with(&self, read: ReactionText) {
        self.shared.reaction_text.get_or_init(|| read);
    }

    /// Makes commits index the mentions that `find` returns.
    pub fn find_mentions_with(&self, find: FindMentions) {
        self.shared.find_mentions.get_or_init(|| find);
    }
}

impl Database {
    /// Returns `None` for an encrypted reaction.
    pub(crate) fn reaction_text(&self, body: &Bytes) -> Option<String> {
        self.inner.shared.reaction_text.get()?(body)
    }

    /// Encrypts a submission, bound to its conversation and message key.
    pub(crate) fn seal_entry(
        &self,
        conversation: &RowKey,
        submission: &Submission,
    ) -> Result<Vec<u8>, StoreError> {
        let secret = Secret {
            sender: submission.sender.as_str(),
            sender_class: submission.sender_class.0,
            client_id: submission.client_id,
            content_hash: submission.content_hash.0,
            audience: Vec::new(),
            body: &submission.body,
        };
        self.encrypt(place(&[conversation, &submission.key.0]), &secret)
    }

    /// Encrypts an entry after the decision. Only then is the audience of a room's entry known.
    pub(crate) fn seal_decided(
        &self,
        conversation: &RowKey,
        entry: &Entry,
        content_hash: ContentHash,
    ) -> Result<Vec<u8>, StoreError> {
        let secret = Secret::of(entry, content_hash);
        let keys = [conversation, &entry.key.0];
        match entry.mid {
            Some(_) => self.encrypt(place(&keys), &(secret, entry.mid)),
            None => self.encrypt(place(&keys), &secret),
        }
    }

    /// Encodes an entry for a block. Its content hash is left empty: that would not compress, and a packed
    /// entry is not searched for retries.
    pub(crate) fn block_entry(&self, entry: &Entry) -> Result<BlockEntry, StoreError> {
        let secret = Secret::of(entry, ContentHash([0; 16]));
        let plain = match entry.mid {
            Some(_) => postcard::to_stdvec(&(secret, entry.mid)),
            None => postcard::to_stdvec(&secret),
        };
        Ok(BlockEntry {
            key: entry.key.0,
            code: entry.kind.to_code(),
            timestamp_ns: entry.timestamp_ns,
            plain: plain
                .map_err(|_| self.corrupt(&MESSAGE, "encoding failed"))?
                .into(),
        })
    }

    /// Decrypts a row for a block. Fails for one from a newer version.
    pub(crate) fn packed_entry(
        &self,
        conversation: &RowKey,
        stored: StoredEntry,
    ) -> Result<BlockEntry, StoreError> {
        self.block_entry(&self.hashed_entry(conversation, stored)?.0)
    }

    /// Decrypts an entry. One from a newer version becomes a placeholder.
    pub(crate) fn decrypt_entry(
        &self,
        conversation: &RowKey,
        stored: StoredEntry,
    ) -> Result<Entry, StoreError> {
        let Opened { entry, too_new, .. } = self.open_entry(conversation, stored)?;
        if let Some(error) = too_new {
            let count = self.inner.shared.skipped_entries.fetch_add(1, Ordering::Relaxed) + 1;
            // A backlog may hold any number of them.
            if count.is_power_of_two() {
                let code = error.cause().code;
                tracing::warn!(
                    code,
                    seq = entry.seq.0,
                    count,
                    "skipping an entry: {}",
                    error.report()
                );
            }
        }
        Ok(entry)
    }

    /// Reads an entry and its content hash in order to rewrite it. Fails for one from a newer version.
    pub(crate) fn hashed_entry(
        &self,
        conversation: &RowKey,
        stored: StoredEntry,
    ) -> Result<(Entry, ContentHash), StoreError> {
        let opened = self.open_entry(conversation, stored)?;
        opened
            .too_new
            .map_or(Ok((opened.entry, opened.content_hash)), Err)
    }

    /// Decrypts an entry, with the fields that show whether a submission duplicates it or may erase it.
    pub(crate) fn known_entry(
        &self,
        conversation: &RowKey,
        stored: StoredEntry,
    ) -> Result<(KnownEntry, Entry), StoreError> {
        let opened = self.open_entry(conversation, stored)?;
        Ok((KnownEntry::of(&opened.entry, opened.content_hash), opened.entry))
    }

    /// Returns the accounts that a message or an edit mentions. Imported messages mention none.
    pub(crate) fn mentioned(&self, entry: &Entry) -> Option<tim_core::inbox::Mentioned> {
        let find = self.inner.shared.find_mentions.get();
        find.filter(|_| !entry.is_imported())?(entry)
    }

    /// Returns a message with the content of its edit, if the two can be merged.
    pub(crate) fn edited(&self, message: &Entry, edit: &Entry) -> Option<Entry> {
        let body = self.inner.shared.merge_edit.get()?(&message.body, &edit.body)?;
        (body.len() <= MAX_BODY_BYTES).then(|| Entry {
            body,
            ..message.clone()
        })
    }

    fn open_entry(&self, conversation: &RowKey, stored: StoredEntry) -> Result<Opened, StoreError> {
        let StoredEntry {
            seq,
            key,
            code,
            timestamp_ns,
            payload,
        } = stored;
        let (plain, mut too_new) = match payload {
            Payload::Plain(plain) => (plain, None),
            Payload::InDamagedBlock(reason) => return Err(self.corrupt(&MESSAGE_BLOCK, reason)),
            Payload::Sealed(sealed) => match self.open_sealed(place(&[conversation, &key]), sealed) {
                Err(error @ StoreError::RowTooNew { .. }) => (Bytes::new(), Some(error)),
                plain => (plain?.into(), None),
            },
        };
        let system = too_new.is_some().then(AccountId::system);
        let mut fields = Fields(&plain[..]);
        let mut secret = match &system {
            Some(system) => Secret {
                sender: system.as_str(),
                ..Secret::default()
            },
            None => fields.required().map_err(|_| self.undecodable(&MESSAGE))?,
        };
        let kind = EntryKind::from_code(code).filter(|_| too_new.is_none());
        if kind.is_none() {
            (secret.audience, secret.body) = Default::default();
            too_new.get_or_insert_with(|| StoreError::RowTooNew {
                database: self.name().clone(),
                table: MESSAGE.name,
                property: "entry kind",
                value: code,
            });
        }
        let account = |id: &str| AccountId::new(id).map_err(|_| self.corrupt(&MESSAGE, "invalid account ID"));
        Ok(Opened {
            content_hash: ContentHash(secret.content_hash),
            too_new,
            entry: Entry {
                seq,
                mid: fields.added().map_err(|_| self.undecodable(&MESSAGE))?,
                kind: kind.unwrap_or(EntryKind::Unannounced),
                key: MessageKey(key),
                sender: account(secret.sender)?,
                sender_class: DeviceClass(secret.sender_class),
                client_id: secret.client_id,
                timestamp_ns,
                audience: secret
                    .audience
                    .into_iter()
                    .map(account)
                    .collect::<Result<_, _>>()?,
                body: plain.slice_ref(secret.body),
            },
        })
    }
}

fn place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &MESSAGE,
        column: "sealed",
        keys,
    }
}
