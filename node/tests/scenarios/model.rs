//! Checks real nodes against a reference model of permissions, visibility and derived state, with generated
//! histories.
//!
//! [`rules`], [`state`] and [`signals`] are the model. `TIM_TEST_MODEL_SEEDS=FROM..TO` replaces the seeds of
//! a test, and `TIM_TEST_MODEL_SHRINK_RUNS` limits the runs that shrink a failure.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stderr,
    reason = "tests"
)]

mod action;
mod agreement;
mod calls;
mod checker;
mod coverage;
mod declared_room;
mod directory;
mod driver;
mod federation;
mod frames;
mod gaps;
mod generator;
mod hook;
mod hosts;
mod imports;
mod lists;
mod mailboxes;
mod partition;
mod people;
mod permissions;
mod promises;
mod reach;
mod reads;
mod regressions;
mod reports;
mod request_health;
mod retries;
mod rewinds;
mod round_trips;
mod rows;
mod rules;
mod shrink;
mod signals;
mod state;
mod subject;
mod tenants;
mod withdrawals;
mod write_paths;

use action::{Policy, Step};
use checker::Violation;
use coverage::{ASSIGNED_SEEDS, CLUSTER_SEEDS, CUT_SEEDS, LINKED_SEEDS};
use std::ops::Range;
use subject::{Subject, Topology};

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
    async fn start(mode: Mode, policy: Policy) -> Self {
        let topology = match mode {
            Mode::Cluster => Topology::Cluster,
            Mode::DataCenters | Mode::CutDataCenters => Topology::DataCenters,
            Mode::Federation => Topology::Federation,
        };
        let subject = Box::pin(Subject::start(topology, policy, "")).await;
        Box::pin(subject.await_trusted_caches()).await;
        Self { subject, mode }
    }

    async fn run(&self, history: &[Step]) -> Result<(), Violation> {
        match self.mode {
            Mode::CutDataCenters => Box::pin(partition::run(&self.subject, history)).await,
            Mode::Federation => Box::pin(federation::run(&self.subject, history)).await,
            _ => Box::pin(checker::run(&self.subject, history)).await,
        }
    }
}

/// How many of [`CLUSTER_SEEDS`] `cargo test` runs.
const QUICK_SEEDS: usize = 3;

/// Returns the seeds of `TIM_TEST_MODEL_SEEDS`.
fn chosen_seeds() -> Option<Range<u64>> {
    let seeds = std::env::var("TIM_TEST_MODEL_SEEDS").ok()?;
    let (from, to) = seeds.split_once("..").expect("TIM_TEST_MODEL_SEEDS is FROM..TO");
    Some(from.parse().unwrap()..to.parse().unwrap())
}

fn seeds_or(default: &[u64]) -> Vec<u64> {
    chosen_seeds().map_or_else(|| default.to_vec(), Vec::from_iter)
}

/// Runs the seeds of each policy on nodes of their own. Federated clusters have one configuration.
async fn check_seeds(mode: Mode, seeds: Vec<u64>) {
    let policy_of = |seed: u64| match mode {
        Mode::Federation => Policy::Plain,
        _ => Policy::of(seed),
    };
    let mut failures = Vec::new();
    for policy in [Policy::Plain, Policy::Strict, Policy::Tight, Policy::Assigned] {
        let seeds = Vec::from_iter(seeds.iter().copied().filter(|seed| policy_of(*seed) == policy));
        if !seeds.is_empty() {
            failures.extend(Box::pin(first_failure(mode, policy, seeds)).await);
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Reports every violation, and shrinks the first.
async fn first_failure(mode: Mode, policy: Policy, seeds: Vec<u64>) -> Option<String> {
    let runner = Runner::start(mode, policy).await;
    let generate = match mode {
        Mode::CutDataCenters => generator::history_with_wrong_clocks,
        Mode::Federation => generator::federated_history,
        _ => generator::history_with_retries,
    };
    let mut first = None;
    let mut cached_syncs = runner.subject.cached_syncs().await;
    for seed in seeds {
        let Err(violation) = runner.run(&generate(seed)).await else {
            if matches!(mode, Mode::Cluster | Mode::DataCenters) {
                let before = std::mem::replace(&mut cached_syncs, runner.subject.cached_syncs().await);
                assert!(cached_syncs > before, "seed {seed}: no sync used the caches");
            }
            eprintln!("seed {seed} passed");
            continue;
        };
        eprintln!("seed {seed}: {}: {}", violation.rule, violation.detail);
        first.get_or_insert((seed, violation));
    }
    let (seed, violation) = first?;
    let run = async |history: &[Step]| runner.run(history).await;
    let (history, Violation { rule, detail }) = shrink::shrink(generate(seed), violation, run).await;
    Some(format!(
        "seed {seed}, {policy:?}, shrunk: {rule}: {detail}\n{history:?}"
    ))
}

#[tim_macros::scenario]
async fn generated_histories_agree_with_the_model() {
    check_seeds(Mode::Cluster, seeds_or(&CLUSTER_SEEDS[..QUICK_SEEDS])).await;
}

#[tim_macros::scenario]
async fn history_with_assigned_reach_agrees_with_the_model() {
    check_seeds(Mode::Cluster, seeds_or(&ASSIGNED_SEEDS[..1])).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn histories_of_the_other_seeds_agree_with_the_model() {
    check_seeds(
        Mode::Cluster,
        [&CLUSTER_SEEDS[QUICK_SEEDS..], &ASSIGNED_SEEDS[1..]].concat(),
    )
    .await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn linked_data_centers_agree_with_the_model() {
    check_seeds(Mode::DataCenters, seeds_or(&LINKED_SEEDS[..1])).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_linked_data_centers_agree_on_the_other_seeds() {
    check_seeds(Mode::DataCenters, LINKED_SEEDS[1..].to_vec()).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn cut_data_centers_converge() {
    check_seeds(Mode::CutDataCenters, seeds_or(CUT_SEEDS)).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn federated_clusters_converge() {
    check_seeds(Mode::Federation, seeds_or(&[0])).await;
}

/// Each batch of 100 seeds has new nodes, so that their databases stay small. A seed has the same mode in
/// every slice of the run.
#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_ten_thousand_histories() {
    let Range { start, end } = chosen_seeds().unwrap_or(100..10_100);
    for batch in start / 100..end.div_ceil(100) {
        let mode = match batch % 20 {
            0 => Mode::DataCenters,
            5 => Mode::Federation,
            10 => Mode::CutDataCenters,
            _ => Mode::Cluster,
        };
        let seeds = start.max(batch * 100)..end.min((batch + 1) * 100);
        check_seeds(mode, seeds.collect()).await;
    }
}
