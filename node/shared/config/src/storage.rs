//! The databases of the cluster.

use crate::secrets::Outbound;
use crate::{LoadError, Retention};
use serde::{Deserialize, Serialize};

/// The file in `storage.dsn_directory` by which the operator reports that the cluster has held data.
pub const HELD_DATA_FILE: &str = "_held.data";

/// The file in `storage.dsn_directory` that names the cluster's latest restore. The file of that name in
/// `node.data_directory` names the restore that the node's state belongs to.
pub const RESTORE_ID_FILE: &str = "_restore.id";

/// Section `[storage]`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Storage {
    /// Database names used in the partition map.
    pub databases: Vec<String>,
    /// Directory with one DSN file per database, named after the database. A further file
    /// `NAME.accept-commit-loss` lets that database get data although its server does not flush its commits.
    pub dsn_directory: Outbound,
    /// Maximum number of connections per PostgreSQL or MySQL database, on each node. 0 divides 90 among the
    /// nodes, with at least 4 and at most 16 for each.
    pub connections_max: u32,
    /// Timeout for connecting to a host and for beginning a transaction, in milliseconds.
    pub connect_timeout_millis: u64,
    /// Statement timeout, in milliseconds. A connection that has not responded 2 s later is closed.
    pub statement_timeout_millis: u64,
    /// Retry interval for an unreachable database, in milliseconds.
    pub retry_interval_millis: u64,
    /// Days after which a rewind counts as acknowledged, and what it has orphaned is deleted. With 0, only an
    /// administrator confirms it.
    pub rewind_grace_days: u32,
    /// Keeps a node ready, and so open for logins and reads, while all its databases are in read-only mode.
    /// Reloaded when it changes.
    pub ready_when_read_only: bool,
    /// Days after which messages are packed into compressed blocks, which take a fraction of the space. A
    /// message that is sent again after that time is no longer recognised as a duplicate. With 0, nothing
    /// more is packed. Needs a single data centre. If unset, it is 30 in a cluster that was created empty at
    /// feature level 8 or above, also after its restore, and otherwise 0.
    pub pack_after_days: Option<u32>,
    /// Automatic message deletion.
    pub retention: Retention,
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            databases: Vec::new(),
            dsn_directory: Outbound::from("/etc/tim/databases"),
            connections_max: 0,
            connect_timeout_millis: 3_000,
            statement_timeout_millis: 5_000,
            retry_interval_millis: 2_000,
            rewind_grace_days: 0,
            ready_when_read_only: false,
            pack_after_days: None,
            retention: Retention::default(),
        }
    }
}

/// The default total of connections from all nodes. PostgreSQL allows 100 by default, and other clients need
/// some too.
const CLUSTER_CONNECTIONS: usize = 90;

/// Returns the name of the file beside a database's DSN whose presence accepts that its server does not
/// flush. Unlike a key, it does not stop a node of an earlier release.
#[must_use]
pub fn commit_loss_file(database: &str) -> String {
    format!("{database}.accept-commit-loss")
}

impl Storage {
    /// Returns the size of a node's pool for each database, in a cluster of `nodes` nodes.
    #[must_use]
    pub fn connections_per_node(&self, nodes: usize) -> u32 {
        match self.connections_max {
            0 => (CLUSTER_CONNECTIONS / nodes.max(1)).clamp(4, 16) as u32,
            configured => configured,
        }
    }

    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        if self.databases.is_empty() {
            return Err(LoadError::missing("storage.databases"));
        }
        for (index, name) in self.databases.iter().enumerate() {
            let valid = !name.is_empty()
                && name.len() <= 63
                && name
                    .bytes()
                    .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-');
            if !valid || self.databases[..index].contains(name) {
                return Err(LoadError::invalid(
                    "storage.databases",
                    name,
                    "unique names of 1 to 63 lower-case letters, digits or '-'",
                ));
            }
        }
        self.retention.validate()?;
        LoadError::in_range(
            "storage.pack_after_days",
            self.pack_after_days.map_or(0, u64::from),
            0..=36_500,
        )?;
        LoadError::in_range(
            "storage.connections_max",
            u64::from(self.connections_per_node(1)),
            2..=1_000,
        )?;
        LoadError::in_range(
            "storage.connect_timeout_millis",
            self.connect_timeout_millis,
            100..=60_000,
        )?;
        LoadError::in_range(
            "storage.statement_timeout_millis",
            self.statement_timeout_millis,
            100..=60_000,
        )?;
        LoadError::in_range(
            "storage.retry_interval_millis",
            self.retry_interval_millis,
            100..=600_000,
        )
    }
}
