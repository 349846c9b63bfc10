//! `tim split`, `tim move`, `tim merge`, `tim divide` and `tim repartition`.
//!
//! These subcommands write the spec of a TimRepartition and read its status. The operator, or the local
//! supervisor, passes the spec on to the nodes.

mod change;
mod document;
mod screen;
mod start;
#[cfg(test)]
mod tests;
mod wait;

pub use document::RepartitionDocument;

use crate::arguments::{
    DeleteArguments, Global, RepartitionAction, RepartitionStatusArguments, Selection, Verb,
};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::invocation::Invocation;
use crate::output::{OutputFormat, write_document};
use crate::question::confirm;
use crate::target::{Target, find_cluster, order_by_turn};
use crate::terminal::Terminal;
use change::Change;
use document::NextStep;
use jiff::Timestamp;
use kube::ResourceExt;
use std::time::Duration;
use tim_catalogue::repartition::NOT_RUNNING;
use tim_crds::TimRepartition;
use tim_crds::repartition::RepartitionPhase as Phase;
use wait::Goal;

/// Number of names that an error lists.
const NAMES_MAX: usize = 10;

/// State shared by all repartition subcommands.
pub struct Context<'a> {
    terminal: &'a Terminal,
    target: &'a dyn Target,
    invocation: Invocation,
    format: OutputFormat,
    timeout: Option<Duration>,
}

impl<'a> Context<'a> {
    pub fn new(
        terminal: &'a Terminal,
        target: &'a dyn Target,
        global: &Global,
        kubectl_plugin: bool,
    ) -> Self {
        Self {
            terminal,
            target,
            invocation: Invocation::of(global, kubectl_plugin),
            format: global.output,
            timeout: global.timeout,
        }
    }

    /// Runs `tim split`, `tim move`, `tim merge`, `tim divide` or `tim repartition`.
    ///
    /// # Errors
    /// The request does not fit the partition map or the phase, or the user did not confirm. With `--wait`:
    /// the request came too late, or the wait timed out.
    pub async fn run(&self, verb: &Verb) -> Outcome {
        match verb {
            Verb::Split(arguments) => self.split(arguments).await,
            Verb::Move(arguments) => self.move_range(arguments).await,
            Verb::Merge(arguments) => self.merge(arguments).await,
            Verb::Divide(arguments) => self.divide(arguments).await,
            Verb::Repartition(arguments) => self.control(&arguments.action).await,
            _ => Err(Failure::usage("not a repartition subcommand")),
        }
    }

    async fn control(&self, action: &RepartitionAction) -> Outcome {
        use RepartitionAction as Action;
        let (change, selection, wait, yes) = match action {
            Action::Status(arguments) => return self.status(arguments).await,
            Action::Delete(arguments) => return self.delete(arguments).await,
            Action::Approve(given) => (Change::Approve, &given.selection, given.wait, false),
            Action::Pause(given) => (Change::Pause, &given.selection, given.wait, false),
            Action::Resume(given) => (Change::Resume, &given.selection, given.wait, false),
            Action::Throttle(given) => (
                Change::Throttle(given.rows_per_second),
                &given.selection,
                false,
                false,
            ),
            Action::Cancel(given) => (Change::Cancel, &given.selection, given.wait, given.yes),
            Action::Rollback(given) => (Change::Rollback, &given.selection, given.wait, given.yes),
            Action::Finish(given) => (Change::Finish, &given.selection, given.wait, given.yes),
        };
        let object = self.apply(change, selection, yes).await?;
        let goal = match change {
            Change::Approve | Change::Resume | Change::Throttle(_) | Change::Finish => Goal::Settled,
            Change::Pause => Goal::Paused,
            Change::Cancel => Goal::Canceled,
            Change::Rollback => Goal::RolledBack,
        };
        self.conclude(object, change.accepted(), wait.then_some(goal), None)
            .await
    }

