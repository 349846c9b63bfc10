//! Converts between a [`Block`] and its row.

use bytes::Bytes;
use tim_core::conversation::EntryKind;
use tim_core::id::{MessageKey, Seq};
use xxhash_rust::xxh3::xxh3_64;

use super::format::{BLOCK_BYTES, Block};
use super::{Content, SMALL_BYTES};
use crate::sql::admit::ConversationKey;
use crate::sql::column::{KeyedId, RowSlot, Sealed};
use crate::sql::decode::{Length, result_columns};
use crate::sql::entity::{self, MESSAGE_BLOCK};
use crate::sql::entry::{Payload, SizedEntry, StoredEntry};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::seal::{Place, place};
use crate::sql::statement::signed;
use crate::sql::store::Database;

/// The bit of `kinds` for an imported message. Each other bit stands for the kind with its number.
pub(super) const IMPORTED_BIT: i64 = 1 << 62;

/// Stands for a message key in `fingerprints`.
pub(super) type Fingerprint = [u8; 4];

pub(super) fn fingerprint(key: &RowKey) -> Fingerprint {
    (xxh3_64(key) as u32).to_be_bytes()
}

/// Returns the bits of `kinds` that an entry sets.
pub(super) fn kind_bits(code: i16, key: &RowKey) -> i64 {
    let is_message = EntryKind::from_code(code).is_some_and(EntryKind::is_message);
    let is_imported = is_message && key.starts_with(&MessageKey::IMPORTED_PREFIX);
    (1 << code.clamp(0, 61)) | if is_imported { IMPORTED_BIT } else { 0 }
}

pub(super) fn fingerprints_place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        column: "fingerprints",
        ..place(&MESSAGE_BLOCK, keys)
    }
}

/// Encodes and encrypts a block.
pub(super) fn row(
    database: &Database,
    (slot, conversation): ConversationKey,
    block: &Block,
    version: i64,
) -> Result<entity::MessageBlock, StoreError> {
    let (Some(plain), Some(first)) = (block.encode(), block.entries.first()) else {
        return Err(database.corrupt(&MESSAGE_BLOCK, "encoding failed"));
    };
    let entries = || block.entries.iter();
    let fingerprints = Vec::from_iter(entries().flat_map(|entry| fingerprint(&entry.key)));
    Ok(entity::MessageBlock {
        slot: RowSlot(slot),
        conversation: KeyedId(conversation),
        last_seq: signed(block.last_seq()),
        first_seq: signed(block.first_seq),
        timestamp_ns: first.timestamp_ns,
        kinds: entries().fold(0, |bits, entry| bits | kind_bits(entry.code, &entry.key)),
        bytes: i32::try_from(block.bytes()).unwrap_or(i32::MAX),
        kind: first.code,
        fingerprints: database.seal(fingerprints_place(&[&conversation]), &fingerprints)?,
        sealed: database.seal(place(&MESSAGE_BLOCK, &[&conversation]), &plain)?,
        version,
    })
}

/// Decrypts and decodes a block. The encryption binds it to its conversation, and the plaintext to its
/// positions.
pub(super) fn open(
    database: &Database,
    conversation: &RowKey,
    (first_seq, last_seq): (u64, u64),
    sealed: Sealed,
) -> Result<Block, StoreError> {
    let plain = database.open_sealed(place(&MESSAGE_BLOCK, &[conversation]), sealed)?;
    let block = Block::decode(&plain).ok_or_else(|| database.undecodable(&MESSAGE_BLOCK))?;
    if (block.first_seq, block.last_seq()) != (first_seq, last_seq) {
        return Err(database.corrupt(&MESSAGE_BLOCK, "it belongs to other positions"));
    }
    Ok(block)
}

pub(super) fn open_row(database: &Database, row: entity::MessageBlock) -> Result<Block, StoreError> {
    let positions = (row.first_seq.unsigned_abs(), row.last_seq.unsigned_abs());
    open(database, &row.conversation.0, positions, row.sealed)
}

