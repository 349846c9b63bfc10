//! Addresses, signed events and admission rules for clusters that do not trust each other. No I/O.
//!
//! A received event passes [`Quotas::charge`], [`Rules::verify`] and [`Rules::admit`]. The resulting
//! submission is merged by [`tim_core::conversation::decide`], like an event from another data centre.
//!
//! A local operation is first decided without being stored, because its ID is the hash of the decided header.
//! The cluster signs [`Header::from_decision`], and then admits and merges the event like a received one.
//! [`Identity::decide`] does both for a batch, under the conversation's lock.

#![allow(missing_docs, reason = "internal crate")]

mod address;
mod admit;
mod cluster_key;
mod commit;
mod error;
mod event;
mod expiry;
mod holders;
mod join;
mod quota;
mod record;
mod restate;
mod rings;
mod rules;
mod signature;
mod storage;
mod submission;
#[cfg(test)]
mod tests;
mod unsolicited;

pub use address::{Address, ClusterId, Conversation, RoomName};
pub use admit::{Admission, Admitted, Context, MAX_CLOCK_LEAD_NS, MAX_OPEN_REQUESTS, Void, may_hold};
pub use cluster_key::{KeyCertificate, KeyFile, KeyFileError, KeyProof, KeyRefusal};
pub use commit::{Additions, Identity, Logged, MAX_HEADS, MessageGroup};
pub use error::Error;
pub use event::{Body, Erasure, Header, MAX_EVENT_BYTES, Scope, Transfer, initial_state};
pub use expiry::OWED_FOR_NS;
pub use holders::{Holders, Participant};
pub use join::JoinProof;
pub use quota::{Limits, OverQuota, Peer, Quotas};
pub use record::{ClusterRecord, HostRecord, MAX_RECORD_BYTES, Record, Signed, next_version};
pub use restate::Restate;
pub use rings::Rings;
pub use rules::{Check, Event, Rules};
pub use signature::{Ed25519, Ed25519Key, Network, Signer, Verifier};
pub use storage::{Full, Ledger, Payer, Source, StorageLimits, StorageQuota, StorageUsage};
pub use submission::{
    Arrival, mark_charged, mark_hosted, mark_local, presented_accounts, restatement, twin_group,
};
pub use unsolicited::{MAX_UNSOLICITED_BYTES, MAX_UNSOLICITED_EVENTS};
