//! Named devices: gives each device of an account its own [`DeviceClass`], and with it its own delivery
//! cursors.
//!
//! Each class is a last-writer-wins register. Two data centres rarely choose the same class for different
//! devices, because the search starts at a hash of the device ID. If they do, one device loses it and
//! registers again at its next login.

pub mod credential;
pub mod origin;
pub mod sign_on;
#[cfg(test)]
mod tests;
pub mod withdrawn;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::feature::FeatureLevel;
use crate::id::DeviceClass;
use crate::placement;
use credential::Credentials;
use origin::Origins;
use sign_on::SignOns;

/// The maximum length of a device ID in bytes.
pub const ID_BYTES_MAX: usize = 64;
/// The maximum number of devices per account. Half of the classes stay free, so a removed device's class is
/// rarely reused soon.
pub const DEVICES_MAX: usize = 32;
const RESOURCE_BYTES_MAX: usize = 128;
const CLASSES: RangeInclusive<i8> = 64..=127;
/// How stale the stored login time may be, so that most logins write nothing.
const REFRESH_MS: i64 = 24 * 60 * 60 * 1_000;

/// Returns whether a class may stand for a named device.
#[must_use]
pub fn may_be_named(class: DeviceClass) -> bool {
    CLASSES.contains(&class.0)
}

/// What a device reports when it logs in.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Identity {
    /// Unique within the account.
    pub id: String,
    /// The class that other clients see.
    pub termtyp: DeviceClass,
    /// A description for the user.
    pub resource: Option<String>,
}

impl Identity {
    /// A device that names itself. Returns `None` if the ID is empty, too long or has control characters.
    #[must_use]
    pub fn explicit(id: &str, termtyp: DeviceClass, resource: Option<&str>) -> Option<Self> {
        let is_valid = (1..=ID_BYTES_MAX).contains(&id.len()) && !id.contains(char::is_control);
        is_valid.then(|| Self::new(id.to_owned(), termtyp, resource))
    }

    /// A device that is identified by its `termtyp` and `resource`.
    #[must_use]
    pub fn implicit(termtyp: DeviceClass, resource: Option<&str>) -> Self {
        let hash = placement::hash(resource.unwrap_or_default().as_bytes());
        Self::new(format!("{}-{hash:016x}", termtyp.0), termtyp, resource)
    }

    fn new(id: String, termtyp: DeviceClass, resource: Option<&str>) -> Self {
        let bounded = |text: &str| text[..text.floor_char_boundary(RESOURCE_BYTES_MAX)].to_owned();
        Self {
            id,
            termtyp,
            resource: resource.map(bounded),
        }
    }
}

/// Whether a device has its class. Postcard encodes the first two like the `bool` that 0.8.0 has here.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum State {
    Live,
    /// By its own logout, an eviction or the end of its sign-on. Its user may return to its data.
    Removed,
    /// By another device or an administrator. It may be lost, so it must erase its data.
    RemovedByOther,
}

/// The latest device of one class. The order of the fields is their precedence in a merge.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Device {
    /// When it last logged in or was removed, in Unix milliseconds. It rises with every change.
    pub changed_ms: i64,
    state: State,
    /// The identity that it reported at login.
    pub identity: Identity,
}

impl Device {
    fn is_removed(&self) -> bool {
        self.state != State::Live
    }
}

/// The inputs of a registration besides the device list.
#[derive(Debug, Clone, Copy)]
pub struct Constraints<'a> {
    /// Classes that have cursors. Those that were never assigned belong to clients with that `termtyp`.
    pub used: &'a BTreeSet<DeviceClass>,
    /// Classes that the configuration gives another meaning.
    pub reserved: &'a BTreeSet<DeviceClass>,
    /// Classes with a session. Their devices are evicted last.
    pub online: &'a BTreeSet<DeviceClass>,
}

/// The result of a registration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    /// The device's class.
    pub class: DeviceClass,
    /// Whether the class still has the cursors of an earlier device.
    pub is_reused: bool,
    /// The classes whose devices were removed to make room.
    pub evicted: Vec<DeviceClass>,
}

/// An account's named devices. It is stored with postcard, so its fields are fixed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceList {
    devices: BTreeMap<DeviceClass, Device>,
    /// Encoded separately, because 0.2.0 refuses a longer list.
    #[serde(skip)]
    pub credentials: Credentials,
    /// Encoded separately too.
    #[serde(skip)]
    pub sign_ons: SignOns,
    /// Only an address has them. They are encoded separately too, and never replicated.
    #[serde(skip)]
    pub origins: Origins,
}

impl DeviceList {
    /// The level from which [`Self::mark_removed_by_other`] may be used.
    pub const REMOVED_BY_OTHER_LEVEL: FeatureLevel = FeatureLevel(8);

