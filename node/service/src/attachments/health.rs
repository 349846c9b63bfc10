//! Probes the attachment store, so that a failure shows in the status and the metrics even without transfers.

use super::{Attachments, report};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tim_catalogue::{Report, storage};
use tim_core::backoff::Backoff;
use tim_core::reachability::{Dependency, Kind, Probe};
use tim_node_runtime::health::{Component, Effect};
use tim_telemetry::{names, observe_u64};
use tokio::time::{sleep, timeout};

/// The interval while the store works. It is long because requests are billed, and a versioned bucket keeps each probe.
const INTERVAL: Duration = Duration::from_secs(300);
/// The wait after a failed probe. Its minimum is also the shortest interval.
const BACKOFF: Backoff = Backoff::from_millis(2_000, 16_000);

impl Attachments {
    /// Fails if the store is unusable. Otherwise returns whether it reports an absent file as such.
    #[crate::boxed]
    async fn probe(&self, name: &str) -> Result<bool, tim_blobs::Error> {
        let blobs = self.open().await?;
        Box::pin(blobs.probe(name)).await?;
        Box::pin(blobs.reports_absence(name)).await
    }

    /// Reads from the store, for [`tim_core::reachability`].
    #[crate::boxed]
    pub async fn reach(&self) -> Probe {
        if !self.config().is_enabled() {
            return Probe::Unknown;
        }
        match self.open().await {
            Ok(blobs) => Probe::of(blobs.reports_absence("probe").await.is_ok()),
            Err(_) => Probe::Failed,
        }
    }

    /// Probes at the start, periodically, and after a failed request. Runs until the process ends.
    #[crate::boxed]
    pub(super) async fn check_store(&self) {
        let is_up = Arc::new(AtomicBool::new(false));
        let gauge = Arc::clone(&is_up);
        observe_u64(&names::ATTACHMENT_STORE_UP, move || {
            vec![(u64::from(gauge.load(Ordering::Relaxed)), Vec::new())]
        });
        self.errors.add(0, &[]);
        let (health, name) = (&self.runtime.health, format!("probe-{}", self.runtime.name));
        let store = Dependency::new(Kind::AttachmentStore, "");
        let mut failures = 0;
        loop {
            let probed = self
                .runtime
                .suspicions
                .watch(&store, self.probe(&name), Result::is_err)
                .await;
            is_up.store(probed.is_ok(), Ordering::Relaxed);
            if let Err(error) = &probed {
                // The text of an S3 error varies, and the health registry would log each change.
                self.log.warn(&report(error));
                let observed = "the attachment store is unusable; the node's log has the reason";
                health.raise(
                    Component::Attachments,
                    Effect::Told,
                    Report::new(&storage::ATTACHMENT_STORE, observed),
                );
                sleep(BACKOFF.delay(failures)).await;
                failures = failures.saturating_add(1);
            } else {
                if matches!(probed, Ok(true)) {
                    health.clear(&Component::Attachments);
                } else {
                    let observed = "the credentials for the attachment bucket lack s3:ListBucket";
                    let report = Report::new(&storage::ATTACHMENT_BUCKET_NOT_LISTABLE, observed);
                    health.raise(Component::Attachments, Effect::Told, report);
                }
                failures = 0;
                sleep(BACKOFF.min).await;
                let _ = timeout(INTERVAL, self.failed.notified()).await;
            }
        }
    }
}
