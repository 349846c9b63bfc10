//! Divides each database's homes among few nodes, so that one node more or fewer leaves the others in place.
//!
//! A node's ordinal selects its own database, whatever other nodes exist. Nodes with room take the homes that
//! a database's own nodes cannot carry. All arithmetic is in integers, because every node must get the same
//! result.

use std::cmp::Reverse;

use crate::id::{DatabaseName, NodeName};
use crate::placement;
use crate::view::NodeInfo;

/// The most homes of a node, relative to the mean. With less slack, a view change moves more of them.
const LOAD_PERCENT_MAX: u64 = 120;
const ORDINALS: u64 = 4_096;
/// The precision of [`exponential`].
const FRACTION_BITS: u32 = 16;

/// Returns every node's weight for each database, which is given with its number of slots.
pub(super) fn assign(databases: &[(&DatabaseName, u64)], nodes: &[NodeInfo]) -> Vec<Vec<u64>> {
    let slots: Vec<u64> = databases.iter().map(|(_, slots)| *slots).collect();
    let capacity = slots.iter().sum::<u64>() * LOAD_PERCENT_MAX;
    let own = own_databases(&slots, nodes);
    let mut weights = vec![vec![0; nodes.len()]; databases.len()];
    let mut free = vec![capacity; nodes.len()];
    let mut excess = vec![0; databases.len()];
    let mut candidates = Vec::new();
    for (database, (name, slots)) in databases.iter().enumerate() {
        let demand = slots * 100 * nodes.len() as u64;
        let count = own.iter().filter(|own| **own == database).count() as u64;
        excess[database] = demand.saturating_sub(count * capacity);
        for (node, info) in nodes.iter().enumerate() {
            if own[node] == database {
                weights[database][node] = (demand / count).min(capacity);
                free[node] -= weights[database][node];
            } else {
                let score = placement::score(name.as_bytes(), &info.name);
                candidates.push((Reverse(score), database, node));
            }
        }
    }
    candidates.sort_unstable();
    for (_, database, node) in candidates {
        let taken = excess[database].min(free[node]);
        weights[database][node] = taken;
        excess[database] -= taken;
        free[node] -= taken;
    }
    weights
}

/// Deals the ordinals to the databases by the Sainte-Laguë method, under which every prefix is proportional
/// to the slots.
fn own_databases(slots: &[u64], nodes: &[NodeInfo]) -> Vec<usize> {
    let ordinals: Vec<usize> = nodes.iter().map(|node| ordinal(&node.name)).collect();
    let mut divisors = vec![1; slots.len()];
    let mut dealt = Vec::new();
    for _ in 0..=ordinals.iter().copied().max().unwrap_or(0) {
        let next = (0..slots.len()).min_by_key(|index| Reverse((slots[*index] << 16) / divisors[*index]));
        let Some(next) = next else {
            return Vec::new();
        };
        divisors[next] += 2;
        dealt.push(next);
    }
    ordinals.into_iter().map(|ordinal| dealt[ordinal]).collect()
}

/// Returns the number that ends a name, as in `chat-3`, or else a hash of the name.
fn ordinal(name: &NodeName) -> usize {
    let digits = name.as_str().rsplit(|one: char| !one.is_ascii_digit()).next();
    let number = digits.and_then(|digits| digits.parse().ok());
    (number.unwrap_or_else(|| placement::hash(name.as_bytes())) % ORDINALS) as usize
}

/// Weighted rendezvous hashing. With equal weights it chooses the highest score.
pub(super) fn choose<'a>(key: &[u8], nodes: &'a [NodeInfo], weights: &[u64]) -> Option<&'a NodeInfo> {
    let draws = nodes.iter().zip(weights).map(|(node, weight)| {
        let score = placement::score(key, &node.name);
        ((exponential(score) << 40) / weight, Reverse(score), node)
    });
    draws.min().map(|(_, _, node)| node)
}

/// Returns -log2(score / 2^64) in fixed point. Each squaring of the mantissa yields one bit.
fn exponential(score: u64) -> u64 {
    let score = score.max(1);
    let mut mantissa = (score << score.leading_zeros()) >> 32;
    let mut logarithm = u64::from(score.ilog2());
    for _ in 0..FRACTION_BITS {
        let square = mantissa * mantissa;
        let bit = square >> 63;
        mantissa = square >> (31 + bit);
        logarithm = 2 * logarithm + bit;
    }
    (64 << FRACTION_BITS) - logarithm
}
