//! Which places to look at for the messages of a page: from the newest back, in pieces that grow.
//!
//! Nearly every page is in the first piece. Behind it may lie a hundred thousand comings and goings, or the place from which on
//! everything has gone: that is asked for only then.

use tim_core::conversation::{QuietRuns, Window, Windows};
use tim_core::id::Seq;

/// Places in the first piece; all the messages of a page are hardly ever farther apart.
const FIRST_PLACES: u64 = 1_000;
/// Most places in one piece: an engine looks through them in some ten milliseconds.
pub(super) const MOST_PLACES: u64 = 16_000;

/// A way back through a conversation.
#[derive(Debug)]
pub(super) struct Walk {
    /// The next place to look at.
    place: Seq,
    places: u64,
    /// There is nothing up to here.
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

    /// The place behind which the next piece begins, and its last; none at the beginning of the conversation.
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

    /// Whether it is worth asking what may be passed over.
    pub(super) fn is_long(&self) -> bool {
        !self.is_known && self.place > self.nothing_until
    }

    /// Takes what may be passed over.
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
    fn the_pieces_hold_every_place_once() {
        assert_eq!(pieces(Walk::back_from(Seq(0))), []);
        assert_eq!(pieces(Walk::back_from(Seq(10))), [(0, 10)]);
        let found = pieces(Walk::back_from(Seq(100_000)));
        assert!(found.len() < 12, "{found:?}");
        assert_eq!(found[0].1, 100_000);
        assert!(found.is_sorted_by(|newer, older| newer.0 == older.1));
        assert_eq!(found.last().unwrap().0, 0);
    }

    #[test]
    fn what_holds_no_message_is_passed_over() {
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
