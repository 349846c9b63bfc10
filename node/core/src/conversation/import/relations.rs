//! Combines the records of one relation, whatever their order.

use super::decide::Decider;
use super::{Obstacle, Verdict, WantedRelation};
use crate::conversation::{Relation, Relations, Side};
use crate::id::Seq;

/// The two halves of a relation: those of two accounts, or of a room and an account.
pub(super) type Halves = [Relation; 2];

/// The record that ends a relation.
pub(super) const END: Halves = [Relation::None; 2];

/// What the records of one relation state together. A block overrides the others, and only [`END`] lifts one.
pub(super) struct Combined {
    records: Vec<Halves>,
    present: Halves,
    pub(super) wanted: Halves,
}

impl Combined {
    pub(super) fn new(present: Halves, records: Vec<Halves>) -> Self {
        let states = |half: usize, relation: Relation| records.iter().any(|record| record[half] == relation);
        let stays = |half: usize| present[half] == Relation::Blocked && !records.contains(&END);
        let blocks = [0, 1].map(|half| states(half, Relation::Blocked) || stays(half));
        let wanted = [0, 1].map(|half| {
            if blocks[half] {
                Relation::Blocked
            } else if !blocks[1 - half] && states(half, Relation::Added) {
                Relation::Added
            } else {
                Relation::None
            }
        });
        Self {
            records,
            present,
            wanted,
        }
    }

    fn lifts_block(&self) -> bool {
        (0..2).any(|half| self.present[half] == Relation::Blocked && self.wanted[half] != Relation::Blocked)
    }

    /// Returns whether one record ends what another would begin.
    pub(super) fn is_contradictory(&self) -> bool {
        self.records.contains(&END) && self.wanted.contains(&Relation::Added) && !self.lifts_block()
    }

    /// Returns the verdict of each record, given that of the wanted state.
    pub(super) fn verdicts(&self, verdict: Verdict) -> Vec<Verdict> {
        let is_stored = matches!(verdict, Verdict::Created | Verdict::Updated | Verdict::Unchanged);
        let is_blocked = self.wanted.contains(&Relation::Blocked);
        let states_block = self.records.as_flattened().contains(&Relation::Blocked);
        let of_record = |record: &Halves| {
            let adds = record.contains(&Relation::Added);
            let cannot_end = !adds && *record == END && self.wanted != END && !self.lifts_block();
            if is_stored && (adds && states_block || cannot_end) {
                Verdict::Overridden
            } else if is_stored && adds && is_blocked {
                Verdict::StillBlocked
            } else {
                verdict
            }
        };
        self.records.iter().map(of_record).collect()
    }
}

const SIDES: [Side; 2] = [Side::Smaller, Side::Larger];

impl WantedRelation {
    fn halves(self, own: Side) -> Halves {
        SIDES.map(|side| match self {
            Self::Friends => Relation::Added,
            Self::Requested if side == own => Relation::Added,
            Self::Blocked if side == own => Relation::Blocked,
            Self::Requested | Self::Blocked | Self::None => Relation::None,
        })
    }
}

impl Decider {
    /// Each change has its side, its relation and its time.
    pub(super) fn relations(&mut self, changes: &[(Side, WantedRelation, i64)]) -> Vec<Verdict> {
        let Some(since_ns) = changes.iter().map(|change| change.2).max() else {
            return Vec::new();
        };
        let state = &mut self.found.state;
        let present = state.relations;
        let records = changes.iter().map(|(side, wanted, _)| wanted.halves(*side));
        let combined = Combined::new(SIDES.map(|side| present.get(side)), records.collect());
        let [smaller, larger] = combined.wanted;
        let wanted = present.with(Side::Smaller, smaller).with(Side::Larger, larger);
        let verdict = match self.found.obstacle {
            _ if wanted == present => Verdict::Unchanged,
            _ if self.mark.0[0] != present.to_byte() => Verdict::Kept,
            Some(obstacle) => Verdict::Refused(obstacle),
            None if combined.is_contradictory() => Verdict::Refused(Obstacle::Contradiction),
            None if present == Relations::default() => Verdict::Created,
            None => Verdict::Updated,
        };
        if matches!(verdict, Verdict::Created | Verdict::Updated) {
            if state.head == Seq(0) {
                state.last_timestamp_ns = since_ns;
            }
            state.relations = wanted;
            self.mark.0[0] = wanted.to_byte();
            self.is_changed = true;
        }
        combined.verdicts(verdict)
    }
}
