//! Repairs accounts after a rewind, which can take an account's database further back than those of its
//! conversations.
//!
//! One node scans the conversations that changed since then. The first stage adds each to the lists of its
//! accounts. If one of them no longer exists, a second stage reserves its ID. Accounts cannot be created
//! until both have ended. The scan only adds rows: lost accounts are deleted once the rewind is confirmed.

pub(crate) mod lost;

use super::{Accounts, contested};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::storage::REWOUND;
use tim_core::change::{Change, Scope};
use tim_core::duty::Duty;
use tim_core::id::{AccountId, DatabaseName, Slot};
use tim_core::placement::{self, SLOT_COUNT};
use tim_core::rewind::Repair;
use tim_node_runtime::Runtime;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_store::{AccountRow, ChangedConversation, Listed, ScanPosition};
use tokio::time::Instant;

/// How often the progress is written for the other nodes' status.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait before skipped accounts are tried again.
const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// Time for every node to notice the rewind, and to close the sessions of lost accounts.
const START_DELAY: Duration = Duration::from_secs(3);
/// Allows for differences between the nodes' clocks.
const CLOCK_MARGIN_MS: i64 = 600_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    Lists,
    LostAccounts,
}

/// The job's stored position.
#[derive(Debug, Serialize, Deserialize)]
struct Scan {
    epoch: u64,
    since_ms: i64,
    stage: Stage,
    position: ScanPosition,
    has_lost_accounts: bool,
    unidentified: u64,
}

struct Repairing {
    accounts: Arc<Accounts>,
    /// The latest epoch for which [`START_DELAY`] has passed.
    delayed: AtomicU64,
}

/// Runs until the process ends.
#[crate::boxed]
pub(crate) async fn run(accounts: Arc<Accounts>) {
    let job = Repairing {
        accounts,
        delayed: AtomicU64::new(0),
    };
    jobs::repeat(&job.accounts.runtime, &job, Schedule::per_cluster(BACKOFF_MAX)).await;
}

impl Job for Repairing {
    fn kind(&self) -> Kind {
        Kind::RewindRepair
    }

    fn may_run(&self, _: &DatabaseName) -> bool {
        self.current().is_pending() && self.accounts.runtime.owns(Duty::RewindRepair)
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.scan(run)
    }

    fn trigger(&self) -> u64 {
        self.checked().map_or(0, |repair| repair.epoch)
    }
}

impl Repairing {
    fn current(&self) -> Repair {
        self.accounts.runtime.databases.store().rewind_summary().repair
    }

    /// Returns the repair once every database has joined its epoch.
    fn checked(&self) -> Option<Repair> {
        let databases = &self.accounts.runtime.databases;
        let repair = self.current();
        for name in databases.map().databases() {
            if databases.store().database(name).ok()?.timeline()?.repair.epoch != repair.epoch {
                return None;
            }
        }
        Some(repair)
    }

    #[crate::boxed]
    async fn scan(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        let runtime = &self.accounts.runtime;
        let mut recorded = Instant::now();
        loop {
            let repair = self
                .checked()
                .ok_or(Stopped::Waiting("every database to be checked"))?;
            if self.delayed.swap(repair.epoch, Ordering::Relaxed) != repair.epoch {
                run.pace_for(START_DELAY).await?;
                continue;
            }
            let mut scan = Scan::of(repair, run.resume().await?);
            if scan.position.slot().0 < SLOT_COUNT {
                scan.repair_page(&self.accounts, run).await?;
            } else if run.has_skipped() {
                // Until a skipped account is handled, another person could register its ID and read its
                // conversations. So the repair stays pending.
                return Ok(());
            } else if scan.stage == Stage::Lists && scan.has_lost_accounts {
                scan.stage = Stage::LostAccounts;
                scan.position = ScanPosition::at(Slot(0));
            } else {
                scan.record(runtime, None).await?;
                runtime.databases.probe_now();
                tracing::info!(
                    code = REWOUND.code,
                    unidentified = scan.unidentified,
                    "the repair after a rewind is complete"
                );
                return Ok(());
            }
            run.advance(&scan);
            if recorded.elapsed() >= PROGRESS_INTERVAL {
                recorded = Instant::now();
                scan.record(runtime, Some(scan.progress())).await?;
            }
            run.reached(scan.position.slot(), Duration::ZERO).await?;
        }
    }
}

