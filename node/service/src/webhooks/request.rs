//! Posts one signed webhook request, with a timeout.

use crate::outgoing::Outgoing;
use crate::outgoing::signing::signature;
use bytes::Bytes;
use hyper::{Method, Request};
use std::time::Duration;
use tim_config::reloaded::Trial;
use tim_core::reachability::Dependency;
use tim_core::webhook::Failure;
use tim_node_runtime::{Runtime, clock};
use tim_telemetry::BatchCall;
use tokio::time::Instant;

pub(super) const CONTENT_TOO_LARGE: u16 = 413;
/// A batch with more content is split. A larger message gets a request of its own.
pub(super) const CONTENT_BYTES_PER_REQUEST_MAX: usize = 1 << 20;

/// Why an endpoint did not accept a request.
#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error("returned {0}")]
    Status(u16),
    #[error("{0}")]
    NoResponse(String),
}

impl Refusal {
    pub(super) fn failure(&self) -> Failure {
        match self {
            Self::Status(status) => Failure::of_status(*status),
            Self::NoResponse(_) => Failure::Unavailable,
        }
    }
}

/// Endpoints refuse a signature with any status.
pub(super) fn trial(result: &Result<usize, Refusal>) -> Trial {
    match result {
        Ok(_) => Trial::Worked,
        Err(Refusal::NoResponse(_) | Refusal::Status(CONTENT_TOO_LARGE)) => Trial::Inconclusive,
        Err(refusal) => Trial::Failed(format!("the endpoint {refusal}")),
    }
}

/// The HTTP client for webhooks. Cloning is cheap.
#[derive(Debug, Clone)]
pub(super) struct Poster(Outgoing);

impl Poster {
    pub(super) fn new(timeout: Duration) -> Self {
        Self(Outgoing::new(timeout))
    }

    /// Posts a JSON body, and returns its size if it is accepted. An error never quotes the body.
    #[crate::boxed]
    pub(super) async fn post(
        &self,
        runtime: &Runtime,
        dependency: &Dependency,
        (url, secret): (&str, Option<&[u8]>),
        (mut headers, call): (Vec<(&'static str, String)>, Option<&BatchCall>),
        body: Vec<u8>,
    ) -> Result<usize, Refusal> {
        headers.extend(call.into_iter().flat_map(BatchCall::headers));
        if let Some(secret) = secret {
            headers.extend(signature(secret, clock::wall_ms() / 1_000, &body));
        }
        let begun = Instant::now();
        let bytes = body.len();
        let request = self.send(url, headers, body);
        let posted = runtime
            .suspicions
            .watch(dependency, request, |sent| {
                matches!(sent, Err(Refusal::NoResponse(_)))
            })
            .await;
        let outcome = if posted.is_ok() { "accepted" } else { "failed" };
        let trace = call.and_then(|call| call.span.context());
        runtime.metrics.webhook_request(begun.elapsed(), outcome, trace);
        posted.map(|()| bytes)
    }

    #[crate::boxed]
    async fn send(
        &self,
        url: &str,
        headers: Vec<(&'static str, String)>,
        body: Vec<u8>,
    ) -> Result<(), Refusal> {
        let mut request = Request::builder()
            .method(Method::POST)
            .uri(url)
            .header("content-type", "application/json");
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let request = request.body(Bytes::from(body));
        let request =
            request.map_err(|error| Refusal::NoResponse(format!("cannot build the request: {error}")))?;
        let answer = self.0.send(request).await.map_err(Refusal::NoResponse)?;
        // Redirects are not followed, because a signed body is meant for this endpoint only.
        match answer.status() {
            status if status.is_success() => Ok(()),
            status => Err(Refusal::Status(status.as_u16())),
        }
    }
}
