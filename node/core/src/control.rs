//! The state that the control group replicates: the partition map, the repartitions and the cluster settings.
//!
//! This is a deterministic state machine on a replicated log, changed only by [`ControlState::apply`]. The
//! map is an ordered directory of the fences. A range's fence row is authoritative, so the map can be rebuilt
//! from the fences if the group loses its state.

mod layout;
mod settings;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::{DatabaseName, Term};
use crate::map::PartitionMap;
use crate::repartition::{
    Hold, MAX_ROLLBACK_WINDOW_SECONDS, MapChange, OperationId, Phase, Plan, Progress, Settings, is_default,
};

/// The maximum number of finished repartitions that are kept.
pub const MAX_FINISHED: usize = 64;

/// The maximum length of a setting's name or value, in bytes.
pub const MAX_SETTING_BYTES: usize = 4_096;

/// The complete state, as stored in a snapshot of the group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlState {
    /// `None` until [`Command::Initialise`] is applied.
    pub map: Option<PartitionMap>,
    /// The running repartitions and recently finished ones.
    pub repartitions: BTreeMap<OperationId, Repartition>,
    /// Cluster settings by name.
    pub settings: BTreeMap<String, String>,
    /// The number of repartitions started. It orders finished ones for eviction.
    pub starts: u64,
}

/// The group's record of one repartition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repartition {
    /// The coordinator's last reported progress.
    pub progress: Progress,
    /// The highest coordinator term that wrote it.
    pub term: Term,
    /// Whether cancellation has been requested.
    pub cancel: bool,
    /// The value of [`ControlState::starts`] when it started.
    pub started: u64,
    /// Parameters of the request that started it.
    #[serde(default)]
    pub options: StartOptions,
    /// The administrator's desired state.
    #[serde(default, skip_serializing_if = "is_default")]
    pub settings: Settings,
}

impl Repartition {
    /// Returns whether the coordinator is suspended by [`Settings::paused`].
    #[must_use]
    pub fn is_paused(&self) -> bool {
        let phase = &self.progress.phase;
        self.settings.paused && phase.can_pause() && !(self.cancel && phase.can_cancel())
    }

    /// Returns whether [`Hold::Copy`] keeps the current phase from advancing.
    #[must_use]
    pub fn is_held(&self, unix_ms: i64) -> bool {
        let phase = &self.progress.phase;
        self.settings.at(unix_ms).hold == Hold::Copy
            && ((phase.can_cancel() && !self.cancel) || *phase == Phase::Cleaning)
    }
}

/// Parameters of a repartition that are not part of its [`Plan`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StartOptions {
    /// Write pause limit of the cut-over, in milliseconds; `None` for the default.
    pub max_pause_ms: Option<u64>,
    /// Unix time at which the request was accepted, in milliseconds; 0 if unknown.
    pub started_ms: i64,
    /// The cluster's rewind epoch at that time. A later rewind of its source or target ends the repartition.
    #[serde(skip_serializing_if = "is_default")]
    pub rewind_epoch: u64,
    /// How many other repartitions may be running when it starts.
    #[serde(skip_serializing_if = "is_default")]
    pub others_max: u32,
}

/// The argument of [`Command::Start`]. An old log holds only the [`Plan`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    #[serde(flatten)]
    pub plan: Plan,
    #[serde(default)]
    pub options: StartOptions,
    /// The initial settings. The plan must be reversible exactly if they have a rollback window.
    #[serde(default, skip_serializing_if = "is_default")]
    pub settings: Settings,
}

impl From<Plan> for Start {
    fn from(plan: Plan) -> Self {
        Self {
            plan,
            options: StartOptions::default(),
            settings: Settings::default(),
        }
    }
}

/// A command in the replicated log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Set the first map. Ignored if the group has one.
    Initialise(PartitionMap),
    /// Replace the map with one rebuilt from the fences. Refused unless its version is higher.
    RestoreMap(PartitionMap),
    /// Start a repartition. Repeating it with the same plan has no effect.
    Start(Start),
    /// Record the coordinator's progress.
    Report {
        /// The coordinator's term.
        term: Term,
        progress: Progress,
    },
    /// Request cancellation.
    Cancel(OperationId),
    /// Put the moved range of a repartition into the map. Repeating it has no effect.
    Publish(OperationId),
    /// Set a setting; an empty value removes it.
    Set { name: String, value: String },
    /// Replace the settings of a repartition; repeating the current ones always succeeds.
    Update {
        operation: OperationId,
        /// The whole desired state.
        settings: Settings,
    },
    /// Put a rollback or a join into the map; repeating it has no effect. Built by [`Command::publish`].
    PublishChange {
        operation: OperationId,
        change: MapChange,
    },
}

