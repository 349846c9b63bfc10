//! Divides a database's capacity among the work that waits for it: by priority, and within a priority by
//! account.
//!
//! The capacity is counted in *units*, which are connections or rows.

mod logins;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use logins::LoginLimit;

/// A priority that has been overtaken this often goes next.
const OVERTAKEN_MAX: u32 = 8;

/// The kinds of work, most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// Storing messages, the reads that this needs, and the node's own work.
    Commit,
    /// Delivery cursors, read positions, and the entries that a session lacks.
    Cursor,
    /// A client's request.
    Interactive,
    /// Authentication, and the first search and sync of a session.
    Login,
    /// Later searches for undelivered messages.
    Repair,
}

impl Priority {
    pub const ALL: [Self; 5] = [
        Self::Commit,
        Self::Cursor,
        Self::Interactive,
        Self::Login,
        Self::Repair,
    ];

    /// Returns the metric label.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Commit => "commit",
            Self::Cursor => "cursor",
            Self::Interactive => "interactive",
            Self::Login => "login",
            Self::Repair => "repair",
        }
    }

    fn units_max(self, capacity: usize) -> usize {
        match self {
            Self::Commit => capacity,
            Self::Cursor | Self::Interactive | Self::Login => (capacity / 2).max(1),
            Self::Repair => (capacity / 4).max(1),
        }
    }
}

/// A request's place in its queue: a round, of which an account gets one per request, and the order of
/// arrival.
type Position = (u64, u64);

/// Stands for a request from [`Scheduler::request`] until [`Scheduler::finish`].
#[derive(Debug, Clone, Copy)]
pub struct Ticket {
    priority: Priority,
    account: Option<u64>,
    position: Position,
    units: usize,
}

/// The metrics of one priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Counts {
    pub waiting: u64,
    /// The requests that have started so far.
    pub started: u64,
}

#[derive(Debug)]
struct Class<W> {
    waiting: BTreeMap<Position, (usize, W)>,
    /// For each account with a ticket, its latest round and its number of tickets.
    accounts: BTreeMap<u64, (u64, usize)>,
    /// The round of the request that has started last.
    round: u64,
    used: usize,
    overtaken: u32,
    started: u64,
}

/// One queue. `W` stands for a waiting request. After each change, call [`Self::start_next`] until it returns
/// `None`.
#[derive(Debug)]
pub struct Scheduler<W> {
    capacity: usize,
    classes: [Class<W>; 5],
    arrivals: u64,
}

impl<W> Scheduler<W> {
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        Self {
            capacity,
            classes: Priority::ALL.map(|_| Class {
                waiting: BTreeMap::new(),
                accounts: BTreeMap::new(),
                round: 0,
                used: 0,
                overtaken: 0,
                started: 0,
            }),
            arrivals: 0,
        }
    }

    /// Changes the capacity of a queue whose requests take one unit each.
    pub fn resize(&mut self, capacity: usize) {
        self.capacity = capacity;
    }

    /// Queues a request. One that exceeds its priority's share takes all of it. `account` is a hash, or
    /// `None` for shared work.
    pub fn request(&mut self, priority: Priority, account: Option<u64>, units: usize, waiter: W) -> Ticket {
        let units = units.min(priority.units_max(self.capacity));
        let class = &mut self.classes[priority as usize];
        let mut round = class.round + 1;
        if let Some(account) = account {
            let (latest, tickets) = class.accounts.entry(account).or_default();
            round = round.max(*latest + 1);
            *latest = round;
            *tickets += 1;
        }
        self.arrivals += 1;
        let position = (round, self.arrivals);
        class.waiting.insert(position, (units, waiter));
        Ticket {
            priority,
            account,
            position,
            units,
        }
    }

    /// Ends a request that is running, or cancels one that is waiting.
    pub fn finish(&mut self, ticket: Ticket) {
        let class = &mut self.classes[ticket.priority as usize];
        if class.waiting.remove(&ticket.position).is_none() {
            class.used -= ticket.units;
        }
        if let Some(account) = ticket.account
            && let Some((_, tickets)) = class.accounts.get_mut(&account)
        {
            *tickets -= 1;
            if *tickets == 0 {
                class.accounts.remove(&account);
            }
        }
    }

    /// Starts the next request, if there is room for one.
    pub fn start_next(&mut self) -> Option<W> {
        let fits = Priority::ALL.map(|priority| self.fits(priority));
        let candidates = || (0..fits.len()).filter(|index| fits[*index]);
        let next = candidates().min_by_key(|index| self.classes[*index].overtaken < OVERTAKEN_MAX)?;
        for index in candidates() {
            self.classes[index].overtaken += 1;
        }
        let class = &mut self.classes[next];
        let ((round, _), (units, waiter)) = class.waiting.pop_first()?;
        class.round = round;
        class.overtaken = 0;
        class.used += units;
        class.started += 1;
        Some(waiter)
    }

    /// Returns whether a priority's first request has room. A quarter of the capacity is reserved for
    /// commits.
    fn fits(&self, priority: Priority) -> bool {
        let class = &self.classes[priority as usize];
        let Some((_, (units, _))) = class.waiting.first_key_value() else {
            return false;
        };
        let total = units + self.classes.iter().map(|class| class.used).sum::<usize>();
        let others = total - self.classes[Priority::Commit as usize].used;
        total <= self.capacity
            && class.used + units <= priority.units_max(self.capacity)
            && (priority == Priority::Commit || others <= (self.capacity * 3 / 4).max(1))
    }

    /// Returns all waiting requests.
    pub fn waiters(&mut self) -> impl Iterator<Item = &mut W> {
        let waiting = self
            .classes
            .iter_mut()
            .flat_map(|class| class.waiting.values_mut());
        waiting.map(|(_, waiter)| waiter)
    }

    #[must_use]
    pub fn counts(&self, priority: Priority) -> Counts {
        let class = &self.classes[priority as usize];
        Counts {
            waiting: class.waiting.len() as u64,
            started: class.started,
        }
    }
}