    async fn apply(&self, change: Change, selection: &Selection, yes: bool) -> Outcome<TimRepartition> {
        let cluster = find_cluster(self.target, Some(&selection.cluster)).await?;
        self.terminal.message(self.target.describe(&cluster));
        let all = self.target.repartitions(&cluster).await?;
        if selection.name.is_none() {
            check_one_running(&all, &cluster)?;
        }
        let mut object = select(all, &cluster, selection.name.as_deref())?;
        let name = object.name_any();
        change.check(&object, &self.invocation)?;
        self.target.check_changeable(&cluster).await?;
        if let Some(consequence) = change.consequence(&object) {
            self.terminal.message(format!("{name}: {consequence}"));
            confirm(self.terminal, &cluster, yes)?;
            // The repartition may have advanced while the prompt was open.
            object = self.target.repartition(&name).await?;
            change.check(&object, &self.invocation)?;
        }
        self.target.patch_repartition(&name, &change.patch()).await
    }

    async fn delete(&self, arguments: &DeleteArguments) -> Outcome {
        let cluster = find_cluster(self.target, Some(&arguments.cluster)).await?;
        self.terminal.message(self.target.describe(&cluster));
        let name = &arguments.name;
        let object = select(self.target.repartitions(&cluster).await?, &cluster, Some(name))?;
        if !phase(&object).is_final() {
            let cancel = self
                .invocation
                .command(&format!("repartition cancel {cluster} {name} --wait"));
            let failure = Failure::usage(format!(
                "{name} has not ended (phase {})",
                phase(&object).as_str()
            ));
            return Err(failure
                .remedy(format!("wait for it to end, or run {cancel}"))
                .exit(Exit::Refused));
        }
        self.target.delete_repartition(name).await?;
        self.terminal.result(format!("{name}: deleted"));
        Ok(Exit::Done)
    }

    async fn status(&self, arguments: &RepartitionStatusArguments) -> Outcome {
        let cluster = find_cluster(self.target, arguments.cluster.as_deref()).await?;
        let all = self.target.repartitions(&cluster).await?;
        let mut object = select(all.clone(), &cluster, arguments.name.as_deref())?;
        if let Some(note) = others_unfinished(all, &object) {
            self.terminal.message(note);
        }
        if !phase(&object).is_final() && self.target.check_changeable(&cluster).await.is_err() {
            self.terminal
                .message("warning: tim up is not running, so this status may be out of date");
        }
        let mut exit = Exit::Done;
        if arguments.wait {
            (object, exit) = self.wait(&object.name_any(), Goal::Settled).await?;
        }
        let document = self.document(&object).await;
        match self.format {
            OutputFormat::Json | OutputFormat::Yaml => write_document(self.terminal, self.format, &document)?,
            OutputFormat::Name => self.terminal.result(&document.name),
            OutputFormat::Table | OutputFormat::Wide => {
                for line in screen::lines(&document, Timestamp::now()) {
                    self.terminal.result(line);
                }
            }
        }
        Ok(exit)
    }

    /// Reports an accepted request, waits for `goal` if there is one, and suggests the next commands.
    async fn conclude(
        &self,
        mut object: TimRepartition,
        accepted: String,
        goal: Option<Goal>,
        standbys_unknown: Option<bool>,
    ) -> Outcome {
        let name = object.name_any();
        let line = format!("{name}: {accepted}");
        match self.format {
            OutputFormat::Table | OutputFormat::Wide => self.terminal.result(line),
            OutputFormat::Name => self.terminal.result(&name),
            OutputFormat::Json | OutputFormat::Yaml => self.terminal.message(line),
        }
        let mut exit = Exit::Done;
        if let Some(goal) = goal {
            (object, exit) = self.wait(&name, goal).await?;
        }
        let mut document = self.document(&object).await;
        document.standbys_unknown = standbys_unknown;
        if self.format.is_document() {
            write_document(self.terminal, self.format, &document)?;
        } else {
            for line in screen::next_steps(&document.next) {
                self.terminal.message(line);
            }
        }
        Ok(exit)
    }

