//! The events that a supervisor reports: startup progress, and later the changes that matter to the user.

use crate::changes::FieldChange;
use std::path::PathBuf;
use std::time::Duration;
use tim_catalogue::Report;
use tim_crds::repartition::{RepartitionPhase, TimRepartitionStatus};

/// Capacity of the event queue. Further events are dropped, so that a slow reader never delays supervision.
pub const EVENTS_MAX: usize = 1_024;

/// The steps of startup, in display order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Step {
    /// Keys and certificates exist.
    Trust,
    /// Every database is reachable and has its schema.
    Databases,
    /// All nodes serve.
    Nodes,
    /// The control group has a leader, and there is a partition map.
    Leader,
}

impl Step {
    pub const ALL: [Self; 4] = [Self::Trust, Self::Databases, Self::Nodes, Self::Leader];
}

/// The part of a repartition's status whose change is worth a line of output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Milestone {
    pub phase: RepartitionPhase,
    /// The reason without its digits, because counters change all the time.
    reason: String,
    /// Completed tenths of the copy.
    pub tenths: i32,
}

impl Milestone {
    /// Returns the milestone that `status` has reached.
    pub fn of(status: &TimRepartitionStatus) -> Self {
        let reason = status.phase_reason.as_deref().unwrap_or_default();
        Self {
            phase: status.phase,
            reason: reason.replace(char::is_numeric, ""),
            tenths: status
                .progress
                .as_ref()
                .map_or(0, |progress| progress.percent / 10),
        }
    }
}

#[derive(Debug, Clone)]
pub enum Event {
    /// A startup step is complete.
    Done {
        step: Step,
        /// Such as the names of the nodes.
        detail: String,
        /// The databases' schema version. Set with [`Step::Databases`] if every database has reported it.
        schema: Option<u64>,
    },
    /// A startup step is still incomplete.
    Waiting {
        step: Step,
        /// What the step is waiting for.
        detail: String,
    },
    /// The cluster matches its spec for the first time.
    Ready {
        /// The number of stored messages when the nodes started, if every database has reported it.
        messages: Option<u64>,
    },
    /// A problem has appeared. Reported once while it lasts.
    Problem(Report),
    /// A problem is resolved.
    Healed(Report),
    /// Running nodes of an earlier supervisor were adopted.
    Adopted { nodes: Vec<String> },
    /// A node has a new port, because another process took its old one while `tim up` was not running.
    PortMoved {
        /// The node, the listener, both ports and the process.
        note: String,
    },
    /// A node exited unexpectedly.
    Ended {
        node: String,
        /// Such as `signal 9` or `exit code 1`.
        how: String,
    },
    /// A node that exited unexpectedly serves again.
    Recovered {
        node: String,
        /// How it exited.
        how: String,
        /// How long the restart took.
        restarted_after: Duration,
        /// The number of sessions that it had, and the time until as many had reconnected to any node.
        sessions_back: Option<(u64, Duration)>,
        /// Acknowledged messages that never arrived, as counted by a running load generator. `None` without
        /// one.
        messages_lost: Option<u64>,
    },
    /// A node does not respond, but is not hung. It keeps running.
    Slow {
        node: String,
        /// For how long it has not responded.
        silent: Duration,
    },
    /// A slow node responds again.
    Responding { node: String },
    /// A node's process is gone and will be replaced.
    Restarting {
        node: String,
        /// What happened, worded to follow the name: `exited unexpectedly (signal 9)`.
        cause: String,
    },
    /// A node has started serving.
    Serving {
        node: String,
        /// Time since its process started.
        after: Duration,
    },
    /// A node has stopped on request.
    Stopped {
        node: String,
        /// Whether it is restarted with the current spec, as opposed to scaled in.
        again: bool,
    },
    /// The TimCluster was changed.
    Changed {
        /// The manifest that changed it, or `None` if a command did.
        file: Option<PathBuf>,
        changes: Vec<FieldChange>,
        /// The changes that revert those of a command.
        reverted: Vec<FieldChange>,
    },
    /// The manifest is invalid, and the cluster is unchanged.
    Refused {
        /// The formatted errors.
        message: String,
    },
    /// A repartition has made progress.
    Repartition {
        name: String,
        phase: String,
        /// What it waits for, or why it ended.
        reason: Option<String>,
    },
    /// The nodes are being stopped.
    Stopping { nodes: usize },
    /// All nodes have stopped.
    StoppedAll {
        /// The number of nodes that had to be killed.
        killed: usize,
    },
}
