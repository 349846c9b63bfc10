//! The offline-first layer of a chat app, described in `docs/clients/apps.md`.
//!
//! A [`Messenger`] keeps one account in an encrypted SQLite file, and synchronises it whenever there is a connection.
//! [`ConversationList`] and [`Timeline`] show the file's content as a snapshot and then as changes.
//!
//! ```no_run
//! use tim_app::{Config, Event, Messenger, Outgoing};
//!
//! # async fn run(key: Vec<u8>) -> tim_app::Result<()> {
//! let messenger = Messenger::open(Config::new("ws://127.0.0.1:5080", "bot.db", key)).await?;
//! messenger.login("bot".into(), "secret".into()).await?;
//! loop {
//!     if let Event::Message { conversation, item } = messenger.next_event().await? {
//!         let echo = Outgoing::text(item.text.unwrap_or_default());
//!         messenger.timeline(conversation).await?.send(echo).await?;
//!     }
//! }
//! # }
//! ```
//!
//! A program that has its own login and no store uses [`transcript`] instead.
//!
//! The rest of the interface has only objects in an `Arc`, owned records and one error type, so that the feature
//! `uniffi` can export it to other languages. Its futures need a Tokio runtime.

#![warn(clippy::exhaustive_enums, clippy::exhaustive_structs)]

mod calls;
mod connection;
mod convert;
mod diff;
mod error;
#[cfg(feature = "uniffi")]
mod foreign_error;
mod list;
mod messenger;
mod peek;
mod records;
mod sending;
mod state;
mod store;
mod timeline;
mod timeline_state;
pub mod transcript;

pub use calls::{
    Call, CallEnd, CallEvent, CallOutcome, CallPhase, CallRecord, CallSignal, Calls, IceConfiguration,
    IceServer,
};
pub use error::{Error, Result};
pub use list::ConversationList;
pub use messenger::{Messenger, generate_recovery_key, generate_store_key, repair_store};
pub use peek::peek;
pub use records::{
    Attachment, Config, Contact, Conversation, ConversationId, Device, EncryptionStatus, Event, Identity,
    Item, ItemState, ListChange, Outgoing, OutgoingFile, Profile, Protection, Reaction, Receipt, Repair,
    Status, TimelineChange, TimelineDetails, TimelineSnapshot, Trust,
};
pub use timeline::{StreamWriter, Timeline};

#[cfg(feature = "uniffi")]
uniffi::setup_scaffolding!("timcluster");
