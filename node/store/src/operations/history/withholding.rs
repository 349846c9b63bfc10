//! Keeps the messages for other members out of a page. They must not shorten it, because clients take a short
//! page for the last one.

use tim_core::id::Seq;
use tim_core::inbox::Visibility;

use crate::sql::log::{Allowance, MAX_ENTRIES, Page};

/// Filters the reads that make up one page.
pub(super) struct Withholding<'a> {
    visibility: &'a Visibility,
    has_withheld: bool,
}

impl<'a> Withholding<'a> {
    pub(super) fn new(visibility: &'a Visibility) -> Self {
        Self {
            visibility,
            has_withheld: false,
        }
    }

    /// Returns the allowance of the next read. Withheld messages come in runs, and a page that lacks one
    /// message must not spend a statement on each of them.
    pub(super) fn widened(&self, mut wanted: Allowance) -> Allowance {
        if self.has_withheld {
            wanted.entries = MAX_ENTRIES;
        }
        wanted
    }

    /// Removes the withheld entries and those beyond `wanted`. If there were any, returns the position from
    /// which the caller must read on.
    pub(super) fn apply(&mut self, page: &mut Page, wanted: Allowance) -> Option<Seq> {
        let mut last = page.entries.last()?.seq;
        let count = page.entries.len();
        page.entries.retain(|entry| !self.visibility.withholds(entry));
        if self.has_withheld && page.entries.len() > wanted.entries as usize {
            page.entries.truncate(wanted.entries as usize);
            last = page.entries.last()?.seq;
        }
        if page.entries.len() == count {
            return None;
        }
        self.has_withheld = true;
        page.bytes = page.entries.iter().map(|entry| entry.body.len()).sum();
        page.is_full = false;
        Some(last)
    }
}
