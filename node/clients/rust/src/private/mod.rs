//! Private contacts, which servers do not store. The protocol is specified in
//! `docs/protocols/private-contacts.md`.
//!
//! Two users exchange an invitation, and then talk through mailboxes on connections without a login. Their
//! clusters need not be federated. The contacts are kept in the vault, and the history in the [device's
//! file](crate::encryption::DeviceStore).
//!
//! ```no_run
//! use tim_client::encryption::Encryption;
//! use tim_client::private::{PrivateEvent, PrivateOptions};
//!
//! # async fn run(encryption: Encryption, invitation: String) -> anyhow::Result<()> {
//! // The device must be set up. The other user has called `invite`.
//! let (contacts, mut events) = encryption.private_contacts(PrivateOptions::default()).await?;
//! let bob = contacts.accept(&invitation, "Bob").await?;
//! contacts.send(&bob, "hello", None).await?;
//! while let Some(event) = events.next().await {
//!     if let PrivateEvent::Message { message, .. } = event {
//!         println!("{}: {}", message.id, message.text);
//!     }
//! }
//! # Ok(())
//! # }
//! ```

mod background;
mod blocks;
mod connection;
mod deletion;
mod pool;
mod target;
mod task;

use std::sync::Arc;

use rustls::ClientConfig;
use tim_e2ee::Error;
use tokio::sync::mpsc;

use crate::encryption::Encryption;
use background::Late;
use blocks::Blocks;

pub use connection::MailboxConnection;
pub(crate) use pool::Pool;
pub use task::{PrivateEvent, PrivateEvents};
pub use tim_e2ee::private::{Contact, ContactState, Invitation, Inviter, Message, inspect, is_invitation};

/// How often `accept` waits for a slow cluster, with the device unlocked. It needs one connection and one
/// request.
const ACCEPT_WAITS_MAX: usize = 4;

/// Options of [`Encryption::private_contacts`] and [`Encryption::delete_account`].
#[derive(Debug, Clone, Default)]
pub struct PrivateOptions {
    tls: Option<Arc<ClientConfig>>,
}

impl PrivateOptions {
    /// Sets the certificates to trust at other clusters. The default is [`Server::tls`](crate::Server::tls).
    /// `tls` should hold no client certificate, which would identify the user.
    #[must_use]
    pub fn trusting(self, tls: Arc<ClientConfig>) -> Self {
        Self { tls: Some(tls) }
    }
}

/// An account's private contacts on one device. Cheap to clone; the connections close with the last clone.
///
/// A `contact` is a [`Contact::id`], and an `id` a [`Message::id`]. A message, edit, revocation or reaction
/// is saved before its call returns, and delivered in the background if it is still [`Message::pending`]. Do
/// not repeat such a call, even after [`Error::Host`], which means that it is queued but could not be saved.
#[derive(Debug, Clone)]
pub struct PrivateContacts {
    encryption: Encryption,
    blocks: Arc<Blocks>,
    wake: mpsc::Sender<()>,
}

impl Encryption {
    /// Loads the private contacts, and starts to receive their messages. The device must be set up, and its
    /// store must not be [shared](crate::encryption::DeviceStore::is_shared). A second call ends the events
    /// of the first.
    ///
    /// # Errors
    /// The device is not ready, or the vault cannot be loaded.
    pub async fn private_contacts(
        &self,
        options: PrivateOptions,
    ) -> Result<(PrivateContacts, PrivateEvents), Error> {
        let blocks = Arc::new(Blocks::new());
        let (wake, events) = task::start(self.clone(), Arc::clone(&blocks), options.tls).await?;
        let contacts = PrivateContacts {
            encryption: self.clone(),
            blocks,
            wake,
        };
        Ok((contacts, events))
    }
}

/// Calls a method of the device, and then lets the task take its events and its remaining work.
macro_rules! on_device {
    ($contacts:ident.$method:ident($($argument:expr),*)) => {{
        let result = Box::pin($contacts.encryption.device().await.$method($($argument),*)).await;
        // A full queue wakes it too.
        let _ = $contacts.wake.try_send(());
        result
    }};
}

impl PrivateContacts {
    /// Returns the contacts and open invitations, by latest activity. A contact whose account is
    /// [blocked](crate::Client::block) is left out, and has no events.
    pub async fn list(&self) -> Vec<Contact> {
        let mut contacts = self.encryption.device().await.private_contacts();
        let hidden = self.blocks.hidden_among(&contacts);
        contacts.retain(|contact| !hidden.contains(&contact.id));
        contacts
    }

