//! Fair scheduling of password hashes.
//!
//! Logins and new passwords alternate, and requesters are served round-robin, so a requester with a thousand
//! jobs delays only itself. When a queue is full, the requester with the most jobs loses its newest one to a
//! requester with fewer.

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;

/// The purpose of a hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Verifying a password.
    Login,
    /// A registration or a password change.
    NewPassword,
}

/// The waiting jobs, by purpose and requester.
#[derive(Debug)]
pub(super) struct FairQueue<K, J> {
    logins: Line<K, J>,
    new_passwords: Line<K, J>,
    next: Purpose,
}

impl<K: Copy + Eq + Hash, J> FairQueue<K, J> {
    /// `places` is the capacity for each purpose.
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            logins: Line::new(capacity),
            new_passwords: Line::new(capacity),
            next: Purpose::Login,
        }
    }

    /// Queues a job behind the requester's others. If the queue is full, returns the rejected job: this one,
    /// or the newest of the requester with the most.
    pub(super) fn push(&mut self, purpose: Purpose, requester: K, job: J) -> Option<J> {
        match purpose {
            Purpose::Login => self.logins.push(requester, job),
            Purpose::NewPassword => self.new_passwords.push(requester, job),
        }
    }

    pub(super) fn pop(&mut self) -> Option<J> {
        let logins_first = self.next == Purpose::Login;
        if logins_first && let Some(job) = self.logins.pop() {
            self.next = Purpose::NewPassword;
            return Some(job);
        }
        if let Some(job) = self.new_passwords.pop() {
            self.next = Purpose::Login;
            return Some(job);
        }
        self.logins.pop()
    }
}

/// The queue for one purpose.
#[derive(Debug)]
struct Line<K, J> {
    capacity: usize,
    taken: usize,
    /// Holds no empty queues.
    waiting: HashMap<K, VecDeque<J>>,
    /// The keys of `waiting`, in round-robin order.
    requesters: VecDeque<K>,
}

impl<K: Copy + Eq + Hash, J> Line<K, J> {
    fn new(capacity: usize) -> Self {
        Self {
            capacity,
            taken: 0,
            waiting: HashMap::new(),
            requesters: VecDeque::new(),
        }
    }

    fn push(&mut self, requester: K, job: J) -> Option<J> {
        let mut rejected = None;
        if self.taken >= self.capacity {
            let own = self.waiting.get(&requester).map_or(0, VecDeque::len);
            let longest = self.waiting.values_mut().max_by_key(|jobs| jobs.len());
            // Evicts only from a requester that would still have at least as many jobs.
            let Some(jobs) = longest.filter(|jobs| jobs.len() > own + 1) else {
                return Some(job);
            };
            rejected = jobs.pop_back();
            self.taken -= 1;
        }
        let jobs = self.waiting.entry(requester).or_default();
        if jobs.is_empty() {
            self.requesters.push_back(requester);
        }
        jobs.push_back(job);
        self.taken += 1;
        rejected
    }

    fn pop(&mut self) -> Option<J> {
        let requester = self.requesters.pop_front()?;
        let jobs = self.waiting.get_mut(&requester)?;
        let job = jobs.pop_front();
        if jobs.is_empty() {
            self.waiting.remove(&requester);
        } else {
            self.requesters.push_back(requester);
        }
        self.taken -= 1;
        job
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(queue: &mut FairQueue<char, &'static str>) -> Vec<&'static str> {
        std::iter::from_fn(|| queue.pop()).collect()
    }

    #[test]
    fn registrations_and_logins_take_turns() {
        let mut queue = FairQueue::new(10);
        for job in ["first account", "second account", "third account"] {
            assert_eq!(queue.push(Purpose::NewPassword, 'a', job), None);
        }
        for job in ["first login", "second login"] {
            assert_eq!(queue.push(Purpose::Login, 'b', job), None);
        }
        let served = order(&mut queue);
        let expected = [
            "first login",
            "first account",
            "second login",
            "second account",
            "third account",
        ];
        assert_eq!(served, expected);
    }

    #[test]
    fn requesters_are_served_round_robin() {
        let mut queue = FairQueue::new(10);
        for job in ["a1", "a2", "a3"] {
            assert_eq!(queue.push(Purpose::Login, 'a', job), None);
        }
        for job in ["b1", "b2"] {
            assert_eq!(queue.push(Purpose::Login, 'b', job), None);
        }
        assert_eq!(queue.push(Purpose::Login, 'c', "c1"), None);
        assert_eq!(order(&mut queue), ["a1", "b1", "c1", "a2", "b2", "a3"]);
    }

    #[test]
    fn largest_requester_is_evicted_from_a_full_queue() {
        let mut queue = FairQueue::new(4);
        for job in ["a1", "a2", "a3", "a4"] {
            assert_eq!(queue.push(Purpose::Login, 'a', job), None);
        }
        assert_eq!(queue.push(Purpose::Login, 'a', "a5"), Some("a5"));
        assert_eq!(queue.push(Purpose::Login, 'b', "b1"), Some("a4"));
        assert_eq!(queue.push(Purpose::Login, 'b', "b2"), Some("a3"));
        assert_eq!(queue.push(Purpose::Login, 'b', "b3"), Some("b3"), "both have two");
        // Each purpose has its own capacity.
        assert_eq!(queue.push(Purpose::NewPassword, 'a', "new"), None);
        assert_eq!(order(&mut queue), ["a1", "new", "b1", "a2", "b2"]);
        assert_eq!(
            queue.push(Purpose::Login, 'a', "again"),
            None,
            "the queue is empty"
        );
        assert_eq!(order(&mut queue), ["again"]);
    }
}
