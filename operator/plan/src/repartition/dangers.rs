//! What a move needs: a leader, one version among the running nodes, and its own two databases.
//!
//! Only a danger to a move delays it. A missing or starting pod, a pending update and any other database are
//! none. The planners of the cluster and of a repartition both ask here.

use tim_catalogue::{
    Report,
    node::NO_LEADER,
    repartition::{HELD, ROLLOUT_IN_PROGRESS},
};

use crate::{
    databases::unopened,
    observed::{NodeReport, ReportedState},
};

/// The nodes that respond, by name.
pub(crate) struct RunningNodes<'a>(pub(crate) Vec<(&'a str, &'a NodeReport)>);

impl<'a> RunningNodes<'a> {
    fn reports(&self) -> impl Iterator<Item = &'a NodeReport> {
        self.0.iter().map(|(_, report)| *report)
    }

    /// An older coordinator would give up the copy when it finds a newer node's schema.
    pub(crate) fn mixed_versions(&self) -> Option<Report> {
        let first = self.reports().next()?;
        let differ = self.reports().any(|report| report.version != first.version);
        differ.then(|| {
            Report::new(
                &ROLLOUT_IN_PROGRESS,
                "waiting until all nodes run the same version",
            )
        })
    }

    /// The leader runs every move.
    pub(crate) fn missing_leader(&self) -> Option<Report> {
        let is_missing = !self.0.is_empty() && !self.reports().any(|report| report.knows_leader);
        is_missing.then(|| Report::new(&NO_LEADER, "waiting for a leader of the control group"))
    }

    /// The leader must reach both databases. Every node with clients must reach the target, or the cutover
    /// would take the range from them. One that cannot reach the source loses nothing by the move.
    pub(crate) fn unreachable_database(&self, source: &str, target: &str) -> Option<Report> {
        let has_clients =
            |report: &NodeReport| matches!(report.state, ReportedState::Serving | ReportedState::Draining);
        let nodes = self.0.iter().copied();
        let users = nodes
            .clone()
            .filter(|(_, report)| report.leader || has_clients(report));
        if let Some(report) = unopened(target, users) {
            return Some(report);
        }
        let report = unopened(source, nodes.filter(|(_, report)| report.leader))?;
        Some(Report::new(&HELD, report.observed()))
    }
}
