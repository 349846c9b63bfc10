//! The output of `tim network`.

use super::membership::Membership;
use crate::arguments::Global;
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::output::{OutputFormat, write_document};
use crate::terminal::{Terminal, sanitize};
use schemars::JsonSchema;
use serde::Serialize;
use tim_client::network::{Cluster, Network, StandbyState, display_address};

const SCHEMA_VERSION: u32 = 1;

/// Output of `tim network`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NetworkDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// Name of the network.
    pub network: String,
    /// The user's address.
    pub address: String,
    /// The clusters that host it.
    pub hosts: Vec<HostDocument>,
    /// Your own address with a route to this cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub invitation: Option<String>,
    /// The contacts and rooms whose conversations cannot be used until one of their hosts returns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting: Vec<String>,
    /// The ID of the host that has your address without an account for you.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby: Option<String>,
    /// Its state: `copying`, `active`, `full` or `ending`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub standby_state: Option<StandbyState>,
    /// The clusters that can be your standby.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partners: Vec<HostDocument>,
}

/// A cluster that hosts an address.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HostDocument {
    /// Cluster ID.
    pub id: String,
    /// The local cluster name or URL with which this machine has joined it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The WebSocket URL that it advertises.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_url: Option<String>,
}

impl NetworkDocument {
    pub(super) fn of(global: &Global, network: &Network) -> Self {
        let known = Membership::all(global);
        let describe = |host: &Cluster| {
            let membership = known.iter().find(|known| known.cluster_id == host.id);
            HostDocument {
                id: host.id.clone(),
                name: membership.map(|known| known.host_name().to_owned()),
                client_url: host.client_url.clone(),
            }
        };
        Self {
            schema_version: SCHEMA_VERSION,
            network: network.name.clone(),
            address: network.address.clone().unwrap_or_default(),
            hosts: network.hosts.iter().map(describe).collect(),
            invitation: network.invitation.clone(),
            waiting: network.waiting.clone(),
            standby: network.standby.as_ref().map(|standby| standby.id.clone()),
            standby_state: network.standby_state,
            partners: network.partners.iter().map(describe).collect(),
        }
    }

    pub(super) fn host_names(&self) -> String {
        let name = |host: &HostDocument| match (&host.name, &host.client_url) {
            (_, Some(url)) if self.standby.as_ref() == Some(&host.id) => format!("{url} (standby)"),
            (name, _) => name.as_ref().unwrap_or(&host.id).clone(),
        };
        self.hosts.iter().map(name).collect::<Vec<_>>().join(", ")
    }

    /// Returns a sentence with a leading space, or nothing if no conversation is waiting.
    pub(super) fn waiting_note(&self) -> String {
        if self.waiting.is_empty() {
            return String::new();
        }
        let chats: Vec<String> = self.waiting.iter().map(|id| display_address(id)).collect();
        format!(" Waiting for the hosts of: {}.", chats.join(", "))
    }

    pub(super) fn summary(&self) -> String {
        let invitation = self
            .invitation
            .as_ref()
            .map(|text| format!(" Invitation: {}", display_address(text)));
        let address = display_address(&self.address);
        let hosts = self.host_names();
        format!(
            "Address {address}, hosted by {hosts}.{}{}",
            self.waiting_note(),
            invitation.unwrap_or_default()
        )
    }

    /// Prints the document, the address alone or `text`, as the format requires.
    pub(super) fn print(&self, terminal: &Terminal, format: OutputFormat, text: &str) -> Outcome {
        match format {
            OutputFormat::Json | OutputFormat::Yaml => write_document(terminal, format, self)?,
            OutputFormat::Name => terminal.result(&self.address),
            OutputFormat::Table | OutputFormat::Wide => terminal.result(sanitize(text)),
        }
        Ok(Exit::Done)
    }
}

/// Returns what the user must know about a standby that does not protect them.
pub(super) fn standby_note(network: &Network) -> Option<String> {
    let note = match (network.standby_state?, &network.files_obstacle) {
        (StandbyState::Ending, _) => {
            "Your standby host is no longer a partner, and deletes its copy after 30 days. To keep two hosts, run \
             tim network join here for another partner, or on another cluster with --replace."
        }
        _ if !network.unreachable.is_empty() => {
            "Your standby host does not respond, so it cannot take over now."
        }
        (_, Some(obstacle)) => {
            return Some(format!("Your standby host lacks files: {}.", sanitize(obstacle)));
        }
        (StandbyState::Full, _) => "Your standby host has no room for your chats. Tell your administrator.",
        _ => return None,
    };
    Some(note.to_owned())
}
