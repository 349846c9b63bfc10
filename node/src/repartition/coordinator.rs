//! Runs the coordinator of one repartition: performs its effects, and replicates its measurements.

use super::erasures::WaitingErasures;
use super::measurements::{Measurements, Recorder};
use super::steps::Steps;
use super::{limits, log};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::NO_LEADER;
use tim_cluster::control::{ControlGroup, ControlStatus, ProposeError};
use tim_core::control::{Command, Refused, Repartition};
use tim_core::id::Term;
use tim_core::repartition::{Coordinator, Effect, Event, MapChange, OperationId, Progress};
use tim_node_runtime::clock;
use tim_node_runtime::databases::Databases;
use tim_node_runtime::health::HealthRegistry;
use tim_node_runtime::periodic::Periodic;
use tim_telemetry::OperationTrace;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Longest sleep of a coordinator. Any event wakes it sooner.
const SLEEP_MAX: Duration = Duration::from_secs(1);
/// How often changed measurements are replicated.
const REPLICATION_INTERVAL: Duration = Duration::from_secs(1);

/// A leader whose quorum is late keeps its term. If its coordinator stopped each time, an overloaded cluster
/// would repeat the same steps for ever. Continuing is safe: each new phase needs the quorum, and the fences
/// refuse this term once they have seen a later one.
fn is_deposed(group: &ControlStatus, term: Term) -> bool {
    group.term != term || group.failed.is_some() || (group.leader.is_some() && !group.is_leader)
}

/// The dependencies of one coordinator.
#[derive(Clone)]
pub(super) struct Coordination {
    pub(super) control: ControlGroup,
    pub(super) databases: Arc<Databases>,
    pub(super) health: Arc<HealthRegistry>,
    pub(super) recorder: Recorder,
}

impl Coordination {
    /// Runs one repartition until it ends or this node loses the leadership. Returning aborts the running
    /// step.
    pub(super) async fn run(&self, term: Term, held: &Repartition) {
        let erasures = WaitingErasures::default();
        let operation = &held.progress.plan.operation;
        tokio::select! {
            () = self.coordinate(term, held.clone(), &erasures) => {}
            () = erasures.watch(&self.health, &self.control, &self.databases, operation) => {}
            () = self.replicate_measurements(held) => {}
        }
    }

    #[tim_macros::boxed]
    async fn coordinate(&self, term: Term, mut known: Repartition, erasures: &WaitingErasures) {
        let operation = known.progress.plan.operation.clone();
        log::coordinating(&known.progress.plan, &known.progress.phase, term);
        let mut status = self.control.status();
        let mut view = self.control.view();
        status.mark_changed();
        view.mark_changed();
        let config = limits(&known);
        let max_pause = Duration::from_millis(config.max_pause_ms);
        let steps = Arc::new(Steps::new(
            Arc::clone(&self.databases),
            self.recorder.clone(),
            max_pause,
        ));
        let mut settings = known.settings.at(clock::wall_ms());
        steps.apply(settings);
        let mut coordinator = Coordinator::new(config);
        let mut tasks = JoinSet::new();
        let trace = OperationTrace::of(&operation.0);
        let mut events = VecDeque::from([Event::Lead {
            term,
            progress: known.progress.clone(),
            settings,
            unix_ms: clock::wall_ms(),
        }]);
        events.extend(known.cancel.then_some(Event::Cancel));
        loop {
            while let Some(event) = events.pop_front() {
                for effect in self.handle(&mut coordinator, event).await {
                    if effect == Effect::Stop {
                        return;
                    }
                    let coordination = self.clone();
                    let steps = Arc::clone(&steps);
                    let operation = operation.clone();
                    let work = async move { coordination.perform(effect, &steps, operation, term).await };
                    // The scope gives the logs their trace ID. `Spans` samples the steps.
                    tasks.spawn(trace.scope(false, work));
                }
            }
            if let Some(progress) = coordinator.progress() {
                steps.spans.lock().follow(progress, settings);
            }
            steps.release_unused_space();
            let wait = coordinator.deadline().map_or(SLEEP_MAX, |deadline| {
                Duration::from_millis(deadline.since_ms(clock::now())).min(SLEEP_MAX)
            });
            tokio::select! {
                // After a panic, which the hook has logged, the coordinator restarts from the group's state.
                Some(done) = tasks.join_next() => events.push_back(done.unwrap_or(Event::Deposed)),
                () = sleep(wait) => events.push_back(Event::Timer),
                changed = status.changed() => {
                    let group = status.borrow_and_update();
                    if changed.is_err() || is_deposed(&group, term) {
                        return;
                    }
                }
                Ok(()) = view.changed() => {
                    let Some(held) = view.borrow_and_update().state.repartitions.get(&operation).cloned() else {
                        return;
                    };
                    events.extend((held.cancel && !known.cancel).then_some(Event::Cancel));
                    known = held;
                }
            }
            // First in the queue, so that no result of a step starts a cutover after a timed hold has begun.
            let current = erasures.apply(known.settings.at(clock::wall_ms()));
            if current != settings {
                settings = current;
                steps.apply(settings);
                events.push_front(Event::Settings(settings));
            }
        }
    }

