//! The default seeds, and what their histories must contain. A generator that has stopped producing an
//! allowed or a refused form of an action would check nothing about it.

use crate::model::QUICK_SEEDS;
use crate::model::action::{Action, FIRST_ASSIGNED_SEED, Policy, Request};
use crate::model::generator::{self, STEPS};
use crate::model::state::Model;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::ops::Range;

pub(crate) const CLUSTER_SEEDS: &[u64] = &[
    1952, 1641, 55, 335, 1899, 1901, 1928, 1724, 1825, 1808, 1821, 1687, 474, 1925, 1839, 1259, 1937, 1625,
];
pub(crate) const ASSIGNED_SEEDS: &[u64] = &[1_001_381, 1_001_847, 1_001_731, 1_001_963];
pub(crate) const LINKED_SEEDS: &[u64] = &[1889, 1557, 1997];
pub(crate) const CUT_SEEDS: &[u64] = &[1749, 1557, 1857, 365];

/// A word of an action, and whether the action is allowed.
type Case = (String, bool);

fn cases(seed: u64, first_step: usize) -> BTreeSet<Case> {
    let mut model = Model::new(Policy::of(seed));
    let mut seen = BTreeSet::new();
    for (marker, action) in generator::history(seed) {
        let next = model.after(marker, action);
        let name = format!("{action:?}");
        let words = name
            .split(|c: char| !c.is_alphabetic())
            .filter(|_| marker >= first_step);
        seen.extend(words.map(|word| (word.to_owned(), next.is_ok())));
        let unlimited = Model {
            policy: Policy::Strict,
            ..model.clone()
        };
        if model.policy == Policy::Tight && next.is_err() && unlimited.after(marker, action).is_ok() {
            let words = name.split(|c: char| !c.is_alphabetic());
            seen.extend(words.map(|word| (format!("Limit:{word}"), false)));
        }
        if model.policy == Policy::Assigned && next.is_ok() != unlimited.after(marker, action).is_ok() {
            let words = name.split(|c: char| !c.is_alphabetic());
            seen.extend(words.map(|word| (format!("Reach:{word}"), next.is_ok())));
        }
        model = next.unwrap_or(model);
    }
    seen
}

/// If the seeds miss a case, proposes others, each of which covers most of what is left.
pub(crate) fn require<Case: Ord + Clone + Debug>(
    seeds: &[u64],
    candidates: impl Iterator<Item = u64>,
    cases: impl Fn(u64) -> BTreeSet<Case>,
    mut wanted: BTreeSet<Case>,
) {
    let missing = seeds
        .iter()
        .fold(wanted.clone(), |left, seed| &left - &cases(*seed));
    if missing.is_empty() {
        return;
    }
    let candidates = Vec::from_iter(candidates.map(|seed| (seed, cases(seed))));
    let mut proposed = Vec::new();
    while let Some((seed, cases)) = candidates
        .iter()
        .filter(|(_, cases)| !cases.is_disjoint(&wanted))
        .max_by_key(|(_, cases)| cases.intersection(&wanted).count())
    {
        wanted = &wanted - cases;
        proposed.push(*seed);
    }
    panic!("missing: {missing:?}\nthe seeds {proposed:?} miss {wanted:?}");
}

fn wanted(words: &str, is_allowed: bool) -> BTreeSet<Case> {
    words
        .split_whitespace()
        .map(|word| (word.to_owned(), is_allowed))
        .collect()
}

const CANDIDATES: Range<u64> = 0..2_000;

#[test]
fn default_seeds_cover_every_action_both_ways() {
    let actions = "AddFriend RemoveFriend Block Send Forward Start Finish Stream Type Edit React RemoveReaction Pin Revoke Burn \
        MarkRead MuteChat Clear Hide Download History Newer Search Pins Receipts Find LogIn \
        Join Add Accept Decline Invitations CreateLink RevokeLinks Follow Reject Remove Ban Leave BlockRoom Dissolve Mute Configure Announcement \
        SetManager Transfer Describe Holder Greet Post Repost Pipe AddMember AcceptFor Link HandOver Silence Set ReadMessages SearchFor \
        IssueBot RemoveBot LogOut ResetPassword DeleteMessage DeleteRoom DeleteAccount";
    let allowed = &wanted(actions, true) | &wanted("Abandon Forget Export Unreact MarkUnread", true);
    require(
        CLUSTER_SEEDS,
        CANDIDATES,
        |seed| cases(seed, 1),
        &(&allowed | &wanted(actions, false)) | &wanted("Limit:AddFriend Limit:Add Limit:Join", false),
    );
}

/// These are the actions whose ruling the reach changes.
#[test]
fn assigned_seeds_cover_what_the_reach_allows_and_refuses() {
    let refused =
        "Reach:AddFriend Reach:Join Reach:Add Reach:CreateLink Reach:Block Reach:BlockRoom Reach:Ban";
    require(
        ASSIGNED_SEEDS,
        CANDIDATES.map(|seed| FIRST_ASSIGNED_SEED + seed),
        |seed| cases(seed, 1),
        &wanted(refused, false) | &wanted("Reach:Stream Reach:Type Reach:Burn Follow", true),
    );
}

#[test]
fn default_seeds_have_allowed_and_refused_call_signals() {
    let rulings = |seed| {
        let mut model = Model::new(Policy::of(seed));
        let mut seen = BTreeSet::new();
        for (marker, action) in generator::history_with_retries(seed) {
            let next = model.after(marker, action);
            seen.extend(matches!(action, Action::As(_, _, Request::Signal(_))).then_some(next.is_ok()));
            model = next.unwrap_or(model);
        }
        seen
    };
    require(
        &CLUSTER_SEEDS[..QUICK_SEEDS],
        CANDIDATES,
        rulings,
        [true, false].into(),
    );
}

/// The seeds have one policy, so that one deployment serves them. All but the first need `--full`.
#[test]
fn linked_seeds_cover_what_is_replicated() {
    let actions =
        "Send Edit React Revoke MarkRead Finish Pin Clear Hide Accept Follow Post LogIn Announcement";
    require(
        LINKED_SEEDS,
        CANDIDATES.skip(1).step_by(4),
        |seed| cases(seed, 1),
        wanted(actions, true),
    );
}

#[test]
fn cut_seeds_cover_what_is_merged() {
    let actions = "Send Edit React Revoke Block Mute Pin Clear Hide Add Accept RevokeLinks RemoveReaction Post Announcement";
    require(
        CUT_SEEDS,
        CANDIDATES.skip(1).step_by(4),
        |seed| cases(seed, STEPS / 2 + 1),
        wanted(actions, true),
    );
}
