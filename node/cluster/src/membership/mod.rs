//! Cluster membership: SWIM over encrypted datagrams.
//!
//! [`Core`] is the protocol without I/O (in `tim-gossip`, built on `foca`), and [`start`] runs it over UDP.
//! The output is a stream of [`Members`]: all live nodes, and the [`View`](tim_core::view::View) of the
//! serving ones, on which all placement is based.
//!
//! A node that learns that it was declared dead, or that stalled for so long that it must have been, leaves
//! its own view at once and emits a [`MembershipEvent`]. It rejoins with a new generation only through
//! [`Membership::rejoin`], after giving up its homes and shards.

mod agent;
mod older_nodes;
mod seeds;
mod tick;

pub use agent::{Gossip, Membership, MembershipError, MembershipEvent, start};
pub use older_nodes::OlderNodes;
pub use seeds::{Resolver, SystemResolver};
pub use tick::TickWatch;
pub use tim_gossip::membership::{
    Core, Effect, Event, Member, MemberIdentity, MemberState, Members, Outside, Settings, next_generation,
};
