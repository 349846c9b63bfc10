//! `tim backup list`: the backups in a directory or bucket, or the TimBackups of a namespace.

use super::node::Node;
use super::{key_id, loss};
use crate::arguments::{BackupListArguments, Global, S3Options};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::{OutputFormat, write_document};
use crate::quantity::bytes;
use crate::table::{Align, Table};
use crate::target::{KubernetesTarget, means_kubernetes};
use crate::terminal::Terminal;
use jiff::Timestamp;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use tim_crds::TimBackup;
use tim_crds::backup::{BackupLoss, BackupPhase};

/// Output of `tim backup list`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupListDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// Oldest first.
    pub backups: Vec<ListedBackup>,
}

/// One backup.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ListedBackup {
    /// Name in the directory or bucket, as `spec.restore.backupName` takes it.
    pub name: String,
    /// Whether it is whole.
    pub state: BackupState,
    /// The point in time that it contains, or else when it was last written or its TimBackup was created (RFC
    /// 3339).
    pub time: Option<String>,
    /// Size in bytes.
    pub bytes: u64,
    /// Storage key that a restore needs, as GENERATION-HASH.
    pub storage_key: Option<String>,
    /// ID of the cluster, or name of the TimCluster.
    pub cluster: Option<String>,
    /// Directory or `s3://BUCKET/PREFIX/NAME`, as `tim restore` takes it.
    pub place: Option<String>,
    /// Data that it lacks. Version 0.3.0 did not record this.
    pub loss: Option<BackupLoss>,
    /// Why it is unusable, has failed or is delayed.
    pub reason: Option<String>,
}

/// Whether a backup is whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum BackupState {
    /// It is complete, and nothing is known to be missing.
    Whole,
    /// It can be restored, but lacks data that the cluster had lost.
    LacksData,
    /// Version 0.3.0 left out attachments, without recording whether they were deleted or lost.
    Unchecked,
    /// It is running, or was interrupted.
    Unfinished,
    /// Its manifest is damaged or too new, or a segment is missing or has another size.
    Unusable,
    /// Its TimBackup has failed.
    Failed,
    /// Its TimBackup is being deleted.
    Deleting,
}

impl BackupState {
    fn of_complete(loss: Option<BackupLoss>, has_missing_attachments: bool) -> Self {
        match loss {
            Some(loss) if loss.total() > 0 => Self::LacksData,
            None if has_missing_attachments => Self::Unchecked,
            _ => Self::Whole,
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::Whole => "whole",
            Self::LacksData => "lacks data",
            Self::Unchecked => "unchecked",
            Self::Unfinished => "unfinished",
            Self::Unusable => "unusable",
            Self::Failed => "failed",
            Self::Deleting => "deleting",
        }
    }
}

