//! Runs the pure coordinator against real databases, and replaces it after every step.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use tim_core::control::{Command, ControlState, Response, Start, StartOptions};
use tim_core::id::{Epoch, Term};
use tim_core::map::{HomePlacement, PartitionMap};
use tim_core::repartition::{
    Config, Coordinator, Direction, Effect, Event, Kind, OperationId, Phase, Plan, Progress, Settings, Step,
    StepError,
};
use tim_core::time::Moment;
use tim_store::{Store, repartition, step_result};

use crate::support::{Engine, Pair, database_name, whole};

use super::fixture::*;
use super::writers::{Load, Writers};
use crate::support::on_every_engine;

on_every_engine!(full_mariadb: move_completes_despite_repeated_coordinator_changes);

/// The control group's state, which outlives each coordinator.
pub(super) struct Coordination {
    pub(super) store: Store,
    pub(super) state: ControlState,
    pub(super) term: u64,
    begun: std::time::Instant,
}

impl Coordination {
    /// Starts with every slot in d0.
    pub(super) fn new(store: &Store) -> Self {
        Self {
            store: store.clone(),
            state: ControlState {
                map: Some(whole("d0")),
                ..ControlState::default()
            },
            term: 0,
            begun: std::time::Instant::now(),
        }
    }

    fn now(&self) -> Moment {
        Moment(self.begun.elapsed().as_millis() as u64)
    }

    fn apply(&mut self, command: Command) {
        assert_eq!(self.state.apply(command), Response::Done);
    }

    pub(super) fn map(&self) -> &PartitionMap {
        self.state.map.as_ref().unwrap()
    }

    /// The progress of the repartition that was started last.
    pub(super) fn progress(&self) -> &Progress {
        let last = self.state.repartitions.values().max_by_key(|held| held.started);
        &last.unwrap().progress
    }

    /// Starts a repartition of the upper half.
    pub(super) fn start(&mut self, kind: Kind, target: &str, rollback_window_seconds: u32) {
        let map = self.map();
        let homes = HomePlacement::PerConversation;
        let range = map.range_of(HALF);
        let plan = Plan {
            operation: OperationId(format!("operation-{}", map.version())),
            from: HALF,
            until: map.end_of(HALF),
            source: range.database.clone(),
            source_epoch: range.epoch,
            target: database_name(target),
            target_epoch: Epoch(map.version() + 1),
            homes,
            kind,
            direction: match rollback_window_seconds {
                0 => Direction::OneWay,
                _ => Direction::Reversible { source_homes: homes },
            },
        };
        let settings = Settings {
            rollback_window_seconds,
            ..Settings::default()
        };
        self.apply(Command::Start(Start {
            plan,
            options: StartOptions::default(),
            settings,
        }));
    }

    /// Rolls back, or else closes the rollback window.
    pub(super) fn end_window(&mut self, rollback: bool) {
        let settings = Settings {
            rollback,
            rollback_window_seconds: if rollback { 3_600 } else { 0 },
            ..Settings::default()
        };
        let operation = self.progress().plan.operation.clone();
        self.apply(Command::Update { operation, settings });
    }

    /// Leads to the end or to an open rollback window, and returns that phase.
    pub(super) async fn run(&mut self) -> Phase {
        assert!(self.lead(100_000).await, "{:?}", self.progress());
        self.progress().phase.clone()
    }

    /// Runs a coordinator for this many steps, and then drops it. Returns whether the repartition has ended
    /// or waits in its rollback window.
    pub(super) async fn lead(&mut self, steps: usize) -> bool {
        self.lead_with(steps, &mut |_| ()).await
    }

    /// As [`Self::lead`]. Calls `before` with each step.
    async fn lead_with(&mut self, steps: usize, before: &mut (dyn FnMut(&Step) + Send)) -> bool {
        self.term += 1;
        let term = Term(self.term);
        let mut coordinator = Coordinator::new(Config {
            cutover_retry_ms: 10,
            ..Config::default()
        });
        let running = self.state.running()[0].clone();
        let operation = running.progress.plan.operation.clone();
        let settings = running.settings;
        let stays_switched = !settings.rollback && settings.rollback_window_seconds > 0;
        let mut waiting = VecDeque::from([Event::Lead {
            term,
            progress: running.progress,
            settings,
            unix_ms: 1,
        }]);
        let mut done = 0;
        loop {
            let event = match waiting.pop_front() {
                Some(event) => event,
                None => {
                    let Some(deadline) = coordinator.deadline() else {
                        return false;
                    };
                    tokio::time::sleep(Duration::from_millis(deadline.since_ms(self.now()))).await;
                    Event::Timer
                }
            };
            let mut effects = Vec::new();
            coordinator.handle(self.now(), event, &mut effects);
            for effect in effects {
                match effect {
                    Effect::Persist(progress) => {
                        self.apply(Command::Report { term, progress });
                        if stays_switched && self.progress().phase == Phase::Switched {
                            return true;
                        }
                        waiting.push_back(Event::Persisted);
                    }
                    Effect::Publish(change) => {
                        self.apply(Command::publish(operation.clone(), change));
                        waiting.push_back(Event::Published);
                    }
                    Effect::Stop => return true,
                    Effect::Run { term, plan, step } => {
                        before(&step);
                        let result =
                            step_result(repartition::run_step(&self.store, &plan, term, &step).await);
                        assert!(
                            !matches!(result, Err(StepError::Never(_))),
                            "{step:?}: {result:?}"
                        );
                        done += 1;
                        if done == steps {
                            // The coordinator dies before it processes the result.
                            return false;
                        }
                        waiting.push_back(Event::StepDone { step, result });
                    }
                }
            }
        }
    }
}

async fn move_completes_despite_repeated_coordinator_changes(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let filled = pairs(12);
    fill(&store, &filled).await;
    let mut writers = Writers::paused();
    for number in 0..4 {
        let pair = Pair::new(&format!("w{number}"), &format!("v{number}"));
        writers.add(split.node().await, pair).await;
    }
    // These coordinators die before they store a position. The writers pause for the part that its
    // predecessors verified under load.
    let mut verified = BTreeSet::new();
    let mut set_load = |step: &Step| {
        let is_repeated = matches!(step, Step::Verify { after } if !verified.insert(after.clone()));
        writers.set(if is_repeated { Load::Paused } else { Load::All });
    };
    let mut coordination = Coordination::new(&store);
    coordination.start(Kind::Split, "d1", 0);
    // Each coordinator runs one step more than the last, so every step is the final one of some coordinator.
    let mut steps = 1;
    while !coordination.lead_with(steps, &mut set_load).await {
        steps += 1;
    }
    assert_eq!(coordination.progress().phase, Phase::Completed);
    writers.check(&store, &split_map()).await;
    check_filled(&store, &filled).await;
}
