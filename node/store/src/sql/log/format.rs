//! The plaintext of a block: the headers of its entries, and then their contents as one Deflate stream.
//!
//! Message keys are mostly random, so they stay outside the stream, where they would spoil its statistics.

use std::io::{Read as _, Write as _};

use bytes::Bytes;
use flate2::Compression;
use flate2::bufread::DeflateDecoder;
use flate2::write::DeflateEncoder;
use serde::{Deserialize, Serialize};

use crate::sql::keys::RowKey;
use crate::sql::seal::SEAL_OVERHEAD_BYTES;

/// The most entries in a block. No block reaches across a multiple of it. Stored rows depend on it.
pub const BLOCK_ENTRIES: u64 = 256;

/// The most bytes that the entries of a block would take as rows. A larger entry gets a block of its own,
/// which is not compressed, so this also bounds what a block expands to.
pub const BLOCK_BYTES: usize = 64 << 10;

/// An entry in a block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlockEntry {
    pub key: RowKey,
    pub code: i16,
    pub timestamp_ns: i64,
    /// What its row would encrypt.
    pub plain: Bytes,
}

impl BlockEntry {
    /// Returns its size as a row. Budgets and page limits count that in either form.
    pub(crate) fn bytes(&self) -> usize {
        self.plain.len() + SEAL_OVERHEAD_BYTES
    }
}

/// Consecutive entries of one conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    pub first_seq: u64,
    pub entries: Vec<BlockEntry>,
}

#[derive(Serialize, Deserialize)]
struct Header {
    key: RowKey,
    code: i16,
    /// The difference from the previous entry's timestamp.
    elapsed_ns: i64,
    length: u32,
}

/// The first position, whether the contents are compressed, and the headers.
type Preamble = (u64, bool, Vec<Header>);

impl Block {
    pub(crate) fn last_seq(&self) -> u64 {
        self.first_seq + self.entries.len() as u64 - 1
    }

    pub(crate) fn bytes(&self) -> usize {
        self.entries.iter().map(BlockEntry::bytes).sum()
    }

    /// Divides it into as few blocks as [`BLOCK_BYTES`] allows.
    pub(crate) fn divided(self) -> Vec<Self> {
        let mut blocks: Vec<Self> = Vec::new();
        let mut bytes = 0;
        for (first_seq, entry) in (self.first_seq..).zip(self.entries) {
            bytes += entry.bytes();
            match blocks.last_mut().filter(|_| bytes <= BLOCK_BYTES) {
                Some(block) => block.entries.push(entry),
                None => {
                    bytes = entry.bytes();
                    let entries = vec![entry];
                    blocks.push(Self { first_seq, entries });
                }
            }
        }
        blocks
    }

    /// Returns `None` if it exceeds a limit that [`Self::decode`] enforces.
    #[must_use]
    pub fn encode(&self) -> Option<Vec<u8>> {
        let mut previous_ns = 0;
        let mut headers = Vec::with_capacity(self.entries.len());
        let mut contents = Vec::new();
        for entry in &self.entries {
            headers.push(Header {
                key: entry.key,
                code: entry.code,
                elapsed_ns: entry.timestamp_ns.wrapping_sub(previous_ns),
                length: entry.plain.len().try_into().ok()?,
            });
            previous_ns = entry.timestamp_ns;
            contents.extend_from_slice(&entry.plain);
        }
        let is_compressed = self.bytes() <= BLOCK_BYTES;
        let preamble: Preamble = (self.first_seq, is_compressed, headers);
        contents_length(&preamble)?;
        let mut encoded = postcard::to_stdvec(&preamble).ok()?;
        if !is_compressed {
            encoded.append(&mut contents);
            return Some(encoded);
        }
        let mut encoder = DeflateEncoder::new(encoded, Compression::default());
        encoder.write_all(&contents).ok()?;
        encoder.finish().ok()
    }