/// Whole seconds, so that the texts sort as the times do.
fn shown_time(time: Timestamp) -> String {
    time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

impl ListedBackup {
    /// Converts an entry that `tim-node list-backups` prints.
    fn of_entry(entry: &Value) -> Self {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let manifest = &entry["manifest"];
        let reason = text(&entry["problem"]);
        let place = entry["place"].as_str().unwrap_or_default().trim_end_matches('/');
        let state = match (&reason, manifest.is_object()) {
            (Some(_), _) => BackupState::Unusable,
            (None, false) => BackupState::Unfinished,
            (None, true) => BackupState::of_complete(loss(manifest), manifest["attachmentsMissing"] != 0),
        };
        let time = manifest["pointUnixMs"]
            .as_i64()
            .or(entry["modifiedUnixMs"].as_i64());
        Self {
            name: place.rsplit('/').next().unwrap_or(place).to_owned(),
            state,
            time: time
                .and_then(|time| Timestamp::from_millisecond(time).ok())
                .map(shown_time),
            bytes: entry["bytes"].as_u64().unwrap_or(0),
            storage_key: key_id(manifest),
            cluster: text(&manifest["cluster"]),
            place: Some(place.to_owned()),
            loss: loss(manifest),
            reason,
        }
    }

    fn of_object(backup: &TimBackup) -> Self {
        let status = backup.status.clone().unwrap_or_default();
        let state = match status.phase {
            BackupPhase::Pending | BackupPhase::Running => BackupState::Unfinished,
            BackupPhase::Completed if backup.is_damaged() => BackupState::Unusable,
            BackupPhase::Completed => BackupState::of_complete(status.loss, status.possible_loss() > 0),
            BackupPhase::Failed => BackupState::Failed,
            BackupPhase::Deleting => BackupState::Deleting,
        };
        let time = status
            .point_in_time
            .or(backup.metadata.creation_timestamp.clone());
        Self {
            name: tim_plan::backup::backup_name(backup),
            state,
            time: time.map(|time| shown_time(time.0)),
            bytes: status
                .progress
                .map_or(0, |progress| progress.bytes.cast_unsigned()),
            storage_key: status.storage_key.map(|key| key.id),
            cluster: Some(backup.spec.cluster_ref.name.clone()),
            place: status.location,
            loss: status.loss,
            reason: match state {
                BackupState::Unusable => status.verification.and_then(|verification| verification.message),
                BackupState::LacksData => None,
                _ => status.phase_reason,
            },
        }
    }

    /// Returns the line below the table that explains the state.
    fn note(&self) -> Option<String> {
        match (self.state, self.loss) {
            (BackupState::LacksData, Some(loss)) => Some(loss.to_string()),
            (BackupState::Unchecked, _) => {
                Some("check it with tim backup verify --storage-key-file".to_owned())
            }
            _ => self.reason.clone(),
        }
    }
}

/// Lists backups. The exit code does not depend on their states.
pub(super) async fn run(
    terminal: &Terminal,
    global: &Global,
    kubectl_plugin: bool,
    arguments: &BackupListArguments,
) -> Outcome {
    let place = arguments.place.as_deref();
    let is_kubernetes = means_kubernetes(global, kubectl_plugin);
    let mut backups: Vec<ListedBackup> = match place {
        Some(place) if !is_kubernetes || place.contains('/') => {
            let node = Node::new(terminal, "list-backups", ("--from", place), &arguments.s3)?;
            let entries = node.run(terminal, global).await?;
            entries
                .as_array()
                .into_iter()
                .flatten()
                .map(ListedBackup::of_entry)
                .collect()
        }
        cluster if is_kubernetes && arguments.s3 == S3Options::default() => {
            let target = KubernetesTarget::open(global).await?;
            let objects = target.backups(cluster).await?;
            objects.iter().map(ListedBackup::of_object).collect()
        }
        _ => {
            let failure = Failure::usage("the list needs a place");
            return Err(failure.remedy("add a directory or s3://BUCKET/PREFIX"));
        }
    };
    backups.sort_by(|one, other| (&one.time, &one.name).cmp(&(&other.time, &other.name)));
    if global.output.is_document() {
        let document = BackupListDocument {
            schema_version: 1,
            backups,
        };
        write_document(terminal, global.output, &document)?;
    } else if backups.is_empty() {
        terminal.message("No backups found.");
    } else {
        for line in lines(&backups, global.output) {
            terminal.result(line);
        }
    }
    Ok(Exit::Done)
}

fn lines(backups: &[ListedBackup], format: OutputFormat) -> Vec<String> {
    // Names and manifests are not authenticated.
    let safe = |text: &str| text.replace(char::is_control, "?");
    if format == OutputFormat::Name {
        return backups.iter().map(|backup| safe(&backup.name)).collect();
    }
    let mut table = Table::new(&[
        ("NAME", Align::Left),
        ("STATE", Align::Left),
        ("TIME", Align::Left),
        ("SIZE", Align::Right),
        ("KEY", Align::Left),
        ("CLUSTER", Align::Left),
    ]);
    let mut notes = Vec::new();
    for backup in backups {
        let cell = |text: &Option<String>| safe(text.as_deref().unwrap_or("-"));
        table.row([
            safe(&backup.name),
            backup.state.label().to_owned(),
            cell(&backup.time),
            bytes(backup.bytes),
            cell(&backup.storage_key),
            cell(&backup.cluster),
        ]);
        notes.extend(
            backup
                .note()
                .map(|note| safe(&format!("{}: {note}", backup.name))),
        );
    }
    [table.lines(), notes].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn manifest_and_timbackup_give_the_same_row() {
        let loss = |rows: i64| json!({"lostAttachments": 0, "damagedAttachments": 0, "damagedRows": rows});
        for (loss, missing, state) in [
            (loss(0), 3, BackupState::Whole),
            (loss(1), 0, BackupState::LacksData),
            (Value::Null, 0, BackupState::Whole),
            (Value::Null, 3, BackupState::Unchecked),
        ] {
            let manifest = json!({
                "cluster": "chat", "pointUnixMs": 1_500, "keys": [{"generation": 2, "hash": "ab"}],
                "attachmentsMissing": missing, "loss": loss,
            });
            let entry = json!({"place": "s3://b/monday", "manifest": manifest, "bytes": 2_048});
            let time = "1970-01-01T00:00:01Z";
            let progress = json!({"rows": 1, "attachments": 1, "missingAttachments": missing, "bytes": 2_048, "updatedAt": time});
            let status = json!({
                "phase": "Completed", "backupName": "monday", "location": "s3://b/monday", "pointInTime": time,
                "storageKey": {"secretName": "s", "id": "2-ab"}, "progress": progress, "loss": loss,
            });
            let mut object = TimBackup::of_cluster("object", "chat");
            object.status = serde_json::from_value(status).unwrap();
            let both = [ListedBackup::of_entry(&entry), ListedBackup::of_object(&object)];
            assert_eq!(json!(both[0]), json!(both[1]));
            let row = format!("monday {} {time} 2.0 Ki 2-ab chat", state.label());
            let shown = lines(&both[..1], OutputFormat::Table);
            assert_eq!(shown[1].split_whitespace().collect::<Vec<_>>().join(" "), row);
            assert_eq!(shown.len() > 2, state != BackupState::Whole);
        }
        let state = |entry: Value| ListedBackup::of_entry(&entry).state;
        assert_eq!(state(json!({"manifest": null})), BackupState::Unfinished);
        assert_eq!(
            state(json!({"manifest": {}, "problem": "TIM-S154"})),
            BackupState::Unusable
        );
    }
}
