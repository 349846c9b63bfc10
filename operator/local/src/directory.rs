//! The layout of `.tim/`.
//!
//! ```text
//! .tim/objects/KIND/NAME.yaml          an object, as `kubectl get -o yaml` would show it
//! .tim/objects/KIND/NAME.status.yaml   its status
//! .tim/ports.json                      ports of clusters that start together, replicate or federate
//! .tim/CLUSTER.lock                    held by the cluster's supervisor
//! .tim/CLUSTER/{tls,certificates,keys,dsn,data,attachments,logs}
//! .tim/CLUSTER/nodes/NODE/             configuration, certificate, volume and process of one node
//! ```

use std::path::{Path, PathBuf};

/// Names in `.tim` that no cluster can have.
pub const RESERVED_NAMES: [&str; 1] = ["objects"];

/// Name of the directory that holds local clusters.
pub const FOLDER: &str = ".tim";

/// A `.tim` directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalDirectory {
    root: PathBuf,
}

impl LocalDirectory {
    /// Returns the `.tim` inside `parent`, without creating it.
    pub fn of(parent: &Path) -> Self {
        Self {
            root: parent.join(FOLDER),
        }
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn exists(&self) -> bool {
        self.root.is_dir()
    }

    /// The directory of the object store.
    pub fn objects(&self) -> PathBuf {
        self.root.join("objects")
    }

    /// The ports reserved for each cluster's first node.
    pub fn reservations(&self) -> PathBuf {
        self.root.join("ports.json")
    }

    pub fn cluster(&self, name: &str) -> ClusterDirectory {
        ClusterDirectory {
            root: self.root.join(name),
            lock: self.root.join(format!("{name}.lock")),
        }
    }
}

/// The directory of one cluster inside `.tim`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterDirectory {
    root: PathBuf,
    lock: PathBuf,
}

impl ClusterDirectory {
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The file that the supervisor locks and writes its process ID to.
    pub fn lock(&self) -> PathBuf {
        self.lock.clone()
    }

    /// The CA, and the supervisor's client certificate.
    pub fn tls(&self) -> PathBuf {
        self.root.join("tls")
    }

    /// Externally issued certificates, with one subdirectory per listener.
    pub fn certificates(&self) -> PathBuf {
        self.root.join("certificates")
    }

    /// Key ring, storage key, and the first administrator's token.
    pub fn keys(&self) -> PathBuf {
        self.root.join("keys")
    }

    /// Returns the directory of the revocations for outdated nodes.
    pub fn access(&self) -> PathBuf {
        self.root().join("access")
    }

    pub fn administrator_token(&self) -> PathBuf {
        self.keys().join("administrator.token")
    }

    pub fn storage_key(&self) -> PathBuf {
        self.keys().join(tim_plan::trust::STORAGE_KEY_FILE)
    }

    /// The copy of the data centres' link key that nodes read.
    pub fn link_key(&self) -> PathBuf {
        self.keys().join(tim_plan::trust::LINK_KEY_FILE)
    }

    /// The key from which the cluster's ID in its network derives.
    pub fn federation_key(&self) -> PathBuf {
        self.keys().join(tim_plan::trust::FEDERATION_KEY_FILE)
    }

    /// The public key to which backups encrypt the other keys.
    pub fn recovery_key(&self) -> PathBuf {
        self.keys().join(tim_plan::trust::RECOVERY_KEY_FILE)
    }

    /// The configuration file with the federation settings, which running nodes reload.
    pub fn federation_settings(&self) -> PathBuf {
        self.root.join(tim_plan::federation::SETTINGS_FILE)
    }

    /// One file per database that holds its DSN.
    pub fn dsn(&self) -> PathBuf {
        self.root.join("dsn")
    }

    /// The configuration file with the list of databases, which running nodes reload.
    pub fn database_list(&self) -> PathBuf {
        self.dsn().join(tim_plan::databases::LIST_FILE)
    }

    /// SQLite files.
    pub fn data(&self) -> PathBuf {
        self.root.join("data")
    }

    /// The encrypted attachments, which all nodes share.
    pub fn attachments(&self) -> PathBuf {
        self.root.join("attachments")
    }

    /// Logs of nodes and supervisor.
    pub fn logs(&self) -> PathBuf {
        self.root.join("logs")
    }

    pub fn node_log(&self, node: &str) -> PathBuf {
        self.logs().join(format!("{node}.log"))
    }

    /// The log of a detached supervisor.
    pub fn supervisor_log(&self) -> PathBuf {
        self.logs().join("supervisor.log")
    }

    /// The parent of the nodes' directories.
    pub fn nodes(&self) -> PathBuf {
        self.root.join("nodes")
    }

    pub fn node(&self, node: &str) -> NodeDirectory {
        NodeDirectory {
            root: self.nodes().join(node),
        }
    }
}

/// The directory of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeDirectory {
    root: PathBuf,
}

impl NodeDirectory {
    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn config(&self) -> PathBuf {
        self.root.join("node.toml")
    }

    /// CA, certificate and key, as the node reads them.
    pub fn tls(&self) -> PathBuf {
        self.root.join("tls")
    }

    /// The node's volume: log and state of the control group.
    pub fn volume(&self) -> PathBuf {
        self.root.join("volume")
    }

    /// The node's process and ports; see [`crate::node_record`].
    pub fn record(&self) -> PathBuf {
        self.root.join("process.json")
    }
}