/// Returns the entries in the row of a block.
pub(crate) fn unpacked(
    database: &Database,
    row: entity::MessageBlock,
) -> Result<Vec<StoredEntry>, StoreError> {
    let block = open_row(database, row)?;
    let entries = (block.first_seq..)
        .zip(block.entries)
        .map(|(seq, entry)| StoredEntry {
            seq: Seq(seq),
            key: entry.key,
            code: entry.code,
            timestamp_ns: entry.timestamp_ns,
            payload: Payload::Plain(entry.plain),
        });
    Ok(entries.collect())
}

result_columns! {
    /// The columns of [`Listed::columns`]. They have the types of a row's, so one query can return both.
    pub(super) struct Listed {
        last_seq: u64,
        key: RowKey,
        code: i16,
        timestamp_ns: i64,
        sealed: Option<Sealed>,
        bytes: Length,
        first_seq: u64,
    }
}

impl Listed {
    /// Selects a block `b`. It comes with its content if `condition` holds, unless that is a large entry
    /// which is not wanted.
    pub(super) fn columns(content: Content, condition: &str) -> String {
        let bytes_max = if content == Content::All {
            i32::MAX as usize
        } else {
            BLOCK_BYTES
        };
        format!(
            "b.last_seq, b.conversation, b.kind, b.timestamp_ns, \
             CASE WHEN b.bytes <= {bytes_max} AND {condition} THEN b.sealed END, b.bytes, b.first_seq"
        )
    }

    /// Returns whether [`Self::entries`] has all that it needs.
    pub(super) fn is_complete(&self, content: Content) -> bool {
        self.sealed.is_some() || (self.bytes.0 > BLOCK_BYTES && content != Content::All)
    }

    /// Returns the entries that `is_wanted` selects by position and [`kind_bits`], oldest first.
    ///
    /// Those of a damaged block pass for messages of its age, and fail when they are decrypted, as a damaged
    /// row does. Retention and counts therefore get past it.
    pub(super) fn entries(
        self,
        database: &Database,
        content: Content,
        is_wanted: &(dyn Fn(Seq, i64) -> bool + Sync),
    ) -> Result<Vec<SizedEntry>, StoreError> {
        let header = SizedEntry {
            seq: Seq(self.last_seq),
            key: None,
            code: self.code,
            timestamp_ns: self.timestamp_ns,
            bytes: self.bytes.0,
            small: None,
        };
        let Some(sealed) = self.sealed else {
            // The columns describe the only entry of a large block.
            return Ok(Vec::from_iter(is_wanted(header.seq, !0).then_some(header)));
        };
        let block = match open(database, &self.key, (self.first_seq, self.last_seq), sealed) {
            Err(StoreError::DamagedRow { reason, .. }) => {
                let earliest = self.last_seq.saturating_sub(super::BLOCK_ENTRIES - 1);
                let positions = (self.first_seq.max(earliest)..=self.last_seq).map(Seq);
                let wanted = positions.filter(|seq| is_wanted(*seq, !0));
                return Ok(wanted
                    .map(|seq| damaged(seq, self.timestamp_ns, reason))
                    .collect());
            }
            block => block?,
        };
        let bytes_max = match content {
            Content::None => 0,
            Content::Small => SMALL_BYTES,
            Content::All => usize::MAX,
        };
        let mut found = Vec::new();
        for (seq, entry) in (block.first_seq..).map(Seq).zip(block.entries) {
            if !is_wanted(seq, kind_bits(entry.code, &entry.key)) {
                continue;
            }
            let stored = || StoredEntry {
                seq,
                key: entry.key,
                code: entry.code,
                timestamp_ns: entry.timestamp_ns,
                // A slice would keep the whole block in memory.
                payload: Payload::Plain(Bytes::copy_from_slice(&entry.plain)),
            };
            found.push(SizedEntry {
                seq,
                key: Some(entry.key),
                code: entry.code,
                timestamp_ns: entry.timestamp_ns,
                bytes: entry.bytes(),
                small: (entry.bytes() <= bytes_max).then(stored),
            });
        }
        Ok(found)
    }
}

fn damaged(seq: Seq, timestamp_ns: i64, reason: &'static str) -> SizedEntry {
    let code = EntryKind::Message.to_code();
    SizedEntry {
        seq,
        key: None,
        code,
        timestamp_ns,
        bytes: 0,
        small: Some(StoredEntry {
            seq,
            key: RowKey::default(),
            code,
            timestamp_ns,
            payload: Payload::InDamagedBlock(reason),
        }),
    }
}
