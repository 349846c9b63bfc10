//! Class R: moves of data between databases.

use crate::{Cause, Severity};

/// The target of a repartition cannot be used.
pub static TARGET_INVALID: Cause = Cause {
    code: "TIM-R101",
    name: "repartition_target_invalid",
    reason: "TargetInvalid",
    what: "The repartition target is invalid.",
    why: "The database is not declared, is the source, or already contains data for the range.",
    meaning: "Nothing was changed.",
    remedy: "choose an empty database from spec.databases",
    severity: Severity::Stays,
};

/// A range cannot be split at that slot.
pub static SLOT_INVALID: Cause = Cause {
    code: "TIM-R102",
    name: "repartition_slot_invalid",
    reason: "SlotInvalid",
    what: "The split point is invalid.",
    why: "The slot is outside the range or is its first slot.",
    meaning: "Nothing was changed.",
    remedy: "choose a slot inside the range",
    severity: Severity::Stays,
};

/// A repartition waits for another one.
pub static ONE_AT_A_TIME: Cause = Cause {
    code: "TIM-R103",
    name: "repartition_queued",
    reason: "Queued",
    what: "The repartition is queued.",
    why: "Only one repartition runs at a time.",
    meaning: "It starts automatically after the earlier ones finish.",
    remedy: "wait for the running repartition to finish",
    severity: Severity::Retried,
};

/// Source and target of a repartition differ.
pub static VERIFY_MISMATCH: Cause = Cause {
    code: "TIM-R104",
    name: "repartition_verify_mismatch",
    reason: "VerifyMismatch",
    what: "Repartition verification failed.",
    why: "Row counts or checksums of a subrange differ between source and target.",
    meaning: "No cutover took place. The source still serves the range.",
    remedy: "retry the repartition; report a bug if it fails again",
    severity: Severity::Retried,
};

/// The cut-over would have paused writes longer than allowed.
pub static PAUSE_EXCEEDED: Cause = Cause {
    code: "TIM-R105",
    name: "repartition_pause_exceeded",
    reason: "PauseExceeded",
    what: "The cutover would have exceeded the write pause limit.",
    why: "The change table could not be drained in time.",
    meaning: "The source still serves the range. The cutover is retried.",
    remedy: "reduce the write load, or wait",
    severity: Severity::Retried,
};

/// The target of a repartition does not answer.
pub static TARGET_UNREACHABLE: Cause = Cause {
    code: "TIM-R106",
    name: "repartition_target_unreachable",
    reason: "TargetUnreachable",
    what: "The repartition target is unreachable.",
    why: "The database is down or refuses connections.",
    meaning: "The copy pauses and keeps its progress. Messaging continues.",
    remedy: "restore access to the target database",
    severity: Severity::Retried,
};

/// A step of a repartition came from a coordinator that has been replaced.
pub static STALE_TERM: Cause = Cause {
    code: "TIM-R107",
    name: "repartition_stale_term",
    reason: "StaleTerm",
    what: "A stale coordinator attempted a repartition step.",
    why: "Another node has become the control group leader.",
    meaning: "Nothing was changed. The new coordinator continues the repartition.",
    remedy: "nothing",
    severity: Severity::Retried,
};

/// A step of a repartition does not fit the state of a database.
pub static STEP_REFUSED: Cause = Cause {
    code: "TIM-R108",
    name: "repartition_step_refused",
    reason: "StepRefused",
    what: "A repartition step conflicts with the database state.",
    why: "Another step ran first, or the range belongs to another repartition.",
    meaning: "Nothing was changed. The coordinator reloads the state and continues.",
    remedy: "check the running repartition if the error persists",
    severity: Severity::Retried,
};

/// The cluster of a repartition does not exist.
pub static CLUSTER_MISSING: Cause = Cause {
    code: "TIM-R109",
    name: "repartition_cluster_missing",
    reason: "ClusterMissing",
    what: "The TimCluster to repartition does not exist.",
    why: "spec.clusterRef does not match a TimCluster in the same namespace.",
    meaning: "No data is moved. The repartition starts once the cluster exists.",
    remedy: "create the TimCluster, or delete the TimRepartition",
    severity: Severity::Retried,
};

/// The node does not implement the requested operation.
pub static OPERATION_UNSUPPORTED: Cause = Cause {
    code: "TIM-R110",
    name: "repartition_operation_unsupported",
    reason: "OperationUnsupported",
    what: "The repartition operation is not supported.",
    why: "The node or the operator is older than the client that requested it.",
    meaning: "Nothing was changed.",
    remedy: "upgrade the operator and the nodes, or request a split",
    severity: Severity::Stays,
};

/// A database holds a schema that the coordinator cannot move.
pub static UNKNOWN_SCHEMA: Cause = Cause {
    code: "TIM-R111",
    name: "repartition_unknown_schema",
    reason: "UnknownSchema",
    what: "A database has a schema that the repartition coordinator does not know.",
    why: "A newer node added a migration, table, column or change record, or a tim_ table with a slot column was added or altered manually.",
    meaning: "No data is lost. Before the cutover, the repartition is refused or rolled back. After it, the cleanup waits.",
    remedy: "upgrade all nodes to the newest version that has used the database, or remove the manual change",
    severity: Severity::Stays,
};

/// A repartition waits for a rollout.
pub static ROLLOUT_IN_PROGRESS: Cause = Cause {
    code: "TIM-R112",
    name: "repartition_awaits_rollout",
    reason: "RolloutInProgress",
    what: "The repartition is waiting for a rolling update.",
    why: "Some nodes run a different version or configuration than the others.",
    meaning: "Nothing was changed. The repartition starts once all nodes are updated.",
    remedy: "complete or revert the rolling update",
    severity: Severity::Retried,
};

/// A repartition waits for a backfill.
pub static BACKFILL_IN_PROGRESS: Cause = Cause {
    code: "TIM-R113",
    name: "repartition_awaits_backfill",
    reason: "BackfillInProgress",
    what: "The repartition is waiting for a schema migration.",
    why: "A backfill has run on the target database and is not complete on the source.",
    meaning: "The source still serves the range. A pending repartition starts once the backfill is complete.",
    remedy: "wait until the metric tim.migration.pending is 0",
    severity: Severity::Retried,
};

/// A rollout waits for a repartition.
pub static ROLLOUT_DEFERRED: Cause = Cause {
    code: "TIM-R114",
    name: "rollout_awaits_repartition",
    reason: "WaitingForRepartition",
    what: "The rolling update is waiting for a repartition.",
    why: "Nodes are not restarted while data moves between databases.",
    meaning: "The update continues when the repartition ends. Nodes that crash or cannot start are still replaced.",
    remedy: "wait for the repartition, or cancel or delete it",
    severity: Severity::Retried,
};

/// Every cause of this class, by number.
pub(crate) static ALL: &[&Cause] = &[
    &TARGET_INVALID,
    &SLOT_INVALID,
    &ONE_AT_A_TIME,
    &VERIFY_MISMATCH,
    &PAUSE_EXCEEDED,
    &TARGET_UNREACHABLE,
    &STALE_TERM,
    &STEP_REFUSED,
    &CLUSTER_MISSING,
    &OPERATION_UNSUPPORTED,
    &UNKNOWN_SCHEMA,
    &ROLLOUT_IN_PROGRESS,
    &BACKFILL_IN_PROGRESS,
    &ROLLOUT_DEFERRED,
];
