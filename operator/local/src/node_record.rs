//! A node's process and ports, persisted across restarts of the supervisor.

use crate::directory::NodeDirectory;
use crate::file::{FileError, Readers, read_optional, write_if_changed};
use crate::process::ProcessId;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// A node's ports. They are stable across restarts, so that its clients can reconnect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Ports {
    pub client: u16,
    pub admin: u16,
    /// Node-to-node traffic and the control API, over TCP and UDP.
    pub peer: u16,
    /// Other clusters. Absent without `spec.dataCenter` or `spec.federation`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub border: Option<u16>,
    /// The federation directory. Absent without `spec.federation`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory: Option<u16>,
}

impl Ports {
    pub fn all(self) -> impl Iterator<Item = u16> {
        [self.client, self.admin, self.peer]
            .into_iter()
            .chain(self.border)
            .chain(self.directory)
    }
}

/// One instance of a node's process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProcessInstance {
    pub process: ProcessId,
    /// The revision that it was started with.
    pub revision: String,
    pub started: Timestamp,
}

impl ProcessInstance {
    /// Returns the instance's ID, the counterpart of a pod's UID.
    pub fn uid(&self) -> String {
        format!("{}-{}", self.process.pid, self.process.start_ticks)
    }
}

/// The persisted state of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeRecord {
    pub ports: Ports,
    /// Whether the client listener uses TLS.
    #[serde(default)]
    pub client_tls: bool,
    /// Whether the admin listener uses TLS.
    #[serde(default)]
    pub admin_tls: bool,
    /// Notes for the user about default ports that were in use, and by which process.
    #[serde(default)]
    pub port_notes: Vec<String>,
    /// Error code and message of a start failure, so that `tim status` can show it without a supervisor.
    #[serde(default, rename = "trouble")]
    pub start_failure: Option<(String, String)>,
    /// The last known process instance.
    pub life: Option<ProcessInstance>,
}

impl NodeRecord {
    /// Reads the node's record. A malformed file counts as missing.
    ///
    /// # Errors
    /// The file exists and cannot be read.
    pub fn load(directory: &NodeDirectory) -> Result<Option<Self>, FileError> {
        let content = read_optional(&directory.record())?;
        Ok(content.and_then(|content| serde_json::from_slice(&content).ok()))
    }

    /// Writes the record.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save(&self, directory: &NodeDirectory) -> Result<(), FileError> {
        let text = serde_json::to_vec_pretty(self).unwrap_or_default();
        write_if_changed(&directory.record(), &text, Readers::Everyone).map(|_| ())
    }

    /// Returns the process instance if it is still running.
    pub fn living(&self) -> Option<&ProcessInstance> {
        self.life.as_ref().filter(|life| life.process.is_alive())
    }

    pub fn client_url(&self) -> String {
        let scheme = if self.client_tls { "wss" } else { "ws" };
        format!("{scheme}://{}/tim", crate::port::loopback(self.ports.client))
    }

    pub fn admin_url(&self) -> String {
        let scheme = if self.admin_tls { "https" } else { "http" };
        format!("{scheme}://{}", crate::port::loopback(self.ports.admin))
    }

    /// Returns the address at which peers and the supervisor reach the node.
    pub fn peer_address(&self) -> SocketAddr {
        crate::port::loopback(self.ports.peer)
    }
}
