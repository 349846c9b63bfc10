//! The store's tests. Most run on SQLite, PostgreSQL and MariaDB; the cases that need a server are ignored by
//! default.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::too_many_lines,
    reason = "tests panic on failure, and a scenario reads best as one function"
)]

use tim_test_support::database;

mod support;

mod abandoned;
mod account;
mod account_index;
mod account_records;
mod annotations;
mod append;
mod attachments;
mod backup;
mod binding;
mod budget;
mod cached;
mod concurrency;
mod connections;
mod continuity;
mod crash;
mod damaged_heads;
mod encryption;
mod erase;
mod failover;
mod failures;
mod federation;
mod figures;
mod foreign;
mod history;
mod host;
mod hosting_task;
mod import;
mod inbox;
mod invalidations;
mod jobs;
mod journal;
mod level;
mod lists;
mod lost_accounts;
mod mailbox;
mod member_state;
mod message_index;
mod model;
mod names;
mod old_snapshot;
mod online_migration;
mod outbox;
mod packing;
mod plans;
mod poolers;
mod push;
mod reactions;
mod read;
mod released;
mod relocated;
mod repair;
mod repartition;
mod replication;
mod report;
mod retention;
mod rewind;
mod room;
mod rotation;
mod search_filters;
mod secrets;
mod skip;
mod snapshot;
mod unlocked;
mod upgrade;
