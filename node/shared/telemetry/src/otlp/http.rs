//! The HTTP client of the `http/protobuf` exporters.

use super::connector::Connector;
use super::{BoxError, Destination, Signal};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::Uri;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use opentelemetry_http::{Bytes, HttpClient, Request, Response};
use parking_lot::Mutex;
use std::time::Duration;
use tokio::runtime::Handle;

/// The response size limit that the OTLP specification recommends.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// Runs requests on the runtime, because the SDK exports from threads that have none.
#[derive(Debug)]
pub(crate) struct HttpSender {
    signal: Signal,
    client: Client<Connector, Full<Bytes>>,
    timeout: Duration,
    runtime: Handle,
    /// The cause of the current outage, which is logged once.
    failure: Mutex<Option<String>>,
}

impl HttpSender {
    /// Call it inside the runtime.
    pub(crate) fn new(signal: Signal, endpoint: &Uri, destination: &Destination) -> Self {
        let connector = Connector::new(endpoint, destination, b"http/1.1");
        Self {
            signal,
            client: Client::builder(TokioExecutor::new()).build(connector),
            timeout: destination.timeout,
            runtime: Handle::current(),
            failure: Mutex::default(),
        }
    }

    /// The exporter library reports only "network error", without the cause.
    fn log_change(&self, error: Option<&BoxError>) {
        let cause = error.map(|error| tim_catalogue::chain(&**error));
        let previous = std::mem::replace(&mut *self.failure.lock(), cause.clone());
        if let Some(cause) = cause.filter(|cause| Some(cause) != previous.as_ref()) {
            tracing::warn!(
                signal = self.signal.name(),
                cause,
                "cannot reach the OTLP collector"
            );
        }
    }
}

async fn exchange(
    client: Client<Connector, Full<Bytes>>,
    request: Request<Bytes>,
) -> Result<Response<Bytes>, BoxError> {
    let (head, body) = client.request(request.map(Full::new)).await?.into_parts();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?;
    Ok(Response::from_parts(head, body.to_bytes()))
}

#[async_trait::async_trait]
impl HttpClient for HttpSender {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, BoxError> {
        let client = self.client.clone();
        let timeout = self.timeout;
        let task = self.runtime.spawn(async move {
            match tokio::time::timeout(timeout, exchange(client, request)).await {
                Ok(response) => response,
                Err(_) => Err(format!("no response within {} ms", timeout.as_millis()).into()),
            }
        });
        let response = task.await?;
        self.log_change(response.as_ref().err());
        response
    }
}
