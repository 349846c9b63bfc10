//! `tim scale`: changes the number of nodes in the object, as `kubectl scale` does.

mod databases;

use crate::arguments::{Global, ScaleArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::status::{StatusDocument, Verdict};
use crate::target::{Target, choose, find_cluster};
use crate::terminal::Terminal;
use jiff::Timestamp;
use std::time::Duration;
use tim_catalogue::{command_line, configuration};

/// Poll interval of `--wait`.
const INTERVAL: Duration = Duration::from_millis(250);
/// How long `--wait` waits without `--timeout`.
const WAIT_MAX: Duration = Duration::from_secs(600);

/// Sets the number of nodes or databases, and optionally waits for it.
///
/// # Errors
/// The cluster does not exist, a local one has no supervisor, or the wait timed out.
pub async fn run(terminal: &Terminal, global: &Global, arguments: &ScaleArguments) -> Outcome {
    if let Some(count) = arguments.databases {
        return databases::run(terminal, global, arguments, count.into()).await;
    }
    let replicas = arguments
        .replicas
        .ok_or_else(|| Failure::usage("--replicas or --databases is required"))?;
    let target = choose(global, global.is_plugin).await?;
    let target = target.as_ref();
    let cluster = find_cluster(target, Some(&arguments.cluster)).await?;
    terminal.message(target.describe(&cluster));
    let observed = target.observe(&cluster).await?;
    if observed.database_names() == [tim_plan::names::ONLY_DATABASE]
        && observed.managed_databases.is_empty()
        && replicas > 1
    {
        let text = format!(
            "databases: SQLite is local to one node, so replicas must be 1 (is {})",
            replicas
        );
        return Err(Failure::new(&configuration::SQLITE_ONE_REPLICA, text).exit(Exit::Refused));
    }
    let change = if i64::from(observed.replicas) == i64::from(replicas) {
        format!("replicas is already {}", observed.replicas)
    } else {
        format!("replicas {} → {}", observed.replicas, replicas)
    };
    if arguments.dry_run {
        let line = format!("{cluster}: {change} (dry run: nothing was changed)");
        match target.scale_patch(&cluster, replicas) {
            // Only the patch goes to standard output, so that a script can run it.
            Some(patch) => {
                terminal.message(line);
                terminal.data(&patch);
            }
            None => terminal.result(line),
        }
        return Ok(Exit::Done);
    }
    target.check_changeable(&cluster).await?;
    target.scale(&cluster, replicas).await?;
    terminal.result(format!("{cluster}: {change}"));
    if arguments.wait {
        return wait(terminal, target, &cluster, global.timeout.unwrap_or(WAIT_MAX)).await;
    }
    Ok(Exit::Done)
}

async fn wait(terminal: &Terminal, target: &dyn Target, cluster: &str, limit: Duration) -> Outcome {
    let deadline = tokio::time::Instant::now() + limit;
    let mut last = String::new();
    loop {
        let mut observed = target.observe(cluster).await?;
        // An update can be held for any time.
        observed.update = None;
        let status = StatusDocument::of(&observed, Timestamp::now());
        let settled = usize::try_from(status.replicas).is_ok_and(|wanted| status.nodes.len() == wanted);
        // Unrelated problems, such as a failing webhook, do not prolong the wait.
        let as_wanted = match status.verdict {
            Verdict::Healthy | Verdict::Degraded => status.serving == status.replicas,
            Verdict::Paused => status.replicas == 0,
            _ => false,
        };
        if settled && as_wanted {
            terminal.result(format!(
                "{cluster}: {} of {} nodes serving",
                status.serving, status.replicas
            ));
            return Ok(Exit::Done);
        }
        let line = format!("waiting: {}", status.reason);
        if line != last {
            terminal.message(&line);
        }
        last = line;
        if tokio::time::Instant::now() >= deadline {
            let observed = format!(
                "{cluster} has {} of {} nodes after {} s",
                status.serving,
                status.replicas,
                limit.as_secs()
            );
            return Err(Failure::new(&command_line::WAIT_RAN_OUT, observed).exit(Exit::TimedOut));
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
