mod backlog;
mod rollback;
mod settings;

use super::*;
use crate::id::{DatabaseName, Epoch, Slot};
use crate::map::HomePlacement;
use crate::time::Moment;

fn plan() -> Plan {
    Plan {
        operation: OperationId("split-1".to_owned()),
        from: Slot(100),
        until: Slot(200),
        source: DatabaseName::new("d0").unwrap(),
        source_epoch: Epoch(1),
        target: DatabaseName::new("d1").unwrap(),
        target_epoch: Epoch(2),
        homes: HomePlacement::PerConversation,
        kind: Kind::Split,
        direction: Direction::OneWay,
    }
}

/// Drives a coordinator. Progress is persisted at once, and a function supplies each step's result.
struct Drive {
    coordinator: Coordinator,
    persisted: Progress,
    settings: Settings,
    steps: Vec<Step>,
    /// The start time of each step.
    times: Vec<u64>,
    /// The steps that ran on the reverse plan.
    reverse_steps: Vec<Step>,
    published: Vec<MapChange>,
    /// The duration of every step.
    step_ms: u64,
    now: u64,
}

impl Drive {
    fn new() -> Self {
        Self {
            coordinator: Coordinator::new(Config::default()),
            persisted: Progress::new(plan()),
            settings: Settings::default(),
            steps: Vec::new(),
            times: Vec::new(),
            reverse_steps: Vec::new(),
            published: Vec::new(),
            step_ms: 0,
            now: 0,
        }
    }

    fn update(&mut self, change: impl FnOnce(&mut Settings)) -> Vec<Effect> {
        change(&mut self.settings);
        self.event(Event::Settings(self.settings))
    }

    /// Completes the step at which [`Self::run`] stopped.
    fn complete(&mut self, step: Step) -> Vec<Effect> {
        let result = well(&step, self.steps.len());
        self.event(Event::StepDone { step, result })
    }

    fn lead(&mut self, term: u64) -> Vec<Effect> {
        let progress = self.persisted.clone();
        self.event(Event::Lead {
            term: Term(term),
            progress,
            settings: self.settings,
            unix_ms: 1_000_000 + self.now as i64,
        })
    }

    fn event(&mut self, event: Event) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.coordinator.handle(Moment(self.now), event, &mut effects);
        effects
    }

    /// Runs until nothing is left to do or `most` steps have been requested. Returns whether the coordinator
    /// stopped by itself.
    fn run(
        &mut self,
        mut effects: Vec<Effect>,
        most: usize,
        mut answer: impl FnMut(&Step, usize) -> Result<Done, StepError>,
    ) -> bool {
        loop {
            let mut next = Vec::new();
            for effect in effects {
                match effect {
                    Effect::Persist(progress) => {
                        self.persisted = progress;
                        next.extend(self.event(Event::Persisted));
                    }
                    Effect::Publish(change) => {
                        self.published.push(change);
                        next.extend(self.event(Event::Published));
                    }
                    Effect::Run { step, plan, .. } => {
                        if self.steps.len() >= most {
                            return false;
                        }
                        let result = answer(&step, self.steps.len());
                        self.steps.push(step.clone());
                        self.reverse_steps.extend(plan.is_reverse().then(|| step.clone()));
                        self.times.push(self.now);
                        self.now += self.step_ms;
                        next.extend(self.event(Event::StepDone { step, result }));
                    }
                    Effect::Stop => return true,
                }
            }
            if next.is_empty() {
                let Some(deadline) = self.coordinator.deadline() else {
                    return false;
                };
                self.now = self.now.max(deadline.0);
                next = self.event(Event::Timer);
            }
            effects = next;
        }
    }
}

fn verified(equal: bool, next: Option<Vec<u8>>) -> Done {
    Done::Verified { equal, rows: 7, next }
}

/// Returns success for every step. Copying and cleaning take two chunks.
fn well(step: &Step, number: usize) -> Result<Done, StepError> {
    Ok(match step {
        Step::CopyChunk => Done::Copied {
            rows: 10,
            finished: number > 2,
        },
        Step::DrainChanges | Step::DrainExclusively { .. } => Done::Drained { left: 0 },
        Step::Verify { .. } => verified(true, None),
        Step::Move { .. } => Done::Moved(true),
        Step::CleanSource | Step::CleanTarget => Done::Cleaned {
            finished: number > 11,
        },
        _ => Done::Ok,
    })
}

#[test]
fn goes_through_all_phases() {
    let mut drive = Drive::new();
    let effects = drive.lead(1);
    assert!(drive.run(effects, 100, well));
    assert_eq!(drive.persisted.phase, Phase::Completed);
    assert_eq!(drive.persisted.rows_copied, 20);
    let tail = [
        Step::CopyChunk,
        Step::CopyChunk,
        Step::DrainChanges,
        Step::Verify { after: Vec::new() },
        Step::DrainChanges,
        Step::Close { attempt: 1 },
        Step::DrainChanges,
        Step::Move { attempt: 1 },
        Step::OpenTarget,
        Step::CleanSource,
        Step::CleanSource,
    ];
    assert_eq!(drive.steps[..2], [Step::PrepareTarget, Step::MarkSource]);
    assert_eq!(drive.steps[2..], tail);
}

