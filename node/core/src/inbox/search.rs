//! Merges the scans of an account's conversations into one list of matches, newest first.
//!
//! Each conversation has an upper bound for the time of its next match, and the one with the highest bound is
//! scanned next. The cursor holds a position per scanned conversation, so a request never scans again what an
//! earlier one has ruled out.

use std::collections::{BTreeMap, BinaryHeap, VecDeque};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{BadToken, Key, MAX_CONVERSATIONS};
use crate::id::Mid;

const VERSION: u8 = 1;

/// A message, or the start of the messages that remain to be scanned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// No message from here on is newer, in Unix nanoseconds.
    pub timestamp_ns: i64,
    /// No message from here on has a higher `mid`.
    pub mid: Mid,
}

/// Where a search continues. It is not a credential: a forged one only changes which of the account's own
/// messages are scanned.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// The newest timestamp when the search began. Later messages would break the order, and are left out.
    started_ns: i64,
    /// The conversations that have been scanned, with `None` for those that are finished.
    positions: BTreeMap<[u8; 6], Option<Position>>,
}

impl Cursor {
    /// An upper bound of the encoded size.
    pub const MAX_BYTES: usize = 32 + MAX_CONVERSATIONS * 27;

    /// Encodes the cursor. `search` identifies the account, the text and the scope.
    #[must_use]
    pub fn encode(&self, search: &[u8]) -> Vec<u8> {
        // Integers and maps always serialise.
        let mut bytes = postcard::to_extend(self, vec![VERSION]).unwrap_or_default();
        bytes.extend(checksum(&bytes, search));
        bytes
    }

    /// Decodes the result of [`Self::encode`] for the same search.
    ///
    /// # Errors
    /// [`BadToken`] for any other bytes.
    pub fn decode(bytes: &[u8], search: &[u8]) -> Result<Self, BadToken> {
        let (content, stated) = bytes.split_last_chunk().ok_or(BadToken::Damaged)?;
        match content.split_first() {
            _ if bytes.len() > Self::MAX_BYTES || checksum(content, search) != *stated => {
                Err(BadToken::Damaged)
            }
            Some((&VERSION, fields)) => postcard::from_bytes(fields).map_err(|_| BadToken::Damaged),
            _ => Err(BadToken::Format),
        }
    }
}

fn checksum(content: &[u8], search: &[u8]) -> [u8; 4] {
    (xxh3_64_with_seed(content, xxh3_64_with_seed(search, 0)) as u32).to_be_bytes()
}

/// The next step of a search.
#[derive(Debug, PartialEq, Eq)]
pub enum Step<'a, T> {
    /// Scan a conversation backwards from a `mid` inclusive, and call [`Search::scanned`].
    Scan(usize, Mid),
    /// This is the newest remaining match. [`Search::take`] removes it.
    Match(&'a T),
}

#[derive(Debug)]
struct Conversation<T> {
    key: Key,
    /// Newest first, and all newer than `rest`.
    matches: VecDeque<(Position, T)>,
    rest: Option<Position>,
    is_scanned: bool,
}

impl<T> Conversation<T> {
    fn position(&self) -> Option<Position> {
        self.matches.front().map(|(position, _)| *position).or(self.rest)
    }
}

/// The state of one request, whose matches are `T`s.
#[derive(Debug)]
pub struct Search<T> {
    started_ns: i64,
    conversations: Vec<Conversation<T>>,
    /// The bound, key and index of each unfinished conversation.
    bounds: BinaryHeap<(i64, Key, usize)>,
}

impl<T> Search<T> {
    /// Starts or continues a search of conversations, each given with an upper bound for its timestamps.
    #[must_use]
    pub fn new(conversations: &[(Key, i64)], cursor: Option<&Cursor>) -> Self {
        let newest = conversations.iter().map(|(_, timestamp_ns)| *timestamp_ns).max();
        let started_ns = cursor.map_or(newest.unwrap_or_default(), |cursor| cursor.started_ns);
        let conversation = |&(key, timestamp_ns): &(Key, i64)| {
            let known = cursor.and_then(|cursor| cursor.positions.get(&key.0));
            let start = Position {
                timestamp_ns: timestamp_ns.min(started_ns),
                mid: Mid::MAX,
            };
            Conversation {
                key,
                matches: VecDeque::new(),
                rest: known.copied().unwrap_or(Some(start)),
                is_scanned: known.is_some(),
            }
        };
        let mut search = Self {
            started_ns,
            conversations: conversations.iter().map(conversation).collect(),
            bounds: BinaryHeap::new(),
        };
        (0..conversations.len()).for_each(|index| search.queue(index));
        search
    }

    fn queue(&mut self, index: usize) {
        let conversation = &self.conversations[index];
        let bound = conversation.position().map(|next| next.timestamp_ns);
        self.bounds
            .extend(bound.map(|bound| (bound, conversation.key, index)));
    }