impl Command {
    /// Returns the command that publishes `change`, in the oldest form that can express it.
    #[must_use]
    pub fn publish(operation: OperationId, change: MapChange) -> Self {
        match change {
            MapChange::Move => Self::Publish(operation),
            MapChange::MoveBack | MapChange::Join => Self::PublishChange { operation, change },
        }
    }
}

/// The result of a command. A refused command changed nothing, and would be refused again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The command was applied, possibly by an earlier attempt.
    Done,
    Refused(Refused),
}

/// Why a command was refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refused {
    /// The group has no map yet.
    #[error("the cluster has no partition map yet")]
    NoMap,
    /// The map offered is not newer.
    #[error("the map offered is not newer than version {version}")]
    NotNewer {
        /// The version of the current map.
        version: u64,
    },
    /// A running repartition uses one of the databases, or too many are running.
    #[error("repartition {0:?} is still under way")]
    Running(OperationId),
    /// A repartition of this name has another plan.
    #[error("a repartition of this name exists with another plan")]
    OtherPlan,
    /// No such repartition.
    #[error("no repartition {0:?}")]
    Unknown(OperationId),
    /// The plan does not fit the map.
    #[error("{0}")]
    BadPlan(String),
    /// A higher coordinator term has written.
    #[error("superseded by a coordinator with term {}", .0.0)]
    OldTerm(Term),
    /// Another coordinator has finished the repartition.
    #[error("repartition {0:?} has already finished")]
    Over(OperationId),
    /// The repartition is past the point at which it can be cancelled.
    #[error("the cutover has started and can no longer be cancelled")]
    TooLate,
    /// A setting's name is empty, or its name or value is too long.
    #[error("a setting name must be 1 to {MAX_SETTING_BYTES} bytes; the same maximum applies to its value")]
    BadSetting,
    /// The coordinator's progress is outdated. It must stop and start again from the group's state.
    #[error("the coordinator's progress is outdated")]
    Outdated,
    /// The repartition has no rollback window.
    #[error("the repartition has no rollback window, and one can only be set at the start")]
    NotReversible,
    /// A rollback was requested before the cutover.
    #[error("there is no cutover to roll back; cancel the repartition instead")]
    NotSwitched,
    /// The rollback window is closed.
    #[error("the rollback window is closed; start a new repartition to move the range back")]
    WindowClosed,
    /// The rollback window exceeds [`MAX_ROLLBACK_WINDOW_SECONDS`].
    #[error("the rollback window must be at most {MAX_ROLLBACK_WINDOW_SECONDS} seconds")]
    WindowTooLong,
    /// An update tried to unset [`Settings::rollback`].
    #[error("a rollback request cannot be withdrawn")]
    RollbackRequested,
}

impl ControlState {
    /// Applies one command of the log.
    pub fn apply(&mut self, command: Command) -> Response {
        match command {
            Command::Initialise(map) => {
                self.map.get_or_insert(map);
                Response::Done
            }
            Command::RestoreMap(map) => self.restore(map),
            Command::Start(start) => respond(self.start(start)),
            Command::Report { term, progress } => respond(self.report(term, progress)),
            Command::Cancel(operation) => respond(self.cancel(&operation)),
            Command::Publish(operation) => respond(self.publish(&operation, MapChange::Move)),
            Command::PublishChange { operation, change } => respond(self.publish(&operation, change)),
            Command::Update { operation, settings } => respond(self.update(&operation, settings)),
            Command::Set { name, value } => self.set(name, value),
        }
    }

    /// Returns the running repartitions, oldest first. No two of them share a database.
    #[must_use]
    pub fn running(&self) -> Vec<&Repartition> {
        let all = self.repartitions.values();
        let mut running: Vec<_> = all.filter(|held| !held.progress.phase.is_final()).collect();
        running.sort_by_key(|held| held.started);
        running
    }

    /// Checks whether a repartition may start beside the running ones. `is_used` tells its databases.
    ///
    /// # Errors
    /// [`Refused::Running`] with a repartition that it must wait for.
    pub fn check_turn(
        &self,
        others_max: u32,
        is_used: impl Fn(&DatabaseName) -> bool,
    ) -> Result<(), Refused> {
        let mut running = self.running();
        let mut plans = running.iter().map(|held| &held.progress.plan);
        let sharing = plans.find(|plan| is_used(&plan.source) || is_used(&plan.target));
        // A rollback window copies only recent changes, so it holds up only its own databases.
        running.retain(|held| others_max == 0 || held.progress.phase != Phase::Switched);
        let excess = running.get(others_max as usize).map(|held| &held.progress.plan);
        match sharing.or(excess) {
            Some(plan) => Err(Refused::Running(plan.operation.clone())),
            None => Ok(()),
        }
    }

    fn restore(&mut self, map: PartitionMap) -> Response {
        match &self.map {
            Some(held) if held.version() >= map.version() => Response::Refused(Refused::NotNewer {
                version: held.version(),
            }),
            _ => {
                self.map = Some(map);
                Response::Done
            }
        }
    }

