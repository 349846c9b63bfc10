//! An administrator changes the accounts and rooms of three tenants, and erases tenants. After each step, the
//! lists equal the model's, and after each erasure so do the messages of every export. Every history runs on
//! a new node.

mod checker;
mod model;

use crate::model::checker::Violation;
use crate::model::coverage::require;
use crate::model::seeds_or;
use crate::model::shrink::shrink;
use model::{Model, Step, history};
use std::collections::BTreeSet;

const SEEDS: &[u64] = &[1410];

async fn check_seeds(seeds: Vec<u64>) {
    let run = async |history: &[Step]| Box::pin(checker::run(history)).await;
    for seed in seeds {
        if let Err(violation) = run(&history(seed)).await {
            let (history, Violation { rule, detail }) = shrink(history(seed), violation, run).await;
            panic!("seed {seed}, shrunk: {rule}: {detail}\n{history:?}");
        }
    }
}

#[tim_macros::scenario]
async fn lists_and_erasures_follow_the_model() {
    check_seeds(seeds_or(SEEDS)).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_hundred_histories_with_lists() {
    check_seeds(seeds_or(&Vec::from_iter(100..200))).await;
}

#[test]
fn default_seeds_cover_every_step() {
    let cases = |seed| {
        let mut model = Model::default();
        let mut cases = BTreeSet::new();
        for step in history(seed) {
            let before = model.list("rooms", None);
            let text = format!("{step:?}");
            model.apply(step);
            let name = text.split('(').next().unwrap();
            cases.insert(name.to_owned());
            cases.extend((before != model.list("rooms", None)).then(|| format!("{name}+rooms")));
        }
        cases
    };
    let wanted = "Create Found Join HandOver Cancel Ban Say Place+rooms Delete+rooms Erase+rooms Upgrade";
    require(
        SEEDS,
        0..2_000,
        cases,
        wanted.split(' ').map(str::to_owned).collect(),
    );
}
