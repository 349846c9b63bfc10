//! Revocation of an account's sessions and login tokens.
//!
//! A password change, a forced logout and a block all raise the account's [`SecurityStamp`] and then notify
//! every node. Tokens are checked against the stamp when they are presented. For nodes that missed the
//! notification, a session is checked after its login and after the journal has invalidated its account.

use super::grants::Grant;
use super::online::LoggedOut;
use super::{Accounts, derived_access, stamps};
use crate::invalidations::AccountInvalidations;
use crate::withdrawal;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::{AccountId, SessionId};
use tim_node_runtime::periodic::Periodic;
use tim_node_runtime::session::{CloseReason, Input};
use tim_store::SecurityStamp;

/// Mean interval between checks of this node's sessions.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The longest pause between two checks, and thus how long a session outlasts a missed notification.
pub(super) const DEADLINE: Duration = Duration::from_secs(45);
/// Every this many checks, about daily, all sessions are covered. That finds rows that were edited outside
/// the cluster.
const FULL_CHECK_EVERY: u64 = 2_880;
/// Mean wait before a failed check after a rewind is repeated.
const REWOUND_RETRY: Duration = Duration::from_secs(2);
/// Sessions per query.
const CHECK_BATCH: usize = 256;

/// Revokes an account's tokens and invitations, and closes its sessions on all nodes. If the database fails,
/// the sessions are closed all the same.
#[crate::boxed]
pub async fn log_out(accounts: &Accounts, account: &AccountId) -> Result<LoggedOut, Report> {
    let raised = stamps::raise_stamp(&accounts.runtime, account).await;
    let ended = accounts.endings.log_out(account, None).await;
    raised?;
    withdrawal::withdraw_all_by(&accounts.runtime, account).await?;
    accounts.jwt_logins.revocation.settle(account).await;
    Ok(ended)
}

/// Makes the next rewind close a session without a query, which a delivery to the ID's first owner could
/// overtake.
pub(super) fn mark_if_provisional(
    accounts: &Accounts,
    account: &AccountId,
    grant: &Grant,
    stamp: SecurityStamp,
) {
    let databases = &accounts.runtime.databases;
    if databases.is_in_doubt(account.as_bytes()) && stamp.is_after(databases.rewind_epoch()) {
        accounts.grants.mark_provisional(grant);
    }
}

/// Closes sessions whose revocation this node missed, or whose account or device a rewind has lost, until the
/// process ends.
#[crate::boxed]
pub(crate) async fn follow(accounts: &Accounts) {
    let checks = Checks {
        invalidations: AccountInvalidations::listen(&accounts.runtime),
        round: 0,
        is_rewound: false,
    };
    Periodic::new(&accounts.runtime.health, "revocations", CHECK_INTERVAL)
        .delayed()
        .jittered()
        .pause_max(DEADLINE)
        .woken_by(accounts.runtime.databases.store().rewinds())
        .run_with(checks, |checks, task| checks.step(accounts, task))
        .await;
}

struct Checks {
    invalidations: AccountInvalidations,
    round: u64,
    /// Set until a check after a rewind has covered every session.
    is_rewound: bool,
}

impl Checks {
    #[crate::boxed]
    async fn step(&mut self, accounts: &Accounts, task: &mut Periodic<'_>) -> Result<(), Report> {
        self.round += 1;
        if task.was_woken() {
            for session in accounts.grants.provisional() {
                let _ = accounts
                    .runtime
                    .sessions
                    .post(session, Input::Close(CloseReason::TryLater));
            }
            accounts.existing.forget_all();
            self.is_rewound = true;
        }
        let mut invalidated = self.invalidations.take();
        invalidated.is_all |= self.is_rewound || self.round.is_multiple_of(FULL_CHECK_EVERY);
        // An address also depends on its host row and its owner.
        let mut sessions = accounts
            .grants
            .take_due(|account| invalidated.contains(account.as_bytes()) || accounts.is_address(account));
        // In slot order a batch rarely spans databases, so an outage of one delays few sessions of the
        // others.
        sessions.sort_by_cached_key(|(_, account)| tim_core::placement::slot(account.as_bytes()));
        let mut result = Ok(());
        for batch in sessions.chunks(CHECK_BATCH) {
            let mut checked = close_revoked(accounts, batch).await;
            if self.is_rewound && checked.is_ok() {
                checked = close_lost_devices(accounts, batch).await;
            }
            if checked.is_err() {
                accounts.grants.postpone(batch);
                result = checked;
            }
        }
        self.is_rewound &= result.is_err();
        task.set_interval(if self.is_rewound {
            REWOUND_RETRY
        } else {
            CHECK_INTERVAL
        });
        result
    }
}

/// Makes a device whose registration is lost log in again. Its class would otherwise go to the next new
/// device.
#[crate::boxed]
async fn close_lost_devices(accounts: &Accounts, sessions: &[(SessionId, AccountId)]) -> Result<(), Report> {
    let ids: Vec<AccountId> = sessions.iter().map(|(_, account)| account.clone()).collect();
    let lists = accounts.runtime.databases.device_lists(&ids).await?;
    for ((session, _), list) in sessions.iter().zip(lists) {
        if accounts
            .grants
            .named_class(*session)
            .is_some_and(|class| list.identity_of(class).is_none())
        {
            let _ = accounts
                .runtime
                .sessions
                .post(*session, Input::Close(CloseReason::TryLater));
        }
    }
    Ok(())
}

#[crate::boxed]
async fn close_revoked(accounts: &Accounts, sessions: &[(SessionId, AccountId)]) -> Result<(), Report> {
    let ids: Vec<AccountId> = sessions.iter().map(|(_, account)| account.clone()).collect();
    // Before the query, so that only a rewind can make the stored stamp the lower one.
    let granted = Vec::from_iter(
        sessions
            .iter()
            .map(|(session, _)| accounts.grants.stamp(*session)),
    );
    let stamps = accounts.runtime.databases.security_stamps(&ids).await?;
    for (((session, account), stamp), granted) in sessions.iter().zip(stamps).zip(granted) {
        if stamp.is_some_and(|stamp| accounts.grants.is_revoked(*session, stamp)) {
            // It may have closed in the meantime.
            let _ = accounts.runtime.sessions.post(*session, Input::LogOut);
        } else if accounts.is_address(account)
            && let Some(ending) = derived_access::ending_of(accounts, account, *session).await?
        {
            let _ = accounts.runtime.sessions.post(*session, ending);
        } else if stamp < granted
            && accounts.runtime.databases.rewind_epoch() > 0
            && !accounts.users.are_external()
        {
            // Its next login creates or fetches the account again, or is refused.
            let _ = accounts
                .runtime
                .sessions
                .post(*session, Input::Close(CloseReason::TryLater));
        }
    }
    Ok(())
}
