//! The arguments of `tim tenants`.

use super::admin::AdminOptions;
use clap::{Args, Subcommand};

/// `tim tenants`.
#[derive(Debug, Clone, Args)]
pub struct TenantsArguments {
    #[command(subcommand)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub action: TenantsAction,
}

/// The subcommands of `tim tenants`.
#[derive(Debug, Clone, Subcommand)]
pub enum TenantsAction {
    /// List the relations between domains; exit with 3 if there are any
    #[command(before_help = "\
Examples
  tim tenants check
  tim tenants check --output json
  tim tenants check --url https://chat.example:5082 --token-file admin.token")]
    Check(AdminOptions),
    /// Record the domains of older accounts from their stored messages
    #[command(before_help = "\
Examples
  tim tenants infer --dry-run
  tim tenants infer")]
    Infer(InferArguments),
}

impl TenantsAction {
    pub fn admin(&self) -> &AdminOptions {
        match self {
            Self::Check(admin) => admin,
            Self::Infer(infer) => &infer.admin,
        }
    }
}

/// `tim tenants infer`.
#[derive(Debug, Clone, Args)]
pub struct InferArguments {
    /// List the domains without recording them
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub admin: AdminOptions,
}
