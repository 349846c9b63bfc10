//! The node's protocols as pure state machines: placement, homes, sessions and presence.
//!
//! Nothing here reads a clock, a socket or a random number. The crate has two kinds of code:
//!
//! - **Functions over values**: [`placement`], [`view`], [`map`], [`conversation`].
//! - **State machines**: `home`, `submit`, `delivery`, `session`, `presence`, `stream`, `drain`,
//!   `repartition`, `control`. [`engine`] connects those of the message path.
//!
//! # The pattern of the state machines
//!
//! Every machine is a plain struct driven by one method:
//!
//! ```text
//! fn handle(&mut self, now: Moment, event: Event, effects: &mut Vec<Effect>)
//! ```
//!
//! The *shell* (the code that does the I/O) calls it with the current [`time::Moment`], and then carries out
//! the effects **in order**. The result of an effect comes back as another event, never as a return value. A
//! lost effect (a peer died, a query failed) is reported as a failure event, and no machine waits for a
//! response without a deadline.
//!
//! A machine with timers also has `fn deadline(&self) -> Option<Moment>`. The shell passes the machine's
//! `Timer` event at or after that moment. A late timer is harmless, and an early one does nothing. If a
//! machine needs a random number (a tenure, a jitter), the event carries it.
//!
//! The same machines run in the node and, on virtual time, in `tim-simulator`.

#![allow(missing_docs, reason = "internal crate")]

pub mod account_keys;
pub mod authorisation;
pub mod backlog;
pub mod backoff;
pub mod border;
pub mod budget;
pub mod change;
pub mod control;
pub mod conversation;
pub mod cursor_sets;
pub mod delivery;
pub mod device;
pub mod dispatch;
pub mod drain;
pub mod duty;
pub mod engine;
pub mod expiry;
pub mod fairness;
pub mod feature;
#[cfg(test)]
mod fixture;
pub mod home;
pub mod homes;
pub mod id;
pub mod inbox;
pub mod invitation_code;
pub mod journal;
pub mod mailbox;
pub mod map;
pub mod mutation;
pub mod name_search;
pub mod pacer;
pub mod placement;
pub mod presence;
pub mod proof;
pub mod push;
pub mod rate;
pub mod reachability;
pub mod rebalance;
pub mod repartition;
pub mod rewind;
pub mod schedule;
pub mod session;
pub mod slots;
pub mod stream;
pub mod streamed;
pub mod submit;
pub mod tenant;
pub mod time;
pub mod view;
pub mod webhook;
pub mod withdrawal;
