//! The arguments of `tim acknowledge`, `tim refill` and `tim switchover`.

use crate::quantity::parse_duration;
use clap::Args;
use std::path::PathBuf;
use std::time::Duration;

/// `tim acknowledge`.
#[derive(Debug, Clone, Args)]
pub struct AcknowledgeArguments {
    /// Cluster name
    #[arg(value_name = "CLUSTER")]
    pub cluster: String,
    /// Refuse unless the latest rewind has this epoch
    #[arg(long, value_name = "EPOCH")]
    pub epoch: Option<u64>,
    /// Skip the confirmation prompt
    #[arg(long)]
    pub yes: bool,
    /// Show the rewind without acknowledging it
    #[arg(long)]
    pub dry_run: bool,
}

/// `tim refill`.
#[derive(Debug, Clone, Args)]
pub struct RefillArguments {
    /// Cluster name
    #[arg(value_name = "CLUSTER")]
    pub cluster: String,
    /// Name of the lost database, such as d0
    #[arg(value_name = "DATABASE")]
    pub database: String,
    /// A backup's name, a directory or s3://BUCKET/PREFIX (default: the cluster's backups)
    #[arg(long, value_name = "PLACE")]
    pub from: Option<String>,
    /// Use no backup, and give the ranges back empty
    #[arg(long, conflicts_with = "from")]
    pub accept_loss: bool,
    /// Skip the confirmation prompt of --accept-loss
    #[arg(long)]
    pub yes: bool,
    /// Show the backup that would be used, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// File containing a token with the admin role (default: the cluster's generated token)
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// CA certificates to trust for the admin listener (default: the cluster's own)
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
}

/// `tim switchover`.
#[derive(Debug, Clone, Args)]
pub struct SwitchoverArguments {
    /// Cluster name
    #[arg(value_name = "CLUSTER")]
    pub cluster: String,
    /// Database name, such as d0
    #[arg(value_name = "DATABASE")]
    pub database: String,
    /// How long the announcement holds, at most 1h
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_duration)]
    pub within: Duration,
    /// Withdraw the announcement
    #[arg(long, conflicts_with = "within")]
    pub cancel: bool,
}
