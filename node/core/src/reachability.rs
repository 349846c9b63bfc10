//! What each node cannot reach although another node can. [`crate::duty`] places work accordingly.
//!
//! Each node's [`Monitor`] decides about that node alone, and [`Reports`] combines the decisions of all
//! nodes. `docs/design/tasks.md` explains the protocol.

mod monitor;
mod reports;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use crate::id::{DataCenterNumber, DatabaseName, NodeName};

pub use monitor::{Effect, Event, Monitor, PROBE_TIMEOUT_MS, Probe};
pub use reports::{Report, Reports};

/// A kind of service outside the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    Database,
    AttachmentStore,
    Webhook,
    BotWebhook,
    PushService,
    DataCenter,
    FederatedCluster,
}

impl Kind {
    pub const ALL: [Self; 7] = [
        Self::Database,
        Self::AttachmentStore,
        Self::Webhook,
        Self::BotWebhook,
        Self::PushService,
        Self::DataCenter,
        Self::FederatedCluster,
    ];

    /// Returns its name between nodes and in metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Database => "database",
            Self::AttachmentStore => "attachment_store",
            Self::Webhook => "webhook",
            Self::BotWebhook => "bot_webhook",
            Self::PushService => "push_service",
            Self::DataCenter => "data_center",
            Self::FederatedCluster => "federated_cluster",
        }
    }

    /// Reverses [`Self::name`].
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

/// A service that some duty must reach.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dependency {
    pub kind: Kind,
    /// Means the same service on every node. It appears in logs and status, so it holds no secret.
    pub name: String,
}

impl Dependency {
    #[must_use]
    pub fn new(kind: Kind, name: impl Into<String>) -> Self {
        Self {
            kind,
            name: name.into(),
        }
    }

    #[must_use]
    pub fn database(name: &DatabaseName) -> Self {
        Self::new(Kind::Database, name.as_str())
    }

    #[must_use]
    pub fn data_center(number: DataCenterNumber) -> Self {
        Self::new(Kind::DataCenter, number.0.to_string())
    }
}

impl fmt::Display for Dependency {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noun = match self.kind {
            Kind::AttachmentStore => return formatter.write_str("the attachment store"),
            Kind::Database => "database",
            Kind::Webhook => "the endpoint in",
            Kind::BotWebhook => "the bot endpoint",
            Kind::PushService => "the push service",
            Kind::DataCenter => "data centre number",
            Kind::FederatedCluster => "cluster",
        };
        write!(formatter, "{noun} {}", self.name)
    }
}

/// Why a node gives up the duties that need a dependency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// The node reaches it again, but not for long enough yet. It still takes the duties if all other nodes
    /// are cut off.
    Recovering,
    /// The node's probes failed while those of another node succeeded.
    CutOff,
}

/// One node's standings. It reaches every other dependency, as far as it knows.
pub type Standings = BTreeMap<Dependency, Standing>;

/// The standings of the nodes that have any.
pub type Cutoffs = BTreeMap<NodeName, Standings>;
