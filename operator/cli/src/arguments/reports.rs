//! The arguments of `tim reports`.

use super::admin::AdminOptions;
use clap::{Args, Subcommand};

/// `tim reports`.
#[derive(Debug, Clone, Args)]
pub struct ReportsArguments {
    #[command(subcommand)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub action: ReportsAction,
}

/// The subcommands of `tim reports`.
#[derive(Debug, Clone, Subcommand)]
pub enum ReportsAction {
    /// Show the open reports, oldest first, 100 at a time
    #[command(before_help = "\
Examples
  tim reports list
  tim reports list --resolved --domain shop.example --output json")]
    List(ListReportsArguments),
    /// Record the decision about a report; it bans and deletes nothing
    #[command(before_help = "\
Examples
  tim reports resolve ID dismissed
  tim reports resolve ID actioned --note banned")]
    Resolve(ResolveReportArguments),
}

/// `tim reports list`.
#[derive(Debug, Clone, Args)]
pub struct ListReportsArguments {
    /// Show the resolved reports instead
    #[arg(long)]
    pub resolved: bool,
    /// Show only the reports of this tenant
    #[arg(long, value_name = "DOMAIN")]
    pub domain: Option<String>,
    /// Continue after an earlier page
    #[arg(long, value_name = "CURSOR")]
    pub after: Option<String>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub admin: AdminOptions,
}

/// `tim reports resolve`.
#[derive(Debug, Clone, Args)]
pub struct ResolveReportArguments {
    /// ID from tim reports list
    #[arg(value_name = "ID")]
    pub id: String,
    /// Whether you acted on the report
    #[arg(value_name = "OUTCOME", value_parser = ["actioned", "dismissed"])]
    pub outcome: String,
    /// Text for other administrators
    #[arg(long, value_name = "TEXT")]
    pub note: Option<String>,
    /// Replace an earlier decision and its note
    #[arg(long)]
    pub replace: bool,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub admin: AdminOptions,
}
