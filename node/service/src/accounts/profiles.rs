//! Writes profiles, and queues the events about them.

use crate::error::Error;
use std::sync::Arc;
use tim_core::id::AccountId;
use tim_node_runtime::Runtime;
use tim_node_runtime::coalescing::CoalescingQueue;
use tim_store::ProfileUpdate;

/// The changes of profiles on this node.
#[derive(Debug)]
pub(crate) struct Profiles {
    pub(super) runtime: Arc<Runtime>,
    /// The accounts whose `profile` event has yet to be sent.
    pub(crate) changes: CoalescingQueue<AccountId, ()>,
}

impl Profiles {
    /// Queues the `profile` event. Every path that changes a stored profile calls this after the commit.
    pub(crate) fn profile_changed(&self, account: &AccountId) {
        if self.changes.push(account.clone(), |()| ()).is_none() {
            self.runtime
                .metrics
                .client_events(1, tim_wire::extension::event::PROFILE, "dropped");
        }
    }

    /// Returns whether the profile has the given fields afterwards.
    pub(crate) async fn write_profile(&self, account: &AccountId, given: &[u8]) -> Result<bool, Error> {
        let outcome = self.runtime.databases.update_profile(account, given).await?;
        if outcome == ProfileUpdate::Changed {
            self.profile_changed(account);
        }
        Ok(matches!(
            outcome,
            ProfileUpdate::Changed | ProfileUpdate::Unchanged
        ))
    }
}
