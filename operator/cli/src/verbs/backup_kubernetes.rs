//! `kubectl tim backup`: creates a TimBackup and follows it.

use crate::arguments::Global;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::target::{KubernetesTarget, Target as _, find_cluster};
use crate::terminal::Terminal;
use std::collections::BTreeSet;
use std::time::Duration;
use tim_catalogue::command_line::WAIT_RAN_OUT;
use tim_catalogue::kubernetes_backup::LAST_BACKUP_FAILED;
use tim_crds::TimBackupStatus;
use tim_crds::backup::BackupPhase;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Without `--timeout`, how long the operator may take to write the first status, and the last after the
/// backup's timeout.
const OPERATOR_WAIT_MAX: Duration = Duration::from_secs(120);

/// Backs up a cluster to the bucket in its `spec.backup`.
///
/// # Errors
/// The TimBackup cannot be created, fails, lacks data, or does not finish in time.
pub async fn run(terminal: &Terminal, global: &Global, cluster: Option<&str>) -> Outcome {
    let target = KubernetesTarget::open(global).await?;
    let cluster = find_cluster(&target, cluster).await?;
    terminal.message(target.describe(&cluster));
    let (name, timeout) = target.create_backup(&cluster).await?;
    terminal.message(format!(
        "Created TimBackup {name}. It continues if this command is interrupted."
    ));
    let started = Instant::now();
    let mut shown = BTreeSet::new();
    loop {
        let status = target.backup(&name).await?.status;
        let limit = status.as_ref().map_or(Duration::ZERO, |_| timeout) + OPERATOR_WAIT_MAX;
        let is_seen = status.is_some();
        let status = status.unwrap_or_default();
        if let Some(result) = result(&name, &status) {
            terminal.result(result?);
            return super::backup::check_whole(&format!("TimBackup {name}"), status.loss);
        }
        if let Some(reason) = status
            .phase_reason
            .as_deref()
            .filter(|reason| shown.insert(kind(reason).to_owned()))
        {
            terminal.message(reason);
        }
        if started.elapsed() >= global.timeout.unwrap_or(limit) {
            return Err(unfinished(&name, is_seen, status.phase_reason.as_deref()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the code of a reason that has one, because its text can differ with each attempt.
fn kind(reason: &str) -> &str {
    reason
        .split(' ')
        .next()
        .and_then(tim_catalogue::find)
        .map_or(reason, |cause| cause.code)
}

/// Returns the error for a timeout, with the remedy for the backup's obstacle.
fn unfinished(name: &str, is_seen: bool, reason: Option<&str>) -> Failure {
    let (state, remedy) = match reason.map(kind).and_then(tim_catalogue::find) {
        Some(cause) => (format!("is held up by {}", cause.code), cause.remedy.to_owned()),
        None if is_seen => (
            "has not finished".to_owned(),
            format!("follow it with kubectl get timbackup {name} --watch"),
        ),
        None => (
            "has not started".to_owned(),
            "check that the operator runs".to_owned(),
        ),
    };
    Failure::new(&WAIT_RAN_OUT, format!("TimBackup {name} {state}"))
        .remedy(remedy)
        .exit(Exit::TimedOut)
}

/// Returns the summary or the failure of a backup that has ended.
fn result(name: &str, status: &TimBackupStatus) -> Option<Outcome<String>> {
    let failure = |reason: &str| {
        Failure::new(&LAST_BACKUP_FAILED, format!("TimBackup {name} did not complete"))
            .remedy("fix the cause below, and run this command again")
            .detail(reason)
    };
    match status.phase {
        BackupPhase::Pending | BackupPhase::Running => None,
        BackupPhase::Deleting => Some(Err(failure("its spec.deleteData was set"))),
        BackupPhase::Failed => Some(Err(failure(status.phase_reason.as_deref().unwrap_or_default()))),
        BackupPhase::Completed => {
            let key = status.storage_key.clone().unwrap_or_default();
            let need = match key.recovery_key {
                Some(fingerprint) => format!("The recovery key {fingerprint} opens it."),
                None => format!(
                    "A restore needs storage key {} from Secret {}, which is lost with this namespace. Run kubectl tim backup create-key, or keep a copy.",
                    key.id, key.secret_name
                ),
            };
            let location = status.location.as_deref().unwrap_or_default();
            Some(Ok(format!("Backed up to {location}\n{need}")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_catalogue::storage::BACKUP_STORE;

    #[test]
    fn obstacle_is_shown_once_and_is_not_blamed_on_the_operator() {
        let [first, second] = [3, 4].map(|millis| format!("{} failed in {millis} ms", BACKUP_STORE.code));
        assert_eq!(kind(&first), kind(&second));
        assert!(
            unfinished("b", true, Some(&first))
                .to_string()
                .ends_with(BACKUP_STORE.remedy)
        );
        for is_seen in [true, false] {
            assert_eq!(
                unfinished("b", is_seen, None).to_string().contains("operator"),
                !is_seen
            );
        }
    }
}
