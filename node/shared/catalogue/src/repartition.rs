//! Class R: repartitioning.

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
    why: "Rows in the target repeatedly differed from the source, although each difference was repaired.",
    meaning: "No cutover took place. The source still serves the range.",
    remedy: "check the target for other writers and storage faults, then repeat the repartition",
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

/// A repartition needs a higher feature level.
pub static FEATURE_LEVEL_TOO_LOW: Cause = Cause {
    code: "TIM-R115",
    name: "repartition_feature_level_too_low",
    reason: "FeatureLevelTooLow",
    what: "The cluster's feature level does not allow this repartition.",
    why: "Move, merge, pause, throttling, manual cutover and rollback write data that older nodes cannot read.",
    meaning: "Nothing was changed. A split without these options works at every level.",
    remedy: "upgrade all nodes and remove any feature level hold",
    severity: Severity::Retried,
};

/// No range starts at the slot of a move or merge.
pub static RANGE_NOT_FOUND: Cause = Cause {
    code: "TIM-R116",
    name: "repartition_range_not_found",
    reason: "RangeNotFound",
    what: "No range starts at that slot.",
    why: "A move or merge identifies a range by its first slot.",
    meaning: "Nothing was changed.",
    remedy: "use the first slot of a range; tim status lists them",
    severity: Severity::Stays,
};

/// The first range cannot be merged.
pub static NOTHING_TO_MERGE: Cause = Cause {
    code: "TIM-R117",
    name: "repartition_nothing_to_merge",
    reason: "NothingToMerge",
    what: "There is no range below to merge with.",
    why: "A merge joins a range to the one below it, and the range at slot 0 is the lowest.",
    meaning: "Nothing was changed.",
    remedy: "merge the next range into this one instead",
    severity: Severity::Stays,
};

/// A repartition was started without a rollback window.
pub static NOT_REVERSIBLE: Cause = Cause {
    code: "TIM-R118",
    name: "repartition_not_reversible",
    reason: "NotReversible",
    what: "The repartition cannot be rolled back.",
    why: "It was started without a rollback window, so changes are not copied back to the source.",
    meaning: "Nothing was changed.",
    remedy: "cancel it before the cutover, or move the range back after it",
    severity: Severity::Stays,
};

/// A rollback was requested outside the window.
pub static WINDOW_CLOSED: Cause = Cause {
    code: "TIM-R119",
    name: "repartition_rollback_window_closed",
    reason: "RollbackWindowClosed",
    what: "The rollback window is not open.",
    why: "The window opens at the cutover and closes at its deadline or on request.",
    meaning: "Nothing was changed.",
    remedy: "cancel the repartition before the cutover, or move the range back after the window",
    severity: Severity::Stays,
};

/// An approval was given to a repartition that needs none.
pub static NOT_AWAITING_APPROVAL: Cause = Cause {
    code: "TIM-R120",
    name: "repartition_not_awaiting_approval",
    reason: "NotAwaitingApproval",
    what: "The repartition is not waiting for approval.",
    why: "Its cutover is automatic or has already taken place.",
    meaning: "Nothing was changed.",
    remedy: "choose a manual cutover when starting the repartition",
    severity: Severity::Stays,
};

/// A request names an unknown or finished repartition.
pub static NOT_RUNNING: Cause = Cause {
    code: "TIM-R121",
    name: "repartition_not_running",
    reason: "NotRunning",
    what: "The repartition is not running.",
    why: "It does not exist, has not started or has already finished.",
    meaning: "Nothing was changed.",
    remedy: "check the name and phase with tim repartition status",
    severity: Severity::Stays,
};

/// A step exceeded its time limit.
pub static STEP_TIMED_OUT: Cause = Cause {
    code: "TIM-R122",
    name: "repartition_step_timed_out",
    reason: "StepTimedOut",
    what: "A repartition step timed out.",
    why: "The source or target database is overloaded, locked or not responding.",
    meaning: "The repartition keeps its progress and retries the step.",
    remedy: "check the load, locks and network of both databases, or cancel the repartition",
    severity: Severity::Retried,
};

/// A request applies only before the cutover.
pub static PAST_CUTOVER: Cause = Cause {
    code: "TIM-R123",
    name: "repartition_past_cutover",
    reason: "PastCutover",
    what: "The cutover has already taken place.",
    why: "A repartition can be paused, throttled or cancelled only before its cutover.",
    meaning: "The repartition continues.",
    remedy: "roll it back while its rollback window is open, or move the range back afterwards",
    severity: Severity::Stays,
};

/// A step towards a declared layout did not complete.
pub static LAYOUT_HALTED: Cause = Cause {
    code: "TIM-R124",
    name: "repartition_layout_halted",
    reason: "LayoutHalted",
    what: "The operator has stopped applying the partition layout.",
    why: "A TimRepartition that it created failed, was cancelled or was rolled back.",
    meaning: "The cluster keeps serving with its current partition map.",
    remedy: "delete that TimRepartition to retry it, or change spec.partitioning.layout",
    severity: Severity::Stays,
};

/// The parameters of a repartition contradict each other or exceed a limit.
pub static REQUEST_INVALID: Cause = Cause {
    code: "TIM-R125",
    name: "repartition_request_invalid",
    reason: "RequestInvalid",
    what: "The repartition request is invalid.",
    why: "A parameter exceeds its limit, or does not apply to this operation or partition map.",
    meaning: "Nothing was changed.",
    remedy: "correct or omit the parameter",
    severity: Severity::Stays,
};

/// The target of a repartition has no space left.
pub static TARGET_FULL: Cause = Cause {
    code: "TIM-R126",
    name: "repartition_target_full",
    reason: "TargetFull",
    what: "The repartition target is full.",
    why: "Its disk or quota has no space left.",
    meaning: "The copy pauses and keeps its progress. The source still serves the range.",
    remedy: "free or add space on the target database, or cancel the repartition",
    severity: Severity::Retried,
};

/// The target of a repartition already has data in the range.
pub static TARGET_NOT_EMPTY: Cause = Cause {
    code: "TIM-R127",
    name: "repartition_target_not_empty",
    reason: "TargetNotEmpty",
    what: "The repartition target already has data in the range.",
    why: "It has rows or a fence for these slots, for example from a restored backup.",
    meaning: "Nothing was copied or deleted. The source still serves the range.",
    remedy: "choose another target, or recreate the database if none of its data is needed",
    severity: Severity::Stays,
};

/// A row of the moving range is unreadable.
pub static CORRUPT_ROW: Cause = Cause {
    code: "TIM-R128",
    name: "repartition_corrupt_row",
    reason: "CorruptRow",
    what: "The repartition found a corrupt row.",
    why: "A row in the range cannot be decoded or decrypted.",
    meaning: "The range stays in the database that serves it, with all its rows.",
    remedy: "restore the row from a backup or delete it, then repeat the repartition",
    severity: Severity::Stays,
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
    &FEATURE_LEVEL_TOO_LOW,
    &RANGE_NOT_FOUND,
    &NOTHING_TO_MERGE,
    &NOT_REVERSIBLE,
    &WINDOW_CLOSED,
    &NOT_AWAITING_APPROVAL,
    &NOT_RUNNING,
    &STEP_TIMED_OUT,
    &PAST_CUTOVER,
    &LAYOUT_HALTED,
    &REQUEST_INVALID,
    &TARGET_FULL,
    &TARGET_NOT_EMPTY,
    &CORRUPT_ROW,
];
