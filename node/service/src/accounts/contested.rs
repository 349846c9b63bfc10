//! IDs that got a second owner while an old copy stood in for their database.
//!
//! The repair cannot reserve a lost account that has left no trace in other databases. If its ID is given out
//! again and the newer database returns, the first owner would inherit the second one's conversations. Such
//! an account is blocked instead.

use super::endings::Endings;
use std::collections::BTreeSet;
use tim_catalogue::Report;
use tim_catalogue::storage::REWOUND;
use tim_core::border::account::DUPLICATE_BLOCKED_UNTIL_MS;
use tim_core::id::{AccountId, Slot};
use tim_core::placement;
use tim_core::rewind::Cause;
use tim_node_runtime::Runtime;
use tim_store::{ADDRESS_CREDENTIAL, Account, Block, ChangedConversation, Created};

/// The end of the block, in the year 9999. It tells the block from all others.
pub(super) const BLOCKED_UNTIL_MS: i64 = DUPLICATE_BLOCKED_UNTIL_MS - 1;

/// Creates an account here. If its database may be a copy, another one records that first.
#[crate::boxed]
pub(super) async fn create_recorded(runtime: &Runtime, account: &Account) -> Result<Created, Report> {
    let databases = &runtime.databases;
    if databases.needs_creation_record(account) {
        // The creation record of a refused attempt would block the only owner.
        let is_reserved =
            account.password_hash != ADDRESS_CREDENTIAL && databases.has_reservation(&account.id).await?;
        if is_reserved || databases.find_account(&account.id).await?.is_some() {
            return Ok(Created::Exists);
        }
        databases.put_creation_record(account).await?;
    }
    databases.create_account(account).await
}

/// Returns whether a repair is pending, and the ID was given out again after its present account was created.
#[crate::boxed]
async fn had_second_owner(runtime: &Runtime, account: &AccountId) -> Result<bool, Report> {
    let databases = &runtime.databases;
    let summary = runtime.databases.store().rewind_summary();
    let map = databases.map();
    let own = &map.range_of(placement::slot(account.as_bytes())).database;
    let has_returned = summary
        .ledger
        .of(own)
        .any(|record| record.rewind.cause == Cause::Return);
    if !(summary.repair.is_pending() && has_returned) {
        return Ok(false);
    }
    let creation_record = databases.creation_record(account).await?;
    let Some(second_ns) = creation_record.filter(|time_ns| time_ns / 1_000_000 >= summary.repair.since_ms)
    else {
        return Ok(false);
    };
    let first = databases.find_account(account).await?;
    Ok(first.is_some_and(|first| first.created_ns < second_ns))
}

/// Fails until the repair has found out whether a second owner has left conversations.
pub(super) async fn check_login(runtime: &Runtime, account: &AccountId) -> Result<(), Report> {
    if !runtime.databases.trusts_absence() && had_second_owner(runtime, account).await? {
        Err(Report::new(
            &REWOUND,
            "the account is being checked; try again later",
        ))
    } else {
        Ok(())
    }
}

/// Blocks the contested accounts of a scanned page, which begins at `slot`.
#[crate::boxed]
pub(super) async fn block_among(
    runtime: &Runtime,
    endings: &Endings,
    slot: Slot,
    found: &[ChangedConversation],
) -> Result<(), Report> {
    let databases = &runtime.databases;
    let map = runtime.databases.map();
    let named: BTreeSet<&AccountId> = found.iter().map(|one| &one.account).collect();
    for account in named {
        // In the account's own database, the conversations are those of the first owner.
        let is_elsewhere =
            map.range_of(placement::slot(account.as_bytes())).database != map.range_of(slot).database;
        if is_elsewhere && had_second_owner(runtime, account).await? {
            let block = Block {
                account: account.clone(),
                until_ms: BLOCKED_UNTIL_MS,
            };
            databases.block_account(&block).await?;
            endings.notify_blocked(account, BLOCKED_UNTIL_MS).await;
            databases.dismiss_creation_record(account).await?;
            tracing::warn!(
                code = REWOUND.code,
                "an account is blocked, because its name had another owner on the copy; GET /api/v1/cluster/rewind/accounts lists it"
            );
        }
    }
    Ok(())
}
