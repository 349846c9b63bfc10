//! The use cases of a node, independent of any client protocol or connection.
//!
//! Adapters change conversations through [`Service::submit`], or through its two halves if they pipeline requests. Events leave the
//! cluster through the transactional [`outbox`]. [`tim`] holds the translations that the adapters for tim's protocols share.

#![warn(clippy::disallowed_methods)]
#![allow(missing_docs, reason = "only the node's own crates use this API")]

mod access;
pub mod accounts;
pub mod attachments;
mod audience;
pub mod bots;
mod chat;
mod command;
mod content;
mod draft;
mod error;
mod fields;
mod friend_requests;
pub mod history;
mod history_item;
mod import;
mod import_state;
pub mod limits;
mod listing;
pub mod mailboxes;
mod mention_rule;
mod messaging;
pub mod messenger;
mod moderate;
pub mod network;
mod open_streams;
pub mod outbox;
mod outgoing;
mod pending_events;
pub mod policy;
pub mod presence;
pub mod presence_feed;
pub mod presence_notifier;
mod principal;
pub mod profiles;
pub mod push;
mod reactions;
pub mod retention;
mod rooms;
mod roster;
mod search_limits;
mod send_hook;
mod send_once;
mod service;
mod stream_registry;
pub mod streamed;
mod submit;
mod sync_points;
pub mod tenants;
pub mod tim;
mod transient;
mod unsolicited;
pub mod webhooks;
mod withdrawal;

use tim_macros::boxed;

pub use access::AccessControl;
pub use command::{Body, Command, Transient};
pub use draft::Draft;
pub use error::{AttachmentError, Error, Explanation, Limit, NetworkError, Refused};
pub use limits::budget::{Budgets, StorageUsage};
pub use limits::throttle::Throttle;
pub use moderate::Unmoderated;
pub use principal::Principal;
pub use principal::local_store::LocalStore;
pub use rooms::names_another;
pub use send_hook::{Verdict as HookVerdict, verdicts as hook_verdicts};
pub use send_once::Sent;
pub use service::Service;
pub use submit::{Outcome, Prepared};
pub use tenants::limits::{TenantLimits, TenantSession};
pub use transient::Relay;
