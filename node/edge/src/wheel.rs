//! A timer wheel for all sessions. One ticking task wakes those whose deadline has passed, so an idle session
//! costs a list entry instead of its own timer.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tim_core::time::Moment;
use tim_node_runtime::clock;
use tim_node_runtime::health::HealthRegistry;
use tim_node_runtime::periodic::Periodic;
use tim_node_runtime::session::Mailbox;

/// The wheel's resolution. Timers may fire this much late, but never early.
pub(crate) const TICK: Duration = Duration::from_millis(50);

/// The waiting mailboxes, by tick.
#[derive(Debug, Default)]
pub(crate) struct Wheel {
    slots: Mutex<BTreeMap<u64, Vec<Weak<Mailbox>>>>,
}

fn tick_of(moment: Moment) -> u64 {
    const TICK_MS: u64 = TICK.as_millis() as u64;
    moment.0.div_ceil(TICK_MS)
}

impl Wheel {
    /// Wakes the mailbox at or after `at`. Timers cannot be cancelled, because a spurious wakeup is harmless.
    pub(crate) fn arm(&self, at: Moment, mailbox: &Arc<Mailbox>) {
        self.slots
            .lock()
            .entry(tick_of(at))
            .or_default()
            .push(Arc::downgrade(mailbox));
    }

    /// Wakes all mailboxes that are due, and returns their number.
    pub(crate) fn advance(&self, now: Moment) -> usize {
        let due = {
            let mut slots = self.slots.lock();
            // Every tick that has begun is due.
            let later = slots.split_off(&(now.0 / (TICK.as_millis() as u64) + 1));
            std::mem::replace(&mut *slots, later)
        };
        let mut woken = 0;
        for mailbox in due.into_values().flatten().filter_map(|weak| weak.upgrade()) {
            mailbox.ring();
            woken += 1;
        }
        woken
    }

    /// Ticks until the process ends.
    #[crate::boxed]
    pub(crate) async fn turn(&self, health: &HealthRegistry) {
        Periodic::new(health, "connection timers", TICK)
            .fixed_rate()
            .run_sync(|| _ = self.advance(clock::now()))
            .await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_fire_once_and_never_early() {
        let wheel = Wheel::default();
        let mailbox = Arc::new(Mailbox::default());
        wheel.arm(Moment(120), &mailbox);
        assert_eq!(wheel.advance(Moment(119)), 0);
        assert_eq!(wheel.advance(Moment(149)), 0);
        assert_eq!(wheel.advance(Moment(150)), 1);
        assert_eq!(wheel.advance(Moment(10_000)), 0);
        wheel.arm(Moment(10_001), &mailbox);
        drop(mailbox);
        assert_eq!(
            wheel.advance(Moment(20_000)),
            0,
            "a session that ended is forgotten"
        );
    }
}
