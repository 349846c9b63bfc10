//! Applies [`crate::assignment`] to this machine: claims a node's ports, and refuses to start it without
//! them.

use super::Runner;
use crate::assignment::{self, Assignment, Moved, Named, Request, SERVER_API};
use crate::event::Event;
use crate::node_record::Ports;
use crate::port;
use std::collections::BTreeSet;
use tim_catalogue::{Report, command_line};
use tim_crds::TimCluster;

impl Runner {
    /// Checks the declared ports before any node starts.
    ///
    /// # Errors
    /// A process other than an adopted node uses one.
    pub fn check_declared_ports(&self, cluster: &TimCluster) -> Result<(), Report> {
        let running = || self.nodes.values().filter(|node| node.life().is_some());
        let client_port = self.launcher.client_port();
        for (listener, port) in assignment::declared(cluster, client_port) {
            let is_own = running()
                .any(|node| listener == SERVER_API || node.record.ports.all().any(|own| own == port));
            if is_own || port::is_free(port) {
                continue;
            }
            let remedy = if client_port == Some(port) {
                format!(
                    "tim up --port {}, or omit --port to use a free port",
                    port.saturating_add(1)
                )
            } else {
                "free the port, or declare another one in the manifest".to_owned()
            };
            return Err(port_taken(in_use((listener, port))).with_remedy(remedy));
        }
        Ok(())
    }

    /// Returns the first node's ports, if this runner has claimed them.
    pub(crate) fn claimed_first_ports(&self) -> Option<Ports> {
        let ports = self.nodes.get(&0)?.record.ports;
        self.claims.holds(ports.peer).then_some(ports)
    }

    /// Assigns a node's ports, and claims those that were chosen.
    pub(super) fn assign_ports(&mut self, cluster: &TimCluster, ordinal: u32) -> Result<Assignment, Report> {
        let node = self.nodes.get(&ordinal);
        let placement = self.launcher.placement();
        let request = Request {
            cluster,
            client_port: self.launcher.client_port(),
            is_first: ordinal == 0,
            previous: node.map(|node| node.record.ports),
            is_pinned: node.is_some_and(|node| node.has_served),
            reserved: placement.own.filter(|_| ordinal == 0),
        };
        let others = self.nodes.values().filter(|node| node.ordinal != ordinal);
        let others = others
            .map(|node| node.record.ports)
            .chain(placement.own.filter(|_| ordinal != 0));
        let mut avoid: BTreeSet<u16> = others.flat_map(Ports::all).collect();
        avoid.extend(&placement.others);
        assignment::assign(&request, avoid, |port| self.claims.acquire(port), port::random())
            .ok_or_else(|| port_taken(port::EXHAUSTED.to_owned()))
    }

    /// Claims a node's declared and pinned ports. Fails if one is in use; the start is then retried.
    pub(super) fn acquire_fixed_ports(&mut self, assignment: &Assignment) -> Result<(), Report> {
        match assignment
            .fixed
            .iter()
            .find(|(_, port)| !self.claims.acquire(*port))
        {
            Some(busy) => Err(port_taken(format!(
                "{}; the node starts once it is free",
                in_use(*busy)
            ))),
            None => Ok(()),
        }
    }

    /// Releases the claims on ports that no node has.
    pub(super) fn release_unused_ports(&mut self) {
        let ports = self.nodes.values().flat_map(|node| node.record.ports.all());
        self.claims.retain(&ports.collect());
    }
}

/// Returns the notes for the start summary about default ports that a new node did not get.
pub(super) fn notes(moved: &[Moved]) -> Vec<String> {
    let note = |moved: &Moved| format!("{}: using {}", used_by(moved.from), moved.to);
    let advice = moved
        .first()
        .map(|_| "set --port to require a specific port".to_owned());
    moved.iter().map(note).chain(advice).collect()
}

/// Logs that a node has lost a port that it had before, and returns the event.
pub(super) fn report_move(node: &str, moved: &Moved) -> Event {
    let note = format!(
        "{node}: {}; moved to {}",
        in_use((moved.listener, moved.from)),
        moved.to
    );
    tracing::warn!("{note}");
    Event::PortMoved { note }
}

fn port_taken(observed: String) -> Report {
    Report::new(&command_line::PORT_TAKEN, observed)
}

fn in_use((listener, port): Named) -> String {
    format!("{listener} port {}", used_by(port))
}

fn used_by(port: u16) -> String {
    format!("{port} is used by {}", tim_config::port_holder::describe(port))
}
