//! The control group: the Raft group that replicates the partition map, the repartitions and the settings.
//!
//! It is built on openraft, none of whose types leave this module. The state machine is
//! [`ControlState`](tim_core::control::ControlState). The log, the vote and the snapshots are stored on the
//! node's volume.
//!
//! A *Raft ID* is chosen at random for a volume and never reused. A *group ID* is chosen when a group is
//! founded and stored in the bootstrap row ([`Founder`]), so that each cluster has one group. A node without
//! state joins as a learner. The leader promotes learners to voters and keeps the number of voters odd, up to
//! five.
//!
//! Chat needs no leader: every node keeps the last state that it has seen ([`ControlGroup::view`]), and a
//! node that is not a member yet reads it from any peer.
//!
//! A group that has lost its quorum is replaced on request ([`ControlGroup::recover`]).

mod codec;
mod contact;
mod disk;
mod error;
mod founder;
mod group;
mod in_flight;
mod leader;
mod log;
mod machine;
mod maintainer;
mod monitor;
mod network;
mod outage;
mod quorum;
mod recovery;
mod schedule;
mod service;
mod status;
mod types;
mod voters;

pub use disk::FILE_NAME as STATE_FILE;
pub use error::{ControlError, ProposeError, RecoverError, RemoveError};
pub use founder::{Founder, FounderError};
pub use group::{ControlGroup, ControlSettings};
pub use machine::ControlView;
pub use outage::OutageDetector;
pub use quorum::Quorum;
pub use status::ControlStatus;

#[cfg(test)]
mod tests;
