//! Rooms that a backend has declared under its own name, and default rooms, whose name is their ID.
//!
//! Such a room is a [mirror](Room::is_mirror), so it has no founder from whom its tenant could follow. Its
//! name and tenant are keys in the `extra` of its profile, which every version stores and replicates.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Room, RoomProfile};
use crate::feature::FeatureLevel;
use crate::id::AccountId;
use crate::tenant::Tenant;

const NAME_KEY: &str = "tim.name";
const DOMAIN_KEY: &str = "tim.domain";

/// The identity of a declared room. It never changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Declaration {
    /// The backend's name for the room.
    pub name: String,
    pub tenant: Tenant,
}

impl Declaration {
    /// Returns the `extra` of the room's profile.
    #[must_use]
    pub fn to_extra(&self) -> BTreeMap<String, Bytes> {
        let entry = |key: &str, text: &str| (key.to_owned(), Bytes::copy_from_slice(text.as_bytes()));
        BTreeMap::from([
            entry(NAME_KEY, &self.name),
            entry(DOMAIN_KEY, self.tenant.as_str()),
        ])
    }

    /// Returns what a profile claims. Only that of [`Room::declaration`] can be trusted.
    #[must_use]
    pub fn claimed_by(profile: &RoomProfile) -> Option<Self> {
        let extra = profile.extra.as_ref()?;
        let text = |key: &str| std::str::from_utf8(extra.get(key)?).ok();
        Some(Self {
            name: text(NAME_KEY)?.to_owned(),
            tenant: Tenant::new(text(DOMAIN_KEY)?),
        })
    }
}

impl Room {
    /// The feature level from which every home applies [`Self::is_open_declared`].
    pub const OPEN_DECLARED_LEVEL: FeatureLevel = FeatureLevel(8);

    /// Returns whether accounts join and leave the room by themselves although it has no founder. Only a
    /// default room is created so.
    #[must_use]
    pub fn is_open_declared(&self) -> bool {
        !self.private && self.declaration().is_some()
    }

    /// Returns the name and tenant of a declared room, even after its cancellation.
    #[must_use]
    pub fn declaration(&self) -> Option<Declaration> {
        Declaration::claimed_by(&self.profile).filter(|_| self.founder == AccountId::system())
    }
}
