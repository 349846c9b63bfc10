//! `tim acknowledge`: sets `spec.acknowledgedRewind`, and waits until the nodes have confirmed the rewind.

use crate::arguments::{AcknowledgeArguments, Global};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::question::confirm;
use crate::target::{Target, choose, find_cluster};
use crate::terminal::{Terminal, sanitize};
use std::time::Duration;
use tim_catalogue::{command_line, node, storage};
use tim_plan::rewind;
use tim_proto::control::v1::RewindStatus;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The limit of each wait, without `--timeout`.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// Runs the subcommand.
///
/// # Errors
/// No node serves, the loss is not known yet, the user did not confirm, or the wait timed out.
pub async fn run(
    terminal: &Terminal,
    global: &Global,
    plugin: bool,
    arguments: &AcknowledgeArguments,
) -> Outcome {
    let target = choose(global, plugin).await?;
    let cluster = find_cluster(target.as_ref(), Some(arguments.cluster.as_str())).await?;
    terminal.message(target.describe(&cluster));
    let limit = global.timeout.unwrap_or(WAIT_MAX);
    let mut observed = target.observe(&cluster).await?;
    let is_early = |latest: &RewindStatus| !rewind::is_closed(latest) && is_counting(latest);
    if !arguments.dry_run && observed.rewind().is_some_and(is_early) {
        terminal.message("Waiting for the repair to count the lost accounts.");
        let started = Instant::now();
        // After a restore, the operator replaces the nodes meanwhile.
        while started.elapsed() < limit
            && (observed.serving().next().is_none() || observed.rewind().is_none_or(is_early))
        {
            tokio::time::sleep(POLL_INTERVAL).await;
            observed = target.observe(&cluster).await?;
        }
    }
    if observed.serving().next().is_none() {
        return Err(Failure::new(&node::NODE_UNREACHABLE, "no serving node responds"));
    }
    let Some(latest) = observed.rewind().filter(|latest| !rewind::is_closed(latest)) else {
        terminal.result(format!("{cluster}: no rewind needs an acknowledgement"));
        return Ok(Exit::Done);
    };
    let epoch = latest.epoch;
    let events = rewind::events(latest);
    let outcome = rewind::outcome(latest);
    let summary = sanitize(&format!("{cluster}: rewind {epoch}: {events}; {outcome}"));
    if arguments.dry_run {
        terminal.result(format!("{summary} (dry run: nothing was changed)"));
        return Ok(Exit::Done);
    }
    terminal.message(summary);
    check(latest, arguments.epoch.unwrap_or(epoch))?;
    target.check_changeable(&cluster).await?;
    if latest.awaits_replay {
        terminal.message(
            "Clients will be admitted, although later bans, deletions, removals and new passwords may be undone.",
        );
    }
    terminal.message("The lost accounts' friendships, memberships and files will be deleted for good.");
    terminal.message("GET /api/v1/cluster/rewind/accounts of the admin API lists the accounts.");
    confirm(terminal, &cluster, arguments.yes)?;
    target.acknowledge_rewind(&cluster, epoch).await?;
    wait(target.as_ref(), &cluster, epoch, limit).await?;
    terminal.result(format!("{cluster}: rewind {epoch} acknowledged"));
    Ok(Exit::Done)
}

/// Returns whether the loss is still unknown. A database that awaits its replay may never count it unasked.
fn is_counting(latest: &RewindStatus) -> bool {
    latest.n_lost_accounts.is_none() && !latest.awaits_replay
}

fn check(latest: &RewindStatus, epoch: u64) -> Outcome<()> {
    let (observed, remedy) = if latest.epoch != epoch {
        (
            format!("the latest rewind is {}, not {epoch}", latest.epoch),
            "check tim status",
        )
    } else if is_counting(latest) {
        (
            "the lost accounts have not been counted yet".to_owned(),
            "wait for the repair, which tim status shows",
        )
    } else {
        return Ok(());
    };
    Err(Failure::new(&storage::REWOUND, observed)
        .remedy(remedy)
        .exit(Exit::Refused))
}

async fn wait(target: &dyn Target, cluster: &str, epoch: u64, limit: Duration) -> Outcome<()> {
    let deadline = Instant::now() + limit;
    while Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
        match target.observe(cluster).await?.rewind() {
            Some(latest) if latest.epoch > epoch => return check(latest, epoch),
            Some(latest) if latest.epoch == epoch && rewind::is_closed(latest) => return Ok(()),
            _ => {}
        }
    }
    let observed = "spec.acknowledgedRewind is set, but no node has confirmed the rewind yet";
    Err(Failure::new(&command_line::WAIT_RAN_OUT, observed)
        .remedy("check that the operator or tim up is running, and that the cluster is not paused")
        .exit(Exit::TimedOut))
}
