//! The sweep (anti-entropy): finds what differs between two data centres, whatever their partition maps.
//!
//! One comparison covers a prefix of a slot range, as far as both sides can read in one page:
//!
//! 1. Both sides reduce their [`Digest`]s to [`BucketHashes`]. If these are equal, nothing else is sent.
//! 2. They exchange the digests of the differing [`Buckets`].
//! 3. Each side marks its [`unmatched`] items as owed to the other, and its gateway sends them.
//!
//! A [`Sweep`] orders the comparisons of one pass. Under load some digests always differ, so a pass is
//! *clean* when everything that the peer had at the time of each comparison has arrived, not when the digests
//! are equal.

mod digest;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use crate::id::Slot;
use crate::placement::SLOT_COUNT;

pub use digest::{BucketHashes, Buckets, Digest, unmatched};

/// The number of awaited digests at which a pass stops comparing until some have arrived.
const AWAITED_MAX: usize = 16_384;
/// The most digests in one [`Step::Await`].
const AWAIT_BATCH: usize = 256;
/// The number of polls without an arrival after which the awaited digests are compared again. The peer may
/// have deleted the item, or lost the mark or the awaited version.
const POLLS_BEFORE_RECHECK: u32 = 50;
/// A recheck awaits the peer's newer versions instead. The wait doubles each time, so that a slow link still
/// catches up.
const RECHECK_DOUBLINGS_MAX: u32 = 6;

/// What is compared, in the order of a pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Account records.
    Accounts,
    /// The entries of accounts' conversation lists. They are never owed: the side that runs the pass copies
    /// the peer's.
    Lists,
    /// The heads of conversations.
    Conversations,
    /// Read positions and preferences. A pass marks their differences but does not wait for them to arrive.
    MemberStates,
    /// The registers of conversations and their members, and whether a conversation is encrypted. These can
    /// differ after lost commits although the heads are equal. They are never marked as owed: the side that
    /// runs the pass sends its own, if the peer has its heads.
    Registers,
    /// Delivery cursors. A pass marks their differences but does not wait for them to arrive. They can differ
    /// for as long as a device has confirmed only one of two concurrent runs of events.
    Cursors,
}

/// The items of one kind in the slots `[from, until)`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Range {
    pub kind: Kind,
    /// The first slot.
    pub from: Slot,
    /// The first slot after the range.
    pub until: Slot,
}

/// What the driver does next. After an error it repeats the step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step<'a> {
    /// Compare a non-empty prefix of the range and call [`Sweep::compared`].
    Compare(Range),
    /// Count the leading digests whose versions are stored locally and call [`Sweep::arrived`]. Pause if
    /// there are none.
    Await(Kind, &'a [Digest]),
    /// The pass has ended.
    Done,
}

/// One pass over all slots, against one peer.
#[derive(Debug, Clone)]
pub struct Sweep {
    kind: Kind,
    /// The first slot that has not been compared.
    next: Slot,
    awaits_arrival: bool,
    /// The peer's digests that have not arrived, in slot order.
    awaited: Vec<Digest>,
    idle_polls: u32,
    idle_rechecks: u32,
}

impl Sweep {
    /// Returns a pass that only marks differences.
    #[must_use]
    pub fn marking() -> Self {
        Self {
            kind: Kind::Accounts,
            next: Slot(0),
            awaits_arrival: false,
            awaited: Vec::new(),
            idle_polls: 0,
            idle_rechecks: 0,
        }
    }

    /// Returns a pass that ends only when it is clean.
    #[must_use]
    pub fn until_clean() -> Self {
        Self {
            awaits_arrival: true,
            ..Self::marking()
        }
    }

    /// Returns the next step.
    #[must_use]
    pub fn step(&self) -> Step<'_> {
        let kind = self.kind;
        let compare = |from, until| Step::Compare(Range { kind, from, until });
        let batch = &self.awaited[..self.awaited.len().min(AWAIT_BATCH)];
        match (batch.first(), batch.last()) {
            _ if self.is_scanning() => compare(self.next, Slot(SLOT_COUNT)),
            (Some(first), Some(last)) if self.idle_polls >= POLLS_BEFORE_RECHECK << self.idle_rechecks => {
                compare(first.slot, Slot(last.slot.0 + 1))
            }
            (Some(_), _) => Step::Await(kind, batch),
            (None, _) => Step::Done,
        }
    }

    /// Records a comparison that ended before `until`. `of_peer` are the peer's unmatched digests, in slot
    /// order.
    pub fn compared(&mut self, until: Slot, of_peer: Vec<Digest>) {
        if self.is_scanning() {
            self.next = until;
            if self.awaits_arrival {
                self.awaited.extend(of_peer);
            }
        } else {
            let mut current: BTreeMap<_, _> =
                of_peer.into_iter().map(|digest| (digest.key, digest)).collect();
            let update = |digest: Digest| {
                if digest.slot < until {
                    current.remove(&digest.key)
                } else {
                    Some(digest)
                }
            };
            self.awaited = self.awaited.drain(..).filter_map(update).collect();
            self.idle_polls = 0;
            self.idle_rechecks = (self.idle_rechecks + 1).min(RECHECK_DOUBLINGS_MAX);
        }
        self.advance_kind();
    }

    /// Records that the first `count` digests of a [`Step::Await`] have arrived.
    pub fn arrived(&mut self, count: usize) {
        self.awaited.drain(..count.min(self.awaited.len()));
        match count {
            0 => self.idle_polls += 1,
            _ => {
                self.idle_polls = 0;
                self.idle_rechecks = 0;
            }
        }
        self.advance_kind();
    }

    /// Returns the current kind, and how many of its slots and awaited digests remain. It changes whenever
    /// the pass progresses.
    #[must_use]
    pub fn remaining(&self) -> (Kind, u32, usize) {
        (
            self.kind,
            SLOT_COUNT.saturating_sub(self.next.0),
            self.awaited.len(),
        )
    }

    fn is_scanning(&self) -> bool {
        self.next.0 < SLOT_COUNT && self.awaited.len() < AWAITED_MAX
    }

    fn advance_kind(&mut self) {
        if self.next.0 < SLOT_COUNT || !self.awaited.is_empty() {
            return;
        }
        (self.kind, self.next) = match self.kind {
            Kind::Accounts => (Kind::Lists, Slot(0)),
            Kind::Lists => (Kind::Conversations, Slot(0)),
            Kind::Conversations => (Kind::MemberStates, Slot(0)),
            Kind::MemberStates => (Kind::Registers, Slot(0)),
            Kind::Registers => (Kind::Cursors, Slot(0)),
            Kind::Cursors => return,
        };
    }
}

/// The progress of a syncing data centre with one peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerProgress {
    /// The pass is running.
    Comparing,
    /// Requests to the peer keep failing.
    Unreachable,
    /// The pass was clean, but the peer was itself joining or syncing and may lack data.
    CleanWithInactive,
    /// The pass was clean and the peer was active throughout.
    CleanWithActive,
}

/// Returns whether a syncing data centre may become active.
///
/// An unreachable peer may hold the only copy of a change, so it is skipped only after a clean pass with an
/// active peer. If all data centres were restored, none is active, and each needs a clean pass with all the
/// others.
#[must_use]
pub fn is_synced(peers: &[PeerProgress]) -> bool {
    !peers.contains(&PeerProgress::Comparing)
        && (peers.contains(&PeerProgress::CleanWithActive) || !peers.contains(&PeerProgress::Unreachable))
}