    /// Returns the last `limit` messages before the message `before`, oldest first.
    ///
    /// # Errors
    /// The contact or the message is unknown.
    pub async fn history(
        &self,
        contact: &str,
        before: Option<&str>,
        limit: usize,
    ) -> Result<Vec<Message>, Error> {
        self.encryption
            .device()
            .await
            .private_history(contact, before, limit)
    }

    /// Creates an invitation for one person, whom this account will see as `name`. Pass it on through a
    /// trusted channel.
    ///
    /// # Errors
    /// The cluster serves no mailboxes, or the account has used its daily quota.
    pub async fn invite(&self, name: &str) -> Result<Invitation, Error> {
        on_device!(self.private_invite(name))
    }

    /// Accepts an invitation, and returns the contact. It connects to the URL that [`inspect`] returns. Safe
    /// to repeat.
    ///
    /// # Errors
    /// [`Error::UsedInvitation`], [`Error::ExpiredInvitation`], [`Error::WithdrawnInvitation`] or
    /// [`Error::DamagedInvitation`], and as [`Self::invite`].
    pub async fn accept(&self, invitation: &str, name: &str) -> Result<String, Error> {
        let mut waits = 0;
        loop {
            let result = on_device!(self.private_accept(invitation, name));
            match result.as_ref().err().and_then(Late::of) {
                Some(late) if waits < ACCEPT_WAITS_MAX => late.ended().await,
                _ => return result,
            }
            waits += 1;
        }
    }

    /// Sends a text, optionally in reply to a message.
    ///
    /// # Errors
    /// The contact is not active, the text is too long, or too many messages are pending.
    pub async fn send(&self, contact: &str, text: &str, reply_to: Option<&str>) -> Result<Message, Error> {
        on_device!(self.private_send(contact, text, reply_to))
    }

    /// Replaces the text of an own message.
    ///
    /// # Errors
    /// The message is unknown or the contact's, and as [`Self::send`].
    pub async fn edit(&self, contact: &str, id: &str, text: &str) -> Result<Message, Error> {
        on_device!(self.private_edit(contact, id, text))
    }

    /// Erases an own message, and asks the contact's devices to do the same.
    ///
    /// # Errors
    /// As [`Self::edit`].
    pub async fn revoke(&self, contact: &str, id: &str) -> Result<Message, Error> {
        on_device!(self.private_revoke(contact, id))
    }

    /// Sets this account's reaction to a message. An empty text removes it.
    ///
    /// # Errors
    /// The message is unknown, and as [`Self::send`].
    pub async fn react(&self, contact: &str, id: &str, text: &str) -> Result<Message, Error> {
        on_device!(self.private_react(contact, id, text))
    }

    /// Marks all messages as read on this account's devices. The contact is not notified.
    ///
    /// # Errors
    /// The contact is unknown.
    pub async fn mark_read(&self, contact: &str) -> Result<(), Error> {
        on_device!(self.private_read(contact))
    }

    /// Changes the name that this account's devices show.
    ///
    /// # Errors
    /// The contact is unknown, or the vault cannot be stored.
    pub async fn rename(&self, contact: &str, name: &str) -> Result<(), Error> {
        on_device!(self.private_rename(contact, name))
    }

    /// Replaces this account's mailbox for the contact with a new one on the current cluster.
    ///
    /// # Errors
    /// As [`Self::invite`].
    pub async fn move_here(&self, contact: &str) -> Result<(), Error> {
        on_device!(self.private_move(contact))
    }

    /// Deletes the contact, its mailbox and its history, which is final. It also withdraws an open
    /// invitation.
    ///
    /// # Errors
    /// The contact is unknown, or the vault cannot be stored.
    pub async fn block(&self, contact: &str) -> Result<(), Error> {
        on_device!(self.private_block(contact))
    }

    /// Loads the blocked accounts, and the contacts that other devices have added or changed. This also
    /// happens every 5 minutes.
    ///
    /// # Errors
    /// The vault cannot be loaded.
    pub async fn sync(&self) -> Result<(), Error> {
        self.blocks.refresh(self.encryption.client()).await;
        on_device!(self.private_sync())
    }

    /// Fetches the contact's new messages and sends the pending ones now, instead of in the background.
    ///
    /// # Errors
    /// A cluster is unreachable or refuses, or the contact's cluster has not responded within 500 ms.
    pub async fn poll(&self, contact: &str) -> Result<(), Error> {
        on_device!(self.private_poll(contact))
    }
}
