//! Selects the next range of entries that an account reads.

use super::{QuietRuns, Windows};
use crate::id::Seq;

/// The next range of entries that an account reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shown {
    /// Exclusive lower bound. There is nothing more for the account up to here.
    pub after: Seq,
    /// Inclusive upper bound; equal to `after` if nothing follows.
    pub until: Seq,
}

impl Shown {
    /// Returns everything after `from`, as in a direct conversation.
    #[must_use]
    pub fn all_behind(from: Seq) -> Self {
        Self {
            after: from,
            until: Seq(u64::MAX),
        }
    }

    /// Returns the next range within the account's windows, skipping quiet runs. `head` is the newest entry
    /// when `windows` were read. The range stops there, because the next entry may have removed the account.
    /// After the last window, the range is empty and lies at `head`: a session may be waiting for an entry
    /// outside the windows.
    #[must_use]
    pub fn in_room(from: Seq, windows: &Windows, quiet: &QuietRuns, head: Seq) -> Self {
        let mut from = from;
        while let Some(window) = windows.next_behind(from) {
            let begin = from.max(window.after);
            let after = quiet.pass(windows, begin).min(head).max(begin);
            match window.until {
                Some(until) if after >= until => from = after,
                until => {
                    return Self {
                        after,
                        until: until.unwrap_or(head).max(after),
                    };
                }
            }
        }
        let after = from.max(head);
        Self { after, until: after }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quiet(places: impl IntoIterator<Item = u64>) -> QuietRuns {
        let mut runs = QuietRuns::default();
        places.into_iter().for_each(|seq| runs.add(Seq(seq)));
        runs
    }

    #[test]
    fn range_follows_the_windows() {
        let mut windows = Windows::default();
        windows.open(Seq(2));
        windows.close(Seq(5));
        windows.open(Seq(9));
        let shown = |from| {
            let shown = Shown::in_room(Seq(from), &windows, &QuietRuns::default(), Seq(20));
            (shown.after.0, shown.until.0)
        };
        assert_eq!(
            [shown(0), shown(3), shown(5), shown(12)],
            [(2, 5), (3, 5), (9, 20), (12, 20)]
        );
    }

    #[test]
    fn former_members_range_is_empty_and_reaches_the_head() {
        let mut windows = Windows::default();
        windows.open(Seq(2));
        windows.close(Seq(5));
        let shown = Shown::in_room(Seq(5), &windows, &QuietRuns::default(), Seq(20));
        assert_eq!((shown.after, shown.until), (Seq(20), Seq(20)));
    }

    #[test]
    fn joins_of_others_are_skipped() {
        let mut windows = Windows::default();
        windows.open(Seq(9));
        let quiet = quiet(1..=100_000);
        let shown = |from| Shown::in_room(Seq(from), &windows, &quiet, Seq(100_001)).after;
        assert_eq!(shown(0), Seq(9), "its own coming is told");
        assert_eq!(shown(10), Seq(100_000));
    }

    #[test]
    fn entries_newer_than_the_windows_are_not_skipped() {
        let mut windows = Windows::default();
        windows.open(Seq(0));
        // Entry 150 may have removed the account, which these windows would not show.
        let shown = Shown::in_room(Seq(1), &windows, &quiet(1..=150), Seq(100));
        assert_eq!(shown.after, Seq(100));
    }

    #[test]
    fn run_past_the_end_of_a_window_skips_to_the_next() {
        let mut windows = Windows::default();
        windows.open(Seq(0));
        // The account left without a notice.
        windows.close(Seq(4));
        windows.open(Seq(19));
        let shown = Shown::in_room(Seq(4), &windows, &quiet(1..=50), Seq(60));
        assert_eq!((shown.after, shown.until), (Seq(19), Seq(60)));
        let gone = Shown::in_room(Seq(60), &Windows::default(), &quiet(1..=50), Seq(60));
        assert_eq!((gone.after, gone.until), (Seq(60), Seq(60)));
    }
}
