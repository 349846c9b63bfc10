//! Assigns pieces of the slot space to databases, so that each gets its share of the load.
//!
//! Load moves from a database above its target to one below it. It leaves from the top of a range, which
//! adds the fewest ranges. The gap between [`TRIGGER`] and [`SETTLED`] exceeds the noise of the measurements,
//! so a finished plan causes no further one.

mod capacity;

use std::ops::Range;

/// A database that is further than this fraction from its target causes a plan.
const TRIGGER: f64 = 0.08;
/// A plan brings every database this close to its target.
const SETTLED: f64 = 0.04;
/// How far a settled database may be pushed past its target, so that fewer databases take part and fewer
/// ranges arise.
const OVERSHOOT: f64 = 0.03;
/// A plan must reduce the sum of the deviations by this much.
const GAIN_MIN: f64 = 0.03;
/// A piece is never large below this multiple of the mean size.
const LARGE_FACTOR: f64 = 4.0;
/// Limits the transfers of one plan.
const TRANSFERS_PER_DATABASE_MAX: usize = 64;

/// The part of a bucket that lies in one range.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Piece {
    /// Above 0.
    pub(crate) load: f64,
    pub(crate) bytes: f64,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Database {
    pub(crate) weight: f64,
    /// In bytes. Infinite if it is unknown.
    pub(crate) capacity: f64,
}

/// The pieces in slot order, and the databases that hold them.
#[derive(Debug, Clone)]
pub(crate) struct Assignment<'a> {
    pieces: &'a [Piece],
    databases: &'a [Database],
    /// The database of each piece.
    pub(crate) owners: Vec<usize>,
    /// The load that each database should have.
    targets: Vec<f64>,
    /// The load that each database has.
    held: Vec<f64>,
    /// The bytes that each database has.
    stored: Vec<f64>,
    /// The pieces that transfers leave alone.
    pinned: Vec<bool>,
}

impl<'a> Assignment<'a> {
    /// At least one weight must be above 0.
    pub(crate) fn new(pieces: &'a [Piece], databases: &'a [Database], owners: Vec<usize>) -> Self {
        let mut held = vec![0.0; databases.len()];
        let mut stored = held.clone();
        for (piece, owner) in pieces.iter().zip(&owners) {
            held[*owner] += piece.load;
            stored[*owner] += piece.bytes;
        }
        let mut assignment = Self {
            pieces,
            databases,
            owners,
            targets: Vec::new(),
            held,
            stored,
            pinned: vec![false; pieces.len()],
        };
        assignment.targets = assignment.limited_shares();
        assignment
    }

    /// Returns the same assignment with new targets, and without pinned pieces.
    fn reassessed(&self) -> Self {
        Self::new(self.pieces, self.databases, self.owners.clone())
    }

    /// Returns whether every database is close enough to its target.
    pub(crate) fn is_even(&self) -> bool {
        self.databases()
            .all(|database| self.deviation(database) <= TRIGGER)
    }

    /// Returns an assignment that is closer to the targets, or `None` if this one is even or no move is worth
    /// its cost.
    fn levelled(&self) -> Option<Self> {
        if self.is_even() {
            return None;
        }
        let mut plain = self.clone();
        plain.level();
        if plain.is_even() {
            return Some(plain);
        }
        // Large pieces are in the way, or exceed a share.
        let mut packed = self.clone();
        packed.pin_large_pieces();
        let current = Self {
            targets: packed.targets.clone(),
            ..self.clone()
        };
        if current.is_even() {
            return None;
        }
        packed.level();
        (packed.error() + GAIN_MIN <= current.error() && packed.owners != self.owners).then_some(packed)
    }

    fn databases(&self) -> Range<usize> {
        0..self.databases.len()
    }

    fn excess(&self, database: usize) -> f64 {
        self.held[database] - self.targets[database]
    }

