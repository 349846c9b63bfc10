//! Ends an account's sessions on every node, after a logout, a block or a deletion has been stored.
//!
//! The change may come from this data centre or from another one.

use super::addresses::is_address;
use super::existing::Existing;
use super::features::replicates;
use super::grants::Grants;
use super::online::{LoggedOut, others, within_limit};
use super::stamps;
use super::users::Users;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::{AccountId, NodeName, SessionId};
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::peers::Ending;
use tim_node_runtime::session::Input;
use tim_node_runtime::{Runtime, clock};
use tokio::sync::Notify;
use tokio::time::Instant;

/// How many notifications are cached, and for how long: longer than any login takes.
const NOTICES_MAX: u64 = 100_000;
const NOTICE_LIFETIME: Duration = Duration::from_secs(120);
/// Timeout for another node to end an account's sessions.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(2);
/// The end of a deleted account's block: never.
const FOR_EVER_MS: i64 = i64::MAX;

/// Recent block notifications: when each block ends, and when this node was notified.
#[derive(Debug)]
pub struct BlockNotices(ExpiringCache<AccountId, (i64, Instant)>);

impl Default for BlockNotices {
    fn default() -> Self {
        Self(ExpiringCache::new(NOTICES_MAX, NOTICE_LIFETIME))
    }
}

impl BlockNotices {
    /// Records a stored block that ends at `until_ms`, in Unix milliseconds.
    fn record(&self, account: &AccountId, until_ms: i64) {
        self.0.insert(account.clone(), (until_ms, clock::ordered_now()));
    }

    /// Returns when an account's block ends, if this node was notified of it after a login had `begun`.
    pub fn until(&self, account: &AccountId, begun: Instant) -> Option<i64> {
        let (until_ms, notified) = self.0.get(account)?;
        (notified >= begun && until_ms > clock::wall_ms()).then_some(until_ms)
    }
}

/// Notifies the nodes, and handles their notifications.
#[derive(Debug)]
pub struct Endings {
    pub(super) runtime: Arc<Runtime>,
    pub(super) users: Arc<Users>,
    pub(super) grants: Arc<Grants>,
    pub(super) existing: Arc<Existing>,
    pub block_notices: BlockNotices,
    /// Wakes the deletion task.
    pub(super) deletion_begun: Notify,
}

impl Endings {
    /// Logs out an account's sessions on this node, except `kept`. Returns their number.
    pub fn log_out_here(&self, account: &AccountId, kept: Option<SessionId>) -> usize {
        // First: a login in progress either sees this, or its session is found below.
        self.grants.note_revocation(account);
        let mut sessions = self.runtime.local_accounts.sessions_of(account);
        sessions.retain(|session| Some(*session) != kept);
        for session in &sessions {
            // The session may have closed already.
            let _ = self.runtime.sessions.post(*session, Input::LogOut);
        }
        sessions.len()
    }

    /// Ends the sessions of an account on every node, except `kept` on this one, and those of its address. It
    /// may log in again at once.
    pub(super) async fn log_out(&self, account: &AccountId, kept: Option<SessionId>) -> LoggedOut {
        let ended = self.end_sessions(account, kept).await;
        self.revoke_address(account).await;
        ended
    }

    /// Like [`Self::log_out`], without the address.
    async fn end_sessions(&self, account: &AccountId, kept: Option<SessionId>) -> LoggedOut {
        let mut ended = LoggedOut {
            sessions: self.log_out_here(account, kept) as u64,
            missing: Vec::new(),
        };
        let asked = others(&self.runtime).into_iter().map(|name| async move {
            let asking = self.runtime.peers.end_account(&name, account, Ending::LoggedOut);
            (within_limit(asking).await, name)
        });
        for (answer, name) in futures::future::join_all(asked).await {
            match answer {
                Some(sessions) => ended.sessions += u64::from(sessions),
                None => ended.missing.push(name),
            }
        }
        ended
    }

    /// Revokes the sessions and login tokens of the address that an account owns, if it owns one.
    pub(super) async fn revoke_address(&self, owner: &AccountId) {
        if !self.runtime.ids.has_addresses() || is_address(&self.runtime, owner) {
            return;
        }
        let revoked = async {
            let Some(host) = self.runtime.databases.owned_host(owner).await? else {
                return Ok(());
            };
            let address = host.record.address.account();
            let raised = stamps::raise_stamp(&self.runtime, &address).await;
            self.end_sessions(&address, None).await;
            raised
        };
        if let Err(report) = Box::pin(revoked).await {
            tracing::warn!(%report, "cannot revoke the sessions of an account's address; log the account out again");
        }
    }

