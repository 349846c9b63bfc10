//! One suite for every engine: what the store promises holds on SQLite, PostgreSQL and MariaDB alike.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::too_many_lines,
    reason = "tests stop at the first surprise, and a scenario is told in one piece"
)]

use tim_test_support::database;

#[path = "suite/support.rs"]
mod support;

#[path = "suite/abandoned.rs"]
mod abandoned;
#[path = "suite/account.rs"]
mod account;
#[path = "suite/account_records.rs"]
mod account_records;
#[path = "suite/annotations.rs"]
mod annotations;
#[path = "suite/append.rs"]
mod append;
#[path = "suite/attachments.rs"]
mod attachments;
#[path = "suite/backup.rs"]
mod backup;
#[path = "suite/binding.rs"]
mod binding;
#[path = "suite/cached.rs"]
mod cached;
#[path = "suite/concurrency.rs"]
mod concurrency;
#[path = "suite/connections.rs"]
mod connections;
#[path = "suite/crash.rs"]
mod crash;
#[path = "suite/encryption.rs"]
mod encryption;
#[path = "suite/erase.rs"]
mod erase;
#[path = "suite/failover.rs"]
mod failover;
#[path = "suite/failures.rs"]
mod failures;
#[path = "suite/federation.rs"]
mod federation;
#[path = "suite/figures.rs"]
mod figures;
#[path = "suite/foreign.rs"]
mod foreign;
#[path = "suite/history.rs"]
mod history;
#[path = "suite/host.rs"]
mod host;
#[path = "suite/hosting_task.rs"]
mod hosting_task;
#[path = "suite/inbox.rs"]
mod inbox;
#[path = "suite/level.rs"]
mod level;
#[path = "suite/mailbox.rs"]
mod mailbox;
#[path = "suite/member_state.rs"]
mod member_state;
#[path = "suite/message_index.rs"]
mod message_index;
#[path = "suite/model.rs"]
mod model;
#[path = "suite/online_migration.rs"]
mod online_migration;
#[path = "suite/outbox.rs"]
mod outbox;
#[path = "suite/poolers.rs"]
mod poolers;
#[path = "suite/push.rs"]
mod push;
#[path = "suite/read.rs"]
mod read;
#[path = "suite/released.rs"]
mod released;
#[path = "suite/repartition.rs"]
mod repartition;
#[path = "suite/replication.rs"]
mod replication;
#[path = "suite/retention.rs"]
mod retention;
#[path = "suite/room.rs"]
mod room;
#[path = "suite/rotation.rs"]
mod rotation;
#[path = "suite/secrets.rs"]
mod secrets;
#[path = "suite/snapshot.rs"]
mod snapshot;
#[path = "suite/upgrade.rs"]
mod upgrade;
