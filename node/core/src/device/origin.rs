//! Joins the devices of an address to those of the local account that owns it.
//!
//! A device logs in as the owner, and uses that session to log in as the address, perhaps under another ID.
//! The two accounts have separate lists, because only the address's list is shared with its other host. The
//! owner's login is therefore recorded as the *origin* of the address's device. Origins never leave their
//! host, and are stored with postcard, so their fields are fixed.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::credential::{Purpose, TokenDigest};
use super::{DeviceList, REFRESH_MS, State};
use crate::id::DeviceClass;
use crate::proof::Proof;

/// How long an origin lasts after its device's last session, if it has no credential to check: 30 days.
pub const UNCHECKED_LIFETIME_MS: i64 = 30 * 24 * 3_600_000;

/// A login of an address's owner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerLogin {
    /// What the owner has authenticated with.
    pub proof: Proof,
    /// The owner's security stamp at that time.
    pub stamp: i64,
    /// The ID of the owner's device, if the login has named one.
    pub device: Option<String>,
    /// The credential, if the proof is one.
    pub credential: Option<TokenDigest>,
}

/// The login from which a device of an address has its access.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The owner's login.
    pub login: OwnerLogin,
    /// When the device last had a session on this host, in Unix milliseconds. It can be a day behind.
    pub confirmed_ms: i64,
    /// Whether the device's standby credentials have been ended.
    pub has_ended: bool,
}

impl Origin {
    /// Returns whether a session of the device should be recorded again.
    #[must_use]
    pub fn is_stale(&self, now_ms: i64) -> bool {
        now_ms.saturating_sub(self.confirmed_ms) >= REFRESH_MS
    }

    /// Returns whether it has no credential to check, and its device has been away for too long.
    #[must_use]
    pub fn has_lapsed(&self, now_ms: i64) -> bool {
        self.login.credential.is_none() && now_ms.saturating_sub(self.confirmed_ms) >= UNCHECKED_LIFETIME_MS
    }
}

/// The origins of an address's devices.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origins {
    by_device: BTreeMap<String, Origin>,
    /// The time of each class's last removal that has been applied to the owner. A removal is applied only
    /// once, so that a wrong clock on the other host cannot lock a device out for good.
    applied: BTreeMap<DeviceClass, i64>,
}

impl Origins {
    /// Returns whether there is nothing to store.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl DeviceList {
    /// Returns the origin of a device of this address. `owner` and `stamp` are the owner's list and stamp.
    #[must_use]
    pub fn origin_of(&self, id: &str, owner: &Self, stamp: i64) -> Option<Origin> {
        let registered_ms = self.login_ms(self.class_of(id)?)?;
        let recorded = self.origins.by_device.get(id).cloned();
        Some(recorded.unwrap_or_else(|| Origin {
            login: owner.likely_login(id, stamp),
            confirmed_ms: registered_ms,
            has_ended: false,
        }))
    }

    /// Guesses the origin of a device that has not logged in on this host since origins are recorded.
    fn likely_login(&self, id: &str, stamp: i64) -> OwnerLogin {
        let is_known = self.class_of(id).is_some() || self.was_removed(id);
        let credential = if is_known {
            self.class_of(id).and_then(|class| self.credential_of(class))
        } else {
            // The provider must be asked about a person whose devices all have other IDs.
            let signed_on = self.signed_on().map(|(credential, ..)| credential);
            signed_on.max_by_key(|credential| credential.expires_ms)
        };
        let (proof, credential) = match credential.map(|one| (one.purpose, one.digest)) {
            Some((Purpose::SignOn, digest)) => (Proof::SignOn, Some(digest)),
            Some((Purpose::Login, digest)) => (Proof::Credential, Some(digest)),
            Some((Purpose::Bot, _)) | None => (Proof::Password, None),
        };
        OwnerLogin {
            proof,
            stamp,
            device: is_known.then(|| id.to_owned()),
            credential,
        }
    }

    /// Returns whether a session of a device needs no [`Self::record_origin`].
    #[must_use]
    pub fn has_origin(&self, id: &str, login: &OwnerLogin, now_ms: i64) -> bool {
        let recorded = self.origins.by_device.get(id);
        recorded.is_some_and(|origin| origin.login == *login && !origin.has_ended && !origin.is_stale(now_ms))
    }

    /// Records that a device has a session that derives from a login. It ignores an unregistered device.
    pub fn record_origin(&mut self, id: &str, login: &OwnerLogin, now_ms: i64) {
        if self.class_of(id).is_some() {
            let origin = Origin {
                login: login.clone(),
                confirmed_ms: now_ms,
                has_ended: false,
            };
            self.store_origin(id, origin);
        }
    }

    /// Extends an origin, unless the device has had another one since it was read.
    pub fn renew_origin(&mut self, id: &str, origin: &Origin, now_ms: i64) {
        if self.is_still(id, origin) {
            self.record_origin(id, &origin.login, now_ms);
        }
    }

    /// Ends a device's standby credentials, unless it has had another origin since `origin` was read. The
    /// device keeps its class and its cursors.
    pub fn end_origin(&mut self, id: &str, origin: &Origin, now_ms: i64) {
        let Some(class) = self.class_of(id).filter(|_| self.is_still(id, origin)) else {
            return;
        };
        // A standby credential is valid only for the recorded login that it names.
        if let Some(identity) = self.identity_of(class).cloned() {
            self.write(class, identity, State::Live, now_ms);
        }
        let ended = Origin {
            has_ended: true,
            ..origin.clone()
        };
        self.store_origin(id, ended);
    }