    /// Returns the devices, most recent login first.
    #[must_use]
    pub fn devices(&self) -> Vec<(DeviceClass, &Device)> {
        let mut devices: Vec<_> = self.live().collect();
        devices.retain(|(class, device)| self.class_of(&device.identity.id) == Some(*class));
        devices.sort_by_key(|(_, device)| std::cmp::Reverse(device.changed_ms));
        devices
    }

    /// Returns a device's class. After a merge it may have two, of which the lower counts.
    #[must_use]
    pub fn class_of(&self, id: &str) -> Option<DeviceClass> {
        let found = self.live().find(|(_, device)| device.identity.id == id);
        found.map(|(class, _)| class)
    }

    /// Returns the device that a class was last assigned to, even if it has been removed.
    #[must_use]
    pub fn identity_of(&self, class: DeviceClass) -> Option<&Identity> {
        self.devices.get(&class).map(|device| &device.identity)
    }

    /// Returns the `termtyp` that a class stands for.
    #[must_use]
    pub fn termtyp_of(&self, class: DeviceClass) -> DeviceClass {
        self.identity_of(class).map_or(class, |identity| identity.termtyp)
    }

    /// Returns the classes whose last device has been removed.
    #[must_use]
    pub fn removed_classes(&self) -> Vec<DeviceClass> {
        let removed = self.devices.iter().filter(|(_, device)| device.is_removed());
        removed.map(|(class, _)| *class).collect()
    }

    /// Returns whether a device was removed and has not registered since.
    #[must_use]
    pub fn was_removed(&self, id: &str) -> bool {
        self.class_of(id).is_none() && self.devices.values().any(|device| device.identity.id == id)
    }

    /// Returns whether a device's latest removal was [marked](Self::mark_removed_by_other), and it has not
    /// registered since.
    #[must_use]
    pub fn was_removed_by_other(&self, id: &str) -> bool {
        self.was_removed_by_other_since(id, i64::MIN)
    }

    /// Like [`Self::was_removed_by_other`], but ignores a removal before a time in Unix milliseconds.
    #[must_use]
    pub fn was_removed_by_other_since(&self, id: &str, since_ms: i64) -> bool {
        let is_marked =
            |device: &Device| device.state == State::RemovedByOther && device.changed_ms >= since_ms;
        let latest = self
            .devices
            .values()
            .filter(|device| device.identity.id == id)
            .max();
        self.class_of(id).is_none() && latest.is_some_and(is_marked)
    }

    /// Returns the recorded login of a class's device in Unix milliseconds, unless it has been removed.
    #[must_use]
    pub fn login_ms(&self, class: DeviceClass) -> Option<i64> {
        let device = self.devices.get(&class).filter(|device| !device.is_removed());
        device.map(|device| device.changed_ms)
    }

    /// Returns whether a class has recorded a removal or another login since [`Self::login_ms`]. A later
    /// login may hide a removal.
    #[must_use]
    pub fn has_changed_since(&self, class: DeviceClass, login_ms: i64) -> bool {
        self.devices
            .get(&class)
            .is_some_and(|device| device.changed_ms > login_ms)
    }

    /// Returns the time of the latest login or removal, which never falls in a change or a merge.
    #[must_use]
    pub fn progress(&self) -> u64 {
        let latest_ms = self.devices.values().map(|device| device.changed_ms).max();
        u64::try_from(latest_ms.unwrap_or(0)).unwrap_or(0)
    }

    /// Returns the device's class if a login needs no [`Self::register`].
    #[must_use]
    pub fn up_to_date(&self, identity: &Identity, now_ms: i64) -> Option<DeviceClass> {
        let class = self.class_of(&identity.id)?;
        let device = self.devices.get(&class)?;
        let is_fresh = now_ms.saturating_sub(device.changed_ms) < REFRESH_MS;
        (is_fresh && device.identity == *identity).then_some(class)
    }

    /// Records a login, and assigns a class to a new device. Returns `None`, with nothing changed, if no
    /// class is available.
    pub fn register(
        &mut self,
        identity: &Identity,
        constraints: Constraints<'_>,
        now_ms: i64,
    ) -> Option<Assignment> {
        let mut evicted = Vec::new();
        let mut is_reused = false;
        let class = match self.class_of(&identity.id) {
            Some(class) => class,
            None => {
                let free = self.free_class(&identity.id, constraints);
                let kept = match free {
                    Some(_) => DEVICES_MAX - 1,
                    None => self.live().count().min(DEVICES_MAX).checked_sub(1)?,
                };
                evicted = self.evict(kept, constraints.online, now_ms);
                let class = free.or(evicted.first().copied())?;
                is_reused = self.devices.contains_key(&class);
                class
            }
        };
        self.write(class, identity.clone(), State::Live, now_ms);
        Some(Assignment {
            class,
            is_reused,
            evicted,
        })
    }