    /// Returns the distance from the target as a fraction of it.
    fn deviation(&self, database: usize) -> f64 {
        if self.targets[database] > 0.0 {
            self.excess(database).abs() / self.targets[database]
        } else if self.owners.contains(&database) {
            f64::INFINITY
        } else {
            0.0
        }
    }

    fn error(&self) -> f64 {
        let beyond = |database| (self.deviation(database) - SETTLED).max(0.0);
        self.databases().map(beyond).sum()
    }

    fn give(&mut self, piece: usize, receiver: usize) {
        let Piece { load, bytes } = self.pieces[piece];
        self.held[self.owners[piece]] -= load;
        self.held[receiver] += load;
        self.stored[self.owners[piece]] -= bytes;
        self.stored[receiver] += bytes;
        self.owners[piece] = receiver;
    }

    /// Transfers load until every database is settled or no transfer helps.
    fn level(&mut self) {
        for _ in 0..TRANSFERS_PER_DATABASE_MAX * self.targets.len() {
            let deviations = self
                .databases()
                .map(|database| (self.deviation(database), database));
            let mut unsettled: Vec<_> = deviations.filter(|(deviation, _)| *deviation > SETTLED).collect();
            unsettled.sort_by(|left, right| right.0.total_cmp(&left.0));
            let mut transfers = unsettled
                .iter()
                .filter_map(|(_, database)| self.transfer_for(*database));
            let Some((pieces, receiver)) = transfers.next() else {
                return;
            };
            pieces.for_each(|piece| self.give(piece, receiver));
        }
    }

    /// Returns pieces and their receiver, which bring `database` closer to its target.
    fn transfer_for(&self, database: usize) -> Option<(Range<usize>, usize)> {
        let sign = self.excess(database).signum();
        let need = |other: usize| -sign * self.excess(other);
        let is_partner = |other: &usize| self.targets[*other] > 0.0 && need(*other) > 0.0;
        let mut partners: Vec<usize> = self.databases().filter(is_partner).collect();
        let is_settled = |other: usize| self.deviation(other) <= SETTLED;
        partners.sort_by(|left, right| {
            let by_need = need(*right).total_cmp(&need(*left));
            is_settled(*left).cmp(&is_settled(*right)).then(by_need)
        });
        partners.into_iter().find_map(|partner| {
            let overshoot = if is_settled(partner) { OVERSHOOT } else { 0.0 };
            let room = need(partner) + overshoot * self.targets[partner];
            let amount = room.min(self.excess(database).abs());
            let (donor, receiver) = if sign > 0.0 {
                (database, partner)
            } else {
                (partner, database)
            };
            Some((self.best_pieces(donor, receiver, amount)?, receiver))
        })
    }

    /// Chooses up to about `amount` of load. It avoids dividing a range below a pinned piece, then a new
    /// range, then a further step.
    fn best_pieces(&self, donor: usize, receiver: usize, amount: f64) -> Option<Range<usize>> {
        let owner = |piece: usize| self.owners.get(piece).copied();
        let candidates = self.runs(donor).into_iter().filter_map(|run| {
            let (pieces, load) = self.top_of(run, receiver, amount)?;
            let below = pieces.start.checked_sub(1).and_then(owner);
            let above = owner(pieces.end);
            let new_ranges = i32::from(below == Some(donor))
                - i32::from(below == Some(receiver))
                - i32::from(above == Some(receiver));
            Some(((above == Some(donor), new_ranges), load, pieces))
        });
        let best = candidates.min_by(|left, right| left.0.cmp(&right.0).then(right.1.total_cmp(&left.1)));
        best.map(|(_, _, pieces)| pieces)
    }

    /// Returns the stretches of a database's unpinned pieces.
    fn runs(&self, database: usize) -> Vec<Range<usize>> {
        let mut runs: Vec<Range<usize>> = Vec::new();
        for (piece, owner) in self.owners.iter().enumerate() {
            if *owner == database && !self.pinned[piece] {
                match runs.last_mut() {
                    Some(run) if run.end == piece => run.end += 1,
                    _ => runs.push(piece..piece + 1),
                }
            }
        }
        runs
    }

