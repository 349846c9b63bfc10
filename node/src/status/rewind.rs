//! The `rewind` object of `/status`.

use tim_core::id::DatabaseName;
use tim_core::rewind::{self, State, Summary};
use tim_node_runtime::Runtime;
use tim_status::{Rewind, RewoundDatabase};

/// The highest progress of a pending repair. The scan can have ended before its completion is recorded.
const PENDING_PROGRESS_MAX: f64 = 0.99;
/// How long a rewind that needs no confirmation is reported, unless it is acknowledged.
const REPORTED_SECONDS: u64 = 86_400;

/// Returns the cluster's latest rewind. There is none until a database is open: the control group knows only
/// the epoch, so a starting node would report an old repair as pending.
pub(crate) fn latest(runtime: &Runtime) -> Option<Rewind> {
    let databases = &runtime.databases;
    let grace_days = runtime.config.storage.rewind_grace_days;
    if databases.opened().borrow().is_empty() {
        return None;
    }
    describe(
        &databases.store().rewind_summary(),
        grace_days,
        databases.lost_count(),
    )
}

/// Returns the databases of the latest rewind. The summary also has those of an earlier one that is already
/// acknowledged, which this one has not touched.
pub(crate) fn rewound(summary: &Summary) -> Vec<(DatabaseName, rewind::Rewind)> {
    let newest = summary.databases.iter().map(|(_, rewind)| rewind.epoch).max();
    let mut databases = summary.databases.clone();
    databases.retain(|(name, rewind)| {
        let record = summary.ledger.find(name, rewind.epoch);
        Some(rewind.epoch) == newest || record.is_none_or(|record| !record.is_acknowledged)
    });
    databases
}

fn describe(summary: &Summary, grace_days: u32, lost_accounts: Option<u64>) -> Option<Rewind> {
    let repair = summary.repair;
    let unconfirmed = || summary.ledger.unconfirmed();
    let mut rewinds = Vec::from_iter(unconfirmed().map(|record| (record.database.clone(), record.rewind)));
    rewinds.retain(|(name, old)| {
        let mut latest = summary.databases.iter();
        !latest.any(|(other, new)| other == name && new.intact_ms <= old.intact_ms)
    });
    rewinds.extend(rewound(summary));
    let deadlines: Option<Vec<u64>> = unconfirmed()
        .map(|record| record.confirms_at(grace_days))
        .collect();
    let databases = rewinds.iter().map(|(name, rewind)| RewoundDatabase {
        name: name.as_str().to_owned(),
        cause: rewind.cause.name().to_owned(),
        epoch: rewind.epoch,
        intact_until_unix_ms: (rewind.intact_ms > 0).then_some(rewind.intact_ms),
    });
    (repair.epoch > 0).then(|| Rewind {
        epoch: repair.epoch,
        repaired: !repair.is_pending(),
        repair_progress: if repair.is_pending() {
            repair.progress().min(PENDING_PROGRESS_MAX)
        } else {
            1.0
        },
        databases: databases.collect(),
        state: summary.state().name().to_owned(),
        acknowledged: summary.is_acknowledged(),
        diverged: summary.is_diverged(),
        confirms_at_unix_seconds: deadlines.and_then(|all| all.into_iter().max()),
        lost_accounts,
        awaits_replay: summary.ledger.awaiting_replay().next().is_some(),
    })
}

/// Returns whether an administrator should look at it.
pub(crate) fn is_open(rewind: &Rewind, now_seconds: u64) -> bool {
    let is_news = !rewind.acknowledged && now_seconds < rewind.epoch + REPORTED_SECONDS;
    rewind.awaits_replay
        || rewind.state == State::Unconfirmed.name()
        || (rewind.state == State::Confirmed.name() && is_news)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use tim_core::id::Slot;
    use tim_core::placement::SLOT_COUNT;
    use tim_core::rewind::Cause;

    #[test]
    fn rewind_is_null_at_epoch_0_and_its_progress_is_1_only_once_repaired() {
        let shown = |summary: &Summary| serde_json::to_value(describe(summary, 1, None)).unwrap();
        let mut summary = Summary::default();
        assert!(shown(&summary).is_null());
        summary.repair.epoch = 7;
        summary.repair.scanned = Slot(SLOT_COUNT);
        let failover = rewind::Rewind {
            epoch: 7,
            cause: Cause::Failover,
            intact_ms: 0,
        };
        summary.databases = vec![(DatabaseName::new("d0").unwrap(), failover)];
        summary.ledger = [rewind::Record::new(summary.databases[0].0.clone(), failover)]
            .into_iter()
            .collect();
        let database = json!({"name": "d0", "cause": "failover", "epoch": 7, "intactUntilUnixMs": null});
        assert_eq!(
            shown(&summary),
            json!({
                "epoch": 7, "repaired": false, "repairProgress": 0.99, "databases": [database], "state": "unconfirmed",
                "acknowledged": false, "diverged": false, "confirmsAtUnixSeconds": 86_407, "lostAccounts": null,
                "awaitsReplay": false,
            })
        );
        summary.repair.completed = 7;
        assert_eq!(shown(&summary)["repairProgress"], 1.0);
    }

    #[test]
    fn database_of_an_earlier_acknowledged_rewind_is_left_out() {
        let restored = |name: &str, epoch: u64| {
            let event = rewind::Rewind {
                epoch,
                cause: Cause::Restore,
                intact_ms: 1,
            };
            (DatabaseName::new(name).unwrap(), event)
        };
        let databases = vec![restored("d0", 9), restored("d1", 7)];
        let records = databases
            .iter()
            .map(|(name, event)| rewind::Record::new(name.clone(), *event));
        let mut summary = Summary {
            ledger: records.collect(),
            databases: databases.clone(),
            ..Summary::default()
        };
        assert_eq!(rewound(&summary), databases);
        for epoch in [7, 9] {
            summary.ledger.confirm(epoch);
            assert_eq!(rewound(&summary), [restored("d0", 9)]);
        }
    }
}
