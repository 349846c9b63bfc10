//! Whose hash is computed next.
//!
//! Logins and new passwords take turns, and so do those who ask: whoever asks for a thousand hashes waits for a thousand, and
//! nobody else does. Where all places are taken, the one who has most gives its last place to whoever has less.

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;

/// What a hash is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A password is compared with the stored one.
    Login,
    /// A password is chosen: a registration, or another one for an account.
    NewPassword,
}

/// All jobs that wait, by what they are for and by who asks.
#[derive(Debug)]
pub(super) struct Turns<K, J> {
    logins: Line<K, J>,
    new_passwords: Line<K, J>,
    next: Purpose,
}

impl<K: Copy + Eq + Hash, J> Turns<K, J> {
    /// So many may wait for each purpose.
    pub(super) fn new(places: usize) -> Self {
        Self {
            logins: Line::new(places),
            new_passwords: Line::new(places),
            next: Purpose::Login,
        }
    }

    /// Puts a job behind the others of whoever asks. What finds no place comes back: this job, or the last one of whoever has
    /// most.
    pub(super) fn push(&mut self, purpose: Purpose, asker: K, job: J) -> Option<J> {
        match purpose {
            Purpose::Login => self.logins.push(asker, job),
            Purpose::NewPassword => self.new_passwords.push(asker, job),
        }
    }

    /// The job whose turn it is.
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

/// Jobs of one purpose.
#[derive(Debug)]
struct Line<K, J> {
    places: usize,
    taken: usize,
    /// Who has none here is not here.
    waiting: HashMap<K, VecDeque<J>>,
    /// Everybody who is, in the order of their turns.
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
            // Nobody gives a place to whoever has as many then.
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
    fn whoever_asks_for_many_waits_for_them_alone() {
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
    fn who_has_most_places_gives_one_to_who_has_less() {
        let mut turns = Turns::new(4);
        for job in ["a1", "a2", "a3", "a4"] {
            assert_eq!(turns.push(Purpose::Login, 'a', job), None);
        }
        assert_eq!(turns.push(Purpose::Login, 'a', "a5"), Some("a5"));
        assert_eq!(turns.push(Purpose::Login, 'b', "b1"), Some("a4"));
        assert_eq!(turns.push(Purpose::Login, 'b', "b2"), Some("a3"));
        assert_eq!(turns.push(Purpose::Login, 'b', "b3"), Some("b3"), "both have two");
        // The places of another purpose are others.
        assert_eq!(turns.push(Purpose::NewPassword, 'a', "new"), None);
        assert_eq!(order(&mut turns), ["a1", "new", "b1", "a2", "b2"]);
        assert_eq!(
            turns.push(Purpose::Login, 'a', "again"),
            None,
            "all places are free"
        );
        assert_eq!(order(&mut turns), ["again"]);
    }
}
