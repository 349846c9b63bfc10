//! Names the rules that a step exercises. The generator prefers new ones, and the default seeds must reach
//! all.

use super::action::{Action, Meanwhile, Op, Proof, Token};
use super::model::{ENTRIES_MAX, Expected, Model, PAGE_BYTES, PAGE_ENTRIES, Reading, Refusal, Replica};
use std::collections::BTreeSet;
use std::fmt::Debug;

pub(super) type Cases = BTreeSet<String>;

fn variant(value: impl Debug) -> String {
    format!("{value:?}").split('(').next().unwrap().to_owned()
}

/// Returns the cases of a step from `before` to `after`.
pub(super) fn of(before: &Model, action: Action, expected: &Expected, after: &Model) -> Cases {
    let verdict = expected
        .verdicts
        .last()
        .map(|verdict| verdict.map_or_else(variant, |()| "Ok".to_owned()));
    let name = match action {
        Action::Call(.., op) => variant(op),
        Action::Burst(.., meanwhile @ (Meanwhile::Crash | Meanwhile::Cutover)) => variant(meanwhile),
        _ => variant(action),
    };
    let mut cases = Cases::from_iter(verdict.iter().map(|verdict| format!("{name}:{verdict}")));
    let mut details = match action {
        Action::Call(..) => call(before, action, expected, after),
        Action::Sleep(_) | Action::Heal => changes(before, after),
        _ => Vec::new(),
    };
    details.extend(expected.reading.iter().flat_map(reading));
    for (.., event) in &expected.events {
        details.extend(reading(event).iter().map(|detail| format!("event-{detail}")));
    }
    cases.extend(details.iter().map(|detail| format!("{name}:{detail}")));
    cases
}

fn holding<const COUNT: usize>(details: [(&str, bool); COUNT]) -> Vec<String> {
    details
        .iter()
        .filter(|(_, holds)| *holds)
        .map(|(name, _)| (*name).to_owned())
        .collect()
}

fn call(before: &Model, action: Action, expected: &Expected, after: &Model) -> Vec<String> {
    let Action::Call(connection, mailbox, key, proof, op) = action else {
        return Vec::new();
    };
    let cluster = before.topology.cluster(connection % 2);
    let [old, new] = [before, after].map(|model| model.replicas[cluster].get(&mailbox).map(Replica::used));
    let has_shrunk = new < old;
    match (op, expected.verdicts[0]) {
        (_, Err(Refusal::Invalid)) if proof != Proof::Valid => vec![variant(proof)],
        (Op::Put(data, _), Err(Refusal::Invalid)) => {
            holding([("empty", data.1 == 0), ("oversized", data.1 > 0)])
        }
        (Op::Put(..), Err(Refusal::Full)) => {
            let is_counted = old.is_some_and(|(count, _)| count >= ENTRIES_MAX);
            holding([("entries-max", is_counted), ("bytes-max", !is_counted)])
        }
        (Op::Put(_, new_key), Ok(())) => holding([
            (variant(key).as_str(), old != new),
            ("repeated", old == new && new_key.is_none()),
            (
                "accepted",
                old != new && new_key.is_some_and(|new_key| new_key != key),
            ),
            (
                "accepted-again",
                old == new && new_key.is_some_and(|new_key| new_key != key),
            ),
        ]),
        (Op::Create(token, ..), Err(Refusal::WrongToken)) if before.token_periods.contains_key(&mailbox) => {
            vec![if token == Token::Own {
                "expired".to_owned()
            } else {
                variant(token)
            }]
        }
        (Op::Create(..), Ok(())) => holding([("repeated", old.is_some())]),
        (Op::Trim(_) | Op::Delete, Ok(())) => holding([
            ("entries", has_shrunk),
            ("some", has_shrunk && new > Some((0, 0))),
            ("moving", has_shrunk && before.is_moving[cluster]),
            ("cut", has_shrunk && before.cut_day.is_some()),
        ]),
        _ => Vec::new(),
    }
}

fn changes(before: &Model, after: &Model) -> Vec<String> {
    let mut details = Vec::new();
    for (mailbox, old) in before.replicas.iter().flatten() {
        let new = after.replicas.iter().find_map(|replicas| replicas.get(mailbox));
        let live = new.filter(|new| new.deleted_day.is_none());
        let copies = before.replicas.each_ref().map(|replicas| replicas.get(mailbox));
        let has_diverged = matches!(copies, [Some(one), Some(other)]
            if !one.stored.is_subset(&other.stored) && !other.stored.is_subset(&one.stored));
        details.extend(holding([
            ("forgotten", new.is_none()),
            ("deleted", old.deleted_day.is_none() && live.is_none()),
            (
                "removed",
                live.is_some_and(|new| !old.stored.is_subset(&new.stored)),
            ),
            ("diverged", has_diverged && live.is_some()),
        ]));
    }
    details
}

fn reading(reading: &Reading) -> Vec<String> {
    let bytes: usize = reading.entries.iter().map(|entry| entry.data.1).sum();
    holding([
        ("entries", bytes > 0),
        (
            "rest",
            bytes > 0
                && reading
                    .used
                    .is_some_and(|(count, _)| reading.entries.len() < count),
        ),
        ("page-entries", reading.entries.len() > PAGE_ENTRIES),
        ("page-bytes", bytes > PAGE_BYTES),
        ("truncated", reading.is_truncated),
        ("deleted", reading.is_deleted),
    ])
}
