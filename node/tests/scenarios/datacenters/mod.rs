//! Several clusters that serve one set of users.

mod accounts;
mod failover;
mod link;
mod repair;
mod replication;
mod sessions;
