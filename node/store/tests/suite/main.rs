//! One suite for every engine: what the store promises holds on SQLite, PostgreSQL and MariaDB alike.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::too_many_lines,
    reason = "tests stop at the first surprise, and a scenario is told in one piece"
)]

use tim_test_support::database;

mod support;

mod abandoned;
mod account;
mod account_records;
mod annotations;
mod append;
mod attachments;
mod backup;
mod binding;
mod cached;
mod concurrency;
mod connections;
mod crash;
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
mod inbox;
mod level;
mod mailbox;
mod member_state;
mod message_index;
mod model;
mod online_migration;
mod outbox;
mod plans;
mod poolers;
mod push;
mod read;
mod released;
mod repartition;
mod replication;
mod retention;
mod room;
mod rotation;
mod secrets;
mod snapshot;
mod upgrade;
