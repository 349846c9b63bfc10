//! Delivers committed entries: looks up the recipients' sessions, and then pushes the entries to their nodes.
//!
//! The home commits and then looks up; a session registers and then searches for undelivered messages. Both
//! use the same copy of the presence shard, so at least one of them sees the other. An offline result is
//! never cached. An unknown result is retried for a while, and then left to the [repair](crate::dispatch).
//!
//! Under load, a direct message first goes to the sessions that a recent lookup found. Its own lookup follows
//! in a later batch, and serves any other session.
//!
//! Most rooms need no lookup: every node gets one copy, and finds the sessions itself.

mod locations;
mod machine;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use imbl::OrdSet;

use crate::conversation::{Entry, MemberCursor};
use crate::cursor_sets::CursorSets;
use crate::id::{AccountId, ConversationId, NodeName, Seq, SessionId, ViewHash};
use crate::mutation::Mutations;
use crate::presence::Lookup;
use crate::view::View;

pub use locations::LocationConfig;
pub use machine::Delivery;

/// Entries of one conversation that have just become durable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    pub conversation: ConversationId,
    /// The room's members, shared with the home because there may be very many. Empty in other conversations.
    pub members: OrdSet<AccountId>,
    /// Set if the entries are for all members of a room.
    pub removals: Option<Arc<Removals>>,
    /// Further recipients: both sides of a direct conversation, or the audience of a room notice.
    pub others: Vec<AccountId>,
    /// The entries in order, each with the session that submitted it. That session gets the entry in its
    /// acknowledgement.
    pub entries: Vec<(Arc<Entry>, SessionId)>,
    /// The `seq`s of the messages that these entries erased. Pending deliveries of those messages become
    /// tombstones.
    pub erased: Vec<Seq>,
    /// The delivery cursors as of the commit. Empty if they are unknown, and in rooms.
    pub cursors: Vec<MemberCursor>,
}

/// Shows who may receive a room's entries without naming its members: an account that was a member after the
/// entry `since` or a later one, unless it is among `accounts`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Removals {
    pub since: Seq,
    /// The accounts that have left after `since`, up to the last of the entries.
    pub accounts: Vec<AccountId>,
}

/// The sessions of one node that a [`Push`] is for. `except` has submitted all of its entries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Addressee {
    Session(SessionId),
    /// The sessions of these accounts.
    Accounts {
        accounts: Arc<[AccountId]>,
        except: Option<SessionId>,
    },
    /// The sessions of the room's members.
    Room {
        removals: Arc<Removals>,
        except: Option<SessionId>,
    },
}

/// Whether a copy for every node costs less than looking up a room's members, each with a request, a response
/// and a push.
#[must_use]
pub fn goes_to_nodes(nodes: usize, members: usize) -> bool {
    nodes <= 2 * members
}

/// Entries of one conversation, as sent to a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Push {
    pub to: Addressee,
    pub conversation: ConversationId,
    /// In order, and without gaps unless the session's own entries are omitted.
    pub entries: Vec<Arc<Entry>>,
    /// The delivery cursor of the session's class as of the commit, if known.
    pub cursor: Option<Seq>,
}

/// An input of [`Delivery`].
#[derive(Debug, Clone)]
pub enum Event {
    /// Entries have become durable.
    Committed(Vec<Committed>),
    /// The response to [`Effect::Ask`]: one result per account, in order.
    Answered { request: u64, lookups: Vec<Lookup> },
    /// An [`Effect::Ask`] could not be sent.
    AskFailed { request: u64 },
    /// The set of serving nodes changed.
    ViewChanged(Arc<View>),
    /// A deadline was reached.
    Timer,
}

/// An I/O operation that the shell performs for [`Delivery`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Look up the sessions of accounts at their presence primary.
    Ask {
        to: NodeName,
        /// The ID to use in the response.
        request: u64,
        /// The view in which `to` is the primary.
        view: ViewHash,
        accounts: Vec<AccountId>,
    },
    /// Send entries to the node that holds their sessions, in one batch per node. The batch may be lost.
    Send { to: NodeName, pushes: Vec<Push> },
}

/// Limits and timeouts of delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Config {
    /// The maximum number of pending account lookups. Further recipients rely on the repair.
    pub max_pending: usize,
    /// The maximum number of accounts in one lookup request. A larger room uses several requests in parallel.
    pub max_accounts_per_ask: usize,
    /// The timeout of a lookup, in milliseconds. It is long, because repeating a slow one would add to the
    /// load that delays it.
    pub ask_timeout_ms: u64,
    /// The first backoff after an unknown result, in milliseconds. It doubles with each retry.
    pub retry_min_ms: u64,
    /// The longest backoff after an unknown result, in milliseconds.
    pub retry_max_ms: u64,
    /// The maximum number of lookups per account and commit.
    pub max_asks: u32,
    /// The copies for a larger room do not name its members.
    pub max_named_members: usize,
    /// The cache of sessions.
    pub locations: LocationConfig,
    /// The device classes that share a cursor.
    pub cursor_sets: CursorSets,
    /// Planted bugs; none outside the simulator.
    pub mutations: Mutations,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_pending: 1 << 18,
            max_accounts_per_ask: 8_192,
            ask_timeout_ms: 5_000,
            retry_min_ms: 100,
            retry_max_ms: 2_000,
            max_asks: 12,
            max_named_members: 100,
            locations: LocationConfig::default(),
            cursor_sets: CursorSets::default(),
            mutations: Mutations::default(),
        }
    }
}
