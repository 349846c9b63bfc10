//! The access that a change of an account's devices has ended, for the withdrawal log.

use serde::{Deserialize, Serialize};

use super::credential::TokenDigest;
use super::sign_on::Key;
use super::{DeviceList, State};
use crate::id::DeviceClass;

/// It names no device and no identity. It is stored with postcard, so its fields are fixed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Withdrawn {
    /// The classes that lost their devices, and when.
    released: Vec<(DeviceClass, i64)>,
    credentials: Vec<TokenDigest>,
    unlinked: Vec<(Key, i64)>,
    /// See [`SignOns::not_before_ms`](super::sign_on::SignOns::not_before_ms); 0 if it has not changed.
    not_before_ms: i64,
    revokes_undated: bool,
}

impl DeviceList {
    /// Returns the access that `before` gave and this list does not.
    #[must_use]
    pub fn withdrawn_since(&self, before: &Self) -> Option<Withdrawn> {
        let released_at = |class: DeviceClass| {
            let device = self.devices.get(&class)?;
            // The removal must lose to the class's next device in a merge.
            Some((class, device.changed_ms - i64::from(!device.is_removed())))
        };
        let is_raised = self.sign_ons.not_before_ms > before.sign_ons.not_before_ms;
        let has_ended = |digest: &TokenDigest| !self.credentials.holds(digest);
        let withdrawn = Withdrawn {
            released: self
                .released_since(before)
                .into_iter()
                .filter_map(released_at)
                .collect(),
            credentials: before.credentials.held().filter(has_ended).collect(),
            unlinked: self.sign_ons.unlinked_since(&before.sign_ons),
            not_before_ms: if is_raised { self.sign_ons.not_before_ms } else { 0 },
            revokes_undated: self.sign_ons.has_revoked_undated() && !before.sign_ons.has_revoked_undated(),
        };
        (withdrawn != Withdrawn::default()).then_some(withdrawn)
    }

    /// Ends that access again, except for the devices and links that are newer.
    pub fn repeat_withdrawal(&mut self, withdrawn: &Withdrawn) {
        for (class, removed_ms) in &withdrawn.released {
            let device = self.devices.get_mut(class);
            if let Some(device) = device.filter(|device| device.changed_ms <= *removed_ms) {
                device.changed_ms = *removed_ms;
                device.state = device.state.max(State::Removed);
                self.credentials.revoke(*class, *removed_ms);
            }
        }
        self.credentials.revoke_tokens(&withdrawn.credentials);
        for (key, removed_ms) in &withdrawn.unlinked {
            self.sign_ons.unlink_older(key, *removed_ms);
        }
        self.sign_ons.require_authentication(withdrawn.not_before_ms);
        if withdrawn.revokes_undated {
            self.sign_ons.revoke_undated();
        }
        self.prune_sign_ons();
    }
}