    /// Notifies every node that a block ends at `until_ms`. Returns the nodes that could not be reached.
    #[crate::boxed]
    pub(super) async fn notify_blocked(&self, account: &AccountId, until_ms: i64) -> Vec<NodeName> {
        self.end_blocked_here(account, until_ms);
        let unreached = notify_peers(&self.runtime, account, Ending::Blocked { until_ms }).await;
        if until_ms > clock::wall_ms() {
            self.revoke_address(account).await;
        }
        unreached
    }

    /// Handles a block notification by logging out the account's sessions on this node. Returns their number.
    pub fn end_blocked_here(&self, account: &AccountId, until_ms: i64) -> usize {
        self.block_notices.record(account, until_ms);
        if until_ms <= clock::wall_ms() {
            return 0;
        }
        let sessions = self.runtime.local_accounts.sessions_of(account);
        log_out_sessions(&self.runtime, &sessions);
        sessions.len()
    }

    /// Notifies every node that an account is deleted. Returns the nodes that could not be reached.
    #[crate::boxed]
    pub async fn notify_deleted(&self, account: &AccountId) -> Vec<NodeName> {
        // Before the deletion task wakes, because it releases the address.
        self.revoke_address(account).await;
        self.end_deleted_here(account);
        notify_peers(&self.runtime, account, Ending::Deleted).await
    }

    /// Handles a deletion notification: evicts the account from the caches and ends its local sessions.
    /// Returns their number.
    pub fn end_deleted_here(&self, account: &AccountId) -> usize {
        self.existing.forget(account);
        self.deletion_begun.notify_one();
        self.end_blocked_here(account, self.out_until_ms())
    }

    /// Returns when a deleted account's block ends. An external user may return once none of its requests can
    /// be in flight; the database keeps it out until its deletion has finished.
    pub(super) fn out_until_ms(&self) -> i64 {
        if !self.frees_ids() {
            return FOR_EVER_MS;
        }
        clock::wall_ms().saturating_add(settle_ms(&self.runtime))
    }

    /// Whether a deleted ID may be used again. With several data centres a deletion is final, so that late
    /// changes cannot undo it.
    pub(super) fn frees_ids(&self) -> bool {
        self.users.are_external() && !replicates(&self.runtime)
    }
}

pub(super) fn settle_ms(runtime: &Runtime) -> i64 {
    i64::try_from(runtime.config.accounts.deletion.settle_seconds * 1_000).unwrap_or(i64::MAX)
}

async fn notify_peers(runtime: &Runtime, account: &AccountId, ending: Ending) -> Vec<NodeName> {
    // Includes leaving nodes, which have sessions until they have left.
    let others: Vec<NodeName> = runtime.members.borrow().nodes().keys().cloned().collect();
    let notified = others
        .into_iter()
        .filter(|name| *name != runtime.name)
        .map(|name| async move {
            let request = runtime.peers.end_account(&name, account, ending);
            match tokio::time::timeout(NOTIFY_TIMEOUT, request).await {
                Ok(Some(_)) => None,
                _ => Some(name),
            }
        });
    let notified = futures::future::join_all(notified).await;
    notified.into_iter().flatten().collect()
}

pub(super) fn log_out_sessions(runtime: &Runtime, sessions: &[SessionId]) {
    for session in sessions {
        // The session may have closed already.
        let _ = runtime.sessions.post(*session, Input::LogOut);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_notice_applies_only_to_logins_in_progress() {
        let notices = BlockNotices::default();
        let account = AccountId::new("bob").unwrap();
        let until_ms = clock::wall_ms() + 3_600_000;
        let before = clock::ordered_now();
        notices.record(&account, until_ms);
        assert_eq!(notices.until(&account, before), Some(until_ms));
        let after = clock::ordered_now();
        assert_eq!(
            notices.until(&account, after),
            None,
            "a later login reads the database"
        );
        notices.record(&account, 0);
        assert_eq!(notices.until(&account, before), None, "lifted");
    }
}
