//! Generates a mailbox history from a seed.

use super::action::{
    Action, CONNECTIONS, Data, Key, MAILBOXES, Mailbox, Meanwhile, Op, Position, Proof, Token, Topology,
};
use super::cases::{self, Cases};
use super::model::{DAY, ENTRY_BYTES_MAX, Model};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use rand::{Rng as _, SeedableRng as _};

/// The shares of actions that are kept although they are no new case.
const CHANGES_KEPT: f64 = 0.5;
const IDLE_STEPS_KEPT: f64 = 0.03;
/// Restarts, repartitions and reconnecting data centres take most of a history's time.
const SLOW_STEPS_MAX: usize = 2;
const CUTS_MAX: usize = 2;

pub(super) fn history(topology: Topology, seed: u64) -> Vec<Action> {
    history_with_cases(topology, seed).0
}

pub(super) fn history_with_cases(topology: Topology, seed: u64) -> (Vec<Action>, Cases) {
    let mut generator = Generator {
        random: StdRng::seed_from_u64(seed),
        model: Model::new(topology),
        next_number: 0,
        puts: Vec::new(),
    };
    let mut history = Vec::new();
    let mut seen = Cases::new();
    let mut n_slow = 0;
    let steps = if topology == Topology::Cluster { 200 } else { 120 };
    while history.len() < steps {
        let action = generator.action();
        let mut next = generator.model.clone();
        let is_slow = matches!(action, Action::Move(_) | Action::Burst(.., Meanwhile::Crash));
        let Some(expected) = next.apply(action) else {
            continue;
        };
        let cases = cases::of(&generator.model, action, &expected, &next);
        let is_refused = expected.verdicts.first().is_some_and(Result::is_err);
        let is_idle = match action {
            Action::Tokens(_, mailbox, _) => next.replicas[0].contains_key(&mailbox),
            Action::Cut => next.replicas[0].values().all(|replica| replica.stored.is_empty()),
            _ => cases.contains("Create:repeated"),
        };
        let share = if is_refused || is_idle {
            IDLE_STEPS_KEPT
        } else {
            CHANGES_KEPT
        };
        let is_new = !cases.is_subset(&seen);
        let is_wanted = is_new || generator.random.random_bool(share);
        if !is_wanted
            || next.n_cuts > CUTS_MAX
            || (is_slow && (is_refused || (n_slow >= SLOW_STEPS_MAX && !is_new)))
        {
            continue;
        }
        if let Action::Call(_, mailbox, key, _, op @ Op::Put(..)) = action
            && !is_refused
        {
            generator.puts.push((mailbox, key, op));
        }
        n_slow += usize::from(is_slow);
        seen.extend(cases);
        history.push(action);
        generator.model = next;
    }
    (history, seen)
}

struct Generator {
    random: StdRng,
    model: Model,
    next_number: u16,
    /// The puts that have succeeded.
    puts: Vec<(Mailbox, Key, Op)>,
}

impl Generator {
    fn pick<T: Copy>(&mut self, weighted: &[(u32, T)]) -> T {
        weighted
            .choose_weighted(&mut self.random, |(weight, _)| *weight)
            .unwrap()
            .1
    }

    fn data(&mut self, count: u16, size: usize) -> Data {
        self.next_number += count;
        Data(self.next_number - count, size)
    }

    fn action(&mut self) -> Action {
        let connection = self.random.random_range(0..CONNECTIONS);
        // Low numbers are used more, so that they fill up and have subscribers.
        let mailbox = self
            .random
            .random_range(0..MAILBOXES)
            .min(self.random.random_range(0..MAILBOXES));
        let site = connection % 2;
        match self.random.random_range(0..200) {
            0..12 => Action::Tokens(
                site,
                mailbox,
                self.pick(&[(12, 1), (2, 5), (1, 32), (1, 0), (1, 33)]),
            ),
            12..26 => {
                let (count, size) = self.pick(&[(2, (4, 1_000)), (3, (40, 2)), (2, (12, 5_000))]);
                let meanwhile = self.pick(&[
                    (4, Meanwhile::Nothing),
                    (1, Meanwhile::Crash),
                    (1, Meanwhile::Cutover),
                ]);
                Action::Burst(connection, mailbox, self.data(count, size), count, meanwhile)
            }
            26 => Action::LoggedIn(site, mailbox),
            27 => Action::Reconnect(connection),
            28..30 => Action::Move(site),
            30..34 => Action::Cut,
            34..37 => Action::Heal,
            37..41 => self.sleep(),
            41..49 if !self.puts.is_empty() => {
                let (mailbox, key, op) = *self.puts.iter().rev().take(8).choose(&mut self.random).unwrap();
                Action::Call(connection, mailbox, key, Proof::Valid, op)
            }
            _ => {
                let op = self.op(mailbox);
                let (owner, other) = if matches!(op, Op::Put(..)) {
                    (1, 2)
                } else {
                    (40, 1)
                };
                let others = [
                    (2 * other, Key::Writer),
                    (other, Key::Guest),
                    (1, Key::Rival),
                    (1, Key::Neighbour),
                ];
                let key = self.pick(&[&[(owner, Key::Owner)][..], &others[..]].concat());
                let proofs = [
                    (20, Proof::Valid),
                    (1, Proof::Replayed),
                    (1, Proof::Misdirected),
                    (1, Proof::Forged),
                ];
                Action::Call(connection, mailbox, key, self.pick(&proofs), op)
            }
        }
    }

    /// Returns a sleep that ends on the last day before an expiry, or on the day after.
    fn sleep(&mut self) -> Action {
        let last_days = self.model.last_days().into_iter().take(4);
        let last_day = last_days.choose(&mut self.random).unwrap_or(self.model.today);
        Action::Sleep((last_day - self.model.today + self.pick(&[(1, 0), (2, 1)])).max(1))
    }

    fn op(&mut self, mailbox: Mailbox) -> Op {
        let position = self.pick(&[
            (4, Position::Start),
            (4, Position::Latest),
            (4, Position::Older),
            (1, Position::Malformed),
        ]);
        match self.random.random_range(0..100) {
            0..16 => {
                let token = self.pick(&[(6, Token::Own), (1, Token::Foreign), (1, Token::Misdated)]);
                let seconds = self.pick(&[
                    (3, 60),
                    (3, DAY * 3 / 4),
                    (3, 30 * DAY),
                    (1, 30 * DAY + 1),
                    (1, 0),
                ]);
                // The result is unspecified if a key is an invitation in only one of two data centres.
                match mailbox % 2 {
                    0 => Op::Create(token, self.pick(&[(3, Key::Writer), (1, Key::Rival)]), None),
                    _ => Op::Create(token, Key::Writer, Some(seconds)),
                }
            }
            16..64 => {
                let sizes = [
                    (4, 2),
                    (4, 1_000),
                    (2, 5_000),
                    (3, ENTRY_BYTES_MAX),
                    (1, ENTRY_BYTES_MAX + 1),
                    (1, 0),
                ];
                let size = self.pick(&sizes);
                let new_key = self.pick(&[
                    (8, None),
                    (3, Some(Key::Guest)),
                    (1, Some(Key::Rival)),
                    (1, Some(Key::Writer)),
                ]);
                Op::Put(self.data(1, size), new_key)
            }
            64..90 => Op::Fetch(
                position,
                self.pick(&[(2, None), (4, Some(true)), (1, Some(false))]),
            ),
            90..98 => Op::Trim(position),
            _ => Op::Delete,
        }
    }
}
