//! Account and room ids: a 64-bit hash with a check byte, in base 58.

use crc::{CRC_8_SMBUS, CRC_64_XZ, Crc};
use sha2::{Digest as _, Sha256};

use crate::base58;

/// The default salt, which is also upstream tim's.
pub const DEFAULT_SALT: &[u8] = b"#@*=+-<>?:|$&()%$#{]aQkLIPM79643028U'TRKF_}";

/// Maximum length of any ID, in bytes.
pub const NODE_LENGTH_MAX: usize = 64;

/// The bytes that terminate an ID in big-data frames (`docs/protocols/wire.md#big-data`).
const BIG_DATA_SEPARATORS: [u8; 2] = [b'|', 0x83];

const DEFAULT_MASK_SEED: [u8; 8] = [0x10, 0, 0, 0, 0, 0, 0, 0];

const ADDRESS_PREFIX: &str = "tim1";
/// The prefix and a 32-byte key in base32.
const ADDRESS_LENGTH: usize = 56;
/// The characters that follow the founder's address in a room ID.
const ROOM_SUFFIX_LENGTH: usize = 8;

const CRC_64: Crc<u64> = Crc::<u64>::new(&CRC_64_XZ);
const CRC_8: Crc<u8> = Crc::<u8>::new(&CRC_8_SMBUS);

/// How a cluster derives IDs: the salt that is hashed with a name, and the seed of the check byte. IDs of one
/// cluster are not valid in a cluster with another seed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdScheme {
    salt: Vec<u8>,
    check_seed: [u8; 8],
    /// Account IDs are the login names themselves.
    free_form: bool,
    /// The cluster is part of a network.
    has_addresses: bool,
    /// Replaces the salt and the CRC for account IDs.
    key: Option<Key>,
}

#[derive(Clone, PartialEq, Eq)]
struct Key([u8; 16]);

impl std::fmt::Debug for Key {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Key(…)")
    }
}

impl Key {
    /// The truncation rules out length extension, so the key can be a plain prefix.
    fn hash(&self, name: &str, domain: &str) -> u64 {
        let digest = Sha256::new_with_prefix(self.0)
            .chain_update((name.len() as u64).to_be_bytes())
            .chain_update(name)
            .chain_update(domain)
            .finalize();
        u64::from_be_bytes(std::array::from_fn(|index| digest[index]))
    }
}

impl Default for IdScheme {
    fn default() -> Self {
        Self::new(DEFAULT_SALT, DEFAULT_MASK_SEED)
    }
}

impl IdScheme {
    fn new(salt: &[u8], mask_seed: [u8; 8]) -> Self {
        Self {
            salt: salt.to_vec(),
            check_seed: mix(mask_seed, mask_seed),
            free_form: false,
            has_addresses: false,
            key: None,
        }
    }

    /// Creates a scheme with the default salt and a numeric seed, like `seed` of tim 2.0 servers.
    #[must_use]
    pub fn with_seed(seed: i64) -> Self {
        Self::new(DEFAULT_SALT, seed.to_be_bytes())
    }

    /// Creates a scheme with the default salt and a text seed, like `maskseed` of tim 2.1 servers.
    #[must_use]
    pub fn with_mask_seed(text: &str) -> Self {
        Self::new(DEFAULT_SALT, fnv1a_64(text.as_bytes()).to_be_bytes())
    }

    /// Replaces the salt.
    #[must_use]
    pub fn with_salt(self, salt: &[u8]) -> Self {
        Self {
            salt: salt.to_vec(),
            ..self
        }
    }

    /// Derives account IDs with a keyed hash. A secret salt hides nothing: a CRC is linear, so one name and
    /// its ID give the IDs of all other names.
    #[must_use]
    pub fn with_key(self, key: [u8; 16]) -> Self {
        Self {
            key: Some(Key(key)),
            ..self
        }
    }

    /// Returns the scheme without [`Self::with_key`], if that applies.
    #[must_use]
    pub fn without_key(&self) -> Option<Self> {
        let is_keyed = self.key.is_some() && !self.free_form;
        is_keyed.then(|| Self {
            key: None,
            ..self.clone()
        })
    }

    /// Uses login names as account IDs.
    #[must_use]
    pub fn with_names_as_ids(self) -> Self {
        Self {
            free_form: true,
            ..self
        }
    }

    /// Reserves the IDs of addresses and of their rooms, which are the same on every cluster of a network.
    #[must_use]
    pub fn with_addresses(self) -> Self {
        Self {
            has_addresses: true,
            ..self
        }
    }

    /// Returns whether IDs are checksums of names, so that several names can collide.
    #[must_use]
    pub fn derives_ids(&self) -> bool {
        !self.free_form
    }

    /// Returns whether [`Self::with_addresses`] applies.
    #[must_use]
    pub fn has_addresses(&self) -> bool {
        self.has_addresses
    }

