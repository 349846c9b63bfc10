//! Resolves the server to benchmark.

use crate::admission::Administered;
use crate::arguments::{BenchArguments, Global};
use crate::failure::Outcome;
use crate::servers::{self, LocalServer};
use crate::target::means_kubernetes;
use std::path::PathBuf;
use tim_client::{Address, Server};
use tim_local::directory::ClusterDirectory;
use tim_local::process::ProcessId;
use tim_local::view::NodeView;

pub(super) struct Place {
    pub(super) shown: String,
    /// Its addresses and TLS trust.
    pub(super) server: Server,
    /// Set unless URLs select the server.
    pub(super) administered: Option<Administered>,
    pub(super) accounts_file: PathBuf,
    /// The server's key in that file, if the file serves several.
    pub(super) key: String,
    pub(super) pids: Vec<u32>,
    /// Set if the target is a local cluster.
    pub(super) folder: Option<ClusterDirectory>,
    /// The nodes of the local cluster.
    pub(super) nodes: Vec<LocalNode>,
}

/// A node of a local cluster.
pub(super) struct LocalNode {
    pub(super) name: String,
    pub(super) address: Address,
    pub(super) process: ProcessId,
}

impl Place {
    pub(super) async fn find(global: &Global, arguments: &BenchArguments) -> Outcome<Self> {
        let authorities = arguments.ca.as_deref();
        let (shown, key, server, administered) = if !arguments.url.is_empty() {
            let server = servers::elsewhere(&arguments.url, authorities)?;
            let first = server.addresses.first();
            let key = first.map(|address| format!("{}:{}", address.host(), address.port()));
            (arguments.url.join(", "), key.unwrap_or_default(), server, None)
        } else if means_kubernetes(global, global.is_plugin) {
            let (server, listener) =
                servers::on_kubernetes(global, arguments.cluster.as_deref(), authorities).await?;
            (
                format!("{}, one node through the API server", listener.describe()),
                listener.key(),
                server,
                Some(Administered::new(global, &listener.cluster)),
            )
        } else {
            return Self::local(global, arguments).await;
        };
        let home = std::env::var_os("HOME").map(PathBuf::from).unwrap_or_default();
        let data = std::env::var_os("XDG_DATA_HOME").map_or_else(|| home.join(".local/share"), PathBuf::from);
        Ok(Self {
            shown,
            server,
            administered,
            key,
            accounts_file: data.join("tim").join("bench-accounts.json"),
            pids: arguments.server_pid.clone(),
            folder: None,
            nodes: Vec::new(),
        })
    }

    async fn local(global: &Global, arguments: &BenchArguments) -> Outcome<Self> {
        let found = LocalServer::find(global, arguments.cluster.as_deref()).await?;
        let mut pids = arguments.server_pid.clone();
        pids.extend(found.seen.nodes.iter().filter_map(NodeView::pid));
        Ok(Self {
            shown: format!("local cluster {}", found.cluster),
            server: found.trusting(arguments.ca.as_deref())?,
            administered: Some(Administered::new(global, &found.cluster)),
            accounts_file: found.accounts_file("bench-accounts.json")?,
            key: String::new(),
            pids,
            nodes: found.seen.nodes.iter().filter_map(LocalNode::of).collect(),
            folder: Some(found.folder),
        })
    }
}

impl LocalNode {
    fn of(node: &NodeView) -> Option<Self> {
        let record = node.record.as_ref().filter(|_| node.running)?;
        Some(Self {
            name: node.name.clone(),
            address: record.client_url().parse().ok()?,
            process: record.life.as_ref()?.process,
        })
    }
}
