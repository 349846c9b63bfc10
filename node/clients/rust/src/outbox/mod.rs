//! Keeps an address's writes until its other host has them, and hands them over after a change of host.
//!
//! `docs/protocols/network.md#the-outbox` specifies it.

mod ledger;
mod writes;

use std::sync::atomic::Ordering;
use std::sync::{Mutex, Weak};

use bytes::Bytes;
use futures::future::join_all;
use tim_wire::Command;
use tim_wire::extension::{TimOutbox, TimRequest, op};
use tokio::sync::watch;

use self::ledger::{Confirmed, Entry, Ledger, Place, Repeat};
use crate::encryption::{Retries, Storage, wall_ms};
use crate::messenger::Chat;
use crate::partner::{Partner, lock};
use crate::{Advice, Client, RequestError};

/// The limits of one request.
const EVENTS_MAX: usize = 64;
const BYTES_MAX: usize = 256 << 10;

/// Writes that one of an address's hosts has confirmed, and that the other may lack.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Waiting {
    /// Their conversation, or `None` for changes of the profile and the devices.
    pub chat: Option<Chat>,
    /// The own messages from this `mid` on are among them.
    pub first_mid: Option<i64>,
}

#[derive(Default)]
pub(crate) struct Outbox {
    ledger: Mutex<Ledger>,
    /// Keeps the saves in order.
    saving: tokio::sync::Mutex<()>,
    /// Weak, so that a client does not keep the device's files in use.
    storage: Mutex<Weak<Storage>>,
    /// The latest login at which the entries of other places have been offered.
    offered: tokio::sync::Mutex<Option<Login>>,
    pub(crate) waiting: watch::Sender<Vec<Waiting>>,
}

impl Outbox {
    /// Adopts the saved entries, unless an earlier client of the same login has left newer ones.
    pub(crate) fn attach(&self, saved: &[u8], storage: Weak<Storage>) {
        *lock(&self.storage) = storage;
        let mut ledger = lock(&self.ledger);
        if ledger.entries.is_empty() {
            *ledger = Ledger::parse(saved).unwrap_or_else(|| {
                tracing::warn!(
                    "the saved outbox is damaged; its writes are only on the host that confirmed them"
                );
                Ledger::default()
            });
        }
        self.waiting.send_replace(ledger.waiting());
    }

    fn entries(&self) -> Vec<Entry> {
        lock(&self.ledger).entries.clone()
    }

    fn entries_at(&self, place: &Place) -> Vec<Entry> {
        let mut entries = self.entries();
        entries.retain(|held| held.place == *place);
        entries
    }

    /// A host has the writes, so a failed save does not fail them.
    async fn change(&self, change: impl FnOnce(&mut Ledger)) {
        let _saving = self.saving.lock().await;
        let (bytes, waiting) = {
            let mut ledger = lock(&self.ledger);
            let before = ledger.clone();
            change(&mut ledger);
            if *ledger == before {
                return;
            }
            (ledger.to_bytes(), ledger.waiting())
        };
        let storage = lock(&self.storage).upgrade();
        if let Some(storage) = storage
            && let Err(error) = storage.save(bytes).await
        {
            tracing::warn!(%error, "cannot save the outbox; it lasts until the program ends");
        }
        (self.waiting).send_if_modified(|known| std::mem::replace(known, waiting) != *known);
    }
}

/// A connection, until its host is rewound.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Login {
    number: u64,
    place: Place,
}

/// A client together with its outbox.
pub(crate) struct Courier<'a> {
    client: &'a Client,
    partner: &'a Partner,
}

impl Client {
    /// Returns `None` unless this is a named device of an address with a standby, or with waiting writes.
    pub(crate) fn courier(&self) -> Option<Courier<'_>> {
        let partner = self.login.partner()?;
        let is_needed = partner.has_target() || !partner.outbox.waiting.borrow().is_empty();
        is_needed.then_some(Courier {
            client: self,
            partner,
        })
    }
}

