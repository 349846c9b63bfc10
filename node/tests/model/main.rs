//! Checks real nodes against a reference model of permissions, visibility and derived state, with generated histories.
//!
//! [`rules`] and [`state`] are the model. `TIM_TEST_MODEL_SEEDS=FROM..TO` replaces the seeds of a test.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests")]

mod action;
mod checker;
mod driver;
mod generator;
mod permissions;
mod rules;
mod state;
#[path = "../support/mod.rs"]
mod support;

use action::Step;
use checker::Violation;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::ops::Range;
use support::administered::Administered;
use support::databases::Databases;

/// The most runs that one failure is shrunk with.
const SHRINK_RUNS_MAX: usize = 80;

/// Two nodes and two databases. Each history has new accounts and rooms.
struct Subject {
    api: Administered,
    databases: Databases,
}

impl Subject {
    async fn start() -> Self {
        let api = Administered::start(2, "[sessions]\nper_account_max = 10\n").await;
        let databases = Databases::of(&api.cluster).await;
        Self { api, databases }
    }

    async fn run(&self, history: &[Step]) -> Result<(), Violation> {
        Box::pin(checker::run(&self.api, &self.databases, history)).await
    }

    /// Removes ever smaller runs of steps, as long as the same rule is violated.
    async fn shrink(&self, mut history: Vec<Step>, mut violation: Violation) -> (Vec<Step>, Violation) {
        let (mut length, mut end) = (history.len() / 2, history.len());
        for _ in 0..SHRINK_RUNS_MAX {
            if end == 0 {
                (length, end) = (length / 2, history.len());
            }
            if length == 0 {
                break;
            }
            let start = end.saturating_sub(length);
            let shorter = [&history[..start], &history[end..]].concat();
            match self.run(&shorter).await {
                Err(again) if again.rule == violation.rule => (history, violation) = (shorter, again),
                _ => {}
            }
            end = start;
        }
        (history, violation)
    }
}

/// Runs all seeds. Reports every violation, and shrinks the first.
async fn check_seeds(default: Range<u64>) {
    let chosen = std::env::var("TIM_TEST_MODEL_SEEDS").ok().map(|seeds| {
        let (from, to) = seeds.split_once("..").expect("TIM_TEST_MODEL_SEEDS is FROM..TO");
        from.parse().unwrap()..to.parse().unwrap()
    });
    let subject = Subject::start().await;
    let (mut report, mut first) = (String::new(), None);
    for seed in chosen.unwrap_or(default) {
        if let Err(violation) = subject.run(&generator::history(seed)).await {
            writeln!(report, "seed {seed}: {}: {}", violation.rule, violation.detail).unwrap();
            first.get_or_insert((seed, violation));
        }
    }
    if let Some((seed, violation)) = first {
        let (history, Violation { rule, detail }) = subject.shrink(generator::history(seed), violation).await;
        panic!("{report}\nseed {seed}, shrunk: {rule}: {detail}\n{history:?}");
    }
}

macro_rules! seeds {
    ($($name:ident: $seeds:expr,)+) => {
        $(#[tokio::test(start_paused = true)]
        async fn $name() {
            check_seeds($seeds).await;
        })+
    };
}

seeds! {
    histories_from_0: 0..20,
    histories_from_20: 20..40,
}

/// A generator that has stopped producing an allowed or a refused form of an action would check nothing about it.
#[test]
fn default_seeds_cover_every_action_both_ways() {
    let mut seen = BTreeSet::new();
    for seed in 0..40 {
        let mut model = state::Model::new();
        for (marker, action) in generator::history(seed) {
            let next = model.after(marker, action);
            let name = format!("{action:?}");
            let words = name.split(|c: char| !c.is_alphabetic()).map(str::to_owned);
            seen.extend(words.map(|word| (word, next.is_ok())));
            model = next.unwrap_or(model);
        }
    }
    let actions = "AddFriend RemoveFriend Block Send Edit React Revoke Burn MarkRead History Join Add Reject Remove Ban Leave \
        BlockRoom Dissolve Mute Configure SetManager Transfer Describe Greet AddMember HandOver Silence Set ReadMessages \
        DeleteMessage DeleteRoom DeleteAccount";
    let wanted = actions
        .split(' ')
        .flat_map(|name| [true, false].map(|is_allowed| (name.to_owned(), is_allowed)));
    assert_eq!(Vec::from_iter(wanted.filter(|one| !seen.contains(one))), []);
}
