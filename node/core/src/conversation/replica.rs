//! A conversation that several data centres hold: events, registers and cursor positions.
//!
//! Each data centre numbers entries by its own dense [`Seq`]. Between data centres an entry travels as an
//! *event*: a [`Submission`](super::Submission) with an [`EventHeader`]. The header names the events that it
//! depends on and the *registers* that it writes. A register holds the write with the highest [`EventRef`],
//! so data centres that hold the same events have the same friendships and members, in whatever order the
//! events arrived.
//!
//! # For the store
//!
//! With replication active, a transaction does the following in addition to the steps
//! in [`crate::conversation`]:
//!
//! 1. Load the conversation's [`Replica`] into the state, and the events that have one of the
//!    [`Submission::event_lookups`](super::Submission::event_lookups) as [`KnownEvent`]s.
//! 2. Load the targets: by [`Mid::as_seq`](crate::id::Mid::as_seq), or else at [`KnownEvent::content`].
//! 3. Write each entry from its verdict, not from its submission, and then the replica and the
//!    [`EventRecord`]s.

mod baseline;
mod clock;
mod cursor;
mod event;
mod floor;
mod profile;
mod ranks;
mod registers;
mod repeat;
mod scrub;
#[cfg(test)]
mod tests;
mod version_vector;
mod writes;

use serde::{Deserialize, Serialize};

use super::ConversationState;
use crate::id::{AccountId, DataCenterNumber, Seq};

pub use baseline::Baseline;
pub use cursor::{CursorPosition, CursorWalk};
pub use event::{EventHeader, EventRecord, EventRef, MAX_DEPENDENCIES, MalformedEvent, Replicated};
pub use floor::Floor;
pub(super) use registers::Shared;
pub use registers::{
    Creation, FieldRegisters, Leaders, MemberRegisters, Part, Register, Registers, SettingRegisters, Write,
};
pub use version_vector::VersionVector;
pub(super) use writes::RoomRequest;

/// The replication state of one conversation. It is stored with postcard, so fields are only added at the
/// end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// The entries up to here are older than replication. They have the same `seq` in every data centre.
    pub base: Seq,
    /// The events that no other event depends on, in ascending order.
    pub heads: Vec<EventRef>,
    /// The events that retention has deleted. They count as present.
    pub floor: Floor,
    /// The registers, except those of room members, which are in their rows.
    pub registers: Registers,
    /// The two accounts of a direct conversation, once an event has changed their friendship. A baseline
    /// names them.
    pub parties: Option<(AccountId, AccountId)>,
    /// Whether the conversation is between addresses, and so has only signed events. Older rows lack it, so
    /// the store appends it.
    #[serde(skip)]
    pub is_signed: bool,
    /// Older rows lack it, so the store appends it.
    #[serde(skip)]
    pub unsolicited: Unsolicited,
    /// The events that have arrived. Older rows lack it, so the store appends it.
    #[serde(skip)]
    pub arrived: VersionVector,
}

/// The events that other clusters have added to a direct conversation of non-friends since its local user
/// last acted in it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unsolicited {
    /// The number of events.
    pub events: u32,
    /// Their size.
    pub bytes: usize,
}

impl Replica {
    /// Returns the replica of a conversation that is about to get its first event.
    #[must_use]
    pub fn begin(state: &ConversationState) -> Self {
        Self {
            base: state.head,
            heads: Vec::new(),
            floor: Floor::default(),
            registers: Registers::of(state),
            parties: None,
            is_signed: false,
            unsolicited: Unsolicited::default(),
            arrived: VersionVector::default(),
        }
    }

    /// Returns the dependencies of a new local event.
    pub(super) fn dependencies(&self) -> Vec<EventRef> {
        let surplus = self.heads.len().saturating_sub(MAX_DEPENDENCIES);
        self.heads[surplus..].to_vec()
    }

    /// Adds `event` as a head, replacing its dependencies.
    pub(super) fn advance(&mut self, event: EventRef, deps: &[EventRef]) {
        self.heads.retain(|head| !deps.contains(head));
        let place = self.heads.partition_point(|head| *head < event);
        self.heads.insert(place, event);
        self.arrived.add(event.mid);
    }
}

/// A stored event, as found under the conversation's lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KnownEvent {
    pub event: EventRef,
    /// See [`EventRecord::content`].
    pub content: Seq,
}

/// The additional inputs of a decision in a cluster that replicates.
#[derive(Debug, Clone, Copy)]
pub struct Replication<'a> {
    /// This data centre.
    pub data_center: DataCenterNumber,
    /// The [time for new events](crate::border::clock), in Unix nanoseconds.
    pub now_ns: i64,
    /// The stored events with the `mid`s that the submissions look up.
    pub events: &'a [KnownEvent],
}
