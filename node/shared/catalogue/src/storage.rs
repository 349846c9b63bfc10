//! Class S: databases.

use crate::cause::causes;

causes! {
    UNKNOWN_SCHEME = "TIM-S101" {
        name: "unknown_database_scheme",
        reason: "UnknownDatabaseScheme",
        what: "A DSN has an unknown scheme.",
        why: "The supported schemes are sqlite, postgres, postgresql, mysql and mariadb.",
        meaning: "Nothing was changed. The error persists until the DSN is corrected.",
        remedy: "correct the DSN in its Secret",
        severity: Stays,
    }

    SECRET_MISSING = "TIM-S102" {
        name: "database_secret_missing",
        reason: "DatabaseSecretMissing",
        what: "A DSN Secret, or the key within it, does not exist.",
        why: "The Secret has not been applied, or its name or key is different.",
        meaning: "The cluster starts as soon as the Secret is available. No data is lost.",
        remedy: "apply the Secret with the name and key given in databases[].dsnSecretRef; for a missing managed database, follow TIM-K170 instead",
        severity: Retried,
    }

    UNREACHABLE = "TIM-S103" {
        name: "storage_unavailable",
        reason: "DatabaseUnreachable",
        what: "A database is unreachable.",
        why: "It is down, the network is blocking connections, the address is wrong, or TLS verification failed.",
        meaning: "If it serves slots, new messages for them fail with 5103, and those in flight are retried. No acknowledged message is lost, and other databases are unaffected.",
        remedy: "check that the database is running and accepts connections from the nodes",
        severity: Retried,
    }

    ACCESS_DENIED = "TIM-S104" {
        name: "database_access_denied",
        reason: "DatabaseAccessDenied",
        what: "A database denied access.",
        why: "The user or password in the DSN is wrong, the user lacks privileges, or the server blocks the node's host.",
        meaning: "Nothing was changed. The node keeps retrying.",
        remedy: "correct the user and password in the Secret, or grant the missing privileges",
        severity: Retried,
    }

    FOREIGN_CLUSTER = "TIM-S105" {
        name: "database_of_other_cluster",
        reason: "DatabaseOfOtherCluster",
        what: "A database belongs to another cluster.",
        why: "It was bound to a different clusterId on first use.",
        meaning: "The node does not use or modify the database.",
        remedy: "use a separate database for this cluster, or delete the TimCluster and create it again with the clusterId that the database is bound to",
        severity: Stays,
    }

    SCHEMA_TOO_NEW = "TIM-S106" {
        name: "database_schema_too_new",
        reason: "DatabaseSchemaTooNew",
        what: "A database schema is too new for this node.",
        why: "Newer nodes migrated it or raised the cluster's feature level.",
        meaning: "This node does not use or modify the database.",
        remedy: "upgrade this node to the version that the rest of the cluster runs",
        severity: Stays,
    }

    DISK_FULL = "TIM-S107" {
        name: "database_disk_full",
        reason: "DatabaseDiskFull",
        what: "A database is out of space.",
        why: "The volume or the tablespace is full.",
        meaning: "Writes fail until space is available; reads continue. No acknowledged message is lost.",
        remedy: "on PostgreSQL or MySQL, free space on the database server; with SQLite, raise spec.storage.size",
        severity: Retried,
    }

    WRONG_STORAGE_KEY = "TIM-S108" {
        name: "wrong_storage_key",
        reason: "WrongStorageKey",
        what: "A database is encrypted with a different storage key.",
        why: "The storage key Secret was replaced, or belongs to another cluster.",
        meaning: "Nothing was changed. The data is unreadable without the original key.",
        remedy: "restore the Secret that holds the storage key",
        severity: Stays,
    }

    TIMEOUT = "TIM-S109" {
        name: "storage_timeout",
        reason: "DatabaseTimeout",
        what: "A database request timed out.",
        why: "The database is overloaded, or the request is waiting for a lock.",
        meaning: "The node determines whether the write committed before it responds to the sender.",
        remedy: "check the database's load and locks; behind PgBouncer, set server_login_retry = 1 to shorten a failover",
        severity: Retried,
    }

    MALFORMED_DSN = "TIM-S110" {
        name: "database_dsn_malformed",
        reason: "DatabaseDsnMalformed",
        what: "A DSN is invalid.",
        why: "The scheme is supported, but the file, host, port or database name is missing or malformed, or a parameter is not supported.",
        meaning: "Nothing was changed. The error persists until the DSN is corrected.",
        remedy: "use sqlite:PATH, postgres://USER:PASSWORD@HOST:PORT/DATABASE or mysql://USER:PASSWORD@HOST:PORT/DATABASE",
        severity: Stays,
    }

    UNKNOWN_DATABASE = "TIM-S111" {
        name: "database_not_configured",
        reason: "DatabaseNotConfigured",
        what: "The partition map refers to a database that is not configured.",
        why: "Its entry or Secret was removed, or has not reached this node yet.",
        meaning: "Messages for its slots cannot be stored. No acknowledged message is lost.",
        remedy: "add the database and its DSN back to the configuration",
        severity: Retried,
    }

    COMMIT_IN_DOUBT = "TIM-S112" {
        name: "database_commit_in_doubt",
        reason: "DatabaseCommitInDoubt",
        what: "The outcome of a commit is unknown.",
        why: "The database connection was lost during the commit.",
        meaning: "The node checks which messages were stored before it responds to their senders. None are lost or duplicated.",
        remedy: "if this recurs, check the database and the network",
        severity: Retried,
    }

    DATABASE_TWICE = "TIM-S113" {
        name: "database_used_twice",
        reason: "DatabaseUsedTwice",
        what: "A DSN leads to another database of this cluster.",
        why: "A database is bound to its name on first use, and two DSNs are swapped or equal, or the database was renamed.",
        meaning: "Nothing was changed. The database is not used under the second name.",
        remedy: "give each entry in databases the DSN of its own database",
        severity: Stays,
    }

    DAMAGED_ROW = "TIM-S114" {
        name: "database_row_damaged",
        reason: "DatabaseRowDamaged",
        what: "A database row is corrupt.",
        why: "It cannot be decrypted with the storage key, or it is stored in the wrong place.",
        meaning: "The row is not used; nothing was changed.",
        remedy: "check whether another application writes to the database; copy the row from a restored backup, or give it up with tim repair",
        severity: Stays,
    }

    FENCE_REFUSED = "TIM-S115" {
        name: "fence_refused",
        reason: "FenceRefused",
        what: "A slot range's fence (its ownership record in the database) does not match a node's partition map.",
        why: "The range has moved or is about to move, and the node's map is stale.",
        meaning: "Nothing was changed. The node loads the newer map and retries.",
        remedy: "if this persists, check the running repartition",
        severity: Retried,
    }

    ENGINE = "TIM-S116" {
        name: "database_error",
        reason: "DatabaseError",
        what: "A database rejected a statement.",
        why: "The error message quotes the database's reason.",
        meaning: "The transaction was rolled back and will be retried. No acknowledged message is lost.",
        remedy: "check the database log",
        severity: Retried,
    }

    TOO_LARGE = "TIM-S117" {
        name: "row_too_large",
        reason: "RowTooLarge",
        what: "A value is too large to store.",
        why: "A message body or profile exceeds the size that all supported database engines can store.",
        meaning: "Nothing was changed.",
        remedy: "store large content elsewhere and send a link",
        severity: Stays,
    }

    OTHER_ACCOUNT_IDS = "TIM-S118" {
        name: "other_account_ids",
        reason: "OtherAccountIds",
        what: "The account ID settings do not match the accounts in a database.",
        why: "accounts.ids, accounts.salt, accounts.seed or accounts.mask_seed was changed after the first account was created.",
        meaning: "The node does not use or modify the database, because login names would no longer resolve to their accounts.",
        remedy: "restore the previous value; changing these settings requires empty databases",
        severity: Stays,
    }

    READ_ONLY = "TIM-S119" {
        name: "database_read_only",
        reason: "DatabaseReadOnly",
        what: "A database is read-only.",
        why: "The DSN leads to a standby or replica, a failover is in progress, or the server is in read-only mode.",
        meaning: "Writes fail, and the node reconnects until it reaches a server that accepts them. Reads continue on a primary in read-only mode, but not on a standby. Other databases are unaffected.",
        remedy: "complete the failover, point the DSN at the primary, or end the server's read-only mode",
        severity: Retried,
    }

    ROW_TOO_NEW = "TIM-S120" {
        name: "database_row_too_new",
        reason: "DatabaseRowTooNew",
        what: "A database row was written by a newer version.",
        why: "Its format or entry kind is unknown to this node.",
        meaning: "The row is left unchanged. Delivery and history skip such an entry; other operations that need the row fail.",
        remedy: "upgrade this node to the version that wrote the row",
        severity: Stays,
    }

    DATABASE_IN_USE = "TIM-S121" {
        name: "database_in_use",
        reason: "DatabaseInUse",
        what: "A database that is still in use cannot be removed.",
        why: "It holds a slot range, or is the source or target of an unfinished repartition.",
        meaning: "Nodes keep using it and close it once it is unused. A standalone node that restarts without it cannot serve its slots.",
        remedy: "move its ranges with tim move and let repartitions finish, or add the database back",
        severity: Stays,
    }

    ATTACHMENT_STORE = "TIM-S122" {
        name: "attachment_store_failed",
        reason: "AttachmentStoreFailed",
        what: "The attachment store has failed.",
        why: "The directory or bucket is missing, full or unreachable, the credentials are unreadable or were refused, or a file is missing or damaged.",
        meaning: "Uploads or downloads fail. Messages are not affected, and deletions are retried.",
        remedy: "correct the bucket and its access keys, or the attachment directory; the node's log has the details",
        severity: Stays,
    }

    KEY_RING_INCOMPLETE = "TIM-S123" {
        name: "storage_key_ring_incomplete",
        reason: "StorageKeyRingIncomplete",
        what: "The storage key file lacks a key that the cluster uses.",
        why: "A rotation has not reached this node's file yet, the file comes from an older backup, a line was changed or removed, or the key was retired too early.",
        meaning: "Nothing was changed. A running node keeps the keys that it has loaded. A node without the key does not use the database.",
        remedy: "restore the complete storage.key, with its lines in their original order, or lower trust.retired_storage_keys",
        severity: Stays,
    }

    COMMIT_STALLED = "TIM-S124" {
        name: "commit_stalled",
        reason: "CommitStalled",
        what: "Commits are waiting on the database server.",
        why: "A required synchronous standby is missing, or the disk has stalled.",
        meaning: "Messages for its slots fail, and reads continue. Waiting commits count against storage.connections_max, and complete when the wait ends.",
        remedy: "restore the standby or the disk, or change the server's synchronous replication settings; do not cancel the waiting sessions",
        severity: Retried,
    }

    UNSUPPORTED_SERVER = "TIM-S125" {
        name: "unsupported_database_server",
        reason: "UnsupportedDatabaseServer",
        what: "The database server is not supported.",
        why: "It speaks the protocol of PostgreSQL or MySQL, but its locks or isolation cannot protect a partition.",
        meaning: "Nothing was changed. The database is not used.",
        remedy: "use PostgreSQL, MySQL or MariaDB with a single writer, and add databases to grow",
        severity: Stays,
    }

    BACKUP_REQUEST_INVALID = "TIM-S150" {
        name: "backup_request_invalid",
        reason: "BackupRequestInvalid",
        what: "The backup request is invalid.",
        why: "The node has no [backup] section, or the name or place of the backup is malformed.",
        meaning: "Nothing was changed.",
        remedy: "configure backup.directory or backup.s3, and use a name of letters, digits, hyphens, underscores and dots",
        severity: Stays,
    }

    BACKUP_PLACE_IN_USE = "TIM-S151" {
        name: "backup_place_in_use",
        reason: "BackupPlaceInUse",
        what: "The place of the backup is in use.",
        why: "It holds a complete backup, or files that are not part of a backup.",
        meaning: "Nothing was overwritten or deleted.",
        remedy: "choose another name or an empty place",
        severity: Stays,
    }

    BACKUP_STORE = "TIM-S152" {
        name: "backup_store_failed",
        reason: "BackupStoreFailed",
        what: "The directory or bucket of the backup failed.",
        why: "It is unreachable or full, or it refused the request.",
        meaning: "The operation stopped. An incomplete backup has no manifest and cannot be restored.",
        remedy: "check the path or the S3 settings, the permissions and the free space, then retry",
        severity: Retried,
    }

    BACKUP_BUSY = "TIM-S153" {
        name: "backup_busy",
        reason: "BackupBusy",
        what: "The node is busy with another backup.",
        why: "A node takes one backup at a time, and does not start one that it is deleting.",
        meaning: "Nothing was changed.",
        remedy: "retry when the other operation has finished",
        severity: Retried,
    }

    BACKUP_DAMAGED = "TIM-S154" {
        name: "backup_damaged",
        reason: "BackupDamaged",
        what: "The backup is damaged.",
        why: "One of its files is missing, truncated or modified.",
        meaning: "A restore refuses it before it writes anything, unless --skip-damaged is set. A file in .shared affects every backup that uses it.",
        remedy: "take a new backup if the cluster still exists; otherwise replace the file from a copy, use another backup, or restore the rest with --skip-damaged or spec.restore.skipDamaged",
        severity: Stays,
    }

    BACKUP_KEY_MISSING = "TIM-S155" {
        name: "backup_key_missing",
        reason: "BackupKeyMissing",
        what: "The storage key does not open the backup.",
        why: "The key file belongs to another cluster, predates a rotation, or has the needed key retired.",
        meaning: "Nothing was changed.",
        remedy: "use the latest storage.key of the cluster that was backed up, and lower trust.retired_storage_keys if it is set",
        severity: Stays,
    }

    BACKUP_INCOMPATIBLE = "TIM-S156" {
        name: "backup_incompatible",
        reason: "BackupIncompatible",
        what: "The backup does not fit this version or configuration.",
        why: "It needs another version, other account ID settings, an attachment store, or the original data centre or federation identity.",
        meaning: "Nothing was changed.",
        remedy: "use the version and the settings of the cluster that was backed up",
        severity: Stays,
    }

    RESTORE_TARGET_NOT_EMPTY = "TIM-S157" {
        name: "restore_target_not_empty",
        reason: "RestoreTargetNotEmpty",
        what: "A database to restore into is not empty.",
        why: "A cluster has already used it.",
        meaning: "Nothing was overwritten.",
        remedy: "create empty databases, put their DSNs in the place of the old ones, and keep the old databases until the restore is complete",
        severity: Stays,
    }

    RESTORE_UNFINISHED = "TIM-S158" {
        name: "restore_unfinished",
        reason: "RestoreUnfinished",
        what: "A database or a local directory holds an unfinished restore.",
        why: "The restore is still running, was interrupted or has failed.",
        meaning: "Nodes do not serve from the database, and tim up creates no cluster in the directory, until a restore completes.",
        remedy: "wait for the restore, or run it again; to abandon it, drop and recreate the databases",
        severity: Stays,
    }

    BACKUP_NOT_FOUND = "TIM-S159" {
        name: "backup_not_found",
        reason: "BackupNotFound",
        what: "There is no complete backup at this place.",
        why: "The place is wrong, or the backup is still running, was interrupted or was deleted.",
        meaning: "Nothing was changed.",
        remedy: "specify the directory or prefix that contains manifest.jsonl",
        severity: Stays,
    }

    BACKUP_NO_SNAPSHOT = "TIM-S160" {
        name: "backup_no_snapshot",
        reason: "BackupNoSnapshot",
        what: "The backup could not take a consistent snapshot.",
        why: "A database that holds a range is unreachable, or did not pause its writes in time.",
        meaning: "No backup was written. Chat is unaffected.",
        remedy: "check the databases with tim status, then retry",
        severity: Retried,
    }

    RESTORE_FAILED = "TIM-S161" {
        name: "restore_failed",
        reason: "RestoreFailed",
        what: "The restore did not complete.",
        why: "The rows read back differ from the backup, or another process took over the restore.",
        meaning: "Nodes do not serve from the databases until a restore completes.",
        remedy: "check that nothing else writes to the databases, then run the restore again",
        severity: Stays,
    }

    BACKUP_INTERRUPTED = "TIM-S162" {
        name: "backup_interrupted",
        reason: "BackupInterrupted",
        what: "A backup, verification or restore was interrupted.",
        why: "The process received SIGTERM or SIGINT.",
        meaning: "An incomplete backup cannot be restored, and an incomplete restore is not served.",
        remedy: "run the command again",
        severity: Retried,
    }

    BACKUP_LACKS_DATA = "TIM-S165" {
        name: "backup_lacks_data",
        reason: "BackupLacksData",
        what: "The backup lacks data that the cluster had already lost.",
        why: "A database was lost, files were missing from the attachment store, files or rows did not decrypt, conversations disagreed with their messages, or a table had lost a key or a unique index. The log of the backup names the first ones.",
        meaning: "The backup is kept and restores everything else, unless its log has TIM-S251. An earlier backup may still have the data.",
        remedy: "keep the earlier backups; put back what the log names, or give rows up with tim repair; then back up again",
        severity: Stays,
    }

    ATTACHMENT_BUCKET_NOT_LISTABLE = "TIM-S166" {
        name: "attachment_bucket_not_listable",
        reason: "AttachmentBucketNotListable",
        what: "The attachment bucket denies access to a file that does not exist.",
        why: "The credentials lack s3:ListBucket, without which AWS responds with 403 instead of 404.",
        meaning: "Uploads and downloads work. A backup fails if an attachment is deleted while it runs, and a resumable upload that has lost a part cannot restart.",
        remedy: "grant s3:ListBucket on the attachment bucket; the node checks again within 5 minutes",
        severity: Stays,
    }

    REWOUND = "TIM-S170" {
        name: "database_rewound",
        reason: "DatabaseRewound",
        what: "A database has gone back in time, or may have.",
        why: "It was restored or has failed over. It lacks an acknowledged commit, or the last commits of a failed node cannot be checked.",
        meaning: "Its latest commits may be lost. Chat continues. Until the nodes have repaired the cluster, no account can be created, and no backup or repartition can start.",
        remedy: "correct the DSN if it leads to an old copy; otherwise wait for the repair, and run tim acknowledge",
        severity: Retried,
    }

    RANGE_MISSING = "TIM-S171" {
        name: "range_missing",
        reason: "RangeMissing",
        what: "No database holds a slot range.",
        why: "A DSN leads to the wrong database, or the database went back to a time before a repartition whose source has been cleaned.",
        meaning: "Requests for these slots fail, and other slots are served. The repair after a rewind waits, so no account can be created.",
        remedy: "correct the DSN; or restore the range's database to a time after the repartition, or its source to a time before the cleanup, and declare the restore",
        severity: Stays,
    }

    SERVER_CHANGED = "TIM-S172" {
        name: "database_server_changed",
        reason: "DatabaseServerChanged",
        what: "A database has failed over or was restored, and has not been checked yet.",
        why: "Another server holds it, or it lacks commits that a node has seen.",
        meaning: "It is not used until a node has checked it, normally within a second.",
        remedy: "retry; if no node is running, start one",
        severity: Retried,
    }

    DATABASE_EMPTY = "TIM-S173" {
        name: "database_empty",
        reason: "DatabaseEmpty",
        what: "A database that should hold data is empty or only partly loaded.",
        why: "Its DSN is wrong, its server has lost its volume, or a dump or a refill is unfinished.",
        meaning: "The node does not use or modify it. It opens the database once the data is complete.",
        remedy: "correct the DSN, or wait for the dump; if the data is lost, run tim refill CLUSTER DATABASE",
        severity: Stays,
    }

    SERVERS_DIFFER = "TIM-S174" {
        name: "database_servers_differ",
        reason: "DatabaseServersDiffer",
        what: "A DSN leads to another server or copy than the one that the cluster uses.",
        why: "A former primary accepts writes again, a changed DSN has not reached every node, or it leads to a copy that has run as another cluster.",
        meaning: "This node does not use that server.",
        remedy: "stop the former primary, and give all nodes the same DSN; to use an outdated host, list only that host",
        severity: Retried,
    }

    REWIND_UNCONFIRMED = "TIM-S175" {
        name: "rewind_unconfirmed",
        reason: "RewindUnconfirmed",
        what: "An operation waits until a rewind is confirmed.",
        why: "A database has gone back in time, and the newer one may still return.",
        meaning: "Nothing is deleted because of the rewind, and no range moves from or to that database. Chat continues.",
        remedy: "correct the DSN if it leads to an old copy; otherwise run tim acknowledge",
        severity: Retried,
    }

    CONNECTION_LIMIT = "TIM-S176" {
        name: "database_connection_limit",
        reason: "DatabaseConnectionLimit",
        what: "A database server has no connection left for a node.",
        why: "The nodes' pools and other clients together have reached the limit of the server or the user.",
        meaning: "The node keeps retrying, and the other nodes give up some of their connections. No acknowledged message is lost.",
        remedy: "raise the server's connection limit, or lower storage.connections_max",
        severity: Retried,
    }

    CONTINUITY_ASSUMED = "TIM-S177" {
        name: "continuity_assumed",
        reason: "ContinuityAssumed",
        what: "Nodes cannot tell whether a database's new server has the last commits of a node.",
        why: "That node has crashed or does not respond. The previous server had synchronous standbys, or the switchover was announced.",
        meaning: "Nodes use the new server and declare no rewind. If it was lagging, that node's last commits are lost.",
        remedy: "check that the promoted standby was synchronous or had caught up; if not, run tim declare-restore with its DSN",
        severity: Stays,
    }

    SEQUENCE_BEHIND = "TIM-S179" {
        name: "journal_sequence_behind",
        reason: "JournalSequenceBehind",
        what: "The sequence of a database's journal is behind its rows, and the nodes may not advance it.",
        why: "Logical replication has copied the tables without the sequence, and the nodes' role lacks privileges on it.",
        meaning: "The database is not used, because nodes would overlook its changes.",
        remedy: "as the owner, run GRANT USAGE, UPDATE ON SEQUENCE tim_journal_id_seq TO the nodes' role",
        severity: Retried,
    }

    OLD_SNAPSHOT = "TIM-S183" {
        name: "old_snapshot",
        reason: "OldSnapshot",
        what: "A snapshot has been open in a database for more than 30 minutes.",
        why: "A dump, a backup, a forgotten transaction or a query on a standby keeps PostgreSQL from removing old row versions.",
        meaning: "Chat works, but busy conversations get slower and the database grows until the snapshot ends.",
        remedy: "let the named process finish, or end it with SELECT pg_terminate_backend(PID)",
        severity: Retried,
    }

    PROTECTION_OMITTED = "TIM-S190" {
        name: "protection_omitted",
        reason: "ProtectionOmitted",
        what: "The configuration omits a setting that protects the stored data.",
        why: "A database or backup records a key such as tenants.enabled, and no source sets it.",
        meaning: "The data is not served or restored, because the key's default would expose or delete some of it.",
        remedy: "add the key again, or set it to its off value to give up the protection",
        severity: Stays,
    }

    PROTECTION_UNRECORDED = "TIM-S191" {
        name: "protection_unrecorded",
        reason: "ProtectionUnrecorded",
        what: "A node cannot record the settings that protect the stored data.",
        why: "For a minute, another node has been unreachable or has lacked one of them.",
        meaning: "The settings apply on this node. Until a key is recorded, a configuration that omits it is not refused.",
        remedy: "finish or revert the rollout, and start or remove the unreachable nodes",
        severity: Retried,
    }

    SLOW_COMMITS = "TIM-S197" {
        name: "slow_commits",
        reason: "SlowCommits",
        what: "A database is slow.",
        why: "For 15 s, most of a node's commits have taken more than 250 ms.",
        meaning: "Messages for its slots are delayed; none is lost.",
        remedy: "check the database's load, disk, locks and standbys, and the node's CPU and storage.connections_max",
        severity: Retried,
    }

    TABLE_NOT_DURABLE = "TIM-S200" {
        name: "table_not_durable",
        reason: "TableNotDurable",
        what: "A table would not survive a crash of its database server.",
        why: "The table is unlogged on PostgreSQL, or has a storage engine without transactions on MySQL or MariaDB.",
        meaning: "Chat works, but a crash or a failover can empty the table. Cutovers and cleanups that depend on it wait, and backups and restores fail.",
        remedy: "run ALTER TABLE NAME SET LOGGED on PostgreSQL, or ALTER TABLE NAME ENGINE=InnoDB on MySQL and MariaDB",
        severity: Stays,
    }

    TABLE_FILTERED = "TIM-S201" {
        name: "table_filtered",
        reason: "TableFiltered",
        what: "Row-level security can hide rows of a table.",
        why: "Row-level security is enabled on the table, and applies to the role in the DSN.",
        meaning: "A copy could lack rows, so backups, restores and exports fail, and repartitions wait.",
        remedy: "run ALTER TABLE NAME DISABLE ROW LEVEL SECURITY, or ALTER ROLE NAME BYPASSRLS",
        severity: Stays,
    }

    TABLE_REPLACED = "TIM-S202" {
        name: "table_replaced",
        reason: "TableReplaced",
        what: "A table was replaced while a snapshot began.",
        why: "A tool such as pg_repack has rebuilt the table, so the snapshot may not see its rows.",
        meaning: "Nothing was copied from that snapshot. The job takes a new one.",
        remedy: "if it persists, pause the tool that rebuilds tables",
        severity: Retried,
    }

    RESTORE_SKIPPED_DAMAGE = "TIM-S205" {
        name: "restore_skipped_damage",
        reason: "RestoreSkippedDamage",
        what: "The restore left out damaged parts of the backup.",
        why: "Files of the backup were missing, truncated or modified, and the restore was told to skip them.",
        meaning: "The cluster has everything else, and can start. The log of the restore names what it lacks.",
        remedy: "keep the backup, and read the restore's log and the backup guide's section on damage before you admit users; if rows were skipped, run tim repair",
        severity: Stays,
    }

    RESTORE_SKIP_REFUSED = "TIM-S206" {
        name: "restore_skip_refused",
        reason: "RestoreSkipRefused",
        what: "The damage to the backup goes beyond attachments.",
        why: "Rows are damaged. Missing messages can stop delivery in their conversations, and missing accounts, blocks or bans can widen access.",
        meaning: "The restore has written no row or file.",
        remedy: "use another backup, or read the backup guide's section on damage and use --skip-damaged=all or spec.restore.skipDamaged: All",
        severity: Stays,
    }

    CONVERSATION_DAMAGED = "TIM-S207" {
        name: "conversation_damaged",
        reason: "ConversationDamaged",
        what: "The rows of a conversation disagree or are damaged.",
        why: "A row does not decrypt, or a table has lost rows or is older than the others, as after a partial restore or a change by another program.",
        meaning: "Other conversations are not affected. A missing or outdated head is rebuilt from the messages, but a lost friendship or block is not.",
        remedy: "find out what has changed the tables; tim repair --dry-run lists the damaged and missing messages, and tim repair gives them up",
        severity: Stays,
    }

    COMMITS_NOT_FLUSHED = "TIM-S210" {
        name: "commits_not_flushed",
        reason: "CommitsNotFlushed",
        what: "A database server acknowledges commits before they are on its disk.",
        why: "A setting of the server turns the flush of its log off, and a session cannot override it.",
        meaning: "Messaging continues, but a crash of the server or its machine can lose acknowledged messages.",
        remedy: "set fsync = on in PostgreSQL, or innodb_flush_log_at_trx_commit = 1 and sync_binlog = 1 in MySQL and MariaDB",
        severity: Stays,
    }

    OLDER_NODE_RUNS = "TIM-S211" {
        name: "older_node_runs",
        reason: "OlderNodeRuns",
        what: "This node cannot join a running cluster below feature level 7.",
        why: "A node of 0.7.0 or older is running, or a hold or another data centre keeps nodes of 0.8.0 at a lower level.",
        meaning: "This node changes no data and is not ready. The other nodes keep serving.",
        remedy: "return this node to its previous version, upgrade to 0.8.0 without upgrade.hold_feature_level and wait for level 7; or stop all nodes, and then start them with this version",
        severity: Stays,
    }

    REPLAY_PENDING = "TIM-S220" {
        name: "replay_pending",
        reason: "ReplayPending",
        what: "A database admits no client until the withdrawal log has been replayed.",
        why: "It was restored or has lost commits, and so may lack bans, deletions, new passwords and other withdrawals.",
        meaning: "Requests for its accounts and conversations fail, usually for seconds. Other databases keep serving.",
        remedy: "retry; if tim status reports that the withdrawal log may be incomplete, run tim acknowledge to accept that",
        severity: Retried,
    }

    WITHDRAWALS_INCOMPLETE = "TIM-S221" {
        name: "withdrawals_incomplete",
        reason: "WithdrawalsIncomplete",
        what: "Some withdrawals may not be repeated, because the withdrawal log is missing or may be incomplete.",
        why: "The log begins too late, or a node that wrote it is absent, also one of an earlier restore. As advice: an account has exceeded its share, or no peer has a lost event.",
        meaning: "Banned or deleted accounts, old passwords and erased messages may have returned. Unless this is only advice, the database serves no client until that is accepted.",
        remedy: "start the absent nodes with their volumes, or run tim acknowledge to accept it and then repeat the missing bans and deletions",
        severity: Stays,
    }

    WITHDRAWAL_LOG_UNWRITABLE = "TIM-S222" {
        name: "withdrawal_log_unwritable",
        reason: "WithdrawalLogUnwritable",
        what: "The withdrawal log cannot be written or copied.",
        why: "The node's volume is full or read-only, or the place of the backups rejects the copy.",
        meaning: "Withdrawals still take effect. After a restore, clients may stay out until an administrator accepts an incomplete log.",
        remedy: "free space on the node's volume, or check the backup bucket and its credentials",
        severity: Retried,
    }

    CLUSTER_HELD_DATA = "TIM-S224" {
        name: "cluster_held_data",
        reason: "ClusterHeldData",
        what: "The databases are empty, but the cluster has held data.",
        why: "Their volumes are lost, or the DSNs lead to other databases.",
        meaning: "Nodes create no tables and admit no client, so nobody can register the names of the lost accounts.",
        remedy: "correct the DSNs, or restore a backup; to start empty instead, delete the file that the message names, or on Kubernetes run kubectl annotate secret NAME-storage timcluster.io/held-data-, with NAME-ca if spec.storageKeySecretRef is set",
        severity: Stays,
    }

    ATTACHMENT_STORE_FOREIGN = "TIM-S225" {
        name: "attachment_store_foreign",
        reason: "AttachmentStoreForeign",
        what: "The attachment store belongs to another cluster.",
        why: "This cluster is a restore, a clone or a new one with that cluster's store, or that cluster has taken the store over.",
        meaning: "Downloads work. Uploads fail, and no file is deleted.",
        remedy: "if this cluster replaces the other, stop that one and run tim takeover CLUSTER; otherwise give this cluster a store of its own",
        severity: Stays,
    }

    ATTACHMENT_STORE_UNCONFIRMED = "TIM-S226" {
        name: "attachment_store_unconfirmed",
        reason: "AttachmentStoreUnconfirmed",
        what: "The attachment store has files, but no recorded owner.",
        why: "Release 0.8.0 or an older one has written them, or they were copied without the object named owner.",
        meaning: "This is advice, and does not affect health. Uploads and downloads work. A deleted attachment loses its key at once, but its encrypted file stays until the ownership is confirmed.",
        remedy: "make sure that this cluster is the original and no staging copy, and run tim takeover CLUSTER",
        severity: Stays,
    }

    RESTORE_STORE_FOREIGN = "TIM-S227" {
        name: "restore_store_foreign",
        reason: "RestoreStoreForeign",
        what: "A restore cannot write files to an attachment store that belongs to another cluster.",
        why: "The store lacks files of the backup. Its owner has deleted them, or never had them.",
        meaning: "The restore writes nothing there. In the original's store, it leaves those files out and continues. In any other, it fails.",
        remedy: "to get every file of the backup, restore with an empty attachment store, such as a new prefix or directory",
        severity: Stays,
    }

    REFILL_REFUSED = "TIM-S228" {
        name: "refill_refused",
        reason: "RefillRefused",
        what: "The database cannot be refilled now.",
        why: "It is not empty, is unreachable or is still used by a node, the control group has no leader, or this node is refilling another one.",
        meaning: "Nothing was changed.",
        remedy: "give the database an empty, reachable server, and wait until tim status shows it as lost",
        severity: Stays,
    }

    REFILL_NO_BACKUP = "TIM-S229" {
        name: "refill_no_backup",
        reason: "RefillNoBackup",
        what: "No backup can refill the database.",
        why: "The place has no whole backup of this cluster with the database's slots, or no place is configured.",
        meaning: "Nothing was changed. The other databases keep serving.",
        remedy: "name a backup with --from, or give up the data with --accept-loss",
        severity: Stays,
    }

    ATTACHMENT_STORE_LOST = "TIM-S234" {
        name: "attachment_store_lost",
        reason: "AttachmentStoreLost",
        what: "The attachment store is empty, but the databases have records of stored files.",
        why: "Its bucket or volume is lost or not mounted, or the configuration names another one.",
        meaning: "Uploads fail, and no file is deleted. Messages without attachments are not affected.",
        remedy: "correct the store's settings, or put its files back with the object named owner; to give the files up, run tim takeover CLUSTER",
        severity: Stays,
    }

    RESTORE_DOES_NOT_FIT = "TIM-S235" {
        name: "restore_does_not_fit",
        reason: "RestoreDoesNotFit",
        what: "The backup does not fit into the databases.",
        why: "Its rows would fill a database beyond 90 % of its capacity, however the slots are divided.",
        meaning: "Nothing was written. Managed databases are added up to maxCount, and the restore is then retried.",
        remedy: "raise managedDatabases.maxCount or the capacity, or add databases to spec.databases",
        severity: Stays,
    }

    PRIMARY_KEY_MISSING = "TIM-S239" {
        name: "primary_key_missing",
        reason: "PrimaryKeyMissing",
        what: "A table has lost its primary key, and may have several rows for one key.",
        why: "The key was dropped, or a tool has copied the table without it.",
        meaning: "Writes to the table may fail. A backup completes, and counts the table as one damaged row. A restore keeps the newest row of each key.",
        remedy: "take a backup and restore it into empty databases; or delete all but the highest version of each key, and add the primary key again",
        severity: Stays,
    }

    RECOVERY_KEY_UNUSABLE = "TIM-S240" {
        name: "recovery_key_unusable",
        reason: "RecoveryKeyUnusable",
        what: "A backup cannot encrypt the cluster's keys to the recovery key.",
        why: "The public recovery key is malformed, or a key file of the node is unreadable or lacks a key that is in use.",
        meaning: "The backup completes, but only a copy of the storage key opens it.",
        remedy: "repair the key that the log names, or run tim backup create-key with --replace; then back up again",
        severity: Stays,
    }

    SPACE_LEFT_TO_CHAT = "TIM-S243" {
        name: "space_left_to_chat",
        reason: "SpaceLeftToChat",
        what: "A job that writes in bulk waits for disk space.",
        why: "The disk of a database, or of the attachments, has no room for the job beside the reserve for chat, which is 64 MiB to 1 GiB.",
        meaning: "Chat can use the remaining space. The job keeps its progress, and continues within ten minutes once there is room. tim bulk-import waits for up to 15 minutes.",
        remedy: "enlarge that disk, free space on it, or move a part of a database with tim split",
        severity: Stays,
    }

    DAMAGE_FOUND = "TIM-S244" {
        name: "damage_found",
        reason: "DamageFound",
        what: "The databases have damaged or missing rows that were not repaired.",
        why: "The repair was a dry run, or the rows are not messages, or their key is unknown.",
        meaning: "Requests that need these rows fail, and backups lack them. The repair's log names the first ones.",
        remedy: "copy the rows from a restored backup, or give them up with tim repair; add --all for rows that are not messages or have an unknown key",
        severity: Stays,
    }

    COMMIT_LOSS_NOT_ACCEPTED = "TIM-S248" {
        name: "commit_loss_not_accepted",
        reason: "CommitLossNotAccepted",
        what: "A database server acknowledges commits before they are on its disk, and no administrator has accepted that.",
        why: "A setting of the server turns the flush of its log off, and a session cannot override it.",
        meaning: "The database gets no further slots. It serves those that it has, but a crash of the server or its machine can lose acknowledged messages.",
        remedy: "set fsync = on in PostgreSQL, or innodb_flush_log_at_trx_commit = 1 and sync_binlog = 1 in MySQL and MariaDB; or set acceptCommitLoss: true in its entry of spec.databases",
        severity: Stays,
    }

    UNIQUE_INDEX_VIOLATED = "TIM-S251" {
        name: "unique_index_violated",
        reason: "UniqueIndexViolated",
        what: "A table has lost a unique index, and has rows that the index would refuse.",
        why: "The index was dropped, or a tool has copied the table without it.",
        meaning: "A backup completes, and counts the index as one damaged row. Its restore fails.",
        remedy: "keep the earlier backups; delete all but the first of those rows, create the index again, run tim repair, and back up again",
        severity: Stays,
    }

    DATABASE_FILE_GONE = "TIM-S255" {
        name: "database_file_gone",
        reason: "DatabaseFileGone",
        what: "The file of an open SQLite database is gone.",
        why: "It was moved, deleted or replaced while the node was running.",
        meaning: "The node has closed the database, and opens it again once a file is there. Other databases keep serving.",
        remedy: "put the file back, after its -wal file; if it is lost, run tim refill CLUSTER DATABASE --from BACKUPS",
        severity: Stays,
    }

    RESTORE_ORIGIN_AMBIGUOUS = "TIM-S260" {
        name: "restore_origin_ambiguous",
        reason: "RestoreOriginAmbiguous",
        what: "A restore of the newest backup has found backups of several clusters.",
        why: "A cluster of that name was restored or created again, or runs in several Kubernetes clusters.",
        meaning: "Nothing is restored, because the newest backup may be that of a copy or of an empty cluster.",
        remedy: "add one of the listed IDs, as in spec.restore.from: NAMESPACE.NAME/ID, or name one backup",
        severity: Stays,
    }
    IMPORT_AWAITS_CAPACITY = "TIM-S265" {
        name: "import_awaits_capacity",
        reason: "ImportAwaitsCapacity",
        what: "An import waits for room in a database.",
        why: "The database's data has reached 95 % of its capacity. The rest is left to chat.",
        meaning: "The batch is not imported. tim bulk-import repeats it for up to 6 hours, while the operator adds databases and moves data.",
        remedy: "wait while tim status shows progress; otherwise raise managedDatabases.maxCount, add a database, or enlarge a disk and raise its capacity",
        severity: Stays,
    }

    REFILL_RANGES_UNKNOWN = "TIM-S270" {
        name: "refill_ranges_unknown",
        reason: "RefillRangesUnknown",
        what: "The database cannot be refilled, because no running node knows its ranges.",
        why: "It was lost before the control group had recorded the partition map, or the nodes have lost their volumes too.",
        meaning: "Nothing was changed.",
        remedy: "check the DSN, and start any absent node that still has its volume; otherwise restore the whole backup, or create the cluster again if there is none",
        severity: Stays,
    }
}
