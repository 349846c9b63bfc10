//! Decides a member's mute, and the imported messages that it may not read.

use super::decide::Decider;
use super::{Obstacle, Restrictions};
use crate::conversation::{MAX_WINDOWS, RoomMember, Window, Windows};
use crate::id::{MessageKey, Seq};

/// [`Restrictions`] of all records of one member, with positions in place of keys.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Resolved {
    /// The end in Unix milliseconds, and whether it is locked.
    mute: (i64, bool),
    /// Ranges `(after, until]`.
    hidden: Vec<(Seq, Seq)>,
}

impl Decider {
    /// A bound that cannot be found never lets a new member read more.
    pub(super) fn resolve(&self, records: &[&Restrictions], is_member: bool) -> Result<Resolved, Obstacle> {
        let place = |key: MessageKey| self.found.known.get(&key).map(|known| known.0);
        let mut resolved = Resolved::default();
        for record in records {
            resolved.mute = resolved.mute.max((record.muted_until_ms, record.is_mute_locked));
            for &(first, last) in &record.hidden {
                let after = first.and_then(place).map_or(Seq(0), |first| Seq(first.0 - 1));
                match place(last) {
                    Some(until) if after < until => resolved.hidden.push((after, until)),
                    // Retention may have deleted it.
                    None if self.runs.begin_by(self.found.trimmed) => {
                        resolved
                            .hidden
                            .extend((!is_member).then_some((after, self.runs.newest())));
                    }
                    _ => return Err(Obstacle::NoBound),
                }
            }
        }
        Ok(resolved)
    }
}

impl Resolved {
    /// Restricts an imported row. It lifts nothing, and does not repeat a mute that was lifted here.
    pub(super) fn apply(&self, row: &mut RoomMember) {
        let (until_ms, is_locked) = self.mute;
        if until_ms > row.imported_mute_ms.max(row.muted_until_ms) {
            row.imported_mute_ms = until_ms;
            row.muted_until_ms = until_ms;
            row.is_mute_locked |= is_locked;
        }
        for range in &self.hidden {
            row.windows = without(&row.windows, *range);
        }
    }
}

fn without(windows: &Windows, (after, until): (Seq, Seq)) -> Windows {
    let mut left = Vec::new();
    for window in windows.as_slice() {
        if window.after < after {
            left.push(Window {
                after: window.after,
                until: Some(window.until.map_or(after, |end| end.min(after))),
            });
        }
        if window.until.is_none_or(|end| end > until) {
            left.push(Window {
                after: window.after.max(until),
                until: window.until,
            });
        }
    }
    Windows::from_stored(left.split_off(left.len().saturating_sub(MAX_WINDOWS)))
}