#[test]
fn resumes_from_every_point() {
    for most in 0..15 {
        let mut drive = Drive::new();
        let effects = drive.lead(1);
        drive.run(effects, most, well);
        let mut next = Drive {
            persisted: drive.persisted.clone(),
            steps: drive.steps.clone(),
            ..Drive::new()
        };
        let effects = next.lead(2);
        next.run(effects, 100, well);
        assert_eq!(next.persisted.phase, Phase::Completed, "after {most} steps");
    }
}

#[test]
fn overlong_write_pause_is_aborted_and_retried() {
    let mut drive = Drive::new();
    let effects = drive.lead(1);
    let mut moves = 0;
    let done = drive.run(effects, 100, |step, number| match step {
        Step::Move { .. } if moves < 2 => {
            moves += 1;
            Ok(Done::Moved(false))
        }
        step => well(step, number),
    });
    assert!(done);
    assert_eq!(drive.persisted.phase, Phase::Completed);
    assert_eq!(drive.persisted.cutovers, 3);
    let reopened: Vec<&Step> = drive
        .steps
        .iter()
        .filter(|step| matches!(step, Step::Reopen { .. }))
        .collect();
    assert_eq!(
        reopened,
        [&Step::Reopen { attempt: 1 }, &Step::Reopen { attempt: 2 }]
    );
}

#[test]
fn failure_during_the_write_pause_reopens_at_the_limit() {
    let mut drive = Drive::new();
    let effects = drive.lead(1);
    let mut failures = 0;
    let done = drive.run(effects, 200, |step, number| match step {
        Step::Move { .. } if failures < 20 => {
            failures += 1;
            Err(StepError::Retry("slow".to_owned()))
        }
        step => well(step, number),
    });
    assert!(done);
    assert!(drive.steps.contains(&Step::Reopen { attempt: 1 }));
    assert_eq!(drive.persisted.phase, Phase::Completed);
}

#[test]
fn permanent_refusal_during_the_cutover_reopens_the_source_and_undoes_the_move() {
    let mut drive = Drive::new();
    let effects = drive.lead(1);
    let mut refused = false;
    let done = drive.run(effects, 100, |step, number| match step {
        Step::Move { .. } | Step::Verify { .. } if refused || matches!(step, Step::Move { .. }) => {
            refused = true;
            Err(StepError::Never("unknown table".to_owned()))
        }
        step => well(step, number),
    });
    assert!(done);
    let reopened = [Step::Move { attempt: 1 }, Step::Reopen { attempt: 1 }];
    assert!(drive.steps.windows(2).any(|pair| pair == reopened));
    let failed = Ending::Failed("unknown table".to_owned());
    assert_eq!(drive.persisted.phase, Phase::Ended(failed));
}

/// The response to `Move` was lost and the pause has expired. Reopening then finds that the source has moved.
#[test]
fn a_move_whose_answer_was_lost_is_not_done_again() {
    let mut drive = Drive::new();
    let effects = drive.lead(1);
    let done = drive.run(effects, 200, |step, number| match step {
        Step::Move { .. } => Err(StepError::Retry("no answer".to_owned())),
        Step::Reopen { .. } => Ok(Done::Moved(true)),
        step => well(step, number),
    });
    assert!(done);
    assert_eq!(drive.persisted.phase, Phase::Completed);
    assert_eq!(drive.persisted.cutovers, 1);
    let closes = drive
        .steps
        .iter()
        .filter(|step| matches!(step, Step::Close { .. }));
    assert_eq!(closes.count(), 1);
}

#[test]
fn coordinator_with_a_stale_term_stops() {
    let mut drive = Drive::new();
    let effects = drive.lead(1);
    assert!(drive.run(effects, 100, |_, _| Err(StepError::OldTerm)));
    assert_eq!(drive.steps, [Step::PrepareTarget]);
    assert_eq!(drive.coordinator.progress(), None);
}

#[test]
fn cancel_undoes_until_the_cut_over_begins() {
    let mut drive = Drive::new();
    let effects = drive.lead(1);
    assert!(!drive.run(effects, 3, well));
    let pending = Step::CopyChunk;
    let effects = drive.event(Event::Cancel);
    assert_eq!(drive.complete(pending), [], "the interrupted step is ignored");
    assert!(drive.run(effects, 100, |step, _| well(step, 99)));
    assert_eq!(drive.persisted.phase, Phase::Ended(Ending::Canceled));
    assert_eq!(drive.steps[3..], [Step::UnmarkSource, Step::CleanTarget]);
}

