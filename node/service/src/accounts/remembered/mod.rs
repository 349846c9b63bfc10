//! Passwords that were verified lately, so that a reconnect costs no new hash, at whichever node.
//!
//! A node remembers what it has verified itself, and keeps for others the tags of accounts whose presence shards it owns.
//! Both are in memory alone, and bounded by number and age. See `docs/adr/2026-11-22-the-cluster-remembers-passwords.md`.

mod kept;
mod owners;
mod tag;
mod tries;

pub use owners::run;
pub(super) use owners::{knows, tell};

use aws_lc_rs::hmac;
use kept::Kept;
use owners::Waiting;
use std::time::Duration;
use tag::{Tag, TagName};
use tim_config::Passwords;
use tim_core::id::AccountId;
use tim_core::placement::SHARD_REPLICAS;
use tim_node_runtime::clock;
use tim_peer::passwords::TagBytes;
use tokio::sync::Semaphore;
use tries::Tries;

/// Logins that ask other nodes at once; more are hashed without asking.
const ASKING_MAX: usize = 1_024;

/// What this node remembers.
#[derive(Debug)]
pub struct Remembered {
    key: hmac::Key,
    kept_for: Duration,
    /// What this node has verified, or an owner has vouched for.
    own: Kept<AccountId>,
    /// What other nodes have verified.
    others: Kept<TagName>,
    tries: Tries,
    is_off: bool,
    waiting: Waiting,
    asking: Semaphore,
}

impl Remembered {
    pub fn new(config: &Passwords, key: hmac::Key) -> Self {
        let count_max = u64::from(config.remembered_max);
        let kept_for = Duration::from_secs(config.remembered_seconds);
        Self {
            key,
            kept_for,
            own: Kept::new(config.remembered_max as usize, kept_for),
            // Each node's tags are kept by so many owners: as many as that fall to each node.
            others: Kept::new(config.remembered_max as usize * SHARD_REPLICAS, kept_for),
            tries: Tries::new(count_max),
            is_off: count_max == 0,
            waiting: Waiting::default(),
            asking: Semaphore::new(ASKING_MAX),
        }
    }

    /// What stands for a password of an account.
    pub(super) fn tag(&self, account: &AccountId, stored: &str, password: &str) -> Tag {
        Tag::new(&self.key, account, stored, password)
    }

    /// Whether this very password was verified here lately.
    pub(super) fn knows(&self, account: &AccountId, tag: &Tag) -> bool {
        let known = self.own.get(account, clock::now());
        known.is_some_and(|known| known.is(tag))
    }

    /// Whether an account that may be remembered here may be tried by an address that has guessed too often. That counts as a
    /// try.
    pub(super) fn may_be_tried(&self, account: &AccountId) -> bool {
        self.tries.take(account, clock::now())
    }

    fn remember(&self, account: &AccountId, tag: Tag) {
        self.own.insert(account.clone(), tag, clock::now());
    }

    /// Begins the time of an account's tag anew; nothing where it has none any more.
    fn renew(&self, account: &AccountId) -> Option<Tag> {
        let tag = self.own.get(account, clock::now())?;
        self.remember(account, tag);
        Some(tag)
    }

    /// Keeps tags for others.
    pub fn keep(&self, tags: impl IntoIterator<Item = TagBytes>) {
        let now = clock::now();
        for tag in tags.into_iter().map(Tag::from_bytes) {
            self.others.insert(tag.name(), tag, now);
        }
    }

    /// How many tags there are: its own, and kept for others.
    pub fn counts(&self) -> (u64, u64) {
        let now = clock::now();
        (self.own.count(now) as u64, self.others.count(now) as u64)
    }

    /// Whether a tag is kept for others.
    pub fn keeps(&self, tag: &TagBytes) -> bool {
        let tag = Tag::from_bytes(*tag);
        let kept = self.others.get(&tag.name(), clock::now());
        kept.is_some_and(|kept| kept.is(&tag))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remembered(config: &Passwords) -> Remembered {
        Remembered::new(config, hmac::Key::new(hmac::HMAC_SHA256, &[7; 32]))
    }

    #[test]
    fn only_exactly_what_was_verified_is_known() {
        let remembered = remembered(&Passwords::default());
        let (alice, bob) = (AccountId::new("alice").unwrap(), AccountId::new("bob").unwrap());
        let tag = remembered.tag(&alice, "$stored$1", "secret");
        remembered.remember(&alice, tag);
        assert!(remembered.knows(&alice, &tag));
        let knows =
            |account, stored, password| remembered.knows(account, &remembered.tag(account, stored, password));
        assert!(!knows(&alice, "$stored$1", "other"));
        assert!(!knows(&alice, "$stored$2", "secret"), "the password was changed");
        assert!(!knows(&bob, "$stored$1", "secret"));
        assert!(!remembered.keeps(&tag.bytes()), "nobody gave it to keep");
    }

    #[test]
    fn what_is_kept_for_others_is_told_by_the_whole_tag() {
        let remembered = remembered(&Passwords::default());
        let mut tag: TagBytes = [3; 32];
        remembered.keep([tag]);
        assert!(remembered.keeps(&tag));
        tag[31] ^= 1;
        assert!(!remembered.keeps(&tag));
    }

    #[test]
    fn it_is_bounded_and_can_be_switched_off() {
        let bounded = remembered(&Passwords {
            remembered_max: 10,
            ..Passwords::default()
        });
        let tag = |number: u8| [number; 32];
        bounded.keep((0..100).map(tag));
        assert_eq!(bounded.counts().1, 20);
        assert!(bounded.keeps(&tag(99)), "the last ones stay");
        let off = remembered(&Passwords {
            remembered_max: 0,
            ..Passwords::default()
        });
        off.keep([tag(1)]);
        assert!(!off.keeps(&tag(1)));
    }
}
