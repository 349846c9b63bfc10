//! The state of a case, its events, its fault and its administrator.

use tim_core::control::{Command, ControlState, Repartition, Response, Start};
use tim_core::id::{DatabaseName, Epoch, Slot, Term};
use tim_core::map::{HomePlacement, PartitionMap, Range};
use tim_core::placement::SLOT_COUNT;
use tim_core::repartition::{self, Direction, Kind, OperationId, Phase, Plan, Settings};

use super::case::{Case, Course, Fault, Placement, Point, Side};
use super::clients::Clients;
use super::leader::{Leader, RunningStep};
use super::server::{FLUSH_INTERVAL_MS, Server};
use super::{Bug, Report};
use crate::checker::Violation;
use crate::database::Database;
use crate::database::fence::Fence;
use crate::event::DatabaseIndex;
use crate::options::MILLISECOND;
use crate::queue::Queue;

pub(super) const SOURCE: DatabaseIndex = 0;
pub(super) const TARGET: DatabaseIndex = 1;
const THIRD: DatabaseIndex = 2;
const HOMES: HomePlacement = HomePlacement::PerConversation;

const TICK_MS: u64 = 250;
/// The interval of the leader's search for abandoned copies and leftover reserves.
const SEARCH_INTERVAL_MS: u64 = 5_000;
/// Everything must have ended by then.
const LIMIT_MS: u64 = 120_000;
/// The rows that [`Fault::NearlyFull`] leaves.
const FEW_ROWS: usize = 6;

