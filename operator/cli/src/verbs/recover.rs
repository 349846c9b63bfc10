//! `tim recover`: replaces a control group that has lost its quorum. The node that is asked runs the safety
//! checks.

use crate::arguments::RecoverArguments;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::question::confirm;
use crate::status::Observation;
use crate::target::{Target, find_cluster};
use crate::terminal::Terminal;
use std::time::Duration;
use tim_catalogue::{command_line, node};
use tim_proto::control::v1::Cause;

/// How often the nodes are polled while they join the new group.
const INTERVAL: Duration = Duration::from_millis(250);
/// Limit for the request, and again for the nodes to join, without `--timeout`.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// Recovers the control group and waits until every serving node has joined it.
///
/// # Errors
/// The group has a quorum or may regain it, the user did not confirm, or recovery failed or timed out.
pub async fn run(
    terminal: &Terminal,
    target: &dyn Target,
    timeout: Option<Duration>,
    arguments: &RecoverArguments,
) -> Outcome {
    let cluster = find_cluster(target, Some(&arguments.cluster)).await?;
    terminal.message(target.describe(&cluster));
    let observed = target.observe(&cluster).await?;
    if observed.serving().next().is_none() {
        let failure = Failure::new(&node::NODE_UNREACHABLE, "no node is responding and serving");
        return Err(failure.remedy("start the nodes and check tim status, then run tim recover again"));
    }
    if let Some(leader) = observed.control_leader() {
        return Err(nothing_to_recover(format!(
            "the control group has a quorum; {leader} is its leader"
        )));
    }
    let problem = observed.no_leader_reason();
    if arguments.dry_run {
        terminal.result(format!("{cluster}: {problem} (dry run: nothing was changed)"));
        return Ok(Exit::Done);
    }
    terminal.message(format!("{cluster}: {problem}"));
    terminal.message(
        "A new control group will replace it, keeping the partition map and any running repartition.",
    );
    if arguments.force {
        terminal
            .message("Unreachable voters are treated as lost, and discard their Raft state if they return.");
    }
    confirm(terminal, &cluster, arguments.yes)?;
    let limit = timeout.unwrap_or(WAIT_MAX);
    if let Some(cause) = target.recover(&cluster, arguments.force, limit).await? {
        return Err(failure_of(cause));
    }
    wait(terminal, target, &cluster, limit).await
}

fn nothing_to_recover(observed: String) -> Failure {
    Failure::new(&node::RECOVERY_REFUSED, observed)
        .remedy("check tim status; no recovery is needed")
        .exit(Exit::Refused)
}

fn failure_of(reported: Cause) -> Failure {
    let cause = tim_catalogue::find(&reported.code).unwrap_or(&node::RECOVERY_FAILED);
    if cause.code == node::RECOVERY_REFUSED.code {
        return Failure::new(cause, reported.detail).exit(Exit::Refused);
    }
    Failure::new(cause, reported.detail)
}

/// Returns the serving nodes that do not follow a leader.
fn not_joined(observed: &Observation) -> Vec<&str> {
    let waiting = observed.serving().filter(|one| {
        let group = one.reply.as_ref().and_then(|reply| reply.control_group.as_ref());
        group.is_none_or(|group| group.leader_raft_id == 0)
    });
    waiting.map(|one| one.name.as_str()).collect()
}

async fn wait(terminal: &Terminal, target: &dyn Target, cluster: &str, limit: Duration) -> Outcome {
    let deadline = tokio::time::Instant::now() + limit;
    loop {
        let observed = target.observe(cluster).await?;
        let waiting = not_joined(&observed);
        if let Some(leader) = observed.control_leader().filter(|_| waiting.is_empty()) {
            terminal.result(format!(
                "{cluster}: control group recovered; {leader} is its leader"
            ));
            return Ok(Exit::Done);
        }
        if tokio::time::Instant::now() >= deadline {
            let observed = format!(
                "the control group was replaced, but not all nodes joined it within {} s: {}",
                limit.as_secs(),
                waiting.join(", ")
            );
            let failure = Failure::new(&command_line::WAIT_RAN_OUT, observed).remedy("check tim status");
            return Err(failure.exit(Exit::TimedOut));
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
