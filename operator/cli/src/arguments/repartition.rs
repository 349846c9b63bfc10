//! Arguments of the subcommands that start and control repartitions.

use crate::quantity::parse_duration;
use clap::{Args, Subcommand, ValueEnum};
use tim_crds::repartition::{ROLLBACK_WINDOW_SECONDS_MAX, ROWS_PER_SECOND_MAX};

/// `tim split`.
#[derive(Debug, Clone, Args)]
pub struct SplitArguments {
    /// Cluster name
    #[arg(value_name = "CLUSTER")]
    pub cluster: String,
    /// First slot to move; all higher slots in its partition move with it
    #[arg(long, value_name = "SLOT", value_parser = clap::value_parser!(u32).range(1..=1_048_575))]
    pub at: u32,
    /// Target database (default for a local cluster: a new SQLite database)
    #[arg(long, value_name = "DATABASE")]
    pub to: Option<String>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub options: StartOptions,
}

/// `tim move`.
#[derive(Debug, Clone, Args)]
pub struct MoveArguments {
    /// Cluster name
    #[arg(value_name = "CLUSTER")]
    pub cluster: String,
    /// First slot of the partition to move, as listed by tim status
    #[arg(long, value_name = "SLOT", value_parser = clap::value_parser!(u32).range(0..=1_048_575))]
    pub from: u32,
    /// Target database (default for a local cluster: a new SQLite database)
    #[arg(long, value_name = "DATABASE")]
    pub to: Option<String>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub options: StartOptions,
}

/// `tim merge`.
#[derive(Debug, Clone, Args)]
pub struct MergeArguments {
    /// Cluster name
    #[arg(value_name = "CLUSTER")]
    pub cluster: String,
    /// First slot of the partition to join to the one below it
    #[arg(long, value_name = "SLOT", value_parser = clap::value_parser!(u32).range(0..=1_048_575))]
    pub from: u32,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub options: StartOptions,
}

/// `tim divide`.
#[derive(Debug, Clone, Args)]
pub struct DivideArguments {
    /// Cluster name
    #[arg(value_name = "CLUSTER")]
    pub cluster: String,
    /// First slot of the new upper partition
    #[arg(long, value_name = "SLOT", value_parser = clap::value_parser!(u32).range(1..=1_048_575))]
    pub at: u32,
    /// Wait until it finishes
    #[arg(long)]
    pub wait: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    pub yes: bool,
    /// Show the changes without applying them
    #[arg(long)]
    pub dry_run: bool,
}

/// Options of `tim split`, `tim move` and `tim merge`.
#[derive(Debug, Clone, Default, Args)]
pub struct StartOptions {
    /// Copy rate limit; 0 means unlimited
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = rate_parser())]
    pub rows_per_second: u32,
    /// When to switch traffic to the target
    #[arg(long, value_enum, default_value_t, value_name = "POLICY")]
    pub cutover: CutoverChoice,
    /// How long the cutover can be rolled back, such as 30m (default: no rollback)
    #[arg(long, value_name = "DURATION", value_parser = parse_window)]
    pub rollback_window: Option<u32>,
    /// Wait until it finishes, needs approval or opens its rollback window
    #[arg(long)]
    pub wait: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    pub yes: bool,
    /// Show the changes and an estimate without applying them
    #[arg(long)]
    pub dry_run: bool,
}

/// `--cutover`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum CutoverChoice {
    /// As soon as the copy is verified
    #[default]
    Automatic,
    /// After tim repartition approve
    Manual,
}

/// `tim repartition`.
#[derive(Debug, Clone, Args)]
#[command(arg_required_else_help = false)]
pub struct RepartitionArguments {
    #[command(subcommand)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub action: RepartitionAction,
}

/// Subcommands of `tim repartition`.
#[derive(Debug, Clone, Subcommand)]
pub enum RepartitionAction {
    /// Show the phase, progress and settings
    #[command(before_help = "\
Examples
  tim repartition status chat                   show the active repartition, or else the latest one
  tim repartition status chat --wait            follow its progress
  tim repartition status chat chat-split-1 --output json")]
    Status(RepartitionStatusArguments),
    /// Allow a manual cutover
    #[command(before_help = "\
Examples
  tim repartition approve chat --wait           cut over once the copy is verified")]
    Approve(ControlArguments),
    /// Suspend the copy and keep its progress
    #[command(before_help = "\
Examples
  tim repartition pause chat")]
    Pause(ControlArguments),
    /// Continue after a pause
    #[command(before_help = "\
Examples
  tim repartition resume chat --wait")]
    Resume(ControlArguments),
    /// Change the copy rate limit
    #[command(before_help = "\
Examples
  tim repartition throttle chat --rows-per-second 2000
  tim repartition throttle chat --rows-per-second 0        remove the limit")]
    Throttle(ThrottleArguments),
    /// Stop before the cutover and delete the copy
    #[command(before_help = "\
Examples
  tim repartition cancel chat --wait            the source keeps serving the range")]
    Cancel(ConfirmedArguments),
    /// Switch back to the source during the rollback window
    #[command(before_help = "\
Examples
  tim repartition rollback chat --wait          writes made since the cutover are kept")]
    Rollback(ConfirmedArguments),
    /// Close the rollback window now and clean up the source
    #[command(before_help = "\
Examples
  tim repartition finish chat --wait")]
    Finish(ConfirmedArguments),
    /// Delete the record of a repartition that has ended
    #[command(before_help = "\
Examples
  tim repartition delete chat chat-layout-3     retry a step of a declarative layout that did not complete")]
    Delete(DeleteArguments),
}

