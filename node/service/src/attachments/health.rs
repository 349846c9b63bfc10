//! Probes the attachment store, so that a failure shows in the status and the metrics even without transfers.

use super::ownership::Access;
use super::{Attachments, report};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tim_catalogue::{Report, storage};
use tim_core::backoff::Backoff;
use tim_core::reachability::{Dependency, Kind, Probe};
use tim_node_runtime::health::{Component, Effect};
use tim_node_runtime::periodic::Periodic;
use tim_telemetry::{names, observe_u64};

/// The interval while the store works. It is long because requests are billed, and a versioned bucket keeps
/// each probe.
const INTERVAL: Duration = Duration::from_secs(300);
/// The wait after a failed probe. Its minimum is also the shortest interval.
const BACKOFF: Backoff = Backoff::from_millis(2_000, 16_000);

impl Attachments {
    /// Fails if the store is unusable. Otherwise returns what limits its use, if anything does.
    #[crate::boxed]
    async fn probe(&self, name: &str) -> Result<Option<Report>, tim_blobs::Error> {
        if let Access::Nothing(reason) = self.access().await? {
            return Ok(Some(reason));
        }
        let blobs = self.open().await?;
        Box::pin(blobs.probe(name)).await?;
        let is_listable = Box::pin(blobs.reports_absence(name)).await?;
        let observed = "the credentials for the attachment bucket lack s3:ListBucket";
        Ok((!is_listable).then(|| Report::new(&storage::ATTACHMENT_BUCKET_NOT_LISTABLE, observed)))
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
        self.runtime.databases.until_identity_is_read().await;
        Periodic::new(&self.runtime.health, "attachment store", INTERVAL)
            .backoff(BACKOFF)
            .woken_by(&self.failed)
            .pause_min(BACKOFF.min)
            .run(|| self.probe_and_report(&is_up))
            .await;
    }

    #[crate::boxed]
    async fn probe_and_report(&self, is_up: &AtomicBool) -> Result<(), Report> {
        let runtime = &self.runtime;
        let name = format!("probe-{}", runtime.name);
        let store = Dependency::new(Kind::AttachmentStore, "");
        let probed = runtime
            .suspicions
            .watch(&store, self.probe(&name), Result::is_err)
            .await;
        let is_lost =
            matches!(&probed, Ok(Some(report)) if *report.cause() == storage::ATTACHMENT_STORE_LOST);
        is_up.store(probed.is_ok() && !is_lost, Ordering::Relaxed);
        let problem = match &probed {
            Ok(problem) => problem.clone(),
            Err(error) => {
                let details = report(error);
                self.log.warn(&details);
                // The text of an S3 error varies, and the health registry would log each change.
                let observed = match tim_blobs::wrong_setting(details.observed()) {
                    Some(reason) => format!("attachments in s3://{}: {reason}", self.config().s3.bucket),
                    None => "the attachment store is unusable; the node's log has the reason".to_owned(),
                };
                Some(Report::new(&storage::ATTACHMENT_STORE, observed))
            }
        };
        runtime
            .health
            .observe(Component::Attachments, Effect::Told, problem.clone());
        problem.filter(|_| probed.is_err()).map_or(Ok(()), Err)
    }
}
