//! Checks a split, move, merge or divide against the partition map, and builds its TimRepartition.

use crate::arguments::{CutoverChoice, StartOptions};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::status::Observation;
use tim_catalogue::{Cause, repartition};
use tim_crds::repartition::{ClusterRef, Cutover, CutoverPolicy, Operation, Rollback, Throttle};
use tim_crds::{SLOT_COUNT, TimRepartition, TimRepartitionSpec};
use tim_plan::observed::ReportedRange;
use tim_plan::repartition::{Movement, describe};

/// The database that should receive the slots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Destination {
    /// A database in `spec.databases`.
    Declared(String),
    /// A database to create.
    New(String),
    /// None was named, and none can be created.
    Missing,
}

/// A repartition that fits the current partition map.
#[derive(Debug, Clone)]
pub struct Request {
    /// The slots and databases.
    pub movement: Movement,
    /// Whether the target must be created.
    pub new_database: bool,
}

impl Request {
    /// Plans a split that moves the slots from `at` to the end of their partition.
    ///
    /// # Errors
    /// The slot is a boundary, or the destination cannot be used.
    pub fn split(observed: &Observation, at: u32, destination: Destination) -> Outcome<Self> {
        let from = start_of_partition_around(observed, at)?;
        Self::to_destination(observed, destination, |target| Operation::split(from, at, target))
    }

    /// Plans a move of the partition that starts at `from`.
    ///
    /// # Errors
    /// No partition starts there, or the destination cannot be used.
    pub fn move_to(observed: &Observation, from: u32, destination: Destination) -> Outcome<Self> {
        Self::to_destination(observed, destination, |target| Operation::move_to(from, target))
    }

    /// Plans a merge of the partition that starts at `from` into the one below it.
    ///
    /// # Errors
    /// No partition starts there, or it is the first one.
    pub fn merge(observed: &Observation, from: u32) -> Outcome<Self> {
        Ok(Self {
            movement: movement(observed, &Operation::merge(from))?,
            new_database: false,
        })
    }

    /// Plans a divide, after which a partition starts at `at`.
    ///
    /// # Errors
    /// The slot is already a boundary.
    pub fn divide(observed: &Observation, at: u32) -> Outcome<Self> {
        let from = start_of_partition_around(observed, at)?;
        Ok(Self {
            movement: movement(observed, &Operation::divide(from, at))?,
            new_database: false,
        })
    }

    fn to_destination(
        observed: &Observation,
        destination: Destination,
        operation: impl FnOnce(&str) -> Operation,
    ) -> Outcome<Self> {
        let target = match &destination {
            Destination::Declared(name) | Destination::New(name) => name.as_str(),
            Destination::Missing => "",
        };
        let movement = movement(observed, &operation(target))?;
        let mut declared = observed.database_names();
        match destination {
            Destination::Declared(name) if !declared.contains(&name.as_str()) => {
                let observed = format!(
                    "\"{name}\" is not in spec.databases. Known: {}",
                    declared.join(", ")
                );
                Err(invalid(&repartition::TARGET_INVALID, observed))
            }
            Destination::Missing => {
                declared.retain(|name| *name != movement.source);
                let others = if declared.is_empty() {
                    "none".to_owned()
                } else {
                    declared.join(", ")
                };
                Err(
                    Failure::usage(format!("--to is required. Available databases: {others}"))
                        .remedy("select one with --to, or add another to spec.databases"),
                )
            }
            Destination::Declared(_) | Destination::New(_) => Ok(Self {
                movement,
                new_database: matches!(destination, Destination::New(_)),
            }),
        }
    }

    /// Number of slots that move.
    pub fn slots(&self) -> u64 {
        u64::from(self.movement.until - self.movement.from)
    }

    /// The slots' share of the source database's size, assuming evenly filled slots.
    pub fn approximate_bytes(&self, observed: &Observation) -> Option<u64> {
        let source = &self.movement.source;
        let size = observed
            .told_of(source)
            .filter_map(|report| report.size_bytes)
            .max()?;
        let ranges = ranges(observed).ok()?;
        let ends = ranges.iter().skip(1).map(|range| range.from).chain([SLOT_COUNT]);
        let own = ranges
            .iter()
            .zip(ends)
            .filter(|(range, _)| range.database == *source);
        let slots: u32 = own.map(|(range, end)| end - range.from).sum();
        let share = (u128::from(size) * u128::from(self.slots())).checked_div(slots.into())?;
        u64::try_from(share).ok()
    }

    /// Builds the TimRepartition, with the first name that is not taken.
    pub(crate) fn object(&self, cluster: &str, taken: &[String], options: &StartOptions) -> TimRepartition {
        let name = (1..)
            .map(|number| format!("{cluster}-{}-{number}", self.movement.kind.as_str()))
            .find(|name| !taken.contains(name))
            .unwrap_or_default();
        let rows_per_second = options.rows_per_second;
        let window = options.rollback_window.filter(|seconds| *seconds > 0);
        let spec = TimRepartitionSpec {
            cluster_ref: ClusterRef {
                name: cluster.to_owned(),
            },
            operation: self.movement.operation(),
            cutover: Cutover {
                policy: match options.cutover {
                    CutoverChoice::Automatic => CutoverPolicy::Automatic,
                    CutoverChoice::Manual => CutoverPolicy::Manual,
                },
                approved: false,
            },
            throttle: (rows_per_second > 0).then_some(Throttle { rows_per_second }),
            rollback: window.map(|window_seconds| Rollback {
                window_seconds,
                requested: false,
            }),
            ..TimRepartitionSpec::default()
        };
        TimRepartition::new(&name, spec)
    }
}

/// The partition map in slot order.
fn ranges(observed: &Observation) -> Outcome<Vec<ReportedRange>> {
    let ranges = observed.ranges();
    if ranges.is_empty() {
        let observed = "no node has reported the partition map yet";
        return Err(Failure::new(&tim_catalogue::node::NODE_UNREACHABLE, observed)
            .remedy("check with tim status that the nodes are serving"));
    }
    Ok(ranges)
}

/// Returns the first slot of the partition that contains `at`, which must not be that slot.
fn start_of_partition_around(observed: &Observation, at: u32) -> Outcome<u32> {
    let starts = ranges(observed)?.into_iter().map(|range| range.from);
    let from = starts.filter(|from| *from <= at).max().unwrap_or(0);
    if from == at {
        let observed = format!("slot {at} is already a partition boundary; choose a slot inside a partition");
        return Err(invalid(&repartition::SLOT_INVALID, observed));
    }
    Ok(from)
}

fn movement(observed: &Observation, operation: &Operation) -> Outcome<Movement> {
    describe(operation, &ranges(observed)?).map_err(|report| Failure::from_report(report).exit(Exit::Usage))
}

fn invalid(cause: &'static Cause, observed: String) -> Failure {
    Failure::new(cause, observed).exit(Exit::Usage)
}
