//! Presence: the sessions of each account, and their nodes.
//!
//! The registry has 4,096 shards, each held in memory by two owners. Each owner is the *primary* for half of
//! the shard's accounts ([`crate::placement::writer`]) and receives their writes and lookups. For the other
//! half it is the *follower*, which replicates the primary and takes over from it. [`Owner`] holds a node's
//! shards, and [`Registrar`] registers the node's own sessions. An owner can keep its sessions in an external
//! store instead; see [`StoreEvent`].

mod devices;
mod digest;
mod external;
mod owner;
mod registrar;
mod shard;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::backoff::Backoff;
use crate::id::{
    AccountId, DataCenterNumber, DeviceClass, Generation, NodeName, SessionId, ShardId, ViewHash,
};
use crate::mutation::Mutations;
use crate::view::View;

pub use devices::{DeviceLimit, DeviceLimits, TooManyDevices};
pub use digest::{Buckets, Comparison, Digest};
pub use external::{StoreEvent, StoreKind, StoreRequest, Written};
pub use owner::Owner;
pub use registrar::Registrar;
pub use shard::Shard;

/// The registry's record of one session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionEntry {
    pub session: SessionId,
    /// The node that holds its connection.
    pub node: NodeName,
    /// Class of the device.
    pub class: DeviceClass,
    /// Of two entries for one session, the higher generation wins.
    pub generation: Generation,
    /// The login time in Unix milliseconds. It is always later than those of the account's sessions that its
    /// node knew of.
    pub logged_in_ms: u64,
    /// Replaces [`DeviceLimits::per_account`] unless it is 0. A guest has the limit of its home.
    pub sessions_max: u8,
    /// Set for a session in another data centre. `node` is then the gateway that imported it, and `session`
    /// an alias.
    pub foreign: Option<Box<ForeignSession>>,
}

impl SessionEntry {
    /// Whether the session is in this data centre.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.foreign.is_none()
    }

    /// The session's ID on the node that holds its connection.
    #[must_use]
    pub fn origin_id(&self) -> SessionId {
        self.foreign
            .as_ref()
            .map_or(self.session, |foreign| foreign.session)
    }
}

/// The location of a session in another data centre.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignSession {
    /// The data centre.
    pub data_center: DataCenterNumber,
    /// The node that holds the connection.
    pub node: NodeName,
    /// The session's ID on that node.
    pub session: SessionId,
}

/// A session to be registered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    pub account: AccountId,
    pub entry: SessionEntry,
}

/// An account that has lost its last session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Departure {
    pub account: AccountId,
    /// Its last sessions in the registry. One that expired because its node was silent may still be open.
    pub sessions: Vec<SessionEntry>,
}

/// The result of looking up an account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lookup {
    /// The complete list of its sessions.
    Found(Vec<SessionEntry>),
    /// The account is certainly offline.
    Nobody,
    /// The node is not the account's primary, or its shard is incomplete. Retry.
    Unknown {
        /// The sessions that the node knows of.
        seen: Vec<SessionEntry>,
    },
}

/// Writes that one owner replicates to the other owner of their shards.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replication {
    /// Sessions registered or registered again.
    pub upserts: Vec<Registration>,
    /// Sessions that ended.
    pub removals: Vec<Registration>,
    /// Sessions that a heartbeat renewed.
    pub renewals: Vec<SessionId>,
    /// Departures that are handed to the account's current owner.
    pub departures: Vec<Departure>,
    /// Departures that have been announced.
    pub told: Vec<Departure>,
}

impl Replication {
    /// Adds later writes, so that both can be sent in one message.
    pub fn append(&mut self, later: Self) {
        // The receiver applies removals last, which would undo these.
        if !self.removals.is_empty() {
            let registered = BTreeSet::from_iter(later.upserts.iter().map(|upsert| upsert.entry.session));
            self.removals
                .retain(|removal| !registered.contains(&removal.entry.session));
        }
        self.upserts.extend(later.upserts);
        self.removals.extend(later.removals);
        self.renewals.extend(later.renewals);
        self.departures.extend(later.departures);
        self.told.extend(later.told);
    }

