//! Mailboxes: one-way logs that belong to keys instead of accounts.
//!
//! A mailbox has one log per data centre of origin, and a [`Position`] has one number per log. Each log
//! arrives everywhere in order, so a position never skips an entry. The rest of the state merges by union or
//! maximum.
//!
//! Nothing here records a time finer than a day, which could link a mailbox to an account's activity.

mod page;
mod position;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use page::{PAGE_BYTES, PAGE_ENTRIES, Page, Shipment, Span, page_length};
pub use position::{Position, Stamp};

/// How many of the latest puts are recognised when they are repeated.
pub const RECENT_PUTS: usize = 32;
/// The length of a token period. A token is valid in its period and the next.
pub const PERIOD_DAYS: u32 = 30;
/// Seconds per day.
pub const DAY_SECONDS: u64 = 86_400;

/// A deleted mailbox's tombstone is kept until every token for it has expired.
const TOMBSTONE_DAYS: u32 = 2 * PERIOD_DAYS + 1;
/// The bits of a sequence number below its Unix seconds.
const COUNTER_BITS: u32 = 24;

/// An Ed25519 public key.
pub type Key = [u8; 32];

/// The hash of a mailbox's read key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MailboxId(pub [u8; 32]);

/// Omits the ID, so that it cannot reach a log.
impl fmt::Debug for MailboxId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("MailboxId(..)")
    }
}

/// A stored entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Its position.
    pub stamp: Stamp,
    pub data: Bytes,
}

/// The extent of one origin's log. `floor <= cleared <= head`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Log {
    /// The newest entry.
    head: u64,
    /// The newest deleted entry.
    floor: u64,
    /// No entry is stored up to here.
    cleared: u64,
}

/// A write key that allows one put.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Invitation {
    key: Key,
    last_day: u32,
}

/// The state of a mailbox. Days count from the Unix epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mailbox {
    /// More than one only if data centres accepted different keys while they were cut off.
    writers: BTreeSet<Key>,
    invitation: Option<Invitation>,
    logs: BTreeMap<u8, Log>,
    used_day: u32,
    deleted_day: Option<u32>,
    /// Hashes of the latest entries.
    recent: VecDeque<[u8; 8]>,
    /// The total size of the entries.
    pub bytes: u64,
    /// The number of entries.
    pub entries: u32,
    /// Whether rows of deleted entries remain, because their range was being copied.
    pub has_garbage: bool,
}

/// The configured limits of one mailbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// The maximum total size of its entries.
    pub bytes: u64,
    /// The maximum number of its entries.
    pub entries: u32,
    /// How long an entry is kept.
    pub entry_days: u32,
    /// How long the mailbox is kept after its last use.
    pub idle_days: u32,
}

/// Where and when an operation is decided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Context {
    /// This data centre's number, or 0.
    pub origin: u8,
    /// The current day.
    pub today: u32,
    /// When this process started, in Unix seconds. New entries are numbered from here, so that a database
    /// that was restored from a backup does not repeat numbers that readers have passed.
    pub started_seconds: u64,
    pub limits: Limits,
}

/// A change to a mailbox. The caller has checked signatures and tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Creates the mailbox, unless it exists.
    Create {
        /// The write key.
        key: Key,
        /// Makes the key an invitation that is valid through this day.
        last_day: Option<u32>,
    },
    /// Appends an entry.
    Put {
        /// The caller's key, or `None` for the read key.
        key: Option<Key>,
        /// The key that replaces an invitation's.
        new_key: Option<Key>,
        data: Bytes,
    },
    /// Deletes the entries up to a position.
    Trim(Position),
    /// Deletes the mailbox.
    Delete,
    /// Records that the mailbox was read today.
    Touch,
    /// Applies the limits on age.
    Expire,
    /// Merges another data centre's copy.
    Merge(Box<Shipment>),
    /// Applies an operation unless it would add a mailbox or an entry, which is [`Refusal::Full`]. A retry
    /// thus succeeds.
    WithoutGrowth(Box<Operation>),
}

impl Operation {
    /// Returns whether it can give the mailbox's subscribers something to read.
    #[must_use]
    pub fn wakes_readers(&self) -> bool {
        !matches!(self, Self::Touch | Self::Trim(_))
    }
}

