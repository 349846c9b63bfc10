//! Metrics of databases, their journals, partitions and rewinds.

metrics! {
    list: STORAGE_METRICS;

    DATABASE_CONTINUITY_ASSUMED: Counter = "tim.database.continuity.assumed" {
        unit: "{change}",
        description: "changes of a database's server that this node accepted although it could not check another node's last commits",
    }

    DATABASE_CONTINUITY_PROVEN: Counter = "tim.database.continuity.proven" {
        unit: "{change}",
        description: "changes of a database's server for which this node proved that no acknowledged commit was lost",
    }

    DATABASE_QUEUE_LENGTH: Gauge = "tim.database.queue.length" {
        unit: "{transaction}",
        description: "transactions and reads that wait for their turn at a database",
        attributes: [DATABASE_NAME, DATABASE_PRIORITY],
    }

    DATABASE_QUEUE_STARTED: Counter = "tim.database.queue.started" {
        unit: "{transaction}",
        description: "transactions and reads that have got their turn at a database",
        attributes: [DATABASE_NAME, DATABASE_PRIORITY],
    }

    DATABASE_CONNECTION_COUNT: Gauge = "tim.database.connection.count" {
        unit: "{connection}",
        description: "connections in this node's pool",
        attributes: [DATABASE_NAME, CONNECTION_STATE],
    }

    DATABASE_CONNECTION_LIMIT: Gauge = "tim.database.connection.limit" {
        unit: "{connection}",
        description: "maximum size of this node's pool",
        attributes: [DATABASE_NAME],
    }

    DATABASE_WAIT_DURATION: Histogram = "tim.database.wait.duration" {
        unit: "s",
        description: "wait for a connection, including waits that failed",
        attributes: [DATABASE_NAME],
    }

    DATABASE_READ_DURATION: Histogram = "tim.database.read.duration" {
        unit: "s",
        description: "latency of a read once it has a connection",
        attributes: [DATABASE_NAME],
    }

    DATABASE_WRITE_DURATION: Histogram = "tim.database.write.duration" {
        unit: "s",
        description: "latency of a write transaction once it has a connection",
        attributes: [DATABASE_NAME],
    }

    DATABASE_REACHABLE: Gauge = "tim.database.reachable" {
        unit: "1",
        description: "1 if the database is reachable",
        attributes: [DATABASE_NAME],
    }

    DATABASE_SNAPSHOT_AGE: Gauge = "tim.database.snapshot.age" {
        unit: "s",
        description: "age of the oldest open snapshot in a PostgreSQL database; 0 without one, and on other engines",
        attributes: [DATABASE_NAME],
    }

    STORAGE_CEILING_USAGE: Gauge = "tim.storage.ceiling.usage" {
        unit: "By",
        description: "total size of attachments or mailboxes, if it has a limit; every node reports the whole cluster",
        attributes: [STORAGE_CEILING],
    }

    STORAGE_CEILING_LIMIT: Gauge = "tim.storage.ceiling.limit" {
        unit: "By",
        description: "`attachments.total_bytes_max` or `mailboxes.total_bytes_max`, unless it is 0",
        attributes: [STORAGE_CEILING],
    }

    STORAGE_KEY_GENERATION: Gauge = "tim.storage.key.generation" {
        unit: "{generation}",
        description: "number of storage keys that this node has loaded",
    }

    STORAGE_KEY_COMPLETED: Gauge = "tim.storage.key.completed_generation" {
        unit: "{generation}",
        description: "oldest storage key that a row may have; below tim.storage.key.generation during a rotation",
        attributes: [DATABASE_NAME],
    }

    STORAGE_KEY_ROWS: Counter = "tim.storage.key.reencrypted_rows" {
        unit: "{row}",
        description: "rows that this node re-encrypted with a new storage key",
        attributes: [DATABASE_NAME],
    }

    STORAGE_COMMIT_DURATION: Histogram = "tim.storage.commit.duration" {
        unit: "s",
        description: "latency of a group commit, including the wait for a connection",
        attributes: [DATABASE_NAME],
    }

    STORAGE_COMMIT_BATCH_SIZE: Histogram = "tim.storage.commit.batch_size" {
        unit: "{message}",
        description: "messages in one group commit",
        attributes: [DATABASE_NAME],
    }

    STORAGE_COMMIT_CACHED: Counter = "tim.storage.commit.cached" {
        unit: "{conversation}",
        description: "conversations whose messages a commit stored in PostgreSQL without reading their state",
    }

    STORAGE_ENTRY_SKIPPED: Counter = "tim.storage.entry.skipped" {
        unit: "{entry}",
        description: "reads that skipped a stored entry because a newer version wrote it",
    }

    JOURNAL_READS: Counter = "tim.journal.reads" {
        unit: "{read}",
        description: "reads of the databases' change journals",
        attributes: [JOURNAL_OUTCOME],
    }

    JOURNAL_LAG: Gauge = "tim.journal.lag" {
        unit: "s",
        description: "time since this node last read a database's change journal",
        attributes: [DATABASE_NAME],
    }

    PARTITION_EPOCH_METRIC: Gauge = "tim.partition.epoch" {
        unit: "1",
        description: "epoch of a range in this node's partition map",
        attributes: [PARTITION_FROM, DATABASE_NAME],
    }

    PARTITION_FENCE_REFUSED: Counter = "tim.partition.fence_refused" {
        unit: "{refusal}",
        description: "operations rejected by a fence because the range has moved or is closing",
    }

    PARTITION_MISSING: Gauge = "tim.partition.missing" {
        unit: "{range}",
        description: "ranges of which no database holds all slots (TIM-S171)",
    }

    REWIND_EPOCH: Gauge = "tim.rewind.epoch" {
        unit: "s",
        description: "Unix time of the latest restore, or failover that may have lost commits; 0 if there has been none",
    }

    REWIND_REPAIR_PROGRESS: Gauge = "tim.rewind.repair.progress" {
        unit: "1",
        description: "progress of the repair after a rewind, from 0 to 1; 1 if none is pending",
    }

    REWIND_OPEN: Gauge = "tim.rewind.open" {
        unit: "{rewind}",
        description: "1 while a rewind is unconfirmed, and for a day after `tim restore` unless it is acknowledged",
    }

    WITHDRAWAL_LOG_SIZE: Gauge = "tim.withdrawal.log.size" {
        unit: "By",
        description: "size of this node's copy of the withdrawal log, which drops its oldest records beyond 128 MiB",
    }

    WITHDRAWAL_LOG_RECORDS: Counter = "tim.withdrawal.log.records" {
        unit: "{record}",
        description: "withdrawals and erasures that this node has logged",
    }

    WITHDRAWAL_REPLAY_PENDING: Gauge = "tim.withdrawal.replay.pending" {
        unit: "{rewind}",
        description: "rewinds whose databases admit no client until the withdrawal log is replayed (TIM-S220, TIM-S221)",
    }

    REWIND_LOST_ACCOUNTS: Gauge = "tim.rewind.account.lost" {
        unit: "{account}",
        description: "hidden accounts of the cluster, which are deleted once the rewind is confirmed",
    }
}
