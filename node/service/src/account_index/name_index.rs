//! Keeps the [name index](tim_store::account_index::names) current. Any node indexes flagged subjects before
//! it searches. One node does so in the background, and scans all subjects after a change of the settings.

use super::AccountIndex;
use super::indexing::BATCH_BYTES;
use super::search::{Candidate, start_of};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::duty::Duty;
use tim_core::id::{DatabaseName, Slot};
use tim_core::name_search;
use tim_core::placement::SLOT_COUNT;
use tim_node_runtime::clock;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_store::account_index::names::{self, NameScan, Named, Source, Term};
use tim_store::job;
use tokio::time::sleep;

const END: Slot = Slot(SLOT_COUNT);
/// The subjects of one transaction. Each can have a profile of 64 KiB.
const BATCH: usize = 100;
/// The pause before another attempt to begin the first pass.
const POLL: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_secs(10);
/// The interval while no names are indexed, and the job can only have terms to delete.
const IDLE_INTERVAL: Duration = Duration::from_mins(5);
/// For this long after a change of the settings, a node that starts may have run with the former ones.
const ROLLOUT_MS: i64 = 86_400_000;
/// The time between passes, which find what a node with other settings has written.
const RESCAN_MS: i64 = 7 * 86_400_000;

struct Indexing<'a>(&'a AccountIndex);

impl Job for Indexing<'_> {
    fn kind(&self) -> Kind {
        Kind::NameIndex
    }

    fn may_run(&self, _: &DatabaseName) -> bool {
        self.0.runtime.owns(Duty::AccountIndex)
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.0.complete_names(run)
    }
}

impl AccountIndex {
    /// Runs until the process ends.
    #[crate::boxed]
    pub async fn maintain_names(self: Arc<Self>) {
        let databases = &self.runtime.databases;
        while !databases.is_open(&databases.place_slot(Slot(0)).0)
            || !matches!(self.begin_due_pass(true).await, Ok(true))
        {
            sleep(POLL).await;
        }
        let interval = if self.runtime.config.has_name_index() {
            INTERVAL
        } else {
            IDLE_INTERVAL
        };
        jobs::repeat(&self.runtime, &Indexing(&self), Schedule::per_cluster(interval)).await;
    }

    /// Indexes recent changes, and returns whether the index then has every name. A database that takes no
    /// writes can still be searched.
    #[crate::boxed]
    pub(super) async fn refresh_names(&self) -> bool {
        let (scan, changes) =
            futures::future::join(self.runtime.databases.name_scan(), self.index_changes()).await;
        let is_scanned =
            matches!(scan, Ok(Some(scan)) if scan.is_complete && scan.settings == self.settings_hash());
        is_scanned && matches!(changes, Ok(None))
    }

    /// A rewind counts as a change of the settings, because it may have undone a part of the scan.
    fn settings_hash(&self) -> [u8; 16] {
        let config = &self.runtime.config;
        let databases = &self.runtime.databases;
        let mut exceptions = BTreeSet::new();
        for entry in &config.tenants.list {
            if entry
                .directory
                .as_ref()
                .is_some_and(|own| own.enabled != config.directory.enabled)
            {
                exceptions.insert(entry.domain.as_bytes());
            }
        }
        let flags = [
            name_search::VERSION,
            u8::from(config.tenants.enabled),
            u8::from(config.directory.enabled),
        ];
        let rewind_epoch = databases.rewind_epoch().to_be_bytes();
        let mut parts = vec![flags.as_slice(), rewind_epoch.as_slice()];
        parts.extend(exceptions);
        if config.admin.index_names {
            // No domain is this part, because it is not UTF-8.
            parts.push(b"\xffadmin.index_names");
        }
        job::key(databases.store(), &parts)
    }

