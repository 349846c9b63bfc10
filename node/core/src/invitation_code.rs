//! Invitation codes, which admit new accounts, and the rules that count their uses.
//!
//! The codes and an account can be in different databases. A registration therefore reserves a use, creates
//! the account, and then settles the reservation. Every change is safe to repeat.

use crate::id::AccountId;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// The most valid codes of the cluster, and of each tenant.
pub const CODES_MAX: usize = 1_000;
/// The most reservations, over all codes.
const RESERVATIONS_MAX: usize = 256;
/// After this time, another registration may settle a reservation.
pub const RESERVATION_MS: i64 = 60_000;
/// A code has five random bits per character.
pub const CODE_CHARACTERS: usize = 20;
const GROUP_CHARACTERS: usize = 5;
/// Crockford's base 32, which omits letters that resemble digits.
const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";
const ID_BYTES: usize = 6;

/// Returns a new code, such as `7KQ2M-X9D4T-0B6WN-RF3HC`.
pub fn new_code(random: [u8; CODE_CHARACTERS]) -> String {
    let letter = |byte: &u8| char::from(ALPHABET[usize::from(*byte) % ALPHABET.len()]);
    let groups = random.chunks(GROUP_CHARACTERS);
    let groups: Vec<String> = groups.map(|group| group.iter().map(letter).collect()).collect();
    groups.join("-")
}

/// Returns the character of the alphabet that a typed one stands for, or `None` for a separator.
fn canonical(typed: char) -> Option<u8> {
    // Chinese and Japanese input methods type full-width forms.
    let number = match u32::from(typed) {
        wide @ 0xFF01..=0xFF5E => wide - 0xFEE0,
        number => number,
    };
    match u8::try_from(number).ok()?.to_ascii_uppercase() {
        b'O' => Some(b'0'),
        b'I' | b'L' => Some(b'1'),
        byte => byte.is_ascii_alphanumeric().then_some(byte),
    }
}

/// The stored form of a code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CodeHash(pub [u8; 32]);

impl CodeHash {
    /// Hashes a code as a user has typed it, or the chat page's link that contains it.
    pub fn of(typed: &str) -> Self {
        let code = typed.rsplit_once("code=").map_or(typed, |(_, code)| code);
        let code: Vec<u8> = code.chars().filter_map(canonical).collect();
        Self(Sha256::digest(code).into())
    }

    /// Returns the name under which administrators list and revoke the code. It admits no account.
    pub fn id(&self) -> String {
        hex::encode(&self.0[..ID_BYTES])
    }
}

/// A use by a registration whose outcome is not recorded yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    /// Random, and different for each registration.
    pub attempt: u64,
    pub account: AccountId,
    pub since_ms: i64,
}

/// A code and its uses. Times are in Unix milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Code {
    pub hash: CodeHash,
    pub note: String,
    pub created_ms: i64,
    pub expires_ms: i64,
    pub uses_max: u32,
    /// The accounts that the code has created.
    pub used: u32,
    pub reservations: Vec<Reservation>,
}

impl Code {
    /// Returns whether it is neither expired nor used up.
    #[must_use]
    pub fn is_valid(&self, now_ms: i64) -> bool {
        now_ms < self.expires_ms && self.used < self.uses_max
    }
}

/// Why a code admits no account.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// It is unknown, expired, revoked or used up.
    Invalid,
    /// Reservations hold its remaining uses.
    Busy,
}

/// A cluster's or a tenant's codes, oldest first. The methods that change them return whether they did.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Codes(pub Vec<Code>);

impl Codes {
    pub fn encode(&self) -> Vec<u8> {
        // Cannot fail: every length is known, and a vector accepts every write.
        postcard::to_stdvec(self).unwrap_or_default()
    }

    /// Ignores trailing bytes, which a later version may append.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }

    /// Returns the codes that are neither expired nor used up.
    pub fn valid(&self, now_ms: i64) -> impl Iterator<Item = &Code> {
        self.0.iter().filter(move |code| code.is_valid(now_ms))
    }

    pub fn contains(&self, hash: &CodeHash) -> bool {
        self.0.iter().any(|code| code.hash == *hash)
    }

    /// Adds a code unless [`CODES_MAX`] are valid, and drops those that are not.
    pub fn add(&mut self, code: &Code) -> bool {
        if self.contains(&code.hash) || self.valid(code.created_ms).count() >= CODES_MAX {
            return false;
        }
        self.0.retain(|other| other.is_valid(code.created_ms));
        self.0.push(code.clone());
        true
    }

    pub fn revoke(&mut self, hash: &CodeHash) -> bool {
        let was_stored = self.contains(hash);
        self.0.retain(|code| code.hash != *hash);
        was_stored
    }

    /// Succeeds if the code has a use that can be reserved.
    pub fn check(&self, hash: &CodeHash, now_ms: i64) -> Result<(), Refusal> {
        let found = self.valid(now_ms).find(|code| code.hash == *hash);
        let code = found.ok_or(Refusal::Invalid)?;
        let is_free = code.reservations.len() < (code.uses_max - code.used) as usize;
        if is_free && self.reservations().count() < RESERVATIONS_MAX {
            Ok(())
        } else {
            Err(Refusal::Busy)
        }
    }

    pub fn is_reserved(&self, attempt: u64) -> bool {
        self.reservations().any(|held| held.attempt == attempt)
    }

    /// Reserves a use, if [`Self::check`] succeeds.
    pub fn reserve(&mut self, hash: &CodeHash, reservation: &Reservation) -> bool {
        if self.is_reserved(reservation.attempt) || self.check(hash, reservation.since_ms).is_err() {
            return false;
        }
        for code in self.0.iter_mut().filter(|code| code.hash == *hash) {
            code.reservations.push(reservation.clone());
        }
        true
    }

    /// Ends a reservation. It counts as a use only if its account was created.
    pub fn settle(&mut self, attempt: u64, is_created: bool) -> bool {
        for code in &mut self.0 {
            if let Some(index) = code.reservations.iter().position(|held| held.attempt == attempt) {
                code.reservations.remove(index);
                code.used += u32::from(is_created);
                return true;
            }
        }
        false
    }

    /// Returns the reservations of interrupted registrations, beginning with this code's.
    pub fn overdue(&self, hash: &CodeHash, now_ms: i64) -> Vec<Reservation> {
        let mut codes: Vec<&Code> = self.0.iter().collect();
        codes.sort_by_key(|code| code.hash != *hash);
        let all = codes.into_iter().flat_map(|code| &code.reservations);
        all.filter(|held| now_ms - held.since_ms >= RESERVATION_MS)
            .cloned()
            .collect()
    }

    fn reservations(&self) -> impl Iterator<Item = &Reservation> {
        self.0.iter().flat_map(|code| &code.reservations)
    }
}

#[cfg(test)]
mod tests;
