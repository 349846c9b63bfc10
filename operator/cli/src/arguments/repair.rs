//! The arguments of `tim repair` and `tim declare-restore`.

use clap::Args;
use std::path::PathBuf;

/// `tim repair`.
#[derive(Debug, Clone, Args)]
pub struct RepairArguments {
    /// Cluster name
    #[arg(value_name = "CLUSTER")]
    pub cluster: String,
    /// Also delete damaged rows that are not messages, and rows whose key is unknown
    #[arg(long)]
    pub all: bool,
    /// Instead, let a repartition clean up although its target DATABASE has lost rows (TIM-R142)
    #[arg(long, value_name = "DATABASE", conflicts_with_all = ["dry_run", "all"])]
    pub accept_target: Option<String>,
    /// Skip the confirmation prompt
    #[arg(long)]
    pub yes: bool,
    /// List the damage without repairing it
    #[arg(long)]
    pub dry_run: bool,
}

/// `tim declare-restore`.
#[derive(Debug, Clone, Args)]
pub struct DeclareRestoreArguments {
    /// File containing the restored database's DSN, or /dev/stdin
    #[arg(long, value_name = "FILE")]
    pub dsn_file: PathBuf,
}
