//! Accounts that receive messages and are deleted. A message is a row of its account.

use std::collections::{BTreeMap, BTreeSet};

use tim_core::id::{ConversationId, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_core::repartition::{Phase, Rollback, abandoned};

use super::Bug;
use super::server::Commit;
use super::world::World;
use crate::database::disk::DELETED;
use crate::database::fence::Key;
use crate::event::DatabaseIndex;

const ACCOUNTS: usize = 24;
const OLD_MESSAGES: usize = 12;
/// Every batch of a scan has an account of each wave of deletions.
const WAVE_STRIDE: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Erasure {
    Requested,
    /// The database that serves the account has deleted its rows.
    Deleted,
    Complete,
}

#[derive(Default)]
pub(super) struct Clients {
    /// The acknowledged messages of each account.
    pub(super) messages: BTreeMap<Key, BTreeSet<ConversationId>>,
    pub(super) erasures: BTreeMap<Key, Erasure>,
    sent: usize,
    /// Chooses the account of the next message.
    turn: usize,
}

impl Clients {
    pub(super) fn are_erased(&self) -> bool {
        self.erasures
            .values()
            .all(|erasure| *erasure == Erasure::Complete)
    }

    /// Excuses what a crashed server had acknowledged and not flushed. The erasures are repeated.
    pub(super) fn forget(&mut self, lost: Vec<Commit>) {
        for commit in lost {
            match commit {
                Commit::Message(key, message) => {
                    self.messages.entry(key).or_default().remove(&message);
                }
                Commit::Deletion(key) => {
                    self.erasures.insert(key, Erasure::Requested);
                }
            }
        }
    }
}

fn key(account: usize) -> Key {
    Key::Account(account, Slot(account as u32 * SLOT_COUNT / ACCOUNTS as u32))
}

/// Returns the keys of the accounts in these slots, in order.
pub(super) fn keys_in(from: Slot, until: Slot) -> Vec<Key> {
    let keys = (0..ACCOUNTS).map(key);
    keys.filter(|key| (from..until).contains(&key.slot())).collect()
}

impl World {
    pub(super) fn create_accounts(&mut self) {
        for account in 0..ACCOUNTS {
            if let Some(database) = self.writable(key(account)) {
                // The accounts that get deleted are small, so that they free little space on a full disk.
                let is_doomed = account % WAVE_STRIDE < 2;
                for _ in 0..if is_doomed { 1 } else { OLD_MESSAGES } {
                    self.store_message(database, account);
                }
            }
        }
    }

    pub(super) fn delete_accounts(&mut self, wave: usize) {
        let accounts = (wave..ACCOUNTS).step_by(WAVE_STRIDE);
        let requests = accounts.map(|account| (key(account), Erasure::Requested));
        self.clients.erasures.extend(requests);
    }

    pub(super) fn run_clients(&mut self) {
        // The stride is coprime to the number of accounts, and changes the database often.
        let turns = (self.clients.turn + 1..).take(ACCOUNTS);
        let mut accounts = turns.map(|turn| (turn, turn * 7 % ACCOUNTS));
        if let Some((turn, account)) =
            accounts.find(|(_, account)| !self.clients.erasures.contains_key(&key(*account)))
        {
            self.clients.turn = turn;
            self.send(account);
        }
        if !self.clients.are_erased() {
            for (key, erasure) in self.clients.erasures.clone() {
                self.erase(key, erasure);
            }
        }
    }

    /// Returns the database that accepts a write to a key now.
    fn writable(&self, key: Key) -> Option<DatabaseIndex> {
        let mut databases = self.databases.iter();
        databases.position(|database| !database.down && database.admits(key, None, true).is_ok())
    }

    fn send(&mut self, account: usize) {
        let Some(database) = self.writable(key(account)) else {
            return;
        };
        let server = self.server_of(database);
        if !self.servers[server].grow(database, self.databases[database].size() + 1) {
            return self.check_refusal(server);
        }
        let message = self.store_message(database, account);
        let server = &mut self.servers[server];
        server.refusing_since = None;
        server.unflushed.push(Commit::Message(key(account), message));
    }

    fn store_message(&mut self, database: DatabaseIndex, account: usize) -> ConversationId {
        self.clients.sent += 1;
        let message = ConversationId((self.clients.sent as u128).to_be_bytes());
        let key = key(account);
        let database = &mut self.databases[database];
        database.enlist(account, message);
        database.raise_version(key, database.is_marked(key));
        self.clients.messages.entry(key).or_default().insert(message);
        message
    }

    fn erase(&mut self, key: Key, erasure: Erasure) {
        let Some(index) = self.writable(key) else {
            return;
        };
        if erasure == Erasure::Requested {
            let database = &mut self.databases[index];
            database.delete(
                key,
                database.is_marked(key) && self.bug != Some(Bug::DeletionNotRecorded),
            );
            self.servers[self.server_of(index)]
                .unflushed
                .push(Commit::Deletion(key));
            self.clients.erasures.insert(key, Erasure::Deleted);
        } else if erasure == Erasure::Deleted
            && self.databases[index].changes.get(&key) != Some(&DELETED)
            && !self.has_undrained_copy()
        {
            self.clients.erasures.insert(key, Erasure::Complete);
            self.check_erased(key);
        }
    }

    /// Returns whether some database may hold a copy that no drain reaches.
    fn has_undrained_copy(&self) -> bool {
        let is_drained = match self.phase() {
            Phase::Switched | Phase::RollingBack(Rollback::CatchingUp) => true,
            phase => phase.can_cancel() || phase.is_final() || matches!(phase, Phase::Undoing(_)),
        };
        !is_drained || self.is_rewound || !abandoned::holders(&self.control).is_empty()
    }
}
