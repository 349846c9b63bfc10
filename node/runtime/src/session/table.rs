//! The sessions of this node by ID, sharded so that posts seldom contend for a lock.

use super::held_reads::{self, HELD_MAX, HOLD, HeldRead};
use super::watch::{RoomActivity, Watch};
use super::{Hint, Input};
use crate::batcher::Batcher;
use crate::session::Mailbox;
use parking_lot::{Mutex, RwLock};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tim_core::dispatch::Dispatcher;
use tim_core::id::{AccountId, RoomId, SessionId};
use tim_wire::extension::event;
use tokio::time::Instant;

/// Shards of the table. IDs are random, so they spread evenly.
const PARTS: usize = 64;
/// The longest that an input is deferred.
const DEFERRAL: Duration = Duration::from_millis(100);
/// Sessions whose deferral ends within this time are woken together.
const FLUSH_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Debug)]
struct Entry {
    mailbox: Arc<Mailbox>,
    /// Set from the session's first `watch` on.
    watch: Option<Watch>,
}

/// All logged-in sessions.
#[derive(Debug)]
pub struct SessionTable {
    /// Indexes them by account and by room.
    pub dispatcher: Mutex<Dispatcher>,
    parts: Vec<RwLock<HashMap<SessionId, Entry>>>,
    count: AtomicUsize,
    /// Admin connections that push to streams. They have mailboxes but do not count as sessions.
    guests: RwLock<HashMap<SessionId, Arc<Mailbox>>>,
    /// The mailboxes with deferred inputs, in order of their deadlines.
    deferred: Arc<Batcher<(Instant, Arc<Mailbox>)>>,
    held_reads: Arc<Batcher<HeldRead>>,
}

impl Default for SessionTable {
    fn default() -> Self {
        Self {
            dispatcher: Mutex::default(),
            parts: (0..PARTS).map(|_| RwLock::default()).collect(),
            count: AtomicUsize::new(0),
            guests: RwLock::default(),
            deferred: Arc::new(Batcher::new(1)),
            held_reads: Arc::new(Batcher::new(1)),
        }
    }
}

impl SessionTable {
    fn part(&self, session: SessionId) -> &RwLock<HashMap<SessionId, Entry>> {
        // The modulus keeps the index in bounds.
        &self.parts[usize::try_from(session.0 % PARTS as u64).unwrap_or(0)]
    }

    fn mailbox(&self, session: SessionId) -> Option<Arc<Mailbox>> {
        let part = self.part(session).read();
        part.get(&session).map(|entry| Arc::clone(&entry.mailbox))
    }

