//! Selects few of a matrix's cases, in which any two values of different dimensions meet that meet at all.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

/// Returns the selection, which depends only on the arguments. `values` names a case's value in each
/// dimension.
pub fn select<Case>(cases: Vec<Case>, values: impl Fn(&Case) -> Vec<String>) -> Vec<Case> {
    let mut numbers = BTreeMap::new();
    let mut rows = Vec::new();
    for case in &cases {
        let number = |value| {
            let next = numbers.len();
            *numbers.entry(value).or_insert(next)
        };
        rows.push(Vec::from_iter(values(case).into_iter().enumerate().map(number)));
    }
    let count = numbers.len();
    let pairs = |row: &Vec<usize>| {
        let with_later = |place: usize| {
            row[place + 1..]
                .iter()
                .map(move |other| row[place] * count + other)
        };
        Vec::from_iter((0..row.len()).flat_map(with_later))
    };
    let pairs: Vec<Vec<usize>> = rows.iter().map(pairs).collect();
    let mut is_covered = vec![false; count * count];
    let mut is_selected = vec![false; cases.len()];
    // Each case with the number of pairs that it would have added when it was last looked at.
    let mut candidates: BinaryHeap<_> = (0..cases.len())
        .map(|index| (pairs[index].len(), Reverse(index)))
        .collect();
    while let Some((before, Reverse(index))) = candidates.pop() {
        let added = pairs[index].iter().filter(|pair| !is_covered[**pair]).count();
        if added == before {
            is_selected[index] = true;
            pairs[index].iter().for_each(|pair| is_covered[*pair] = true);
        } else if added > 0 {
            candidates.push((added, Reverse(index)));
        }
    }
    let selected = cases.into_iter().zip(is_selected);
    selected
        .filter_map(|(case, is_selected)| is_selected.then_some(case))
        .collect()
}
