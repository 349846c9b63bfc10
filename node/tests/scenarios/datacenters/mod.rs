//! Several clusters that serve one set of users.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests")]

mod accounts;
mod failover;
mod files;
mod invitation_links;
mod link;
mod registration;
mod repair;
mod replication;
mod sessions;