    /// Returns `None` for a malformed block, and for one that would expand beyond [`BLOCK_BYTES`].
    #[must_use]
    pub fn decode(encoded: &[u8]) -> Option<Self> {
        let (preamble, rest): (Preamble, _) = postcard::take_from_bytes(encoded).ok()?;
        let length = contents_length(&preamble)?;
        let (first_seq, is_compressed, headers) = preamble;
        let mut contents = if is_compressed {
            let mut expanded = Vec::with_capacity(length + 1);
            let mut decoder = DeflateDecoder::new(rest).take(length as u64 + 1);
            decoder.read_to_end(&mut expanded).ok()?;
            Bytes::from(expanded)
        } else {
            Bytes::copy_from_slice(rest)
        };
        if contents.len() != length {
            return None;
        }
        let mut timestamp_ns = 0_i64;
        let entry = |header: Header| {
            timestamp_ns = timestamp_ns.wrapping_add(header.elapsed_ns);
            BlockEntry {
                key: header.key,
                code: header.code,
                timestamp_ns,
                plain: contents.split_to(header.length as usize),
            }
        };
        let entries = headers.into_iter().map(entry).collect();
        Some(Self { first_seq, entries })
    }
}

/// Returns the total length of the contents, if the block is within its limits.
fn contents_length((first_seq, is_compressed, headers): &Preamble) -> Option<usize> {
    let count = headers.len() as u64;
    let length: u64 = headers.iter().map(|header| u64::from(header.length)).sum();
    let is_small = length + count * SEAL_OVERHEAD_BYTES as u64 <= BLOCK_BYTES as u64;
    let has_positions = (1..=i64::MAX as u64 - BLOCK_ENTRIES).contains(first_seq);
    let is_valid = (1..=BLOCK_ENTRIES).contains(&count) && (is_small || (count == 1 && !is_compressed));
    usize::try_from(length).ok().filter(|_| has_positions && is_valid)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn entry(length: usize) -> BlockEntry {
        BlockEntry {
            key: [1; 16],
            code: 1,
            timestamp_ns: 0,
            plain: vec![b'a'; length].into(),
        }
    }

    fn entries() -> impl Strategy<Value = Vec<BlockEntry>> {
        let length = prop_oneof![8 => 0..200_usize, 1 => 0..2 * BLOCK_BYTES];
        let one = (any::<(RowKey, i16, i64)>(), length).prop_map(|((key, code, timestamp_ns), length)| {
            BlockEntry {
                key,
                code,
                timestamp_ns,
                ..entry(length)
            }
        });
        prop::collection::vec(one, 1..12)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn divided_blocks_decode_to_the_same_entries(first_seq in 1..1_u64 << 40, entries in entries()) {
            let mut decoded = Vec::new();
            for block in (Block { first_seq, entries: entries.clone() }).divided() {
                let block = Block::decode(&block.encode().unwrap()).unwrap();
                prop_assert_eq!(block.first_seq, first_seq + decoded.len() as u64);
                decoded.extend(block.entries);
            }
            prop_assert_eq!(decoded, entries);
        }
    }

    #[test]
    fn block_that_would_expand_beyond_its_headers_or_the_limit_is_refused() {
        let decodes = |declared: usize, actual: usize| {
            let header = Header {
                key: [1; 16],
                code: 1,
                elapsed_ns: 0,
                length: declared as u32,
            };
            let preamble = postcard::to_stdvec(&(1_u64, true, vec![header])).unwrap();
            let mut encoder = DeflateEncoder::new(preamble, Compression::fast());
            encoder.write_all(&vec![0; actual]).unwrap();
            Block::decode(&encoder.finish().unwrap()).is_some()
        };
        assert!(decodes(100, 100));
        assert!(!decodes(100, 99) && !decodes(100, 1 << 20));
        assert!(!decodes(BLOCK_BYTES, BLOCK_BYTES));
    }
}
