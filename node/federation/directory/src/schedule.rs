//! The local peer's own records and when each is published next. Time is an input.

use crate::config::Limits;
use crate::error::Error;
use crate::record::Record;
use std::collections::{BTreeSet, HashMap};
use tim_core::backoff::Backoff;
use tokio::time::Instant;

const RUNNING_MAX: usize = 4;
const BACKOFF: Backoff = Backoff::from_millis(2_000, 600_000);

#[derive(Debug, Clone, Copy)]
pub(crate) enum Priority {
    Change,
    Background,
}

/// One publication of a record.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) key: Vec<u8>,
    pub(crate) record: Record,
    generation: u64,
}

struct Entry {
    record: Record,
    /// Distinguishes the attempts of this entry from those of the entry that it replaced.
    generation: u64,
    due: Instant,
    failures: u32,
}

pub(crate) struct Schedule {
    limits: Limits,
    entries: HashMap<Vec<u8>, Entry>,
    changes: BTreeSet<(Instant, Vec<u8>)>,
    background: BTreeSet<(Instant, Vec<u8>)>,
    unconfirmed: BTreeSet<u64>,
    generation: u64,
    running: usize,
    next_start: Instant,
}

impl Schedule {
    pub(crate) fn new(limits: Limits, now: Instant) -> Self {
        Self {
            limits,
            entries: HashMap::new(),
            changes: BTreeSet::new(),
            background: BTreeSet::new(),
            unconfirmed: BTreeSet::new(),
            generation: 0,
            running: 0,
            next_start: now,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn unconfirmed(&self) -> usize {
        self.unconfirmed.len()
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&Record> {
        self.entries.get(key).map(|entry| &entry.record)
    }

    pub(crate) fn insert(
        &mut self,
        key: &[u8],
        record: Record,
        priority: Priority,
        now: Instant,
    ) -> Result<(), Error> {
        match self.get(key) {
            Some(current) if current.supersedes(&record) => return Err(Error::Superseded(current.clone())),
            None if self.len() >= self.limits.published => return Err(Error::Full),
            _ => self.remove(key),
        }
        self.generation += 1;
        self.unconfirmed.insert(self.generation);
        let entry = Entry {
            record,
            generation: self.generation,
            due: now,
            failures: 0,
        };
        self.entries.insert(key.to_vec(), entry);
        match priority {
            Priority::Change => self.changes.insert((now, key.to_vec())),
            Priority::Background => self.background.insert((now, key.to_vec())),
        };
        Ok(())
    }

    pub(crate) fn remove(&mut self, key: &[u8]) {
        if let Some((key, entry)) = self.entries.remove_entry(key) {
            let queued = (entry.due, key);
            self.changes.remove(&queued);
            self.background.remove(&queued);
            self.unconfirmed.remove(&entry.generation);
        }
    }

    /// Ends the backoff of the records whose publication has failed.
    pub(crate) fn retry_failed(&mut self, now: Instant) {
        for (mut due, key) in std::mem::take(&mut self.background) {
            if let Some(entry) = self.entries.get_mut(&key)
                && self.unconfirmed.contains(&entry.generation)
            {
                due = due.min(now);
                entry.due = due;
                entry.failures = 0;
            }
            self.background.insert((due, key));
        }
    }

    /// Returns the earliest time at which [`start`](Self::start) returns an attempt.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        let (due, _) = self.changes.first().or(self.background.first())?;
        (self.running < RUNNING_MAX).then_some(self.next_start.max(*due))
    }

    pub(crate) fn start(&mut self, now: Instant) -> Option<Attempt> {
        self.next_due().filter(|due| *due <= now)?;
        let (_, key) = self.changes.pop_first().or_else(|| self.background.pop_first())?;
        let entry = self.entries.get(&key)?;
        self.running += 1;
        self.next_start = now + self.limits.publish_gap;
        Some(Attempt {
            key,
            record: entry.record.clone(),
            generation: entry.generation,
        })
    }

    /// Schedules the next attempt. Returns false if the record was replaced or removed meanwhile.
    pub(crate) fn finish(&mut self, attempt: &Attempt, result: &Result<usize, Error>, now: Instant) -> bool {
        self.running -= 1;
        let entry = self.entries.get_mut(&attempt.key);
        let Some(entry) = entry.filter(|entry| entry.generation == attempt.generation) else {
            return false;
        };
        match result {
            Err(Error::Superseded(_)) => {
                self.remove(&attempt.key);
                return true;
            }
            Ok(_) => {
                entry.due = now + self.limits.republish_interval;
                entry.failures = 0;
                self.unconfirmed.remove(&entry.generation);
            }
            Err(_) => {
                entry.due = now + BACKOFF.delay(entry.failures).min(self.limits.republish_interval);
                entry.failures = entry.failures.saturating_add(1);
                self.unconfirmed.insert(entry.generation);
            }
        }
        self.background.insert((entry.due, attempt.key.clone()));
        true
    }
}