    /// Removes a device, and returns the classes that it had.
    pub fn remove(&mut self, id: &str, now_ms: i64) -> Vec<DeviceClass> {
        let found = self.live().filter(|(_, device)| device.identity.id == id);
        let classes: Vec<DeviceClass> = found.map(|(class, _)| class).collect();
        self.release(&classes, now_ms);
        classes
    }

    /// Records that another device or an administrator has requested the removal of a removed device. An
    /// address's list must not have this, because its other host may be older.
    pub fn mark_removed_by_other(&mut self, id: &str) {
        for device in self.devices.values_mut() {
            if device.is_removed() && device.identity.id == id {
                device.state = State::RemovedByOther;
            }
        }
    }

    /// Turns the marked removals into ordinary ones.
    pub(crate) fn unmark_removals(&mut self) {
        for device in self.devices.values_mut() {
            device.state = device.state.min(State::Removed);
        }
    }

    /// Combines the lists of two data centres. The order does not matter, except that the origins are this
    /// list's.
    #[must_use]
    pub fn merge(&self, other: &Self) -> Self {
        let mut merged = self.clone();
        for (class, theirs) in &other.devices {
            if merged.devices.get(class).is_none_or(|ours| ours < theirs) {
                merged.devices.insert(*class, theirs.clone());
            }
        }
        merged.credentials.merge(&other.credentials);
        merged.sign_ons.merge(&other.sign_ons);
        merged.prune_sign_ons();
        merged
    }

    /// Returns the classes whose devices in `before` no longer have them.
    #[must_use]
    pub fn released_since(&self, before: &Self) -> Vec<DeviceClass> {
        let is_kept = |class: &DeviceClass, was: &Device| {
            let device = self.devices.get(class);
            device.is_some_and(|device| !device.is_removed() && device.identity.id == was.identity.id)
        };
        let released = before.live().filter(|(class, was)| !is_kept(class, was));
        released.map(|(class, _)| class).collect()
    }

    /// Returns whether [`Self::register`] can have produced the list.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.credentials.is_valid()
            && self.devices.iter().all(|(class, Device { identity, .. })| {
                let resource = identity.resource.as_deref().unwrap_or_default();
                may_be_named(*class)
                    && identity.id.len() <= ID_BYTES_MAX
                    && resource.len() <= RESOURCE_BYTES_MAX
            })
    }

    fn live(&self) -> impl Iterator<Item = (DeviceClass, &Device)> {
        let live = self.devices.iter().filter(|(_, device)| !device.is_removed());
        live.map(|(class, device)| (*class, device))
    }

    fn free_class(&self, id: &str, constraints: Constraints<'_>) -> Option<DeviceClass> {
        let count = CLASSES.count();
        let start = (placement::hash(id.as_bytes()) % count as u64) as usize;
        let mut probed = CLASSES.cycle().skip(start).take(count).map(DeviceClass);
        probed.find(|class| {
            let is_free = match self.devices.get(class) {
                Some(device) => device.is_removed(),
                None => !constraints.used.contains(class),
            };
            is_free && !constraints.reserved.contains(class) && !constraints.online.contains(class)
        })
    }

    /// Removes the least recently used devices until `kept` remain. Those with a credential go last, because
    /// a bot need not log in.
    fn evict(&mut self, kept: usize, online: &BTreeSet<DeviceClass>, now_ms: i64) -> Vec<DeviceClass> {
        let mut live: Vec<_> = self.live().collect();
        live.sort_by_key(|(class, device)| {
            (
                online.contains(class),
                self.credential_of(*class).is_some(),
                device.changed_ms,
            )
        });
        live.truncate(live.len().saturating_sub(kept));
        let evicted: Vec<DeviceClass> = live.into_iter().map(|(class, _)| class).collect();
        self.release(&evicted, now_ms);
        evicted
    }

    fn release(&mut self, classes: &[DeviceClass], now_ms: i64) {
        for class in classes {
            if let Some(identity) = self.identity_of(*class).cloned() {
                let changed_ms = self.write(*class, identity, State::Removed, now_ms);
                self.credentials.revoke(*class, changed_ms);
            }
        }
        self.prune_sign_ons();
    }

    /// Writes a class's register and returns the new `changed_ms`.
    fn write(&mut self, class: DeviceClass, identity: Identity, state: State, now_ms: i64) -> i64 {
        let earliest = self
            .devices
            .get(&class)
            .map(|old| old.changed_ms.saturating_add(1));
        let changed_ms = now_ms.max(earliest.unwrap_or_default());
        let device = Device {
            changed_ms,
            state,
            identity,
        };
        self.devices.insert(class, device);
        changed_ms
    }
}
