//! Metrics of databases, attachments and repartitioning.

use crate::names::attributes::*;
use crate::names::{Metric, MetricKind, Stability};

/// `tim.partition.epoch`
pub static PARTITION_EPOCH_METRIC: Metric = Metric {
    name: "tim.partition.epoch",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "epoch of a range in this node's partition map",
    attributes: &[&PARTITION_FROM, &DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.partition.fence_refused`
pub static PARTITION_FENCE_REFUSED: Metric = Metric {
    name: "tim.partition.fence_refused",
    unit: "{refusal}",
    kind: MetricKind::Counter,
    description: "operations rejected by a fence because the range has moved or is closing",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.attachment.io`
pub static ATTACHMENT_IO: Metric = Metric {
    name: "tim.attachment.io",
    unit: "By",
    kind: MetricKind::Counter,
    description: "attachment content sent to clients, and received from clients or as a copy",
    attributes: &[&IO_DIRECTION],
    stability: Stability::Development,
};

/// `tim.attachment.deleted`
pub static ATTACHMENT_DELETED: Metric = Metric {
    name: "tim.attachment.deleted",
    unit: "{attachment}",
    kind: MetricKind::Counter,
    description: "attachments deleted with their message, and uploads that failed, expired or were cancelled",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.attachment.copy.queued`
pub static ATTACHMENT_COPY_QUEUED: Metric = Metric {
    name: "tim.attachment.copy.queued",
    unit: "{attachment}",
    kind: MetricKind::Gauge,
    description: "attachments that this node is copying or waiting to copy from another data centre or host",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.attachment.copy.attempts`
pub static ATTACHMENT_COPY_ATTEMPTS: Metric = Metric {
    name: "tim.attachment.copy.attempts",
    unit: "{attempt}",
    kind: MetricKind::Counter,
    description: "attempts to copy an attachment that have ended; `error.type` is set for failed ones",
    attributes: &[&ERROR_TYPE],
    stability: Stability::Development,
};

/// `tim.attachment.copy.missing`
pub static ATTACHMENT_COPY_MISSING: Metric = Metric {
    name: "tim.attachment.copy.missing",
    unit: "{attachment}",
    kind: MetricKind::Gauge,
    description: "attachments of another data centre that this one lacked at the last comparison; only one node counts them",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.attachment.store.up`
pub static ATTACHMENT_STORE_UP: Metric = Metric {
    name: "tim.attachment.store.up",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "1 if the latest probe could write, read and delete a file in the attachment store, otherwise 0",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.attachment.store.errors`
pub static ATTACHMENT_STORE_ERRORS: Metric = Metric {
    name: "tim.attachment.store.errors",
    unit: "{error}",
    kind: MetricKind::Counter,
    description: "uploads, downloads and deletions that failed at the attachment store",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.retention.removed`
pub static RETENTION_REMOVED: Metric = Metric {
    name: "tim.retention.removed",
    unit: "{entry}",
    kind: MetricKind::Counter,
    description: "conversation entries deleted by age or count limits",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.retention.ended`
pub static RETENTION_ENDED: Metric = Metric {
    name: "tim.retention.ended",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "Unix time of the last completed retention scan, reported by the node that ran it",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.migration.pending`
pub static MIGRATION_PENDING: Metric = Metric {
    name: "tim.migration.pending",
    unit: "{step}",
    kind: MetricKind::Gauge,
    description: "online schema migrations (index builds and backfills) that are not complete",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.migration.rows`
pub static MIGRATION_ROWS: Metric = Metric {
    name: "tim.migration.rows",
    unit: "{row}",
    kind: MetricKind::Counter,
    description: "rows updated by the backfills that this node ran",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.storage.key.generation`
pub static STORAGE_KEY_GENERATION: Metric = Metric {
    name: "tim.storage.key.generation",
    unit: "{generation}",
    kind: MetricKind::Gauge,
    description: "number of storage keys that this node has loaded",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.storage.key.completed_generation`
pub static STORAGE_KEY_COMPLETED: Metric = Metric {
    name: "tim.storage.key.completed_generation",
    unit: "{generation}",
    kind: MetricKind::Gauge,
    description: "oldest storage key that a row may have; below tim.storage.key.generation during a rotation",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.storage.key.reencrypted_rows`
pub static STORAGE_KEY_ROWS: Metric = Metric {
    name: "tim.storage.key.reencrypted_rows",
    unit: "{row}",
    kind: MetricKind::Counter,
    description: "rows that this node re-encrypted with a new storage key",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.storage.commit.duration`
pub static STORAGE_COMMIT_DURATION: Metric = Metric {
    name: "tim.storage.commit.duration",
    unit: "s",
    kind: MetricKind::Histogram,
    description: "database latency of a group commit",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.storage.commit.batch_size`
pub static STORAGE_COMMIT_BATCH_SIZE: Metric = Metric {
    name: "tim.storage.commit.batch_size",
    unit: "{message}",
    kind: MetricKind::Histogram,
    description: "messages in one group commit",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.database.reachable`
pub static DATABASE_REACHABLE: Metric = Metric {
    name: "tim.database.reachable",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "1 if the database is reachable",
    attributes: &[&DATABASE_NAME],
    stability: Stability::Development,
};

/// `tim.storage.entry.skipped`
pub static STORAGE_ENTRY_SKIPPED: Metric = Metric {
    name: "tim.storage.entry.skipped",
    unit: "{entry}",
    kind: MetricKind::Counter,
    description: "reads that skipped a stored entry because a newer version wrote it",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.storage.commit.cached`
pub static STORAGE_COMMIT_CACHED: Metric = Metric {
    name: "tim.storage.commit.cached",
    unit: "{conversation}",
    kind: MetricKind::Counter,
    description: "conversations whose messages a commit stored in PostgreSQL without reading their state",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.repartition.rows_copied`
pub static REPARTITION_ROWS_COPIED: Metric = Metric {
    name: "tim.repartition.rows_copied",
    unit: "{row}",
    kind: MetricKind::Gauge,
    description: "rows copied by the running repartition",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.repartition.rows_estimated`
pub static REPARTITION_ROWS_ESTIMATED: Metric = Metric {
    name: "tim.repartition.rows_estimated",
    unit: "{row}",
    kind: MetricKind::Gauge,
    description: "estimated rows that the running repartition has to copy",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.repartition.eta`
pub static REPARTITION_ETA: Metric = Metric {
    name: "tim.repartition.eta",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "estimated time until the copy is complete; 0 if unknown",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.repartition.step_failures`
pub static REPARTITION_STEP_FAILURES: Metric = Metric {
    name: "tim.repartition.step_failures",
    unit: "{step}",
    kind: MetricKind::Counter,
    description: "repartition steps that failed or timed out on this node",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.repartition.lag`
pub static REPARTITION_LAG: Metric = Metric {
    name: "tim.repartition.lag",
    unit: "{row}",
    kind: MetricKind::Gauge,
    description: "changes not yet replayed on the target",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.repartition.write_pause`
pub static REPARTITION_WRITE_PAUSE: Metric = Metric {
    name: "tim.repartition.write_pause",
    unit: "s",
    kind: MetricKind::Gauge,
    description: "duration of the write pause at the last cutover",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.repartition.verify_mismatches`
pub static REPARTITION_VERIFY_MISMATCHES: Metric = Metric {
    name: "tim.repartition.verify_mismatches",
    unit: "{verification}",
    kind: MetricKind::Gauge,
    description: "failed verifications of the running repartition",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.repartition.phase`
pub static REPARTITION_PHASE_METRIC: Metric = Metric {
    name: "tim.repartition.phase",
    unit: "1",
    kind: MetricKind::Gauge,
    description: "repartition phase: 0 idle, 1 preparing, 2 copying, 3 catching up, 4 verifying, 5 cutting over, 6 cleaning, 8 cancelling, 11 ready to cut over, 12 switched, 13 rolling back, 15 paused",
    attributes: &[],
    stability: Stability::Development,
};
