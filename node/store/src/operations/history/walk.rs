//! Chooses the ranges of positions to scan for a history page: backwards from the newest, in growing pieces.
//!
//! Nearly every page lies in the first piece. Before it there may be a hundred thousand joins and leaves, or
//! the retention boundary. Those are queried only if the first piece is not enough.

use tim_core::conversation::{QuietRuns, Window, Windows};
use tim_core::id::Seq;

/// Positions in the first piece. The messages of a page are rarely further apart.
const FIRST_PLACES: u64 = 1_000;
/// The most positions in one piece. An engine scans them in about ten milliseconds.
pub(super) const MOST_PLACES: u64 = 16_000;

/// A backward scan of a conversation.
#[derive(Debug)]
pub(super) struct Walk {
    /// The next position to scan.
    place: Seq,
    places: u64,
    /// The scan ends after this position.
    nothing_until: Seq,
    quiet: QuietRuns,
    is_known: bool,
    /// The ranges that may be read, in order.
    windows: Vec<Window>,
}

impl Walk {
    pub(super) fn back_from(newest: Seq) -> Self {
        Self {
            place: newest,
            places: FIRST_PLACES,
            nothing_until: Seq(0),
            quiet: QuietRuns::default(),
            is_known: false,
            windows: vec![Window {
                after: Seq(0),
                until: None,
            }],
        }
    }

    /// Skips everything outside `windows`.
    pub(super) fn restrict_to(&mut self, windows: &Windows) {
        self.windows = windows.as_slice().to_vec();
    }

    /// Skips everything up to `seq`.
    pub(super) fn stop_at(&mut self, seq: Seq) {
        self.nothing_until = self.nothing_until.max(seq);
    }

    /// Returns the next piece as `(after, until]`, or `None` at the start of the conversation.
    pub(super) fn next_piece(&mut self) -> Option<(Seq, Seq)> {
        let until = self.quiet.before(self.place);
        let window = self.windows.iter().rfind(|window| window.after < until)?;
        let until = window.until.map_or(until, |end| end.min(until));
        if until <= self.nothing_until {
            return None;
        }
        let after = Seq(until.0.saturating_sub(self.places)).max(self.nothing_until.max(window.after));
        self.place = after;
        self.places = (self.places * 2).min(MOST_PLACES);
        Some((after, until))
    }

    /// Makes the next piece end just before `seq`.
    pub(super) fn resume_before(&mut self, seq: Seq) {
        self.place = Seq(seq.0.saturating_sub(1));
    }

    /// Returns whether to query the runs that can be skipped.
    pub(super) fn is_long(&self) -> bool {
        !self.is_known && self.place > self.nothing_until
    }

    /// Sets the runs to skip, and the end of the scan.
    pub(super) fn know(&mut self, quiet: QuietRuns, nothing_until: Seq) {
        self.quiet = quiet;
        self.stop_at(nothing_until);
        self.is_known = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pieces(mut walk: Walk) -> Vec<(u64, u64)> {
        std::iter::from_fn(|| walk.next_piece())
            .map(|(after, until)| (after.0, until.0))
            .collect()
    }

    #[test]
    fn pieces_cover_every_position_once() {
        assert_eq!(pieces(Walk::back_from(Seq(0))), []);
        assert_eq!(pieces(Walk::back_from(Seq(10))), [(0, 10)]);
        let found = pieces(Walk::back_from(Seq(100_000)));
        assert!(found.len() < 12, "{found:?}");
        assert_eq!(found[0].1, 100_000);
        assert!(found.is_sorted_by(|newer, older| newer.0 == older.1));
        assert_eq!(found.last().unwrap().0, 0);
    }

    #[test]
    fn runs_without_messages_are_skipped() {
        let mut quiet = QuietRuns::default();
        (500..=900_000).for_each(|place| quiet.add(Seq(place)));
        let mut walk = Walk::back_from(Seq(900_005));
        assert_eq!(walk.next_piece(), Some((Seq(899_005), Seq(900_005))));
        assert!(walk.is_long());
        walk.know(quiet, Seq(100));
        assert!(!walk.is_long());
        assert_eq!(walk.next_piece(), Some((Seq(100), Seq(499))));
        assert_eq!(walk.next_piece(), None);
    }
}
