//! The dimensions of a case.

use super::{ID, WINDOW_SECONDS};
use crate::support::database::Kind;
use std::time::Duration;
use tim_core::placement::SLOT_COUNT;
use tim_proto::control::v1::{RepartitionOperation as Operation, StartRepartitionRequest};

/// The numbers of the databases. The third one serves the first quarter of the slots.
pub(super) const SOURCE: usize = 0;
pub(super) const TARGET: usize = 1;
pub(super) const THIRD: usize = 2;
pub(super) const QUARTER: u32 = SLOT_COUNT / 4;

/// What the administrator does with the repartition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Course {
    Complete,
    Cancel,
    RollBack,
    /// The reverse copy runs until the administrator closes the window.
    CloseWindow,
}

/// The server of the database that receives rows in the case's phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Placement {
    Own,
    WithSender,
    WithThird,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Full,
    /// The server is frozen, so that statements hang and can commit late.
    Away,
    /// MariaDB loses its unflushed commits. PostgreSQL has none, because the nodes' sessions always flush.
    Crash,
}

impl Fault {
    pub(super) fn duration(self) -> Duration {
        Duration::from_secs(match self {
            Self::Full => 8,
            // A cancellation abandons its copy meanwhile.
            Self::Away => 30,
            Self::Crash => 1,
        })
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Case {
    pub(super) engine: Kind,
    operation: Operation,
    pub(super) course: Course,
    placement: Placement,
    /// The fault is on the receiving database's server, and otherwise on the sending one's.
    hits_receiver: bool,
    pub(super) fault: Fault,
    /// The name of the fail point.
    pub(super) phase: &'static str,
}

const COPY_PHASES: [&str; 4] = ["Preparing", "Copying", "Verifying", "ReadyToCutOver"];

impl Course {
    fn phases(self) -> Vec<&'static str> {
        let later: &[&str] = match self {
            Self::Complete => &["CuttingOver", "CuttingOver moved", "Cleaning"],
            Self::Cancel => &["Undoing(Canceled)"],
            Self::RollBack => &[
                "Switched",
                "RollingBack(CuttingOver) moved",
                "RollingBack(Cleaning)",
            ],
            Self::CloseWindow => &["CuttingOver moved", "Switched", "ClosingWindow", "Cleaning"],
        };
        // A window makes no difference before the cutover.
        let earlier = COPY_PHASES
            .iter()
            .filter(|_| matches!(self, Self::Complete | Self::Cancel));
        earlier.chain(later).copied().collect()
    }
}

/// Replaces each case with one for each value of a dimension.
fn vary<Value, Values: IntoIterator<Item = Value>>(
    cases: &mut Vec<Case>,
    values: impl Fn(&Case) -> Values,
    set: impl Fn(&mut Case, Value),
) {
    for mut case in std::mem::take(cases) {
        for value in values(&case) {
            set(&mut case, value);
            cases.push(case);
        }
    }
}

impl Case {
    pub(super) fn all() -> Vec<Self> {
        let mut all = vec![Self {
            engine: Kind::Postgres,
            operation: Operation::Split,
            course: Course::Complete,
            placement: Placement::Own,
            hits_receiver: true,
            fault: Fault::Full,
            phase: "",
        }];
        let engines = [Kind::Postgres, Kind::MariaDb];
        let operations = [Operation::Split, Operation::Move, Operation::Merge];
        let courses = [
            Course::Complete,
            Course::Cancel,
            Course::RollBack,
            Course::CloseWindow,
        ];
        let placements = [Placement::Own, Placement::WithSender, Placement::WithThird];
        let faults = [Fault::Full, Fault::Away, Fault::Crash];
        vary(&mut all, |_| engines, |case, engine| case.engine = engine);
        vary(
            &mut all,
            |_| operations,
            |case, operation| case.operation = operation,
        );
        vary(&mut all, |_| courses, |case, course| case.course = course);
        vary(
            &mut all,
            |_| placements,
            |case, placement| case.placement = placement,
        );
        vary(
            &mut all,
            |_| [true, false],
            |case, hits| case.hits_receiver = hits,
        );
        vary(&mut all, |_| faults, |case, fault| case.fault = fault);
        vary(
            &mut all,
            |case| case.course.phases(),
            |case, phase| case.phase = phase,
        );
        all.retain(|case| case.hits_receiver || case.placement != Placement::WithSender);
        all
    }

    pub(super) fn values(&self) -> Vec<String> {
        vec![
            format!("{:?}", self.engine),
            format!("{:?}", self.operation),
            format!("{:?}", self.course),
            format!("{:?}", self.placement),
            self.hits_receiver.to_string(),
            format!("{:?}", self.fault),
            self.phase.to_owned(),
            // Each of these needs more than two values.
            self.loses_commits().to_string(),
            self.fills_disk_with_reserve().to_string(),
        ]
    }

    /// Returns the database that sends rows in the case's phase, and the one that receives them.
    fn sides(&self) -> (usize, usize) {
        let is_reverse = ["Switched", "ClosingWindow", "RollingBack"]
            .iter()
            .any(|name| self.phase.starts_with(name));
        if is_reverse {
            (TARGET, SOURCE)
        } else {
            (SOURCE, TARGET)
        }
    }

    /// A server has the number of one of its databases.
    pub(super) fn server_of(&self, database: usize) -> usize {
        let (sender, receiver) = self.sides();
        match self.placement {
            Placement::WithSender if database == receiver => sender,
            Placement::WithThird if database == receiver => THIRD,
            _ => database,
        }
    }

    pub(super) fn faulty_server(&self) -> usize {
        let (sender, receiver) = self.sides();
        self.server_of(if self.hits_receiver { receiver } else { sender })
    }

    pub(super) fn loses_commits(&self) -> bool {
        self.fault == Fault::Crash && self.engine == Kind::MariaDb
    }

    pub(super) fn fills_disk_with_reserve(&self) -> bool {
        let is_copying = COPY_PHASES.contains(&self.phase) || self.phase == "Switched";
        self.fault == Fault::Full && self.hits_receiver && is_copying
    }

    pub(super) fn window_seconds(&self) -> u32 {
        WINDOW_SECONDS * u32::from(matches!(self.course, Course::RollBack | Course::CloseWindow))
    }

    /// Returns the section `[partitioning]`. The upper half of the slots always moves.
    pub(super) fn layout(&self) -> String {
        let ranges: &[(u32, usize)] = match self.operation {
            Operation::Merge => &[(0, THIRD), (1, TARGET), (2, SOURCE)],
            _ => &[(0, THIRD), (1, SOURCE)],
        };
        let range = |(quarter, database): &(u32, usize)| {
            format!("{{ from = {}, database = \"d{database}\" }}", quarter * QUARTER)
        };
        let ranges = Vec::from_iter(ranges.iter().map(range));
        format!("[partitioning]\nlayout = [{}]\n", ranges.join(", "))
    }

    pub(super) fn request(&self) -> StartRepartitionRequest {
        let (from, at, target) = match self.operation {
            Operation::Split => (QUARTER, 2 * QUARTER, "d1"),
            Operation::Merge => (2 * QUARTER, 0, ""),
            _ => (QUARTER, 0, "d1"),
        };
        StartRepartitionRequest {
            operation_id: ID.to_owned(),
            operation: self.operation.into(),
            from,
            at,
            target_database: target.to_owned(),
            write_pause_max_ms: 2_000,
            manual_cutover: true,
            rollback_window_seconds: self.window_seconds(),
            ..Default::default()
        }
    }
}
