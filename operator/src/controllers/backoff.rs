//! Backoff after failures: per action of a cluster's plan, and per object if a whole reconciliation fails.

use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};
use tim_catalogue::Report;
use tim_core::backoff::Backoff;
use tim_plan::observed::FailedAction;
use tim_plan::{Action, steps};

const BACKOFF: Backoff = Backoff::from_millis(1_000, 60_000);
/// Write conflicts that are retried without a delay.
const IMMEDIATE_CONFLICTS: u32 = 3;
/// An entry that is not updated for this long belongs to a deleted object.
const EXPIRY: Duration = Duration::from_secs(180);

/// Returns the delay after that many consecutive failures.
pub(super) fn delay(attempts: u32, conflict: bool) -> Duration {
    if conflict && attempts <= IMMEDIATE_CONFLICTS {
        return Duration::from_millis(100);
    }
    BACKOFF.delay(attempts.saturating_sub(1))
}

/// Consecutive failed reconciliations and the time of the last, by the object's UID.
pub(crate) type Failures = Mutex<HashMap<String, (u32, Instant)>>;

/// The failed actions of one cluster.
#[derive(Debug, Clone, Default)]
pub(crate) struct Retries {
    generation: Option<i64>,
    /// Each with the time of its next attempt.
    actions: Vec<(FailedAction, Instant)>,
}

impl Retries {
    pub(super) fn failed(&self) -> Vec<FailedAction> {
        self.actions.iter().map(|(failed, _)| failed.clone()).collect()
    }

    pub(super) fn is_due(&self, action: &Action, now: Instant) -> bool {
        let mut actions = self.actions.iter();
        !actions.any(|(failed, due)| steps::is_same(&failed.action, action) && now < *due)
    }

    /// Clears the failures of `action`, and returns how many there were.
    pub(super) fn clear(&mut self, action: &Action) -> u32 {
        let mut actions = self.actions.iter();
        let index = actions.position(|(failed, _)| steps::is_same(&failed.action, action));
        index.map_or(0, |index| self.actions.remove(index).0.attempts)
    }

    /// Records a failed attempt, and returns the number of consecutive ones. A conflict has no report.
    pub(super) fn fail(&mut self, action: &Action, report: Option<Report>, now: Instant) -> u32 {
        let attempts = self.clear(action).saturating_add(1);
        let delay = match action {
            // A node stops draining unless the request is repeated.
            Action::Drain { .. } => BACKOFF.min,
            _ => delay(attempts, report.is_none()),
        };
        let failed = FailedAction {
            action: action.clone(),
            report,
            attempts,
        };
        self.actions.push((failed, now + delay));
        attempts
    }

    /// Drops the actions that are no longer planned, and sorts the rest in plan order to keep the status
    /// stable.
    pub(super) fn retain_planned(&mut self, planned: &[Action]) {
        let position = |failed: &FailedAction| {
            planned
                .iter()
                .position(|action| steps::is_same(&failed.action, action))
        };
        self.actions.retain(|(failed, _)| position(failed).is_some());
        self.actions.sort_by_key(|(failed, _)| position(failed));
    }
}

/// The failed actions of all clusters, by UID.
#[derive(Default)]
pub(crate) struct ClusterRetries(Mutex<HashMap<String, (Retries, Instant)>>);

impl ClusterRetries {
    /// Returns the failed actions of a cluster. A new spec is tried at once.
    pub(super) fn get(&self, uid: &str, generation: Option<i64>) -> Retries {
        match self.0.lock().get(uid) {
            Some((retries, _)) if retries.generation == generation => retries.clone(),
            _ => Retries {
                generation,
                actions: Vec::new(),
            },
        }
    }

    pub(super) fn set(&self, uid: &str, retries: Retries) {
        let mut all = self.0.lock();
        all.retain(|other, (_, updated)| other != uid && updated.elapsed() < EXPIRY);
        if !retries.actions.is_empty() {
            all.insert(uid.to_owned(), (retries, Instant::now()));
        }
    }
}

/// Counts a failed reconciliation, and returns the number of consecutive ones.
pub(super) fn count_failure(failures: &Failures, uid: String) -> u32 {
    let mut failures = failures.lock();
    failures.retain(|_, (_, last)| last.elapsed() < EXPIRY);
    let count = failures
        .get(&uid)
        .map_or(0, |(count, _)| *count)
        .saturating_add(1);
    failures.insert(uid, (count, Instant::now()));
    count
}

/// Returns the number of objects that wait to retry an action or a reconciliation.
pub(crate) fn objects_in_backoff(failures: &Failures, retries: &ClusterRetries) -> u64 {
    let failures = failures.lock();
    let retries = retries.0.lock();
    let failures = failures.iter().map(|(uid, (_, last))| (uid, last));
    let all = failures.chain(retries.iter().map(|(uid, (_, last))| (uid, last)));
    let live: HashSet<&String> = all
        .filter(|(_, last)| last.elapsed() < EXPIRY)
        .map(|(uid, _)| uid)
        .collect();
    u64::try_from(live.len()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_catalogue::kubernetes::REFUSED;

    #[test]
    fn each_action_backs_off_on_its_own_until_the_spec_changes() {
        let all = ClusterRetries::default();
        let now = Instant::now();
        let write = |version: &str| Action::ApplyWorkload {
            replicas: 2,
            resource_version: Some(version.into()),
        };
        let mut retries = all.get("u", Some(1));
        for version in ["1", "2", "3"] {
            retries.fail(&write(version), Some(Report::new(&REFUSED, "no")), now);
        }
        assert!(!retries.is_due(&write("4"), now + Duration::from_secs(3)));
        assert!(retries.is_due(&write("4"), now + Duration::from_secs(4)));
        assert!(retries.is_due(&Action::RenewAuthority, now));
        all.set("u", retries);

        let failures = Failures::default();
        count_failure(&failures, "u".into());
        count_failure(&failures, "other".into());
        assert_eq!(objects_in_backoff(&failures, &all), 2);
        assert!(!all.get("u", Some(1)).is_due(&write("4"), now));
        assert!(all.get("u", Some(2)).is_due(&write("4"), now));
    }
}
