//! The arguments of `tim acknowledge` and `tim switchover`.

use crate::quantity::parse_duration;
use clap::Args;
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
