//! `--wait`: follows a repartition until it ends or needs another command.

use super::change::{is_past_cutover, is_window_open, too_late, window_closed};
use super::document::{RepartitionDocument, awaits_approval};
use super::{Context, phase, screen};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::invocation::Invocation;
use crate::terminal::Terminal;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use jiff::Timestamp;
use std::time::Duration;
use tim_catalogue::command_line;
use tim_crds::TimRepartition;
use tim_crds::repartition::RepartitionPhase as Phase;
use tim_local::event::Milestone;

/// How often the status is polled.
const INTERVAL: Duration = Duration::from_millis(250);
/// How long `--wait` waits without `--timeout`.
const WAIT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// What `--wait` waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// The repartition has completed, awaits approval, or has an open rollback window.
    Settled,
    Paused,
    Canceled,
    RolledBack,
}

impl Goal {
    /// Returns the exit code if the wait is over.
    ///
    /// # Errors
    /// The request came too late, so the goal will never be reached.
    pub(super) fn exit(self, object: &TimRepartition, invocation: &Invocation) -> Outcome<Option<Exit>> {
        let phase = phase(object);
        Ok(match (self, phase) {
            (Self::Settled, Phase::Completed)
            | (Self::Paused, Phase::Paused)
            | (Self::Canceled, Phase::Canceled)
            | (Self::RolledBack, Phase::RolledBack) => Some(Exit::Done),
            (Self::Settled, _) if awaits_approval(object) || is_window_open(object) => Some(Exit::Done),
            (Self::Paused | Self::Canceled, _) if is_past_cutover(phase) => {
                return Err(too_late(object, invocation));
            }
            (Self::RolledBack, Phase::Cleaning | Phase::Completed) => {
                return Err(window_closed(object, invocation));
            }
            _ => phase.is_final().then_some(Exit::Unhealthy),
        })
    }
}

impl Context<'_> {
    /// Shows the progress on standard error. Returns the last state and the exit code.
    pub(super) async fn wait(&self, name: &str, goal: Goal) -> Outcome<(TimRepartition, Exit)> {
        let limit = self.timeout.unwrap_or(WAIT_MAX);
        let deadline = tokio::time::Instant::now() + limit;
        let mut display = Display::new(self.terminal);
        loop {
            let object = self.target.repartition(name).await?;
            display.show(&object, &self.invocation);
            if let Some(exit) = goal.exit(&object, &self.invocation)? {
                return Ok((object, exit));
            }
            if tokio::time::Instant::now() >= deadline {
                let observed = format!(
                    "{name} is {} after {} s",
                    phase(&object).as_str(),
                    limit.as_secs()
                );
                let cluster = &object.spec.cluster_ref.name;
                let follow = self
                    .invocation
                    .command(&format!("repartition status {cluster} {name} --wait"));
                return Err(Failure::new(&command_line::WAIT_RAN_OUT, observed)
                    .remedy(format!("it continues in the background; follow it with {follow}"))
                    .exit(Exit::TimedOut));
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

/// One line per milestone and, on a terminal, a progress bar below them.
struct Display<'a> {
    terminal: &'a Terminal,
    bar: ProgressBar,
    last: Option<Milestone>,
    /// Whether the wait for a current status has been reported.
    announced: bool,
}

impl<'a> Display<'a> {
    fn new(terminal: &'a Terminal) -> Self {
        let target = if terminal.can_redraw() {
            ProgressDrawTarget::stderr()
        } else {
            ProgressDrawTarget::hidden()
        };
        let style =
            ProgressStyle::with_template("{wide_msg}").unwrap_or_else(|_| ProgressStyle::default_spinner());
        let bar = ProgressBar::with_draw_target(None, target)
            .with_style(style)
            .with_finish(ProgressFinish::AndClear);
        Self {
            terminal,
            bar,
            last: None,
            announced: false,
        }
    }

    fn show(&mut self, object: &TimRepartition, invocation: &Invocation) {
        let document = RepartitionDocument::of(object, invocation);
        let status = object.status.clone().unwrap_or_default();
        // The status from before a change would contradict the command that made it.
        let is_stale = status.observed_generation < object.metadata.generation && !status.phase.is_final();
        if is_stale {
            if !std::mem::replace(&mut self.announced, true) {
                let line = format!("{}: waiting for the cluster to apply the request", document.name);
                self.bar.suspend(|| self.terminal.message(line));
            }
            return;
        }
        let mut milestone = Milestone::of(&status);
        if self.terminal.can_redraw() {
            milestone.tenths = 0;
        }
        if self.last.as_ref() != Some(&milestone) {
            let line = screen::event_line(&document, Timestamp::now());
            self.bar.suspend(|| self.terminal.message(line));
            self.last = Some(milestone);
        }
        self.bar.set_message(screen::progress_line(&document));
    }
}
