//! Finds the declared accounts that a user may have registered before accounts recorded their creator.
//!
//! The status only says that one exists, so the scan stays on the first page that has one.

use super::Accounts;
use super::passwords::flags;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::DECLARED_ACCOUNTS_UNCONFIRMED;
use tim_core::border::account::Provenance;
use tim_core::border::account::profile::declared_name;
use tim_core::id::AccountId;
use tim_node_runtime::periodic::Periodic;
use tim_store::account_index::{Indexed, Kind};
use tim_store::{Account, AccountPosition, AccountRow};

/// Accounts per step. Each may hold a profile of 64 KiB.
const PAGE: usize = 200;
const PAGE_PAUSE: Duration = Duration::from_secs(1);
/// How soon a node notices that another one has adopted the accounts that it has found.
const FINDING_PAUSE: Duration = Duration::from_secs(30);
/// An import or another data centre can add such accounts later.
const SCAN_PAUSE: Duration = Duration::from_secs(24 * 3_600);

pub(super) fn has_password(account: &Account) -> bool {
    !flags::is_disabled(&account.password_hash)
}

/// Returns whether a backend has declared the account, and nobody knows who chose its password.
pub fn is_unconfirmed(account: &Account) -> bool {
    account.provenance == Provenance::Unknown
        && has_password(account)
        && declared_name(&account.profile).is_some()
}

#[crate::boxed]
pub(crate) async fn follow(accounts: &Accounts) {
    let runtime = &accounts.runtime;
    Periodic::new(&runtime.health, "unconfirmed accounts", PAGE_PAUSE)
        .woken_by(&accounts.unconfirmed_changed)
        .pause_min(PAGE_PAUSE)
        .when(|| runtime.takes_logins())
        .run_with(AccountPosition::default(), |after, task| {
            scan_page(accounts, after, task)
        })
        .await;
}

#[crate::boxed]
async fn scan_page(
    accounts: &Accounts,
    after: &mut AccountPosition,
    task: &mut Periodic<'_>,
) -> Result<(), Report> {
    if task.was_woken() {
        *after = AccountPosition::default();
    }
    task.set_interval(FINDING_PAUSE);
    let databases = &accounts.runtime.databases;
    let decisions = &accounts.runtime.health.decisions;
    let page = databases.indexed(Kind::People, None, *after, PAGE).await?;
    let ids: Vec<AccountId> = page.iter().filter_map(Indexed::account).cloned().collect();
    let rows = databases.find_accounts(&ids).await?;
    if rows.iter().filter_map(AccountRow::account).any(is_unconfirmed) {
        let observed = "declared accounts have a password, and may have been registered by someone else";
        decisions.raise(Report::new(&DECLARED_ACCOUNTS_UNCONFIRMED, observed));
    } else if let Some(last) = page.get(PAGE - 1) {
        *after = last.position;
        task.set_interval(PAGE_PAUSE);
    } else {
        decisions.clear(&DECLARED_ACCOUNTS_UNCONFIRMED);
        *after = AccountPosition::default();
        task.set_interval(SCAN_PAUSE);
    }
    Ok(())
}