pub(super) enum Event {
    /// The clients and the administrator act.
    Tick,
    Flush,
    Search,
    FaultEnds,
    Coordinator(Box<repartition::Event>),
    Step(Box<RunningStep>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FaultState {
    Ahead,
    Active,
    Over,
}

pub(super) struct World {
    pub(super) case: Case,
    pub(super) bug: Option<Bug>,
    pub(super) now_ms: u64,
    /// The number of events so far.
    pub(super) position: u64,
    queue: Queue<Event>,
    pub(super) databases: Vec<Database>,
    pub(super) servers: [Server; 3],
    pub(super) control: ControlState,
    pub(super) plan: Plan,
    pub(super) leader: Leader,
    pub(super) clients: Clients,
    pub(super) fault: FaultState,
    /// The points that the repartition has passed.
    pub(super) points: Vec<Point>,
    /// Since when it has been waiting for the administrator.
    waiting_since: Option<u64>,
    /// A crash has left rows that no fence serves.
    pub(super) is_rewound: bool,
    pub(super) violations: Vec<Violation>,
}

/// The third database has the first quarter of the slots. The source has the others, except that the target
/// of a merge has the second.
fn layout(case: &Case, databases: &[Database]) -> (Vec<Range>, Plan) {
    let quarter = |number: u32| Slot(number * (SLOT_COUNT / 4));
    let range = |(number, database): (u32, DatabaseIndex)| Range {
        from: quarter(number),
        database: databases[database].name.clone(),
        epoch: Epoch(1),
        homes: HOMES,
    };
    let ranges = match case.kind {
        Kind::Merge => vec![(0, THIRD), (1, TARGET), (2, SOURCE)],
        _ => vec![(0, THIRD), (1, SOURCE)],
    };
    let plan = Plan {
        operation: OperationId("operation".to_owned()),
        from: quarter(if case.kind == Kind::Move { 1 } else { 2 }),
        until: Slot(SLOT_COUNT),
        source: databases[SOURCE].name.clone(),
        source_epoch: Epoch(1),
        target: databases[TARGET].name.clone(),
        target_epoch: Epoch(2),
        homes: HOMES,
        kind: case.kind,
        direction: if case.course.is_reversible() {
            Direction::Reversible { source_homes: HOMES }
        } else {
            Direction::OneWay
        },
    };
    (ranges.into_iter().map(range).collect(), plan)
}

impl World {
    pub(super) fn new(case: Case, bug: Option<Bug>) -> Self {
        let names = ["source", "target", "third"]
            .into_iter()
            .flat_map(DatabaseName::new);
        let databases: Vec<Database> = names.map(|name| Database::new(name, HOMES)).collect();
        let (ranges, plan) = layout(&case, &databases);
        let mut world = Self {
            case,
            bug,
            now_ms: 0,
            position: 0,
            queue: Queue::default(),
            databases,
            servers: Default::default(),
            control: ControlState::default(),
            plan,
            leader: Leader::default(),
            clients: Clients::default(),
            fault: FaultState::Ahead,
            points: Vec::new(),
            waiting_since: None,
            is_rewound: false,
            violations: Vec::new(),
        };
        for (index, range) in ranges.iter().enumerate() {
            let until = ranges.get(index + 1).map_or(Slot(SLOT_COUNT), |next| next.from);
            let database = world.index_of(&range.database);
            world.databases[database].put_fence(Fence::open(range.from, until, range.epoch, Term(0)));
        }
        world.control.map = PartitionMap::new(ranges, 1).ok();
        world.create_accounts();
        for index in [SOURCE, TARGET, THIRD] {
            let server = world.server_of(index);
            world.servers[server].add(index, &world.databases[index]);
        }
        world
    }

    pub(super) fn run(&mut self) {
        self.flush();
        self.later(TICK_MS, Event::Tick);
        self.later(SEARCH_INTERVAL_MS, Event::Search);
        let settings = Settings {
            manual_cutover: true,
            rollback_window_seconds: 3_600 * u32::from(self.plan.is_reversible()),
            ..Settings::default()
        };
        self.apply(Command::Start(Start {
            settings,
            ..Start::from(self.plan.clone())
        }));
        self.pass(Point::Start);
        self.lead();
        while let Some((at, event)) = self.queue.pop() {
            self.now_ms = at;
            self.position += 1;
            match event {
                Event::Tick => {
                    self.run_clients();
                    self.administer();
                    self.later(TICK_MS, Event::Tick);
                }
                Event::Flush => self.flush(),
                Event::Search => {
                    let is_last = self.is_settled() || at >= LIMIT_MS;
                    self.search();
                    if is_last {
                        return self.check_end();
                    }
                    self.later(SEARCH_INTERVAL_MS, Event::Search);
                }
                Event::FaultEnds => self.end_fault(),
                Event::Coordinator(event) => self.notify(*event),
                Event::Step(running) => self.run_step(*running),
            }
        }
    }

    fn is_settled(&self) -> bool {
        self.fault == FaultState::Over
            && self.phase().is_final()
            && !self.is_rewound
            && self.clients.are_erased()
    }

    pub(super) fn into_report(self) -> Report {
        Report {
            phase: self.phase().clone(),
            violations: self.violations,
        }
    }

    pub(super) fn later(&mut self, after_ms: u64, event: Event) {
        self.queue.push(self.now_ms + after_ms, event);
    }

    pub(super) fn violate(&mut self, invariant: &'static str, what: String) {
        if self.violations.iter().all(|known| known.invariant != invariant) {
            let at = self.now_ms * MILLISECOND;
            self.violations.push(Violation { invariant, at, what });
        }
    }

    pub(super) fn apply(&mut self, command: Command) {
        if let Response::Refused(refused) = self.control.apply(command) {
            self.violate("ending", format!("a command was refused: {refused}"));
        }
    }

    pub(super) fn repartition(&self) -> &Repartition {
        &self.control.repartitions[&self.plan.operation]
    }

    pub(super) fn phase(&self) -> &Phase {
        &self.repartition().progress.phase
    }

    pub(super) fn index_of(&self, name: &DatabaseName) -> DatabaseIndex {
        let index = self.databases.iter().position(|database| database.name == *name);
        index.unwrap_or(THIRD)
    }

    /// A server has the index of one of its databases.
    pub(super) fn server_of(&self, database: DatabaseIndex) -> usize {
        match (self.case.placement, database) {
            (Placement::TargetWithSource, TARGET) => SOURCE,
            (Placement::TargetWithThird, TARGET) | (Placement::SourceWithThird, SOURCE) => THIRD,
            _ => database,
        }
    }

    fn faulty_server(&self) -> usize {
        self.server_of(match self.case.side {
            Side::Source => SOURCE,
            Side::Target => TARGET,
        })
    }

    fn flush(&mut self) {
        let faulty = self.faulty_server();
        for (index, server) in self.servers.iter_mut().enumerate() {
            let will_crash = index == faulty && self.case.fault.is_crash() && self.fault == FaultState::Ahead;
            let is_rare = will_crash && self.case.fault == Fault::CrashAfterRareFlushes && self.now_ms > 0;
            if self.databases[index].down || (is_rare && !server.is_flush_awaited) {
                continue;
            }
            server.flush(self.position);
            if will_crash {
                server.take_snapshots(&self.databases);
            }
        }
        self.later(FLUSH_INTERVAL_MS, Event::Flush);
    }

    /// Begins the fault if this is its point.
    pub(super) fn pass(&mut self, point: Point) {
        if self.fault != FaultState::Ahead || self.points.contains(&point) {
            return;
        }
        if point == self.case.point {
            self.begin_fault();
        }
        self.points.push(point);
    }

    fn begin_fault(&mut self) {
        self.fault = FaultState::Active;
        let server = self.faulty_server();
        match self.case.fault {
            Fault::Full => self.servers[server].fill(0),
            Fault::NearlyFull => self.servers[server].fill(FEW_ROWS),
            _ => self.set_down(server, true),
        }
        let duration_ms = match self.case.fault {
            Fault::BriefOutage | Fault::Crash | Fault::CrashAfterRareFlushes => 2_500,
            Fault::Full | Fault::NearlyFull => 10_000,
            Fault::LongOutage => 25_000,
        };
        self.later(duration_ms, Event::FaultEnds);
        self.delete_accounts(0);
    }

    fn end_fault(&mut self) {
        self.fault = FaultState::Over;
        let server = self.faulty_server();
        self.servers[server].remove_filler();
        self.set_down(server, false);
        if self.case.fault.is_crash() {
            self.servers[server].started_ms = self.now_ms;
            let lost = self.servers[server].lose_unflushed(&mut self.databases);
            self.clients.forget(lost);
            self.recover();
        }
        self.delete_accounts(1);
    }

    fn set_down(&mut self, server: usize, is_down: bool) {
        for database in self.servers[server].databases() {
            self.databases[database].down = is_down;
        }
    }

    /// Makes the course's requests, and never reacts to the fault. A disk has time to fill meanwhile.
    fn administer(&mut self) {
        let is_switched = *self.phase() == Phase::Switched;
        if !is_switched && *self.phase() != Phase::ReadyToCutOver {
            self.waiting_since = None;
            return;
        }
        let is_filling =
            self.fault == FaultState::Active && matches!(self.case.fault, Fault::Full | Fault::NearlyFull);
        let wait_ms = if is_filling { 8_000 } else { 1_000 };
        if self.now_ms - *self.waiting_since.get_or_insert(self.now_ms) < wait_ms {
            return;
        }
        let operation = self.plan.operation.clone();
        let mut settings = self.repartition().settings;
        match self.case.course {
            Course::Cancel => {
                self.apply(Command::Cancel(operation));
                return self.notify(repartition::Event::Cancel);
            }
            Course::RollBack if is_switched => settings.rollback = true,
            Course::CloseWindow if is_switched => settings.rollback_window_seconds = 0,
            _ => settings.approved = true,
        }
        self.apply(Command::Update { operation, settings });
        self.notify(repartition::Event::Settings(settings));
    }
}
