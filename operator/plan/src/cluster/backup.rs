//! Backups and restores in the plan of a cluster. The restore itself runs in an init container of every pod.

use jiff::SignedDuration;
use tim_catalogue::{Report, kubernetes_backup as causes, kubernetes_restore::EARLIER_NODES_RUN, storage};
use tim_crds::TimCluster;

use super::facts;
use crate::{
    action::SecretKind,
    attachments::credential_files,
    backup::{schedule, unfinished_restore},
    condition::ConditionUpdate,
    intent::Intent,
    names,
    objects::{RESTORE_CONTAINER, paths},
    observed::Observed,
    provided_key, secret_files,
    trust::{FEDERATION_KEY_FILE, STORAGE_KEY_FILE},
};

/// How long a restore runs before the status explains the delay.
const RESTORE_NOTICE: SignedDuration = SignedDuration::from_secs(60);
/// How long it runs before the cluster counts as stalled. TIM-K147 quotes it.
const RESTORE_DEADLINE: SignedDuration = SignedDuration::from_hours(1);

pub(super) fn schedule(observed: &Observed, intent: &Intent) -> schedule::Plan {
    let status = observed.cluster.status.as_ref();
    let has_run = status.is_some_and(|status| {
        status
            .backup
            .as_ref()
            .is_some_and(|backup| backup.last_schedule_time.is_some())
    });
    // The first backup waits for a node that knows the destination. Later ones do not wait for a rolling
    // update.
    let mut healthy = observed.nodes.iter().filter(|node| facts::is_healthy(node));
    schedule::plan(schedule::Observed {
        now: observed.now,
        cluster: &observed.cluster,
        backups: &observed.kubernetes.backups,
        has_node: healthy.any(|node| has_run || node.revision == intent.revision),
    })
}

/// Returns whether a backup may need the cluster's storage key, which must then outlive the cluster.
pub(super) fn needs_key(cluster: &TimCluster) -> bool {
    let has_history = cluster
        .status
        .iter()
        .any(|status| status.backup.is_some() || status.restored_from.is_some());
    cluster.spec.backup.is_some() || cluster.spec.restore.is_some() || has_history
}

/// Returns the value of `status.restoredFrom`. A node whose revision includes the restore responds only after
/// it succeeded.
pub(super) fn restored_from(observed: &Observed) -> Option<String> {
    let Some(restore) = unfinished_restore(&observed.cluster) else {
        return observed.cluster.status.as_ref()?.restored_from.clone();
    };
    let revision = Intent::of(observed).revision;
    let mut nodes = observed.nodes.iter();
    let has_started = nodes.any(|node| node.report.is_some() && node.revision == revision);
    has_started.then(|| restore.shown_name().to_owned())
}

pub(super) fn restore_condition(observed: &Observed) -> Option<ConditionUpdate> {
    if let Some(name) = restored_from(observed) {
        let reason = storage::RESTORE_SKIPPED_DAMAGE.reason;
        let mut conditions = observed
            .cluster
            .status
            .iter()
            .flat_map(|status| &status.conditions);
        // The pod with the report is replaced soon.
        let recorded =
            conditions.find(|condition| condition.type_ == "Restored" && condition.reason == reason);
        let reported = observed.kubernetes.restore_report.as_ref();
        if let Some(message) = recorded.map(|condition| &condition.message).or(reported) {
            return Some(ConditionUpdate::yes("Restored", reason, message));
        }
        return Some(ConditionUpdate::yes(
            "Restored",
            "Restored",
            format!("started from backup {name}"),
        ));
    }
    let name = observed.cluster.spec.restore.as_ref()?.shown_name();
    let message = format!("no node starts before backup {name} is restored; see the Ready condition");
    Some(ConditionUpdate::yes("Restoring", "Restoring", message))
}

/// Reports a key that an unfinished restore needs and that does not exist.
pub(super) fn missing_key(observed: &Observed, kind: SecretKind) -> Option<Report> {
    let cluster = &observed.cluster;
    unfinished_restore(cluster).filter(|_| !observed.secrets.present.contains(&kind))?;
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let (secret, file) = match kind {
        SecretKind::Federation => (names::secret(name, kind), FEDERATION_KEY_FILE),
        _ => (provided_key::location(cluster).name, STORAGE_KEY_FILE),
    };
    let observation =
        format!("create Secret {secret} with the backup's {file}; no key is generated for a restore");
    Some(Report::new(&causes::RESTORE_KEY_MISSING, observation))
}

