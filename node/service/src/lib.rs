//! The use cases of a node, independent of any client protocol or connection.
//!
//! Adapters change conversations through [`SendPath::submit`], or through its two halves if they pipeline
//! requests. Events leave the cluster through the transactional [`outbox`]. [`tim`] holds the translations
//! that the adapters for tim's protocols share.

#![warn(clippy::disallowed_methods)]
#![allow(missing_docs, reason = "only the node's own crates use this API")]

mod access;
pub mod account_index;
pub mod accounts;
pub mod attachments;
mod audience_cache;
pub mod bots;
mod chat;
mod command;
mod common_rooms;
mod content;
pub mod declared_rooms;
pub mod default_rooms;
mod deleted_rooms;
mod draft;
mod error;
mod events;
pub mod export;
mod fields;
pub mod history;
mod import;
mod invalidations;
pub mod limits;
mod listing;
pub mod lists;
pub mod mailboxes;
mod mention_index;
pub mod messenger;
mod mirror;
pub mod names;
pub mod network;
pub mod outbox;
mod outgoing;
pub mod packing;
pub mod policy;
pub mod presence;
pub mod presence_notifier;
mod principal;
pub mod profiles;
pub mod push;
pub mod retention;
pub mod rewinds;
mod search;
pub mod search_filters;
mod send;
mod send_hook;
mod service;
pub mod streamed;
mod takeover;
pub mod tasks;
pub mod tenants;
pub mod tim;
pub mod webhooks;
mod withdrawal;

use tim_macros::boxed;

pub use access::{AccessControl, RoomList, RoomListPage};
pub use command::{Body, Command, Transient};
pub use draft::Draft;
pub use error::{AttachmentError, Error, Explanation, Limit, NetworkError, Refused};
pub use events::Events;
pub use import::{Capacities, Importer, NUMBER_IN_KEYED_CLUSTER};
pub use limits::budget::{Budgets, StorageUsage};
pub use limits::throttle::Throttle;
pub use principal::Principal;
pub use principal::local_store::LocalStore;
pub use search::Search;
pub use send::SendPath;
pub use send::backend::Posting;
pub use send::moderate::Unmoderated;
pub use send::once::Sent;
pub use send::rooms::names_another;
pub use send::submit::{Outcome, Prepared};
pub use send::transient::Relay;
pub use send_hook::{Verdict as HookVerdict, verdicts as hook_verdicts};
pub use service::Service;
pub use tenants::limits::{TenantLimits, TenantSession, Turns};
