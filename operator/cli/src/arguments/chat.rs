//! The arguments of `tim chat`, `tim export` and `tim import`.

use clap::Args;
use std::path::PathBuf;

/// A user's login.
#[derive(Debug, Clone, Default, Args)]
pub struct LoginArguments {
    /// Your account name
    #[arg(long = "as", value_name = "NAME")]
    pub account: String,
    /// Server URL (default: the cluster's nodes)
    #[arg(long, value_name = "URL")]
    pub url: Vec<String>,
    /// CA certificates to trust for wss URLs (default: the system CAs, or the cluster's own)
    #[arg(long, value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// Read the password from the first line of FILE; use - for standard input
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// Invitation code for a new account (default: the cluster's token admits it, unless --url is given)
    #[arg(long, value_name = "CODE")]
    pub invitation_code: Option<String>,
    /// File with the account's recovery key, which adds this device (default: NAME.recovery)
    #[arg(long, value_name = "FILE")]
    pub recovery_file: Option<PathBuf>,
    /// File with this device's private keys (default: in .tim, or with --url in ~/.local/share/tim)
    #[arg(long, value_name = "FILE")]
    pub device_file: Option<PathBuf>,
    /// Cluster name; required if there is more than one
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
}

/// `tim chat`.
#[derive(Debug, Clone, Args)]
pub struct ChatArguments {
    /// Account, address or invitation to chat with; without one, /requests lists friend requests and /chat
    /// selects a peer
    #[arg(value_name = "PEER")]
    pub peer: Option<String>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub login: LoginArguments,
    /// Encrypt the conversation end to end, permanently, and never send plain text
    #[arg(long)]
    pub encrypt: bool,
    /// Replace a lost recovery key; earlier encrypted messages become unreadable for you, and contacts are
    /// warned
    #[arg(long, requires = "encrypt")]
    pub reset_identity: bool,
    /// Chat as your address; PEER can then be a name that you have given with /name
    #[arg(long)]
    pub network: bool,
    /// Chat as your address with only its recovery key, at a host that the saved key names; no account is
    /// needed
    #[arg(long, conflicts_with = "private")]
    pub recover: bool,
    /// Chat with private contacts, which servers do not store; PEER is then a private invitation or a
    /// contact's name
    #[arg(long)]
    pub private: bool,
}

/// `tim export`.
#[derive(Debug, Clone, Args)]
pub struct ExportArguments {
    /// File to create
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub login: LoginArguments,
    /// Export your address instead of the local account
    #[arg(long)]
    pub network: bool,
}

/// `tim import`.
#[derive(Debug, Clone, Args)]
pub struct ImportArguments {
    /// File from tim export or the chat page
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub login: LoginArguments,
}
