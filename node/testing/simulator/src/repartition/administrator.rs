//! An administrator who starts repartitions and changes their settings at random.

use tim_core::control::{Command, Refused, Repartition, Response, Start};
use tim_core::id::{Epoch, Slot};
use tim_core::map::PartitionMap;
use tim_core::repartition::{Direction, Event, Hold, Kind, OperationId, Plan, Progress, Settings};

use crate::world::World;

/// With this many ranges for each concurrent move, none is split.
const RANGES_MAX: usize = 5;

impl World {
    pub(super) fn administer(&mut self) {
        let running: Vec<Repartition> = self.repartitions.control.running().into_iter().cloned().collect();
        for held in &running {
            self.intervene(held);
        }
        if !self.calm && (running.is_empty() || self.options.concurrent_moves() > 1) {
            self.start_repartition(&running);
        }
    }

    /// The other seeds spend more of their time on copies and cutovers.
    fn divides_and_holds(&self) -> bool {
        matches!(self.options.seed % 5, 0 | 3)
    }

    /// The control group refuses a plan that cannot run beside the `running` ones.
    fn start_repartition(&mut self, running: &[Repartition]) {
        let Some(map) = self.repartitions.control.map.clone() else {
            return;
        };
        let plan = self.random_plan(&map);
        let settings = Settings {
            manual_cutover: self.chance(0.3),
            rollback_window_seconds: u32::from(plan.is_reversible()) * self.between(1, 8) as u32,
            ..Settings::default()
        };
        let mut start = Start {
            settings,
            ..Start::from(plan.clone())
        };
        start.options.others_max = self.options.concurrent_moves() - 1;
        match self.repartitions.control.apply(Command::Start(start)) {
            Response::Done => {
                let state = &mut self.repartitions;
                state.counts.concurrent += u64::from(!running.is_empty());
                state
                    .history
                    .insert(plan.operation.clone(), vec![Progress::new(plan)]);
            }
            Response::Refused(Refused::Running(_)) if !running.is_empty() => {}
            Response::Refused(refused) => self.violate_i9(format!("{plan:?} was refused: {refused}")),
        }
    }

    fn random_plan(&mut self, map: &PartitionMap) -> Plan {
        let ranges = map.ranges();
        let range = &ranges[self.random_choice(ranges.len() as u64) as usize];
        let until = map.end_of(range.from);
        let below = map.range_below(range.from);
        let count = self.databases.len();
        let ranges_max = RANGES_MAX * self.options.concurrent_moves() as usize;
        let other =
            (self.database_index(&range.database) + self.between(1, count as u64 - 1) as usize) % count;
        let (kind, from, target) = match (self.random_choice(5), below) {
            (0 | 1, Some(below)) => (Kind::Merge, range.from, self.database_index(&below.database)),
            (0..4, _) if ranges.len() < ranges_max && until.0 - range.from.0 > 1 => {
                let at = self.between(u64::from(range.from.0) + 1, u64::from(until.0) - 1);
                if self.divides_and_holds() && self.chance(0.4) {
                    (
                        Kind::Divide,
                        Slot(at as u32),
                        self.database_index(&range.database),
                    )
                } else {
                    (Kind::Split, Slot(at as u32), other)
                }
            }
            _ => (Kind::Move, range.from, other),
        };
        let reversible = self.chance(0.6) && self.databases[target].name != range.database;
        let newest = ranges.iter().map(|range| range.epoch.0).max().unwrap_or(0);
        Plan {
            operation: OperationId(format!("op-{}", self.repartitions.control.starts)),
            from,
            until,
            source: range.database.clone(),
            source_epoch: range.epoch,
            target: self.databases[target].name.clone(),
            target_epoch: Epoch(newest + 1),
            homes: self.databases[target].homes,
            kind,
            direction: if reversible {
                Direction::Reversible {
                    source_homes: range.homes,
                }
            } else {
                Direction::OneWay
            },
        }
    }

    /// Makes a random request in any phase. The control group refuses those that do not apply.
    fn intervene(&mut self, held: &Repartition) {
        let operation = held.progress.plan.operation.clone();
        let mut settings = held.settings;
        match self.random_choice(40) {
            _ if self.calm => {
                settings.paused = false;
                settings.hold = Hold::None;
                settings.approved = true;
                settings.rows_per_second = 0;
            }
            0 => {
                if self
                    .repartitions
                    .control
                    .apply(Command::Cancel(operation.clone()))
                    == Response::Done
                {
                    self.notify_current(&operation, Event::Cancel);
                }
                return;
            }
            1 => settings.rollback_window_seconds = 0,
            2..5 => settings.paused = true,
            5..8 => settings.rows_per_second = self.between(0, 40),
            8..18 => settings.rollback = true,
            18 if self.divides_and_holds() => settings.hold = Hold::Cutover,
            19 if self.divides_and_holds() => settings.hold = Hold::Copy,
            _ => {
                settings.paused = false;
                settings.hold = Hold::None;
                settings.approved = settings.approved || self.chance(0.3);
            }
        }
        if self.repartitions.control.apply(Command::Update {
            operation: operation.clone(),
            settings,
        }) == Response::Done
        {
            self.repartitions.counts.pauses += u64::from(settings.paused && !held.settings.paused);
            self.notify_current(&operation, Event::Settings(settings));
        }
    }
}
