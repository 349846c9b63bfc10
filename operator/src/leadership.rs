//! Leader election through a Lease.
//!
//! A lease is not a fence: a paused leader may write once more after losing it. Every write is therefore
//! idempotent, and the deletion of a pod, a volume or the workload carries a UID. Losing the lease ends the
//! process, so that it restarts with fresh state.

use crate::settings::Settings;
use anyhow::Context as _;
use kube::Client;
use kube_lease_manager::LeaseManagerBuilder;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tim_telemetry::names;
use tokio::sync::watch;

/// How long a lease is valid after its last renewal, in seconds.
const LEASE_SECONDS: u64 = 15;
/// How long before expiry the leader renews the lease, in seconds.
const RENEW_BEFORE_END_SECONDS: u64 = 5;

/// This process's part in the leader election.
pub(crate) struct Leadership {
    held: watch::Receiver<bool>,
    /// For the metric. A clone of `held` would keep the renewal task running after `give_back`.
    is_leader: Arc<AtomicBool>,
    task: tokio::task::JoinHandle<kube_lease_manager::Result<kube_lease_manager::LeaseManager>>,
}

impl Leadership {
    /// Starts competing for the lease.
    pub(crate) async fn ask(client: Client, settings: &Settings) -> anyhow::Result<Self> {
        let is_leader = Arc::new(AtomicBool::new(false));
        let observed = Arc::clone(&is_leader);
        tim_telemetry::observe_u64(&names::OPERATOR_LEADER, move || {
            vec![(u64::from(observed.load(Ordering::Relaxed)), Vec::new())]
        });
        let manager = LeaseManagerBuilder::new(client, &settings.lease)
            .with_namespace(&settings.namespace)
            .with_identity(&settings.identity)
            .with_duration(LEASE_SECONDS)
            .with_grace(RENEW_BEFORE_END_SECONDS)
            .build()
            .await
            .with_context(|| format!("acquire the lease {}/{}", settings.namespace, settings.lease))?;
        let (held, task) = manager.watch().await;
        Ok(Self {
            held,
            is_leader,
            task,
        })
    }

    /// Waits until this process holds the lease.
    ///
    /// # Errors
    /// The renewing task has ended.
    pub(crate) async fn acquired(&mut self) -> anyhow::Result<()> {
        self.held
            .wait_for(|held| *held)
            .await
            .context("the lease renewal task stopped")?;
        self.is_leader.store(true, Ordering::Relaxed);
        tracing::info!("acquired the lease: this replica is the leader");
        Ok(())
    }

    /// Completes when the lease is lost. The process must then exit.
    pub(crate) fn lost(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut held = self.held.clone();
        let is_leader = Arc::clone(&self.is_leader);
        async move {
            // An error means that the task is gone, which is a loss as well.
            let _ = held.wait_for(|held| !*held).await;
            is_leader.store(false, Ordering::Relaxed);
        }
    }

    /// Releases the lease, so that the next replica need not wait for it to expire.
    pub(crate) async fn give_back(self) {
        self.is_leader.store(false, Ordering::Relaxed);
        drop(self.held);
        if let Ok(Ok(manager)) = self.task.await
            && let Err(error) = manager.release().await
        {
            tracing::info!(
                error = tim_catalogue::chain(&error),
                "failed to release the lease; it will expire"
            );
        }
    }
}
