//! Fair scheduling of password hashes.
//!
//! Logins and new passwords alternate, and requesters are served round-robin, so a requester with a thousand jobs
//! delays only itself. When a queue is full, the requester with the most jobs loses its newest one to a requester with
//! fewer.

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
pub(super) struct Turns<K, J> {
    logins: Line<K, J>,
    new_passwords: Line<K, J>,
    next: Purpose,
}

impl<K: Copy + Eq + Hash, J> Turns<K, J> {
    /// `places` is the capacity for each purpose.
    pub(super) fn new(places: usize) -> Self {
        Self {
            logins: Line::new(places),
            new_passwords: Line::new(places),
            next: Purpose::Login,
        }
    }

    /// Queues a job behind the requester's others. If the queue is full, returns the rejected job: this one, or the
    /// newest of the requester with the most.
    pub(super) fn push(&mut self, purpose: Purpose, asker: K, job: J) -> Option<J> {
        match purpose {
            Purpose::Login => self.logins.push(asker, job),
            Purpose::NewPassword => self.new_passwords.push(asker, job),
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
    places: usize,
    taken: usize,
    /// Holds no empty queues.
    waiting: HashMap<K, VecDeque<J>>,
    /// The keys of `waiting`, in round-robin order.
    askers: VecDeque<K>,
}

impl<K: Copy + Eq + Hash, J> Line<K, J> {
    fn new(places: usize) -> Self {
        Self {
            places,
            taken: 0,
            waiting: HashMap::new(),
            askers: VecDeque::new(),
        }
    }

    fn push(&mut self, asker: K, job: J) -> Option<J> {
        let mut without_place = None;
        if self.taken >= self.places {
            let own = self.waiting.get(&asker).map_or(0, VecDeque::len);
            let longest = self.waiting.values_mut().max_by_key(|jobs| jobs.len());
            // Evicts only from a requester that would still have at least as many jobs.
            let Some(jobs) = longest.filter(|jobs| jobs.len() > own + 1) else {
                return Some(job);
            };
            without_place = jobs.pop_back();
            self.taken -= 1;
        }
        let jobs = self.waiting.entry(asker).or_default();
        if jobs.is_empty() {
            self.askers.push_back(asker);
        }
        jobs.push_back(job);
        self.taken += 1;
        without_place
    }

    fn pop(&mut self) -> Option<J> {
        let asker = self.askers.pop_front()?;
        let jobs = self.waiting.get_mut(&asker)?;
        let job = jobs.pop_front();
        if jobs.is_empty() {
            self.waiting.remove(&asker);
        } else {
            self.askers.push_back(asker);
        }
        self.taken -= 1;
        job
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(turns: &mut Turns<char, &'static str>) -> Vec<&'static str> {
        std::iter::from_fn(|| turns.pop()).collect()
    }

    #[test]
    fn registrations_and_logins_take_turns() {
        let mut turns = Turns::new(10);
        for job in ["first account", "second account", "third account"] {
            assert_eq!(turns.push(Purpose::NewPassword, 'a', job), None);
        }
        for job in ["first login", "second login"] {
            assert_eq!(turns.push(Purpose::Login, 'b', job), None);
        }
        let served = order(&mut turns);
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
        let mut turns = Turns::new(10);
        for job in ["a1", "a2", "a3"] {
            assert_eq!(turns.push(Purpose::Login, 'a', job), None);
        }
        for job in ["b1", "b2"] {
            assert_eq!(turns.push(Purpose::Login, 'b', job), None);
        }
        assert_eq!(turns.push(Purpose::Login, 'c', "c1"), None);
        assert_eq!(order(&mut turns), ["a1", "b1", "c1", "a2", "b2", "a3"]);
    }

    #[test]
    fn largest_requester_is_evicted_from_a_full_queue() {
        let mut turns = Turns::new(4);
        for job in ["a1", "a2", "a3", "a4"] {
            assert_eq!(turns.push(Purpose::Login, 'a', job), None);
        }
        assert_eq!(turns.push(Purpose::Login, 'a', "a5"), Some("a5"));
        assert_eq!(turns.push(Purpose::Login, 'b', "b1"), Some("a4"));
        assert_eq!(turns.push(Purpose::Login, 'b', "b2"), Some("a3"));
        assert_eq!(turns.push(Purpose::Login, 'b', "b3"), Some("b3"), "both have two");
        // Each purpose has its own capacity.
        assert_eq!(turns.push(Purpose::NewPassword, 'a', "new"), None);
        assert_eq!(order(&mut turns), ["a1", "new", "b1", "a2", "b2"]);
        assert_eq!(
            turns.push(Purpose::Login, 'a', "again"),
            None,
            "the queue is empty"
        );
        assert_eq!(order(&mut turns), ["again"]);
    }
}
