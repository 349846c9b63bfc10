//! The sync token: the conversations that a client has, and the state in which it has them.
//!
//! `[version] [key: 6 bytes, fingerprint: 4 bytes]* [checksum: 4 bytes]`, sorted by key. It is not a
//! credential: a forged token only changes which of the account's own conversations are returned.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Item, Key};
use crate::id::AccountId;
use crate::placement;

/// A list holds at most this many conversations, which bounds the token. Those that sort last are left out.
pub const MAX_CONVERSATIONS: usize = 10_000;

const VERSION: u8 = 1;
const CHECKSUM_BYTES: usize = 4;

/// Why a token was rejected. Nothing changed; the client starts again without a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadToken {
    /// It has an unknown version.
    #[error("unknown format")]
    Format,
    /// Its length or checksum is wrong.
    #[error("truncated, altered or issued to another account")]
    Damaged,
}

/// The fingerprints of the conversations that a client has. The default is the token of a client that has
/// none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Token(BTreeMap<Key, u32>);

/// The difference between a token and the present list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Changes {
    /// The conversations that the client has and that are no longer listed.
    pub removed: Vec<Key>,
    /// The indexes of the new and changed items, in list order.
    pub pending: Vec<usize>,
}

impl Token {
    /// The encoded size of one conversation.
    pub const ENTRY_BYTES: usize = 10;
    /// The encoded size of the largest token.
    pub const MAX_BYTES: usize = 1 + MAX_CONVERSATIONS * Self::ENTRY_BYTES + CHECKSUM_BYTES;

    /// Decodes a token that [`Self::encode`] made for the same account.
    ///
    /// # Errors
    /// [`BadToken`] for any other bytes.
    pub fn decode(bytes: &[u8], account: &AccountId) -> Result<Self, BadToken> {
        let (content, stated) = bytes.split_last_chunk().ok_or(BadToken::Damaged)?;
        let (version, entries) = content.split_first().ok_or(BadToken::Damaged)?;
        if *version != VERSION {
            return Err(BadToken::Format);
        }
        let (entries, rest) = entries.as_chunks::<{ Self::ENTRY_BYTES }>();
        if !rest.is_empty() || bytes.len() > Self::MAX_BYTES || checksum(content, account) != *stated {
            return Err(BadToken::Damaged);
        }
        let entry =
            |&[key @ .., a, b, c, d]: &[u8; Self::ENTRY_BYTES]| (Key(key), u32::from_be_bytes([a, b, c, d]));
        Ok(Self(entries.iter().map(entry).collect()))
    }

    /// Encodes the token for one account.
    #[must_use]
    pub fn encode(&self, account: &AccountId) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(1 + self.0.len() * Self::ENTRY_BYTES + CHECKSUM_BYTES);
        bytes.push(VERSION);
        for (key, fingerprint) in &self.0 {
            bytes.extend_from_slice(&key.0);
            bytes.extend_from_slice(&fingerprint.to_be_bytes());
        }
        bytes.extend(checksum(&bytes, account));
        bytes
    }

    /// Compares the token with the whole list, and drops the removed conversations from it.
    pub fn reconcile(&mut self, items: &[Item]) -> Changes {
        let mut pending: Vec<usize> = (0..items.len()).collect();
        if pending.len() > MAX_CONVERSATIONS {
            pending.select_nth_unstable_by_key(MAX_CONVERSATIONS, |index| items[*index].order());
            pending.truncate(MAX_CONVERSATIONS);
        }
        let mut removed = std::mem::take(&mut self.0);
        pending.retain(|index| {
            let Item { key, fingerprint, .. } = items[*index];
            let known = removed.remove(&key);
            self.0.extend(known.map(|known| (key, known)));
            known != Some(fingerprint)
        });
        pending.sort_unstable_by_key(|index| items[*index].order());
        Changes {
            removed: removed.into_keys().collect(),
            pending,
        }
    }

    /// [`Self::reconcile`] for all conversations but the `kept` ones, whose fingerprints stay as they are.
    pub fn reconcile_except(&mut self, kept: &[Key], items: &[Item]) -> Changes {
        let kept = Vec::from_iter(kept.iter().filter_map(|key| self.0.remove_entry(key)));
        let changes = self.reconcile(items);
        self.0.extend(kept);
        changes
    }

    /// Returns the patch that turns this token into `newer`: its new and changed entries, and the removed
    /// ones as they were.
    #[must_use]
    pub fn patch_to(&self, newer: &Self) -> Self {
        let changed = newer
            .0
            .iter()
            .filter(|(key, value)| self.0.get(*key) != Some(*value));
        let removed = self.0.iter().filter(|(key, _)| !newer.0.contains_key(*key));
        Self(
            changed
                .chain(removed)
                .map(|(key, value)| (*key, *value))
                .collect(),
        )
    }

    /// Applies the result of [`Self::patch_to`].
    pub fn apply(&mut self, patch: Self) {
        for (key, fingerprint) in patch.0 {
            if self.0.insert(key, fingerprint) == Some(fingerprint) {
                self.0.remove(&key);
            }
        }
    }

    /// Returns whether the client has an item in its present state.
    #[must_use]
    pub fn covers(&self, item: &Item) -> bool {
        self.0.get(&item.key) == Some(&item.fingerprint)
    }

    /// Records that the client has an item in its present state. Returns whether it had an earlier one.
    pub fn cover(&mut self, item: &Item) -> bool {
        self.0.insert(item.key, item.fingerprint).is_some()
    }
}

