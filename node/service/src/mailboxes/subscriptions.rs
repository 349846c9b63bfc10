//! The subscriptions of one connection. Each is a position, from which the connection reads whenever the
//! mailbox may have changed.

use super::Mailboxes;
use super::subscribers::{Inbox, Registration};
use crate::error::Error;
use futures::FutureExt as _;
use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;
use tim_catalogue::protocol::MAILBOX_FULL;
use tim_core::mailbox::{MailboxId, Position};
use tim_node_runtime::random;
use tim_wire::ErrorCode;
use tokio::time::{Instant, Sleep};

/// The most subscriptions of a connection.
pub(super) const SUBSCRIPTIONS_MAX: usize = 4_096;
/// The mean time between checks, which read the mailboxes whose announcement may have been lost: all of them
/// without the journal.
const CHECK_MS: u64 = 50_000;
/// The mean time until that check after a failed read.
const RETRY_MS: u64 = 3_000;

/// Names a subscription. A later one to the same mailbox has another number.
#[derive(Clone, Copy)]
pub(super) struct Ticket {
    pub(super) id: MailboxId,
    number: u64,
}

struct Subscription {
    number: u64,
    /// `None` during a read.
    position: Option<Position>,
    is_due: bool,
    _registration: Registration,
}

pub(super) struct Subscriptions {
    all: HashMap<MailboxId, Subscription>,
    /// Subscriptions that are due and have no read in progress.
    queue: VecDeque<MailboxId>,
    inbox: Arc<Inbox>,
    check: Pin<Box<Sleep>>,
    /// The day on which all were last read. That keeps them from expiring as unused.
    read_day: u32,
    last_number: u64,
}

fn after(mean_ms: u64) -> Instant {
    Instant::now() + Duration::from_millis(random::jittered_ms(mean_ms))
}

impl Subscriptions {
    pub(super) fn new(mailboxes: &Mailboxes) -> Self {
        Self {
            all: HashMap::new(),
            queue: VecDeque::new(),
            inbox: Arc::default(),
            check: Box::pin(tokio::time::sleep_until(after(CHECK_MS))),
            read_day: mailboxes.context().today,
            last_number: 0,
        }
    }

    /// Starts a subscription before its first read, so that it misses no change.
    pub(super) fn add(&mut self, mailboxes: &Arc<Mailboxes>, id: MailboxId) -> Result<Ticket, Error> {
        self.remove(&id);
        if self.all.len() >= SUBSCRIPTIONS_MAX {
            let detail =
                format!("a connection has at most {SUBSCRIPTIONS_MAX} subscriptions; use another one");
            return Err(Error::refused(ErrorCode::OverEntry, &MAILBOX_FULL, detail));
        }
        self.last_number += 1;
        let number = self.last_number;
        let subscription = Subscription {
            number,
            position: None,
            is_due: false,
            _registration: Registration::new(mailboxes, id, &self.inbox)?,
        };
        self.all.insert(id, subscription);
        Ok(Ticket { id, number })
    }

    pub(super) fn remove(&mut self, id: &MailboxId) {
        if self.all.remove(id).is_some_and(|removed| removed.is_due) {
            self.queue.retain(|queued| queued != id);
        }
    }

    pub(super) fn is_current(&self, ticket: Ticket) -> bool {
        self.all
            .get(&ticket.id)
            .is_some_and(|one| one.number == ticket.number)
    }

    /// Queues the subscriptions that have become due, and registers the task to be woken for more.
    pub(super) fn poll(&mut self, mailboxes: &Mailboxes, context: &mut Context<'_>) {
        let mut changed = self.inbox.take(context);
        while self.check.poll_unpin(context).is_ready() {
            self.check.as_mut().reset(after(CHECK_MS));
            changed.extend(self.inbox.take_doubtful());
            let today = mailboxes.context().today;
            if std::mem::replace(&mut self.read_day, today) != today {
                changed.extend(self.all.keys());
            }
        }
        for id in changed {
            if let Some(subscription) = self.all.get_mut(&id).filter(|one| !one.is_due) {
                subscription.is_due = true;
                self.queue.extend(subscription.position.is_some().then_some(id));
            }
        }
    }

    /// Returns the next subscription to read.
    pub(super) fn next_due(&mut self) -> Option<(Ticket, Position)> {
        let id = self.queue.pop_front()?;
        let subscription = self.all.get_mut(&id)?;
        subscription.is_due = false;
        let number = subscription.number;
        Some((Ticket { id, number }, subscription.position.take()?))
    }

    /// Ends the read of a current subscription.
    pub(super) fn resume(&mut self, id: MailboxId, position: Position, more: bool) {
        if let Some(subscription) = self.all.get_mut(&id) {
            subscription.position = Some(position);
            subscription.is_due |= more;
            self.queue.extend(subscription.is_due.then_some(id));
        }
    }

    pub(super) fn check_soon(&mut self, id: MailboxId) {
        self.inbox.doubt(id);
        let deadline = self.check.deadline().min(after(RETRY_MS));
        self.check.as_mut().reset(deadline);
    }
}
