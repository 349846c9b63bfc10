//! Checks the mailboxes of real nodes against a [`model`] of `docs/protocols/private-contacts.md`. Mailboxes
//! share no state with accounts, so they have their own actions. Every history runs on new nodes.

mod action;
mod cases;
mod checker;
mod coverage;
mod driver;
mod generator;
mod model;
mod rewind;
mod subject;

use crate::model::checker::Violation;
use crate::model::seeds_or;
use crate::model::shrink::shrink;
use action::{Action, Data, Key, Meanwhile, Op, Position, Proof, Token, Topology};
use coverage::{CLUSTER_SEEDS, DATA_CENTER_SEEDS};
use subject::Expiry;

/// Reports every violation, and shrinks the first.
async fn check_seeds(topology: Topology, seeds: Vec<u64>) {
    let run = async |history: &[Action]| Box::pin(checker::run(topology, Expiry::Direct, history)).await;
    let mut first = None;
    for seed in seeds {
        let history = generator::history(topology, seed);
        let Err(violation) = run(&history).await else {
            eprintln!("seed {seed} passed");
            continue;
        };
        eprintln!("seed {seed}: {}: {}", violation.rule, violation.detail);
        first.get_or_insert((seed, history, violation));
    }
    if let Some((seed, history, violation)) = first {
        let (history, Violation { rule, detail }) = shrink(history, violation, run).await;
        panic!("seed {seed}, {topology:?}, shrunk: {rule}: {detail}\n{history:?}");
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn cluster_agrees_with_the_model() {
    check_seeds(Topology::Cluster, seeds_or(CLUSTER_SEEDS)).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn data_centers_agree_with_the_model() {
    check_seeds(Topology::DataCenters, seeds_or(DATA_CENTER_SEEDS)).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_many_histories_in_a_cluster() {
    let seeds = seeds_or(&Vec::from_iter(1_000..1_012));
    check_seeds(Topology::Cluster, seeds).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_many_histories_in_data_centers() {
    let seeds = seeds_or(&Vec::from_iter(1_000..1_012));
    check_seeds(Topology::DataCenters, seeds).await;
}

/// The scans delete rows that a repartition has left, an old entry, an unused mailbox and a tombstone.
#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_expiry_scans_agree_with_the_model() {
    let by_owner = |mailbox, op| Action::Call(1, mailbox, Key::Owner, Proof::Valid, op);
    let create = Op::Create(Token::Own, Key::Writer, None);
    let fetch = Op::Fetch(Position::Start, None);
    let history = [
        Action::Tokens(0, 0, 1),
        Action::Tokens(1, 2, 1),
        by_owner(0, create),
        by_owner(2, create),
        Action::Burst(0, 0, Data(0, 2), 4, Meanwhile::Nothing),
        Action::Burst(0, 2, Data(0, 2), 4, Meanwhile::Nothing),
        by_owner(0, fetch),
        Action::Move(0),
        by_owner(0, Op::Trim(Position::Latest)),
        by_owner(2, Op::Delete),
        Action::Burst(0, 0, Data(4, 2), 4, Meanwhile::Cutover),
        Action::Sleep(11),
        by_owner(0, fetch),
        by_owner(2, fetch),
        Action::Sleep(51),
    ];
    Box::pin(checker::run(Topology::Cluster, Expiry::Scan, &history))
        .await
        .unwrap();
}
