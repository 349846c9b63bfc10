//! The records held for other peers, with quotas and expiry. Time is an input.

use crate::address::Subnet;
use crate::config::Limits;
use crate::record::{Record, Validator};
use libp2p_identity::PeerId;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const RATE_WINDOW: Duration = Duration::from_secs(10);
/// Bounds the rate limiter's memory. Further senders are refused until the window ends.
const SENDERS_PER_WINDOW: usize = 4_096;

/// The unit of quotas. Peer IDs are free to create, so the peers of a public subnet share one quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Sender {
    Subnet(Subnet),
    Peer(PeerId),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    Rate,
    Invalid,
    Outdated,
    Quota,
    Full,
}

type Key = Arc<[u8]>;

struct Held {
    record: Record,
    sender: Sender,
    expires: Instant,
}

pub(crate) struct Store {
    limits: Limits,
    validator: Validator,
    held: HashMap<Key, Held>,
    /// Each sender's keys in order of expiry. No set is empty.
    by_sender: HashMap<Sender, BTreeSet<(Instant, Key)>>,
    window_start: Instant,
    puts: HashMap<Sender, usize>,
}

impl Store {
    pub(crate) fn new(limits: Limits, validator: Validator, now: Instant) -> Self {
        Self {
            limits,
            validator,
            held: HashMap::new(),
            by_sender: HashMap::new(),
            window_start: now,
            puts: HashMap::new(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.held.len()
    }

    pub(crate) fn get(&self, key: &[u8], now: Instant) -> Option<&Record> {
        let held = self.held.get(key)?;
        (now < held.expires).then_some(&held.record)
    }

    pub(crate) fn put(
        &mut self,
        sender: Sender,
        key: &[u8],
        value: Vec<u8>,
        now: Instant,
    ) -> Result<(), Refusal> {
        self.count_put(sender, now)?;
        let record = Record::validate(&self.validator, key, value).map_err(|_| Refusal::Invalid)?;
        if self.held.get(key).is_some_and(|held| held.expires <= now) {
            self.remove(key);
        }
        let sender = match self.held.get(key) {
            Some(held) if held.record.supersedes(&record) => return Err(Refusal::Outdated),
            // The first sender stays charged. Otherwise a peer could replay a record and then have it
            // evicted.
            Some(held) => held.sender,
            None => self.make_room(sender).map(|()| sender)?,
        };
        self.remove(key);
        let key = Key::from(key);
        let expires = now + self.limits.record_ttl;
        self.by_sender
            .entry(sender)
            .or_default()
            .insert((expires, key.clone()));
        self.held.insert(
            key,
            Held {
                record,
                sender,
                expires,
            },
        );
        Ok(())
    }

    /// Frees the memory and quota of expired records.
    pub(crate) fn expire(&mut self, now: Instant) {
        let senders = self.by_sender.values();
        let expired = senders.flat_map(|keys| keys.iter().take_while(|(expires, _)| *expires <= now));
        for key in expired.map(|(_, key)| key.clone()).collect::<Vec<_>>() {
            self.remove(&key);
        }
    }

    fn count_put(&mut self, sender: Sender, now: Instant) -> Result<(), Refusal> {
        if now >= self.window_start + RATE_WINDOW {
            self.window_start = now;
            self.puts.clear();
        }
        if self.puts.len() >= SENDERS_PER_WINDOW && !self.puts.contains_key(&sender) {
            return Err(Refusal::Rate);
        }
        let puts = self.puts.entry(sender).or_default();
        if *puts >= self.limits.puts_per_sender {
            return Err(Refusal::Rate);
        }
        *puts += 1;
        Ok(())
    }

    /// Checks the sender's quota. A full store evicts from the largest sender, so that a few senders cannot
    /// lock out the rest.
    fn make_room(&mut self, sender: Sender) -> Result<(), Refusal> {
        let count = self.by_sender.get(&sender).map_or(0, BTreeSet::len);
        if count >= self.limits.records_per_sender {
            return Err(Refusal::Quota);
        }
        if self.held.len() >= self.limits.records {
            let largest = self.by_sender.values().max_by_key(|keys| keys.len());
            let oldest = largest
                .filter(|keys| keys.len() > count + 1)
                .and_then(BTreeSet::first);
            let (_, key) = oldest.cloned().ok_or(Refusal::Full)?;
            self.remove(&key);
        }
        Ok(())
    }

    fn remove(&mut self, key: &[u8]) {
        if let Some((key, held)) = self.held.remove_entry(key)
            && let Some(keys) = self.by_sender.get_mut(&held.sender)
        {
            keys.remove(&(held.expires, key));
            if keys.is_empty() {
                self.by_sender.remove(&held.sender);
            }
        }
    }
}
