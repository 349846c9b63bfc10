//! Runs of room entries that most members can skip: joins and leaves, which only the account concerned
//! receives, and join requests, which only leaders receive.
//!
//! Without this index, after 100,000 accounts were added to a room, each of their first logins would scan all
//! 100,000 entries. Entries that concern the reader are at the edges of its [`Windows`], and are never
//! skipped. Leaders skip nothing; see [`Room::quiet_for`](super::Room::quiet_for).

use serde::{Deserialize, Serialize};

use super::Windows;
use crate::id::Seq;

/// The maximum number of runs per room. The shortest run is evicted first, and readers then scan its entries.
pub const MAX_QUIET_RUNS: usize = 16;

/// A run of entries that an account receives only at an edge of its windows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuietRun {
    /// Exclusive lower bound.
    pub after: Seq,
    /// Inclusive upper bound.
    pub until: Seq,
}

impl QuietRun {
    fn length(&self) -> u64 {
        self.until.0.saturating_sub(self.after.0)
    }
}

/// A room's longest quiet runs and its newest one, in order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuietRuns(Vec<QuietRun>);

impl QuietRuns {
    /// Records that the newest entry, at `seq`, is quiet.
    pub fn add(&mut self, seq: Seq) {
        let after = Seq(seq.0.saturating_sub(1));
        if let Some(last) = self.0.last_mut().filter(|last| last.until == after) {
            last.until = seq;
            return;
        }
        if self.0.len() >= MAX_QUIET_RUNS {
            let shortest = self.0.iter().enumerate().min_by_key(|(_, run)| run.length());
            if let Some(place) = shortest.map(|(place, _)| place) {
                self.0.remove(place);
            }
        }
        self.0.push(QuietRun { after, until: seq });
    }

    /// Returns how far an account that has read up to `place` can skip, or `place` if it cannot. It must read
    /// on from the result.
    #[must_use]
    pub fn pass(&self, windows: &Windows, mut place: Seq) -> Seq {
        for run in &self.0 {
            if run.after <= place && place < run.until {
                let own = windows.edge_behind(place);
                match own.filter(|own| *own <= run.until) {
                    Some(own) => return Seq(own.0.saturating_sub(1)),
                    None => place = run.until,
                }
            }
        }
        place
    }

    /// Returns the newest `seq` up to `place` that may hold an entry for all members, or 0 if there is none.
    #[must_use]
    pub fn before(&self, place: Seq) -> Seq {
        let run = self.0.iter().find(|run| run.after < place && place <= run.until);
        run.map_or(place, |run| run.after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn runs(quiet: impl IntoIterator<Item = u64>) -> QuietRuns {
        let mut runs = QuietRuns::default();
        quiet.into_iter().for_each(|seq| runs.add(Seq(seq)));
        runs
    }

    /// Returns the windows of an account that joined after `after` and was removed by the entry `until`.
    fn window(after: u64, until: Option<u64>) -> Windows {
        let mut windows = Windows::default();
        windows.open(Seq(after));
        if let Some(until) = until {
            windows.close(Seq(until));
        }
        windows
    }

    #[test]
    fn quiet_run_is_skipped_at_once() {
        let runs = runs((1..=100).chain(102..=200));
        assert_eq!(runs.pass(&window(0, None), Seq(1)), Seq(100));
        assert_eq!(
            runs.pass(&window(0, None), Seq(100)),
            Seq(100),
            "entry 101 is for all"
        );
        assert_eq!(runs.pass(&window(0, None), Seq(101)), Seq(200));
        assert_eq!(runs.pass(&window(0, None), Seq(200)), Seq(200));
    }

    #[test]
    fn quiet_run_is_skipped_when_reading_backwards() {
        let runs = runs((1..=100).chain(102..=200));
        let before = [300, 201, 200, 150, 102, 101, 100, 1].map(|place| runs.before(Seq(place)).0);
        assert_eq!(before, [300, 201, 101, 101, 101, 101, 0, 0]);
    }

    #[test]
    fn own_notices_are_not_skipped() {
        let runs = runs(1..=100);
        let windows = window(9, Some(50));
        assert_eq!(runs.pass(&windows, Seq(9)), Seq(9), "entry 10 says that it came");
        assert_eq!(runs.pass(&windows, Seq(10)), Seq(49), "entry 50 that it went");
        assert_eq!(runs.pass(&windows, Seq(50)), Seq(100));
    }

    #[test]
    fn longest_and_newest_runs_are_kept() {
        // A run of ten, then many of one.
        let runs = runs((1..=10).chain((0..100).map(|turn| 12 + 2 * turn)));
        assert_eq!(runs.0.len(), MAX_QUIET_RUNS);
        assert_eq!(runs.pass(&window(0, None), Seq(3)), Seq(10));
        assert_eq!(runs.pass(&window(0, None), Seq(209)), Seq(210), "the newest");
        assert_eq!(runs.pass(&window(0, None), Seq(11)), Seq(11), "forgotten");
    }
}
