//! Checks real nodes against a reference model of permissions, visibility and derived state, with generated histories.
//!
//! [`rules`], [`state`] and [`signals`] are the model. `TIM_TEST_MODEL_SEEDS=FROM..TO` replaces the seeds of a test.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stderr,
    reason = "tests"
)]

mod action;
mod checker;
mod driver;
mod federation;
mod frames;
mod generator;
mod partition;
mod permissions;
mod promises;
mod reads;
mod regressions;
mod rows;
mod rules;
mod signals;
mod state;
mod subject;
#[path = "../support/mod.rs"]
mod support;

use action::Step;
use checker::Violation;
use std::collections::BTreeSet;
use std::ops::Range;
use subject::{Subject, Topology};

/// The most runs that one failure is shrunk with.
const SHRINK_RUNS_MAX: usize = 80;
/// The default seeds for one cluster.
const CLUSTER_SEEDS: Range<u64> = 135..151;

/// How a history is run. Each run has new accounts and rooms.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Cluster,
    DataCenters,
    CutDataCenters,
    Federation,
}

struct Runner {
    subject: Subject,
    mode: Mode,
}

impl Runner {
    async fn start(mode: Mode) -> Self {
        let topology = match mode {
            Mode::Cluster => Topology::Cluster,
            Mode::DataCenters | Mode::CutDataCenters => Topology::DataCenters,
            Mode::Federation => Topology::Federation,
        };
        Self {
            subject: Box::pin(Subject::start(topology)).await,
            mode,
        }
    }

    async fn run(&self, history: &[Step]) -> Result<(), Violation> {
        match self.mode {
            Mode::CutDataCenters => Box::pin(partition::run(&self.subject, history)).await,
            Mode::Federation => Box::pin(federation::run(&self.subject, history)).await,
            _ => Box::pin(checker::run(&self.subject, history)).await,
        }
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

/// Returns the seeds of `TIM_TEST_MODEL_SEEDS`, or else `default`.
fn seeds_or(default: Range<u64>) -> Range<u64> {
    std::env::var("TIM_TEST_MODEL_SEEDS").map_or(default, |seeds| {
        let (from, to) = seeds.split_once("..").expect("TIM_TEST_MODEL_SEEDS is FROM..TO");
        from.parse().unwrap()..to.parse().unwrap()
    })
}

/// Runs all seeds. Reports every violation, and shrinks the first.
async fn check_seeds(mode: Mode, seeds: Range<u64>) {
    let runner = Runner::start(mode).await;
    let generate = match mode {
        Mode::CutDataCenters => generator::history_with_wrong_clocks,
        Mode::Federation => generator::federated_history,
        _ => generator::history,
    };
    let mut first = None;
    for seed in seeds {
        if let Err(violation) = runner.run(&generate(seed)).await {
            eprintln!("seed {seed}: {}: {}", violation.rule, violation.detail);
            first.get_or_insert((seed, violation));
        }
    }
    if let Some((seed, violation)) = first {
        let (history, Violation { rule, detail }) = runner.shrink(generate(seed), violation).await;
        panic!("seed {seed}, shrunk: {rule}: {detail}\n{history:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn generated_histories_agree_with_the_model() {
    check_seeds(Mode::Cluster, seeds_or(CLUSTER_SEEDS)).await;
}

#[tokio::test(start_paused = true)]
async fn linked_data_centers_agree_with_the_model() {
    check_seeds(Mode::DataCenters, seeds_or(40..42)).await;
}

#[tokio::test(start_paused = true)]
async fn cut_data_centers_converge() {
    check_seeds(Mode::CutDataCenters, seeds_or(44..47)).await;
}

#[tokio::test(start_paused = true)]
async fn federated_clusters_converge() {
    check_seeds(Mode::Federation, seeds_or(0..2)).await;
}

/// Each batch of 100 seeds has new nodes, so that their databases stay small. A seed has the same mode in every slice of the run.
#[tokio::test(start_paused = true)]
async fn full_ten_thousand_histories() {
    let Range { start, end } = seeds_or(100..10_100);
    for batch in start / 100..end.div_ceil(100) {
        let mode = match batch % 20 {
            0 => Mode::DataCenters,
            5 => Mode::Federation,
            10 => Mode::CutDataCenters,
            _ => Mode::Cluster,
        };
        let seeds = start.max(batch * 100)..end.min((batch + 1) * 100);
        check_seeds(mode, seeds.clone()).await;
        eprintln!("seeds {seeds:?} passed");
    }
}

/// A generator that has stopped producing an allowed or a refused form of an action would check nothing about it.
#[test]
fn default_seeds_cover_every_action_both_ways() {
    let mut seen = BTreeSet::new();
    for seed in CLUSTER_SEEDS {
        let mut model = state::Model::new();
        for (marker, action) in generator::history(seed) {
            let next = model.after(marker, action);
            let name = format!("{action:?}");
            let words = name.split(|c: char| !c.is_alphabetic()).map(str::to_owned);
            seen.extend(words.map(|word| (word, next.is_ok())));
            model = next.unwrap_or(model);
        }
    }
    let actions = "AddFriend RemoveFriend Block Send Stream Type Edit React Revoke Burn MarkRead MuteChat Download History Receipts \
        Join Add Reject Remove Ban Leave BlockRoom Dissolve Mute Configure SetManager Transfer Describe \
        Greet AddMember HandOver Silence Set ReadMessages DeleteMessage DeleteRoom DeleteAccount";
    let wanted = actions
        .split(' ')
        .flat_map(|name| [true, false].map(|is_allowed| (name.to_owned(), is_allowed)));
    assert_eq!(Vec::from_iter(wanted.filter(|one| !seen.contains(one))), []);
}
