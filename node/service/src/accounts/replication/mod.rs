//! Accounts across data centres: changes that come from the others, lookups there, and the agreement on a new
//! account's ID. A lookup may complete a vote and a vote may need a lookup, so they share one struct.

mod lookups;
mod proposals;
mod registrar;
mod voting;

pub(super) use lookups::LOOKUPS_MAX;
pub(super) use proposals::is_proposer;

use super::devices::Notice;
use super::endings::Endings;
use super::features::replicates;
use super::profiles::Profiles;
use super::users::Users;
use super::{devices, rekey};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::border::account::{
    AccountRecord, AccountState, COLLISION_BLOCKED_UNTIL_MS, DUPLICATE_BLOCKED_UNTIL_MS, LiveAccount, profile,
};
use tim_core::id::{AccountId, DataCenterNumber, DeviceClass};
use tim_node_runtime::Runtime;
use tim_store::Merged;
use tokio::sync::Semaphore;

/// How long a merge waits for new key epochs. `rekey::resume` finishes a longer pass.
const REKEY_WAIT: Duration = Duration::from_secs(2);

/// This node's side of the exchange of accounts with other data centres.
#[derive(Debug)]
pub struct Replication {
    pub(super) runtime: Arc<Runtime>,
    pub(super) users: Arc<Users>,
    pub(super) profiles: Arc<Profiles>,
    pub(super) endings: Arc<Endings>,
    /// Limits the requests to other data centres that clients can cause.
    pub(super) lookups: Semaphore,
}

/// Decodes a record from another data centre.
pub fn decode(bytes: &[u8], additions: &[u8]) -> Result<AccountRecord, Report> {
    AccountRecord::decode_with_additions(bytes, additions)
        .map_err(|error| Report::new(&causes::ACCOUNT_RECORD_MALFORMED, error.to_string()))
}

impl Replication {
    /// Whether an account is blocked because its name was created twice.
    pub(super) async fn is_duplicate(&self, account: &AccountId) -> Result<bool, Report> {
        if !replicates(&self.runtime) {
            return Ok(false);
        }
        let until_ms = self.runtime.databases.blocked_until(account).await?;
        Ok(until_ms == Some(DUPLICATE_BLOCKED_UNTIL_MS))
    }

    /// Merges a record from another data centre and gives its changes the effects of local ones. If this is
    /// interrupted after the commit, the nodes find the changes in the database as they do after a missed
    /// notification.
    #[crate::boxed]
    pub async fn merge(&self, record: &AccountRecord, from: DataCenterNumber) -> Result<(), Report> {
        if let Some(live) = record.live() {
            self.runtime
                .databases
                .index_identities(&record.id, &live.devices.sign_ons)
                .await?;
        }
        let Merged { before, after } = self.runtime.databases.merge_account(record, from).await?;
        if before.as_ref() == Some(&after) {
            return Ok(());
        }
        match &after.state {
            AccountState::Deleted(_) => _ = self.endings.notify_deleted(&after.id).await,
            AccountState::Live(account) => {
                let before = before.as_ref().and_then(AccountRecord::live);
                if has_two_owners(account) && !before.is_some_and(has_two_owners) {
                    report_duplicate();
                }
                // An account that was unknown here has no sessions.
                if let Some(before) = before {
                    if account.domain != before.domain {
                        self.runtime.tenant_changed(&after.id);
                    }
                    if profile::differ(&account.profile, &before.profile) {
                        self.profiles.profile_changed(&after.id);
                    }
                    end_sessions(self, &after.id, before, account).await;
                }
            }
        }
        let generation = |record: &AccountRecord| Some(record.keys()?.version.generation());
        if let Some(new) = generation(&after).filter(|new| before.as_ref().and_then(generation) != Some(*new))
        {
            let pass = rekey::rekey(&self.runtime, None, &after.id, new);
            _ = tokio::time::timeout(REKEY_WAIT, pass).await;
        }
        Ok(())
    }
}

/// Cached passwords need no notification: they are tied to the hash that they matched.
#[crate::boxed]
async fn end_sessions(replication: &Replication, id: &AccountId, before: &LiveAccount, after: &LiveAccount) {
    let block = async {
        if after.blocked_until_ms() != before.blocked_until_ms() {
            replication
                .endings
                .notify_blocked(id, after.blocked_until_ms())
                .await;
        }
    };
    let revoke = async {
        if after.revokes(before) {
            replication.endings.log_out(id, None).await;
        }
    };
    let mut released = after.devices.released_since(&before.devices);
    let is_by_other = |class: &mut DeviceClass| {
        let identity = before.devices.identity_of(*class);
        identity.is_some_and(|identity| after.devices.was_removed_by_other(&identity.id))
    };
    let removed: Vec<DeviceClass> = released.extract_if(.., is_by_other).collect();
    // First, because a client hears only the first reason, and a new password often follows a removal.
    devices::log_out_classes(&replication.runtime, id, &removed, Notice::DeviceRemoved).await;
    tokio::join!(
        block,
        revoke,
        devices::log_out_classes(&replication.runtime, id, &released, Notice::LoggedOut)
    );
}

fn has_two_owners(account: &LiveAccount) -> bool {
    account.is_duplicate() || account.blocked_until_ms() == COLLISION_BLOCKED_UNTIL_MS
}

fn report_duplicate() {
    let cause = &causes::ACCOUNT_CREATED_TWICE;
    let report = Report::new(cause, "an account has been blocked");
    tracing::error!(code = cause.code, error.type = cause.name, "{report}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_of_an_unknown_format_is_refused_with_a_code() {
        let record = AccountRecord::new(AccountId::new("alice").unwrap(), 1, "hash".to_owned(), Vec::new());
        let mut bytes = record.encode();
        assert_eq!(decode(&bytes, &[]), Ok(record));
        bytes[0] += 1;
        assert_eq!(decode(&bytes, &[]).unwrap_err().cause().code, "TIM-N172");
    }
}
