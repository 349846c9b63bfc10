//! What tim derives from its salt and seed: IDs, the keys of relations, and the mask over stored structs.

use bytes::Bytes;
use tim_wire::{Encoding, IdScheme, WireStruct};

const DEFAULT_SEED: u64 = 1 << 60;

/// The salt and seed of one tim. IDs are the signed numbers of its tables.
pub(crate) struct Scheme {
    pub(crate) ids: IdScheme,
    seed: [u8; 8],
}

impl Scheme {
    /// An empty value selects tim's default.
    pub(crate) fn new(salt: &str, mask_seed: &str) -> Self {
        let (ids, seed) = match mask_seed {
            "" => (IdScheme::default(), DEFAULT_SEED),
            text => (IdScheme::with_mask_seed(text), fnv1a(text.as_bytes())),
        };
        Self {
            ids: if salt.is_empty() {
                ids
            } else {
                ids.with_salt(salt.as_bytes())
            },
            seed: seed.to_be_bytes(),
        }
    }

    pub(crate) fn is_valid(&self, id: i64) -> bool {
        self.number(&text(id)).is_some()
    }

    /// Returns the number of an ID as clients see it.
    pub(crate) fn number(&self, id: &str) -> Option<i64> {
        self.ids.number_of(id).map(u64::cast_signed)
    }

    /// Returns the hash that stands for an account or room in the keys of one domain. A relation's key is two
    /// of these.
    pub(crate) fn hash(&self, id: &str, domain: &str) -> Option<i64> {
        self.number(&self.ids.account_id(id, domain))
    }

    /// Decodes a stored struct: compact Thrift, XORed with the seed. The seed repeats from the second byte
    /// on.
    pub(crate) fn decode<T: WireStruct>(&self, stored: &[u8]) -> Result<T, String> {
        let mut plain = stored.to_vec();
        // Eight bytes at a time, which matters in an unoptimised build.
        if let Some((first, rest)) = plain.split_first_mut() {
            *first ^= self.seed[0];
            let seed = u64::from_ne_bytes(self.seed);
            let (words, tail) = rest.as_chunks_mut::<8>();
            for word in words {
                *word = (u64::from_ne_bytes(*word) ^ seed).to_ne_bytes();
            }
            for (byte, mask) in tail.iter_mut().zip(self.seed) {
                *byte ^= mask;
            }
        }
        T::decode_payload(&Bytes::from(plain), Encoding::Thrift).map_err(|error| error.to_string())
    }
}

/// Returns an ID as clients see it.
pub(crate) fn text(id: i64) -> String {
    let bytes = id.to_be_bytes();
    let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
    bs58::encode(&bytes[zeros..]).into_string()
}

/// Splits the key of a relation or conversation into its two hashes.
pub(crate) fn hashes(key: &[u8]) -> Option<[i64; 2]> {
    match key.as_chunks::<8>() {
        ([first, second], []) => Some([i64::from_be_bytes(*first), i64::from_be_bytes(*second)]),
        _ => None,
    }
}

pub(crate) fn fnv1a(bytes: &[u8]) -> u64 {
    const OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0100_0000_01b3;
    bytes
        .iter()
        .fold(OFFSET, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(PRIME))
}