/// Reports the nodes of an earlier TimCluster, which must be gone before a restore begins.
pub(super) fn earlier_nodes(observed: &Observed) -> Option<Report> {
    let cluster = &observed.cluster;
    unfinished_restore(cluster).filter(|_| cluster.metadata.deletion_timestamp.is_none())?;
    let observation = if observed.kubernetes.adoption.workload_is_orphaned {
        let workload = names::workload(cluster.metadata.name.as_deref()?);
        format!("StatefulSet {workload} is older than this TimCluster; delete it to begin the restore")
    } else {
        let created = cluster.metadata.creation_timestamp.as_ref()?.0;
        let node = observed.nodes.iter().find(|node| node.created < created)?;
        format!(
            "the restore begins when pod {} of the earlier cluster has stopped",
            node.name
        )
    };
    Some(Report::new(&EARLIER_NODES_RUN, observation))
}

/// Reports an earlier cluster's volume, if the restore would write its SQLite database there. With other
/// databases, the nodes discard what is outdated.
pub(super) fn old_volume(observed: &Observed) -> Option<Report> {
    let spec = &observed.cluster.spec;
    let is_new = spec.restore.is_some() && !super::problems::has_been_made(observed);
    let is_on_volume = spec.managed_databases.is_none() && super::volumes::hold_data(observed);
    let claim = names::volume_claim(
        observed
            .volumes
            .keys()
            .next()
            .filter(|_| is_new && is_on_volume)?,
    );
    let observation = format!(
        "a restore into SQLite needs a new volume, but claim {claim} exists; use another cluster name, or delete the claim if its data is not needed"
    );
    Some(Report::new(&causes::RESTORE_ON_OLD_VOLUME, observation))
}

/// Returns the report of a restore's failure that no retry fixes. It names a Secret that could not be read.
pub(super) fn lasting_failure(cluster: &TimCluster, failure: &Report) -> Option<Report> {
    let restore = unfinished_restore(cluster)?;
    let attachments = cluster.spec.attachments.s3.as_ref();
    let buckets = [
        (
            "spec.restore.s3",
            paths::RESTORE,
            restore
                .s3
                .as_ref()
                .and_then(|s3| s3.credentials_secret_ref.as_ref()),
        ),
        (
            secret_files::S3.field,
            secret_files::S3.directory,
            attachments.and_then(|s3| s3.credentials_secret_ref.as_ref()),
        ),
    ];
    let unread = buckets.into_iter().find_map(|(field, directory, secret)| {
        let secret = secret?;
        let [id, key] = credential_files(secret);
        let is_named = |file: &str| failure.observed().contains(&format!("{directory}/{file}"));
        (is_named(id.name) || is_named(key.name)).then(|| {
            let observation = format!(
                "{}; the restore needs Secret {} of {field}, with the keys {} and {}",
                failure.observed(),
                secret.name,
                id.key,
                key.key
            );
            Report::new(failure.cause(), observation)
        })
    });
    let lasting = [
        storage::ATTACHMENT_STORE.code,
        storage::BACKUP_DAMAGED.code,
        storage::BACKUP_KEY_MISSING.code,
        storage::BACKUP_INCOMPATIBLE.code,
        storage::BACKUP_LACKS_DATA.code,
        storage::BACKUP_NOT_FOUND.code,
        storage::RESTORE_ORIGIN_AMBIGUOUS.code,
        storage::RESTORE_STORE_FOREIGN.code,
        storage::RESTORE_TARGET_NOT_EMPTY.code,
    ];
    unread.or_else(|| lasting.contains(&failure.cause().code).then(|| failure.clone()))
}

/// Reports a slow restore, and whether it has passed its deadline. A failed restore is reported through its
/// pod.
pub(super) fn slow_restore(observed: &Observed) -> Option<(Report, bool)> {
    if observed.nodes.iter().any(|node| node.start_failure.is_some()) {
        return None;
    }
    let running = format!("init container {RESTORE_CONTAINER} ");
    let node = observed.nodes.iter().find(|node| {
        let reason = observed.kubernetes.pending.get(&node.name);
        reason.is_some_and(|reason| reason.starts_with(&running))
    })?;
    let age = observed.now.duration_since(node.created);
    let observation = format!(
        "the restore is still running; follow it with kubectl logs {} --container {RESTORE_CONTAINER}",
        node.name
    );
    let report = Report::new(&causes::RESTORE_STILL_RUNNING, observation);
    (age >= RESTORE_NOTICE).then_some((report, age >= RESTORE_DEADLINE))
}