    /// Returns the number of sessions and accounts in it.
    #[must_use]
    pub fn size(&self) -> usize {
        self.upserts.len()
            + self.removals.len()
            + self.renewals.len()
            + self.departures.len()
            + self.told.len()
    }
}

/// One owner's copy of a shard, for a node that has just become its other owner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    pub shard: ShardId,
    /// Whether the sender's copy was complete for the accounts whose primary the requester has become.
    pub complete: bool,
    /// Its entries, each with the milliseconds since it was renewed.
    pub entries: Vec<(Registration, u64)>,
    /// Unannounced departures, each with the milliseconds since it was noticed.
    pub departures: Vec<(Departure, u64)>,
}

/// An input of [`Owner`].
#[derive(Debug, Clone)]
pub enum OwnerEvent {
    /// A node registers sessions.
    Register {
        from: NodeName,
        request: u64,
        registrations: Vec<Registration>,
    },
    /// Sessions have ended.
    Unregister { registrations: Vec<Registration> },
    /// A node sends the digest of its sessions that, in its view, this node owns.
    Compare {
        from: NodeName,
        /// The sender's view.
        view: ViewHash,
        digest: Box<Digest>,
    },
    /// A node renews sessions. Its whole list has those whose primary, in its view, is this node.
    Heartbeat {
        from: NodeName,
        request: u64,
        /// The sender's view.
        view: ViewHash,
        /// Whether this is the last part of the sender's list for this view.
        whole: bool,
        sessions: Vec<SessionId>,
    },
    /// The other owner's writes.
    Replicate { from: NodeName, changes: Replication },
    /// A new owner requests a snapshot of shards.
    SnapshotAsked { from: NodeName, shards: Vec<ShardId> },
    /// The other owner's snapshot of shards.
    SnapshotArrived {
        from: NodeName,
        snapshots: Vec<Snapshot>,
    },
    /// The departures of these accounts ([`OwnerEffect::Gone`]) have been announced.
    Told(Vec<AccountId>),
    /// The external store responded or changed.
    Store(StoreEvent),
    /// The set of serving nodes changed.
    ViewChanged(Arc<View>),
    /// The node stalled or was marked as failed: it drops everything except departures.
    GiveUp,
    /// A deadline was reached.
    Timer,
}

/// An action that the shell performs for [`Owner`]. Any of them may be lost: heartbeats repair the registry,
/// and [`Self::Gone`] is repeated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OwnerEffect {
    /// Respond to a registration.
    Registered {
        to: NodeName,
        request: u64,
        /// Sessions that this node's view does not let it accept. They must be registered again, elsewhere or
        /// later.
        refused: Vec<SessionId>,
    },
    /// Respond to a digest.
    Compared { to: NodeName, comparison: Comparison },
    /// Respond to a heartbeat.
    HeartbeatAnswer {
        to: NodeName,
        request: u64,
        /// Sessions that are not in the registry and must be registered again.
        missing: Vec<SessionId>,
    },
    /// Replicate writes to the other owner.
    Replicate { to: NodeName, changes: Replication },
    /// Request a snapshot of shards from the other owner.
    AskSnapshot { to: NodeName, shards: Vec<ShardId> },
    /// Send a snapshot of shards to the other owner.
    SendSnapshot { to: NodeName, snapshots: Vec<Snapshot> },
    /// Evict sessions that newer ones have pushed over their account's device limits.
    Yield {
        /// The node of the sessions.
        to: NodeName,
        sessions: Vec<SessionId>,
    },
    /// Announce that these accounts have had no session for [`Config::absence_ms`], and then respond with
    /// [`OwnerEvent::Told`]. The effect repeats until that response.
    Gone(Vec<Departure>),
    /// Announce that accounts which were announced as offline have these sessions after all.
    Back(Vec<Registration>),
    /// Respond to a lookup that the external store has served.
    LookupAnswer {
        /// The requesting node.
        to: NodeName,
        /// The request's number.
        request: u64,
        /// One result per account.
        lookups: Vec<Lookup>,
    },
    /// Pass a request to the external store.
    Store(StoreRequest),
}