/// Why an operation is refused. Nothing has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// There is no such mailbox.
    NotFound,
    /// The mailbox was deleted or has expired.
    Deleted,
    /// The key is not a write key.
    Denied,
    /// The mailbox has reached a size limit.
    Full,
    /// Another key has replaced the invitation's.
    InvitationUsed,
    /// The invitation's last day has passed.
    InvitationExpired,
    /// The mailbox's row cannot be decrypted.
    Damaged,
}

/// The writes that the store must make besides the state.
#[derive(Debug, Default)]
pub struct Effects {
    /// The entries to insert.
    pub appended: Vec<Entry>,
    /// The entries to delete afterwards. The store reports each to [`Mailbox::note_deleted`].
    pub dropped: Vec<Span>,
}

/// Applies an operation to a mailbox, which is `None` if it does not exist.
///
/// # Errors
/// The reason for a refusal.
pub fn apply(
    mailbox: &mut Option<Mailbox>,
    operation: &Operation,
    context: &Context,
    effects: &mut Effects,
) -> Result<(), Refusal> {
    match operation {
        Operation::WithoutGrowth(inner) => {
            if mailbox.is_none() && matches!(**inner, Operation::Create { .. }) {
                return Err(Refusal::Full);
            }
            let mut full = *context;
            full.limits.entries = 0;
            return apply(mailbox, inner, &full, effects);
        }
        Operation::Create { key, last_day } if mailbox.is_none() => {
            *mailbox = Some(Mailbox::new(*key, *last_day, context.today));
        }
        Operation::Merge(shipment) if !shipment.mailbox.is_forgotten(context.today) => {
            mailbox.get_or_insert_default();
        }
        _ => {}
    }
    let mailbox = mailbox.as_mut().ok_or(Refusal::NotFound)?;
    match operation {
        // The ID may have been used again since that deletion.
        Operation::Merge(shipment) if shipment.mailbox.is_forgotten(context.today) => {}
        Operation::Merge(shipment) => mailbox.merge(shipment, effects),
        Operation::Delete => mailbox.delete(context.today, effects),
        Operation::Expire => mailbox.expire(context, effects),
        _ if mailbox.is_deleted() => return Err(Refusal::Deleted),
        Operation::Create { .. } | Operation::WithoutGrowth(_) => {}
        Operation::Touch => mailbox.used_day = mailbox.used_day.max(context.today),
        Operation::Trim(position) => mailbox.drop_through(|origin| position.get(origin), effects),
        Operation::Put { key, new_key, data } => {
            return mailbox.put((*key, *new_key), data, context, effects);
        }
    }
    Ok(())
}

fn digest(data: &[u8]) -> [u8; 8] {
    xxhash_rust::xxh3::xxh3_64(data).to_be_bytes()
}

fn first_seq_of(day: u32) -> u64 {
    (u64::from(day) * DAY_SECONDS) << COUNTER_BITS
}

impl Mailbox {
    fn new(key: Key, last_day: Option<u32>, today: u32) -> Self {
        Self {
            writers: last_day.is_none().then_some(key).into_iter().collect(),
            invitation: last_day.map(|last_day| Invitation { key, last_day }),
            used_day: today,
            ..Self::default()
        }
    }