    /// Checks whether [`Command::Start`] would succeed, without changing anything.
    ///
    /// # Errors
    /// The refusal that the command would get.
    pub fn check_start(&self, start: &Start) -> Result<(), Refused> {
        let plan = &start.plan;
        if let Some(known) = self.repartitions.get(&plan.operation) {
            return if known.progress.plan == *plan {
                Ok(())
            } else {
                Err(Refused::OtherPlan)
            };
        }
        self.check_turn(start.options.others_max, |database| plan.uses(database))?;
        layout::check_plan(self.map.as_ref().ok_or(Refused::NoMap)?, plan)?;
        settings::check_initial(plan, &start.settings)
    }

    fn start(&mut self, start: Start) -> Result<(), Refused> {
        self.check_start(&start)?;
        if !self.repartitions.contains_key(&start.plan.operation) {
            self.insert_with(Progress::new(start.plan), start.options, start.settings);
        }
        Ok(())
    }

    /// Records a repartition without validating it. Recovery uses this for one that is recorded only in the
    /// fences.
    pub fn insert(&mut self, progress: Progress, options: StartOptions) {
        self.insert_with(progress, options, Settings::default());
    }

    /// Like [`Self::insert`], with settings.
    pub fn insert_with(&mut self, progress: Progress, options: StartOptions, settings: Settings) {
        self.starts = self.starts.saturating_add(1);
        let operation = progress.plan.operation.clone();
        let repartition = Repartition {
            progress,
            term: Term(0),
            cancel: false,
            started: self.starts,
            options,
            settings,
        };
        self.repartitions.insert(operation, repartition);
        self.forget_old();
    }

    fn report(&mut self, term: Term, progress: Progress) -> Result<(), Refused> {
        let operation = &progress.plan.operation;
        let held = self
            .repartitions
            .get_mut(operation)
            .ok_or_else(|| Refused::Unknown(operation.clone()))?;
        if held.term > term {
            return Err(Refused::OldTerm(held.term));
        }
        if held.progress.plan != progress.plan {
            return Err(Refused::OtherPlan);
        }
        // A final phase never changes: a late report must not reopen it, and its sender must stop.
        if held.progress.phase.is_final() {
            return if held.progress == progress {
                Ok(())
            } else {
                Err(Refused::Over(operation.clone()))
            };
        }
        // The log orders a rollback request and the end of the window, so an accepted request is never lost.
        let ignores_rollback = progress.phase == Phase::ClosingWindow && held.settings.wants_rollback();
        if progress.revision < held.progress.revision || ignores_rollback {
            return Err(Refused::Outdated);
        }
        held.term = term;
        held.progress = progress;
        Ok(())
    }

    fn cancel(&mut self, operation: &OperationId) -> Result<(), Refused> {
        let held = self
            .repartitions
            .get_mut(operation)
            .ok_or_else(|| Refused::Unknown(operation.clone()))?;
        match held.progress.phase {
            Phase::Undoing(_) | Phase::Ended(_) => Ok(()),
            ref phase if phase.can_cancel() => {
                held.cancel = true;
                Ok(())
            }
            _ => Err(Refused::TooLate),
        }
    }

    fn update(&mut self, operation: &OperationId, settings: Settings) -> Result<(), Refused> {
        let held = self
            .repartitions
            .get_mut(operation)
            .ok_or_else(|| Refused::Unknown(operation.clone()))?;
        settings::check_update(&held.progress, &held.settings, &settings)?;
        held.settings = settings;
        Ok(())
    }

    fn publish(&mut self, operation: &OperationId, change: MapChange) -> Result<(), Refused> {
        let held = self
            .repartitions
            .get(operation)
            .ok_or_else(|| Refused::Unknown(operation.clone()))?;
        let map = self.map.as_ref().ok_or(Refused::NoMap)?;
        if let Some(next) = layout::changed(map, &held.progress.plan, change)? {
            self.map = Some(next);
        }
        Ok(())
    }

    fn set(&mut self, name: String, value: String) -> Response {
        if name.is_empty() || name.len() > MAX_SETTING_BYTES || value.len() > MAX_SETTING_BYTES {
            return Response::Refused(Refused::BadSetting);
        }
        if value.is_empty() {
            self.settings.remove(&name);
        } else {
            self.settings.insert(name, value);
        }
        Response::Done
    }

    fn forget_old(&mut self) {
        let finished = |repartition: &Repartition| {
            repartition
                .progress
                .phase
                .is_final()
                .then_some(repartition.started)
        };
        while self.repartitions.values().filter_map(finished).count() > MAX_FINISHED {
            let oldest = self.repartitions.values().filter_map(finished).min();
            self.repartitions
                .retain(|_, repartition| Some(repartition.started) != oldest);
        }
    }
}

fn respond(result: Result<(), Refused>) -> Response {
    result.map_or_else(Response::Refused, |()| Response::Done)
}