    async fn document(&self, object: &TimRepartition) -> RepartitionDocument {
        let mut document = RepartitionDocument::of(object, &self.invocation);
        document
            .next
            .extend(self.removal_hint(&document, phase(object)).await);
        document
    }

    /// Returns a hint for removing the database that a finished repartition has left without partitions.
    async fn removal_hint(&self, document: &RepartitionDocument, phase: Phase) -> Option<NextStep> {
        let vacated = match phase {
            Phase::Completed => document.source.as_deref()?,
            Phase::Canceled | Phase::Failed | Phase::RolledBack => document.target.as_deref()?,
            _ => return None,
        };
        let cluster = &document.cluster;
        let observed = self.target.observe(cluster).await.ok()?;
        let mut ranges = observed.newest_map()?.ranges.iter();
        let declared = observed.databases.iter().find(|known| known.name == vacated)?;
        if ranges.any(|range| range.database == vacated) || !observed.repartitions.is_empty() {
            return None;
        }
        let unused = format!("{vacated} holds no partition");
        if observed.told_of(vacated).any(|database| database.cause.is_some()) {
            return Some(NextStep {
                description: format!(
                    "{unused}, but may still have a copy of the rows; restore it, or destroy its data before \
                     you remove it"
                ),
                command: None,
            });
        }
        Some(if declared.added_by_command {
            NextStep {
                description: format!("{unused}; to remove it"),
                command: Some(
                    self.invocation
                        .command(&format!("database remove {cluster} {vacated}")),
                ),
            }
        } else {
            NextStep {
                description: format!("{unused}; to remove it, delete it from spec.databases and the layout"),
                command: None,
            }
        })
    }
}

fn phase(object: &TimRepartition) -> Phase {
    object
        .status
        .as_ref()
        .map(|status| status.phase)
        .unwrap_or_default()
}

/// A change without a name must not hit an arbitrary one of several running repartitions.
fn check_one_running(all: &[TimRepartition], cluster: &str) -> Outcome<()> {
    let has_begun = |object: &&TimRepartition| object.status.iter().any(|status| !status.ranges.is_empty());
    let running = all
        .iter()
        .filter(has_begun)
        .filter(|object| !phase(object).is_final());
    let names: Vec<String> = running.map(ResourceExt::name_any).collect();
    if names.len() <= 1 {
        return Ok(());
    }
    let observed = format!("{cluster} has several running repartitions: {}", names.join(", "));
    Err(Failure::usage(observed).remedy("name one of them after the cluster"))
}

/// Names the further repartitions that run or wait, because a status shows only one.
fn others_unfinished(mut all: Vec<TimRepartition>, shown: &TimRepartition) -> Option<String> {
    order_by_turn(&mut all);
    all.retain(|object| !phase(object).is_final() && object.name_any() != shown.name_any());
    if all.is_empty() {
        return None;
    }
    let names: Vec<String> = all.iter().take(NAMES_MAX).map(ResourceExt::name_any).collect();
    Some(format!(
        "{} more running or queued: {}",
        all.len(),
        names.join(", ")
    ))
}

/// Returns the named repartition, or else the active one, or else the latest.
fn select(mut all: Vec<TimRepartition>, cluster: &str, name: Option<&str>) -> Outcome<TimRepartition> {
    order_by_turn(&mut all);
    let matches = |object: &TimRepartition| name.is_none_or(|name| object.name_any() == name);
    if let Some(index) = all.iter().position(matches) {
        return Ok(all.swap_remove(index));
    }
    Err(match name {
        Some(name) if !all.is_empty() => {
            let known: Vec<String> = all.iter().take(NAMES_MAX).map(ResourceExt::name_any).collect();
            let observed = format!(
                "{cluster} has no repartition \"{name}\". Known: {}",
                known.join(", ")
            );
            Failure::new(&NOT_RUNNING, observed)
                .remedy("use one of the listed names, or omit the name to select the active one")
                .exit(Exit::Usage)
        }
        _ => Failure::new(&NOT_RUNNING, format!("{cluster} has no repartitions"))
            .remedy("start one with tim split, tim move or tim merge"),
    })
}
