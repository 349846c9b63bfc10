//! Server sessions whose connection the node has closed in the middle of a transaction.
//!
//! A server does not notice a closed socket while it waits for a lock or a synchronous standby, so such a
//! session can live on without limit. It keeps its place in the pool until the server no longer lists it as
//! busy. It is never cancelled: that would make a waiting commit visible without a copy on the standby.

use std::time::Duration;

use tokio::time::Instant;

use super::Response;
use crate::sql::error::{DriverError, Fault};

/// The abandoned sessions of one pool.
#[derive(Debug, Default)]
pub(super) struct Abandoned(Vec<Session>);

#[derive(Debug)]
struct Session {
    id: u64,
    /// When its `COMMIT` was sent, if that was its last request.
    commit_sent: Option<Instant>,
    /// The server's name for what it waits for, if the latest check found it busy.
    wait: Option<String>,
}

impl Abandoned {
    pub(super) fn add(&mut self, id: u64, commit_sent: Option<Instant>) {
        self.0.push(Session {
            id,
            commit_sent,
            wait: None,
        });
    }

    pub(super) fn count(&self) -> u32 {
        u32::try_from(self.0.len()).unwrap_or(u32::MAX)
    }

    pub(super) fn commits(&self) -> u32 {
        self.0
            .iter()
            .map(|session| u32::from(session.commit_sent.is_some()))
            .sum()
    }

    pub(super) fn ids(&self) -> Vec<u64> {
        self.0.iter().map(|session| session.id).collect()
    }

    /// Applies the result of checking the first `checked` sessions. Later ones were added while the check
    /// ran.
    pub(super) fn update(&mut self, checked: usize, busy: &[(u64, String)]) {
        let mut later = self.0.split_off(checked);
        self.0.retain_mut(|session| {
            let found = busy.iter().find(|(id, _)| *id == session.id);
            session.wait = found.map(|(_, wait)| wait.clone());
            found.is_some()
        });
        self.0.append(&mut later);
    }

    /// Records that the check failed. The sessions still count, but their waits stop explaining a failure.
    pub(super) fn forget_waits(&mut self) {
        for session in &mut self.0 {
            session.wait = None;
        }
    }

    /// Returns an error if the server is still working on a commit that is older than `limit`.
    pub(super) fn stalled_commit(&self, limit: Duration) -> Option<DriverError> {
        let is_late = |session: &&Session| session.commit_sent.is_some_and(|sent| sent.elapsed() >= limit);
        let wait = self
            .0
            .iter()
            .filter(is_late)
            .find_map(|session| session.wait.as_deref())?;
        let reason = if wait == "SyncRep" || wait.contains("semi-sync") {
            format!("a commit is waiting for a synchronous standby ({wait})")
        } else {
            format!("a commit is still running on the server ({wait})")
        };
        Some(DriverError::new(Fault::Stalled, reason))
    }

    /// Returns what a busy session is waiting for.
    pub(super) fn wait(&self) -> Option<&str> {
        self.0.iter().find_map(|session| session.wait.as_deref())
    }
}

/// A query for the ID and the wait of each busy session among `ids`. Users may see their own sessions without
/// a privilege.
///
/// After a failover, an unrelated session can have one of the IDs. It counts only until a check finds it
/// idle.
pub(super) fn query(is_mysql: bool, ids: &[u64]) -> String {
    let ids = ids.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
    if is_mysql {
        format!(
            "SELECT CAST(ID AS CHAR), CAST(COALESCE(STATE, '') AS CHAR) FROM information_schema.PROCESSLIST \
             WHERE ID IN ({ids}) AND ID <> CONNECTION_ID() AND DB <=> DATABASE() AND COMMAND IN ('Query', 'Prepare', 'Execute')"
        )
    } else {
        format!(
            "SELECT pid::text, coalesce(wait_event, state) FROM pg_catalog.pg_stat_activity \
             WHERE pid IN ({ids}) AND pid <> pg_backend_pid() AND datname = current_database() \
             AND backend_type = 'client backend' AND (state = 'active' OR wait_event = 'SyncRep')"
        )
    }
}

/// Decodes the response to [`query`].
pub(super) fn busy(response: &Response) -> Vec<(u64, String)> {
    let decode = |row: &sea_orm::QueryResult| {
        let id: String = row.try_get_by_index(0).ok()?;
        let wait: String = row.try_get_by_index(1).unwrap_or_default();
        Some((id.parse().ok()?, wait))
    };
    response.rows.iter().filter_map(decode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_counts_until_a_check_misses_it_and_only_a_late_commit_is_a_stall() {
        let mut abandoned = Abandoned::default();
        let hour = Duration::from_secs(3_600);
        let stall =
            |abandoned: &Abandoned, limit| abandoned.stalled_commit(limit).map(|error| error.to_string());
        abandoned.add(1, None);
        abandoned.add(2, None);
        abandoned.add(3, Some(Instant::now()));
        abandoned.update(2, &[(2, "relation".to_owned())]);
        assert_eq!((abandoned.ids(), abandoned.commits()), (vec![2, 3], 1));
        assert_eq!(stall(&abandoned, Duration::ZERO), None);

        abandoned.update(2, &[(3, "SyncRep".to_owned())]);
        assert_eq!(stall(&abandoned, hour), None);
        assert!(
            stall(&abandoned, Duration::ZERO)
                .unwrap()
                .contains("synchronous standby")
        );
        abandoned.forget_waits();
        assert_eq!((stall(&abandoned, Duration::ZERO), abandoned.count()), (None, 1));
    }
}