    /// Returns the next step, or `None` at the end of the search.
    #[must_use]
    pub fn step(&self) -> Option<Step<'_, T>> {
        let &(.., index) = self.bounds.peek()?;
        let conversation = &self.conversations[index];
        match conversation.matches.front() {
            Some((_, found)) => Some(Step::Match(found)),
            None => conversation.rest.map(|rest| Step::Scan(index, rest.mid)),
        }
    }

    /// Completes a [`Step::Scan`] with its matches, newest first, and its last message unless none is older.
    pub fn scanned(&mut self, matches: Vec<(Position, T)>, last: Option<Position>) {
        let Some((.., index)) = self.bounds.pop() else {
            return;
        };
        let conversation = &mut self.conversations[index];
        let started_ns = self.started_ns;
        let is_old = |(position, _): &(Position, T)| position.timestamp_ns <= started_ns;
        conversation.matches.extend(matches.into_iter().filter(is_old));
        conversation.rest = last.map(|last| Position {
            timestamp_ns: last.timestamp_ns.min(started_ns),
            mid: Mid(last.mid.0.saturating_sub(1)),
        });
        conversation.is_scanned = true;
        self.queue(index);
    }

    /// Completes a [`Step::Match`].
    pub fn take(&mut self) -> Option<T> {
        let (.., index) = self.bounds.pop()?;
        let found = self.conversations[index].matches.pop_front();
        self.queue(index);
        found.map(|(_, found)| found)
    }

    /// Returns where to continue, or `None` at the end of the search.
    #[must_use]
    pub fn cursor(&self) -> Option<Cursor> {
        let scanned = self.conversations.iter().filter(|one| one.is_scanned);
        (!self.bounds.is_empty()).then(|| Cursor {
            started_ns: self.started_ns,
            positions: scanned.map(|one| (one.key.0, one.position())).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// The timestamp of each message, oldest first, and whether it matches. Its `mid` is its index plus one.
    type Log = Vec<(i64, bool)>;
    /// The timestamp, conversation and `mid` of a match.
    type Found = (i64, usize, u64);

    fn logs() -> impl Strategy<Value = Vec<Log>> {
        let log = prop::collection::vec((0..40_i64, any::<bool>()), 0..20).prop_map(|mut log| {
            log.sort_by_key(|(timestamp_ns, _)| *timestamp_ns);
            log
        });
        prop::collection::vec(log, 0..6)
    }

    /// Runs one request of at most `scans` scans of `width` messages.
    fn request(
        logs: &[Log],
        cursor: Option<&Cursor>,
        [limit, mut scans, width]: [usize; 3],
    ) -> (Vec<Found>, Option<Cursor>) {
        let bound = |(index, log): (u8, &Log)| (Key([index; 6]), log.last().map_or(0, |last| last.0));
        let mut search = Search::new(&Vec::from_iter((0..).zip(logs).map(bound)), cursor);
        let mut page = Vec::new();
        while page.len() < limit {
            match search.step() {
                Some(Step::Match(_)) => page.extend(search.take()),
                Some(Step::Scan(index, up_to)) if scans > 0 => {
                    scans -= 1;
                    let log = &logs[index];
                    let position = |mid: u64| Position {
                        timestamp_ns: log[mid as usize - 1].0,
                        mid: Mid(mid),
                    };
                    let mids: Vec<u64> = (1..=up_to.0.min(log.len() as u64)).rev().take(width).collect();
                    let matches = mids.iter().filter(|mid| log[**mid as usize - 1].1);
                    let found = |mid: &u64| (position(*mid), (position(*mid).timestamp_ns, index, *mid));
                    let last = mids.get(width - 1).map(|mid| position(*mid));
                    search.scanned(matches.map(found).collect(), last);
                }
                _ => break,
            }
        }
        (page, search.cursor())
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn pages_hold_every_match_once_and_in_order_while_messages_arrive(
            mut logs in logs(), sizes in [1..5_usize, 1..4_usize, 1..6_usize],
        ) {
            let mut expected: Vec<Found> = Vec::new();
            for (index, log) in logs.iter().enumerate() {
                let matches = (1..).zip(log).filter(|(_, message)| message.1);
                expected.extend(matches.map(|(mid, message)| (message.0, index, mid)));
            }
            expected.sort_unstable_by(|one, other| other.cmp(one));
            let (mut found, mut cursor) = request(&logs, None, sizes);
            for round in 0..1_000 {
                let Some(token) = cursor.as_ref().map(|cursor| cursor.encode(b"search")) else { break };
                let index = round % logs.len();
                logs[index].extend((round < 8).then_some((100 + round as i64, true)));
                let (page, next) = request(&logs, Some(&Cursor::decode(&token, b"search").unwrap()), sizes);
                found.extend(page);
                cursor = next;
            }
            prop_assert_eq!(cursor, None);
            prop_assert!(found.is_sorted_by(|one, next| one.0 >= next.0));
            found.sort_unstable_by(|one, other| other.cmp(one));
            prop_assert_eq!(found, expected);
        }

        #[test]
        fn only_the_intact_cursor_of_the_same_search_is_accepted(
            at: prop::sample::Index, flip in 1..=u8::MAX, mut forged: Vec<u8>,
        ) {
            let cursor = request(&[vec![(1, true); 3]], None, [1; 3]).1.unwrap();
            let mut bytes = cursor.encode(b"one");
            prop_assert!(Cursor::decode(&bytes, b"other").is_err());
            let at = at.index(bytes.len());
            prop_assert!(Cursor::decode(&bytes[..at], b"one").is_err());
            bytes[at] ^= flip;
            prop_assert!(Cursor::decode(&bytes, b"one").is_err());
            forged.insert(0, VERSION);
            forged.extend(checksum(&forged, b"one"));
            if let Ok(cursor) = Cursor::decode(&forged, b"one") {
                prop_assert_eq!(Cursor::decode(&cursor.encode(b"one"), b"one"), Ok(cursor));
            }
        }
    }
}
