//! The task that receives private messages, retries pending work and reports events.

use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use tim_e2ee::Error;
use tim_e2ee::private::{Event, Message};
use tim_wire::extension::mailbox::TimMailbox;
use tim_wire::{Encoding, WireStruct as _};
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, interval_at};

use super::background::Late;
use super::blocks::Blocks;
use crate::encryption::Encryption;

/// How often broken connections and due retries are noticed.
const TICK: Duration = Duration::from_secs(1);
/// No event announces another device's change of the vault. A shorter interval would upload a new contact
/// right after the contact's own upload, which links the two accounts.
const SYNC_INTERVAL: Duration = Duration::from_secs(300);
/// Pushed pages that wait for the device. Beyond it, the connection is replaced and its mailboxes are
/// fetched.
const PAGES_MAX: usize = 128;
const EVENTS_MAX: usize = 1024;

/// A change of an account's private contacts.
#[derive(Debug)]
#[non_exhaustive]
pub enum PrivateEvent {
    /// A message is new or has changed, through this device, another one or the contact. Replace it by its
    /// ID.
    Message {
        /// The contact's ID.
        contact: String,
        /// The message as it is now.
        message: Message,
    },
    /// A contact was added, changed or removed; see [`PrivateContacts::list`](super::PrivateContacts::list).
    Changed {
        /// The contact's ID.
        contact: String,
    },
    /// Fetching or sending failed in the background, and will be retried.
    Failed {
        /// The contact's ID.
        contact: String,
        /// The cause.
        error: Error,
    },
}

/// The events of [`PrivateContacts`](super::PrivateContacts). Take them or drop this: the background work
/// stops while 1,024 wait.
#[derive(Debug)]
pub struct PrivateEvents(mpsc::Receiver<PrivateEvent>);

impl PrivateEvents {
    /// Returns the next event, or `None` once all handles are dropped. It is cancel-safe.
    pub async fn next(&mut self) -> Option<PrivateEvent> {
        self.0.recv().await
    }
}

struct Task {
    encryption: Encryption,
    blocks: Arc<Blocks>,
    pages: mpsc::Receiver<TimMailbox>,
    /// Closes with the last handle.
    wake: mpsc::Receiver<()>,
    events: mpsc::Sender<PrivateEvent>,
}

/// Returns the sender that wakes the task, and its events.
#[tim_macros::boxed]
pub(super) async fn start(
    encryption: Encryption,
    blocks: Arc<Blocks>,
    tls: Option<Arc<ClientConfig>>,
) -> Result<(mpsc::Sender<()>, PrivateEvents), Error> {
    let (pushed, pages) = mpsc::channel(PAGES_MAX);
    {
        let mut device = encryption.device().await;
        device.private_sync().await?;
        (encryption.mailboxes().await).restart(encryption.client().servers(), tls, pushed);
    }
    blocks.refresh(encryption.client()).await;
    let (waker, wake) = mpsc::channel(1);
    let (events, queue) = mpsc::channel(EVENTS_MAX);
    let task = Task {
        encryption,
        blocks,
        pages,
        wake,
        events,
    };
    tokio::spawn(task.run());
    Ok((waker, PrivateEvents(queue)))
}

impl Task {
    async fn run(mut self) {
        let mut ticks = interval(TICK);
        let mut syncs = interval_at(Instant::now() + SYNC_INTERVAL, SYNC_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        syncs.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                page = self.pages.recv() => match page {
                    Some(page) => self.receive(&page).await,
                    None => break,
                },
                woken = self.wake.recv() => if woken.is_none() {
                    break;
                },
                _ = ticks.tick() => {}
                _ = syncs.tick() => self.sync().await,
            }
            self.poll_due().await;
        }
        self.pages.close();
        let _device = self.encryption.device().await;
        self.encryption.mailboxes().await.stop();
    }

    async fn receive(&self, page: &TimMailbox) {
        let json = page.encode_payload(Encoding::Json);
        let text = String::from_utf8_lossy(&json);
        if let Err(error) = self.encryption.device().await.private_receive(&text).await {
            tracing::debug!(reason = error.code(), "cannot apply a mailbox event");
        }
    }

    async fn sync(&self) {
        // Without a connection, the request would hold the device's lock until it times out.
        if !self.encryption.client().is_connected() {
            return;
        }
        self.blocks.refresh(self.encryption.client()).await;
        if let Err(error) = self.encryption.device().await.private_sync().await {
            tracing::debug!(reason = error.code(), "cannot load the private contacts");
        }
    }

    /// Locks the device for one contact at a time, so that the application's calls get their turn.
    #[tim_macros::boxed]
    async fn poll_due(&mut self) {
        let due = {
            let mut device = self.encryption.device().await;
            for url in self.encryption.mailboxes().await.sweep() {
                device.private_disconnected(&url);
            }
            device.private_due()
        };
        self.report().await;
        for contact in due {
            if self.wake.is_closed() {
                return;
            }
            let result = self.encryption.device().await.private_poll(&contact).await;
            for _ in 0..self.pages.len() {
                if let Ok(page) = self.pages.try_recv() {
                    self.receive(&page).await;
                }
            }
            self.report().await;
            match result {
                Ok(()) | Err(Error::UnknownContact) => {}
                Err(error) if Late::of(&error).is_some() => {}
                Err(error) => self.emit(PrivateEvent::Failed { contact, error }).await,
            }
        }
    }

    async fn report(&self) {
        let mut events = self.encryption.device().await.private_events();
        if !events.is_empty() {
            let contacts = self.encryption.device().await.private_contacts();
            let hidden = self.blocks.hidden_among(&contacts);
            events.retain(|event| !hidden.contains(&event.contact));
        }
        for Event { contact, message } in events {
            self.emit(match message {
                Some(message) => PrivateEvent::Message { contact, message },
                None => PrivateEvent::Changed { contact },
            })
            .await;
        }
    }

    async fn emit(&self, event: PrivateEvent) {
        // The application may have dropped its events.
        let _ = self.events.send(event).await;
    }
}
