//! How capacities limit the shares, and the relief of full databases where levelling does not achieve it.
//!
//! A plan fills a database only up to [`FILLED`], and a database is full only above [`USABLE`]. Between the
//! two, it neither gives nor takes, so noise and growth do not cause a plan at once.

use std::ops::Range;

use super::{Assignment, LARGE_FACTOR, SETTLED, TRANSFERS_PER_DATABASE_MAX};
use crate::balance::USABLE;

/// The fraction of its capacity up to which a plan fills a database, and down to which it relieves one.
pub(super) const FILLED: f64 = 0.85;
/// Replaces that fraction if the data fits in no other way.
const TIGHT: f64 = 0.885;
/// Room below this fraction of a capacity is not worth a step.
const ROOM_MIN: f64 = 0.005;
/// A plan that leaves a database full must move this fraction of the excess.
const RELIEF_MIN: f64 = 0.1;
/// The load that fits into some room is an estimate, which each round of levelling corrects.
const ROUNDS_MAX: usize = 4;

/// Which pieces relieve a full database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Relief {
    /// Adjacent ones, which need the fewest steps.
    Stretches,
    /// Large ones before the others, which could take the only room that they fit into.
    LargestFirst,
}

impl Assignment<'_> {
    /// Returns a better assignment that `is_reachable`, or `None` if no move is worth its cost.
    pub(crate) fn improved(&self, is_reachable: impl Fn(&Self) -> bool) -> Option<Self> {
        let overflow = self.overflow();
        let levelled = self.levelled_in_rounds();
        let levelled = levelled.map(|levelled| levelled.relieved(FILLED, Relief::Stretches));
        let levelled = levelled.filter(|levelled| levelled.owners != self.owners && is_reachable(levelled));
        if overflow == 0.0
            || levelled
                .as_ref()
                .is_some_and(|levelled| levelled.overflow() == 0.0)
        {
            return levelled;
        }
        // No database both gives and takes in these, so their moves fit in any order.
        let attempts = [FILLED, TIGHT].into_iter();
        let attempts = attempts.flat_map(|line| [(line, Relief::Stretches), (line, Relief::LargestFirst)]);
        let mut attempts = attempts.map(|(line, relief)| self.relieved(line, relief));
        attempts
            .find(|relieved| relieved.overflow() == 0.0)
            .or(levelled)
            .or_else(|| {
                let partial = self.relieved(FILLED, Relief::Stretches);
                (partial.overflow() <= (1.0 - RELIEF_MIN) * overflow).then_some(partial)
            })
    }

    fn levelled_in_rounds(&self) -> Option<Self> {
        let mut best = self.levelled()?;
        let is_limited = self
            .databases
            .iter()
            .any(|database| database.capacity.is_finite());
        for _ in (1..ROUNDS_MAX).filter(|_| is_limited) {
            let Some(better) = best.reassessed().levelled() else {
                break;
            };
            best = better;
        }
        Some(best)
    }

    /// Returns the bytes that a database can take before it is filled to `line`.
    pub(super) fn room(&self, database: usize, line: f64) -> f64 {
        (line * self.databases[database].capacity - self.stored[database]).max(0.0)
    }

    fn is_full(&self, database: usize) -> bool {
        self.stored[database] > USABLE * self.databases[database].capacity
    }

    /// Returns the bytes that are where they must not stay. Each piece in a database without weight counts.
    fn overflow(&self) -> f64 {
        let placed = self.pieces.iter().zip(&self.owners);
        let stranded = placed.filter(|(_, owner)| self.databases[**owner].weight == 0.0);
        let weighted = self
            .databases()
            .filter(|database| self.databases[*database].weight > 0.0);
        let beyond =
            |database: usize| (self.stored[database] - USABLE * self.databases[database].capacity).max(0.0);
        stranded
            .map(|(piece, _)| piece.bytes + 1.0)
            .chain(weighted.map(beyond))
            .sum()
    }

    /// Divides the load by the weights, but gives no database more than fits. What fits nowhere stays.
    pub(super) fn limited_shares(&self) -> Vec<f64> {
        let total: f64 = self.held.iter().sum();
        let weight = |database: usize| self.databases[database].weight;
        let unit = total / self.databases().map(weight).sum::<f64>();
        let load_per_byte = total / self.stored.iter().sum::<f64>().max(1.0);
        let ceiling = |database: usize| {
            let held = self.held[database];
            let addable = self.room(database, FILLED) * load_per_byte;
            if weight(database) == 0.0 {
                0.0
            } else if self.is_full(database) {
                held * FILLED * self.databases[database].capacity / self.stored[database]
            } else if addable < SETTLED * unit * weight(database) {
                held
            } else {
                held + addable
            }
        };
        let mut targets: Vec<f64> = self.databases().map(ceiling).collect();
        // The databases reach their ceilings in this order.
        let mut open: Vec<usize> = self
            .databases()
            .filter(|database| weight(*database) > 0.0)
            .collect();
        open.sort_by(|left, right| {
            (targets[*left] / weight(*left)).total_cmp(&(targets[*right] / weight(*right)))
        });
        let mut rest = total;
        for (place, database) in open.iter().enumerate() {
            let unit = rest / open[place..].iter().map(|other| weight(*other)).sum::<f64>();
            if targets[*database] >= unit * weight(*database) {
                open[place..]
                    .iter()
                    .for_each(|other| targets[*other] = unit * weight(*other));
                return targets;
            }
            rest -= targets[*database];
        }
        let excess = |database: usize| (self.held[database] - targets[database]).max(0.0);
        let kept = rest / self.databases().map(excess).sum::<f64>().max(f64::MIN_POSITIVE);
        self.databases()
            .map(|database| targets[database] + kept.min(1.0) * excess(database))
            .collect()
    }

    /// Returns the assignment after the full databases, and those without weight, have given the others what
    /// fits up to `line`.
    fn relieved(&self, line: f64, relief: Relief) -> Self {
        let mut next = self.reassessed();
        let must_give = |database: &usize| self.databases[*database].weight == 0.0 || self.is_full(*database);
        let (donors, receivers): (Vec<usize>, Vec<usize>) = self.databases().partition(must_give);
        if relief == Relief::LargestFirst {
            let large = LARGE_FACTOR * self.stored.iter().sum::<f64>() / self.pieces.len() as f64;
            let bytes = |piece: usize| self.pieces[piece].bytes;
            let mut pieces: Vec<usize> = (0..self.pieces.len())
                .filter(|piece| bytes(*piece) > large)
                .collect();
            pieces.sort_by(|left, right| bytes(*right).total_cmp(&bytes(*left)));
            for piece in pieces.into_iter().take(TRANSFERS_PER_DATABASE_MAX) {
                let owner = self.owners[piece];
                let receiver = next
                    .roomiest(&receivers, line)
                    .filter(|other| bytes(piece) <= next.room(*other, line));
                if let Some(receiver) =
                    receiver.filter(|_| donors.contains(&owner) && next.surplus(owner, line) > 0.0)
                {
                    next.give(piece, receiver);
                }
            }
        }
        for donor in donors {
            for _ in 0..TRANSFERS_PER_DATABASE_MAX {
                let Some(receiver) = next.roomiest(&receivers, line) else {
                    break;
                };
                let surplus = next.surplus(donor, line);
                let Some(pieces) = next.best_stretch(donor, next.room(receiver, line), surplus) else {
                    break;
                };
                pieces.for_each(|piece| next.give(piece, receiver));
            }
        }
        next
    }

    /// Returns the bytes that a database should give away. Without weight, that is everything.
    fn surplus(&self, database: usize, line: f64) -> f64 {
        if self.databases[database].weight == 0.0 {
            f64::INFINITY
        } else {
            self.stored[database] - line * self.databases[database].capacity
        }
    }

    /// Among databases of unknown capacity, it prefers the one that is furthest below its target.
    fn roomiest(&self, receivers: &[usize], line: f64) -> Option<usize> {
        let room = |database: usize| self.room(database, line);
        let useful = |database: &usize| room(*database) >= ROOM_MIN * self.databases[*database].capacity;
        receivers.iter().copied().filter(useful).max_by(|left, right| {
            let by_need = self.excess(*right).total_cmp(&self.excess(*left));
            room(*left).total_cmp(&room(*right)).then(by_need)
        })
    }

    /// Returns the adjacent pieces within `room` that cover most of `surplus`, and of those the highest.
    fn best_stretch(&self, donor: usize, room: f64, surplus: f64) -> Option<Range<usize>> {
        // A database without weight also gives away its empty pieces.
        let per_piece = if surplus.is_infinite() { 1.0 } else { 0.0 };
        let mut best = None;
        let mut best_gain = 0.0;
        for run in self.runs(donor).into_iter().rev() {
            let mut end = run.end;
            let mut taken = 0.0;
            for start in run.rev() {
                taken += self.pieces[start].bytes;
                while start < end && (taken > room || taken - self.pieces[end - 1].bytes >= surplus) {
                    end -= 1;
                    taken -= self.pieces[end].bytes;
                }
                let gain = f64::min(taken, surplus) + per_piece * (end - start) as f64;
                if start < end && gain > best_gain {
                    best = Some(start..end);
                    best_gain = gain;
                }
            }
        }
        best
    }
}
