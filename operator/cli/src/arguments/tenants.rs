//! The arguments of `tim tenants`.

use super::admin::AdminOptions;
use clap::{Args, Subcommand};
use std::path::PathBuf;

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
    /// Write a tenant's accounts, rooms, messages and files in the format of tim bulk-import
    #[command(before_help = "\
Examples
  tim tenants export shop shop-export --dry-run
  tim tenants export shop shop-export
Run it again to resume.")]
    Export(TenantExportArguments),
    /// Permanently delete a tenant's accounts, rooms, messages and files
    #[command(before_help = "\
Examples
  tim tenants erase shop --dry-run
  tim tenants erase shop
Run it again to resume.")]
    Erase(TenantEraseArguments),
}

impl TenantsAction {
    pub fn admin(&self) -> &AdminOptions {
        match self {
            Self::Check(admin) => admin,
            Self::Infer(infer) => &infer.admin,
            Self::Export(export) => &export.admin,
            Self::Erase(erase) => &erase.admin,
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

/// `tim tenants export`.
#[derive(Debug, Clone, Args)]
pub struct TenantExportArguments {
    /// The tenant; "" is the default one
    #[arg(value_name = "DOMAIN")]
    pub domain: String,
    /// A new or empty directory, or that of an interrupted export
    #[arg(value_name = "DIRECTORY")]
    pub directory: PathBuf,
    /// Fail unless the export has this format; only the newest one, 4, is written
    #[arg(long, value_name = "VERSION")]
    pub format_version: Option<u64>,
    /// Count the records and files without writing them
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub admin: AdminOptions,
}

/// `tim tenants erase`.
#[derive(Debug, Clone, Args)]
pub struct TenantEraseArguments {
    /// The tenant; "" is the default one
    #[arg(value_name = "DOMAIN")]
    pub domain: String,
    /// Count the accounts and rooms without deleting them
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    /// Return once all deletions have begun
    #[arg(long)]
    pub no_wait: bool,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub admin: AdminOptions,
}
