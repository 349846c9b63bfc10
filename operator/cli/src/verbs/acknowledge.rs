//! `tim acknowledge`: sets `spec.acknowledgedRewind`, and waits until the nodes have confirmed the rewind.

use crate::arguments::{AcknowledgeArguments, Global};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::question::confirm;
use crate::status::Observation;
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
    if !arguments.dry_run && (is_early(&observed) || awaits_nodes(&observed)) {
        terminal.message("Waiting for the repair to count the lost accounts.");
        let started = Instant::now();
        // After a restore, the operator replaces the nodes meanwhile.
        while started.elapsed() < limit
            && (observed.serving().next().is_none() || observed.rewind().is_none() || is_early(&observed))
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
    check(&observed, latest, arguments.epoch.unwrap_or(epoch))?;
    target.check_changeable(&cluster).await?;
    if let Some(reason) = observed.replay_obstacle().filter(|_| latest.awaits_replay) {
        terminal.message(sanitize(&format!(
            "{} {reason}",
            storage::WITHDRAWALS_INCOMPLETE.code
        )));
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

/// Returns whether the conditions report a rewind while no node serves, as shortly after a restore.
fn awaits_nodes(observed: &Observation) -> bool {
    let mut conditions = observed.conditions.iter();
    observed.serving().next().is_none()
        && conditions.any(|condition| condition.kind == "DataIntact" && condition.status == "False")
}

/// Returns whether the loss of an open rewind is still unknown.
///
/// An acknowledgement also accepts an incomplete withdrawal log, so it waits for the replay, unless a node
/// reports that the replay needs it. The accounts are then counted only afterwards.
fn is_early(observed: &Observation) -> bool {
    let open = observed.rewind().filter(|latest| !rewind::is_closed(latest));
    open.is_some_and(|latest| {
        if latest.awaits_replay {
            observed.replay_obstacle().is_none()
        } else {
            latest.n_lost_accounts.is_none()
        }
    })
}

fn check(observation: &Observation, latest: &RewindStatus, epoch: u64) -> Outcome<()> {
    let (observed, remedy) = if latest.epoch != epoch {
        (
            format!("the latest rewind is {}, not {epoch}", latest.epoch),
            "check tim status",
        )
    } else if is_early(observation) {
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
        let observation = target.observe(cluster).await?;
        match observation.rewind() {
            Some(latest) if latest.epoch > epoch => return check(&observation, latest, epoch),
            Some(latest) if latest.epoch == epoch && rewind::is_closed(latest) => return Ok(()),
            _ => {}
        }
    }
    let observed = "spec.acknowledgedRewind is set, but no node has confirmed the rewind yet";
    Err(Failure::new(&command_line::WAIT_RAN_OUT, observed)
        .remedy("check that the operator or tim up is running, and that the cluster is not paused")
        .exit(Exit::TimedOut))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::tests::healthy;
    use tim_proto::control::v1::Cause;

    #[test]
    fn replay_is_awaited_unless_the_log_is_reported_as_incomplete() {
        for (awaits_replay, code, n_lost_accounts, expected) in [
            (true, "TIM-S220", None, true),
            (true, "TIM-S221", None, false),
            (false, "TIM-S170", None, true),
            (false, "TIM-S170", Some(0), false),
        ] {
            let mut observed = healthy();
            let reply = observed.nodes[0].reply.as_mut().unwrap();
            reply.rewind = Some(RewindStatus {
                state: "unconfirmed".into(),
                awaits_replay,
                n_lost_accounts,
                ..RewindStatus::default()
            });
            reply.causes = vec![Cause {
                code: code.into(),
                ..Cause::default()
            }];
            assert_eq!(is_early(&observed), expected, "{code}");
        }
    }
}