    async fn handle(&self, coordinator: &mut Coordinator, event: Event) -> Vec<Effect> {
        if tim_environment::HAS_TEST_HOOKS
            && let Some(progress) = coordinator.progress()
        {
            super::fail_point::hold(&progress.phase, &event).await;
        }
        let mut effects = Vec::new();
        coordinator.handle(clock::now(), event, &mut effects);
        if let Some(progress) = coordinator.progress() {
            let rows = progress.statistics.rows_verified;
            self.recorder.update(|measured| measured.rows_verified = rows);
        }
        effects
    }

    #[tim_macros::boxed]
    async fn perform(&self, effect: Effect, steps: &Steps, operation: OperationId, term: Term) -> Event {
        match effect {
            Effect::Persist(progress) => self.persist(term, progress).await,
            Effect::Run { term, plan, step } => {
                let result = steps.run(&plan, term, &step).await;
                Event::StepDone { step, result }
            }
            Effect::Publish(change) => self.publish(operation, change).await,
            Effect::Stop => Event::Deposed,
        }
    }

    async fn persist(&self, term: Term, mut progress: Progress) -> Event {
        self.recorder.get().record(&mut progress);
        if progress.phase.is_final() {
            progress.statistics.finished_ms = clock::wall_ms();
        }
        let plan = progress.plan.clone();
        let phase = progress.phase.clone();
        match self.control.propose(Command::Report { term, progress }).await {
            Ok(()) => {
                log::phase_recorded(&plan, &phase);
                Event::Persisted
            }
            // This coordinator's state is stale: another one has written, or a rollback was requested in
            // time.
            Err(ProposeError::Refused(_)) => Event::Deposed,
            Err(error) => {
                tracing::debug!(%error, "progress is not kept yet");
                Event::PersistFailed
            }
        }
    }

    async fn publish(&self, operation: OperationId, change: MapChange) -> Event {
        let Err(error) = self.control.propose(Command::publish(operation, change)).await else {
            return Event::Published;
        };
        tracing::debug!(%error, "the map is not published yet");
        if let ProposeError::Refused(Refused::BadPlan(reason)) = &error {
            let reason = format!("the partition map cannot be published: {reason}");
            self.recorder.update(|measured| measured.fail(&reason));
        }
        Event::PersistFailed
    }

    /// Never returns.
    #[tim_macros::boxed]
    async fn replicate_measurements(&self, held: &Repartition) {
        Periodic::new(&self.health, "repartition progress", REPLICATION_INTERVAL)
            .subject(&held.progress.plan.source)
            .delayed()
            .run(|| self.propose_measurements(held))
            .await;
    }

    async fn propose_measurements(&self, held: &Repartition) -> Result<(), Report> {
        let measured = self.recorder.get();
        let replicated = Measurements::replicated(&self.control.view().borrow().state, held);
        if let Some(command) = measured
            .command(held)
            .filter(|_| replicated.as_ref() != Some(&measured))
            && let Err(ProposeError::NoLeader { reason }) = self.control.propose(command).await
        {
            return Err(Report::new(&NO_LEADER, reason));
        }
        Ok(())
    }
}
