//! The progress of this node's unfinished jobs, for its status and metrics.

use crate::log_limit::LogLimit;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::storage::DISK_FULL;
use tim_core::id::DatabaseName;
use tim_status::Job as Status;
use tim_store::RowMeter;
use tokio::sync::watch;
use tokio::time::Instant;

/// The alert `TimJobOverdue` has the same limit.
pub(crate) const OVERDUE: Duration = Duration::from_hours(24);
/// A job without a problem is listed only from this age on, so that the status of a small cluster stays
/// quiet.
const LISTED_FROM: Duration = Duration::from_secs(10);

/// The kinds of jobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    AccountDeletion,
    RoomErasure,
    Retention,
    FileCollection,
    MailboxExpiry,
    JournalTrimming,
    KeyRotation,
    AccountIndex,
    NameIndex,
    SegmentIndex,
    SearchFilters,
    MentionIndex,
    OnlineMigration,
    RowExpiry,
    RewindRepair,
    LostAccounts,
    KeyEpochs,
    StaleCursors,
    StalePresence,
    TenantCrossings,
    DataCenterSweep,
    MailboxSweep,
    AttachmentComparison,
    FederationSweep,
    RemoteStorageCount,
    AddressPublication,
    Packing,
}

impl Kind {
    pub const ALL: [Self; 27] = [
        Self::AccountDeletion,
        Self::RoomErasure,
        Self::Retention,
        Self::FileCollection,
        Self::MailboxExpiry,
        Self::JournalTrimming,
        Self::KeyRotation,
        Self::AccountIndex,
        Self::NameIndex,
        Self::SegmentIndex,
        Self::SearchFilters,
        Self::MentionIndex,
        Self::OnlineMigration,
        Self::RowExpiry,
        Self::RewindRepair,
        Self::LostAccounts,
        Self::KeyEpochs,
        Self::StaleCursors,
        Self::StalePresence,
        Self::TenantCrossings,
        Self::DataCenterSweep,
        Self::MailboxSweep,
        Self::AttachmentComparison,
        Self::FederationSweep,
        Self::RemoteStorageCount,
        Self::AddressPublication,
        Self::Packing,
    ];

    /// Returns whether the job waits while its database has this error. No job that frees space waits on a
    /// full disk.
    pub fn waits_during(self, error: &Report) -> bool {
        match self {
            Self::JournalTrimming | Self::FileCollection | Self::MailboxExpiry => false,
            // In an outage, these would try and skip every conversation.
            Self::AccountDeletion | Self::Retention => *error.cause() != DISK_FULL,
            Self::KeyRotation
            | Self::AccountIndex
            | Self::NameIndex
            | Self::SegmentIndex
            | Self::SearchFilters
            | Self::MentionIndex
            | Self::Packing
            | Self::OnlineMigration => true,
            // These stop at the first error that shows an outage.
            Self::RowExpiry
            | Self::RoomErasure
            | Self::RewindRepair
            | Self::LostAccounts
            | Self::KeyEpochs
            | Self::StaleCursors
            | Self::StalePresence
            | Self::TenantCrossings
            | Self::DataCenterSweep
            | Self::MailboxSweep
            | Self::AttachmentComparison
            | Self::FederationSweep
            | Self::RemoteStorageCount
            | Self::AddressPublication => false,
        }
    }

    /// Returns its name in the status and the metrics, from which the key of its record also derives.
    pub fn name(self) -> &'static str {
        match self {
            Self::AccountDeletion => "account deletion",
            Self::RoomErasure => "room erasure",
            Self::Retention => "retention",
            Self::FileCollection => "file collection",
            Self::MailboxExpiry => "mailbox expiry",
            Self::JournalTrimming => "journal trimming",
            Self::KeyRotation => "key rotation",
            Self::AccountIndex => "account index",
            Self::NameIndex => "name index",
            Self::SegmentIndex => "segment index",
            Self::SearchFilters => "search filters",
            Self::MentionIndex => "mention index",
            Self::OnlineMigration => "online migration",
            Self::RowExpiry => "row expiry",
            Self::RewindRepair => "rewind repair",
            Self::LostAccounts => "lost accounts",
            Self::KeyEpochs => "key epochs",
            Self::StaleCursors => "stale cursors",
            Self::StalePresence => "stale presence",
            Self::TenantCrossings => "tenant crossings",
            Self::DataCenterSweep => "data centre sweep",
            Self::MailboxSweep => "mailbox sweep",
            Self::AttachmentComparison => "attachment comparison",
            Self::FederationSweep => "federation sweep",
            Self::RemoteStorageCount => "remote storage count",
            Self::AddressPublication => "address publication",
            Self::Packing => "history packing",
        }
    }
}

