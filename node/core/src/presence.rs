//! Presence: which sessions an account has, and on which nodes.
//!
//! 4,096 shards, each held in memory by two owners. Both are primaries, each for the accounts whose hash names it
//! ([`crate::placement::writer`]): it is written and asked for them, the other follows and stands in. [`Owner`] is
//! a node's part as owner of shards, [`Registrar`] its part as the node of sessions. An owner can keep its sessions in an
//! external store instead; see [`StoreEvent`].

mod devices;
mod external;
mod owner;
mod registrar;
mod shard;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::{
    AccountId, DataCenterNumber, DeviceClass, Generation, NodeName, SessionId, ShardId, ViewHash,
};
use crate::view::View;

pub use devices::{DeviceLimit, DeviceLimits, TooManyDevices};
pub use external::{StoreEvent, StoreKind, StoreRequest, Written};
pub use owner::Owner;
pub use registrar::Registrar;
pub use shard::Shard;

/// One session of an account, as the registry knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionEntry {
    /// Which session.
    pub session: SessionId,
    /// The node that has its socket.
    pub node: NodeName,
    /// Class of the device.
    pub class: DeviceClass,
    /// Of two entries of one session the higher generation counts.
    pub generation: Generation,
    /// When it logged in: Unix milliseconds, always later than the account's sessions that its node knew of.
    pub logged_in_ms: u64,
    /// Set for a session in another data centre. `node` is then the gateway that imported it, and `session` an alias.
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
    /// Whose session.
    pub account: AccountId,
    /// The entry.
    pub entry: SessionEntry,
}

/// An account that has no session any more.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Departure {
    /// Which account.
    pub account: AccountId,
    /// Its last sessions, as the registry knew them. One that was given up, since its node was not heard of, may live on.
    pub sessions: Vec<SessionEntry>,
}

/// What an owner says about an account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lookup {
    /// These, and no others.
    Found(Vec<SessionEntry>),
    /// Certainly no session.
    Nobody,
    /// The one asked cannot be certain: it stands in, does not hold the shard, or is not complete. Ask again.
    Unknown {
        /// What it happens to know.
        seen: Vec<SessionEntry>,
    },
}

/// Writes that one owner passes on to the other owner of their shards.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replication {
    /// Sessions registered or registered again.
    pub upserts: Vec<Registration>,
    /// Sessions that ended.
    pub removals: Vec<Registration>,
    /// Sessions whose node said they live.
    pub renewals: Vec<SessionId>,
    /// Departures that an owner noticed before the shard was another's.
    pub departures: Vec<Departure>,
    /// Departures of which whoever is to know has been told.
    pub told: Vec<Departure>,
}

/// A shard as one owner has it, for the other one that has just become owner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The shard.
    pub shard: ShardId,
    /// Whether the sender was certain about the accounts whose primary the asker is now.
    pub complete: bool,
    /// Its entries, each with the milliseconds since it was renewed.
    pub entries: Vec<(Registration, u64)>,
    /// Departures that nobody has been told of yet, each with the milliseconds since it was noticed.
    pub departures: Vec<(Departure, u64)>,
}

/// What happens to a node as owner of shards.
#[derive(Debug, Clone)]
pub enum OwnerEvent {
    /// A node registers sessions.
    Register {
        /// Which node.
        from: NodeName,
        /// Its question's number.
        request: u64,
        /// What.
        registrations: Vec<Registration>,
    },
    /// A node's session ended.
    Unregister {
        /// What.
        registrations: Vec<Registration>,
    },
    /// A node says that these sessions live; all those of it whose primary this node is, by its view.
    Heartbeat {
        /// Which node.
        from: NodeName,
        /// Its question's number.
        request: u64,
        /// By which view.
        view: ViewHash,
        /// Whether this is the last part of its whole list for this view.
        whole: bool,
        /// The sessions.
        sessions: Vec<SessionId>,
    },
    /// The other owner's writes.
    Replicate {
        /// Which node.
        from: NodeName,
        /// The writes.
        changes: Replication,
    },
    /// The other owner has become one and asks for the shards.
    SnapshotAsked {
        /// Which node.
        from: NodeName,
        /// Which shards.
        shards: Vec<ShardId>,
    },
    /// The other owner's shards.
    SnapshotArrived {
        /// Which node.
        from: NodeName,
        /// The shards.
        snapshots: Vec<Snapshot>,
    },
    /// Whoever is to know that these accounts have gone ([`OwnerEffect::Gone`]) has been told.
    Told(Vec<AccountId>),
    /// The external store responded or changed.
    Store(StoreEvent),
    /// Another set of nodes serves.
    ViewChanged(Arc<View>),
    /// The node found itself late or declared dead: everything is forgotten but who has gone.
    GiveUp,
    /// A deadline was reached.
    Timer,
}

