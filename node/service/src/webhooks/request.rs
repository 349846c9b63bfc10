//! Posts one webhook request, with a timeout.

use crate::outgoing::Outgoing;
use bytes::Bytes;
use hyper::{Method, Request};
use std::time::Duration;
use tim_core::webhook::Failure;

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

/// The HTTP client for webhooks. Cloning is cheap.
#[derive(Debug, Clone)]
pub(super) struct Poster(Outgoing);

impl Poster {
    pub(super) fn new(timeout: Duration) -> Self {
        Self(Outgoing::new(timeout))
    }

    /// Posts a JSON body. An error never quotes the body.
    pub(super) async fn post(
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
