//! An administrator imports in any order and restarts with a setting missing or wrong, beside chat, calls, a
//! bot, retention and deletion. Every history runs on a new node.

mod checker;
mod driver;
mod generator;
mod model;

use crate::model::checker::Violation;
use crate::model::coverage::require;
use crate::model::seeds_or;
use crate::model::shrink::shrink;
use generator::Step;
use std::collections::BTreeSet;

const SEEDS: &[u64] = &[110, 28, 12];

/// Reports every violation, and shrinks the first.
async fn check_seeds(seeds: Vec<u64>) {
    let run = async |history: &[Step]| Box::pin(checker::run(history)).await;
    let mut first = None;
    for seed in seeds {
        let Err(violation) = run(&generator::history(seed)).await else {
            eprintln!("seed {seed} passed");
            continue;
        };
        eprintln!("seed {seed}: {}: {}", violation.rule, violation.detail);
        first.get_or_insert((seed, violation));
    }
    if let Some((seed, violation)) = first {
        let (history, Violation { rule, detail }) = shrink(generator::history(seed), violation, run).await;
        panic!("seed {seed}, shrunk: {rule}: {detail}\n{history:?}");
    }
}

#[tim_macros::scenario]
async fn imports_and_missing_settings_destroy_nothing() {
    check_seeds(seeds_or(&SEEDS[..1])).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn imports_and_restarts_of_the_other_seeds_destroy_nothing() {
    check_seeds(SEEDS[1..].to_vec()).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_hundred_histories_with_imports() {
    check_seeds(seeds_or(&Vec::from_iter(100..200))).await;
}

#[test]
fn default_seeds_cover_every_event() {
    let words = |text: &str| BTreeSet::from_iter(text.split(|c: char| !c.is_alphabetic()).map(str::to_owned));
    let wanted = "Say Call Import Repeat Collide Relate Blocks Erase Join DeleteFounder Scan Tenants Database Dump Empty Sibling";
    let cases = |seed| words(&format!("{:?}", generator::history(seed)));
    require(SEEDS, 0..200, cases, words(wanted));
}
