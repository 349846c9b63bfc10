//! The task that decrypts a client's events, in order.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use tim_wire::Encoding;
use tokio::sync::mpsc;

use super::host::BACKOFF_MAX;
use super::{Encryption, Shared};
use crate::messenger::Update;
use crate::{Confirm, Confirmation, Event, Events};

/// The backlog's capacity, as a multiple of `Limits::events_max`.
const BACKLOG_FACTOR: usize = 16;

pub(super) fn decrypt(encryption: &Encryption, input: Events, confirm: Confirm, events_max: usize) -> Events {
    let (output, queue) = mpsc::channel(events_max);
    let task = Decrypter {
        shared: Arc::downgrade(&encryption.0),
        input,
        backlog: VecDeque::new(),
        events_max,
        encoding: encryption.client().encoding,
        is_closed: false,
    };
    tokio::spawn(task.run(output, confirm));
    Events { queue }
}

struct Decrypter {
    /// Weak, so that dropping the application's handles closes the client.
    shared: Weak<Shared>,
    input: Events,
    /// The events that arrived while a key was being fetched. The client reads no response while its own
    /// queue is full.
    backlog: VecDeque<Event>,
    events_max: usize,
    encoding: Encoding,
    is_closed: bool,
}

impl Decrypter {
    async fn run(mut self, output: mpsc::Sender<Event>, confirm: Confirm) {
        while let Some(mut event) = self.next().await {
            let Some(encryption) = self.shared.upgrade().map(Encryption) else {
                return;
            };
            if !self.decrypt(&encryption, &mut event).await {
                continue;
            }
            let confirmation = confirmation(&event);
            let is_duplicate = confirmation.is_some() && event.messages().is_empty();
            if !is_duplicate && output.send(event).await.is_err() {
                return;
            }
            let Some(confirmation) = confirmation else {
                continue;
            };
            let client = encryption.client().clone();
            match confirm {
                Confirm::ByApplication if !is_duplicate => {}
                Confirm::After(delay) => drop(tokio::spawn(async move {
                    tokio::time::sleep(delay).await;
                    client.confirm(confirmation).await;
                })),
                _ => client.confirm(confirmation).await,
            }
        }
    }

    async fn next(&mut self) -> Option<Event> {
        match self.backlog.pop_front() {
            Some(event) => Some(event),
            None => self.input.next().await,
        }
    }

    /// Retries until it succeeds, or returns false once the client is closed. The delivery then stays
    /// unconfirmed. It also returns false for a forged event.
    async fn decrypt(&mut self, encryption: &Encryption, event: &mut Event) -> bool {
        let (messages, live) = match event {
            Event::Message { message, .. } | Event::Echo(message) => (std::slice::from_mut(message), true),
            Event::OfflineBatch { messages, .. } => (messages.as_mut_slice(), false),
            Event::Frame(_) => {
                super::standby::observe(encryption, event);
                return !self.buffering(is_forged(encryption, event)).await;
            }
            _ => return true,
        };
        loop {
            match self.buffering(encryption.decrypt_delivery(messages, live)).await {
                Ok(()) => return true,
                Err(error) => tracing::warn!(%error, "cannot fetch the keys of a delivery"),
            }
            // Only this task holds the client if the application has dropped its handles.
            if self.is_closed || Arc::strong_count(&encryption.0) == 1 {
                return false;
            }
            self.buffering(tokio::time::sleep(BACKOFF_MAX)).await;
        }
    }

    /// Moves arriving events to the backlog until `work` is done. A long backlog takes no more transient
    /// events.
    async fn buffering<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            let has_room = self.backlog.len() < self.events_max.saturating_mul(BACKLOG_FACTOR);
            tokio::select! {
                biased;
                result = &mut work => return result,
                event = self.input.next(), if has_room && !self.is_closed => match event {
                    Some(event) if self.backlog.len() >= self.events_max && is_transient(&event, self.encoding) => {}
                    Some(event) => self.backlog.push_back(event),
                    None => self.is_closed = true,
                },
            }
        }
    }
}

/// Pieces are never encrypted, so only the server can be the author of one in an encrypted conversation.
async fn is_forged(encryption: &Encryption, event: &Event) -> bool {
    match encryption.client().updates(event).pop() {
        Some(Update::Piece { key, .. }) => encryption.device().await.known_encrypted(&(&key.chat).into()),
        _ => false,
    }
}

fn confirmation(event: &Event) -> Option<Confirmation> {
    match event {
        Event::Message { confirmation, .. } | Event::OfflineBatch { confirmation, .. } => *confirmation,
        _ => None,
    }
}

fn is_transient(event: &Event, encoding: Encoding) -> bool {
    use Event::{BigData, BinaryStream, Frame, Message, Presence, Stream};
    match event {
        Message { message, .. } => message.od_type == tim_wire::structs::operation::STREAM,
        Frame(frame) => Update::of_frame(frame, encoding) != Some(Update::Rewind),
        other => matches!(other, Presence(_) | Stream(_) | BinaryStream(_) | BigData(_)),
    }
}
