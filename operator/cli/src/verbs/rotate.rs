//! `tim rotate`. For the storage key, it requests a new one through the TimCluster's annotation, and follows
//! its status.

mod cluster_key;

use crate::arguments::{Global, RotateArguments, RotateType};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::question::confirm;
use crate::target::{Target, choose, find_cluster};
use crate::terminal::Terminal;
use std::time::Duration;
use tim_catalogue::{command_line, kubernetes};
use tim_crds::cluster::{StorageKeyPhase, StorageKeyStatus};
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Limit for a cluster that has just started to report its key.
const STATUS_WAIT_MAX: Duration = Duration::from_secs(15);

/// Limit for the key to appear in the Secret, without `--timeout`. Re-encryption has none, because it can
/// take hours.
const APPEND_WAIT_MAX: Duration = Duration::from_secs(120);

/// Rotates the key that the arguments name.
///
/// # Errors
/// The user did not confirm, the rotation was refused, or the wait timed out.
pub async fn run(terminal: &Terminal, global: &Global, plugin: bool, arguments: &RotateArguments) -> Outcome {
    match (arguments.kind, &arguments.root_key_file) {
        (RotateType::StorageKey, None) => {
            storage_key(
                terminal,
                choose(global, plugin).await?.as_ref(),
                global.timeout,
                arguments,
            )
            .await
        }
        (RotateType::FederationKey, Some(root)) => {
            match arguments.key_file.as_ref().zip(arguments.network.as_ref()) {
                Some((file, network)) => cluster_key::in_file(terminal, (file, network), root, arguments.yes),
                None => {
                    cluster_key::in_cluster(terminal, choose(global, plugin).await?.as_ref(), root, arguments)
                        .await
                }
            }
        }
        _ => Err(Failure::usage(
            "--root-key-file is required with federation-key, and only then",
        )),
    }
}

/// Starts a rotation, or follows the one that is running.
async fn storage_key(
    terminal: &Terminal,
    target: &dyn Target,
    timeout: Option<Duration>,
    arguments: &RotateArguments,
) -> Outcome {
    let cluster = find_cluster(target, arguments.cluster.as_deref()).await?;
    terminal.message(target.describe(&cluster));
    target.check_changeable(&cluster).await?;
    let limit = timeout.unwrap_or(STATUS_WAIT_MAX).min(STATUS_WAIT_MAX);
    let status = until(target, &cluster, Some(Instant::now() + limit), |_| true).await?;
    let status = status.ok_or_else(|| {
        Failure::new(
            &kubernetes::ROTATION_REFUSED,
            format!("{cluster} reports no storage key status"),
        )
        .remedy(
            "start the cluster and check tim status; the CRDs, operator and nodes must not be older than tim",
        )
        .exit(Exit::Refused)
    })?;
    let is_running = status.completed_generation < status.generation && status.generation > 1;
    let generation = status.generation + u32::from(!is_running);
    if is_running {
        terminal.message(format!("The rotation to key {generation} is already running."));
    } else {
        terminal.message(format!(
            "Key {generation} will be added and all stored data re-encrypted. Existing backups of the key cannot read it."
        ));
        confirm(terminal, &cluster, arguments.yes)?;
        request(target, &cluster, generation, timeout.unwrap_or(APPEND_WAIT_MAX)).await?;
        terminal.message(format!(
            "Added key {generation}. Back up {} now.",
            key_location(target, &cluster)
        ));
    }
    if arguments.wait {
        wait(terminal, target, (&cluster, generation), timeout).await?;
        terminal.result(format!(
            "{cluster}: all rows are encrypted with storage key {generation}"
        ));
    } else {
        terminal.result(format!("{cluster}: rotating to storage key {generation}"));
    }
    Ok(Exit::Done)
}

fn key_location(target: &dyn Target, cluster: &str) -> String {
    if target.is_local() {
        format!(".tim/{cluster}/keys/storage.key")
    } else {
        format!(
            "Secret {}",
            tim_plan::names::secret(cluster, tim_plan::SecretKind::Storage)
        )
    }
}

/// Waits until the key is in the ring. A request that fails is withdrawn, so that no key is added unnoticed
/// later.
async fn request(target: &dyn Target, cluster: &str, generation: u32, limit: Duration) -> Outcome<()> {
    let is_refused = |status: &StorageKeyStatus| status.phase == StorageKeyPhase::Refused;
    let deadline = Instant::now() + limit;
    // An earlier refusal must not be mistaken for the response to this request.
    if target
        .storage_key(cluster)
        .await?
        .as_ref()
        .is_some_and(is_refused)
    {
        target.request_storage_key(cluster, None).await?;
        until(target, cluster, Some(deadline), |status| !is_refused(status)).await?;
    }
    target.request_storage_key(cluster, Some(generation)).await?;
    let is_answered = |status: &StorageKeyStatus| status.generation >= generation || is_refused(status);
    let failure = match until(target, cluster, Some(deadline), is_answered).await? {
        Some(status) if status.generation >= generation => return Ok(()),
        Some(status) => Failure::new(&kubernetes::ROTATION_REFUSED, status.message.unwrap_or_default())
            .remedy("correct this, then run tim rotate again")
            .exit(Exit::Refused),
        None => Failure::new(
            &command_line::WAIT_RAN_OUT,
            format!("key {generation} was not added in time"),
        )
        .remedy("check that the operator runs, and that the cluster is healthy and not paused")
        .exit(Exit::TimedOut),
    };
    target.request_storage_key(cluster, None).await?;
    Err(failure)
}

async fn wait(
    terminal: &Terminal,
    target: &dyn Target,
    (cluster, generation): (&str, u32),
    timeout: Option<Duration>,
) -> Outcome<()> {
    let mut shown = None;
    let is_complete = |status: &StorageKeyStatus| {
        if let Some(message) = status.message.as_ref().filter(|_| status.message != shown) {
            terminal.message(message.clone());
            shown.clone_from(&status.message);
        }
        status.completed_generation >= generation
    };
    let deadline = timeout.map(|timeout| Instant::now() + timeout);
    match until(target, cluster, deadline, is_complete).await? {
        Some(_) => Ok(()),
        None => Err(
            Failure::new(&command_line::WAIT_RAN_OUT, "the rotation is not complete yet")
                .remedy("it continues; run this command again to follow it")
                .exit(Exit::TimedOut),
        ),
    }
}

/// Returns the first status that is `wanted`, or `None` at the deadline.
async fn until(
    target: &dyn Target,
    cluster: &str,
    deadline: Option<Instant>,
    mut wanted: impl FnMut(&StorageKeyStatus) -> bool,
) -> Outcome<Option<StorageKeyStatus>> {
    loop {
        let status = target.storage_key(cluster).await?.filter(&mut wanted);
        if status.is_some() || deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Ok(status);
        }
        // A local cluster makes no progress once tim up has ended.
        target.check_changeable(cluster).await?;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
