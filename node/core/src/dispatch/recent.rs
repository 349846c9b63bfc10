//! What has recently been posted outside rooms, and how far pushes lag behind the journal.
//!
//! An eviction is harmless: a session that gets a delivery record for an entry that it has does nothing.

use std::collections::HashMap;

use super::TICK_MS;
use crate::id::{ConversationId, Seq, SessionId};
use crate::slots::Slots;

const GRACE_MIN_TICKS: u64 = 1_000 / TICK_MS;
const GRACE_MAX_TICKS: u64 = 8_000 / TICK_MS;
/// The most that one push raises the lag. A single late one, as of a resent message, does not show an
/// overload.
const LAG_STEP_TICKS: u64 = 600 / TICK_MS;
/// A record lasts one to two of these periods.
const GENERATION_TICKS: u64 = 15_000 / TICK_MS;
/// Most records in each map of a generation. That many fit a table of 4 MiB.
const RECORDS_MAX: usize = 100_000;

#[derive(Debug, Default)]
pub(super) struct Recent {
    /// Like the other fields, the newer generation first.
    posted: [HashMap<(SessionId, ConversationId), Seq>; 2],
    /// The oldest delivery record of each conversation that has arrived before its push, and its tick.
    expected: [HashMap<ConversationId, (Seq, u64)>; 2],
    /// The longest time between such a delivery record and its push.
    lag_ticks: [u64; 2],
}

fn rotate<T: Default>(generations: &mut [T; 2]) {
    generations[1] = std::mem::take(&mut generations[0]);
}

impl Recent {
    pub(super) fn post(&mut self, session: SessionId, conversation: ConversationId, seq: Seq) {
        if self.posted[0].len() >= RECORDS_MAX {
            rotate(&mut self.posted);
        }
        let posted = self.posted[0].entry((session, conversation)).or_default();
        *posted = seq.max(*posted);
    }

    pub(super) fn posted(&self, session: SessionId, conversation: ConversationId) -> Option<Seq> {
        let mut generations = self.posted.iter();
        generations.find_map(|posted| posted.get(&(session, conversation)).copied())
    }

    pub(super) fn expect(&mut self, now: u64, conversation: ConversationId, seq: Seq) {
        if self.expected[0].len() < RECORDS_MAX {
            self.expected[0].entry(conversation).or_insert((seq, now));
        }
    }

    /// Measures the lag of a push. One that begins after the expected entry shows a loss instead.
    pub(super) fn arrived(&mut self, now: u64, conversation: ConversationId, first: Seq, last: Seq) {
        for expected in &mut self.expected {
            if let Some(&(seq, since)) = expected.get(&conversation)
                && seq <= last
            {
                expected.remove(&conversation);
                if first <= seq {
                    let limit = self.lag_ticks[0].max(self.lag_ticks[1]) + LAG_STEP_TICKS;
                    self.lag_ticks[0] = self.lag_ticks[0].max(limit.min(now - since));
                }
            }
        }
    }

    /// Returns how long a delivery record waits for its push.
    pub(super) fn grace_ticks(&self) -> u64 {
        (2 * self.lag_ticks[0].max(self.lag_ticks[1])).clamp(GRACE_MIN_TICKS, GRACE_MAX_TICKS)
    }

    pub(super) fn tick(&mut self, now: u64) {
        if now.is_multiple_of(GENERATION_TICKS) {
            rotate(&mut self.posted);
            rotate(&mut self.expected);
            rotate(&mut self.lag_ticks);
        }
    }

    pub(super) fn forget(&mut self, slots: &Slots) {
        for posted in &mut self.posted {
            posted.retain(|(_, conversation), _| !slots.contains(conversation));
        }
    }
}
