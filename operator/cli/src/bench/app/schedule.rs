//! The messages of a run: a fixed number per phase, each with a random time, sender and conversation.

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
    pub(super) typed_at: Duration,
}

#[derive(Debug)]
pub(super) struct Schedule {
    pub(super) topology: Topology,
    /// When each phase ends.
    pub(super) ends: Vec<Duration>,
    /// Indexed by the message's number.
    pub(super) messages: Vec<Planned>,
    /// The later messages are only typed, so that the typing requests continue until the end.
    pub(super) n_sent: usize,
}

impl Schedule {
    pub(super) fn random(options: &AppOptions) -> Self {
        let topology = options.topology;
        let mut ends = Vec::new();
        let mut rate = options.phases.first().map_or(0, |phase| phase.rate);
        let mut times = at_random(rate, TYPING_TIME, WARM_UP);
        let mut end = WARM_UP;
        for phase in &options.phases {
            rate = phase.rate;
            times.extend(at_random(rate, end, end + phase.duration));
            end += phase.duration;
            ends.push(end);
        }
        let n_sent = times.len();
        times.extend(at_random(rate, end, end + TYPING_TIME));
        let mut random = rand::rng();
        let plan = |due: Duration| {
            let sender = random.random_range(0..topology.accounts);
            let friend = topology.close_friends(sender).choose(&mut random).copied();
            let conversation = match friend {
                Some(friend) if random.random_bool(0.5) => Conversation::between(sender, friend),
                _ => topology.room(sender),
            };
            Planned {
                sender,
                conversation,
                typed_at: due - TYPING_TIME,
            }
        };
        Self {
            topology,
            ends,
            messages: times.into_iter().map(plan).collect(),
            n_sent,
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
        self.messages[number].typed_at
    }

    /// Returns when a message is due, which is also when its latency starts, or `None` if it is only typed.
    pub(super) fn sent_at(&self, number: usize) -> Option<Duration> {
        (number < self.n_sent).then(|| self.typed_at(number) + TYPING_TIME)
    }

    /// Returns `None` during the warm-up, and the number of phases after the last.
    pub(super) fn phase_at(&self, time: Duration) -> Option<usize> {
        (time >= WARM_UP).then(|| self.ends.partition_point(|end| *end <= time))
    }
}

/// Returns `rate` times per second from `start` until `end`, in order. They are independent of each other,
/// like those of real users, because even gaps would hide both queueing and batching.
fn at_random(rate: u32, start: Duration, end: Duration) -> Vec<Duration> {
    let count = ((end - start) * rate).as_secs_f64().ceil() as u64;
    let mut random = rand::rng();
    let mut times: Vec<Duration> = (0..count).map(|_| random.random_range(start..end)).collect();
    times.sort_unstable();
    times
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::{BenchClients, BenchPhase};

    fn schedule(phases: &[(u32, u64)]) -> Schedule {
        let phase = |&(rate, seconds): &(u32, u64)| BenchPhase {
            rate,
            duration: Duration::from_secs(seconds),
        };
        Schedule::random(&AppOptions {
            clients: BenchClients::App,
            friends: 31,
            topology: Topology {
                accounts: 64,
                group_size: 32,
                room_size: 16,
            },
            phases: phases.iter().map(phase).collect(),
        })
    }

    #[test]
    fn each_phase_has_its_rate() {
        let schedule = schedule(&[(10, 2), (0, 3), (7, 1)]);
        let mut counts = [0; 4];
        let times = (0..schedule.messages.len()).filter_map(|number| schedule.sent_at(number));
        for phase in times.filter_map(|time| schedule.phase_at(time)) {
            counts[phase] += 1;
        }
        assert_eq!(counts, [20, 0, 7, 0]);
    }

    #[test]
    fn messages_are_in_order_and_have_random_gaps() {
        let schedule = schedule(&[(100, 50), (100, 48)]);
        let times: Vec<Duration> = schedule.messages.iter().map(|message| message.typed_at).collect();
        assert!(times.is_sorted());
        let mean_gap = Duration::from_millis(10);
        let n_long = times
            .windows(2)
            .filter(|pair| pair[1] - pair[0] > mean_gap)
            .count();
        // Of 10,000 exponential gaps, 3,679 exceed their mean. This allows over ten standard deviations.
        assert!((3_150..4_200).contains(&n_long), "{n_long}");
    }

    #[test]
    fn measurement_has_the_rate_and_half_goes_to_rooms() {
        let schedule = schedule(&[(300, 30)]);
        let numbers = || 0..schedule.messages.len();
        let sent = numbers().filter(|number| schedule.sent_at(*number) >= Some(WARM_UP));
        let last_second = schedule.ends[0] - TYPING_TIME..schedule.ends[0];
        let typed_last = numbers().filter(|number| last_second.contains(&schedule.typed_at(*number)));
        assert_eq!((sent.count(), typed_last.count()), (9_000, 300));
        let is_to_room = |message: &&Planned| message.conversation == schedule.topology.room(message.sender);
        // Ten standard deviations around half of 9,600.
        assert!((4_300..5_300).contains(&schedule.messages.iter().filter(is_to_room).count()));
        assert!(schedule.by_sender().iter().all(|numbers| !numbers.is_empty()));
    }
}
