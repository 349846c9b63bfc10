//! Batches queued messages into signed requests.

use super::protocol::{self, Item, RequestBody, Verdict};
use crate::outgoing::Outgoing;
use crate::outgoing::signing::{Secret, signature};
use bytes::Bytes;
use hyper::Request;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::protocol::HOOK_UNAVAILABLE;
use tim_config::reloaded::Trial;
use tim_config::shown_address;
use tim_core::tenant::Tenant;
use tim_http::Response;
use tim_node_runtime::health::{Component, Effect};
use tim_node_runtime::{Runtime, clock};
use tim_telemetry::{BatchCall, Trace, names};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Instant;

/// The least time between two requests, unless a batch is full. A request costs more CPU time than storing a
/// message.
const INTERVAL: Duration = Duration::from_millis(1);
/// A request takes no further message once it has this size.
const BATCH_BYTES: usize = 256 << 10;
/// A response may be this much larger than twice its request.
const RESPONSE_EXTRA_BYTES: usize = 1 << 20;

/// A message that waits for its verdict. Dropping it reports a failure.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) item: Item,
    pub(super) trace: Option<Trace>,
    pub(super) reply: oneshot::Sender<Verdict>,
}

struct Batch {
    body: Bytes,
    replies: Vec<oneshot::Sender<Verdict>>,
    call: BatchCall,
}

struct Endpoint {
    runtime: Arc<Runtime>,
    url: String,
    /// `None` for the cluster's hook.
    tenant: Option<Tenant>,
    secret: Secret,
    outgoing: Outgoing,
    timeout: Duration,
}

/// Sends requests until the queue is closed.
pub(super) async fn run(
    runtime: Arc<Runtime>,
    config: tim_config::SendHook,
    tenant: Option<Tenant>,
    secret: Secret,
    mut queue: mpsc::Receiver<Job>,
) {
    let requests_max = config.requests_max as usize;
    let batch_max = config.batch_max as usize;
    let timeout = Duration::from_millis(config.timeout_millis);
    let endpoint = Arc::new(Endpoint {
        runtime: Arc::clone(&runtime),
        url: config.url.clone(),
        tenant,
        secret,
        outgoing: Outgoing::with_idle_connections(timeout, requests_max),
        timeout,
    });
    let permits = Arc::new(Semaphore::new(requests_max));
    let mut next_request = Instant::now();
    while let Some(first) = queue.recv().await {
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else {
            return;
        };
        if queue.len() + 1 < batch_max && Instant::now() < next_request {
            tokio::time::sleep_until(next_request).await;
        }
        let jobs = std::iter::once(first).chain(std::iter::from_fn(|| queue.try_recv().ok()));
        let batch = Batch::fill(&runtime.config.node.cluster_id, jobs, batch_max);
        if batch.replies.is_empty() {
            continue;
        }
        next_request = Instant::now() + INTERVAL;
        let endpoint = Arc::clone(&endpoint);
        tokio::spawn(async move {
            endpoint.resolve(batch).await;
            drop(permit);
        });
    }
}

impl Batch {
    /// Takes jobs until the batch is full. Skips those whose deadline has passed.
    fn fill(cluster: &str, jobs: impl Iterator<Item = Job>, count_max: usize) -> Self {
        let mut body = RequestBody::new(cluster);
        let mut replies = Vec::new();
        let mut traces = Vec::new();
        for Job { item, trace, reply } in jobs.filter(|job| !job.reply.is_closed()) {
            body.push(&item);
            replies.push(reply);
            traces.extend(trace);
            if replies.len() >= count_max || body.bytes() >= BATCH_BYTES {
                break;
            }
        }
        Self {
            body: body.finish(),
            call: BatchCall::begin(&names::SEND_HOOK_CALL, replies.len(), &traces),
            replies,
        }
    }
}

impl Endpoint {
    /// Sends a batch, passes on its verdicts and reports the endpoint's health.
    async fn resolve(&self, mut batch: Batch) {
        if crate::names::are_included(&self.runtime, self.tenant.as_ref()) {
            // A database's outage must not let messages pass unmoderated.
            let named = tokio::time::timeout(self.timeout / 2, self.with_names(&batch.body)).await;
            batch.body = named.ok().flatten().unwrap_or(batch.body);
        }
        let call = async { protocol::verdicts(&self.post(&batch).await?, batch.replies.len()) };
        let verdicts = tokio::time::timeout(self.timeout, call).await;
        let late = |_| Err(format!("no response within {} ms", self.timeout.as_millis()));
        let problem = match verdicts.unwrap_or_else(late) {
            Ok(verdicts) => {
                for (reply, verdict) in batch.replies.into_iter().zip(verdicts) {
                    // The message's own deadline may have passed.
                    drop(reply.send(verdict));
                }
                None
            }
            Err(reason) => {
                batch.call.span.fail(HOOK_UNAVAILABLE.name);
                let url = shown_address(&self.url);
                let observed = format!("{url} (send_hook.url): {reason}");
                Some(Report::new(&HOOK_UNAVAILABLE, observed))
            }
        };
        self.runtime.health.observe(
            Component::SendHook.of(self.tenant.as_ref()),
            Effect::Told,
            problem,
        );
    }

    /// Returns a request whose messages have the names of their accounts and rooms, if those can be read.
    async fn with_names(&self, body: &Bytes) -> Option<Bytes> {
        let mut request: Value = serde_json::from_slice(body).ok()?;
        let messages = request.get_mut("messages")?.as_array_mut()?;
        let added = crate::names::add_names(&self.runtime, messages, self.tenant.as_ref());
        added.await.ok()?;
        Some(request.to_string().into())
    }

    async fn post(&self, batch: &Batch) -> Result<Bytes, String> {
        let sent = self.secret.attempt(|key| self.send(batch, key), trial).await;
        let response = sent.map_err(|reason| format!("send_hook.secret_file: {reason}"))??;
        let bytes_max = 2 * batch.body.len() + RESPONSE_EXTRA_BYTES;
        self.outgoing.content(response, bytes_max).await
    }

    async fn send(&self, Batch { body, call, .. }: &Batch, key: Vec<u8>) -> Result<Response, String> {
        let request = || {
            let mut request = Request::post(&self.url).header("content-type", "application/json");
            let signature = signature(&key, clock::wall_ms() / 1_000, body);
            for (name, value) in signature.into_iter().chain(call.headers()) {
                request = request.header(name, value);
            }
            let request = request.body(body.clone());
            request.map_err(|error| format!("cannot build the request: {error}"))
        };
        match self.outgoing.send(request()?).await {
            Ok(response) => Ok(response),
            // The endpoint may have closed an idle connection just as it was reused.
            Err(_) => self.outgoing.send(request()?).await,
        }
    }
}

fn trial(result: &Result<Response, String>) -> Trial {
    match result.as_ref().map(Response::status) {
        Ok(status) if status.is_success() => Trial::Worked,
        Ok(status) => Trial::Failed(format!("the endpoint returned {}", status.as_u16())),
        Err(_) => Trial::Inconclusive,
    }
}
