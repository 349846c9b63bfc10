//! The coordinator's event loop: its waits and timers. [`super::transitions`] decides each action.

use super::backlog::Backlog;
use super::cutover::Cutover;
use super::{Config, Effect, Event, Hold, Phase, Progress, Settings, Step, StepError};
use crate::backoff::Backoff;
use crate::id::Term;
use crate::time::Moment;

/// What the coordinator waits for.
#[derive(Debug)]
pub(super) enum Waiting {
    /// [`Event::Persisted`].
    Persist,
    /// [`Event::StepDone`] for the step that began at this moment.
    Step(Step, Moment),
    /// [`Event::Published`].
    Publish,
    /// A retry or the next catch-up step.
    Until(Moment),
    /// The rate limit, after a chunk of the copy. The wait is computed on demand, so that a new limit applies
    /// to it.
    Pace { started: Moment, rows: u64 },
    /// A resume or an approval.
    Settings,
}

/// Position within the current phase. It is not persisted: a new coordinator repeats the phase from its
/// start.
#[derive(Debug, Default)]
pub(super) struct Position {
    /// The phase's first part is done: the verification, opening the target, the join, or unmarking the
    /// source.
    pub(super) first_part_done: bool,
    /// When the oldest chunk of the verification began that has not been persisted.
    pub(super) unsaved_since: Option<Moment>,
    pub(super) backlog: Backlog,
    pub(super) cutover: Cutover,
    /// When the phase's first [`Step::Close`] began.
    pub(super) closed_at: Option<Moment>,
    /// Nothing runs before this moment.
    pub(super) not_before: Option<Moment>,
    /// Consecutive failures.
    pub(super) failures: u32,
    /// When the first of them occurred.
    pub(super) failing_since: Option<Moment>,
}

/// The state of a coordinator that leads.
#[derive(Debug)]
pub(super) struct Running {
    pub(super) config: Config,
    term: Term,
    pub(super) progress: Progress,
    pub(super) settings: Settings,
    pub(super) cancel: bool,
    pub(super) position: Position,
    pub(super) waiting: Waiting,
    /// The time of the event being handled.
    pub(super) now: Moment,
    /// One instant on both clocks.
    origin: (Moment, i64),
    pub(super) effects: Vec<Effect>,
}

/// Drives one repartition while this node leads.
#[derive(Debug)]
pub struct Coordinator {
    config: Config,
    running: Option<Running>,
}

impl Coordinator {
    /// Creates an inactive coordinator.
    #[must_use]
    pub fn new(config: Config) -> Self {
        Self {
            config,
            running: None,
        }
    }

    /// Returns the progress, or `None` while this node does not lead.
    #[must_use]
    pub fn progress(&self) -> Option<&Progress> {
        self.running.as_ref().map(|running| &running.progress)
    }

    /// Handles an event and appends its effects.
    pub fn handle(&mut self, now: Moment, event: Event, effects: &mut Vec<Effect>) {
        let continues = match (event, &mut self.running) {
            (
                Event::Lead {
                    term,
                    progress,
                    settings,
                    unix_ms,
                },
                running,
            ) => {
                let running = running.insert(Running {
                    config: self.config,
                    term,
                    progress,
                    settings,
                    cancel: false,
                    position: Position::default(),
                    waiting: Waiting::Persist,
                    now,
                    origin: (now, unix_ms),
                    effects: Vec::new(),
                });
                // The group must know this term before the first step. It then refuses earlier coordinators,
                // and this one learns whether its progress is outdated before it touches a fence.
                running.persist();
                !running.progress.phase.is_final()
            }
            (event, Some(running)) => {
                running.now = now;
                running.handle(event)
            }
            (_, None) => return,
        };
        match &mut self.running {
            Some(running) if continues => effects.append(&mut running.effects),
            _ => {
                self.running = None;
                effects.push(Effect::Stop);
            }
        }
    }

    /// Returns when [`Event::Timer`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Moment> {
        self.running.as_ref()?.deadline()
    }
}

