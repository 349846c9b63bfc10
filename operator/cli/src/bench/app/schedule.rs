//! The messages of a run: a fixed rate, and a random sender and conversation for each.

use super::options::AppOptions;
use super::topology::{Conversation, Topology};
use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use std::time::Duration;

/// Time from a user's first keystroke to its message.
const TYPING_TIME: Duration = Duration::from_secs(1);
/// Time from the first keystroke of a run to the measurement.
pub(super) const WARM_UP: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy)]
pub(super) struct Planned {
    pub(super) sender: usize,
    pub(super) conversation: Conversation,
}

#[derive(Debug)]
pub(super) struct Schedule {
    pub(super) topology: Topology,
    pub(super) rate: u32,
    /// Indexed by the message's number.
    pub(super) messages: Vec<Planned>,
    /// The later messages are only typed, so that the typing requests continue until the end.
    pub(super) n_sent: usize,
}

impl Schedule {
    pub(super) fn random(options: &AppOptions) -> Self {
        let (topology, rate) = (options.topology, options.rate);
        let count_within = |time: Duration| (time * rate).as_secs_f64().ceil() as usize;
        let total = WARM_UP + options.duration;
        let mut random = rand::rng();
        let plan = |_| {
            let sender = random.random_range(0..topology.accounts);
            let friend = topology.close_friends(sender).choose(&mut random).copied();
            let conversation = match friend {
                Some(friend) if random.random_bool(0.5) => Conversation::between(sender, friend),
                _ => topology.room(sender),
            };
            Planned { sender, conversation }
        };
        Self {
            topology,
            rate,
            messages: (0..count_within(total)).map(plan).collect(),
            n_sent: count_within(total - TYPING_TIME),
        }
    }

    /// Returns the numbers of each account's messages.
    pub(super) fn by_sender(&self) -> Vec<Vec<usize>> {
        let mut numbers = vec![Vec::new(); self.topology.accounts];
        for (number, message) in self.messages.iter().enumerate() {
            numbers[message.sender].push(number);
        }
        numbers
    }

    pub(super) fn typed_at(&self, number: usize) -> Duration {
        Duration::from_secs(number as u64) / self.rate
    }

    /// Returns when a message is due, which is also when its latency starts, or `None` if it is only typed.
    pub(super) fn sent_at(&self, number: usize) -> Option<Duration> {
        (number < self.n_sent).then(|| self.typed_at(number) + TYPING_TIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::BenchClients;

    #[test]
    fn measurement_has_the_rate_and_half_goes_to_rooms() {
        let schedule = Schedule::random(&AppOptions {
            clients: BenchClients::App,
            friends: 31,
            topology: Topology {
                accounts: 64,
                group_size: 32,
                room_size: 16,
            },
            rate: 300,
            duration: Duration::from_secs(30),
        });
        let numbers = || 0..schedule.messages.len();
        let sent = numbers().filter(|number| schedule.sent_at(*number) >= Some(WARM_UP));
        let typed = numbers().filter(|number| schedule.typed_at(*number) >= WARM_UP);
        assert_eq!((sent.count(), typed.count()), (9_000, 9_000));
        let is_to_room = |message: &&Planned| message.conversation == schedule.topology.room(message.sender);
        // Ten standard deviations around half of 9,600.
        assert!((4_300..5_300).contains(&schedule.messages.iter().filter(is_to_room).count()));
        assert!(schedule.by_sender().iter().all(|numbers| !numbers.is_empty()));
    }
}
