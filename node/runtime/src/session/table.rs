//! The sessions of this node by ID, sharded so that posts seldom contend for a lock.

use super::Input;
use crate::session::Mailbox;
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tim_core::id::SessionId;

/// Shards of the table. IDs are random, so they spread evenly.
const PARTS: usize = 64;

/// All logged-in sessions.
#[derive(Debug)]
pub struct SessionTable {
    parts: Vec<RwLock<HashMap<SessionId, Arc<Mailbox>>>>,
    count: AtomicUsize,
    /// Admin connections that push to streams. They have mailboxes but do not count as sessions.
    guests: RwLock<HashMap<SessionId, Arc<Mailbox>>>,
}

impl Default for SessionTable {
    fn default() -> Self {
        Self {
            parts: (0..PARTS).map(|_| RwLock::default()).collect(),
            count: AtomicUsize::new(0),
            guests: RwLock::default(),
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

    pub fn contains(&self, session: SessionId) -> bool {
        self.part(session).read().contains_key(&session)
    }

    /// Returns whether a session is on this node. With a non-zero `answer_limit_ms`, also pings its client, and the
    /// session ends unless the client responds in that time.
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
}
