//! What a backend's declaration sets in its room, and the order of concurrent declarations.
//!
//! A list of members is too long for one transaction. So a declaration first stores its other fields and a
//! *claim*, the hash of its list, and then changes the members one by one. The home refuses each such change
//! unless the room still has its claim. The last declaration thus stops all different ones before it reads
//! the members, and equal ones help each other. The moderators follow the members, under their own claim.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::{Audience, MAX_PROFILE_BYTES, Room, RoomBody, RoomChange, RoomConfiguration, RoomProfile};
use crate::conversation::Refusal;
use crate::feature::FeatureLevel;
use crate::id::{AccountId, ContentHash};

const REVISION_KEY: &str = "tim.revision";
const SLOW_MODE_KEY: &str = "tim.slowModeSeconds";
const ARCHIVED_KEY: &str = "tim.archived";
const AUDIENCE_KEY: &str = "tim.audience";
const MEMBERS_KEY: &str = "tim.members";
const MODERATORS_KEY: &str = "tim.moderators";

/// The longest pause that slow mode can demand. A home forgets a room that is idle for longer.
pub const MAX_SLOW_MODE_SECONDS: u32 = 300;

/// The attributes that only a declared room has. They are kept in the `extra` of its profile, beside its
/// name, so they are stored and replicated with it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DeclaredState {
    /// The highest revision that was declared.
    pub revision: Option<u64>,
    /// The pause between two messages of a plain member; 0 for none.
    pub slow_mode_seconds: u32,
    /// Whether the backend has archived the room.
    pub archived: bool,
    /// [`Room::audience`] returns the one that is in effect.
    pub audience: Audience,
    /// The claim of the last declaration that listed members.
    pub members_claim: Option<ContentHash>,
    /// The claim of the last declaration that listed moderators.
    pub moderators_claim: Option<ContentHash>,
}

impl DeclaredState {
    fn of(profile: &RoomProfile) -> Self {
        fn read<T: for<'a> Deserialize<'a>>(profile: &RoomProfile, key: &str) -> Option<T> {
            postcard::from_bytes(profile.extra.as_ref()?.get(key)?).ok()
        }
        Self {
            revision: read(profile, REVISION_KEY),
            slow_mode_seconds: read(profile, SLOW_MODE_KEY).unwrap_or(0),
            archived: read(profile, ARCHIVED_KEY).unwrap_or(false),
            audience: read(profile, AUDIENCE_KEY).unwrap_or_default(),
            members_claim: read(profile, MEMBERS_KEY),
            moderators_claim: read(profile, MODERATORS_KEY),
        }
    }

    /// Replaces the attributes in a profile's `extra`. A default value takes no key.
    pub fn write_to(self, extra: &mut BTreeMap<String, Bytes>) {
        fn write<T: Serialize>(extra: &mut BTreeMap<String, Bytes>, key: &str, value: Option<T>) {
            extra.remove(key);
            // Flags, integers and hashes always serialise.
            if let Some(encoded) = value.and_then(|value| postcard::to_stdvec(&value).ok()) {
                extra.insert(key.to_owned(), encoded.into());
            }
        }
        let seconds = Some(self.slow_mode_seconds).filter(|seconds| *seconds > 0);
        let audience = Some(self.audience).filter(|audience| *audience != Audience::None);
        write(extra, REVISION_KEY, self.revision);
        write(extra, SLOW_MODE_KEY, seconds);
        write(extra, ARCHIVED_KEY, self.archived.then_some(true));
        write(extra, AUDIENCE_KEY, audience);
        write(extra, MEMBERS_KEY, self.members_claim);
        write(extra, MODERATORS_KEY, self.moderators_claim);
    }
}

impl Room {
    /// Returns the attributes of a declared room, and the defaults for any other room.
    #[must_use]
    pub fn declared_state(&self) -> DeclaredState {
        if self.is_run_by_backend() {
            DeclaredState::of(&self.profile)
        } else {
            DeclaredState::default()
        }
    }

    /// Returns whether the room is declared and private, so that its users change neither its members nor its
    /// settings.
    #[must_use]
    pub fn is_run_by_backend(&self) -> bool {
        self.private && self.is_mirror() && self.declaration().is_some()
    }

    /// Returns the room without its claims, which are no part of what was declared.
    #[must_use]
    pub fn without_claims(&self) -> Self {
        self.with_state(DeclaredState {
            members_claim: None,
            moderators_claim: None,
            ..self.declared_state()
        })
    }

    /// Returns whether two states of a room differ only in the revision and the claims.
    #[must_use]
    pub fn looks_like(&self, other: &Self) -> bool {
        let own = self.declared_state();
        let aligned = DeclaredState {
            revision: own.revision,
            members_claim: own.members_claim,
            moderators_claim: own.moderators_claim,
            ..other.declared_state()
        };
        *self == other.with_state(aligned)
    }