fn checksum(content: &[u8], account: &AccountId) -> [u8; CHECKSUM_BYTES] {
    (xxh3_64_with_seed(content, placement::hash(account.as_bytes())) as u32).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::account;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    type List = BTreeMap<Key, Item>;

    fn item(number: u16, fingerprint: u32, pinned: bool, timestamp_ns: i64) -> Item {
        let [high, low] = number.to_be_bytes();
        Item {
            key: Key([0, 0, 0, 0, high, low]),
            fingerprint,
            pinned,
            timestamp_ns,
        }
    }

    struct Client {
        token: Vec<u8>,
        list: List,
    }

    impl Client {
        fn new() -> Self {
            Self {
                token: Token::default().encode(&account("me")),
                list: List::new(),
            }
        }

        /// Requests and applies one page.
        fn page(&mut self, server: &List, limit: usize) -> Vec<Item> {
            let items: Vec<Item> = server.values().copied().collect();
            let mut token = Token::decode(&self.token, &account("me")).unwrap();
            let Changes { removed, pending } = token.reconcile(&items);
            for key in removed {
                assert!(self.list.remove(&key).is_some());
            }
            let page: Vec<Item> = pending.iter().take(limit).map(|index| items[*index]).collect();
            for item in &page {
                let earlier = self.list.insert(item.key, *item);
                assert_ne!(earlier, Some(*item), "an unchanged item was repeated");
                assert_eq!(token.cover(item), earlier.is_some());
            }
            let mut patched = Token::decode(&self.token, &account("me")).unwrap();
            patched.apply(patched.patch_to(&token));
            assert_eq!(patched, token);
            self.token = token.encode(&account("me"));
            page
        }
    }

    #[derive(Debug, Clone)]
    enum Step {
        Change(u16, bool, i64),
        Remove(u16),
        Page(usize),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            4 => (0..30_u16, any::<bool>(), 0..20_i64).prop_map(|(number, pinned, time)| Step::Change(number, pinned, time)),
            1 => (0..30_u16).prop_map(Step::Remove),
            2 => (1..5_usize).prop_map(Step::Page),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(13), ..ProptestConfig::default() })]

        #[test]
        fn paging_while_conversations_change_misses_nothing(steps in prop::collection::vec(step(), 0..120)) {
            let mut server = List::new();
            let mut client = Client::new();
            for (version, step) in (0..).zip(steps) {
                match step {
                    Step::Change(number, pinned, time) => {
                        let changed = item(number, version, pinned, time);
                        server.insert(changed.key, changed);
                    }
                    Step::Remove(number) => {
                        server.remove(&item(number, 0, false, 0).key);
                    }
                    Step::Page(limit) => {
                        let rank = |item: &Item| (item.pinned, item.timestamp_ns);
                        let page = client.page(&server, limit);
                        let missing = server.values().filter(|item| client.list.get(&item.key) != Some(*item));
                        let ranks = page.iter().map(rank).chain(missing.map(rank).max());
                        prop_assert!(ranks.is_sorted_by(|one, next| one >= next));
                    }
                }
            }
            while !client.page(&server, 7).is_empty() {}
            prop_assert_eq!(client.list, server);
        }

        #[test]
        fn reconciling_a_superset_of_the_changed_keys_equals_reconciling_all(
            conversations in prop::collection::vec(
                (prop::option::of(0..3_u32), prop::option::of(0..3_u32), any::<[bool; 2]>(), 0..5_i64),
                0..30,
            ),
        ) {
            let mut whole = Token::default();
            let mut items = Vec::<Item>::new();
            let mut keys = Vec::new();
            for (number, (known, present, [pinned, is_extra], time)) in (0..).zip(conversations) {
                let with = |fingerprint| item(number, fingerprint, pinned, time);
                if let Some(known) = known {
                    whole.cover(&with(known));
                }
                items.extend(present.map(with));
                if known == present && !is_extra {
                    keys.push(with(0).key);
                }
            }
            let mut part = whole.clone();
            let mut some = items.clone();
            some.retain(|item| !keys.contains(&item.key));
            let resolve = |Changes { removed, pending }, items: &[Item]| {
                (removed, Vec::from_iter(pending.into_iter().map(|index| items[index])))
            };
            let expected = resolve(whole.reconcile(&items), &items);
            let found = resolve(part.reconcile_except(&keys, &some), &some);
            prop_assert_eq!((found, part), (expected, whole));
        }

        #[test]
        fn damaged_token_is_rejected(count in 0..20_u16, at: prop::sample::Index, flip in 1..=u8::MAX) {
            let mut token = Token::default();
            for number in 0..count {
                token.cover(&item(number, number.into(), false, 0));
            }
            let me = account("me");
            let mut bytes = token.encode(&account("me"));
            prop_assert_eq!(Token::decode(&bytes, &me), Ok(token));
            prop_assert_eq!(Token::decode(&bytes, &account("other")), Err(BadToken::Damaged));
            let at = at.index(bytes.len());
            prop_assert_eq!(Token::decode(&bytes[..at], &me), Err(BadToken::Damaged));
            bytes[at] ^= flip;
            let expected = if at == 0 { BadToken::Format } else { BadToken::Damaged };
            prop_assert_eq!(Token::decode(&bytes, &me), Err(expected));
        }
    }

    #[test]
    fn oldest_conversation_is_removed_at_the_limit() {
        let numbered = |number: u16| item(number, 0, false, number.into());
        let entry = |number| (numbered(number).key, numbered(number));
        let limit = u16::try_from(MAX_CONVERSATIONS).unwrap();
        let mut server: List = (0..limit).map(entry).collect();
        let mut client = Client::new();
        assert_eq!(client.page(&server, usize::MAX).len(), MAX_CONVERSATIONS);
        server.extend([entry(limit)]);
        assert_eq!(client.page(&server, usize::MAX), [numbered(limit)]);
        assert!(!client.list.contains_key(&numbered(0).key));
        assert_eq!(client.token.len(), Token::MAX_BYTES);
    }
}
