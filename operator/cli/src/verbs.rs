//! The subcommands, one module each.

pub mod accounts;
pub mod backup;
pub mod backup_kubernetes;
pub mod bots;
pub mod bulk_import;
pub mod completion;
pub mod database;
pub mod down;
pub mod explain;
pub mod help;
pub mod invitations;
pub mod logs;
pub mod man;
pub mod rebalance;
pub mod recover;
pub mod repartition;
pub mod replace;
pub mod report;
pub mod rotate;
pub mod scale;
pub mod secret;
pub mod status;
pub mod tenants;
pub mod up;
pub mod url;
pub mod version;