    pub(crate) fn with_state(&self, state: DeclaredState) -> Self {
        let mut room = self.clone();
        if let Some(extra) = room.profile.extra.as_mut().filter(|_| self.is_run_by_backend()) {
            state.write_to(extra);
        }
        room
    }
}

/// The first step of a declaration: a body of [`RoomOperation::Modify`](super::RoomOperation::Modify) that
/// only the system sends. `None` keeps a value.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redeclaration {
    /// The room refuses it if it has a higher one.
    pub revision: Option<u64>,
    /// The details. Their `extra` is ignored.
    pub profile: RoomProfile,
    /// The keys of `extend` to set, or with `None` to remove.
    pub extend_changes: BTreeMap<String, Option<String>>,
    /// The settings that other rooms have too.
    pub settings: RoomConfiguration,
    /// See [`DeclaredState::slow_mode_seconds`].
    pub slow_mode_seconds: Option<u32>,
    /// See [`DeclaredState::archived`].
    pub archived: Option<bool>,
    /// See [`DeclaredState::audience`].
    pub audience: Option<Audience>,
    /// See [`DeclaredState::members_claim`].
    pub members_claim: Option<ContentHash>,
    /// See [`DeclaredState::moderators_claim`].
    pub moderators_claim: Option<ContentHash>,
    /// It causes no webhook event, so the home refuses it unless the result [looks like](Room::looks_like)
    /// the room.
    pub is_quiet: bool,
}

impl RoomBody for Redeclaration {
    /// Begins with an empty [`RoomChange`], as which every body of its operation can be read.
    fn to_body(&self) -> Bytes {
        postcard::to_stdvec(&(RoomChange::default(), self)).map_or_else(|_| Bytes::new(), Bytes::from)
    }

    fn from_body(body: &Bytes) -> Option<Self> {
        let (_, own): (RoomChange, Self) = postcard::from_bytes(body).ok()?;
        Some(own)
    }
}

impl Redeclaration {
    /// The feature level from which every home reads it, checks claims and enforces slow mode.
    pub const LEVEL: FeatureLevel = FeatureLevel(8);

    /// Returns the claim of a sorted list without duplicates.
    #[must_use]
    pub fn claim(accounts: &[AccountId]) -> ContentHash {
        // IDs always serialise.
        let encoded = postcard::to_stdvec(accounts).unwrap_or_default();
        ContentHash(xxh3_128(&encoded).to_be_bytes())
    }

    /// Returns a declared room's profile after this step.
    #[must_use]
    pub fn changed_profile(&self, before: &RoomProfile) -> RoomProfile {
        let mut profile = before.changed_by(&self.profile);
        for (key, value) in &self.extend_changes {
            if let Some(value) = value {
                let extend = profile.extend.get_or_insert_default();
                extend.insert(key.clone(), value.clone());
            } else if let Some(extend) = &mut profile.extend {
                extend.remove(key);
            }
        }
        let old = DeclaredState::of(before);
        let state = DeclaredState {
            revision: self.revision.or(old.revision),
            slow_mode_seconds: self.slow_mode_seconds.unwrap_or(old.slow_mode_seconds),
            archived: self.archived.unwrap_or(old.archived),
            audience: self.audience.unwrap_or(old.audience),
            members_claim: self.members_claim.or(old.members_claim),
            moderators_claim: self.moderators_claim.or(old.moderators_claim),
        };
        let mut extra = before.extra.clone().unwrap_or_default();
        state.write_to(&mut extra);
        profile.extra = Some(extra);
        profile
    }

    /// Returns the room after this step.
    ///
    /// # Errors
    /// [`Refusal::Superseded`] if the room has a higher revision, or [`Refusal::Malformed`] if its profile
    /// would be too large.
    pub fn apply(&self, room: &Room) -> Result<Room, Refusal> {
        if self.revision.is_some() && self.revision < room.declared_state().revision {
            return Err(Refusal::Superseded);
        }
        let profile = self.changed_profile(&room.profile);
        if profile.to_body().len() > MAX_PROFILE_BYTES {
            return Err(Refusal::Malformed);
        }
        Ok(Room {
            profile,
            settings: room.settings.changed_by(self.settings, true)?,
            ..room.clone()
        })
    }

    /// Returns a profile that has a value in each field that this step writes.
    pub(in crate::conversation) fn written_fields(&self) -> RoomProfile {
        let mut fields = self.profile.clone();
        if !self.extend_changes.is_empty() {
            fields.extend = Some(BTreeMap::new());
        }
        fields.extra = Some(BTreeMap::new());
        fields
    }
}
