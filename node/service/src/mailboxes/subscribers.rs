//! The connections of this node that have subscribed to each mailbox.

use super::Mailboxes;
use crate::error::Error;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::task::Context;
use tim_core::mailbox::MailboxId;
use tim_telemetry::{UpDownCounter, names, up_down_counter};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

#[derive(Debug)]
pub(super) struct Subscribers {
    inboxes: Mutex<HashMap<MailboxId, Vec<Arc<Inbox>>>>,
    places: Arc<Semaphore>,
    count: UpDownCounter,
}

/// The mailboxes that one connection must read again.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    changed: Mutex<HashSet<MailboxId>>,
    waker: AtomicWaker,
}

impl Inbox {
    /// Takes the changed mailboxes, and registers the task to be woken for more.
    pub(super) fn take(&self, context: &Context<'_>) -> HashSet<MailboxId> {
        self.waker.register(context.waker());
        std::mem::take(&mut *self.changed.lock())
    }
}

impl Subscribers {
    pub(super) fn new(subscriptions_max: u32) -> Self {
        Self {
            inboxes: Mutex::default(),
            places: Arc::new(Semaphore::new(subscriptions_max as usize)),
            count: up_down_counter(&names::MAILBOX_SUBSCRIPTION_COUNT),
        }
    }

    pub(super) fn notify(&self, ids: impl Iterator<Item = MailboxId>) {
        let inboxes = self.inboxes.lock();
        for id in ids {
            for inbox in inboxes.get(&id).into_iter().flatten() {
                inbox.changed.lock().insert(id);
                inbox.waker.wake();
            }
        }
    }
}

/// Routes a mailbox's changes to an inbox until it is dropped.
pub(super) struct Registration {
    mailboxes: Arc<Mailboxes>,
    id: MailboxId,
    inbox: Arc<Inbox>,
    _place: OwnedSemaphorePermit,
}

impl Registration {
    pub(super) fn new(mailboxes: &Arc<Mailboxes>, id: MailboxId, inbox: &Arc<Inbox>) -> Result<Self, Error> {
        let subscribers = &mailboxes.subscribers;
        let place = Arc::clone(&subscribers.places).try_acquire_owned().map_err(|_| {
            let key = "mailboxes.subscriptions_per_node_max";
            mailboxes.runtime.metrics.limit_reached(key);
            Error::overloaded(&format!(
                "this node has reached {key}; retry later, or fetch without subscribe"
            ))
        })?;
        subscribers
            .inboxes
            .lock()
            .entry(id)
            .or_default()
            .push(Arc::clone(inbox));
        subscribers.count.add(1, &[]);
        Ok(Self {
            mailboxes: Arc::clone(mailboxes),
            id,
            inbox: Arc::clone(inbox),
            _place: place,
        })
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let subscribers = &self.mailboxes.subscribers;
        let mut inboxes = subscribers.inboxes.lock();
        if let Some(others) = inboxes.get_mut(&self.id) {
            others.retain(|inbox| !Arc::ptr_eq(inbox, &self.inbox));
            if others.is_empty() {
                inboxes.remove(&self.id);
            }
        }
        subscribers.count.add(-1, &[]);
    }
}