/// A new coordinator may start from outdated progress together with a cancellation request.
#[test]
fn moved_range_is_completed_despite_a_cancellation() {
    let mut drive = Drive::new();
    drive.persisted.phase = Phase::Undoing(Ending::Canceled);
    let effects = drive.lead(2);
    let done = drive.run(effects, 100, |step, _| match step {
        Step::UnmarkSource => Ok(Done::Moved(true)),
        step => well(step, 99),
    });
    assert!(done);
    assert_eq!(drive.persisted.phase, Phase::Completed);
    assert_eq!(
        drive.steps,
        [Step::UnmarkSource, Step::OpenTarget, Step::CleanSource]
    );
}

#[test]
fn repeated_mismatches_fail_the_repartition() {
    let mut drive = Drive::new();
    let effects = drive.lead(1);
    let done = drive.run(effects, 100, |step, number| match step {
        Step::Verify { .. } => Ok(verified(false, None)),
        Step::CleanTarget => Ok(Done::Cleaned { finished: true }),
        step => well(step, number),
    });
    assert!(done);
    assert!(matches!(drive.persisted.phase, Phase::Ended(Ending::Failed(_))));
    assert_eq!(drive.persisted.mismatches, 3);
}

#[test]
fn verification_follows_its_cursor_and_repeats_a_repaired_chunk() {
    let mut drive = Drive::new();
    drive.persisted.phase = Phase::Verifying;
    let effects = drive.lead(1);
    assert!(drive.run(effects, 100, |step, number| match number {
        0 => Ok(verified(true, Some(vec![1]))),
        1 => Ok(verified(false, None)),
        _ => well(step, 99),
    }));
    let cursors = [vec![], vec![1], vec![1]].map(|after| Step::Verify { after });
    assert_eq!(drive.steps[..3], cursors);
    assert_eq!(drive.persisted.statistics.rows_verified, 14);
    assert_eq!(drive.persisted.phase, Phase::Completed);
}

#[test]
fn verification_resumes_after_a_new_leader_and_after_an_aborted_cutover() {
    let mut drive = Drive {
        step_ms: 1_000,
        ..Drive::new()
    };
    drive.persisted.phase = Phase::Verifying;
    let mut chunks = 0;
    let mut answer = |step: &Step, _| match step {
        Step::Verify { after } => {
            chunks += 1;
            let done = after.first().unwrap_or(&0) + 1;
            Ok(verified(true, (done < 100).then(|| vec![done])))
        }
        Step::Move { attempt: 1 } => Ok(Done::Moved(false)),
        step => well(step, 99),
    };
    let effects = drive.lead(1);
    assert!(!drive.run(effects, 120, &mut answer));
    drive.step_ms = 0;
    let effects = drive.lead(2);
    assert!(drive.run(effects, 1_000, &mut answer));
    assert_eq!(drive.persisted.cutovers, 2);
    assert!((101..=111).contains(&chunks), "{chunks}");
}

#[test]
fn failed_publication_is_retried() {
    let mut drive = Drive::new();
    drive.persisted.phase = Phase::Publishing;
    drive.lead(1);
    drive.event(Event::Persisted);
    assert_eq!(
        drive.complete(Step::OpenTarget),
        [Effect::Publish(MapChange::Move)]
    );
    let effects = drive.event(Event::PersistFailed);
    assert!(drive.run(effects, 100, well));
    assert_eq!(drive.published, [MapChange::Move]);
}

#[test]
fn cancel_unmarks_the_source_at_once_and_abandons_an_unreachable_target() {
    let mut drive = Drive::new();
    drive.persisted.phase = Phase::Copying;
    let unreachable = || Err(StepError::Retry("unreachable".to_owned()));
    drive.lead(1);
    drive.event(Event::Persisted);
    let step = Step::CopyChunk;
    let result = unreachable();
    drive.event(Event::StepDone { step, result });
    let effects = drive.event(Event::Cancel);
    assert!(drive.run(effects, 100, |step, _| match step {
        Step::UnmarkSource => Ok(Done::Ok),
        _ => unreachable(),
    }));
    assert_eq!((&drive.steps[0], drive.times[0]), (&Step::UnmarkSource, 0));
    assert_eq!(drive.persisted.phase, Phase::Ended(Ending::Canceled));
    assert!(drive.persisted.target_abandoned && drive.now >= Config::default().abandon_target_ms);
}

#[test]
fn cancel_never_abandons_a_marked_source() {
    let mut drive = Drive::new();
    drive.persisted.phase = Phase::Undoing(Ending::Canceled);
    let effects = drive.lead(1);
    assert!(!drive.run(effects, 100, |_, _| Err(StepError::Retry(
        "unreachable".to_owned()
    ))));
    assert!(drive.steps.iter().all(|step| *step == Step::UnmarkSource));
}

#[test]
fn cancel_waits_for_a_mark_in_flight() {
    let mut drive = Drive::new();
    let effects = drive.lead(1);
    drive.run(effects, 1, well);
    assert_eq!(drive.event(Event::Cancel), []);
    let effects = drive.complete(Step::MarkSource);
    assert!(drive.run(effects, 100, |step, _| well(step, 99)));
    assert_eq!(drive.steps[1..], [Step::UnmarkSource, Step::CleanTarget]);
}