    /// Returns the upper part of a run whose load is closest to `amount`, with that load.
    fn top_of(&self, run: Range<usize>, receiver: usize, amount: f64) -> Option<(Range<usize>, f64)> {
        let donor = self.owners[run.start];
        let must_empty = self.targets[donor] == 0.0;
        let mut limit = SETTLED * self.targets[receiver] - self.excess(receiver);
        if !must_empty {
            limit = limit.min(SETTLED * self.targets[donor] + self.excess(donor));
        }
        let mut room = self.room(receiver, capacity::FILLED);
        let whole: f64 = self.pieces[run.clone()].iter().map(|piece| piece.load).sum();
        let whole_bytes: f64 = self.pieces[run.clone()].iter().map(|piece| piece.bytes).sum();
        // A small remainder would cost a range and a step of its own.
        if whole <= limit.min(1.1 * amount) && whole_bytes <= room {
            return Some((run, whole));
        }
        let mut start = run.end;
        let mut taken = 0.0;
        for piece in run.clone().rev() {
            let Piece { load, bytes } = self.pieces[piece];
            let fits = taken + load / 2.0 <= amount && taken + load <= limit;
            if bytes > room || !(fits || must_empty && start == run.end) {
                break;
            }
            start = piece;
            taken += load;
            room -= bytes;
        }
        (start < run.end).then_some((start..run.end, taken))
    }

    /// Places the large pieces, largest first. Each stays where it is unless it fits much better elsewhere.
    fn pin_large_pieces(&mut self) {
        let active: Vec<usize> = self
            .databases()
            .filter(|database| self.targets[*database] > 0.0)
            .collect();
        let mut pieces: Vec<usize> = (0..self.pieces.len()).collect();
        pieces.sort_by(|left, right| self.pieces[*right].load.total_cmp(&self.pieces[*left].load));
        let mut floors = vec![0.0; self.targets.len()];
        let shares = self.targets.clone();
        // Beside a tiny target, every piece would count as large, and each could become a range.
        let ordinary = LARGE_FACTOR * self.held.iter().sum::<f64>() / self.pieces.len() as f64;
        for piece in pieces {
            let Piece { load, bytes } = self.pieces[piece];
            let owner = self.owners[piece];
            let is_small = |database: &usize| load <= SETTLED * self.targets[*database];
            if load <= ordinary || active.iter().all(is_small) {
                break;
            }
            let fill = |database: usize| (floors[database] + load) / shares[database];
            let emptiest = active
                .iter()
                .filter(|other| **other == owner || bytes <= self.room(**other, capacity::FILLED))
                .min_by(|left, right| fill(**left).total_cmp(&fill(**right)));
            if let Some(&other) = emptiest
                && fill(owner) > (1.0 + TRIGGER) * fill(other).max(1.0)
            {
                self.give(piece, other);
            }
            self.pinned[piece] = true;
            floors[self.owners[piece]] += load;
            self.targets = targets_above(&shares, &floors);
        }
    }
}

/// Raises each share that is far below its floor, and lowers the others in proportion.
fn targets_above(shares: &[f64], floors: &[f64]) -> Vec<f64> {
    let total: f64 = shares.iter().sum();
    let pairs = || shares.iter().zip(floors);
    let is_raised = |share: f64, floor: f64| floor > (1.0 + TRIGGER) * share;
    let mut scale = 1.0;
    for _ in shares {
        let raised = pairs().filter(|(share, floor)| is_raised(scale * **share, **floor));
        let (of_shares, of_floors) =
            raised.fold((0.0, 0.0), |sum, (share, floor)| (sum.0 + share, sum.1 + floor));
        let next = (total - of_floors) / (total - of_shares);
        if !(next > 0.0 && next < scale) {
            break;
        }
        scale = next;
    }
    pairs()
        .map(|(share, floor)| {
            if is_raised(scale * share, *floor) {
                *floor
            } else {
                scale * share
            }
        })
        .collect()
}
