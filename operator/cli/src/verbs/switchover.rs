//! `tim switchover`: announces that a database's next change of server loses no commits.

use crate::arguments::{Global, SwitchoverArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::target::{choose, find_cluster};
use crate::terminal::Terminal;
use std::time::Duration;
use tim_catalogue::command_line;
use tim_core::rewind::SWITCHOVER_MAX;

/// The limit for the request, without `--timeout`.
const REQUEST_MAX: Duration = Duration::from_secs(60);

/// Runs the subcommand.
///
/// # Errors
/// The database is unknown or unavailable, or no node serves.
pub async fn run(
    terminal: &Terminal,
    global: &Global,
    plugin: bool,
    arguments: &SwitchoverArguments,
) -> Outcome {
    if !(Duration::from_secs(1)..=SWITCHOVER_MAX).contains(&arguments.within) {
        return Err(Failure::new(&command_line::USAGE, "--within must be 1s to 1h").exit(Exit::Usage));
    }
    let target = choose(global, plugin).await?;
    let cluster = find_cluster(target.as_ref(), Some(arguments.cluster.as_str())).await?;
    terminal.message(target.describe(&cluster));
    let database = &arguments.database;
    let limit = global.timeout.unwrap_or(REQUEST_MAX);
    let seconds = if arguments.cancel {
        0
    } else {
        arguments.within.as_secs() as u32
    };
    if let Some(refusal) = target
        .announce_switchover(&cluster, database, seconds, limit)
        .await?
    {
        let cause = tim_catalogue::find(&refusal.code).unwrap_or(&command_line::UNEXPECTED);
        return Err(Failure::new(cause, refusal.detail));
    }
    terminal.result(match seconds {
        0 => format!("{cluster}: no switchover of {database} is announced"),
        _ => format!("{cluster}: switch {database} over within {seconds} s"),
    });
    Ok(Exit::Done)
}
