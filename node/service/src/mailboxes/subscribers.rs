//! The connections of this node that have subscribed to each mailbox.

use super::Mailboxes;
use crate::error::Error;
use crate::invalidations::invalidated;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::task::Context;
use tim_core::journal::{Kind, Update};
use tim_core::mailbox::MailboxId;
use tim_core::placement;
use tim_node_runtime::coalescing::CoalescingQueue;
use tim_telemetry::{UpDownCounter, names, up_down_counter};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

#[derive(Debug)]
pub(super) struct Subscribers {
    subscribed: Mutex<BTreeMap<Key, Subscribed>>,
    /// The mailboxes whose owner must learn whether this node has subscribers.
    pub(super) registrations: CoalescingQueue<MailboxId, ()>,
    places: Arc<Semaphore>,
    count: UpDownCounter,
}

/// A mailbox with its hash, by which the journal names it.
type Key = (u64, MailboxId);

fn key(id: MailboxId) -> Key {
    (placement::hash(&id.0), id)
}

#[derive(Debug, Default)]
struct Subscribed {
    inboxes: Vec<Arc<Inbox>>,
    /// Whether a change has been announced since the journal's last invalidation.
    is_announced: bool,
}

/// The mailboxes that one connection must read again.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    changed: Mutex<HashSet<MailboxId>>,
    /// These can wait for its next check.
    doubtful: Mutex<HashSet<MailboxId>>,
    waker: AtomicWaker,
}

impl Inbox {
    fn wake(&self, id: MailboxId) {
        self.changed.lock().insert(id);
        self.waker.wake();
    }

    pub(super) fn doubt(&self, id: MailboxId) {
        self.doubtful.lock().insert(id);
    }

    pub(super) fn take_doubtful(&self) -> HashSet<MailboxId> {
        std::mem::take(&mut *self.doubtful.lock())
    }

    /// Takes the changed mailboxes, and registers the task to be woken for more.
    pub(super) fn take(&self, context: &Context<'_>) -> HashSet<MailboxId> {
        self.waker.register(context.waker());
        std::mem::take(&mut *self.changed.lock())
    }
}

impl Subscribers {
    pub(super) fn new(subscriptions_max: u32) -> Self {
        Self {
            subscribed: Mutex::default(),
            registrations: CoalescingQueue::default(),
            places: Arc::new(Semaphore::new(subscriptions_max as usize)),
            count: up_down_counter(&names::MAILBOX_SUBSCRIPTION_COUNT),
        }
    }

    pub(super) fn contains(&self, id: MailboxId) -> bool {
        self.subscribed.lock().contains_key(&key(id))
    }

    pub(super) fn mailboxes(&self) -> Vec<MailboxId> {
        self.subscribed.lock().keys().map(|(_, id)| *id).collect()
    }

    /// Queues an update of the mailbox's owner.
    pub(super) fn register(&self, id: MailboxId) {
        self.registrations.push(id, |()| ());
    }

    /// Wakes a mailbox's subscribers, and returns whether it has any.
    pub(super) fn notify(&self, id: MailboxId) -> bool {
        let mut all = self.subscribed.lock();
        let Some(subscribed) = all.get_mut(&key(id)) else {
            return false;
        };
        subscribed.is_announced = true;
        for inbox in &subscribed.inboxes {
            inbox.wake(id);
        }
        true
    }

    /// Wakes the subscribers of all invalidated mailboxes: an announcement may have been that of another
    /// change. After a reset they wait for their next check, which spreads the reads.
    pub(super) fn repair(&self, update: &Update) {
        // Several commits may have the same invalidation.
        for hashes in invalidated(update, Kind::Mailbox).collect::<HashSet<_>>() {
            let keys = (*hashes.start(), MailboxId([0; 32]))..=(*hashes.end(), MailboxId([u8::MAX; 32]));
            for ((_, id), subscribed) in self.subscribed.lock().range_mut(keys) {
                if matches!(update, Update::Reset) {
                    subscribed.inboxes.iter().for_each(|inbox| inbox.doubt(*id));
                } else {
                    subscribed.inboxes.iter().for_each(|inbox| inbox.wake(*id));
                    if !subscribed.is_announced {
                        self.register(*id);
                    }
                }
                subscribed.is_announced = false;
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
            .subscribed
            .lock()
            .entry(key(id))
            .or_default()
            .inboxes
            .push(Arc::clone(inbox));
        subscribers.register(id);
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
        let mut all = subscribers.subscribed.lock();
        if let Some(others) = all.get_mut(&key(self.id)) {
            others.inboxes.retain(|inbox| !Arc::ptr_eq(inbox, &self.inbox));
            if others.inboxes.is_empty() {
                all.remove(&key(self.id));
                subscribers.register(self.id);
            }
        }
        subscribers.count.add(-1, &[]);
    }
}
