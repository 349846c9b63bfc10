//! Paces the searches of all sessions, for changes that name no recipient.

use std::sync::Arc;

use super::{Posts, TICK_MS};
use crate::id::SessionId;
use crate::session::Event;
use crate::slots::Slots;

/// 2,000 sessions per second.
pub(super) const SESSIONS_PER_TICK: usize = 2 * TICK_MS as usize;
/// The pause after a sweep, as a multiple of its duration. An import invalidates slots for hours, and each
/// search reads a list.
pub(super) const PAUSE_FACTOR: u64 = 50;

#[derive(Debug, Default)]
pub(super) struct Sweep {
    current: Arc<Slots>,
    remaining: Vec<SessionId>,
    next: Slots,
    pause_ticks: u64,
    skips_pause: bool,
}

impl Sweep {
    pub(super) fn add(&mut self, slots: &Slots) {
        if !slots.is_empty() {
            self.next = self.next.union(slots);
        }
    }

    /// Lets the next sweep directly follow the current one.
    pub(super) fn hurry(&mut self) {
        self.skips_pause = !self.next.is_empty();
    }

    pub(super) fn tick(&mut self, sessions: impl FnOnce() -> Vec<SessionId>, posts: &mut Posts) {
        if self.remaining.is_empty() {
            self.pause_ticks = self.pause_ticks.saturating_sub(1);
            if self.next.is_empty() || (self.pause_ticks > 0 && !self.skips_pause) {
                return;
            }
            let remaining = sessions();
            *self = Self {
                current: Arc::new(std::mem::take(&mut self.next)),
                pause_ticks: PAUSE_FACTOR * remaining.len().div_ceil(SESSIONS_PER_TICK) as u64,
                remaining,
                ..Self::default()
            };
        }
        let batch = self
            .remaining
            .drain(self.remaining.len().saturating_sub(SESSIONS_PER_TICK)..);
        posts.extend(batch.map(|session| (session, Event::Search(Arc::clone(&self.current)))));
    }
}
