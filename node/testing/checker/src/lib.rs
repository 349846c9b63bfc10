//! Finds lost, duplicated and reordered messages in what clients have observed. It has no I/O and no clock,
//! and shares no code with the server or the clients.
//!
//! A [`Stream`] checks messages whose order is known, while they arrive. With several senders, only the
//! `mid`s give the order, so a [`Conversation`] replays each member's deliveries through a stream after the
//! run.

mod conversation;
mod mids;
mod stream;
#[cfg(test)]
mod tests;

pub use conversation::{Conversation, Delivery, Fault, Outcome, Verdict, Violation};
pub use stream::{Findings, Stream};
