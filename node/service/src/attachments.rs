//! The content and the records of attachments. `messenger::attachments` decides who may use them.
//!
//! A record exists before its content and is deleted after it, so the sweep finds whatever a crash leaves
//! behind.

mod copy;
pub(crate) mod description;
mod download;
mod evidence;
mod foreign;
mod health;
mod imported;
mod listing;
mod ownership;
mod permits;
mod records;
mod replicate;
pub mod sweep;
mod upload;

pub use download::{Content, Download, PIECE_BYTES_MAX};
pub use listing::SentFile;
pub use permits::Permit;
pub use replicate::Standing;
pub use upload::{Continuation, Progress, UploadBody};

pub(crate) use foreign::ENCRYPTED;
pub(crate) use imported::ImportedFile;
pub(crate) use records::{attachment_id, parse_id};

use crate::error::Error;
use crate::limits::ceiling::Ceiling;
use permits::Permits;
use std::sync::Arc;
use tim_blobs::Blobs;
use tim_catalogue::{Report, storage};
use tim_core::id::{AccountId, MessageKey};
use tim_node_runtime::Runtime;
use tim_node_runtime::coalescing::CoalescingQueue;
use tim_node_runtime::log_limit::LogLimit;
use tim_store::Pool;
use tim_store::attachment::object_name;
use tim_telemetry::{Counter, counter, names};
use tokio::sync::{Notify, OnceCell};

/// The object store, and this node's transfers.
#[derive(Debug)]
pub struct Attachments {
    runtime: Arc<Runtime>,
    blobs: OnceCell<Blobs>,
    access: ownership::Cached,
    uploads: Permits,
    downloads: Permits,
    pub(crate) ceiling: Arc<Ceiling>,
    copies: replicate::Copies,
    /// The records, by owner and ID, that could not be swept after their message was erased, or whose report
    /// was resolved.
    unswept: CoalescingQueue<(AccountId, MessageKey), ()>,
    log: LogLimit,
    transferred: Counter,
    deleted: Counter,
    errors: Counter,
    /// Makes the health check probe the store early.
    failed: Notify,
}

impl Attachments {
    pub(crate) fn new(runtime: Arc<Runtime>) -> Self {
        let config = &runtime.config.attachments;
        Self {
            blobs: OnceCell::new(),
            access: ownership::Cached::default(),
            uploads: Permits::new("attachments.uploads_max", config.uploads_max),
            downloads: Permits::new("attachments.downloads_max", config.downloads_max),
            ceiling: Ceiling::new(Pool::Attachments, config.total_bytes_max),
            copies: replicate::Copies::default(),
            unswept: CoalescingQueue::default(),
            log: LogLimit::default(),
            transferred: counter(&names::ATTACHMENT_IO),
            deleted: counter(&names::ATTACHMENT_DELETED),
            errors: counter(&names::ATTACHMENT_STORE_ERRORS),
            failed: Notify::new(),
            runtime,
        }
    }

    fn config(&self) -> &tim_config::Attachments {
        &self.runtime.config.attachments
    }

    /// Opens the store on first use, so that an unusable one does not stop the node.
    async fn open(&self) -> Result<&Blobs, tim_blobs::Error> {
        self.blobs
            .get_or_try_init(|| async { Blobs::open(self.config()) })
            .await
    }

    /// Logs the details, which name hosts and paths, and returns an error for the client.
    fn store_failed(&self, error: &tim_blobs::Error) -> Error {
        self.log.warn(&report(error));
        self.errors.add(1, &[]);
        self.failed.notify_one();
        let detail = "the attachment store has failed: try again later";
        Error::Unavailable(&storage::ATTACHMENT_STORE, detail.to_owned())
    }
}

/// Returns the name of a message's file in the store of any data centre.
pub fn file_name(message: MessageKey) -> String {
    object_name(attachment_id(message))
}

fn report(error: &tim_blobs::Error) -> Report {
    Report::new(&storage::ATTACHMENT_STORE, tim_catalogue::chain(error))
}
