//! This machine's note of how it logs in at each host of an address.
//!
//! The URLs are those that the user gave. One that a cluster advertises never receives a password.

use crate::arguments::{Global, LoginArguments};
use crate::chat::{Place, data_directory};
use crate::failure::{Failure, Outcome};
use crate::target::parent_directory;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use tim_client::network::Network;
use tim_local::directory::LocalDirectory;
use tim_local::file::{Readers, remove_file, write_if_changed};

/// The file in the owner's account directory, so that it is deleted with a local cluster.
const FILE: &str = "address.json";
const ACCOUNTS: &str = "chat-accounts.d";

/// A local account that owns an address on one host.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Membership {
    pub(super) address: String,
    pub(super) cluster_id: String,
    pub(super) invitation: Option<String>,
    pub(super) account: String,
    cluster: Option<String>,
    urls: Vec<String>,
    ca: Option<PathBuf>,
    #[serde(skip)]
    path: PathBuf,
}

impl Membership {
    /// Records the address that a login has, if any.
    pub(super) fn save(place: &Place, login: &LoginArguments, network: &Network) -> Outcome<()> {
        let path = place.account_directory(&login.account).join(FILE);
        let Some(address) = network.address.clone() else {
            return remove_file(&path).map_err(|error| Failure::unexpected(&error));
        };
        let membership = Self {
            address,
            cluster_id: network.cluster.id.clone(),
            invitation: network.invitation.clone(),
            account: login.account.clone(),
            cluster: place.cluster.clone(),
            urls: login.url.clone(),
            ca: login.ca.as_ref().and_then(|file| std::path::absolute(file).ok()),
            path,
        };
        let json = serde_json::to_vec_pretty(&membership).map_err(|error| Failure::unexpected(&error))?;
        let written = write_if_changed(&membership.path, &json, Readers::Owner);
        written.map(drop).map_err(|error| Failure::unexpected(&error))
    }

    /// Returns the address that a login had when it was last recorded.
    pub(super) fn address_of(place: &Place, login: &LoginArguments) -> Option<String> {
        let json = std::fs::read(place.account_directory(&login.account).join(FILE)).ok()?;
        Some(serde_json::from_slice::<Self>(&json).ok()?.address)
    }

    /// Returns those of the local clusters and of other servers. Skips unreadable files, which the next login
    /// replaces.
    pub(super) fn all(global: &Global) -> Vec<Self> {
        let local = LocalDirectory::of(&parent_directory(global));
        let clusters = children(local.root())
            .into_iter()
            .map(|cluster| cluster.join(ACCOUNTS));
        let servers = clusters.chain(children(&data_directory().join(ACCOUNTS)));
        let read = |account: PathBuf| {
            let path = account.join(FILE);
            let membership = serde_json::from_slice(&std::fs::read(&path).ok()?).ok()?;
            Some(Self { path, ..membership })
        };
        servers
            .flat_map(|server| children(&server))
            .filter_map(read)
            .collect()
    }

    pub(super) fn of(global: &Global, address: &str) -> Vec<Self> {
        let mut all = Self::all(global);
        all.retain(|membership| membership.address == address);
        all
    }

    /// Deletes the notes of the clusters that do not host the address.
    pub(super) fn forget_other_hosts(global: &Global, network: &Network) -> Outcome<()> {
        for membership in Self::of(global, network.address.as_deref().unwrap_or_default()) {
            if !network.hosts.iter().any(|host| host.id == membership.cluster_id) {
                remove_file(&membership.path).map_err(|error| Failure::unexpected(&error))?;
            }
        }
        Ok(())
    }

    /// Whether it fits the cluster or URLs that the options name, if they name any.
    pub(super) fn is_at(&self, login: &LoginArguments) -> bool {
        if login.url.is_empty() {
            login.cluster.is_none() || login.cluster == self.cluster
        } else {
            login.url.iter().any(|url| self.urls.contains(url))
        }
    }

    pub(super) fn login(&self) -> LoginArguments {
        LoginArguments {
            account: self.account.clone(),
            url: self.urls.clone(),
            ca: self.ca.clone(),
            cluster: self.cluster.clone(),
            ..LoginArguments::default()
        }
    }

    /// The local cluster's name, or the first URL.
    pub(super) fn host_name(&self) -> &str {
        self.cluster
            .as_ref()
            .or(self.urls.first())
            .unwrap_or(&self.cluster_id)
    }
}

fn children(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}