    pub fn insert(&self, session: SessionId, mailbox: Arc<Mailbox>) {
        let entry = Entry { mailbox, watch: None };
        if self.part(session).write().insert(session, entry).is_none() {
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
        let mailbox = self.mailbox(session);
        match mailbox.or_else(|| self.guests.read().get(&session).cloned()) {
            Some(mailbox) => mailbox.post(input),
            None => Err(input),
        }
    }

    /// Like [`Self::post`], but the session takes the input with its next one, or after 100 ms. The order is
    /// kept.
    pub fn post_deferred(&self, session: SessionId, input: Input) -> Result<(), Input> {
        let Some(mailbox) = self.mailbox(session) else {
            return Err(input);
        };
        self.defer(mailbox, input)
    }

    fn defer(&self, mailbox: Arc<Mailbox>, input: Input) -> Result<(), Input> {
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

    /// Limits a session's `typing` and `read` events of other accounts to `room` and direct conversations. It
    /// applies to every event that is posted after it returns.
    pub fn watch(&self, session: SessionId, account: &AccountId, room: Option<&RoomId>) {
        if let Some(entry) = self.part(session).write().get_mut(&session) {
            entry.watch = Some(Watch::new(account, room));
        }
    }

    /// Returns whether a session has sent `watch`.
    pub fn is_watching(&self, session: SessionId) -> bool {
        let part = self.part(session).read();
        part.get(&session).is_some_and(|entry| entry.watch.is_some())
    }

    /// Posts an event to those of the sessions that want it. One that `may_wait` is deferred, and if it is a
    /// `read` event, it is first held to be merged. Returns false if it is dropped.
    pub(crate) fn post_hint(
        self: &Arc<Self>,
        sessions: impl Iterator<Item = SessionId>,
        hint: Hint,
        may_wait: bool,
    ) -> bool {
        // A position does not overtake the held ones when the node stops being busy.
        let held = (hint.event.kind == event::READ).then(|| self.held_reads.length());
        let Some(held) = held.filter(|held| may_wait || *held > 0) else {
            self.post_watched(sessions, hint, may_wait);
            return true;
        };
        if held >= HELD_MAX {
            return false;
        }
        let table = Arc::clone(self);
        let release = move |reads: Vec<HeldRead>| {
            for HeldRead { event, sessions } in held_reads::merge(reads) {
                table.post_watched(sessions.into_iter(), Hint::new(event, None), true);
            }
            std::future::ready(())
        };
        let read = HeldRead::new(hint.event, sessions);
        self.held_reads.add(read, HOLD, usize::MAX, release);
        true
    }

    fn post_watched(&self, sessions: impl Iterator<Item = SessionId>, hint: Hint, is_deferred: bool) {
        let activity = RoomActivity::of(&hint.event);
        let hint = Arc::new(hint);
        for mailbox in sessions.filter_map(|session| self.watching_mailbox(session, activity.as_ref())) {
            let input = Input::Hint(Arc::clone(&hint));
            // The session may have ended.
            let _ = if is_deferred {
                self.defer(mailbox, input)
            } else {
                mailbox.post(input)
            };
        }
    }

    /// Returns a session's mailbox, unless its `watch` drops this activity.
    fn watching_mailbox(&self, session: SessionId, activity: Option<&RoomActivity>) -> Option<Arc<Mailbox>> {
        let part = self.part(session).read();
        let entry = part.get(&session)?;
        let filter = entry.watch.zip(activity);
        let passes = filter.is_none_or(|(watch, activity)| watch.passes(activity));
        passes.then(|| Arc::clone(&entry.mailbox))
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
    use tim_wire::extension::TimEvent;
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

    /// Posts a reader's event in the room `one` to sessions 1 and 2.
    fn post_read(table: &Arc<SessionTable>, reader: &str, may_wait: bool) -> bool {
        let read = TimEvent {
            kind: event::READ.to_owned(),
            room: Some("one".to_owned()),
            account: Some(reader.to_owned()),
            mid: Some(1),
            ..TimEvent::default()
        };
        table.post_hint([1, 2].into_iter().map(SessionId), Hint::new(read, None), may_wait)
    }

    #[tokio::test(start_paused = true)]
    async fn held_reads_are_merged_and_then_filtered_before_the_mailbox() {
        let table = Arc::new(SessionTable::default());
        let began = Instant::now();
        let opens = open(&table, 1);
        let leaves = open(&table, 2);
        let alice = AccountId::new("alice").unwrap();
        let room = RoomId::new("one").unwrap();
        table.watch(SessionId(1), &alice, None);
        assert!(post_read(&table, "bob", true));
        sleep(HOLD / 2).await;
        assert!(post_read(&table, "carol", false));
        table.watch(SessionId(1), &alice, Some(&room));
        table.watch(SessionId(2), &alice, None);
        sleep(HOLD / 2 + FLUSH_INTERVAL).await;
        assert_eq!((opens.length(), leaves.length()), (1, 0));
        assert!(take(&opens, began).await.1 <= (HOLD + DEFERRAL).as_millis());
    }

    #[tokio::test(start_paused = true)]
    async fn held_reads_are_limited() {
        let table = Arc::new(SessionTable::default());
        let held = (0..=HELD_MAX).filter(|_| post_read(&table, "bob", true));
        assert_eq!(held.count(), HELD_MAX);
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
