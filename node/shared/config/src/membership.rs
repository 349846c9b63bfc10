//! Peer discovery and failure detection.

use crate::LoadError;
use serde::{Deserialize, Serialize};

/// Section `[membership]`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Membership {
    /// Seed addresses as `host:port`. Host names are resolved on every attempt, and all their addresses are
    /// tried.
    pub seeds: Vec<String>,
    /// Interval between gossip probes, in milliseconds. Each probe goes to one peer.
    pub probe_interval_millis: u64,
    /// Timeout of a direct probe before other peers probe indirectly, in milliseconds.
    pub probe_timeout_millis: u64,
    /// How long a node may stay silent after a missed probe before it is marked as failed, in milliseconds.
    pub suspicion_millis: u64,
    /// Shorter limit that applies when the node's peer port refuses connections, as after a crash, in
    /// milliseconds.
    pub crash_suspicion_millis: u64,
    /// A node that was stalled for this long gives up its conversations and presence shards and rejoins, in
    /// milliseconds. Keep it slightly above `suspicion_millis`.
    pub late_tick_millis: u64,
    /// Interval between attempts to contact the seeds while the node knows no peer, in milliseconds.
    pub announce_interval_millis: u64,
}

impl Default for Membership {
    fn default() -> Self {
        Self {
            seeds: Vec::new(),
            probe_interval_millis: 250,
            probe_timeout_millis: 100,
            suspicion_millis: 4_000,
            crash_suspicion_millis: 1_500,
            late_tick_millis: 4_500,
            announce_interval_millis: 500,
        }
    }
}

impl Membership {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        for seed in &self.seeds {
            let port = seed.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
            if !matches!(port, Some(Ok(_))) {
                return Err(LoadError::invalid("membership.seeds", seed, "host:port"));
            }
        }
        LoadError::in_range(
            "membership.probe_interval_millis",
            self.probe_interval_millis,
            50..=60_000,
        )?;
        LoadError::in_range(
            "membership.probe_timeout_millis",
            self.probe_timeout_millis,
            10..=self.probe_interval_millis,
        )?;
        LoadError::in_range(
            "membership.suspicion_millis",
            self.suspicion_millis,
            100..=120_000,
        )?;
        LoadError::in_range(
            "membership.crash_suspicion_millis",
            self.crash_suspicion_millis,
            100..=120_000,
        )?;
        LoadError::in_range(
            "membership.late_tick_millis",
            self.late_tick_millis,
            500..=120_000,
        )?;
        LoadError::in_range(
            "membership.announce_interval_millis",
            self.announce_interval_millis,
            50..=60_000,
        )
    }
}
