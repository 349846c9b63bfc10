//! Describes the rebalancer's state for administrators.

use crate::reason::reason;
use tim_catalogue::Report;
use tim_catalogue::node::{REBALANCE_STALLED, REBALANCE_WAITS};
use tim_core::id::NodeName;
use tim_core::rebalance::{Obstacle, Rebalancer, Stall, State};
use tim_core::time::Moment;
use tim_status::Rebalance;

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Progress {
    pub(crate) state: &'static str,
    /// Sessions that the current or last run has closed.
    pub(crate) moved: u64,
    /// Why it waits or has stalled.
    pub(crate) cause: Option<Report>,
}

impl Progress {
    pub(super) fn of(machine: &Rebalancer, now: Moment) -> Self {
        let moved = machine.moved();
        let (state, cause) = match machine.state() {
            State::Off => ("off", None),
            State::Checking => ("checking", None),
            State::Balanced => ("balanced", None),
            State::Moving => ("moving", None),
            State::Waiting(node, obstacle) => ("waiting", Some(waiting(node, *obstacle))),
            State::Stalled { cause, until } => ("stalled", Some(stalled(*cause, moved, until.since_ms(now)))),
        };
        Self { state, moved, cause }
    }
}

pub(super) fn waiting(node: &NodeName, obstacle: Obstacle) -> Report {
    let reason = match obstacle {
        Obstacle::NotServing => "is starting, draining or not ready",
        Obstacle::Unreachable => "does not respond",
        Obstacle::RefusesLogins => "is refusing logins",
        Obstacle::Full => "is near its connection limit",
    };
    Report::new(
        &REBALANCE_WAITS,
        format!("sessions cannot be rebalanced while {node} {reason}"),
    )
}

fn stalled(cause: Stall, moved: u64, backoff_ms: u64) -> Report {
    let reason = match cause {
        Stall::NoArrivals => format!("{moved} sessions were closed, but too few reached the emptier nodes"),
        Stall::Unmovable => "no session of the fullest nodes can be closed safely".to_owned(),
    };
    let minutes = backoff_ms.div_ceil(60_000);
    Report::new(
        &REBALANCE_STALLED,
        format!("rebalancing stopped for at least {minutes} min: {reason}"),
    )
}

impl From<Progress> for Rebalance {
    fn from(progress: Progress) -> Self {
        Self {
            state: progress.state.to_owned(),
            moved: progress.moved,
            cause: progress.cause.as_ref().map(reason),
        }
    }
}
