//! The cluster's latest rewind, combined from all nodes.

use super::Observation;
use crate::table::{WIDTH_MAX, wrap};
use jiff::Timestamp;
use schemars::JsonSchema;
use serde::Serialize;
use tim_catalogue::storage::REWOUND;
use tim_plan::rewind;

/// A restore, or a failover that may have lost commits.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RewindRow {
    /// The rewind epoch: the Unix time in seconds at which the rewind was declared.
    pub epoch: u64,
    /// Whether the nodes have completed the repair.
    pub repaired: bool,
    /// Progress of the repair, from 0 to 1.
    pub repair_progress: f64,
    /// The databases that went back then, within the hour before, or without a confirmation.
    pub databases: Vec<RewoundRow>,
    /// `unconfirmed`, `confirmed` or `undone`; null if no node has reported it.
    pub state: Option<String>,
    /// Whether a database has returned, and the copy that stood in for it has writes of its own.
    pub diverged: bool,
    /// The hidden accounts that a confirmation deletes; null until they are counted.
    pub lost_accounts: Option<u64>,
    /// End of the grace period (RFC 3339); null if none runs.
    pub confirms_at: Option<String>,
    /// Human-readable summary.
    pub message: String,
}

/// A database that has gone back in time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RewoundRow {
    /// Database name.
    pub name: String,
    /// `restore`, `lostCommits`, `failover` if it may have lost commits, or `return` if the newer database is
    /// back.
    pub cause: String,
    /// The epoch that its rewind began.
    pub epoch: u64,
    /// Time up to which it has all commits (RFC 3339); null if unknown.
    pub intact_until: Option<String>,
}

pub(super) fn row(observation: &Observation) -> Option<RewindRow> {
    let latest = observation.rewind()?;
    let databases = latest.databases.iter().map(|database| RewoundRow {
        name: database.name.clone(),
        cause: database.cause.clone(),
        epoch: database.epoch,
        intact_until: rewind::intact_until(database).map(|time| time.to_string()),
    });
    Some(RewindRow {
        epoch: latest.epoch,
        repaired: latest.repaired,
        repair_progress: latest.repair_progress,
        databases: databases.collect(),
        state: (!latest.state.is_empty()).then(|| latest.state.clone()),
        diverged: latest.diverged,
        lost_accounts: latest.n_lost_accounts,
        confirms_at: rewind::confirms_at(latest).map(|time| time.to_string()),
        message: rewind::summary(latest),
    })
}

/// Returns the `Rewind:` line, wrapped.
pub(super) fn lines(row: &RewindRow, verbose: bool, now: Timestamp) -> Vec<String> {
    let is_unconfirmed = row.state.as_deref() == Some("unconfirmed");
    if row.repaired && !is_unconfirmed && !verbose && !rewind::is_recent(row.epoch, now.as_second()) {
        return Vec::new();
    }
    let advice = if is_unconfirmed {
        format!(" {}", rewind::advice(row.diverged))
    } else {
        String::new()
    };
    wrap(
        &format!("Rewind: {} [{}].{advice}", row.message, REWOUND.code),
        WIDTH_MAX,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::screen::{self, Detail};
    use crate::status::tests::healthy;
    use crate::status::{StatusDocument, Verdict};
    use tim_proto::control::v1::{Cause, RewindStatus, RewoundDatabase};

    fn rewound_at() -> Timestamp {
        "2026-11-20T12:00:00Z".parse().unwrap()
    }

    /// Only the last node knows of the rewind.
    fn rewound(repaired: bool) -> StatusDocument {
        let epoch = rewound_at().as_second().unsigned_abs();
        let mut observed = healthy();
        observed.nodes[2].reply.as_mut().unwrap().rewind = Some(RewindStatus {
            epoch,
            repaired,
            repair_progress: 0.5,
            databases: vec![RewoundDatabase {
                name: "d1".into(),
                cause: "restore".into(),
                epoch,
                intact_until_unix_ms: Some(rewound_at().as_millisecond() - 3_600_000),
            }],
            ..RewindStatus::default()
        });
        StatusDocument::of(&observed, rewound_at())
    }

    fn states(status: &StatusDocument) -> (Verdict, Option<&str>, Vec<&str>) {
        let partitions = status.partitions.iter().map(|row| row.state.as_str());
        (status.verdict, status.code.as_deref(), partitions.collect())
    }

    #[test]
    fn pending_repair_and_missing_range_degrade_the_verdict_and_mark_the_partition() {
        assert_eq!(states(&rewound(true)), (Verdict::Healthy, None, vec!["ok", "ok"]));
        assert_eq!(
            states(&rewound(false)),
            (Verdict::Degraded, Some("TIM-S170"), vec!["ok", "repairing"])
        );
        for (missing, verdict, first) in [
            (vec![524_288], Verdict::Degraded, "ok"),
            (vec![0, 524_288], Verdict::Unavailable, "missing"),
        ] {
            let mut observed = healthy();
            let reply = observed.nodes[1].reply.as_mut().unwrap();
            reply.missing_ranges_from = missing;
            reply.causes = vec![Cause {
                code: "TIM-S171".into(),
                detail: "d1 has no fence".into(),
            }];
            assert_eq!(
                states(&StatusDocument::of(&observed, rewound_at())),
                (verdict, Some("TIM-S171"), vec![first, "missing"])
            );
        }
    }

    #[test]
    fn lost_accounts_and_divergence_degrade_the_verdict_while_unconfirmed() {
        for (state, lost, diverged, verdict, text) in [
            ("unconfirmed", 0, false, Verdict::Healthy, "tim acknowledge"),
            ("unconfirmed", 7, false, Verdict::Degraded, "lost accounts: 7"),
            ("unconfirmed", 0, true, Verdict::Degraded, "keep the copy"),
            ("undone", 0, false, Verdict::Healthy, "nothing is lost"),
        ] {
            let mut observed = healthy();
            observed.nodes[0].reply.as_mut().unwrap().rewind = Some(RewindStatus {
                epoch: 1,
                repaired: true,
                state: state.into(),
                n_lost_accounts: Some(lost),
                diverged,
                ..RewindStatus::default()
            });
            let status = StatusDocument::of(&observed, rewound_at());
            let shown = lines(status.rewind.as_ref().unwrap(), state == "undone", rewound_at()).join(" ");
            let shown = Vec::from_iter(shown.split_whitespace()).join(" ");
            assert!(status.verdict == verdict && shown.contains(text), "{shown}");
        }
    }

    #[test]
    fn line_is_shown_for_a_week_or_while_pending_or_when_verbose() {
        let line = |repaired: bool, days: i64, verbose: bool| {
            let now = rewound_at() + jiff::SignedDuration::from_hours(days * 24);
            let shown = screen::lines(&rewound(repaired), Detail { wide: false, verbose }, now);
            shown.into_iter().find(|line| line.starts_with("Rewind:"))
        };
        assert_eq!(
            line(true, 6, false).unwrap(),
            "Rewind: at 2026-11-20T12:00:00Z, d1 restored (intact until 2026-11-20T11:00:00Z); repair complete [TIM-S170]."
        );
        assert_eq!(line(true, 7, false), None);
        assert!(line(true, 7, true).is_some());
        assert!(line(false, 7, false).unwrap().contains("repair at 50 %"));
    }
}
