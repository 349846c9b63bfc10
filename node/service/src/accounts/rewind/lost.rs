//! Hides the accounts that a rewind has lost, and deletes them once it is confirmed.

use crate::accounts::Accounts;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::storage::REWOUND;
use tim_core::duty::Duty;
use tim_core::id::{AccountId, DatabaseName};
use tim_core::placement;
use tim_node_runtime::clock;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_node_runtime::periodic::Periodic;
use tim_store::RareRows;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The deletions that begin per database and pass.
const DELETIONS_MAX: usize = 200;

/// Never returns. It sends no queries while the probes find no deletion task.
#[crate::boxed]
pub(crate) async fn follow(accounts: &Accounts) {
    let mut rewinds = accounts.runtime.databases.store().rewinds();
    let _ = rewinds.wait_for(|epoch| *epoch > 0).await;
    Periodic::new(&accounts.runtime.health, "hidden accounts", POLL_INTERVAL)
        .run(|| poll(accounts))
        .await;
}

async fn poll(accounts: &Accounts) -> Result<(), Report> {
    let databases = &accounts.runtime.databases;
    let repair = databases.store().rewind_summary().repair;
    let is_counted = databases.lost_count().is_some();
    if repair.is_pending() {
        return Ok(());
    }
    databases.refresh_lost(repair.epoch).await?;
    if !accounts.runtime.owns(Duty::LostAccounts) || databases.trusts_absence() {
        return Ok(());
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

/// Begins the deletions. It stores no position, because an account then leaves the list.
struct Deletions<'a>(&'a Accounts);

/// Runs until the process ends.
#[crate::boxed]
pub(crate) async fn delete(accounts: Arc<Accounts>) {
    jobs::repeat(
        &accounts.runtime,
        &Deletions(&accounts),
        Schedule::per_database(POLL_INTERVAL),
    )
    .await;
}

impl Job for Deletions<'_> {
    fn kind(&self) -> Kind {
        Kind::LostAccounts
    }

    fn may_run(&self, database: &DatabaseName) -> bool {
        let databases = &self.0.runtime.databases;
        databases.rewind_epoch() > 0
            && databases.may_have(database, RareRows::Deletions)
            && databases.trusts_absence()
            && !databases.store().rewind_summary().repair.is_pending()
            && self.0.runtime.owns(Duty::LostAccounts)
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        delete_page(self.0, run)
    }
}

#[crate::boxed]
async fn delete_page(accounts: &Accounts, run: &mut Run<'_>) -> Result<(), Stopped> {
    let databases = &accounts.runtime.databases;
    let epoch = databases.store().rewind_summary().repair.epoch;
    for account in databases
        .reserved_accounts(&run.database(), epoch, DELETIONS_MAX)
        .await?
    {
        // A skipped account stays hidden, and its ID stays reserved.
        let result = delete_one(accounts, &account).await;
        run.item("an account", placement::slot(account.as_bytes()), result)?;
        run.pace().await?;
    }
    Ok(())
}

async fn delete_one(accounts: &Accounts, account: &AccountId) -> Result<(), Report> {
    // Stores the account if another data centre has it by now, which prevents the deletion.
    accounts.replication.exists_elsewhere(account).await?;
    if accounts
        .runtime
        .databases
        .delete_lost(account, clock::wall_ms())
        .await?
    {
        accounts.endings.notify_deleted(account).await;
    }
    Ok(())
}
