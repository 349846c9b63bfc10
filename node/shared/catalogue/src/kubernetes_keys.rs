//! Class K, from 195: the keys that a restore needs.

use crate::cause::causes;

causes! {
    BACKUP_KEYS_NOT_SAVED = "TIM-K195" {
        name: "backup_keys_not_saved",
        reason: "KeysNotSaved",
        what: "The keys of the cluster's latest backup are not known to exist outside Kubernetes.",
        why: "The backup was not encrypted to a recovery key, and no copy of its storage key has been verified.",
        meaning: "Backups continue. If the namespace is lost with its Secrets, none of them can be read.",
        remedy: "run kubectl tim backup create-key CLUSTER --recovery-key-file FILE, keep that file outside Kubernetes, and run kubectl tim backup",
        severity: Stays,
    }
}
