//! Several clusters that serve one set of users.

mod accounts;
mod link;
mod repair;
mod sessions;
mod failover;
mod replication;
