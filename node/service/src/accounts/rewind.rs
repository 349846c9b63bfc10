//! Repairs accounts after a rewind, which can take an account's database further back than those of its conversations.
//!
//! One node scans the conversations that changed since then. The first pass adds each to the lists of its accounts. If one of them no
//! longer exists, a second pass reserves its ID. Accounts cannot be created until both have ended. Every step is idempotent, so
//! another node starts from the beginning. The scan only adds rows: lost accounts are deleted once the rewind is confirmed.

mod lost;

use super::{Accounts, contested};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::storage::{REWOUND, SERVER_CHANGED};
use tim_core::change::{Change, Scope};
use tim_core::duty::Duty;
use tim_core::id::{AccountId, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_core::rewind::Repair;
use tim_node_runtime::Runtime;
use tim_store::{AccountRow, ChangedConversation, Listed, ScanPosition};
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time for every node to notice the rewind, and to close the sessions of lost accounts.
const START_DELAY: Duration = Duration::from_secs(3);
/// Allows for differences between the nodes' clocks.
const CLOCK_MARGIN_MS: i64 = 600_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pass {
    Lists,
    LostAccounts,
}

/// The repair of one epoch.
#[derive(Debug)]
struct Scan {
    repair: Repair,
    pass: Pass,
    position: ScanPosition,
    has_lost_accounts: bool,
    unidentified: u64,
    recorded: Instant,
}

/// Runs the repairs that this node owns, and follows their lost accounts, until the process ends.
#[crate::boxed]
pub async fn run(accounts: Arc<Accounts>) {
    tokio::join!(run_scans(&accounts), lost::follow(&accounts));
}

#[crate::boxed]
async fn run_scans(accounts: &Accounts) {
    let runtime = &accounts.runtime;
    let mut rewinds = runtime.databases.store().rewinds();
    loop {
        let repair = runtime.databases.store().rewind_summary().repair;
        if !repair.is_pending() {
            let _ = rewinds.changed().await;
            continue;
        }
        sleep(START_DELAY).await;
        let mut scan = None;
        while let Some(repair) = owned(runtime).filter(|now| now.epoch == repair.epoch) {
            // A database that has joined the epoch meanwhile can have an earlier start.
            scan.take_if(|scan: &mut Scan| scan.repair.since_ms > repair.since_ms);
            match scan
                .get_or_insert_with(|| Scan::new(repair))
                .advance(accounts)
                .await
            {
                Ok(()) => {}
                Err(report) => {
                    tracing::debug!(%report, "the repair after a rewind waits");
                    sleep(POLL_INTERVAL).await;
                }
            }
        }
    }
}

/// Returns the pending repair, if this node owns it.
fn owned(runtime: &Runtime) -> Option<Repair> {
    let repair = runtime.databases.store().rewind_summary().repair;
    (repair.is_pending() && runtime.owns(Duty::RewindRepair)).then_some(repair)
}

impl Scan {
    fn new(repair: Repair) -> Self {
        Self {
            repair,
            pass: Pass::Lists,
            position: ScanPosition::at(Slot(0)),
            has_lost_accounts: false,
            unidentified: 0,
            recorded: Instant::now(),
        }
    }

    /// Handles one page, or completes the repair.
    #[crate::boxed]
    async fn advance(&mut self, accounts: &Accounts) -> Result<(), Report> {
        let databases = &accounts.runtime.databases;
        let map = databases.map();
        for name in map.databases() {
            let timeline = databases
                .store()
                .database(name)
                .ok()
                .and_then(|database| database.timeline());
            if timeline.is_none_or(|timeline| timeline.repair.epoch != self.repair.epoch) {
                return Err(Report::new(
                    &SERVER_CHANGED,
                    format!("database {name} has not been checked"),
                ));
            }
        }
        if self.position.slot().0 >= SLOT_COUNT {
            if self.pass == Pass::Lists && self.has_lost_accounts {
                self.pass = Pass::LostAccounts;
                self.position = ScanPosition::at(Slot(0));
                return Ok(());
            }
            self.record(&accounts.runtime, None).await?;
            tracing::info!(
                code = REWOUND.code,
                unidentified = self.unidentified,
                "the repair after a rewind is complete"
            );
            return Ok(());
        }
        let since_ns = self
            .repair
            .since_ms
            .saturating_sub(CLOCK_MARGIN_MS)
            .saturating_mul(1_000_000);
        let page = databases.changed_conversations(&self.position, since_ns).await?;
        let lost = lost_among(accounts, &page.found).await?;
        if self.pass == Pass::Lists {
            contested::block_among(accounts, self.position.slot(), &page.found).await?;
            list(&accounts.runtime, page.found).await?;
            self.has_lost_accounts |= !lost.is_empty();
            self.unidentified += page.unidentified;
        } else {
            for account in &lost {
                databases.reserve_lost(account).await?;
            }
        }
        self.position = page.next;
        if self.recorded.elapsed() >= POLL_INTERVAL {
            self.recorded = Instant::now();
            let before = if self.pass == Pass::Lists { 0 } else { SLOT_COUNT };
            self.record(
                &accounts.runtime,
                Some(Slot((before + self.position.slot().0) / 2)),
            )
            .await?;
        }
        Ok(())
    }

    /// Writes to one database. Every node reads it, and passes a completion on to the others.
    async fn record(&self, runtime: &Runtime, scanned: Option<Slot>) -> Result<(), Report> {
        let (databases, map) = (&runtime.databases, runtime.databases.map());
        databases
            .record_repair(&map.range_of(Slot(0)).database, self.repair.epoch, scanned)
            .await?;
        if scanned.is_none() {
            databases.probe_now();
        }
        Ok(())
    }
}

/// Adds conversations to their accounts' lists, and notifies the accounts' sessions.
async fn list(runtime: &Runtime, found: Vec<ChangedConversation>) -> Result<(), Report> {
    let entries = Vec::from_iter(
        found
            .into_iter()
            .filter_map(|one| Some((one.account, one.listed?))),
    );
    runtime.databases.list_all(&entries).await?;
    for (account, listed) in entries {
        let parties = match listed.what {
            Listed::Direct(peer) => Some([account.clone(), peer]),
            Listed::Room(_) => None,
        };
        let change = Change {
            parties,
            affected: [account].into(),
            scope: Scope::Affected,
        };
        runtime.databases.queue_change(listed.conversation, change);
    }
    Ok(())
}

/// Returns the accounts that no longer exist, and whose IDs could pass to another person. An issuer or an external user system
/// gives an ID to the same person again, and an address belongs to its key.
async fn lost_among(accounts: &Accounts, found: &[ChangedConversation]) -> Result<Vec<AccountId>, Report> {
    if accounts.refuse_registration().is_err() {
        return Ok(Vec::new());
    }
    let named: BTreeSet<&AccountId> = found.iter().map(|one| &one.account).collect();
    let is_registered = |id: &&AccountId| **id != AccountId::system() && !accounts.is_address(id);
    let named = Vec::from_iter(named.into_iter().filter(is_registered).cloned());
    let rows = accounts.runtime.databases.find_accounts(&named).await?;
    let mut lost = Vec::new();
    for (account, row) in named.into_iter().zip(rows) {
        if row == AccountRow::Missing && !accounts.exists_elsewhere(&account).await? {
            lost.push(account);
        }
    }
    Ok(lost)
}
