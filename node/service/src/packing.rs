//! The job that packs old messages into blocks, and counts what is packed.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_core::backoff::Backoff;
use tim_core::duty::Duty;
use tim_core::id::DatabaseName;
use tim_node_runtime::Runtime;
use tim_node_runtime::jobs::{self, Job, Kind, PackedHistory, Pass, Run, Schedule, Stopped};
use tim_store::StoreError;
use tim_store::job::KeyCursor;
use tim_store::packing::{self, Policy};
use tim_telemetry::{Counter, Span, attribute, counter, names};
use tokio::time::{Instant, sleep};

/// Each scan rewrites the last block of every conversation that was active at the cutoff time.
const INTERVAL: Duration = Duration::from_hours(6);
const PAGE_PAUSE: Duration = Duration::from_millis(20);
/// Each block is followed by a pause as long as it took, up to this. The throttle sees only the database, but
/// a block also takes the node's CPU, and nothing waits for the job.
const BLOCK_PAUSE_MAX: Duration = Duration::from_secs(1);
const DAY_NS: i64 = 86_400_000_000_000;
/// The value of an unset `storage.pack_after_days` in a cluster that packs by default.
const DEFAULT_DAYS: u32 = 30;
/// A cluster that does not pack by default checks again, because a database may have been unreachable.
const RECHECK: Backoff = Backoff {
    min: Duration::from_secs(10),
    max: Duration::from_hours(1),
};

/// The entries that a scan has passed.
#[derive(Debug, Clone, Copy, Default)]
struct Tally {
    packed: u64,
    unpacked: u64,
}

impl Tally {
    /// Returns the job's position, which includes the tally so that a new owner can complete it.
    fn encode(self, cursor: KeyCursor) -> Vec<u8> {
        [
            &self.packed.to_be_bytes()[..],
            &self.unpacked.to_be_bytes(),
            &cursor.encode(),
        ]
        .concat()
    }

    fn decode(position: &[u8]) -> Option<(Self, Option<KeyCursor>)> {
        let (packed, rest) = position.split_first_chunk()?;
        let (unpacked, cursor) = rest.split_first_chunk()?;
        let tally = Self {
            packed: u64::from_be_bytes(*packed),
            unpacked: u64::from_be_bytes(*unpacked),
        };
        Some((tally, Some(KeyCursor::decode(cursor)?)))
    }
}

/// What the status shows of the job.
#[derive(Debug, Default)]
pub struct Tallies {
    /// The effective `storage.pack_after_days`, once it is known.
    after_days: Mutex<Option<u32>>,
    /// The result of this node's last complete scan of each database.
    scans: Mutex<BTreeMap<DatabaseName, Tally>>,
}

impl Tallies {
    /// Returns `None` unless this node has the database's job, and has completed a scan or found that
    /// packing is off by default. In that case nothing is counted.
    pub fn status(&self, runtime: &Runtime, database: &DatabaseName) -> Option<PackedHistory> {
        let after_days = (*self.after_days.lock())?;
        let tally = if after_days == 0 {
            Tally::default()
        } else {
            self.scans.lock().get(database).copied()?
        };
        let store = runtime.databases.store();
        let obstacle = if store.topology().is_some() {
            "a cluster with several data centres packs nothing"
        } else if after_days == 0 {
            "the first packing needs free disk space; to start it, set storage.pack_after_days"
        } else {
            ""
        };
        runtime.owns(Duty::Packing(database)).then(|| PackedHistory {
            packed: tally.packed,
            unpacked: tally.unpacked,
            after_days,
            obstacle: obstacle.to_owned(),
        })
    }
}

struct Packing {
    runtime: Arc<Runtime>,
    tallies: Arc<Tallies>,
    after_days: u32,
    packed: Counter,
}

/// Returns the effective `storage.pack_after_days`, or `None` if that needs a database and none responds.
///
/// A first packing of existing history needs disk space, so only an administrator starts it.
#[crate::boxed]
async fn effective_days(runtime: &Runtime) -> Option<u32> {
    if let Some(days) = runtime.config.storage.pack_after_days {
        return Some(days);
    }
    if !runtime.config.data_center.name.is_empty() {
        return Some(0);
    }
    let is_new = runtime.databases.has_founding_record().await?;
    Some(if is_new { DEFAULT_DAYS } else { 0 })
}

/// Runs until the process ends.
#[crate::boxed]
pub async fn run(runtime: Arc<Runtime>, tallies: Arc<Tallies>) {
    let mut retries = RECHECK.retries();
    let after_days = loop {
        if let Some(days) = effective_days(&runtime).await {
            *tallies.after_days.lock() = Some(days);
            if days > 0 {
                break days;
            }
        }
        sleep(retries.next_delay()).await;
    };
    let job = Packing {
        runtime,
        tallies,
        after_days,
        packed: counter(&names::HISTORY_PACKED),
    };
    jobs::repeat(&job.runtime, &job, Schedule::per_database(INTERVAL)).await;
}

impl Job for Packing {
    fn kind(&self) -> Kind {
        Kind::Packing
    }

    fn may_run(&self, database: &DatabaseName) -> bool {
        self.runtime.owns(Duty::Packing(database))
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.scan(run)
    }

    /// A new map changes the counts.
    fn trigger(&self) -> u64 {
        self.runtime.databases.map().version()
    }
}

impl Packing {
    #[crate::boxed]
    async fn scan(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        let age_ns = i64::from(self.after_days) * DAY_NS;
        let now_ms = self.runtime.databases.expiry_ms(&run.database()).await?;
        let policy = Policy::before(now_ms.saturating_mul(1_000_000).saturating_sub(age_ns));
        loop {
            let (mut tally, behind) = Tally::decode(&run.position().await?).unwrap_or_default();
            let page = packing::page(&run.store()?, &policy, behind).await?;
            let packed = self.pack(run, &policy, page.due).await?;
            tally.packed += page.packed + packed;
            tally.unpacked += page.unpacked.saturating_sub(packed);
            let Some(next) = page.next else {
                self.tallies.scans.lock().insert(run.database(), tally);
                if page.is_paused {
                    run.repeat_soon();
                }
                return Ok(());
            };
            run.next_page(next.slot(), tally.encode(next), PAGE_PAUSE).await?;
        }
    }

    /// Packs all that is due in some conversations, and returns the number of entries.
    #[crate::boxed]
    async fn pack(
        &self,
        run: &mut Run<'_>,
        policy: &Policy,
        mut due: Vec<KeyCursor>,
    ) -> Result<u64, Stopped> {
        if due.is_empty() {
            return Ok(0);
        }
        let labels = [attribute(
            &names::DATABASE_NAME,
            run.database().as_str().to_owned(),
        )];
        let mut span = Span::root_always(&names::HISTORY_PACK, tim_telemetry::Kind::Internal);
        span.set(labels[0].clone());
        let mut total = 0;
        while let Some(conversation) = due.pop() {
            run.admit(packing::BLOCK_BYTES as u64).await?;
            let began = Instant::now();
            match packing::pack(&run.store()?, policy, conversation).await {
                Ok(packed) => {
                    self.packed.add(packed.entries, &labels);
                    total += packed.entries;
                    due.extend(packed.has_more.then_some(conversation));
                }
                Err(error @ StoreError::DiskFull { .. }) => return Err(error.into()),
                Err(error) => run.skip("a conversation", conversation.slot(), &error.report()),
            }
            run.pace_for(began.elapsed().min(BLOCK_PAUSE_MAX)).await?;
        }
        Ok(total)
    }
}
