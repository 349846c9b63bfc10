//! `tim chat`: a chat client for a terminal or a pipe.
//!
//! Each input line is a message, and its state is shown as it changes: sent, then stored with its number.
//! Incoming messages are printed as they arrive, offline messages first. A line that begins with a slash is a
//! command (`/help` lists them). The client fails over if its node stops, and reports that.

mod accounts;
mod command;
mod export;
mod kept;
mod keys;
mod network;
mod opening;
pub(crate) mod password;
mod people;
mod private;
mod session;
mod traces;

pub use accounts::Accounts;
pub use export::{export, import};
pub use network::{NetworkDocument, network};

use crate::admission::Administered;
use crate::arguments::{ChatArguments, Global, LoginArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::servers::{self, LocalServer};
use crate::target::means_kubernetes;
use crate::terminal::Terminal;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::path::PathBuf;
use tim_catalogue::command_line;
use tim_client::network::is_meant_as_address;
use tim_client::private::is_invitation;
use tim_client::{Client, Server};
use traces::Traces;

/// The server, and the source of passwords.
struct Place {
    server: Server,
    /// The local cluster's file of generated passwords; `None` for other servers.
    accounts: Option<PathBuf>,
    /// The password that the user supplied.
    password: Option<String>,
    invitation_code: Option<String>,
    /// Set unless URLs select the server.
    administered: Option<Box<Administered>>,
    /// The cluster's name, unless URLs select the server.
    cluster: Option<String>,
    /// Identifies a cluster on Kubernetes, whose address differs each time.
    key: Option<String>,
    shown: String,
}

impl Place {
    /// Returns the file of generated passwords, and the server's key in it if the file serves several.
    fn accounts_file(&self) -> (PathBuf, String) {
        if let Some(file) = &self.accounts {
            return (file.clone(), String::new());
        }
        let first = self.server.addresses.first();
        let server = first.map(|address| format!("{}:{}", address.host(), address.port()));
        (
            data_directory().join("chat-accounts.json"),
            self.key.clone().or(server).unwrap_or_default(),
        )
    }

    /// Returns the directory with an account's keys and archive for this server.
    fn account_directory(&self, name: &str) -> PathBuf {
        let (file, server) = self.accounts_file();
        file.with_extension("d")
            .join(file_name(&server))
            .join(file_name(name))
    }

    fn traces(&self, name: &str, files: &keys::KeyFiles) -> Traces {
        Traces {
            directory: self.account_directory(name),
            device: files.device.clone(),
        }
    }
}

/// Returns the directory with the passwords and keys for servers that are not local clusters.
pub(crate) fn data_directory() -> PathBuf {
    let home = std::env::var_os("HOME").map(PathBuf::from).unwrap_or_default();
    let data = std::env::var_os("XDG_DATA_HOME").map_or_else(|| home.join(".local/share"), PathBuf::from);
    data.join("tim")
}

/// Escapes a name, so that it is one component of a path.
fn file_name(name: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');
    utf8_percent_encode(name, ESCAPED).to_string()
}

/// Chats until the input ends.
///
/// # Errors
/// No server responds, or the server refuses the account.
pub async fn run(terminal: &Terminal, global: &Global, arguments: &ChatArguments) -> Outcome {
    // A private invitation is a secret, and must not reach the server as an account's name.
    if arguments.private || arguments.peer.as_deref().is_some_and(is_invitation) {
        return private::run(terminal, global, arguments).await;
    }
    if arguments.network || arguments.recover || arguments.peer.as_deref().is_some_and(is_meant_as_address) {
        return session::run_as_address(terminal, global, arguments).await;
    }
    let login = &arguments.login;
    if arguments.peer.as_ref() == Some(&login.account) {
        return Err(Failure::usage("--as and PEER must be different accounts"));
    }
    let place = place(global, login).await?;
    terminal.message(format!(
        "{} · you are {} · /help lists commands",
        place.shown, login.account
    ));
    session::run(terminal, place, arguments).await
}

#[tim_macros::boxed]
async fn place(global: &Global, arguments: &LoginArguments) -> Outcome<Place> {
    let authorities = arguments.ca.as_deref();
    let password = password::given(arguments.password_file.as_deref())?;
    if !arguments.url.is_empty() {
        return Ok(Place {
            server: servers::elsewhere(&arguments.url, authorities)?,
            accounts: None,
            cluster: None,
            key: None,
            password,
            invitation_code: arguments.invitation_code.clone(),
            administered: None,
            shown: arguments.url.join(", "),
        });
    }
    if means_kubernetes(global, global.is_plugin) {
        let (server, listener) =
            servers::on_kubernetes(global, arguments.cluster.as_deref(), authorities).await?;
        return Ok(Place {
            server,
            accounts: None,
            password,
            invitation_code: arguments.invitation_code.clone(),
            administered: Some(Box::new(Administered::new(global, &listener.cluster))),
            shown: listener.describe(),
            key: Some(listener.key()),
            cluster: Some(listener.cluster),
        });
    }
    let found = LocalServer::find(global, arguments.cluster.as_deref()).await?;
    Ok(Place {
        server: found.trusting(authorities)?,
        accounts: Some(found.accounts_file("chat-accounts.json")?),
        password,
        invitation_code: arguments.invitation_code.clone(),
        administered: Some(Box::new(Administered::new(global, &found.cluster))),
        shown: format!("local cluster {}", found.cluster),
        cluster: Some(found.cluster),
        key: None,
    })
}

/// Converts the reason for a closed connection to the command's outcome. A removed device erases its traces.
fn ended(reason: &tim_client::CloseReason, client: &Client, traces: &Traces) -> Outcome {
    match reason {
        _ if client.was_removed() => Err(traces.erase_removed()),
        tim_client::CloseReason::ByApplication => Ok(Exit::Done),
        other => Err(Failure::new(
            &command_line::SERVER_UNREACHABLE,
            format!("connection closed: {other}"),
        )),
    }
}