impl Running {
    /// Returns whether the coordinator continues.
    fn handle(&mut self, event: Event) -> bool {
        match (event, &self.waiting) {
            (Event::Deposed, _) => return false,
            (Event::Persisted, Waiting::Persist) if self.progress.phase.is_final() => return false,
            (Event::Persisted, Waiting::Persist) => match self.position.not_before.take() {
                Some(moment) => self.wait(Waiting::Until(moment)),
                None => self.proceed(),
            },
            (Event::PersistFailed, Waiting::Persist) => self.persist(),
            (Event::PersistFailed, Waiting::Publish) => self.back_off(),
            (Event::Published, Waiting::Publish) => self.published(),
            (Event::StepDone { step, result }, Waiting::Step(asked, started)) if step == *asked => {
                let started = *started;
                match result {
                    Ok(done) => {
                        self.position.failures = 0;
                        self.position.failing_since = None;
                        self.step_succeeded(done, started);
                    }
                    Err(StepError::OldTerm) => return false,
                    Err(StepError::Retry(_)) => self.step_failed(None),
                    Err(StepError::Never(reason)) => self.step_failed(Some(reason)),
                }
            }
            (Event::Cancel, _) => {
                self.cancel = true;
                self.reconsider();
            }
            (Event::Settings(settings), _) if settings != self.settings => {
                self.settings = settings;
                self.reconsider();
            }
            (Event::Timer, _) if self.deadline().is_some_and(|due| due <= self.now) => self.proceed(),
            _ => {}
        }
        true
    }

    fn deadline(&self) -> Option<Moment> {
        match &self.waiting {
            Waiting::Until(moment) => Some(*moment),
            Waiting::Pace { started, rows } => Some(match self.settings.rows_per_second {
                0 => *started,
                limit => started.plus_ms(rows.saturating_mul(1_000).div_ceil(limit)),
            }),
            _ => None,
        }
    }

    /// Applies a cancellation or new settings without waiting for a timer or, where that is safe, for a step.
    fn reconsider(&mut self) {
        let interruptible = match &self.waiting {
            Waiting::Persist | Waiting::Publish => false,
            // These two would leave a fence behind if they landed after the undo. Any other late step is
            // refused.
            Waiting::Step(Step::PrepareTarget | Step::MarkSource, _) => false,
            Waiting::Step(..) => self.progress.phase.can_cancel(),
            Waiting::Until(_) | Waiting::Pace { .. } => true,
            Waiting::Settings => return self.proceed(),
        };
        if interruptible && let Some(phase) = self.requested_phase() {
            self.enter(phase);
        }
    }

    /// Takes the current phase's next action, unless the administrator requires otherwise.
    pub(super) fn proceed(&mut self) {
        if let Some(phase) = self.requested_phase() {
            self.enter(phase);
        } else if self.is_suspended() {
            self.position.backlog = Backlog::default();
            self.waiting = Waiting::Settings;
        } else {
            self.act();
        }
    }

    /// Returns whether nothing runs until the settings change. A hold suspends only the phases that have no
    /// backlog.
    pub(super) fn is_suspended(&self) -> bool {
        let phase = &self.progress.phase;
        let has_no_backlog = matches!(phase, Phase::Preparing | Phase::Marking | Phase::Cleaning);
        (self.settings.paused && phase.can_pause()) || (self.settings.hold == Hold::Copy && has_no_backlog)
    }

    /// Proceeds once the wait is over.
    pub(super) fn wait(&mut self, waiting: Waiting) {
        self.waiting = waiting;
        if self.requested_phase().is_some() || self.deadline().is_some_and(|due| due <= self.now) {
            self.proceed();
        }
    }

    pub(super) fn back_off(&mut self) {
        let backoff = Backoff::from_millis(self.config.retry_min_ms, self.config.retry_max_ms);
        let delay = backoff.delay_ms(self.position.failures);
        self.position.failures = self.position.failures.saturating_add(1);
        self.wait(Waiting::Until(self.now.plus_ms(delay)));
    }

    /// Shortens a wait so that it ends at `limit`.
    pub(super) fn wake_by(&mut self, limit: Moment) {
        if matches!(self.waiting, Waiting::Until(moment) if moment > limit) {
            self.wait(Waiting::Until(limit));
        }
    }

    /// Begins a phase once the control group has stored it.
    pub(super) fn enter(&mut self, phase: Phase) {
        if phase.is_final() {
            self.progress.verified_to.clear();
        }
        self.progress.phase = phase;
        self.progress.revision += u64::from(!self.progress.plan.is_plain_split());
        self.position = Position::default();
        self.persist();
    }

    pub(super) fn persist(&mut self) {
        self.waiting = Waiting::Persist;
        self.effects.push(Effect::Persist(self.progress.clone()));
    }

    pub(super) fn run(&mut self, step: Step) {
        self.waiting = Waiting::Step(step.clone(), self.now);
        let plan = if self.progress.phase.is_reverse() {
            self.progress.plan.reversed()
        } else {
            self.progress.plan.clone()
        };
        let term = self.term;
        self.effects.push(Effect::Run { term, plan, step });
    }

    pub(super) fn unix_ms(&self) -> i64 {
        let (moment, unix_ms) = self.origin;
        unix_ms.saturating_add_unsigned(self.now.since_ms(moment))
    }
}
