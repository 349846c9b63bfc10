//! The client of the send hook, an HTTP endpoint that moderates messages before they are stored.

mod dispatcher;
mod protocol;

pub(crate) use protocol::{Item, Kind};
pub use protocol::{Verdict, verdicts};

use crate::error::Error;
use crate::outgoing::signing;
use crate::tenants::settings::PerTenant;
use dispatcher::Job;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::protocol::HOOK_UNAVAILABLE;
use tim_config::HookFailure;
use tim_core::tenant::Tenant;
use tim_node_runtime::Runtime;
use tim_node_runtime::health::setting_of;
use tim_telemetry::{Counter, Latency, Trace, attribute, counter, latency_histogram, names};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// Messages that may wait for a request. The limits of sessions and of the admin API bound their bytes.
const QUEUED_MAX: usize = 1 << 16;

/// Queues messages for the endpoint.
#[derive(Debug)]
pub(crate) struct SendHook {
    jobs: mpsc::Sender<Job>,
    timeout: Duration,
    on_failure: HookFailure,
    messages: Counter,
    duration: Latency,
}

impl SendHook {
    /// Starts the cluster's hook and those of the tenants, each with its own queue and connections.
    pub(crate) fn start_all(runtime: &Arc<Runtime>) -> PerTenant<Option<Self>> {
        let cluster = Self::start(runtime, &runtime.config.send_hook, None);
        PerTenant::new(&runtime.config, cluster, |tenant, entry| {
            Some(Self::start(runtime, entry.send_hook.as_ref()?, Some(tenant)))
        })
    }

    /// Starts the task that calls the endpoint, if one is configured. The task ends when the result is
    /// dropped.
    fn start(runtime: &Arc<Runtime>, config: &tim_config::SendHook, tenant: Option<&Tenant>) -> Option<Self> {
        if config.url.is_empty() {
            return None;
        }
        let (jobs, queue) = mpsc::channel(QUEUED_MAX);
        let setting = setting_of(tenant, "send_hook.secret_file");
        tokio::spawn(dispatcher::run(
            Arc::clone(runtime),
            config.clone(),
            tenant.cloned(),
            signing::watch(&runtime.health, &setting, &config.secret_file),
            queue,
        ));
        Some(Self {
            jobs,
            timeout: Duration::from_millis(config.timeout_millis),
            on_failure: config.on_failure,
            messages: counter(&names::SEND_HOOK_MESSAGES),
            duration: latency_histogram(&names::SEND_HOOK_DURATION),
        })
    }

    /// Returns the endpoint's verdict, or the configured result if there is none by the deadline.
    pub(crate) async fn check(&self, item: Item, trace: Option<Trace>) -> Result<Verdict, Error> {
        let since = Instant::now();
        let (reply, verdict) = oneshot::channel();
        // A full queue drops the job, and with it `reply`.
        drop(self.jobs.try_send(Job { item, trace, reply }));
        let verdict = tokio::time::timeout(self.timeout, verdict).await;
        let verdict = verdict.ok().and_then(Result::ok);
        let outcome = match verdict {
            Some(Verdict::Allow) => "allowed",
            Some(Verdict::Refuse { .. }) => "refused",
            Some(Verdict::Replace { .. }) => "replaced",
            None => "failed",
        };
        self.messages
            .add(1, &[attribute(&names::SEND_HOOK_OUTCOME, outcome)]);
        self.duration
            .record(since.elapsed(), &[], trace.and_then(Trace::recorded));
        match (verdict, self.on_failure) {
            (Some(verdict), _) => Ok(verdict),
            (None, HookFailure::Allow) => Ok(Verdict::Allow),
            (None, HookFailure::Refuse) => Err(Error::Unavailable(
                &HOOK_UNAVAILABLE,
                "the moderation service is unavailable; retry later".to_owned(),
            )),
        }
    }
}
