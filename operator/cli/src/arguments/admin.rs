//! The options that select an admin API, and the arguments of `tim bots`, `tim rooms` and `tim invitations`.

use crate::quantity::parse_lifetime;
use clap::{Args, Subcommand};
use std::path::PathBuf;

/// A node's admin API.
#[derive(Debug, Clone, Args)]
pub struct AdminOptions {
    /// Admin API URL (default: a node of the cluster)
    #[arg(long, value_name = "URL")]
    pub url: Option<String>,
    /// File containing a token with the admin role (default: the cluster's generated token)
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// CA certificates to trust for https URLs (default: the system CAs, or the cluster's own)
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
    /// Cluster name; required if there is more than one
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
}

/// The options of `tim accounts create`.
#[derive(Debug, Clone, Args)]
pub struct NewAccountOptions {
    /// Login name of the new account; the cluster does not store it
    #[arg(long, value_name = "NAME", required_if_eq("action", "create"), conflicts_with_all = ["file", "dry_run", "limit", "after"])]
    pub name: Option<String>,
    /// Name that other users see (default: the account ID)
    #[arg(long, value_name = "TEXT", requires = "name")]
    pub display_name: Option<String>,
    /// File with its password (8+ characters); - is standard input (default: TIM_PASSWORD, or a prompt)
    #[arg(long, value_name = "FILE", requires = "name")]
    pub password_file: Option<PathBuf>,
}

/// The options of `tim accounts ban`, `export` and `delete`.
#[derive(Debug, Clone, Args)]
pub struct OneAccountOptions {
    /// Length of the ban, such as 12h or 30d (default: until it is lifted)
    #[arg(long = "for", value_parser = parse_lifetime, value_name = "DURATION")]
    pub seconds: Option<u64>,
    /// New directory for the export's records and files
    #[arg(long, value_name = "DIRECTORY", required_if_eq("action", "export"))]
    pub to: Option<PathBuf>,
    /// Leave the deleted account's messages to their recipients
    #[arg(long)]
    pub keep_messages: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    pub yes: bool,
}

/// `tim bots`.
#[derive(Debug, Clone, Args)]
pub struct BotsArguments {
    #[command(subcommand)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub action: BotsAction,
}

/// The subcommands of `tim bots`.
#[derive(Debug, Clone, Subcommand)]
pub enum BotsAction {
    /// Create a bot and print its credential; it cannot be shown again
    #[command(before_help = "\
Examples
  tim bots create helper
  tim bots create helper --nickname \"Help desk\" --picture helper.png
  tim bots create helper --webhook http://127.0.0.1:8000/ --output json")]
    Create(NewBotArguments),
    /// List the bots
    #[command(before_help = "\
Examples
  tim bots list
  tim bots list --domain shop --output json")]
    List(ListArguments),
}

/// The part of a list to print.
#[derive(Debug, Clone, Args)]
pub struct ListOptions {
    /// The tenant; "" is the default one (without it, a list has all)
    #[arg(long, value_name = "DOMAIN")]
    pub domain: Option<String>,
    /// Most rows to list; 0 lists all
    #[arg(long, default_value_t = 100, value_name = "N")]
    pub limit: usize,
    /// Continue the list where an earlier one has ended
    #[arg(long, value_name = "CURSOR")]
    pub after: Option<String>,
}

/// `tim bots list` and `tim rooms list`.
#[derive(Debug, Clone, Args)]
pub struct ListArguments {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub list: ListOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub admin: AdminOptions,
}

/// `tim rooms`.
#[derive(Debug, Clone, Args)]
pub struct RoomsArguments {
    #[command(subcommand)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub action: RoomsAction,
}

/// The subcommands of `tim rooms`.
#[derive(Debug, Clone, Subcommand)]
pub enum RoomsAction {
    /// List the rooms
    #[command(before_help = "\
Examples
  tim rooms list
  tim rooms list --domain shop --limit 0 --output name")]
    List(ListArguments),
    /// Erase the messages of the rooms that were deleted before feature level 8
    #[command(before_help = "\
Examples
  tim rooms erase-deleted              erase them permanently, in this data centre")]
    EraseDeleted(AdminOptions),
}

/// `tim bots create`.
#[derive(Debug, Clone, Args)]
pub struct NewBotArguments {
    /// Login name, by which users find the bot
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Namespace of the login name
    #[arg(long, value_name = "DOMAIN")]
    pub domain: Option<String>,
    /// Display name (default: NAME)
    #[arg(long, value_name = "TEXT")]
    pub nickname: Option<String>,
    /// PNG, JPEG or WebP image of at most 45 KiB
    #[arg(long, value_name = "FILE")]
    pub picture: Option<PathBuf>,
    /// Endpoint that receives the bot's events
    #[arg(long, value_name = "URL")]
    pub webhook: Option<String>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub admin: AdminOptions,
}

/// `tim invitations`.
#[derive(Debug, Clone, Args)]
pub struct InvitationsArguments {
    #[command(subcommand)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub action: InvitationsAction,
}

/// The subcommands of `tim invitations`.
#[derive(Debug, Clone, Subcommand)]
pub enum InvitationsAction {
    /// Create a code and print it; it cannot be shown again
    #[command(before_help = "\
Examples
  tim invitations create
  tim invitations create --uses 20 --expires-in 30d --note workshop
  tim invitations create --url https://chat.example:5082 --token-file admin.token")]
    Create(NewInvitationArguments),
    /// List the codes that are not expired, revoked or used up
    #[command(before_help = "\
Examples
  tim invitations list
  tim invitations list --output json")]
    List(InvitationOptions),
    /// Revoke a code; the accounts that it has created stay
    #[command(before_help = "\
Examples
  tim invitations revoke 3f9a1c07be42
  tim invitations revoke 7KQ2M-X9D4T-0B6WN-RF3HC")]
    Revoke(RevokeInvitationArguments),
}

impl InvitationsAction {
    pub fn options(&self) -> &InvitationOptions {
        match self {
            Self::Create(create) => &create.options,
            Self::List(options) => options,
            Self::Revoke(revoke) => &revoke.options,
        }
    }
}

/// The options of every subcommand of `tim invitations`.
#[derive(Debug, Clone, Args)]
pub struct InvitationOptions {
    /// The only tenant that the codes admit to (default: the token's, if it has one)
    #[arg(long, value_name = "DOMAIN")]
    pub domain: Option<String>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub admin: AdminOptions,
}

/// `tim invitations create`.
#[derive(Debug, Clone, Args)]
pub struct NewInvitationArguments {
    /// Number of accounts that the code can create
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub uses: u32,
    /// Lifetime, such as 12h or 30d; at most 366d
    #[arg(long = "expires-in", default_value = "7d", value_parser = parse_lifetime, value_name = "DURATION")]
    pub seconds: u64,
    /// Text that tim invitations list shows beside the code
    #[arg(long, value_name = "TEXT")]
    pub note: Option<String>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub options: InvitationOptions,
}

/// `tim invitations revoke`.
#[derive(Debug, Clone, Args)]
pub struct RevokeInvitationArguments {
    /// ID from tim invitations list, or the code itself
    #[arg(value_name = "ID")]
    pub id: String,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub options: InvitationOptions,
}
