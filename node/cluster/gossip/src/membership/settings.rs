//! The timing of the membership protocol.

use crate::seal::PAYLOAD_BYTES_MAX;
use foca::PeriodicParams;
use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;

/// The number of indirect probes after a probe times out, and the fan-out of each gossip round.
const HELPERS: NonZeroUsize = nonzero(3);
/// How often each node retransmits an update. It is high because a suspected node must receive the suspicion,
/// and its refutation must spread, before it is declared dead. That has to succeed thousands of times in a
/// row at 30 % loss.
const TRANSMISSIONS: NonZeroU8 = match NonZeroU8::new(40) {
    Some(number) => number,
    None => NonZeroU8::MIN,
};
/// The interval between gossip rounds while there are updates. A stable cluster sends none.
const GOSSIP_INTERVAL: Duration = Duration::from_millis(100);
/// The interval at which one member is asked for its member list, in case updates were missed.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(15);
/// The interval at which a failed node is contacted, so that a network partition heals by itself.
const ANNOUNCE_TO_DOWN_INTERVAL: Duration = Duration::from_secs(5);
/// How long a failed node's last generation is remembered.
const FORGET_AFTER: Duration = Duration::from_secs(24 * 3_600);

const fn nonzero(number: usize) -> NonZeroUsize {
    match NonZeroUsize::new(number) {
        Some(number) => number,
        None => NonZeroUsize::MIN,
    }
}

/// The protocol's intervals and timeouts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// How often one other node is probed.
    pub probe_interval: Duration,
    /// The timeout of a direct probe, after which indirect probes are sent.
    pub probe_timeout: Duration,
    /// How long a suspected node has to refute the suspicion.
    pub suspicion: Duration,
    /// The same limit for a node whose peer port refuses connections.
    pub crash_suspicion: Duration,
    /// A clock tick that is later than this means that the node stalled.
    pub late_tick: Duration,
    /// The interval at which seeds are contacted while no other node is known.
    pub announce_interval: Duration,
}

impl Settings {
    /// Reads the settings from the node's configuration.
    pub fn from_config(config: &tim_config::Membership) -> Self {
        Self {
            probe_interval: Duration::from_millis(config.probe_interval_millis),
            probe_timeout: Duration::from_millis(config.probe_timeout_millis),
            suspicion: Duration::from_millis(config.suspicion_millis),
            crash_suspicion: Duration::from_millis(config.crash_suspicion_millis),
            late_tick: Duration::from_millis(config.late_tick_millis),
            announce_interval: Duration::from_millis(config.announce_interval_millis),
        }
    }

    pub(super) fn foca(&self) -> foca::Config {
        let periodic = |frequency, num_members| {
            Some(PeriodicParams {
                frequency,
                num_members,
            })
        };
        foca::Config {
            probe_period: self.probe_interval,
            // This must be below the period, or foca asserts.
            probe_rtt: self.probe_timeout.min(self.probe_interval / 2),
            num_indirect_probes: HELPERS,
            max_transmissions: TRANSMISSIONS,
            suspect_to_down_after: self.suspicion,
            remove_down_after: Some(FORGET_AFTER),
            max_packet_size: nonzero(PAYLOAD_BYTES_MAX),
            notify_down_members: true,
            periodic_announce: periodic(ANNOUNCE_INTERVAL, NonZeroUsize::MIN),
            periodic_announce_to_down_members: periodic(ANNOUNCE_TO_DOWN_INTERVAL, NonZeroUsize::MIN),
            periodic_gossip: periodic(GOSSIP_INTERVAL, HELPERS),
        }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self::from_config(&tim_config::Membership::default())
    }
}
