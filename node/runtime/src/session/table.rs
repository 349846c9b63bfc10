//! The sessions of this node by ID, sharded so that posts seldom contend for a lock.

use super::Input;
use crate::batcher::Batcher;
use crate::session::Mailbox;
use parking_lot::{Mutex, RwLock};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tim_core::dispatch::Dispatcher;
use tim_core::id::SessionId;
use tokio::time::Instant;

/// Shards of the table. IDs are random, so they spread evenly.
const PARTS: usize = 64;
/// The longest that an input is deferred.
const DEFERRAL: Duration = Duration::from_millis(100);
/// Sessions whose deferral ends within this time are woken together.
const FLUSH_INTERVAL: Duration = Duration::from_millis(5);

/// All logged-in sessions.
#[derive(Debug)]
pub struct SessionTable {
    /// Indexes them by account and by room.
    pub dispatcher: Mutex<Dispatcher>,
    parts: Vec<RwLock<HashMap<SessionId, Arc<Mailbox>>>>,
    count: AtomicUsize,
    /// Admin connections that push to streams. They have mailboxes but do not count as sessions.
    guests: RwLock<HashMap<SessionId, Arc<Mailbox>>>,
    /// The mailboxes with deferred inputs, in order of their deadlines.
    deferred: Arc<Batcher<(Instant, Arc<Mailbox>)>>,
}

impl Default for SessionTable {
    fn default() -> Self {
        Self {
            dispatcher: Mutex::default(),
            parts: (0..PARTS).map(|_| RwLock::default()).collect(),
            count: AtomicUsize::new(0),
            guests: RwLock::default(),
            deferred: Arc::new(Batcher::new(1)),
        }
    }
}

impl SessionTable {
    fn part(&self, session: SessionId) -> &RwLock<HashMap<SessionId, Arc<Mailbox>>> {
        // The modulus keeps the index in bounds.
        &self.parts[usize::try_from(session.0 % PARTS as u64).unwrap_or(0)]
    }

