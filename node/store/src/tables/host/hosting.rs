//! For whom this cluster hosts an address. The types are stored with postcard, so variants are only appended.

use serde::{Deserialize, Serialize};
use tim_core::id::AccountId;
use tim_federation::ClusterId;

/// How this cluster hosts an address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hosting {
    pub owner: Owner,
    pub state: HostingState,
    /// The other host, if the address is a guest there. Read it with [`super::Host::standby`].
    pub standby: Option<Standby>,
}

impl Hosting {
    /// Returns the hosting for a local account, without a standby.
    #[must_use]
    pub fn owned(owner: AccountId, state: HostingState) -> Self {
        Self {
            owner: Owner::Account(owner),
            state,
            standby: None,
        }
    }
}

/// The party that decides who may log in as an address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Owner {
    Account(AccountId),
    Partner(Guest),
}

/// An address whose user has no account here.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guest {
    /// The partner whose quotas the address uses.
    pub sponsor: ClusterId,
    /// The host that issues the devices' credentials. It is the sponsor until the user replaces that.
    pub issuer: ClusterId,
    /// Verifies those credentials.
    pub credential_key: [u8; 32],
    /// When the user's other host was first notified that the partnership has ended, in Unix milliseconds.
    pub ending_since_ms: Option<i64>,
    /// Stored after the row's other fields. Old rows lack it.
    #[serde(skip)]
    pub confirmation: Confirmation,
}

/// What a standby knows of a guest's access at its home. The fields are fixed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confirmation {
    /// The version of the credential key, or 0 if the home sends none.
    pub key_version: i64,
    /// Whether the home, as of that version, lets the address's recovery key log a device in.
    pub allows_key_login: bool,
    /// When access stops unless the home confirms it again, in Unix milliseconds.
    pub deadline_ms: Option<i64>,
    /// This cluster's rewind epoch when it last compared the guest with its home, or found that to be down.
    pub epoch: u64,
    /// Whether the home keeps its users from erasing other people's messages.
    pub forbids_erasure: bool,
    /// The home's limit of the address's sessions, or 0 if it sends none.
    pub sessions_max: u8,
    /// Whether the record has dropped this cluster, which only keeps its copy until the new standby has one.
    pub is_retired: bool,
}

/// The host at which an address of a local account is a guest.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standby {
    pub cluster: ClusterId,
    /// Random. With the address's security stamp, it yields the [`Guest::credential_key`].
    pub secret: [u8; 32],
    /// Whether this cluster has requested it. Otherwise it had the address first.
    pub is_requested: bool,
    /// Its last response.
    pub state: StandbyState,
    /// Stored after the row's other fields. Old rows lack it.
    #[serde(skip)]
    pub epochs: Epochs,
}

/// The rewind epochs of a home and its standby at their last sync. The fields are fixed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Epochs {
    pub home: u64,
    pub standby: u64,
}

/// What a standby has reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StandbyState {
    /// It has not responded, or is copying the conversations.
    Copying,
    Active,
    /// It refuses the address, because it hosts too many.
    Full,
    /// It does not list the sponsor as a partner.
    Ending,
}

/// The stages of hosting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HostingState {
    /// The cluster is copying the address's keys and conversations.
    Copying,
    /// The cluster acts for the address.
    Active,
    /// The cluster is handing the address over, and accepts no new operations from it.
    Leaving,
    /// The cluster is erasing the address's conversations, and accepts no events for it.
    Erasing,
}

/// Omits the key.
impl std::fmt::Debug for Guest {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Guest({})", self.sponsor)
    }
}

/// Omits the secret.
impl std::fmt::Debug for Standby {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Standby({}, {:?})", self.cluster, self.state)
    }
}