/// What the shell has to do for an owner. All of it may be lost: heartbeats repair, and [`Self::Gone`] is repeated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OwnerEffect {
    /// Answer a registration.
    Registered {
        /// To whom.
        to: NodeName,
        /// Which question.
        request: u64,
        /// Sessions for which this node is not the primary by its view; to be registered again elsewhere or later.
        refused: Vec<SessionId>,
    },
    /// Answer a heartbeat.
    HeartbeatAnswer {
        /// To whom.
        to: NodeName,
        /// Which question.
        request: u64,
        /// Sessions that are not here: register them anew.
        missing: Vec<SessionId>,
    },
    /// Pass writes on to the other owner.
    Replicate {
        /// To whom.
        to: NodeName,
        /// The writes.
        changes: Replication,
    },
    /// Ask the other owner for shards.
    AskSnapshot {
        /// Whom.
        to: NodeName,
        /// Which shards.
        shards: Vec<ShardId>,
    },
    /// Give the other owner shards.
    SendSnapshot {
        /// To whom.
        to: NodeName,
        /// The shards.
        snapshots: Vec<Snapshot>,
    },
    /// End sessions: newer ones of their accounts have taken their places.
    Yield {
        /// The node of the sessions.
        to: NodeName,
        /// The sessions.
        sessions: Vec<SessionId>,
    },
    /// These accounts have had no session for [`Config::absence_ms`]: tell whoever is to know, then say
    /// [`OwnerEvent::Told`]. Comes again until that is said.
    Gone(Vec<Departure>),
    /// Sessions of accounts that were told to be gone, and are there: tell that.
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

/// What happens to a node as the node of sessions.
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
    /// An owner took registrations, except the refused ones.
    Registered {
        /// Which question.
        request: u64,
        /// To be registered again.
        refused: Vec<SessionId>,
    },
    /// An owner answered a heartbeat.
    HeartbeatAnswered {
        /// Which question.
        request: u64,
        /// To be registered anew.
        missing: Vec<SessionId>,
    },
    /// An owner could not be reached with a question.
    Failed {
        /// Which question.
        request: u64,
    },
    /// Another set of nodes serves.
    ViewChanged(Arc<View>),
    /// A deadline was reached.
    Timer,
}

/// What the shell has to do for a registrar.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RegistrarEffect {
    /// Register sessions with their primary.
    Register {
        /// Which owner.
        to: NodeName,
        /// Answer with this.
        request: u64,
        /// What.
        registrations: Vec<Registration>,
    },
    /// A session ended; tell both owners, losing it is allowed.
    Unregister {
        /// Which owner.
        to: NodeName,
        /// What.
        registrations: Vec<Registration>,
    },
    /// These sessions live.
    Heartbeat {
        /// Which owner.
        to: NodeName,
        /// Answer with this.
        request: u64,
        /// By which view.
        view: ViewHash,
        /// Whether this is the last part of the whole list.
        whole: bool,
        /// The sessions.
        sessions: Vec<SessionId>,
    },
    /// The session is registered (again): it looks for undelivered messages now, not before.
    Registered(SessionId),
}

/// Times and limits of presence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Config {
    /// A node says this often that its sessions live, in milliseconds.
    pub heartbeat_ms: u64,
    /// An entry not renewed for so many heartbeats is gone.
    pub missed_heartbeats: u64,
    /// Most sessions in one message.
    pub max_batch: usize,
    /// Sessions registered anew after a change of view, per 100 ms.
    pub reregister_per_100ms: usize,
    /// How long an owner may take to answer, in milliseconds.
    pub answer_timeout_ms: u64,
    /// Wait before a refused or failed registration is tried again, in milliseconds.
    pub retry_ms: u64,
    /// Who comes back so soon has not been away, in milliseconds: nobody is told of a reconnect.
    pub absence_ms: u64,
    /// Wait before it is asked again to tell of a departure, in milliseconds.
    pub tell_again_ms: u64,
    /// How long a departure is remembered once it was told, in milliseconds: a node that was taken for dead may come back
    /// with its sessions, whose accounts are then said to be there.
    pub told_kept_ms: u64,
    /// Most sessions of an account; `None` is no limit.
    pub devices: Option<DeviceLimits>,
}

impl Config {
    /// How long an entry lives without being renewed, in milliseconds.
    #[must_use]
    pub fn expiry_ms(&self) -> u64 {
        self.heartbeat_ms * self.missed_heartbeats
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
        }
    }
}