/// An input of [`Registrar`].
#[derive(Debug, Clone)]
pub enum RegistrarEvent {
    /// A session logged in.
    SessionOpened(Registration),
    /// A session ended.
    SessionClosed(SessionId),
    /// Sessions of other data centres changed. They are registered and unregistered in batches.
    Imported {
        /// New sessions.
        opened: Vec<Registration>,
        /// Ended sessions, which are removed first.
        closed: Vec<SessionId>,
    },
    /// An owner accepted the registrations, except the refused ones.
    Registered {
        from: NodeName,
        request: u64,
        /// Sessions to register again.
        refused: Vec<SessionId>,
    },
    /// An owner responded to a digest.
    Compared { from: NodeName, comparison: Comparison },
    /// An owner responded to a heartbeat.
    HeartbeatAnswered {
        from: NodeName,
        /// Sessions to register again.
        missing: Vec<SessionId>,
    },
    /// A registration got no response, and never will.
    Failed { to: NodeName, request: u64 },
    /// The set of serving nodes changed.
    ViewChanged(Arc<View>),
    /// A deadline was reached.
    Timer,
}

/// An action that the shell performs for [`Registrar`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RegistrarEffect {
    /// Register sessions with their primary.
    Register {
        to: NodeName,
        /// The ID to use in the response.
        request: u64,
        registrations: Vec<Registration>,
    },
    /// Report ended sessions. Both owners get this, and it may be lost.
    Unregister {
        to: NodeName,
        registrations: Vec<Registration>,
    },
    /// Renew sessions by their digest.
    Compare {
        to: NodeName,
        /// This node's view.
        view: ViewHash,
        digest: Box<Digest>,
    },
    /// Renew the listed sessions.
    Heartbeat {
        to: NodeName,
        /// The ID to use in the response.
        request: u64,
        /// This node's view.
        view: ViewHash,
        /// Whether this is the last part of the whole list.
        whole: bool,
        sessions: Vec<SessionId>,
    },
    /// The session is registered, possibly again. Only from here on may it search for undelivered messages.
    Registered(SessionId),
}

/// Intervals and limits of presence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Config {
    /// The interval at which a node renews its sessions, in milliseconds.
    pub heartbeat_ms: u64,
    /// An entry expires after this many missed heartbeats.
    pub missed_heartbeats: u64,
    /// The maximum number of sessions in one message.
    pub max_batch: usize,
    /// The most sessions that are registered again per 100 ms.
    pub reregister_per_100ms: usize,
    /// The first delay before an owner that has not responded is probed, in milliseconds.
    pub answer_timeout_ms: u64,
    /// The first delay before retrying a refused or failed registration, in milliseconds.
    pub retry_ms: u64,
    /// The grace period before a departure is announced, in milliseconds. A faster reconnect causes no
    /// presence event.
    pub absence_ms: u64,
    /// The delay before an unconfirmed announcement of a departure is repeated, in milliseconds.
    pub tell_again_ms: u64,
    /// How long an announced departure is kept, in milliseconds. A node that was marked as failed may return
    /// with its sessions, whose accounts are then announced as online.
    pub told_kept_ms: u64,
    /// The limits on an account's sessions; `None` for no limit.
    pub devices: Option<DeviceLimits>,
    /// Planted bugs.
    pub mutations: Mutations,
}

impl Config {
    /// Returns how long an entry lives without being renewed, in milliseconds.
    #[must_use]
    pub fn expiry_ms(&self) -> u64 {
        self.heartbeat_ms * self.missed_heartbeats
    }

    fn backoff(&self) -> Backoff {
        Backoff::from_millis(self.retry_ms, self.heartbeat_ms)
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            heartbeat_ms: 5_000,
            missed_heartbeats: 3,
            max_batch: 1_000,
            reregister_per_100ms: 1_000,
            answer_timeout_ms: 1_000,
            retry_ms: 200,
            absence_ms: 5_000,
            tell_again_ms: 10_000,
            told_kept_ms: 600_000,
            devices: None,
            mutations: Mutations::default(),
        }
    }
}