    fn is_still(&self, id: &str, origin: &Origin) -> bool {
        let recorded = self.origins.by_device.get(id);
        recorded.is_none_or(|recorded| recorded == origin)
    }

    fn store_origin(&mut self, id: &str, origin: Origin) {
        let by_device = &mut self.origins.by_device;
        by_device.insert(id.to_owned(), origin);
        by_device.retain(|id, _| self.devices.values().any(|device| device.identity.id == *id));
    }

    /// Returns the owner's devices that are the same as a device of this address.
    fn counterparts<'a>(&'a self, id: &'a str) -> Vec<&'a str> {
        let mut ids = vec![id];
        // A device that knows the password would gain nothing from the other ID, which several may share.
        if let Some(Origin { login, .. }) = self.origins.by_device.get(id)
            && login.proof != Proof::Password
        {
            ids.extend(login.device.as_deref());
        }
        ids
    }

    /// Returns when a device was removed, unless it has registered since.
    fn removed_ms(&self, id: &str) -> Option<i64> {
        let records = self.devices.values().filter(|device| device.identity.id == id);
        let latest_ms = records.map(|device| device.changed_ms).max();
        latest_ms.filter(|_| self.class_of(id).is_none())
    }

    /// Returns whether a user's device has not authenticated since a time. A login with its credential does
    /// not count, because a thief could make one.
    fn has_access_from_before(&self, id: &str, time_ms: i64) -> bool {
        let Some(class) = self.class_of(id) else {
            return false;
        };
        match self.credential_of(class) {
            Some(credential) => credential.purpose != Purpose::Bot && credential.issued_ms <= time_ms,
            None => self.login_ms(class).is_some_and(|login_ms| login_ms <= time_ms),
        }
    }
}

/// The devices that must be removed for an owner and its address to have one list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Removals {
    /// The IDs to remove from the owner.
    pub of_owner: BTreeSet<String>,
    /// The IDs to remove from the address.
    pub of_address: BTreeSet<String>,
    /// The removals in the address's list that `of_owner` accounts for.
    applied: BTreeMap<DeviceClass, i64>,
}

impl Removals {
    /// Returns what the removal of an ID takes from each list.
    #[must_use]
    pub fn of_device(id: &str, owner: &DeviceList, address: &DeviceList) -> Self {
        let mut removals = Self::default();
        for counterpart in address.counterparts(id) {
            if owner.class_of(counterpart).is_some() {
                removals.of_owner.insert(counterpart.to_owned());
            }
        }
        if address.class_of(id).is_some() {
            removals.of_address.insert(id.to_owned());
        }
        removals.add_derived(owner, address);
        removals
    }

    /// Returns what follows for the address from the owner's removals.
    #[must_use]
    pub fn derived(owner: &DeviceList, address: &DeviceList) -> Self {
        let mut removals = Self::default();
        removals.add_derived(owner, address);
        removals
    }

    /// Returns what follows from the removals that only one list has, such as those of the other host.
    #[must_use]
    pub fn outstanding(owner: &DeviceList, address: &DeviceList) -> Self {
        let mut removals = Self::default();
        for (class, device) in &address.devices {
            let id = &device.identity.id;
            // A device that has only lost its class in a merge has not been removed.
            if !address.was_removed(id) || address.origins.applied.get(class) == Some(&device.changed_ms) {
                continue;
            }
            removals.applied.insert(*class, device.changed_ms);
            for counterpart in address.counterparts(id) {
                if owner.has_access_from_before(counterpart, device.changed_ms) {
                    removals.of_owner.insert(counterpart.to_owned());
                }
            }
        }
        removals.add_derived(owner, address);
        removals
    }

    /// Adds the address's devices whose origin is a removed device of the owner.
    fn add_derived(&mut self, owner: &DeviceList, address: &DeviceList) {
        for (_, device) in address.live() {
            let id = &device.identity.id;
            let parent = match address.origins.by_device.get(id) {
                Some(origin) => origin.login.device.as_ref(),
                None => Some(id),
            };
            let Some(parent) = parent else {
                continue;
            };
            let removed_ms = owner.removed_ms(parent);
            if self.of_owner.contains(parent) || removed_ms.is_some_and(|ms| ms >= device.changed_ms) {
                self.of_address.insert(id.clone());
            }
        }
    }

    /// Returns whether neither list has to change.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Changes the address's list, and returns the classes that it has released.
    pub fn apply_to_address(&self, address: &mut DeviceList, now_ms: i64) -> Vec<DeviceClass> {
        let mut released = Vec::new();
        for id in &self.of_address {
            released.extend(address.remove(id, now_ms));
        }
        address.origins.applied.extend(&self.applied);
        for (class, device) in &address.devices {
            if released.contains(class) {
                address.origins.applied.insert(*class, device.changed_ms);
            }
            if device.is_removed() && address.origins.applied.get(class) == Some(&device.changed_ms) {
                let is_live = address.class_of(&device.identity.id).is_some();
                if !is_live {
                    address.origins.by_device.remove(&device.identity.id);
                }
            }
        }
        released
    }
}
