//! The arguments of `tim bulk-import`.

use super::admin::AdminOptions;
use clap::Args;
use std::path::PathBuf;
use tim_config::text::{self, Encoding};
use tim_import_format::Late;
use tim_import_tables::{DateOrder, Kind};

/// `tim bulk-import`.
#[derive(Debug, Clone, Args)]
pub struct BulkImportArguments {
    /// Records as JSON Lines, or tables as CSV or JSON; use - for JSON Lines on standard input
    #[arg(value_name = "FILE", required_unless_present = "tim_config")]
    pub files: Vec<PathBuf>,
    /// Read the databases of the tim server that has this configuration file
    #[arg(long, value_name = "FILE", conflicts_with = "files")]
    pub tim_config: Option<PathBuf>,
    /// Domain of the login names in tables; with --tim-config, each domain that its users have
    #[arg(long, value_name = "DOMAIN")]
    pub domain: Vec<String>,
    /// Domain of accounts that are given by ID and have none, such as tim's idle accounts
    #[arg(long, value_name = "DOMAIN")]
    pub fallback_domain: Option<String>,
    /// For a message that is older than its conversation's newest: refuse, skip or append
    #[arg(long, value_name = "POLICY", default_value = "refuse")]
    pub late: Late,
    /// Report problems and what would change, without changing anything
    #[arg(long)]
    pub dry_run: bool,
    /// Only compare the source with the cluster
    #[arg(long, conflicts_with = "dry_run")]
    pub compare: bool,
    /// What the tables hold: accounts, friendships, blocks, rooms or members (default: detected)
    #[arg(long, value_name = "KIND")]
    pub kind: Option<Kind>,
    /// Order of ambiguous dates in tables: day-first or month-first
    #[arg(long, value_name = "ORDER")]
    pub date_order: Option<DateOrder>,
    /// Time zone of times without an offset in tables, such as Europe/Berlin
    #[arg(long, value_name = "ZONE")]
    pub time_zone: Option<String>,
    /// Encoding of files without a byte order mark, such as windows-1252 (default: UTF-8)
    #[arg(long, value_name = "ENCODING", value_parser = text::encoding, conflicts_with = "tim_config")]
    pub encoding: Option<&'static Encoding>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub admin: AdminOptions,
}
