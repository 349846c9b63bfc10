//! Decides when a missing leader is reported (`TIM-N111`), and whether the report advises `tim recover`.
//! Pure.
//!
//! Recovery is advised only if a group that existed has lost its quorum, never while one is being founded,
//! joined or started, is holding an election, or has slow voters. `tim status` repeats this decision and
//! makes none of its own.

use super::quorum::Quorum;
use super::status::ControlStatus;
use std::time::Duration;
use tim_catalogue::{Report, node::NO_LEADER};
use tokio::time::Instant;

/// Time without a leader after which a lost quorum is reported.
const LOSS_GRACE: Duration = Duration::from_secs(5);
/// The same when a start or an election may still be in progress. Only time distinguishes a late voter from a
/// lost one.
const START_GRACE: Duration = Duration::from_secs(120);
/// The report when the quorum is not lost. `tim status` recognises it by this text.
const NO_ELECTION: &str = "no leader is known to this node";

/// One node's history of the control group's leadership.
#[derive(Debug, Default)]
pub struct OutageDetector {
    has_seen_leader: bool,
    leaderless_since: Option<Instant>,
}

impl OutageDetector {
    /// Records the current status. Returns the report that applies now, if any.
    pub fn observe(&mut self, status: &ControlStatus, now: Instant) -> Option<Report> {
        if status.leader.is_some() {
            self.has_seen_leader = true;
            self.leaderless_since = None;
            return None;
        }
        let leaderless = now.duration_since(*self.leaderless_since.get_or_insert(now));
        let loss = status
            .quorum
            .as_ref()
            .filter(|quorum| **quorum != Quorum::Available);
        let grace = match loss {
            Some(Quorum::Lost { .. }) => LOSS_GRACE,
            Some(Quorum::Slow { .. } | Quorum::Unreachable { .. }) if self.has_seen_leader => LOSS_GRACE,
            _ => START_GRACE,
        };
        (leaderless > grace).then(|| match loss {
            None | Some(Quorum::Slow { .. }) => Report::new(&NO_LEADER, NO_ELECTION).with_remedy(
                "check the nodes' CPU and disk load, their databases and the network between them",
            ),
            Some(loss) => Report::new(&NO_LEADER, loss.to_string()).with_remedy(
                "restore the missing nodes; if they or their volumes are lost, run tim recover CLUSTER",
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::id::NodeName;

    /// Returns the first second without a leader that has a report, and whether the report advises recovery.
    fn first_report(has_seen_leader: bool, quorum: Option<Quorum>) -> (u64, bool) {
        let mut detector = OutageDetector::default();
        let start = Instant::now();
        let mut status = ControlStatus {
            quorum,
            ..ControlStatus::default()
        };
        let led = ControlStatus {
            leader: Some((1, NodeName::new("n1").unwrap())),
            ..ControlStatus::default()
        };
        if has_seen_leader {
            assert_eq!(detector.observe(&led, start), None);
        }
        let at = |second| start + Duration::from_secs(second);
        let first = (0..1_000).find_map(|second| Some((second, detector.observe(&status, at(second))?)));
        let (second, report) = first.unwrap();
        assert_eq!(detector.observe(&led, at(1_000)), None);
        status.quorum = None;
        assert_eq!(
            detector.observe(&status, at(1_001)),
            None,
            "a new outage has its own grace"
        );
        (second, report.to_string().contains("tim recover"))
    }

    #[test]
    fn recovery_is_advised_only_for_a_lost_quorum() {
        let voters = vec!["n2".to_owned(), "n3".to_owned()];
        let lost = Quorum::Lost { lost: voters.clone() };
        let slow = Quorum::Slow { slow: voters.clone() };
        let unreachable = Quorum::Unreachable {
            unreachable: voters,
            lost: Vec::new(),
        };
        for (case, has_seen_leader, quorum, expected) in [
            ("not founded yet", false, None, (121, false)),
            (
                "being founded or joined",
                false,
                Some(Quorum::Available),
                (121, false),
            ),
            ("slow election", true, Some(Quorum::Available), (121, false)),
            (
                "voters start late, or never",
                false,
                Some(unreachable.clone()),
                (121, true),
            ),
            ("running voters are slow", true, Some(slow.clone()), (6, false)),
            ("a new node joins slow voters", false, Some(slow), (121, false)),
            ("all volumes are new", false, Some(Quorum::Unknown), (121, true)),
            ("running voters are gone", true, Some(unreachable), (6, true)),
            ("voters have lost their state", false, Some(lost), (6, true)),
        ] {
            assert_eq!(first_report(has_seen_leader, quorum), expected, "{case}");
        }
    }
}