    pub fn insert(&self, session: SessionId, mailbox: Arc<Mailbox>) {
        if self.part(session).write().insert(session, mailbox).is_none() {
            self.count.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub fn remove(&self, session: SessionId) {
        if self.part(session).write().remove(&session).is_some() {
            self.count.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Adds a mailbox that receives posts but does not count as a session.
    pub fn insert_guest(&self, guest: SessionId, mailbox: Arc<Mailbox>) {
        self.guests.write().insert(guest, mailbox);
    }

    pub fn remove_guest(&self, guest: SessionId) {
        self.guests.write().remove(&guest);
    }

    /// Posts to a session, or returns the input if the session is not on this node.
    pub fn post(&self, session: SessionId, input: Input) -> Result<(), Input> {
        let mailbox = self.part(session).read().get(&session).cloned();
        match mailbox.or_else(|| self.guests.read().get(&session).cloned()) {
            Some(mailbox) => mailbox.post(input),
            None => Err(input),
        }
    }

    /// Like [`Self::post`], but the session takes the input with its next one, or after 100 ms. The order is
    /// kept.
    pub(crate) fn post_deferred(&self, session: SessionId, input: Input) -> Result<(), Input> {
        let Some(mailbox) = self.part(session).read().get(&session).cloned() else {
            return Err(input);
        };
        if mailbox.post_deferred(input)? {
            let job = (Instant::now() + DEFERRAL, mailbox);
            self.deferred.add(job, Duration::ZERO, usize::MAX, |jobs| async {
                for (deadline, mailbox) in jobs {
                    if deadline > Instant::now() + FLUSH_INTERVAL {
                        tokio::time::sleep_until(deadline).await;
                    }
                    mailbox.flush();
                }
            });
        }
        Ok(())
    }

    pub fn contains(&self, session: SessionId) -> bool {
        self.part(session).read().contains_key(&session)
    }

    /// Returns whether a session is on this node. With a non-zero `answer_limit_ms`, also pings its client,
    /// and the session ends unless the client responds in that time.
    pub fn is_there(&self, session: SessionId, answer_limit_ms: u64) -> bool {
        match answer_limit_ms {
            0 => self.contains(session),
            answer_limit_ms => self.post(session, Input::Probe { answer_limit_ms }).is_ok(),
        }
    }

    pub fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    pub fn ids(&self) -> Vec<SessionId> {
        self.parts
            .iter()
            .flat_map(|part| part.read().keys().copied().collect::<Vec<_>>())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::CloseReason;
    use std::future::poll_fn;
    use tokio::time::{sleep, timeout};

    #[test]
    fn post_to_an_unknown_session_returns_the_input() {
        let table = SessionTable::default();
        let mailbox = Arc::new(Mailbox::default());
        table.insert(SessionId(5), Arc::clone(&mailbox));
        assert!(
            table
                .post(SessionId(5), Input::Close(CloseReason::Restart))
                .is_ok()
        );
        assert!(
            table
                .post(SessionId(6), Input::Close(CloseReason::Restart))
                .is_err()
        );
        assert_eq!((mailbox.length(), table.count()), (1, 1));
        mailbox.close();
        assert!(
            table
                .post(SessionId(5), Input::Close(CloseReason::Restart))
                .is_err()
        );
        table.remove(SessionId(5));
        table.remove(SessionId(5));
        assert_eq!(table.count(), 0);
    }

    #[test]
    fn guests_are_posted_to_and_not_counted() {
        let table = SessionTable::default();
        let mailbox = Arc::new(Mailbox::default());
        table.insert_guest(SessionId(7), Arc::clone(&mailbox));
        assert!(table.post(SessionId(7), Input::Resume).is_ok());
        assert_eq!((mailbox.length(), table.count(), table.ids().len()), (1, 0, 0));
        assert!(!table.contains(SessionId(7)));
        table.remove_guest(SessionId(7));
        assert!(table.post(SessionId(7), Input::Resume).is_err());
    }

    fn open(table: &SessionTable, session: u64) -> Arc<Mailbox> {
        let mailbox = Arc::new(Mailbox::default());
        table.insert(SessionId(session), Arc::clone(&mailbox));
        mailbox
    }

    fn numbered(answer_limit_ms: u64) -> Input {
        Input::Probe { answer_limit_ms }
    }

    fn defer(table: &SessionTable, session: u64, number: u64) -> bool {
        table.post_deferred(SessionId(session), numbered(number)).is_ok()
    }

    /// Waits until the session is woken. Returns the numbers of its inputs, and the time since `began` in
    /// milliseconds.
    async fn take(mailbox: &Mailbox, began: Instant) -> (Vec<u64>, u128) {
        let mut inputs = Vec::new();
        let woken = poll_fn(|context| mailbox.poll_take(context, &mut inputs));
        timeout(10 * DEFERRAL, woken).await.unwrap();
        let numbers = inputs.into_iter().filter_map(|input| match input {
            Input::Probe { answer_limit_ms } => Some(answer_limit_ms),
            _ => None,
        });
        (numbers.collect(), began.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn deferred_inputs_wait_for_the_first_deadline_of_their_session() {
        let table = SessionTable::default();
        let began = Instant::now();
        let first = open(&table, 1);
        let second = open(&table, 2);
        assert!(defer(&table, 1, 10));
        sleep(DEFERRAL / 2).await;
        assert!(defer(&table, 1, 11) && defer(&table, 2, 20));
        assert_eq!(take(&first, began).await, (vec![10, 11], 100));
        assert_eq!(take(&second, began).await, (vec![20], 150));
        assert!(defer(&table, 1, 12));
        assert_eq!(take(&first, began).await, (vec![12], 250));
    }

    #[tokio::test(start_paused = true)]
    async fn post_releases_deferred_inputs_in_order_and_a_timer_does_not() {
        let table = SessionTable::default();
        let began = Instant::now();
        let mailbox = open(&table, 1);
        assert!(defer(&table, 1, 10));
        mailbox.ring();
        assert_eq!(take(&mailbox, began).await, (vec![], 0));
        assert!(table.post(SessionId(1), numbered(11)).is_ok());
        assert!(defer(&table, 1, 12));
        assert_eq!(take(&mailbox, began).await, (vec![10, 11, 12], 0));
        // The first deadline finds no input, and the session still wakes for a later one.
        let later = async {
            sleep(2 * DEFERRAL).await;
            assert!(defer(&table, 1, 13));
        };
        let (taken, ()) = futures::future::join(take(&mailbox, began), later).await;
        assert_eq!(taken, (vec![13], 300));
    }

    #[tokio::test(start_paused = true)]
    async fn deferred_post_to_an_ended_session_fails() {
        let table = SessionTable::default();
        let mailbox = open(&table, 1);
        assert!(defer(&table, 1, 10));
        assert_eq!(mailbox.close().len(), 1);
        assert!(!defer(&table, 1, 11) && !defer(&table, 2, 20));
    }
}
