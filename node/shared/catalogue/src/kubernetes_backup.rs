//! Class K, from 140: backups and restores by the operator.

use crate::cause::causes;

causes! {
    NO_BACKUP_DESTINATION = "TIM-K140" {
        name: "no_backup_destination",
        reason: "NoBackupDestination",
        what: "A TimBackup has no destination.",
        why: "Its TimCluster does not exist in the namespace, or has no spec.backup.",
        meaning: "Nothing is written to or deleted from the bucket. A new TimBackup fails after 10 minutes.",
        remedy: "check spec.clusterRef, and set spec.backup.s3 in the TimCluster",
        severity: Stays,
    }

    NO_BACKUP_NODE = "TIM-K141" {
        name: "no_backup_node",
        reason: "NoBackupNode",
        what: "No node can work on a TimBackup.",
        why: "The cluster is stopped, no node is ready, the operator cannot reach the node, or the node's version has no backups.",
        meaning: "The operator retries. An unfinished TimBackup fails after 10 minutes.",
        remedy: "check the cluster with kubectl tim status, and that its image supports backups",
        severity: Retried,
    }

    BACKUP_NODE_LOST = "TIM-K142" {
        name: "backup_node_lost",
        reason: "BackupNodeLost",
        what: "The node that was writing a backup restarted or became unready.",
        why: "It crashed, ran out of memory, or was replaced by a rolling update.",
        meaning: "The next attempt continues from the last checkpoint. The TimBackup fails after the third attempt.",
        remedy: "check the pod's restarts and memory limit; if the TimBackup has failed, create another",
        severity: Retried,
    }

    BACKUP_DEADLINE = "TIM-K143" {
        name: "backup_deadline",
        reason: "BackupDeadlineExceeded",
        what: "A TimBackup did not finish in time.",
        why: "The databases or the bucket are too slow for the amount of data, or it was queued behind another backup.",
        meaning: "The backup was stopped. Earlier backups are unaffected. With backup.incremental, the next backup continues its work.",
        remedy: "raise spec.backup.timeoutSeconds in the TimCluster or set backup.incremental in its spec.config, and create another TimBackup",
        severity: Stays,
    }

    LAST_BACKUP_FAILED = "TIM-K144" {
        name: "last_backup_failed",
        reason: "LastBackupFailed",
        what: "The cluster's latest backup failed.",
        why: "The status of the TimBackup has the cause.",
        meaning: "Chat is unaffected. A restore would lose everything since the last completed backup.",
        remedy: "fix the cause shown by kubectl get timbackups --output wide, then run kubectl tim backup",
        severity: Stays,
    }

    BACKUP_OVERDUE = "TIM-K145" {
        name: "backup_overdue",
        reason: "BackupOverdue",
        what: "A scheduled backup has not completed within spec.backup.timeoutSeconds.",
        why: "The cluster is paused, no node is ready, or the operator cannot create the TimBackup.",
        meaning: "A restore would lose everything since the last completed backup.",
        remedy: "check the cluster with kubectl tim status, and kubectl get timbackups --output wide",
        severity: Stays,
    }

    RESTORE_KEY_MISSING = "TIM-K146" {
        name: "restore_key_missing",
        reason: "RestoreKeyMissing",
        what: "A cluster with spec.restore lacks its storage key or federation key.",
        why: "The operator cannot read them from a backup, and generated keys would not match it.",
        meaning: "No node is created until the Secret exists.",
        remedy: "run kubectl tim backup recover-keys, or create the Secret with the key of the cluster that was backed up",
        severity: Stays,
    }

    RESTORE_STILL_RUNNING = "TIM-K147" {
        name: "restore_still_running",
        reason: "RestoreStillRunning",
        what: "The cluster is still being restored.",
        why: "The backup is large, or the databases or the bucket are slow.",
        meaning: "No node starts before the restore is complete. After an hour the cluster is reported as stalled, and the restore continues.",
        remedy: "follow it with kubectl logs POD --container restore",
        severity: Retried,
    }

    RESTORE_ON_OLD_VOLUME = "TIM-K148" {
        name: "restore_on_old_volume",
        reason: "RestoreOnOldVolume",
        what: "A new cluster with spec.restore would keep its SQLite database on an existing node volume.",
        why: "An earlier cluster of the same name left the volume, which may hold the only copy of its data.",
        meaning: "No node is created, and the volume is unchanged.",
        remedy: "restore under another name or into spec.managedDatabases, or delete the claim if its data is not needed; to continue with the existing data, recreate the TimCluster without spec.restore",
        severity: Stays,
    }

    LAST_BACKUP_LACKS_DATA = "TIM-K150" {
        name: "last_backup_lacks_data",
        reason: "LastBackupLacksData",
        what: "The cluster's latest backup lacks data.",
        why: "The cluster has lost attachments, or has damaged files or rows. The status of the TimBackup counts them.",
        meaning: "The backup restores everything else. Retention keeps the last whole backup until there is another.",
        remedy: "repair or delete what the log of the TimBackup's status.node names, then run kubectl tim backup",
        severity: Stays,
    }

    BACKUP_NOT_ADOPTED = "TIM-K151" {
        name: "backup_not_adopted",
        reason: "BackupNotAdopted",
        what: "A TimBackup from an earlier object or cluster has no backup in the bucket.",
        why: "It was recreated without its status, as by a namespace restore. Its backup was unfinished or deleted, is another cluster's, or its name was not recorded.",
        meaning: "No backup is taken under the old name, and nothing is deleted. The cluster's BackupHealthy condition is unaffected.",
        remedy: "delete the TimBackup; tim backup list s3://BUCKET/PREFIX shows what the bucket holds",
        severity: Stays,
    }

    VERIFIED_BACKUP_DAMAGED = "TIM-K152" {
        name: "verified_backup_damaged",
        reason: "BackupDamaged",
        what: "A verification found damage in one of the cluster's backups.",
        why: "Files in the bucket are missing, truncated or modified. The TimBackup's status.verification has the details.",
        meaning: "A restore of that backup fails or lacks data. The next backup copies the damaged data again, and is then verified.",
        remedy: "run kubectl tim backup, and check the bucket's storage and lifecycle rules",
        severity: Stays,
    }

    BACKUP_NOT_VERIFIED = "TIM-K153" {
        name: "backup_not_verified",
        reason: "BackupNotVerified",
        what: "The verification of a backup did not finish.",
        why: "The bucket failed, no node was ready, or the verification exceeded both a day and spec.backup.timeoutSeconds.",
        meaning: "It is unknown whether the backup can be restored. The operator retries after an hour or more.",
        remedy: "fix the cause in the TimBackup's status.verification; to retry at once, change its annotation timcluster.io/verify",
        severity: Retried,
    }
}
