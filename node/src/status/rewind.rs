//! The `rewind` object of `/status`.

use serde::Serialize;
use tim_core::rewind::{State, Summary};
use tim_node_runtime::Runtime;
use tim_proto::control::v1 as api;

/// The highest progress of a pending repair. The scan can have ended before its completion is recorded.
const PENDING_PROGRESS_MAX: f64 = 0.99;
/// How long a rewind that needs no confirmation is reported, unless it is acknowledged.
const REPORTED_SECONDS: u64 = 86_400;

/// The cluster's latest rewind.
#[derive(Debug, Clone, Serialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Rewind {
    /// The Unix time in seconds at which it was declared.
    pub(crate) epoch: u64,
    repaired: bool,
    /// From 0 to 1.
    pub(crate) repair_progress: f64,
    databases: Vec<Database>,
    state: &'static str,
    acknowledged: bool,
    diverged: bool,
    confirms_at_unix_seconds: Option<u64>,
    /// `None` until they are counted.
    lost_accounts: Option<u64>,
}

/// A database that has gone back in time.
#[derive(Debug, Clone, Serialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct Database {
    name: String,
    cause: &'static str,
    epoch: u64,
    intact_until_unix_ms: Option<i64>,
}

impl Rewind {
    /// Returns `None` if there has been none, and until a database is open: the control group knows only the
    /// epoch, so a starting node would report an old repair as pending.
    pub(crate) fn of(runtime: &Runtime) -> Option<Self> {
        let databases = &runtime.databases;
        let grace_days = runtime.config.storage.rewind_grace_days;
        if databases.opened().borrow().is_empty() {
            return None;
        }
        Self::new(
            &databases.store().rewind_summary(),
            grace_days,
            databases.lost_count(),
        )
    }

    fn new(summary: &Summary, grace_days: u32, lost_accounts: Option<u64>) -> Option<Self> {
        let repair = summary.repair;
        let unconfirmed = || summary.ledger.unconfirmed();
        let mut rewinds =
            Vec::from_iter(unconfirmed().map(|record| (record.database.clone(), record.rewind)));
        rewinds.retain(|(name, old)| {
            let mut latest = summary.databases.iter();
            !latest.any(|(other, new)| other == name && new.intact_ms <= old.intact_ms)
        });
        rewinds.extend(summary.databases.iter().cloned());
        let deadlines: Option<Vec<u64>> = unconfirmed()
            .map(|record| record.confirms_at(grace_days))
            .collect();
        let databases = rewinds.iter().map(|(name, rewind)| Database {
            name: name.as_str().to_owned(),
            cause: rewind.cause.name(),
            epoch: rewind.epoch,
            intact_until_unix_ms: (rewind.intact_ms > 0).then_some(rewind.intact_ms),
        });
        (repair.epoch > 0).then(|| Self {
            epoch: repair.epoch,
            repaired: !repair.is_pending(),
            repair_progress: if repair.is_pending() {
                repair.progress().min(PENDING_PROGRESS_MAX)
            } else {
                1.0
            },
            databases: databases.collect(),
            state: summary.state().name(),
            acknowledged: summary.is_acknowledged(),
            diverged: summary.is_diverged(),
            confirms_at_unix_seconds: deadlines.and_then(|all| all.into_iter().max()),
            lost_accounts,
        })
    }

    /// Returns whether an administrator should look at it.
    pub(crate) fn is_open(&self, now_seconds: u64) -> bool {
        let is_news = !self.acknowledged && now_seconds < self.epoch + REPORTED_SECONDS;
        self.state == State::Unconfirmed.name() || (self.state == State::Confirmed.name() && is_news)
    }

    /// Converts to the control API's message.
    pub(crate) fn reply(self) -> api::RewindStatus {
        let databases = self.databases.into_iter().map(|database| api::RewoundDatabase {
            name: database.name,
            cause: database.cause.to_owned(),
            epoch: database.epoch,
            intact_until_unix_ms: database.intact_until_unix_ms,
        });
        api::RewindStatus {
            epoch: self.epoch,
            repaired: self.repaired,
            repair_progress: self.repair_progress,
            state: self.state.to_owned(),
            acknowledged: self.acknowledged,
            diverged: self.diverged,
            confirms_at_unix_seconds: self.confirms_at_unix_seconds,
            n_lost_accounts: self.lost_accounts,
            databases: databases.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use tim_core::id::{DatabaseName, Slot};
    use tim_core::placement::SLOT_COUNT;
    use tim_core::rewind::{self, Cause};

    #[test]
    fn rewind_is_null_at_epoch_0_and_its_progress_is_1_only_once_repaired() {
        let shown = |summary: &Summary| serde_json::to_value(Rewind::new(summary, 1, None)).unwrap();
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
            })
        );
        summary.repair.completed = 7;
        assert_eq!(shown(&summary)["repairProgress"], 1.0);
    }
}