impl Scan {
    /// Continues a stored scan if it covers the repair. A database that has joined the epoch meanwhile can
    /// have an earlier start.
    fn of(repair: Repair, stored: Option<Self>) -> Self {
        let stored = stored.filter(|scan| scan.epoch == repair.epoch && scan.since_ms <= repair.since_ms);
        stored.unwrap_or_else(|| Self {
            epoch: repair.epoch,
            since_ms: repair.since_ms,
            stage: Stage::Lists,
            position: ScanPosition::at(Slot(0)),
            has_lost_accounts: false,
            unidentified: 0,
        })
    }

    /// Returns the progress of both stages as a share of the slots.
    fn progress(&self) -> Slot {
        let before = if self.stage == Stage::Lists { 0 } else { SLOT_COUNT };
        Slot((before + self.position.slot().0) / 2)
    }

    #[crate::boxed]
    async fn repair_page(&mut self, accounts: &Accounts, run: &mut Run<'_>) -> Result<(), Stopped> {
        let since_ns = self
            .since_ms
            .saturating_sub(CLOCK_MARGIN_MS)
            .saturating_mul(1_000_000);
        let page = accounts
            .runtime
            .databases
            .changed_conversations(&self.position, since_ns)
            .await?;
        let has_lost = AtomicBool::new(false);
        let slot_of = |one: &ChangedConversation| placement::slot(one.account.as_bytes());
        run.batch("an account", &page.found, slot_of, &|found| {
            self.repair_accounts(accounts, found, &has_lost)
        })
        .await?;
        if self.stage == Stage::Lists {
            self.has_lost_accounts |= has_lost.into_inner();
            self.unidentified += page.unidentified;
        }
        self.position = page.next;
        Ok(())
    }

    #[crate::boxed]
    async fn repair_accounts(
        &self,
        accounts: &Accounts,
        found: &[ChangedConversation],
        has_lost: &AtomicBool,
    ) -> Result<(), Report> {
        let lost = lost_among(accounts, found).await?;
        has_lost.fetch_or(!lost.is_empty(), Ordering::Relaxed);
        if self.stage == Stage::Lists {
            contested::block_among(&accounts.runtime, &accounts.endings, self.position.slot(), found).await?;
            return list(&accounts.runtime, found.to_vec()).await;
        }
        for account in &lost {
            accounts.runtime.databases.reserve_lost(account).await?;
        }
        Ok(())
    }

    /// Writes the progress, or with `None` the completion, to one database. Every node reads it, and passes a
    /// completion on to the others.
    async fn record(&self, runtime: &Runtime, scanned: Option<Slot>) -> Result<(), Report> {
        let (first, _) = runtime.databases.place_slot(Slot(0));
        runtime.databases.record_repair(&first, self.epoch, scanned).await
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

/// Returns the accounts that no longer exist, and whose IDs could pass to another person. An issuer or an
/// external user system gives an ID to the same person again, and an address belongs to its key.
async fn lost_among(accounts: &Accounts, found: &[ChangedConversation]) -> Result<Vec<AccountId>, Report> {
    if accounts.records.refuse_registration().is_err() {
        return Ok(Vec::new());
    }
    let named: BTreeSet<&AccountId> = found.iter().map(|one| &one.account).collect();
    let is_registered = |id: &&AccountId| **id != AccountId::system() && !accounts.is_address(id);
    let named = Vec::from_iter(named.into_iter().filter(is_registered).cloned());
    let rows = accounts.runtime.databases.find_accounts(&named).await?;
    let mut lost = Vec::new();
    for (account, row) in named.into_iter().zip(rows) {
        if row == AccountRow::Missing && !accounts.replication.exists_elsewhere(&account).await? {
            lost.push(account);
        }
    }
    Ok(lost)
}
