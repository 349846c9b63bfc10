//! The node's copy of the withdrawal log. [`crate::withdrawals`] writes, copies and replays it.

pub(crate) mod segments;
mod shares;

use segments::Segments;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use tim_catalogue::{Report, storage};
use tim_cluster::membership::Member;
use tim_config::NodeConfig;
use tim_core::id::{AccountId, NodeName};
use tim_core::withdrawal::StreamId;
use tim_node_runtime::clock;
use tim_node_runtime::databases::token_record::TokenRecord;
use tim_store::Store;
use tim_store::withdrawals::{self, Committed};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::time::Instant;

/// The most commits that wait for the log. Further ones wait for room.
const QUEUED_MAX: usize = 4_096;

pub(crate) struct Log {
    pub(crate) stream: StreamId,
    /// Only blocking threads wait for the lock.
    segments: Arc<parking_lot::Mutex<Segments>>,
    pub(crate) committed: Mutex<mpsc::Receiver<Committed>>,
    pub(crate) contacts: Contacts,
    /// Held during a comparison with the copy beside the backups.
    pub(crate) bucket: Mutex<()>,
    /// Whether the node knows its map and its data centre, which a replay needs.
    pub(crate) may_replay: watch::Sender<bool>,
    /// Whether this process has decided if its start may follow a rollback.
    pub(crate) has_checked_level: AtomicBool,
    /// The size of the copy at the last upkeep.
    pub(crate) bytes: AtomicU64,
    /// The withdrawals that this process has logged.
    pub(crate) records: AtomicU64,
}

/// Returns the directory of a cluster's log on a volume.
pub(crate) fn directory(volume: &Path, store: &Store, cluster: &str) -> PathBuf {
    volume
        .join("withdrawals")
        .join(withdrawals::log_name(store, cluster))
}

fn token_account(owner: &[u8]) -> Option<AccountId> {
    AccountId::new(TokenRecord::decode(owner)?.owner.node).ok()
}

impl Log {
    /// Reads the log on the node's volume, and makes the store send its withdrawals there.
    pub(crate) async fn open(config: &NodeConfig, store: &Store) -> io::Result<Self> {
        let path = directory(&config.node.data_directory, store, &config.node.cluster_id);
        let keys = store.clone();
        let now_ms = clock::wall_ms();
        let segments = tokio::task::spawn_blocking(move || Segments::open(keys, path, now_ms)).await??;
        let (sender, committed) = mpsc::channel(QUEUED_MAX);
        withdrawals::attach(store, sender, token_account);
        Ok(Self {
            stream: segments.stream,
            bytes: AtomicU64::new(segments.coverage.bytes()),
            records: AtomicU64::new(0),
            segments: Arc::new(parking_lot::Mutex::new(segments)),
            committed: Mutex::new(committed),
            contacts: Contacts::default(),
            bucket: Mutex::new(()),
            may_replay: watch::Sender::new(false),
            has_checked_level: AtomicBool::new(false),
        })
    }

    /// Reads what is in memory. That needs a blocking thread only while a file is being written.
    pub(crate) async fn look<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Segments) -> T + Send + 'static,
    ) -> Result<T, Report> {
        if let Some(segments) = self.segments.try_lock() {
            return Ok(read(&segments));
        }
        self.with(move |segments| Ok(read(segments))).await
    }

    /// Runs file operations on a blocking thread.
    pub(crate) async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Segments) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Report> {
        let segments = Arc::clone(&self.segments);
        let now_ms = clock::wall_ms();
        let timed = move || {
            let mut segments = segments.lock();
            segments.now_ms = now_ms;
            work(&mut segments)
        };
        let done = tokio::task::spawn_blocking(timed).await;
        let done = done.unwrap_or_else(|error| Err(error.into()));
        done.map_err(|error| {
            let observed = format!("the withdrawal log in node.data_directory: {error}");
            Report::new(&storage::WITHDRAWAL_LOG_UNWRITABLE, observed)
        })
    }
}

/// The peers whose streams this node has copied in full.
#[derive(Default)]
pub(crate) struct Contacts(pub(crate) parking_lot::Mutex<BTreeMap<NodeName, Contact>>);

#[derive(Clone)]
pub(crate) struct Contact {
    pub(crate) member: Member,
    /// `None` for a node of an earlier release, which logs nothing.
    pub(crate) stream: Option<StreamId>,
    pub(crate) pulled: Instant,
}

impl Contacts {
    pub(crate) fn all(&self) -> BTreeMap<NodeName, Contact> {
        self.0.lock().clone()
    }
}
