//! Metrics of background jobs, imports, backups and repartitions.

metrics! {
    list: JOBS_METRICS;

    JOB_AGE: Gauge = "tim.job.age" {
        unit: "s",
        description: "time for which this node's oldest background job of a kind has been unfinished; 0 without one",
        attributes: [JOB_NAME],
    }

    JOB_SKIPPED: Gauge = "tim.job.skipped" {
        unit: "{item}",
        description: "items that this node's unfinished background jobs have skipped after an error",
        attributes: [JOB_NAME],
    }

    TASK_STEPS: Counter = "tim.task.steps" {
        unit: "{step}",
        description: "steps that periodic tasks have finished",
        attributes: [TASK_NAME, ERROR_TYPE],
    }

    TASK_FAILING: Gauge = "tim.task.failing" {
        unit: "{task}",
        description: "periodic tasks whose steps have all failed for at least a minute",
    }

    RETENTION_REMOVED: Counter = "tim.retention.removed" {
        unit: "{entry}",
        description: "conversation entries deleted by age or count limits",
        attributes: [DATABASE_NAME],
    }

    RETENTION_ENDED: Gauge = "tim.retention.ended" {
        unit: "s",
        description: "Unix time of the last completed retention scan, reported by the node that ran it",
        attributes: [DATABASE_NAME],
    }

    HISTORY_PACKED: Counter = "tim.history.packed" {
        unit: "{entry}",
        description: "conversation entries that this node has packed into blocks",
        attributes: [DATABASE_NAME],
    }

    MIGRATION_PENDING: Gauge = "tim.migration.pending" {
        unit: "{step}",
        description: "online schema migrations (index builds and backfills) that are not complete",
        attributes: [DATABASE_NAME],
    }

    MIGRATION_ROWS: Counter = "tim.migration.rows" {
        unit: "{row}",
        description: "rows updated by the backfills that this node ran",
        attributes: [DATABASE_NAME],
    }

    IMPORT_RECORDS: Counter = "tim.import.records" {
        unit: "{record}",
        description: "lines in the completed batches of bulk imports",
        attributes: [IMPORT_MODE, IMPORT_OUTCOME],
    }

    IMPORT_BATCH_DURATION: Histogram = "tim.import.batch.duration" {
        unit: "s",
        description: "latency of a bulk import's batch",
        attributes: [IMPORT_MODE, ERROR_TYPE],
    }

    BACKUP_ATTEMPTS: Counter = "tim.backup.attempts" {
        unit: "{attempt}",
        description: "backups that have ended on this node; those that failed or lack data have `error.type`",
        attributes: [ERROR_TYPE],
    }

    BACKUP_WRITTEN: Counter = "tim.backup.written" {
        unit: "By",
        description: "bytes that this node has written to backups",
    }

    BACKUP_DAMAGED_OBJECTS: Counter = "tim.backup.damaged_objects" {
        unit: "{object}",
        description: "damaged or missing objects that this node has found while it reused, verified or restored a backup",
    }

    BACKUP_WRITE_PAUSE: Gauge = "tim.backup.write_pause" {
        unit: "s",
        description: "duration of the write pause for this node's last backup",
    }

    REPARTITION_ROWS_COPIED: Gauge = "tim.repartition.rows_copied" {
        unit: "{row}",
        description: "rows copied by the running repartitions",
    }

    REPARTITION_COPY_ROWS: Gauge = "tim.repartition.copy.rows" {
        unit: "{row}",
        description: "rows copied by each repartition that is preparing or copying, and is neither paused nor held",
        attributes: [DATABASE_SOURCE],
    }

    REPARTITION_ROWS_ESTIMATED: Gauge = "tim.repartition.rows_estimated" {
        unit: "{row}",
        description: "estimated rows that the running repartitions have to copy",
    }

    REPARTITION_ETA: Gauge = "tim.repartition.eta" {
        unit: "s",
        description: "estimated time until the running copies are complete; 0 if unknown",
    }

    REPARTITION_STEP_FAILURES: Counter = "tim.repartition.step_failures" {
        unit: "{step}",
        description: "repartition steps that failed or timed out on this node",
    }

    REPARTITION_LAG: Gauge = "tim.repartition.lag" {
        unit: "{row}",
        description: "changes not yet replayed on the target",
    }

    REPARTITION_WRITE_PAUSE: Gauge = "tim.repartition.write_pause" {
        unit: "s",
        description: "duration of the write pause at the last cutover",
    }

    REPARTITION_VERIFY_MISMATCHES: Gauge = "tim.repartition.verify_mismatches" {
        unit: "{verification}",
        description: "failed verifications of the running repartitions",
    }

    REPARTITION_PHASE_METRIC: Gauge = "tim.repartition.phase" {
        unit: "1",
        description: "lowest phase of the running repartitions: 0 idle, 1 preparing, 2 copying, 3 catching up, 4 verifying, 5 cutting over, 6 cleaning, 8 cancelling, 11 ready to cut over, 12 switched, 13 rolling back, 15 paused",
    }
}