    /// Returns whether an ID is an address. Without [`Self::with_addresses`] none is.
    #[must_use]
    pub fn is_address(&self, id: &str) -> bool {
        // The last character holds one bit of the key and four zeros.
        self.has_addresses
            && id.len() == ADDRESS_LENGTH
            && id.strip_prefix(ADDRESS_PREFIX).is_some_and(is_base32)
            && id.ends_with(['a', 'q'])
    }

    /// Returns whether an ID is that of a room founded by an address.
    #[must_use]
    pub fn is_network_room(&self, id: &str) -> bool {
        id.split_at_checked(ADDRESS_LENGTH)
            .is_some_and(|(founder, suffix)| {
                self.is_address(founder) && suffix.len() == ROOM_SUFFIX_LENGTH && is_base32(suffix)
            })
    }

    /// Returns the parameters that account IDs depend on. Two schemes with the same rule derive the same IDs.
    /// It includes the salt or the key.
    #[must_use]
    pub fn rule(&self) -> Vec<u8> {
        if let (Some(key), false) = (&self.key, self.free_form) {
            return [&[2_u8][..], &self.check_seed[..], &key.0[..]].concat();
        }
        let salt = if self.free_form { &[] } else { &self.salt[..] };
        [&[u8::from(self.free_form)], &self.check_seed[..], salt].concat()
    }

    /// Returns the account ID for a name in a domain, deterministically. If names are used as IDs, the result
    /// may fail [`IdScheme::is_valid`].
    #[must_use]
    pub fn account_id(&self, name: &str, domain: &str) -> String {
        if self.free_form {
            return name.to_owned();
        }
        match &self.key {
            Some(key) => base58::encode(self.checked(key.hash(name, domain))),
            None => self.id_of(name.as_bytes(), domain),
        }
    }

    /// Returns the ID of a new room, from random bytes and its founder's domain.
    #[must_use]
    pub fn room_id(&self, random: [u8; 8], domain: &str) -> String {
        self.id_of(&random, domain)
    }

    /// Returns the ID of a new virtual room, from random bytes.
    #[must_use]
    pub fn virtual_room_id(&self, random: [u8; 8]) -> String {
        self.id_of(&random, "")
    }

    fn id_of(&self, name: &[u8], domain: &str) -> String {
        let mut digest = CRC_64.digest();
        digest.update(name);
        digest.update(&self.salt);
        digest.update(domain.as_bytes());
        base58::encode(self.checked(digest.finalize()))
    }

    /// Returns whether a text is a well-formed ID of this scheme, whether or not it exists. Addresses and
    /// their rooms are not, so no local account or room can take such an ID.
    #[must_use]
    pub fn is_valid(&self, id: &str) -> bool {
        if self.is_address(id) || self.is_network_room(id) {
            return false;
        }
        if self.free_form {
            let separates = |byte: u8| BIG_DATA_SEPARATORS.contains(&byte);
            return (1..=NODE_LENGTH_MAX).contains(&id.len()) && !id.bytes().any(separates);
        }
        id.len() <= NODE_LENGTH_MAX && base58::decode(id).is_some_and(|number| self.checked(number) == number)
    }

    /// Returns the number that a derived ID encodes, or `None` if the text is not one.
    #[must_use]
    pub fn number_of(&self, id: &str) -> Option<u64> {
        let number = base58::decode(id).filter(|_| id.len() <= NODE_LENGTH_MAX)?;
        (self.checked(number) == number).then_some(number)
    }

    /// Returns the ID for a number as upstream tim stores it, or `None` if its check byte does not match the
    /// seed.
    #[must_use]
    pub fn id_of_number(&self, number: i64) -> Option<String> {
        let number = number.cast_unsigned();
        (self.checked(number) == number).then(|| base58::encode(number))
    }

    /// Replaces the number's lowest byte with the check byte of the other seven.
    pub(crate) fn checked(&self, number: u64) -> u64 {
        let mut bytes = number.to_be_bytes();
        let masked = mix(bytes, self.check_seed);
        bytes[7] = CRC_8.checksum(&masked[..7]);
        u64::from_be_bytes(bytes)
    }
}

fn is_base32(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'2'..=b'7'))
}

/// Upstream tim's masking, including its off-by-one: byte 0 of the seed is used twice, and byte 7 never.
fn mix(bytes: [u8; 8], seed: [u8; 8]) -> [u8; 8] {
    std::array::from_fn(|index| bytes[index] ^ seed[index.saturating_sub(1)])
}

fn fnv1a_64(bytes: &[u8]) -> u64 {
    const OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0100_0000_01b3;
    bytes
        .iter()
        .fold(OFFSET, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(PRIME))
}

#[cfg(test)]
mod tests;
