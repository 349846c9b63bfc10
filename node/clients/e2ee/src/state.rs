//! What a device keeps between runs.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::crypto::{Olm, Secret};
use crate::encoding::{Bytes, Key, from_json, to_json};
use crate::member_list::Entry;
use crate::network::StandbyLogin;
use crate::private::conversation::Local;
use crate::vault::Vault;
use crate::{Encrypted, Error};

const FORMAT: u32 = 1;
const POSITIONS_MAX: usize = 256;
const PENDING_GRANTS_MAX: usize = 2_048;
/// The state is saved as a whole, so this bounds what the lists add to a save.
const MEMBER_LIST_BYTES_MAX: usize = 1 << 20;

/// A device's keys, its copy of the vault, and the messages of its private contacts. Anyone who reads the
/// bytes can read the account's encrypted history.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct State {
    format: u32,
    device_id: String,
    pub(crate) account: Option<String>,
    /// The pickle of the device's Olm account.
    pub(crate) olm: String,
    pub(crate) vault: Vault,
    /// A master whose first record was sent, but perhaps not stored.
    pub(crate) pending_master: Option<Key>,
    /// Whether member lists may still bear the signature of a removed device.
    pub(crate) must_sign_lists: bool,
    /// The highest live index and `mid` of the most recently used sessions, to detect replays after a
    /// restart.
    positions: Vec<Position>,
    #[serde(default)]
    pub(crate) pending_grants: Vec<PendingGrant>,
    #[serde(default)]
    pub(crate) ciphertexts: Vec<Ciphertext>,
    #[serde(default, skip_serializing_if = "Local::is_empty")]
    pub(crate) private: Local,
    #[serde(default)]
    pub(crate) published: Option<Published>,
    /// The signed list of each room that the account has founded, to restore it after a rewind.
    #[serde(default)]
    pub(crate) member_lists: BTreeMap<String, Bytes>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) standby: Option<StandbyLogin>,
    /// An address's profile and preferences, in a form that only hosts read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) settings: Option<String>,
}

/// The newest record that lists this device, and the key of its vault. They restore the account's keys after
/// a rewind.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Published {
    pub record: Bytes,
    pub vault_key: Key,
}

impl Published {
    pub(crate) fn new(signed: &[u8], vault_key: &Secret) -> Self {
        Self {
            record: Bytes(signed.to_vec()),
            vault_key: Key(**vault_key),
        }
    }
}

/// A message that the application may send again under the same ID.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Ciphertext {
    pub id: i64,
    /// The hash of its conversation and content.
    pub digest: Key,
    pub encrypted: Encrypted,
}

/// A session of this device that an admitted member has not received, because its keys were unavailable.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PendingGrant {
    pub room: String,
    pub session: Key,
    pub member: Entry,
    pub since_ms: u64,
    pub tried_ms: u64,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Position {
    pub session: Key,
    pub index: u32,
    pub mid: i64,
}

impl State {
    /// Returns the state of a new device that logs in with `device_id` as `tim.device`.
    #[must_use]
    pub fn new(device_id: &str) -> Self {
        Self {
            format: FORMAT,
            device_id: device_id.to_owned(),
            account: None,
            olm: Olm::new().pickle(),
            vault: Vault::default(),
            pending_master: None,
            must_sign_lists: false,
            positions: Vec::new(),
            pending_grants: Vec::new(),
            ciphertexts: Vec::new(),
            private: Local::default(),
            published: None,
            member_lists: BTreeMap::new(),
            standby: None,
            settings: None,
        }
    }

    /// Parses what [`Host::save`](crate::Host::save) has stored.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        from_json(bytes)
            .filter(|state: &Self| state.format == FORMAT)
            .ok_or(Error::DamagedState)
    }

    /// Returns the bytes that [`State::parse`] reads.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        to_json(self)
    }

    /// Returns the value for `tim.device` in the login.
    #[must_use]
    pub fn device_id(&self) -> &str {
        &self.device_id
    }

    /// Returns what [`Device::keep_standby_login`](crate::Device::keep_standby_login) has stored.
    #[must_use]
    pub const fn standby_login(&self) -> Option<&StandbyLogin> {
        self.standby.as_ref()
    }

    pub(crate) fn add_pending_grant(&mut self, grant: PendingGrant) {
        self.pending_grants.push(grant);
        self.pending_grants
            .drain(..self.pending_grants.len().saturating_sub(PENDING_GRANTS_MAX));
    }

    /// Replaces a room's saved list, and evicts others beyond the limit.
    pub(crate) fn keep_member_list(&mut self, room: &str, signed: &Bytes) {
        self.member_lists.remove(room);
        let mut bytes = signed.0.len();
        self.member_lists.retain(|_, other| {
            bytes += other.0.len();
            bytes <= MEMBER_LIST_BYTES_MAX
        });
        self.member_lists.insert(room.to_owned(), signed.clone());
    }

    pub(crate) fn position(&self, session: Key) -> Option<Position> {
        self.positions
            .iter()
            .find(|position| position.session == session)
            .copied()
    }

    /// Raises index and `mid` separately, because a message that timed out can be stored after its successor.
    pub(crate) fn advance(&mut self, mut position: Position) {
        if let Some(known) = self.position(position.session) {
            position.index = position.index.max(known.index);
            position.mid = position.mid.max(known.mid);
        }
        self.positions.retain(|known| known.session != position.session);
        self.positions.push(position);
        self.positions
            .drain(..self.positions.len().saturating_sub(POSITIONS_MAX));
    }
}

impl fmt::Debug for State {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("State").finish_non_exhaustive()
    }
}
