//! The arguments of `tim takeover`.

use clap::Args;

/// `tim takeover`.
#[derive(Debug, Clone, Args)]
pub struct TakeoverArguments {
    /// Cluster name
    #[arg(value_name = "CLUSTER")]
    pub cluster: String,
    /// Skip the confirmation prompt
    #[arg(long)]
    pub yes: bool,
}
