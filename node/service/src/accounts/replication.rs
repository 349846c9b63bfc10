//! Changes to accounts that come from other data centres.

use super::{Accounts, blocks, devices, online, rekey};
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::border::account::{
    AccountRecord, AccountState, COLLISION_BLOCKED_UNTIL_MS, DUPLICATE_BLOCKED_UNTIL_MS, LiveAccount, profile,
};
use tim_core::id::{AccountId, DataCenterNumber};
use tim_store::Merged;

/// How long a merge waits for new key epochs. `rekey::resume` finishes a longer pass.
const REKEY_WAIT: Duration = Duration::from_secs(2);

/// Decodes a record from another data centre.
pub fn decode(bytes: &[u8], additions: &[u8]) -> Result<AccountRecord, Report> {
    AccountRecord::decode_with_additions(bytes, additions)
        .map_err(|error| Report::new(&causes::ACCOUNT_RECORD_MALFORMED, error.to_string()))
}

impl Accounts {
    /// Whether changes to accounts are replicated to other data centres.
    pub(super) fn replicates(&self) -> bool {
        let topology = self.runtime.databases.store().topology();
        topology.is_some_and(|topology| topology.is_active)
    }

    /// Whether an account is blocked because its name was created twice.
    pub(super) async fn is_duplicate(&self, account: &AccountId) -> Result<bool, Report> {
        if !self.replicates() {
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
            AccountState::Deleted(_) => _ = blocks::notify_deleted(self, &after.id).await,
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
                        self.profile_changed(&after.id);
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
async fn end_sessions(accounts: &Accounts, id: &AccountId, before: &LiveAccount, after: &LiveAccount) {
    let block = async {
        if after.blocked_until_ms() != before.blocked_until_ms() {
            blocks::notify_all(accounts, id, after.blocked_until_ms()).await;
        }
    };
    let revoke = async {
        if after.revokes(before) {
            online::log_out(accounts, id, None).await;
        }
    };
    let released = after.devices.released_since(&before.devices);
    tokio::join!(
        block,
        revoke,
        devices::log_out_classes(&accounts.runtime, id, &released)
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