/// The part of a run that the status shows.
#[derive(Debug, Clone)]
pub(crate) struct Progress {
    pub(crate) kind: Kind,
    pub(crate) database: DatabaseName,
    pub(crate) began: Instant,
    /// How long the job had been due when this run began.
    pub(crate) late: Duration,
    pub(crate) percent: Option<u32>,
    pub(crate) skipped: u64,
    pub(crate) problem: String,
}

impl Progress {
    pub(crate) fn age(&self) -> Duration {
        self.late + self.began.elapsed()
    }
}

/// Lets a test observe one kind of job, and interrupt it between two batches.
pub trait Probe: std::fmt::Debug + Send + Sync {
    fn kind(&self) -> Kind;

    /// While this is `false`, the runner acts as if another node had the duty.
    fn may_run(&self) -> bool;

    /// Returns the meter for the job's statements.
    fn meter(&self) -> RowMeter;

    /// Called with each position that the job sets.
    fn advanced(&self, position: &[u8]);

    /// Returns a time to add to the current batch.
    fn batch_delay(&self) -> Duration;

    /// Called after each batch, once the position is stored if that was due.
    fn batch_ended(&self);
}

/// The runs of this node.
#[derive(Debug, Default)]
pub struct Registry {
    runs: Mutex<Vec<Weak<Mutex<Progress>>>>,
    probe: watch::Sender<Option<Arc<dyn Probe>>>,
    pub(crate) skip_log: LogLimit,
    pub(crate) overdue_log: LogLimit,
}

impl Registry {
    /// Attaches a test's probe, which also ends the delay before its job's first run.
    pub fn attach(&self, probe: Arc<dyn Probe>) {
        self.probe.send_replace(Some(probe));
    }

    pub(crate) fn probe(&self, kind: Kind) -> Option<Arc<dyn Probe>> {
        self.probe.borrow().clone().filter(|probe| probe.kind() == kind)
    }

    /// Waits until a job has a probe.
    pub(crate) async fn probed(&self, kind: Kind) {
        let mut probe = self.probe.subscribe();
        while self.probe(kind).is_none() && probe.changed().await.is_ok() {}
    }

    /// Lists a run for as long as the result exists.
    pub(crate) fn add(&self, kind: Kind, database: DatabaseName) -> Arc<Mutex<Progress>> {
        let progress = Arc::new(Mutex::new(Progress {
            kind,
            database,
            began: Instant::now(),
            late: Duration::ZERO,
            percent: None,
            skipped: 0,
            problem: String::new(),
        }));
        let mut runs = self.runs.lock();
        runs.retain(|run| run.strong_count() > 0);
        runs.push(Arc::downgrade(&progress));
        progress
    }

    /// Returns one entry for each kind and database.
    pub fn status(&self) -> Vec<Status> {
        let runs = Vec::from_iter(self.runs.lock().iter().filter_map(Weak::upgrade));
        let mut runs = Vec::from_iter(runs.iter().map(|run| run.lock().clone()));
        runs.retain(|run| run.age() >= LISTED_FROM || !run.problem.is_empty());
        runs.sort_by_cached_key(|run| std::cmp::Reverse(run.age()));
        let mut entries = BTreeMap::new();
        for run in runs {
            let entry = entries
                .entry((run.kind, run.database.clone()))
                .or_insert_with(|| Status {
                    name: run.kind.name().to_owned(),
                    database: run.database.to_string(),
                    pending: 0,
                    age_seconds: run.age().as_secs(),
                    percent: run.percent,
                    skipped: 0,
                    overdue: run.age() > OVERDUE,
                    problem: String::new(),
                });
            entry.pending += 1;
            entry.skipped += run.skipped;
            if entry.problem.is_empty() {
                entry.problem = run.problem;
            }
        }
        entries.into_values().collect()
    }
}
