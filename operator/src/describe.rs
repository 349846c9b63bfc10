//! The operator's actions in words, for its log and its spans.

use tim_plan::action::DeleteReason;
use tim_plan::repartition::{Hold, Settings};
use tim_plan::{Action, SecretKind, backup, managed, names, repartition};

/// What the operator does, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Description {
    /// One word in CamelCase, from a closed set.
    pub(crate) reason: &'static str,
    pub(crate) sentence: String,
}

/// Describes an action on the TimCluster with the name `cluster`.
#[allow(clippy::too_many_lines, reason = "one entry for each action")]
pub(crate) fn cluster_action(cluster: &str, action: &Action) -> Description {
    let secret = |kind: &SecretKind| names::secret(cluster, *kind);
    let (reason, sentence) = match action {
        Action::AddFinalizer => return finalizer(true),
        Action::RemoveFinalizer => return finalizer(false),
        Action::Database(action) => return database(action),
        Action::Backup(action) => return schedule(action),
        Action::CreateSecret(kind) => (
            "CreateSecret",
            format!("creating Secret {}, which is missing", secret(kind)),
        ),
        Action::DeleteSecret(kind) => ("DeleteSecret", format!("deleting Secret {}", secret(kind))),
        Action::AdoptSecret(name) => (
            "AdoptSecret",
            format!("adopting Secret {name}, which has no owner"),
        ),
        Action::AppendStorageKeys { generation } => (
            "AppendStorageKeys",
            format!("adding storage keys up to generation {generation}"),
        ),
        Action::RecordHeldData => (
            "RecordHeldData",
            "recording beside the storage key that the cluster holds data".to_owned(),
        ),
        Action::RenewAuthority => ("RenewAuthority", "renewing the cluster's CA".to_owned()),
        Action::IssueCertificates { nodes, operator } => {
            let mut holders = nodes.clone();
            holders.extend(operator.then(|| "the operator".to_owned()));
            (
                "IssueCertificates",
                format!("issuing certificates for {}", holders.join(", ")),
            )
        }
        Action::ApplyObject(id) => ("ApplyObject", format!("applying {id} to match the spec")),
        Action::RemoveObject(id) => (
            "RemoveObject",
            format!("deleting {id}, which is no longer needed"),
        ),
        Action::ProtectFromPruning(id) => (
            "ProtectFromPruning",
            format!("protecting {id} from pruning by GitOps tools"),
        ),
        Action::SetCommonMetadata(id) => (
            "SetCommonMetadata",
            format!("applying spec.commonMetadata to {id}"),
        ),
        Action::SetZone { node } => ("SetZone", format!("annotating pod {node} with its zone")),
        Action::ApplyWorkload { replicas, .. } => (
            "ApplyStatefulSet",
            format!("applying the StatefulSet with replicas: {replicas}"),
        ),
        Action::OrphanWorkload { .. } => (
            "RecreateStatefulSet",
            "deleting the StatefulSet but not its pods, to change an immutable field".to_owned(),
        ),
        Action::DeleteWorkload { .. } => (
            "DeleteStatefulSet",
            "deleting the StatefulSet and its pods".to_owned(),
        ),
        Action::GrowVolume { node, size } => {
            ("GrowVolume", format!("expanding the volume of {node} to {size}"))
        }
        Action::DeleteVolume { node, .. } => ("DeleteVolume", format!("deleting the volume claim of {node}")),
        Action::Drain {
            node,
            leave_control_group,
            ..
        } => {
            let next = if *leave_control_group {
                "removed"
            } else {
                "restarted"
            };
            ("DrainNode", format!("draining {node} before it is {next}"))
        }
        Action::Undrain { node, .. } => ("CancelDrain", format!("cancelling the drain of {node}")),
        Action::DeleteNode { node, reason, .. } => (
            "DeletePod",
            format!("deleting pod {node}, because {}", deletion_cause(*reason)),
        ),
        Action::RemoveVoter { voter, .. } => (
            "RemoveVoter",
            format!("removing the lost node {voter} from the control group"),
        ),
        Action::AcknowledgeRewind { epoch, .. } => (
            "AcknowledgeRewind",
            format!("acknowledging the rewinds up to epoch {epoch}"),
        ),
        Action::CreateRepartition(step) => {
            let name = step.metadata.name.as_deref().unwrap_or_default();
            (
                "CreateRepartition",
                format!("creating TimRepartition {name}, the next step of the plan"),
            )
        }
        Action::CancelRepartition { name } => (
            "CancelRepartition",
            format!("cancelling TimRepartition {name}, which the plan no longer needs"),
        ),
        Action::FinishRepartition { name } => (
            "FinishRepartition",
            format!("closing the rollback window of TimRepartition {name}, which delays the plan"),
        ),
        Action::DeleteRepartition { name } => (
            "DeleteRepartition",
            format!("deleting the finished TimRepartition {name}"),
        ),
    };
    Description { reason, sentence }
}

fn finalizer(is_added: bool) -> Description {
    let (reason, verb) = if is_added {
        ("AddFinalizer", "adding")
    } else {
        ("RemoveFinalizer", "removing")
    };
    let sentence = format!("{verb} the finalizer");
    Description { reason, sentence }
}

