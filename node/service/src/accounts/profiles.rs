//! Writes profiles, and queues the events about them.

use crate::error::Error;
use std::sync::Arc;
use tim_catalogue::protocol::REFUSED_BY_A_RULE;
use tim_core::border::account::profile::MAX_BYTES;
use tim_core::id::AccountId;
use tim_node_runtime::Runtime;
use tim_node_runtime::coalescing::CoalescingQueue;
use tim_store::ProfileUpdate;
use tim_wire::ErrorCode;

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

    /// Replaces the fields that the encoded profile `given` has, and keeps the others.
    pub(crate) async fn update(&self, account: &AccountId, given: &[u8]) -> Result<(), Error> {
        match self.runtime.databases.update_profile(account, given).await? {
            ProfileUpdate::Changed => self.profile_changed(account),
            ProfileUpdate::Unchanged => {}
            ProfileUpdate::TooLarge => {
                return Err(Error::Invalid(format!(
                    "nodes.usermap: the profile would exceed {MAX_BYTES} bytes"
                )));
            }
            ProfileUpdate::NameLocked => {
                let detail = "the name comes from the sign-on provider (lock_name): change it there";
                return Err(Error::refused(
                    ErrorCode::PermissionDenied,
                    &REFUSED_BY_A_RULE,
                    detail,
                ));
            }
            ProfileUpdate::NoAccount => return Err(Error::NoSuchAccount),
        }
        Ok(())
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
