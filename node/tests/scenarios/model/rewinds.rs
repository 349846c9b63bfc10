//! Takes one or all databases back in time under connected clients, also during a repartition. The steps
//! between the faults are those of the reference model, with its checks. Other histories point a DSN at a
//! wrong database and back. Each runs on new nodes.

mod checker;
mod continuity;
mod coverage;
mod event;
mod generator;
mod placement;
mod repartition;
mod world;

use crate::model::checker::Violation;
use crate::model::seeds_or;
use crate::model::shrink::shrink;
use event::Event;
use placement::Placement;

/// Reports every violation, and shrinks the first.
async fn check_seeds(generate: fn(u64) -> (Placement, Vec<Event>), seeds: Vec<u64>) {
    let mut first = None;
    for seed in seeds {
        let (placement, history) = generate(seed);
        let Err(violation) = Box::pin(checker::run(placement, &history)).await else {
            eprintln!("seed {seed} passed");
            continue;
        };
        eprintln!(
            "seed {seed}: {}: {}\n{placement:?}\n{history:?}",
            violation.rule, violation.detail
        );
        first.get_or_insert((seed, placement, history, violation));
    }
    if let Some((seed, placement, history, violation)) = first {
        let run = async |history: &[Event]| Box::pin(checker::run(placement, history)).await;
        let (history, Violation { rule, detail }) = shrink(history, violation, run).await;
        panic!("seed {seed}, shrunk: {rule}: {detail}\n{placement:?}\n{history:?}");
    }
}

#[tim_macros::scenario]
async fn rewinds_lose_only_the_lost_interval() {
    check_seeds(generator::history, seeds_or(&coverage::SEEDS[1..])).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn rewinds_under_trusted_caches_lose_only_the_lost_interval() {
    check_seeds(generator::history, coverage::SEEDS[..1].to_vec()).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_rewinds_from_every_phase_to_every_earlier_one() {
    check_seeds(generator::history, seeds_or(&generator::exhaustive_seeds())).await;
}

#[tim_macros::scenario]
async fn corrected_dsn_loses_nothing() {
    check_seeds(generator::history_with_mistakes, seeds_or(&coverage::SEEDS[..1])).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_corrected_dsn_loses_nothing_in_the_other_phases() {
    check_seeds(generator::history_with_mistakes, coverage::SEEDS[1..].to_vec()).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_wrong_dsn_in_every_phase() {
    check_seeds(
        generator::history_with_mistakes,
        seeds_or(&generator::exhaustive_seeds()),
    )
    .await;
}
