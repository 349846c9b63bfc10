//! The offline-first layer of a chat app, described in `docs/clients/apps.md`.
//!
//! A [`Messenger`] keeps one account in an encrypted SQLite file, and synchronises it whenever there is a
//! connection. [`ConversationList`] and [`Timeline`] show the file's content as a snapshot and then as
//! changes.
//!
//! ```no_run
//! use tim_app::{Config, Event, Messenger, Outgoing};
//!
//! # async fn run(key: Vec<u8>) -> tim_app::Result<()> {
//! let messenger = Messenger::open(Config::new("ws://127.0.0.1:5080", "bot.db", key)).await?;
//! messenger.login("bot".into(), "my-secret".into()).await?;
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
//! The rest of the interface has only objects in an `Arc`, owned records and one error type, so that the
//! feature `uniffi` can export it to other languages. Its futures need a Tokio runtime.

mod calls;
mod connection;
mod convert;
mod diff;
mod error;
#[cfg(feature = "uniffi")]
mod foreign_error;
#[cfg(feature = "uniffi")]
mod foreign_wait;
mod list;
mod logging;
mod media;
mod messenger;
mod model;
mod options;
mod peek;
mod records;
mod sending;
mod state;
mod store;
mod timeline;
mod timeline_state;
pub mod transcript;

pub use async_trait::async_trait;
pub use calls::{
    Call, CallEnd, CallEvent, CallOutcome, CallPhase, CallRecord, CallSignal, Calls, IceConfiguration,
    IceServer,
};
pub use error::{Error, Result};
#[cfg(feature = "uniffi")]
pub use foreign_wait::CancellableWait;
pub use list::ConversationList;
pub use logging::{LogLevel, Logger, set_logger};
pub use media::Thumbnail;
pub use messenger::account::{Logout, ServerInfo};
pub use messenger::contacts::ProfileChange;
pub use messenger::directory::{DirectorySettings, OpenRoom, OpenRoomPage, PeoplePage, Person};
pub use messenger::events::StoredEvent;
pub use messenger::mentions::{MentionPage, UnseenMention};
pub use messenger::network::{Hosting, Hosts, JoinMode, Network, StandbyState};
pub use messenger::reports::{Report, ReportReason};
pub use messenger::rooms::{Invitation, LinkPreview, Room, RoomChange, RoomLink};
pub use messenger::search::Found;
pub use messenger::sign_on::{SignOnLink, SignOnOutcome, SignOnProvider, SignOnRequest};
pub use messenger::{Messenger, generate_recovery_key, generate_store_key, repair_store};
pub use model::{
    Conversation, Event, Item, ListChange, Outgoing, Profile, TimelineChange, TimelineDetails,
    TimelineSnapshot,
};
pub use options::{Options, TokenError, TokenProvider};
pub use peek::{peek, peek_with};
pub use records::{
    Attachment, Config, Contact, ConversationId, Device, EncryptionStatus, Identity, ItemState, OutgoingFile,
    Protection, Reaction, ReactionCount, ReactionPage, Receipt, Repair, Status, Trust,
};
pub use timeline::{StreamWriter, Timeline};

#[cfg(feature = "uniffi")]
uniffi::setup_scaffolding!("timcluster");
