//! `tim takeover`: makes a cluster the owner of its attachment store, and turns a copy's delivery on.

use crate::arguments::{Global, TakeoverArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::question::confirm;
use crate::status::Observation;
use crate::target::{Target, choose, find_cluster};
use crate::terminal::Terminal;
use std::time::Duration;
use tim_catalogue::{command_line, node};
use tokio::time::Instant;

/// The limit for the request, and for the wait after it, without `--timeout`.
const REQUEST_MAX: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Runs the subcommand.
///
/// # Errors
/// The user did not confirm, no node serves, a database or the store fails, or the wait timed out.
pub async fn run(
    terminal: &Terminal,
    global: &Global,
    plugin: bool,
    arguments: &TakeoverArguments,
) -> Outcome {
    let target = choose(global, plugin).await?;
    let cluster = find_cluster(target.as_ref(), Some(arguments.cluster.as_str())).await?;
    terminal.message(target.describe(&cluster));
    terminal.message(
        "This cluster will delete files from its attachment store, and any other loses the right to.",
    );
    terminal.message("It will send webhooks and push notifications, and connect to its partners.");
    confirm(terminal, &cluster, arguments.yes)?;
    let limit = global.timeout.unwrap_or(REQUEST_MAX);
    if let Some(refusal) = target.take_over(&cluster, limit).await? {
        let cause = tim_catalogue::find(&refusal.code).unwrap_or(&command_line::UNEXPECTED);
        return Err(Failure::new(cause, refusal.detail));
    }
    Box::pin(await_all_nodes(target.as_ref(), &cluster, limit)).await?;
    terminal.result(format!(
        "{cluster}: owns its attachment store, and outbound delivery is on"
    ));
    Ok(Exit::Done)
}

/// The other nodes learn of the takeover from the databases, seconds after the one that has made it.
async fn await_all_nodes(target: &dyn Target, cluster: &str, limit: Duration) -> Outcome<()> {
    let started = Instant::now();
    while let Some(name) = node_of_a_copy(&target.observe(cluster).await?) {
        if started.elapsed() >= limit {
            let observed = format!("the takeover is recorded, but {name} has not read it yet");
            return Err(Failure::new(&command_line::WAIT_RAN_OUT, observed)
                .remedy("check in tim status that the node reaches the databases")
                .exit(Exit::TimedOut));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Returns a node that still reports the cluster as a copy.
fn node_of_a_copy(observation: &Observation) -> Option<String> {
    let found = observation.nodes.iter().find(|one| {
        let security = one.reply.as_ref().and_then(|reply| reply.security.as_ref());
        security.is_some_and(|security| {
            security
                .advice
                .iter()
                .any(|advice| advice.code == node::RESTORED_COPY.code)
        })
    });
    found.map(|one| one.name.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::tests::healthy;
    use tim_proto::control::v1::{Advice, SecurityStatus};

    #[test]
    fn takeover_waits_for_the_last_node_that_reports_a_copy() {
        let mut observation = healthy();
        assert_eq!(node_of_a_copy(&observation), None);
        let last = observation.nodes.last_mut().unwrap();
        let name = last.name.clone();
        last.reply.as_mut().unwrap().security = Some(SecurityStatus {
            advice: vec![Advice {
                code: node::RESTORED_COPY.code.into(),
                ..Advice::default()
            }],
        });
        assert_eq!(node_of_a_copy(&observation), Some(name));
    }
}