    /// Returns whether it was deleted or has expired.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.deleted_day.is_some()
    }

    /// Returns whether its row can be removed.
    #[must_use]
    pub fn is_forgotten(&self, today: u32) -> bool {
        self.deleted_day
            .is_some_and(|day| today > day.saturating_add(TOMBSTONE_DAYS))
    }

    /// Returns whether [`Operation::Touch`] would change it.
    #[must_use]
    pub fn needs_touch(&self, today: u32) -> bool {
        !self.is_deleted() && self.used_day < today
    }

    /// Returns whether [`Operation::Expire`] has anything to do.
    #[must_use]
    pub fn needs_expiry(&self, context: &Context) -> bool {
        let mut expired = self.clone();
        expired.expire(context, &mut Effects::default());
        self.has_garbage || self.is_forgotten(context.today) || expired != *self
    }

    /// Returns the position after all entries.
    #[must_use]
    pub fn heads(&self) -> Position {
        self.position(|log| log.head)
    }

    /// Returns the position up to which no entry is stored.
    #[must_use]
    pub fn cleared(&self) -> Position {
        self.position(|log| log.cleared)
    }

    /// Accounts for one entry of [`Effects::dropped`].
    pub fn note_deleted(&mut self, stamp: Stamp, size: u64) {
        self.bytes = self.bytes.saturating_sub(size);
        self.entries = self.entries.saturating_sub(1);
        let log = self.logs.entry(stamp.origin).or_default();
        log.floor = log.floor.max(stamp.seq);
    }

    fn position(&self, seq: fn(&Log) -> u64) -> Position {
        let stamps = self.logs.iter().map(|(&origin, log)| Stamp {
            seq: seq(log),
            origin,
        });
        stamps.collect()
    }

    fn put(
        &mut self,
        (key, new_key): (Option<Key>, Option<Key>),
        data: &Bytes,
        context: &Context,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let invitation = self.invitation.filter(|invitation| Some(invitation.key) == key);
        let is_writer = |key: Option<Key>| key.is_some_and(|key| self.writers.contains(&key));
        match invitation {
            // The response to the first put was lost.
            Some(_) if is_writer(new_key) => return Ok(()),
            Some(_) if !self.writers.is_empty() => return Err(Refusal::InvitationUsed),
            Some(invitation) if context.today > invitation.last_day => {
                return Err(Refusal::InvitationExpired);
            }
            Some(_) if new_key.is_some() && new_key != key => {}
            None if (key.is_none() || is_writer(key)) && (new_key.is_none() || new_key == key) => {}
            _ => return Err(Refusal::Denied),
        }
        if !self.recent.contains(&digest(data)) {
            let limits = context.limits;
            if self.entries >= limits.entries || self.bytes + data.len() as u64 > limits.bytes {
                return Err(Refusal::Full);
            }
            // Above every log's head, so that the order of stamps is causal.
            let next = self.logs.values().map(|log| log.head + 1).max().unwrap_or(1);
            let earliest = first_seq_of(context.today).max(context.started_seconds << COUNTER_BITS);
            let stamp = Stamp {
                seq: next.max(earliest),
                origin: context.origin,
            };
            let data = data.clone();
            self.append(Entry { stamp, data }, effects);
        }
        self.writers.extend(new_key);
        Ok(())
    }

    fn append(&mut self, entry: Entry, effects: &mut Effects) {
        let log = self.logs.entry(entry.stamp.origin).or_default();
        if log.cleared == log.head {
            log.cleared = entry.stamp.seq - 1;
        }
        log.head = entry.stamp.seq;
        self.bytes += entry.data.len() as u64;
        self.entries += 1;
        if self.recent.len() == RECENT_PUTS {
            self.recent.pop_front();
        }
        self.recent.push_back(digest(&entry.data));
        effects.appended.push(entry);
    }

    fn drop_through(&mut self, bound: impl Fn(u8) -> u64, effects: &mut Effects) {
        for (&origin, log) in &mut self.logs {
            let after = log.cleared;
            let through = bound(origin).min(log.head);
            if through > after {
                log.cleared = through;
                effects.dropped.push(Span {
                    origin,
                    after,
                    through,
                });
            }
        }
    }

    fn delete(&mut self, day: u32, effects: &mut Effects) {
        self.drop_through(|_| u64::MAX, effects);
        self.deleted_day = Some(self.deleted_day.map_or(day, |known| known.min(day)));
        (self.writers, self.invitation, self.recent) = Default::default();
    }

    fn expire(&mut self, context: &Context, effects: &mut Effects) {
        if context.today > self.used_day.saturating_add(context.limits.idle_days) {
            return self.delete(context.today, effects);
        }
        let oldest = first_seq_of(context.today.saturating_sub(context.limits.entry_days));
        self.drop_through(|_| oldest.saturating_sub(1), effects);
    }

    fn merge(&mut self, shipment: &Shipment, effects: &mut Effects) {
        let other = &shipment.mailbox;
        if let Some(day) = other.deleted_day.or(self.deleted_day) {
            return self.delete(day, effects);
        }
        self.writers.extend(&other.writers);
        self.invitation = self.invitation.max(other.invitation);
        self.used_day = self.used_day.max(other.used_day);
        let floors = other.position(|log| log.floor);
        for Stamp { seq, origin } in floors.stamps() {
            let log = self.logs.entry(origin).or_default();
            log.head = log.head.max(seq);
            log.floor = log.floor.max(seq);
        }
        self.drop_through(|origin| floors.get(origin), effects);
        let heads = self.heads();
        for entry in &shipment.entries {
            let Stamp { seq, origin } = entry.stamp;
            let head = self.logs.get(&origin).map_or(0, |log| log.head);
            // A shipment that starts beyond the head would leave a gap.
            if seq > head && shipment.after.get(origin) <= heads.get(origin) {
                self.append(entry.clone(), effects);
            }
        }
    }
}

#[cfg(test)]
mod tests;
