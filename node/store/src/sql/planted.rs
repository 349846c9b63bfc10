//! Bugs that tests plant in the conditional updates and unlocked reads, to show that the model finds them.
//! Only with the feature `planted-bugs`.

use crate::sql::admit::Admitted;
use crate::sql::store::Database;

/// A check that is skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlantedBug {
    /// This term of a conditional update is always true.
    SkipCondition(&'static str),
    /// A commit from the cache ignores the fence.
    SkipCommitFence,
    /// A cursor update without a read ignores the fence.
    SkipCursorFence,
    /// A read without a transaction does not check its fences afterwards.
    SkipReadFence,
    /// A transaction trusts the cached fences.
    TrustCachedFence,
}

impl Database {
    /// Plants a bug, unless this handle already has one.
    pub fn plant(&self, bug: PlantedBug) {
        self.inner.planted.get_or_init(|| bug);
    }

    pub(crate) fn skips_fence_check(&self, is_unlocked: bool) -> bool {
        let bug = if is_unlocked {
            PlantedBug::SkipReadFence
        } else {
            PlantedBug::TrustCachedFence
        };
        self.inner.planted.get() == Some(&bug)
    }

    pub(crate) fn planted_text(&self, text: &str) -> String {
        match self.inner.planted.get() {
            Some(PlantedBug::SkipCondition(term)) => text.replace(term, "true"),
            _ => text.to_owned(),
        }
    }

    pub(crate) fn planted_admission(
        &self,
        bug: PlantedBug,
        mut admitted: Vec<Admitted<()>>,
    ) -> Vec<Admitted<()>> {
        if self.inner.planted.get() == Some(&bug) {
            admitted.fill(Ok(()));
        }
        admitted
    }
}