fn deletion_cause(reason: DeleteReason) -> &'static str {
    match reason {
        DeleteReason::Replaced => "it is drained and outdated",
        DeleteReason::Broken => "it is unhealthy and outdated",
        DeleteReason::DrainTimeout => "its drain has timed out",
        DeleteReason::NewVolume => "its volume is being replaced",
        DeleteReason::Lost => "its machine was declared lost",
    }
}

fn database(action: &managed::Action) -> Description {
    use managed::Action::{
        Create, Delete, GrowVolume, Label, ReplaceClaim, ReplaceWorkload, Update, UpdateCompanions,
        WriteLedger,
    };
    let (reason, sentence) = match action {
        WriteLedger(_) => (
            "RecordDatabases",
            "recording the states of the managed databases".to_owned(),
        ),
        Create(name) => ("CreateDatabase", format!("creating database {name}")),
        Update(name) => (
            "UpdateDatabase",
            format!("updating database {name} to match the spec"),
        ),
        ReplaceWorkload(name) => (
            "UpdateDatabase",
            format!("recreating the StatefulSet of database {name}, which has no volume"),
        ),
        ReplaceClaim(name) => (
            "UpdateDatabase",
            format!("replacing the volume claim of database {name}, which never had a volume"),
        ),
        GrowVolume(name) => (
            "UpdateDatabase",
            format!("expanding the volume of database {name}"),
        ),
        UpdateCompanions(name) => (
            "UpdateCompanions",
            format!("updating the companions of database {name}"),
        ),
        Label { name, is_retired } => {
            let state = if *is_retired { "retired" } else { "in use again" };
            ("LabelDatabase", format!("labelling database {name} as {state}"))
        }
        Delete(name) => ("DeleteDatabase", format!("deleting database {name} and its data")),
    };
    Description { reason, sentence }
}

fn schedule(action: &backup::schedule::Action) -> Description {
    use backup::schedule::Action::{Create, Expire, Verify};
    let (reason, sentence) = match action {
        Create(backup) => {
            let name = backup.metadata.name.as_deref().unwrap_or_default();
            (
                "ScheduleBackup",
                format!("creating the scheduled TimBackup {name}"),
            )
        }
        Expire { name, .. } => (
            "ExpireBackup",
            format!("deleting TimBackup {name}, which has expired"),
        ),
        Verify { name, .. } => (
            "VerifyBackup",
            format!("requesting a verification of TimBackup {name}"),
        ),
    };
    Description { reason, sentence }
}

pub(crate) fn backup_request(request: &backup::Request) -> Description {
    let (reason, verb) = match request.call {
        backup::Call::Start => ("StartBackup", "starting"),
        backup::Call::Status => ("PollBackup", "polling"),
        backup::Call::Verify => ("VerifyBackup", "verifying"),
        backup::Call::Delete => ("DeleteBackup", "deleting"),
        backup::Call::Abort => ("AbortBackup", "aborting"),
    };
    let sentence = format!("{verb} backup {} on {}", request.backup_name, request.node);
    Description { reason, sentence }
}

pub(crate) fn repartition_action(action: &repartition::Action) -> Description {
    let (reason, sentence) = match action {
        repartition::Action::AddFinalizer => return finalizer(true),
        repartition::Action::RemoveFinalizer => return finalizer(false),
        repartition::Action::Start(start) => {
            let mut sentence = format!("starting the repartition at slot {}", start.request.from);
            if let Some(target) = &start.request.target {
                sentence += &format!(", into database {target}");
            }
            ("StartRepartition", sentence)
        }
        repartition::Action::Update { settings, .. } => (
            "UpdateRepartition",
            format!(
                "changing the repartition's settings to: {}",
                settings_text(settings)
            ),
        ),
        repartition::Action::Cancel { .. } => ("CancelRepartition", "cancelling the repartition".to_owned()),
    };
    Description { reason, sentence }
}

/// Lists the settings that differ from the defaults.
fn settings_text(settings: &Settings) -> String {
    let flags = [
        (settings.paused, "paused"),
        (settings.approved, "cutover approved"),
        (settings.rollback, "rollback requested"),
        (settings.hold == Hold::Cutover, "cutover held"),
        (settings.hold == Hold::Copy, "copy held"),
    ];
    let set = flags.into_iter().filter(|(is_set, _)| *is_set);
    let mut parts: Vec<String> = set.map(|(_, text)| text.to_owned()).collect();
    if settings.rows_per_second > 0 {
        parts.push(format!("at most {} rows per second", settings.rows_per_second));
    }
    if settings.rollback_window_seconds > 0 {
        parts.push(format!(
            "rollback window of {} s",
            settings.rollback_window_seconds
        ));
    }
    parts.extend(
        settings
            .timed_hold
            .map(|timed| format!("held from {}", timed.from)),
    );
    if parts.is_empty() {
        return "no pause, hold or limit".to_owned();
    }
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn update_of_a_repartition_lists_the_settings_that_are_in_use() {
        let mut settings = Settings {
            paused: false,
            approved: false,
            rows_per_second: 0,
            rollback_window_seconds: 0,
            rollback: false,
            hold: Hold::None,
            timed_hold: None,
        };
        assert_eq!(settings_text(&settings), "no pause, hold or limit");
        settings.hold = Hold::Cutover;
        settings.rows_per_second = 50;
        assert_eq!(
            settings_text(&settings),
            "cutover held, at most 50 rows per second"
        );
    }
}
