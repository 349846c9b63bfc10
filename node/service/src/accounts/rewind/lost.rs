//! Hides the accounts that a rewind has lost, and deletes them once it is confirmed.

use crate::accounts::{Accounts, blocks};
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::storage::REWOUND;
use tim_core::duty::Duty;
use tim_node_runtime::clock;
use tim_store::RareRows;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The deletions that begin per database and poll.
const DELETIONS_MAX: usize = 200;

/// Never returns. It sends no queries while the probes find no deletion task.
#[crate::boxed]
pub(super) async fn follow(accounts: &Accounts) {
    let mut rewinds = accounts.runtime.databases.store().rewinds();
    let _ = rewinds.wait_for(|epoch| *epoch > 0).await;
    loop {
        if let Err(report) = poll(accounts).await {
            tracing::debug!(%report, "lost accounts are looked for later");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn poll(accounts: &Accounts) -> Result<(), Report> {
    let databases = &accounts.runtime.databases;
    let (repair, is_counted) = (
        databases.store().rewind_summary().repair,
        databases.lost_count().is_some(),
    );
    if repair.is_pending() {
        return Ok(());
    }
    databases.refresh_lost(repair.epoch).await?;
    if !accounts.runtime.owns(Duty::LostAccounts) {
        return Ok(());
    }
    if databases.trusts_absence() {
        return delete(accounts, repair.epoch).await;
    }
    if let Some(count @ 1..) = databases.lost_count().filter(|_| !is_counted) {
        tracing::warn!(
            code = REWOUND.code,
            count,
            "lost accounts are hidden until the rewind is confirmed; GET /api/v1/cluster/rewind/accounts lists them"
        );
    }
    Ok(())
}

#[crate::boxed]
async fn delete(accounts: &Accounts, epoch: u64) -> Result<(), Report> {
    let databases = &accounts.runtime.databases;
    for name in databases.migrated() {
        if !databases.may_have(&name, RareRows::Deletions) {
            continue;
        }
        for account in databases.reserved_accounts(&name, epoch, DELETIONS_MAX).await? {
            // Stores the account if another data centre has it by now, which prevents the deletion.
            accounts.exists_elsewhere(&account).await?;
            if databases.delete_lost(&account, clock::wall_ms()).await? {
                blocks::notify_deleted(accounts, &account).await;
            }
        }
    }
    Ok(())
}