    /// Resets the scan's position if a pass is due. Returns `false` if another node has changed it meanwhile.
    async fn begin_due_pass(&self, is_starting: bool) -> Result<bool, Report> {
        let stored = self.runtime.databases.name_scan().await?;
        let settings = self.settings_hash();
        let now_ms = clock::wall_ms();
        let is_on = self.runtime.config.has_name_index();
        let current = stored.filter(|scan| scan.settings == settings);
        let is_due = match current {
            Some(scan) if is_starting => now_ms - scan.changed_ms < ROLLOUT_MS,
            Some(scan) => is_on && scan.next == END && now_ms - scan.began_ms > RESCAN_MS,
            None => is_on || stored.is_some(),
        };
        if !is_due {
            return Ok(true);
        }
        let scan = NameScan {
            settings,
            changed_ms: current.map_or(now_ms, |scan| scan.changed_ms),
            began_ms: now_ms,
            next: Slot(0),
            is_complete: current.is_some_and(|scan| scan.is_complete),
        };
        self.runtime.databases.replace_name_scan(stored, scan).await
    }

    #[crate::boxed]
    async fn complete_names(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        self.begin_due_pass(false).await?;
        let Some(scan) = self.runtime.databases.name_scan().await? else {
            return Ok(());
        };
        if scan.next < END && scan.settings == self.settings_hash() {
            self.backfill(run).await?;
            self.scan_names(run, scan).await?;
        }
        while let Some(slot) = self.index_changes().await? {
            run.pace_at(slot).await?;
            run.admit_at(slot, BATCH_BYTES).await?;
        }
        Ok(())
    }

    /// Continues a pass until it ends, or until another node begins a new one.
    async fn scan_names(&self, run: &mut Run<'_>, from: NameScan) -> Result<(), Stopped> {
        let databases = &self.runtime.databases;
        let mut scan = from;
        let mut after = start_of(from.next);
        while after.slot < END {
            let slot = after.slot;
            let (rows, until) = databases.named_in_range(Source::All, after, BATCH).await?;
            run.admit_at(slot, BATCH_BYTES * rows.len() as u64 / BATCH as u64)
                .await?;
            after = rows.get(BATCH - 1).map_or(start_of(until), |last| last.position);
            self.index_names(rows).await?;
            let advanced = NameScan {
                next: after.slot,
                is_complete: scan.is_complete || after.slot == END,
                ..scan
            };
            if !databases.replace_name_scan(Some(scan), advanced).await? {
                break;
            }
            scan = advanced;
            run.set_progress(after.slot.0 as usize, SLOT_COUNT as usize);
            run.pace_at(slot).await?;
        }
        Ok(())
    }

    /// Indexes flagged subjects until it has had a full batch, and returns the start of that range. `None`
    /// means that none is left.
    #[crate::boxed]
    async fn index_changes(&self) -> Result<Option<Slot>, Report> {
        let databases = &self.runtime.databases;
        let mut from = Slot(0);
        while from < END {
            let (rows, until) = databases
                .named_in_range(Source::Term(Term::CHANGED), start_of(from), BATCH)
                .await?;
            let is_full = rows.len() == BATCH;
            self.index_names(rows).await?;
            if is_full {
                return Ok(Some(from));
            }
            from = until;
        }
        Ok(None)
    }

    async fn index_names(&self, rows: Vec<Named>) -> Result<(), Report> {
        if rows.is_empty() {
            return Ok(());
        }
        let mut subjects = Vec::new();
        for candidate in self.candidates(rows, self.access.has_tenants()).await? {
            let terms = self.terms_of(&candidate);
            subjects.push((candidate.row, terms));
        }
        self.runtime.databases.replace_terms(&subjects).await
    }

    fn terms_of(&self, candidate: &Candidate) -> BTreeSet<Term> {
        let bearer = candidate.bearer();
        let tenant = bearer.and_then(|bearer| self.indexed_tenant(bearer, candidate.tenant.as_ref()));
        let (Some(bearer), Some(tenant), Some(name)) = (bearer, tenant, &candidate.name) else {
            return BTreeSet::new();
        };
        let store = self.runtime.databases.store();
        let mut terms = name_search::terms(bearer, name);
        if let Some(handle) = candidate.handle() {
            terms.extend(name_search::terms(bearer, name_search::local_part(&handle)));
        }
        terms
            .iter()
            .map(|term| names::term(store, bearer, &tenant, term))
            .collect()
    }
}
