//! Class R: repartitioning.

use crate::cause::causes;

causes! {
    TARGET_INVALID = "TIM-R101" {
        name: "repartition_target_invalid",
        reason: "TargetInvalid",
        what: "The repartition target is invalid.",
        why: "The database is not declared, is the source, or already contains data for the range.",
        meaning: "Nothing was changed.",
        remedy: "choose an empty database from spec.databases",
        severity: Stays,
    }

    SLOT_INVALID = "TIM-R102" {
        name: "repartition_slot_invalid",
        reason: "SlotInvalid",
        what: "The split point is invalid.",
        why: "The slot is outside the range or is its first slot.",
        meaning: "Nothing was changed.",
        remedy: "choose a slot inside the range",
        severity: Stays,
    }

    ONE_AT_A_TIME = "TIM-R103" {
        name: "repartition_queued",
        reason: "Queued",
        what: "The repartition is queued.",
        why: "Another repartition uses one of its databases, or as many are running as `partitioning.concurrentMoves` allows, which is one by default.",
        meaning: "It starts automatically after the earlier ones finish.",
        remedy: "wait for the running repartition to finish",
        severity: Retried,
    }

    VERIFY_MISMATCH = "TIM-R104" {
        name: "repartition_verify_mismatch",
        reason: "VerifyMismatch",
        what: "Repartition verification failed.",
        why: "Rows in the target repeatedly differed from the source, although each difference was repaired.",
        meaning: "No cutover took place. The source still serves the range.",
        remedy: "check the target for other writers and storage faults, then repeat the repartition",
        severity: Retried,
    }

    PAUSE_EXCEEDED = "TIM-R105" {
        name: "repartition_pause_exceeded",
        reason: "PauseExceeded",
        what: "The cutover would have exceeded the write pause limit.",
        why: "The change table could not be drained in time.",
        meaning: "The source still serves the range. The cutover is retried.",
        remedy: "reduce the write load, or wait",
        severity: Retried,
    }

    TARGET_UNREACHABLE = "TIM-R106" {
        name: "repartition_target_unreachable",
        reason: "TargetUnreachable",
        what: "The repartition target is unreachable.",
        why: "The database is down or refuses connections.",
        meaning: "The copy pauses and keeps its progress. Messaging continues.",
        remedy: "restore access to the target database",
        severity: Retried,
    }

    STALE_TERM = "TIM-R107" {
        name: "repartition_stale_term",
        reason: "StaleTerm",
        what: "A stale coordinator attempted a repartition step.",
        why: "Another node has become the control group leader.",
        meaning: "Nothing was changed. The new coordinator continues the repartition.",
        remedy: "nothing",
        severity: Retried,
    }

    STEP_REFUSED = "TIM-R108" {
        name: "repartition_step_refused",
        reason: "StepRefused",
        what: "A repartition step conflicts with the database state.",
        why: "Another step ran first, or the range belongs to another repartition.",
        meaning: "Nothing was changed. The coordinator reloads the state and continues.",
        remedy: "check the running repartition if the error persists",
        severity: Retried,
    }

    CLUSTER_MISSING = "TIM-R109" {
        name: "repartition_cluster_missing",
        reason: "ClusterMissing",
        what: "The TimCluster to repartition does not exist.",
        why: "spec.clusterRef does not match a TimCluster in the same namespace.",
        meaning: "No data is moved. The repartition starts once the cluster exists.",
        remedy: "create the TimCluster, or delete the TimRepartition",
        severity: Retried,
    }

    OPERATION_UNSUPPORTED = "TIM-R110" {
        name: "repartition_operation_unsupported",
        reason: "OperationUnsupported",
        what: "The repartition operation is not supported.",
        why: "The node or the operator is older than the client that requested it.",
        meaning: "Nothing was changed.",
        remedy: "upgrade the operator and the nodes, or request a split",
        severity: Stays,
    }

    UNKNOWN_SCHEMA = "TIM-R111" {
        name: "repartition_unknown_schema",
        reason: "UnknownSchema",
        what: "A database has a schema that the repartition coordinator does not know.",
        why: "A newer node added a migration, table, column or change record, or a tim_ table with a slot column was added or altered manually.",
        meaning: "No data is lost. Before the cutover, the repartition is refused or rolled back. After it, the cleanup waits.",
        remedy: "upgrade all nodes to the newest version that has used the database, or remove the manual change",
        severity: Stays,
    }

    ROLLOUT_IN_PROGRESS = "TIM-R112" {
        name: "repartition_awaits_rollout",
        reason: "RolloutInProgress",
        what: "The repartition is waiting for a rolling update.",
        why: "Some nodes run a different version than the others, or the operator has not yet seen the latest change to the cluster.",
        meaning: "Nothing was changed. The repartition starts once the running nodes have one version.",
        remedy: "complete or revert the rolling update",
        severity: Retried,
    }

    BACKFILL_IN_PROGRESS = "TIM-R113" {
        name: "repartition_awaits_backfill",
        reason: "BackfillInProgress",
        what: "The repartition is waiting for a schema migration.",
        why: "A backfill has run on the target database and is not complete on the source.",
        meaning: "The source still serves the range. A pending repartition starts once the backfill is complete.",
        remedy: "wait until the metric tim.migration.pending is 0",
        severity: Retried,
    }

    ROLLOUT_DEFERRED = "TIM-R114" {
        name: "rollout_awaits_repartition",
        reason: "WaitingForRepartition",
        what: "The rolling update is waiting for a repartition.",
        why: "Nodes are not restarted during a cutover, which pauses writes.",
        meaning: "The update continues after the cutover. Nodes that crash or cannot start are still replaced. Removed credentials do not wait.",
        remedy: "wait for the cutover; if it does not end, check the repartition's status",
        severity: Retried,
    }

    RANGE_NOT_FOUND = "TIM-R116" {
        name: "repartition_range_not_found",
        reason: "RangeNotFound",
        what: "No range starts at that slot.",
        why: "A move or merge identifies a range by its first slot.",
        meaning: "Nothing was changed.",
        remedy: "use the first slot of a range; tim status lists them",
        severity: Stays,
    }

    NOTHING_TO_MERGE = "TIM-R117" {
        name: "repartition_nothing_to_merge",
        reason: "NothingToMerge",
        what: "There is no range below to merge with.",
        why: "A merge joins a range to the one below it, and the range at slot 0 is the lowest.",
        meaning: "Nothing was changed.",
        remedy: "merge the next range into this one instead",
        severity: Stays,
    }

    NOT_REVERSIBLE = "TIM-R118" {
        name: "repartition_not_reversible",
        reason: "NotReversible",
        what: "The repartition cannot be rolled back.",
        why: "It was started without a rollback window, so changes are not copied back to the source.",
        meaning: "Nothing was changed.",
        remedy: "cancel it before the cutover, or move the range back after it",
        severity: Stays,
    }

    WINDOW_CLOSED = "TIM-R119" {
        name: "repartition_rollback_window_closed",
        reason: "RollbackWindowClosed",
        what: "The rollback window is not open.",
        why: "The window opens at the cutover and closes at its deadline or on request.",
        meaning: "Nothing was changed.",
        remedy: "cancel the repartition before the cutover, or move the range back after the window",
        severity: Stays,
    }

    NOT_AWAITING_APPROVAL = "TIM-R120" {
        name: "repartition_not_awaiting_approval",
        reason: "NotAwaitingApproval",
        what: "The repartition is not waiting for approval.",
        why: "Its cutover is automatic or has already taken place.",
        meaning: "Nothing was changed.",
        remedy: "choose a manual cutover when starting the repartition",
        severity: Stays,
    }

    NOT_RUNNING = "TIM-R121" {
        name: "repartition_not_running",
        reason: "NotRunning",
        what: "The repartition is not running.",
        why: "It does not exist, has not started or has already finished.",
        meaning: "Nothing was changed.",
        remedy: "check the name and phase with tim repartition status",
        severity: Stays,
    }

    STEP_TIMED_OUT = "TIM-R122" {
        name: "repartition_step_timed_out",
        reason: "StepTimedOut",
        what: "A repartition step timed out.",
        why: "The source or target database is overloaded, locked or not responding.",
        meaning: "The repartition keeps its progress and retries the step.",
        remedy: "check the load, locks and network of both databases, or cancel the repartition",
        severity: Retried,
    }

    PAST_CUTOVER = "TIM-R123" {
        name: "repartition_past_cutover",
        reason: "PastCutover",
        what: "The cutover has already taken place.",
        why: "A repartition can be paused, throttled or cancelled only before its cutover.",
        meaning: "The repartition continues.",
        remedy: "roll it back while its rollback window is open, or move the range back afterwards",
        severity: Stays,
    }

    LAYOUT_HALTED = "TIM-R124" {
        name: "repartition_layout_halted",
        reason: "LayoutHalted",
        what: "The operator has stopped applying the partition layout.",
        why: "A TimRepartition that it created was cancelled or rolled back, or has failed on data that needs an administrator.",
        meaning: "The cluster keeps serving with its current partition map.",
        remedy: "delete that TimRepartition to retry it, or change spec.partitioning.layout or, in Balanced mode, the weights",
        severity: Stays,
    }

    REQUEST_INVALID = "TIM-R125" {
        name: "repartition_request_invalid",
        reason: "RequestInvalid",
        what: "The repartition request is invalid.",
        why: "A parameter exceeds its limit, or does not apply to this operation or partition map.",
        meaning: "Nothing was changed.",
        remedy: "correct or omit the parameter",
        severity: Stays,
    }

    TARGET_FULL = "TIM-R126" {
        name: "repartition_target_full",
        reason: "TargetFull",
        what: "The repartition target is full.",
        why: "Its disk or quota has no space left.",
        meaning: "The copy pauses and keeps its progress. The source still serves the range.",
        remedy: "free or add space on the target database, or cancel the repartition",
        severity: Retried,
    }

    TARGET_NOT_EMPTY = "TIM-R127" {
        name: "repartition_target_not_empty",
        reason: "TargetNotEmpty",
        what: "The repartition target already has data in the range.",
        why: "It has rows or a fence for these slots, for example from a restored backup.",
        meaning: "Nothing was copied or deleted. The source still serves the range.",
        remedy: "choose another target, or recreate the database if none of its data is needed",
        severity: Stays,
    }

    CORRUPT_ROW = "TIM-R128" {
        name: "repartition_corrupt_row",
        reason: "CorruptRow",
        what: "The repartition found a corrupt row.",
        why: "A row in the range cannot be decoded or decrypted.",
        meaning: "The range stays in the database that serves it, with all its rows.",
        remedy: "restore the row from a backup or give it up with tim repair, then repeat the repartition",
        severity: Stays,
    }

    REWOUND = "TIM-R129" {
        name: "repartition_rewound",
        reason: "DatabaseRewound",
        what: "A rewind has ended the repartition.",
        why: "A database was restored or failed over to an asynchronous standby, so the copy may be incomplete.",
        meaning: "The database that has the whole range serves it, and the other's copy is deleted once the rewind is confirmed.",
        remedy: "start it again; if a split had passed its cutover, the slots are now a range of their own, so move them instead",
        severity: Stays,
    }

    AWAITING_STANDBYS = "TIM-R130" {
        name: "repartition_awaiting_standbys",
        reason: "AwaitingStandbys",
        what: "The source keeps its rows until the target's standbys have the copy.",
        why: "A standby or replication slot is behind, or the nodes cannot see how far the standbys are.",
        meaning: "The target serves the range. The cleanup waits up to 24 hours for a standby that is behind, and 5 minutes if it cannot know.",
        remedy: "let the standby catch up or drop its replication slot; on PostgreSQL, grant pg_read_all_stats to the nodes' user",
        severity: Retried,
    }

    SLOWING_WRITERS = "TIM-R131" {
        name: "repartition_slowing_writers",
        reason: "SlowingWriters",
        what: "The repartition is slowing down the writers of the source range.",
        why: "The backlog of changed rows did not fall far enough for a cutover.",
        meaning: "Writes to the range wait while changes are copied, until the cutover. No message is lost.",
        remedy: "wait for the cutover, or pause the repartition and resume it when there is less traffic",
        severity: Retried,
    }

    TARGET_FILLED = "TIM-R132" {
        name: "repartition_filled_serving_target",
        reason: "FilledServingTarget",
        what: "The copy has filled a disk that serves chat.",
        why: "The target lacked the space for the copy and for a reserve, which is at least 64 MiB on PostgreSQL. It serves other ranges, or may share its disk with a database that does.",
        meaning: "The repartition fails and deletes its copy, so that chat has space again. The source still serves the range.",
        remedy: "add space to the target or choose another one; in Balanced mode, also set its capacity in spec.databases. The operator retries the steps of a layout",
        severity: Stays,
    }

    HELD = "TIM-R133" {
        name: "repartition_held",
        reason: "Held",
        what: "The operator is holding the repartition.",
        why: "The nodes run different versions or cannot reach one of its two databases, or its balanced plan is waiting for a maintenance window or an approval.",
        meaning: "The repartition keeps its progress, and continues by itself afterwards.",
        remedy: "wait, or meet the condition that the message names",
        severity: Retried,
    }

    NOT_YIELDING = "TIM-R134" {
        name: "repartition_not_yielding",
        reason: "NotYielding",
        what: "The repartition no longer slows down for a lagging standby.",
        why: "Rows change so fast that it would never end if it paused.",
        meaning: "The standby can fall further behind until the cutover, so a failover to it would lose more commits.",
        remedy: "wait for the cutover, or pause the repartition and resume it when there is less traffic",
        severity: Retried,
    }

    AWAITING_FLUSH = "TIM-R135" {
        name: "repartition_awaiting_flush",
        reason: "AwaitingFlush",
        what: "The source keeps its rows until the target has flushed the copy to its disk.",
        why: "The target's server acknowledges commits before it flushes them, so a crash could still lose the range.",
        meaning: "The repartition continues after the next flush, which by default takes a second. Chat is not delayed.",
        remedy: "wait, or lower innodb_flush_log_at_timeout on the target's server",
        severity: Retried,
    }

    COPY_ABANDONED = "TIM-R136" {
        name: "repartition_copy_abandoned",
        reason: "CopyAbandoned",
        what: "A database may still hold the copy of a cancelled or failed repartition.",
        why: "It kept failing when the repartition ended, so the copy could not be deleted.",
        meaning: "Messaging continues. The nodes delete the copy when the database works again, and no account deletion completes until then.",
        remedy: "restore the database; or destroy its data, and remove it from spec.databases",
        severity: Retried,
    }

    DATABASE_UNUSED = "TIM-R137" {
        name: "repartition_database_unused",
        reason: "DatabaseUnused",
        what: "A database holds no slots, and nothing will move any to it.",
        why: "In Manual mode, adding a database moves no data. In Declarative mode, the layout does not name it.",
        meaning: "The cluster keeps serving from its other databases.",
        remedy: "set spec.partitioning.mode to Balanced and remove the layout, give the database a range, or remove it from spec.databases; under TIM-R136, destroy its data first",
        severity: Stays,
    }

    UNEVEN = "TIM-R140" {
        name: "repartition_uneven",
        reason: "Uneven",
        what: "The operator finds no layout that gives every database its share.",
        why: "A conversation is stored in one database, and a room is too large for the shares.",
        meaning: "The cluster keeps serving, and the remaining data is balanced.",
        remedy: "raise the weight of the room's database, or limit the room's history with retention",
        severity: Stays,
    }

    TARGET_LOST_ROWS = "TIM-R142" {
        name: "repartition_target_lost_rows",
        reason: "TargetLostRows",
        what: "A table in the target has lost rows since the cutover.",
        why: "The table was emptied or replaced, and lacks most of a sample of the rows that the source still has. Retention or account deletion, followed by a rebuild of the table, looks the same.",
        meaning: "The cleanup waits, because the source's rows may be the only ones.",
        remedy: "if the table was only rebuilt, run tim repair --accept-target DATABASE, which gives the missing rows up; copy them from the source only after a real loss, because that also restores deleted messages",
        severity: Stays,
    }

    DATABASE_FULL = "TIM-R143" {
        name: "repartition_database_full",
        reason: "DatabaseFull",
        what: "A database holds more data than it should.",
        why: "Its data exceeds nine tenths of its capacity in spec.databases, or it must be emptied and the others have no room.",
        meaning: "Its conversations fail once its disk is full. A plan moves as much of the excess as fits elsewhere.",
        remedy: "wait if a plan runs or a database is being added; otherwise add a database, or enlarge a disk and raise its capacity",
        severity: Stays,
    }
}
