//! An *object* is an immutable byte string in one or more segments. An *inventory* lists the objects that a
//! backup needs.

use crate::segment::{OVERHEAD_BYTES, PLAIN_BYTES};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The random ID of one attempt at a backup. It salts the key of the objects that the attempt writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct RunId(pub u128);

impl RunId {
    /// Parses 32 lower-case hexadecimal digits.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        u128::from_str_radix(text, 16)
            .ok()
            .filter(|_| crate::is_id(text))
            .map(Self)
    }
}

impl std::fmt::Display for RunId {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{:032x}", self.0)
    }
}

impl From<RunId> for String {
    fn from(run: RunId) -> Self {
        run.to_string()
    }
}

impl TryFrom<String> for RunId {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::parse(&text).ok_or("malformed ID")
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Object {
    pub run: RunId,
    pub number: u32,
    /// The size of the plaintext. Every segment but the last holds exactly [`PLAIN_BYTES`] of it, and the
    /// last one less.
    pub size: u64,
}

impl Object {
    /// Returns the file name of one of its segments.
    #[must_use]
    pub fn name(&self, part: u32) -> String {
        format!("segments-{}/{:08}.{part}", self.run, self.number)
    }

    /// Returns the object's number in the last component of such a name.
    #[must_use]
    pub fn number_in(file_name: &str) -> Option<u32> {
        file_name.split_once('.')?.0.parse().ok()
    }

    /// Returns the total size of its segments.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.size + self.segments() * OVERHEAD_BYTES as u64
    }

    fn segments(&self) -> u64 {
        self.size / PLAIN_BYTES as u64 + 1
    }

    /// Returns the nonce counter of one of its segments.
    #[must_use]
    pub fn counter(&self, part: u32) -> u64 {
        (u64::from(self.number) << 32) | u64::from(part)
    }
}

/// A set of objects.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// Bit `b` of the word `w` stands for a run's object `64 * w + b`.
    runs: BTreeMap<RunId, BTreeMap<u32, u64>>,
    /// The number and total size of the segments. An object that was added twice counts twice.
    pub segments: u64,
    pub bytes: u64,
}

impl Inventory {
    /// The largest valid file.
    pub const BYTES_MAX: u64 = 256 << 20;

    /// Adds an encrypted object.
    pub fn add(&mut self, object: Object) {
        self.add_stored(object, object.segments(), object.stored_bytes());
    }

    /// Adds an object with the number and size of its files.
    pub fn add_stored(&mut self, object: Object, segments: u64, bytes: u64) {
        let words = self.runs.entry(object.run).or_default();
        *words.entry(object.number / 64).or_default() |= 1 << (object.number % 64);
        self.segments = self.segments.saturating_add(segments);
        self.bytes = self.bytes.saturating_add(bytes);
    }

    pub fn merge(&mut self, other: &Self) {
        for (run, words) in &other.runs {
            let own = self.runs.entry(*run).or_default();
            for (word, bits) in words {
                *own.entry(*word).or_default() |= bits;
            }
        }
        self.segments = self.segments.saturating_add(other.segments);
        self.bytes = self.bytes.saturating_add(other.bytes);
    }

    #[must_use]
    pub fn contains(&self, run: RunId, number: u32) -> bool {
        let bits = self.runs.get(&run).and_then(|words| words.get(&(number / 64)));
        bits.is_some_and(|bits| bits & (1 << (number % 64)) != 0)
    }

    #[must_use]
    pub fn runs(&self) -> Vec<RunId> {
        self.runs.keys().copied().collect()
    }

    /// Returns the numbers of a run's objects.
    #[must_use]
    pub fn numbers(&self, run: RunId) -> Vec<u32> {
        let mut numbers = Vec::new();
        for (word, bits) in self.runs.get(&run).into_iter().flatten() {
            numbers.extend(
                (0..64)
                    .filter(|bit| bits & (1 << bit) != 0)
                    .map(|bit| (word << 6) | bit),
            );
        }
        numbers
    }
}
