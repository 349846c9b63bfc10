//! The restore drills, generated from their dimensions. The node scenarios, the operator's model and the
//! Kubernetes scenarios each carry out their [`Step`]s.

mod people;

pub use people::{Door, People};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lost {
    /// The volume of the first database.
    Database,
    Databases,
    /// The storage key's Secret.
    Secret,
    TimCluster,
    Namespace,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// It has two databases of its own.
    Own,
    /// It has two managed ones.
    Managed,
    /// It has grown from one database to two before the backup.
    Grown,
    /// A move from the first database has begun after the backup.
    Moving,
    /// Its old messages are packed.
    Packed,
}

/// What is withdrawn after the backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Ban,
    /// An account and its message are deleted.
    Deletion,
    Password,
    /// A member is removed from a room.
    Removal,
    /// A bot's credential is revoked.
    Revocation,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    InPlace,
    /// First beside the running original, and then in place.
    Beside,
    Twice,
    /// The refill or restore is killed halfway.
    Killed,
}

const LOSSES: [Lost; 5] = [
    Lost::Database,
    Lost::Databases,
    Lost::Secret,
    Lost::TimCluster,
    Lost::Namespace,
];
const SHAPES: [Shape; 5] = [
    Shape::Own,
    Shape::Managed,
    Shape::Grown,
    Shape::Moving,
    Shape::Packed,
];
pub const CHANGES: [Change; 5] = [
    Change::Ban,
    Change::Deletion,
    Change::Password,
    Change::Removal,
    Change::Revocation,
];
const WAYS: [Way; 4] = [Way::InPlace, Way::Beside, Way::Twice, Way::Killed];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Drill {
    pub lost: Lost,
    pub shape: Shape,
    pub change: Change,
    pub way: Way,
}

/// What follows the backup and the change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Restore a copy, check it, and withdraw everything in it.
    Copy,
    Lose,
    RecoverKeys,
    /// Refill the first database.
    Refill,
    /// Replace the cluster with the backup, and take over.
    Restore,
    /// Everything in the backup is there, nothing withdrawn has returned, and the status is true.
    Check,
}

impl Drill {
    pub fn all() -> Vec<Self> {
        let mut all = Vec::new();
        for lost in LOSSES {
            for shape in SHAPES {
                for change in CHANGES {
                    all.extend(WAYS.map(|way| Self {
                        lost,
                        shape,
                        change,
                        way,
                    }));
                }
            }
        }
        all
    }

    /// Returns 25 drills that have every pair of two dimensions' values. They are an orthogonal array: modulo
    /// a prime, any two of the four indices determine the row.
    pub fn pairwise() -> Vec<Self> {
        let mut drills = Vec::new();
        for (row, lost) in LOSSES.into_iter().enumerate() {
            for (column, shape) in SHAPES.into_iter().enumerate() {
                drills.push(Self {
                    lost,
                    shape,
                    change: CHANGES[(row + column) % 5],
                    way: WAYS[(row + 2 * column) % 5 % WAYS.len()],
                });
            }
        }
        drills
    }

    pub fn steps(self) -> Vec<Step> {
        let recovery: &[Step] = match self.lost {
            Lost::Database => &[Step::Lose, Step::Refill, Step::Check],
            Lost::Databases | Lost::TimCluster => &[Step::Lose, Step::Restore, Step::Check],
            Lost::Secret | Lost::Namespace => &[Step::Lose, Step::RecoverKeys, Step::Restore, Step::Check],
        };
        let before: &[Step] = match self.way {
            Way::InPlace | Way::Killed => &[],
            Way::Beside => &[Step::Copy, Step::Check],
            Way::Twice => recovery,
        };
        [before, recovery].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn pairs(drills: &[Drill]) -> BTreeSet<[(usize, usize); 2]> {
        let mut pairs = BTreeSet::new();
        for drill in drills {
            let values = [
                drill.lost as usize,
                drill.shape as usize,
                drill.change as usize,
                drill.way as usize,
            ];
            for one in values.into_iter().enumerate() {
                pairs.extend(values.into_iter().enumerate().map(|other| [one, other]));
            }
        }
        pairs
    }

    #[test]
    fn selection_has_every_pair_of_values() {
        assert_eq!(pairs(&Drill::pairwise()), pairs(&Drill::all()));
    }
}
