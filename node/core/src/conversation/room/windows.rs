//! Which entries of a room an account sees.

use serde::{Deserialize, Serialize};

use crate::id::Seq;

/// The maximum number of windows per account. Beyond it, the oldest is dropped.
pub const MAX_WINDOWS: usize = 16;

/// A run of entries that an account sees.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// Exclusive lower bound.
    pub after: Seq,
    /// Inclusive upper bound; `None` while the account is a member.
    pub until: Option<Seq>,
}

impl Window {
    fn reaches(&self, seq: Seq) -> bool {
        self.until.is_none_or(|until| until >= seq)
    }
}

/// All windows of an account, in order. Each begins with the notice that opened it and ends with the notice
/// that closed it, if the account gets those. Adjacent windows are therefore not merged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Windows(Vec<Window>);

impl Windows {
    /// Wraps stored windows, which must be in order.
    #[must_use]
    pub fn from_stored(windows: Vec<Window>) -> Self {
        Self(windows)
    }

    /// Returns the windows for storing.
    #[must_use]
    pub fn as_slice(&self) -> &[Window] {
        &self.0
    }

    /// Records that the account is a member from the entry after `after` on.
    pub fn open(&mut self, after: Seq) {
        if !self.is_open() {
            self.push(Window { after, until: None });
        }
    }

    /// Returns whether the account is a member.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.0.last().is_some_and(|last| last.until.is_none())
    }

    /// Records the end of the membership. `until` is the last entry that the account sees.
    pub fn close(&mut self, until: Seq) {
        if let Some(last) = self.0.last_mut().filter(|last| last.until.is_none()) {
            last.until = Some(until.max(last.after));
        }
    }

    /// Makes one entry visible to the account, even if it is not a member.
    pub fn show(&mut self, seq: Seq) {
        if !self.is_open() {
            self.push(Window {
                after: Seq(seq.0.saturating_sub(1)),
                until: Some(seq),
            });
        }
    }

    fn push(&mut self, window: Window) {
        if self.0.len() >= MAX_WINDOWS {
            self.0.remove(0);
        }
        self.0.push(window);
    }

    /// Returns whether the entry at `seq` lies inside a window.
    #[must_use]
    pub fn contains(&self, seq: Seq) -> bool {
        let mut windows = self.0.iter();
        windows.any(|window| window.after < seq && window.reaches(seq))
    }

    /// Returns whether every window that the account has ever had begins after `seq`. `false` if one may have
    /// been dropped.
    #[must_use]
    pub fn begin_after(&self, seq: Seq) -> bool {
        self.0.len() < MAX_WINDOWS && self.0.first().is_none_or(|first| first.after >= seq)
    }

    /// Returns the starting cursor of a device that has acknowledged nothing.
    #[must_use]
    pub fn floor(&self) -> Seq {
        self.0.first().map_or(Seq(0), |window| window.after)
    }

    /// Returns the last entry that the account sees in a room whose newest entry is `head`.
    #[must_use]
    pub fn last_shown(&self, head: Seq) -> Seq {
        self.0.last().map_or(Seq(0), |window| {
            window.until.map_or(head, |until| until.min(head))
        })
    }

    /// Returns the first entry after `place` that begins or ends a window.
    #[must_use]
    pub fn edge_behind(&self, place: Seq) -> Option<Seq> {
        let edges = self
            .0
            .iter()
            .flat_map(|window| [Some(window.after.next()), window.until]);
        edges.flatten().filter(|edge| *edge > place).min()
    }

    /// Returns the window that holds the first visible entry after `place`.
    #[must_use]
    pub fn next_behind(&self, place: Seq) -> Option<Window> {
        self.0.iter().find(|window| window.reaches(place.next())).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(windows: &Windows, head: u64) -> Vec<u64> {
        (1..=head).filter(|seq| windows.contains(Seq(*seq))).collect()
    }

    #[test]
    fn account_sees_entries_between_its_joins_and_leaves() {
        let mut windows = Windows::default();
        windows.open(Seq(2));
        windows.close(Seq(5));
        windows.show(Seq(8));
        windows.open(Seq(9));
        assert_eq!(shown(&windows, 11), [3, 4, 5, 8, 10, 11]);
        assert_eq!((windows.floor(), windows.last_shown(Seq(11))), (Seq(2), Seq(11)));
        assert_eq!(windows.next_behind(Seq(5)).unwrap().after, Seq(7));
        assert_eq!(windows.next_behind(Seq(8)).unwrap().after, Seq(9));
        windows.close(Seq(10));
        assert_eq!(windows.last_shown(Seq(11)), Seq(10));
        assert_eq!(windows.next_behind(Seq(10)), None);
    }

    #[test]
    fn every_own_notice_is_a_window_edge() {
        let mut windows = Windows::default();
        windows.open(Seq(2));
        windows.close(Seq(5));
        windows.show(Seq(6));
        windows.open(Seq(6));
        assert_eq!(shown(&windows, 8), [3, 4, 5, 6, 7, 8]);
        let mut edges = Vec::new();
        let mut place = Seq(0);
        while let Some(edge) = windows.edge_behind(place) {
            edges.push(edge.0);
            place = edge;
        }
        assert_eq!(edges, [3, 5, 6, 7]);
    }

    #[test]
    fn number_of_windows_is_bounded() {
        let mut windows = Windows::default();
        for turn in 0..100 {
            windows.open(Seq(10 * turn));
            windows.close(Seq(10 * turn + 5));
        }
        assert_eq!(windows.as_slice().len(), MAX_WINDOWS);
        assert_eq!(windows.last_shown(Seq(2_000)), Seq(995));
    }
}
