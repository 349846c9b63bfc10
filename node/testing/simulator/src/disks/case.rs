//! The dimensions of a case.

use tim_core::repartition::{Kind, Phase};

use super::world::World;

/// What the administrator does with the repartition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Course {
    Complete,
    Cancel,
    RollBack,
    /// The reverse copy runs until the administrator closes the window.
    CloseWindow,
}

impl Course {
    pub(super) fn is_reversible(self) -> bool {
        matches!(self, Self::RollBack | Self::CloseWindow)
    }
}

/// Which databases share a server. The third one always serves a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Placement {
    Apart,
    TargetWithSource,
    TargetWithThird,
    /// The source receives the reverse copy.
    SourceWithThird,
}

/// The database whose server has the fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Source,
    Target,
}

/// What happens to the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Another program takes all its free space for a while.
    Full,
    /// The program leaves a few rows, which the chat or the copy then takes.
    NearlyFull,
    BriefOutage,
    /// It lasts until a cancellation has abandoned the copy.
    LongOutage,
    /// It loses the commits since its last flush.
    Crash,
    /// The same on a server that has flushed only when the coordinator waited for that.
    CrashAfterRareFlushes,
}

impl Fault {
    pub(super) fn is_crash(self) -> bool {
        matches!(self, Self::Crash | Self::CrashAfterRareFlushes)
    }
}

/// One kind of the coordinator's transactions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    pub phase: Phase,
    /// The name of its step, and of its part in that step.
    pub name: (&'static str, &'static str),
}

/// When the fault begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Point {
    Start,
    /// After the first such transaction.
    After(Transaction),
    End,
}

/// One cell of the matrix.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Case {
    pub kind: Kind,
    pub course: Course,
    pub placement: Placement,
    pub side: Side,
    pub fault: Fault,
    pub point: Point,
}

impl Case {
    /// Returns the whole matrix. Its points are those that each operation passes without a fault.
    #[must_use]
    pub fn all() -> Vec<Self> {
        let mut cases = Vec::new();
        for kind in [Kind::Split, Kind::Move, Kind::Merge] {
            for course in [
                Course::Complete,
                Course::Cancel,
                Course::RollBack,
                Course::CloseWindow,
            ] {
                let operation = Self {
                    kind,
                    course,
                    placement: Placement::Apart,
                    side: Side::Source,
                    fault: Fault::BriefOutage,
                    point: Point::End,
                };
                let mut world = World::new(operation.clone(), None);
                world.run();
                cases.extend(world.points.iter().flat_map(|point| operation.faults_at(point)));
            }
        }
        cases
    }

    /// Returns this operation with each placement and each fault of each server.
    fn faults_at(&self, point: &Point) -> Vec<Self> {
        let mut servers = vec![
            (Placement::Apart, Side::Source),
            (Placement::Apart, Side::Target),
            (Placement::TargetWithSource, Side::Target),
            (Placement::TargetWithThird, Side::Source),
            (Placement::TargetWithThird, Side::Target),
        ];
        if self.course.is_reversible() {
            servers.extend([Side::Source, Side::Target].map(|side| (Placement::SourceWithThird, side)));
        }
        let faults = [
            Fault::Full,
            Fault::NearlyFull,
            Fault::BriefOutage,
            Fault::LongOutage,
            Fault::Crash,
            Fault::CrashAfterRareFlushes,
        ];
        let cases = servers.into_iter().flat_map(|(placement, side)| {
            faults.map(|fault| Self {
                placement,
                side,
                fault,
                point: point.clone(),
                ..*self
            })
        });
        cases.collect()
    }
}
