//! Validates an operation against a partition map and describes what it would move.

use std::fmt;

use tim_catalogue::{Report, repartition};
use tim_crds::{SLOT_COUNT, repartition::Operation};

use crate::observed::ReportedRange;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Moves the upper part of a range.
    Split,
    /// Moves a whole range.
    Move,
    /// Joins a range to the one below it.
    Merge,
    /// Makes the upper part of a range a range of its own, in the same database.
    Divide,
}

impl Kind {
    /// Returns the field name in `spec.operation`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Split => "split",
            Self::Move => "move",
            Self::Merge => "merge",
            Self::Divide => "divide",
        }
    }
}

/// An operation in the form that the nodes accept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    pub kind: Kind,
    /// First slot of the range that the operation names.
    pub range: u32,
    /// First slot that moves. Equals `range` except in a split and a divide.
    pub from: u32,
    /// Target database; `None` for a merge and a divide, whose target depends on the map.
    pub target: Option<String>,
}

impl Request {
    /// Returns `None` if `operation` has no operation that this version knows.
    pub fn of(operation: &Operation) -> Option<Self> {
        let (kind, range, from, target) = match (&operation.split, &operation.move_, &operation.merge) {
            (Some(split), _, _) => {
                let target = &split.targets.first()?.database;
                (Kind::Split, split.from, *split.at.first()?, Some(target))
            }
            (_, Some(move_), _) => (Kind::Move, move_.from, move_.from, Some(&move_.to)),
            (_, _, Some(merge)) => (Kind::Merge, merge.from, merge.from, None),
            (None, None, None) => {
                let divide = operation.divide.as_ref()?;
                (Kind::Divide, divide.from, divide.at, None)
            }
        };
        Some(Self {
            kind,
            range,
            from,
            target: target.cloned(),
        })
    }
}

/// The effect of an operation on a partition map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Movement {
    pub kind: Kind,
    /// First slot of the range that the operation names.
    pub range: u32,
    /// First slot that moves.
    pub from: u32,
    /// First slot after those that move.
    pub until: u32,
    /// Database that holds the slots now.
    pub source: String,
    /// Database that holds them afterwards. Equals `source` in a divide, and in a merge within one database.
    pub target: String,
}

impl Movement {
    /// Returns whether rows are copied.
    pub fn moves_data(&self) -> bool {
        self.source != self.target
    }

    /// Returns whether a database is the source or the target.
    pub fn uses(&self, database: &str) -> bool {
        self.source == database || self.target == database
    }

    /// Returns whether two operations use a common database, and so cannot run concurrently.
    pub fn shares_database(&self, other: &Self) -> bool {
        self.uses(&other.source) || self.uses(&other.target)
    }

    /// Returns the `spec.operation` that has this effect.
    pub fn operation(&self) -> Operation {
        match self.kind {
            Kind::Split => Operation::split(self.range, self.from, &self.target),
            Kind::Move => Operation::move_to(self.range, &self.target),
            Kind::Merge => Operation::merge(self.range),
            Kind::Divide => Operation::divide(self.range, self.from),
        }
    }
}

impl fmt::Display for Movement {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind.as_str();
        let from = self.from;
        let last = self.until.saturating_sub(1);
        write!(formatter, "{kind}: slots {from} … {last} ")?;
        if self.moves_data() {
            write!(formatter, "move from {} to {}", self.source, self.target)
        } else {
            write!(formatter, "stay on {}", self.source)
        }
    }
}

/// Returns what `operation` would do to the map `ranges`. Does not check that the target is declared.
///
/// # Errors
/// The operation is unknown, names no range or no valid split point, or targets the database that holds the
/// range.
pub fn describe(operation: &Operation, ranges: &[ReportedRange]) -> Result<Movement, Report> {
    let request = Request::of(operation).ok_or_else(unsupported)?;
    let Request {
        kind, range, from, ..
    } = request;
    let mut ranges: Vec<&ReportedRange> = ranges.iter().collect();
    ranges.sort_by_key(|range| range.from);
    // A divide only adds a boundary, so it applies to whichever range has that slot by now.
    let around = ranges.iter().rfind(|known| known.from <= from);
    let range = match around {
        Some(around) if kind == Kind::Divide => around.from,
        _ => range,
    };
    let Some(index) = ranges.iter().position(|known| known.from == range) else {
        let starts: Vec<String> = ranges.iter().map(|range| range.from.to_string()).collect();
        let cause = match kind {
            Kind::Split | Kind::Divide => &repartition::SLOT_INVALID,
            Kind::Move | Kind::Merge => &repartition::RANGE_NOT_FOUND,
        };
        let observed = format!(
            "no range begins at {range}; ranges begin at {}",
            starts.join(", ")
        );
        return Err(Report::new(cause, observed));
    };
    let until = ranges.get(index + 1).map_or(SLOT_COUNT, |next| next.from);
    let last = until.saturating_sub(1);
    if matches!(kind, Kind::Split | Kind::Divide) && (from <= range || from >= until) {
        let observed = format!("slot {from} is not inside the range {range} … {last}");
        return Err(Report::new(&repartition::SLOT_INVALID, observed));
    }
    let source = ranges[index].database.clone();
    let target = match (request.target, index.checked_sub(1)) {
        (Some(target), _) if target == source => {
            let observed = format!("\"{target}\" already holds the range {range} … {last}");
            return Err(Report::new(&repartition::TARGET_INVALID, observed));
        }
        (Some(target), _) => target,
        (None, _) if kind == Kind::Divide => source.clone(),
        (None, Some(below)) => ranges[below].database.clone(),
        (None, None) => {
            let observed = format!("the range {range} … {last} has no range below it");
            return Err(Report::new(&repartition::NOTHING_TO_MERGE, observed));
        }
    };
    Ok(Movement {
        kind,
        range,
        from,
        until,
        source,
        target,
    })
}

pub(super) fn unsupported() -> Report {
    Report::new(
        &repartition::OPERATION_UNSUPPORTED,
        "spec.operation has no operation that this version knows; it can split, move, merge and divide",
    )
}
