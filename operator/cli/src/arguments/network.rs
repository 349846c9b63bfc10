//! The arguments of `tim network`.

use super::LoginArguments;
use clap::{Args, Subcommand};
use std::path::PathBuf;

/// `tim network`.
#[derive(Debug, Clone, Args)]
pub struct NetworkArguments {
    #[command(subcommand)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub action: NetworkAction,
}

/// The subcommands of `tim network`.
#[derive(Debug, Clone, Subcommand)]
pub enum NetworkAction {
    /// Make a cluster a host of your address
    #[command(before_help = "\
Examples
  tim network join --cluster alpha --as alice      create an address, and write its key to alice.recovery
  tim network join --cluster gamma --as alice --recovery-file alice.recovery             add a second host
  tim network join --cluster gamma --as alice --recovery-file alice.recovery --replace   replace a lost host
  tim network join --cluster gamma --as alice --recovery-file alice.recovery --only      replace all hosts
Registers the account if needed. If the cluster has a partner, that becomes your standby host, and sees whom
you talk to. It is safe to repeat.")]
    Join(JoinArguments),
    /// Stop hosting your address on a cluster, after its other host has caught up
    #[command(before_help = "\
Examples
  tim network leave --cluster alpha --as alice --recovery-file alice.recovery
To move, join the new cluster first. Your local account stays.")]
    Leave(LoginArguments),
    /// Show the hosts of an address, or your own address and invitation
    #[command(before_help = "\
Examples
  tim network find ADDRESS                         look it up through a cluster that you have joined
  tim network find --cluster alpha --as alice      show your own address")]
    Find(FindArguments),
}

/// `tim network join`.
#[derive(Debug, Clone, Args)]
pub struct JoinArguments {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub login: LoginArguments,
    /// Create a new address, and write its key to a recovery file that does not exist yet
    #[arg(long, conflicts_with_all = ["only", "invitation"])]
    pub new: bool,
    /// Your invitation, if this cluster cannot find your current host
    #[arg(long, value_name = "INVITATION")]
    pub invitation: Option<String>,
    /// Drop all other hosts without asking them; your contacts' hosts restore the conversations
    #[arg(long)]
    pub only: bool,
    /// Drop one of your two hosts without asking it, and keep the other (default: the one that is down)
    #[arg(long, value_name = "CLUSTER_ID", conflicts_with_all = ["new", "only"])]
    #[arg(num_args = 0..=1, default_missing_value = "")]
    pub replace: Option<String>,
    /// The partner that becomes your standby host (default: the cluster's first)
    #[arg(long, value_name = "CLUSTER_ID")]
    pub standby: Option<String>,
    /// Decline a standby host, or drop the present one
    #[arg(long, conflicts_with = "standby")]
    pub no_standby: bool,
    /// Take the keys and contacts from this file of tim export --network
    #[arg(long, value_name = "FILE", requires = "only")]
    pub from_export: Option<PathBuf>,
    /// Continue without this device's keys or an export; earlier messages become unreadable
    #[arg(long, requires = "only", conflicts_with = "from_export")]
    pub without_history: bool,
}

/// `tim network find`.
#[derive(Debug, Clone, Args)]
pub struct FindArguments {
    /// Address or invitation (default: your own address)
    #[arg(value_name = "ADDRESS")]
    pub address: Option<String>,
    /// Your account name (default: one that has joined the network from this machine)
    #[arg(long = "as", value_name = "NAME")]
    pub account: Option<String>,
    /// Server URL (default: the cluster's nodes)
    #[arg(long, value_name = "URL")]
    pub url: Vec<String>,
    /// CA certificates to trust for wss URLs (default: the system CAs, or the cluster's own)
    #[arg(long, value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// Read the password from the first line of FILE; use - for standard input
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// Cluster name
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
}

impl FindArguments {
    /// Converts the options to a login. The name is empty without `--as`.
    pub fn login(&self) -> LoginArguments {
        LoginArguments {
            account: self.account.clone().unwrap_or_default(),
            url: self.url.clone(),
            ca: self.ca.clone(),
            password_file: self.password_file.clone(),
            cluster: self.cluster.clone(),
            ..LoginArguments::default()
        }
    }
}
