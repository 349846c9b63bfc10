//! The limits on mailbox connections and on their rates.

use super::Mailboxes;
use crate::error::Error;
use crate::limits::KeyedLimiter;
use crate::limits::address_rate::network;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tim_config::NodeConfig;
use tim_core::id::SessionId;
use tim_core::rate::{Meter, Rate};
use tim_core::time::Moment;
use tim_node_runtime::session::{Mailbox as SessionInbox, SessionTable};
use tim_node_runtime::{clock, random};
use tim_telemetry::{UpDownCounter, names, up_down_counter};

#[derive(Debug)]
pub(super) struct Admission {
    connections_max: u32,
    connections: Mutex<Connections>,
    pub(super) table: SessionTable,
    /// They outlive connections, so that reconnecting gains nothing.
    address_meters: KeyedLimiter<IpAddr>,
    node_meter: Mutex<Meter>,
    open: UpDownCounter,
}

#[derive(Debug, Default)]
struct Connections {
    total: u32,
    by_address: HashMap<IpAddr, u32>,
}

impl Admission {
    pub(super) fn new(config: &NodeConfig) -> Self {
        Self {
            // The other half is kept for logins.
            connections_max: config
                .mailboxes
                .connections_max
                .min(config.limits.connections_max / 2),
            connections: Mutex::default(),
            table: SessionTable::default(),
            address_meters: KeyedLimiter::default(),
            node_meter: Mutex::default(),
            open: up_down_counter(&names::MAILBOX_CONNECTION_COUNT),
        }
    }
}

/// One admitted connection. Dropping it frees its place.
#[derive(Debug)]
pub(super) struct Place {
    mailboxes: Arc<Mailboxes>,
    id: SessionId,
    address: IpAddr,
    meter: Meter,
}

impl Place {
    pub(super) fn take(
        mailboxes: &Arc<Mailboxes>,
        address: IpAddr,
        inbox: &Arc<SessionInbox>,
    ) -> Result<Self, Error> {
        let admission = &mailboxes.admission;
        let address = network(address);
        let per_address_max = mailboxes.runtime.config.mailboxes.connections_per_address_max;
        let mut connections = admission.connections.lock();
        let from_address = connections.by_address.get(&address).copied().unwrap_or(0);
        let reached = if connections.total >= admission.connections_max {
            Some("mailboxes.connections_max")
        } else {
            (per_address_max > 0 && from_address >= per_address_max)
                .then_some("mailboxes.connections_per_address_max")
        };
        if let Some(key) = reached {
            mailboxes.runtime.metrics.limit_reached(key);
            return Err(Error::overloaded(&format!(
                "this node has reached {key}; retry later"
            )));
        }
        connections.total += 1;
        connections.by_address.insert(address, from_address + 1);
        admission.open.add(1, &[]);
        let id = random::session_id();
        admission.table.insert(id, Arc::clone(inbox));
        Ok(Self {
            mailboxes: Arc::clone(mailboxes),
            id,
            address,
            meter: Meter::default(),
        })
    }

    /// Reserves a turn for one request, which counts `cost` times for the address and the node. Returns how
    /// long it must wait.
    pub(super) fn reserve(&mut self, cost: u32) -> Duration {
        let runtime = &self.mailboxes.runtime;
        let admission = &self.mailboxes.admission;
        let now = clock::now();
        let config = &runtime.config.mailboxes;
        let address = admission.address_meters.meter(self.address);
        let waits = [
            (
                reserve(&mut self.meter, config.requests_per_second, 1, now),
                "mailboxes.requests_per_second",
            ),
            (
                reserve(
                    &mut address.lock(),
                    config.requests_per_address_per_second,
                    cost,
                    now,
                ),
                "mailboxes.requests_per_address_per_second",
            ),
            (
                reserve(
                    &mut admission.node_meter.lock(),
                    config.requests_per_node_per_second,
                    cost,
                    now,
                ),
                "mailboxes.requests_per_node_per_second",
            ),
        ];
        let (wait_ms, key) = waits.into_iter().max().unwrap_or_default();
        if wait_ms > 0 {
            runtime.metrics.limit_reached(key);
        }
        Duration::from_millis(wait_ms)
    }
}

/// Takes the next `count` turns, even future ones, so that waiting connections need not compete again.
/// Returns the wait for the last.
fn reserve(meter: &mut Meter, per_second: u32, count: u32, now: Moment) -> u64 {
    let Some(rate) = Rate::per_second(per_second) else {
        return 0;
    };
    let mut wait_ms = 0;
    for _ in 0..count {
        while let Err(too_fast) = meter.take(&rate, now.plus_ms(wait_ms)) {
            wait_ms += too_fast.wait_ms;
        }
    }
    wait_ms
}

impl Drop for Place {
    fn drop(&mut self) {
        let admission = &self.mailboxes.admission;
        admission.table.remove(self.id);
        let mut connections = admission.connections.lock();
        connections.total -= 1;
        if let Some(count @ 2..) = connections.by_address.remove(&self.address) {
            connections.by_address.insert(self.address, count - 1);
        }
        admission.open.add(-1, &[]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_beyond_the_burst_get_successive_turns() {
        let mut meter = Meter::default();
        let waits = [8, 2, 1, 3].map(|count| reserve(&mut meter, 10, count, Moment(1_000)));
        assert_eq!(waits, [0, 0, 100, 400]);
        assert_eq!(reserve(&mut meter, 0, 1, Moment(1_000)), 0);
    }
}
