//! End-to-end encryption for clients, as specified in `docs/protocols/encryption.md`.
//!
//! A [`Device`] holds the protocol logic, including which requests to make. It does no I/O itself: a [`Host`]
//! sends its requests and stores its [`State`]. The Rust client and the WebAssembly module each provide one.
//!
//! ```no_run
//! use tim_e2ee::{Chat, Content, Device, Error, Host, RecoveryKey, State, Status};
//!
//! async fn greet(host: impl Host, key: &RecoveryKey) -> Result<(), Error> {
//!     let mut device = Device::new(host, "ALICE", State::new("phone-7f3a"))?;
//!     if device.sync().await? != Status::Ready {
//!         device.create(key, "Phone").await?;
//!     }
//!     let chat = Chat::Peer("BOB".into());
//!     device.enable(&chat).await?;
//!     let message = device.encrypt(&chat, &Content::text("hello")).await?;
//!     // Send `message.data` as `dataBinary`, and `message.epoch` as `extend["e2"]`.
//!     Ok(())
//! }
//! ```

#![warn(clippy::exhaustive_enums, clippy::exhaustive_structs)]

mod address;
mod crypto;
mod device;
mod encoding;
mod error;
mod file;
mod host;
mod member_list;
mod message;
pub mod network;
pub mod private;
mod record;
mod recovery;
mod session;
mod state;
mod vault;

pub use device::{Access, Contact, Device, DeviceInfo, Member, Status, Trust};
pub use error::{Error, Unreadable};
pub use file::{Attachment, FileDecryptor, FileEncryptor, decrypt_file, encrypt_file, encrypted_size};
pub use host::{Host, HostError};
pub use message::{Chat, Content, Decrypted, Encrypted, Incoming, Kind};
pub use recovery::RecoveryKey;
pub use state::State;