impl Courier<'_> {
    /// Hands over the entries of other places, and releases those that the other host has received.
    #[tim_macros::boxed]
    pub(crate) async fn settle(&self) {
        let login = self.login();
        self.hand_over(&mut *self.partner.outbox.offered.lock().await)
            .await;
        for held in self.partner.outbox.entries_at(&login.place) {
            self.poll(&login, &held).await;
        }
    }

    /// Asks the host about one of its own entries.
    #[tim_macros::boxed]
    async fn poll(&self, login: &Login, held: &Entry) {
        let outcome = self
            .exchange(login, held.chat.as_ref(), Some(i64::MAX), Vec::new(), None)
            .await;
        if outcome.is_err_and(|error| is_final(&error)) {
            // The host will never report on this entry.
            let release = |ledger: &mut Ledger| ledger.update(held, TimOutbox::default(), 0);
            self.partner.outbox.change(release).await;
        }
    }

    /// Gives a new host the waiting writes before anything else, and returns the current login.
    pub(crate) async fn hand_over_once(&self) -> Login {
        let mut offered = self.partner.outbox.offered.lock().await;
        let login = self.login();
        if offered.as_ref() != Some(&login) {
            self.hand_over(&mut offered).await;
        }
        login
    }

    fn login(&self) -> Login {
        let is_at_standby = *self.partner.is_in_use.borrow();
        Login {
            number: self.partner.logins.load(Ordering::SeqCst),
            place: Place {
                url: self.standby_url().filter(|_| is_at_standby).unwrap_or_default(),
                epoch: self.client.rewind_epoch(),
            },
        }
    }

    fn standby_url(&self) -> Option<String> {
        Some(self.partner.target()?.server.addresses.first()?.to_string())
    }

    #[tim_macros::boxed]
    async fn hand_over(&self, offered: &mut Option<Login>) {
        let outbox = &self.partner.outbox;
        outbox.change(|ledger| ledger.expire(wall_ms())).await;
        let login = self.login();
        if offered.as_ref() != Some(&login) {
            // The host may have lost writes since the last login, and they must precede new ones.
            let own = outbox.entries_at(&login.place);
            join_all(Vec::from_iter(own.iter().map(|held| self.poll(&login, held)))).await;
        }
        let mut entries = outbox.entries();
        entries.retain(|held| held.place != login.place);
        join_all(Vec::from_iter(
            entries.iter().map(|held| self.hand_over_entry(&login, held)),
        ))
        .await;
        *offered = Some(login);
    }

    /// What fails stays in the outbox.
    #[tim_macros::boxed]
    async fn hand_over_entry(&self, login: &Login, held: &Entry) {
        let chat = held.chat.as_ref();
        let has_events = self.store_events(login, held).await.is_ok();
        let mut done = Vec::new();
        for repeat in &held.repeats {
            match self.repeat(login, chat, repeat).await {
                Ok(()) => {}
                Err(error) if has_events && is_final(&error) => {}
                Err(_) => break,
            }
            done.push(repeat);
        }
        // Only the host that has confirmed them knows about the events that were not kept.
        let url = &held.place.url;
        let can_ask = *url != login.place.url && (url.is_empty() || self.standby_url().as_ref() == Some(url));
        let release = |entry: &mut Entry| {
            entry.repeats.retain(|repeat| !done.contains(&repeat));
            (entry.events).retain(|event| !has_events || (event.data.is_none() && can_ask));
        };
        (self.partner.outbox.change(|ledger| ledger.change(held, release))).await;
    }

    async fn store_events(&self, login: &Login, held: &Entry) -> Result<(), RequestError> {
        let events = Vec::from_iter(held.events.iter().filter_map(|event| event.data.clone()));
        let mut events = events.into_iter().peekable();
        while events.peek().is_some() {
            let mut batch = Vec::new();
            let mut bytes = 0;
            while batch.len() < EVENTS_MAX
                && let Some(event) = events.next_if(|event| bytes == 0 || bytes + event.len() <= BYTES_MAX)
            {
                bytes += event.len();
                batch.push(event);
            }
            self.exchange(login, held.chat.as_ref(), None, batch, None)
                .await?;
        }
        Ok(())
    }

    /// Repeats a write, and keeps it until the other host has it.
    #[tim_macros::boxed]
    async fn repeat(&self, login: &Login, chat: Option<&Chat>, saved: &Repeat) -> Result<(), RequestError> {
        if saved.lacks_position() {
            return Ok(());
        }
        // Version 0.8.0 has saved no checkpoints.
        let repeat = saved.clone().dated(None);
        match &repeat {
            Repeat::Call(request) => drop(self.client.call_directly((**request).clone()).await?),
            Repeat::Profile(nodes) => {
                let sent = async {
                    self.client
                        .send_frame(self.client.frame(Command::Nodes, &**nodes)?)
                        .await
                };
                sent.await.map_err(|_| RequestError::Disconnected)?;
            }
        }
        // The response follows the change.
        self.keep_request(login, chat, Confirmed::HandedOver(&repeat))
            .await
    }

    /// Saves a write: `repeat` with its checkpoint, or else its events. It fails once the `login` that
    /// confirmed the write has ended.
    #[tim_macros::boxed]
    async fn keep(
        &self,
        login: &Login,
        chat: Option<&Chat>,
        repeat: Option<&Repeat>,
    ) -> Result<(), RequestError> {
        let mut retries = Retries::new();
        loop {
            let outcome = match repeat {
                Some(repeat) => self.keep_request(login, chat, Confirmed::New(repeat)).await,
                None => self.exchange(login, chat, None, Vec::new(), None).await,
            };
            match outcome {
                // The write is stored, so a refusal to return its events must not fail it.
                Err(error) if is_final(&error) => return Ok(()),
                Err(RequestError::Rejected(_)) if retries.wait().await => {}
                outcome => return outcome,
            }
        }
    }

    #[tim_macros::boxed]
    async fn keep_request(
        &self,
        login: &Login,
        chat: Option<&Chat>,
        write: Confirmed<'_>,
    ) -> Result<(), RequestError> {
        let position = Some(i64::MAX);
        if !write.repeat().removes_device() {
            return self
                .exchange(login, chat, position, Vec::new(), Some(write))
                .await;
        }
        // A removal needs no time, and it may have ended this session.
        let owed = TimOutbox {
            lacks_state: true,
            ..TimOutbox::default()
        };
        let add = |ledger: &mut Ledger| ledger.add(&ledger.held(&login.place, chat), write, &owed, wall_ms());
        self.partner.outbox.change(add).await;
        // For a checkpoint that covers it. If this fails, the next poll gets one.
        self.exchange(login, chat, position, Vec::new(), None).await.ok();
        Ok(())
    }

    /// Sends `events`, and applies the response, which dates `write`. `position` defaults to that of the last
    /// kept event.
    #[tim_macros::boxed]
    async fn exchange(
        &self,
        login: &Login,
        chat: Option<&Chat>,
        position: Option<i64>,
        events: Vec<Bytes>,
        write: Option<Confirmed<'_>>,
    ) -> Result<(), RequestError> {
        let outbox = &self.partner.outbox;
        loop {
            let held = lock(&outbox.ledger).held(&login.place, chat);
            let request = TimRequest {
                op: op::OUTBOX.to_owned(),
                position: Some(position.unwrap_or(held.position())),
                events: Some(events.clone()),
                checkpoint: held.checkpoint.clone(),
                ..chat.map(|chat| chat.request(op::OUTBOX)).unwrap_or_default()
            };
            let response = self.client.call_directly(request).await;
            if self.login() != *login {
                return Err(RequestError::Disconnected);
            }
            let owed = response?.outbox.unwrap_or_default();
            // The next request then starts a new entry, which has no checkpoint.
            let is_lost = owed.lost == Some(true) && held.checkpoint.is_some();
            let apply = |ledger: &mut Ledger| {
                if let Some(write) = write {
                    ledger.add(&held, write, &owed, wall_ms());
                }
                ledger.update(&held, owed, wall_ms());
            };
            outbox.change(apply).await;
            if !is_lost {
                return Ok(());
            }
        }
    }
}

fn is_final(error: &RequestError) -> bool {
    matches!(error, RequestError::Rejected(why) if why.advice() != Advice::RetryLater)
}