/// `tim repartition status`.
#[derive(Debug, Clone, Args)]
pub struct RepartitionStatusArguments {
    /// Cluster name; required if there is more than one
    #[arg(value_name = "CLUSTER")]
    pub cluster: Option<String>,
    /// Repartition name (default: the active one, or else the latest)
    #[arg(value_name = "NAME")]
    pub name: Option<String>,
    /// Wait until it finishes, needs approval or opens its rollback window
    #[arg(long)]
    pub wait: bool,
}

/// Selects the repartition to change.
#[derive(Debug, Clone, Args)]
pub struct Selection {
    /// Cluster name
    #[arg(value_name = "CLUSTER")]
    pub cluster: String,
    /// Repartition name (default: the active one)
    #[arg(value_name = "NAME")]
    pub name: Option<String>,
}

/// `tim repartition approve`, `pause` and `resume`.
#[derive(Debug, Clone, Args)]
pub struct ControlArguments {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub selection: Selection,
    /// Wait until the repartition finishes or needs another command
    #[arg(long)]
    pub wait: bool,
}

/// `tim repartition cancel`, `rollback` and `finish`.
#[derive(Debug, Clone, Args)]
pub struct ConfirmedArguments {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub selection: Selection,
    /// Wait until the repartition has ended
    #[arg(long)]
    pub wait: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    pub yes: bool,
}

/// `tim repartition delete`.
#[derive(Debug, Clone, Args)]
pub struct DeleteArguments {
    /// Cluster name
    #[arg(value_name = "CLUSTER")]
    pub cluster: String,
    /// Repartition name
    #[arg(value_name = "NAME")]
    pub name: String,
}

/// `tim repartition throttle`.
#[derive(Debug, Clone, Args)]
pub struct ThrottleArguments {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub selection: Selection,
    /// Copy rate limit; 0 means unlimited
    #[arg(long, value_name = "N", value_parser = rate_parser())]
    pub rows_per_second: u32,
}

/// What `tim database` does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum DatabaseAction {
    /// Remove a database that no partition uses
    Remove,
}

/// `tim database`.
#[derive(Debug, Clone, Args)]
pub struct DatabaseArguments {
    /// Action to perform
    #[arg(value_enum, value_name = "ACTION")]
    pub action: DatabaseAction,
    /// Cluster name
    #[arg(value_name = "CLUSTER")]
    pub cluster: String,
    /// Database name
    #[arg(value_name = "DATABASE")]
    pub database: String,
    /// Show the changes without applying them
    #[arg(long)]
    pub dry_run: bool,
}

fn rate_parser() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(0..=i64::from(ROWS_PER_SECOND_MAX))
}

/// Parses a rollback window into seconds, rounding up so that a short window is not mistaken for none.
fn parse_window(text: &str) -> Result<u32, String> {
    let seconds = parse_duration(text)?.as_millis().div_ceil(1_000);
    u32::try_from(seconds)
        .ok()
        .filter(|seconds| *seconds <= ROLLBACK_WINDOW_SECONDS_MAX)
        .ok_or_else(|| format!("expected at most {}h", ROLLBACK_WINDOW_SECONDS_MAX / 3_600))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rollback_window_is_rounded_up_and_limited() {
        assert_eq!(parse_window("0s"), Ok(0));
        assert_eq!(parse_window("200ms"), Ok(1));
        assert_eq!(parse_window("1h30m"), Ok(5_400));
        let longest = format!("{ROLLBACK_WINDOW_SECONDS_MAX}s");
        assert_eq!(parse_window(&longest), Ok(ROLLBACK_WINDOW_SECONDS_MAX));
        assert!(parse_window(&format!("{longest}1ms")).is_err());
        assert!(parse_window("30").is_err(), "the unit is required");
    }
}
