//! Chooses among several hosts that accept writes, as a former primary does after a reboot.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use tim_core::rewind::continuity::Receipts;

use super::Driver;

/// How to recognise the server that the cluster uses.
#[derive(Debug, Clone)]
pub(crate) struct Lineage {
    /// Returns two numbers as text: the database's high-water mark, and 1 if this server has written it.
    pub(crate) query: String,
    /// The highest known mark.
    pub(crate) mark: Arc<AtomicU64>,
    /// The last commits, which the server must have.
    pub(crate) receipts: Arc<Mutex<Receipts>>,
}

/// What a host holds. The greatest is the best, and the default stands for a database without a high-water
/// mark.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Standing {
    mark: u64,
    /// False on a standby that has just been promoted.
    has_written: bool,
    is_behind: bool,
}

impl Lineage {
    pub(super) async fn standing(&self, driver: &mut Driver) -> Standing {
        let known = self.mark.load(Ordering::SeqCst);
        let response = driver.plain(self.query.clone()).await.unwrap_or_default();
        let mark = response.number(0).unwrap_or(0);
        Standing {
            mark,
            has_written: response.number(1) == Some(1),
            is_behind: mark < known,
        }
    }
}

impl Standing {
    pub(super) fn is_current(self) -> bool {
        self.has_written && !self.is_behind
    }

    /// Returns whether it was in use once, and lacks later commits.
    pub(super) fn is_superseded(self) -> bool {
        self.has_written && self.is_behind
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn current_primary_ranks_above_promoted_former_and_empty_hosts() {
        let hosts =
            [(0, false), (5, true), (8, false), (9, false), (9, true)].map(|(mark, has_written)| Standing {
                mark,
                has_written,
                is_behind: mark < 9,
            });
        assert!(hosts.is_sorted());
        assert_eq!(
            hosts.map(Standing::is_superseded),
            [false, true, false, false, false]
        );
        assert_eq!(
            hosts.map(Standing::is_current),
            [false, false, false, false, true]
        );
    }
}
