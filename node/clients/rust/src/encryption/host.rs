//! The network, disk and clock of a [`tim_e2ee::Device`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

use tim_e2ee::private::MailboxHost;
use tim_e2ee::{Host, HostError};
use tim_wire::extension::{TimRequest, TimResponse};
use tim_wire::{Encoding, WireStruct as _};
use tokio::sync::Mutex;

use super::store::Storage;
use crate::backoff;
use crate::messenger::Fetcher;
use crate::private::Pool;
use crate::{AccountError, Advice, Client, RequestError};

/// How long an operation is retried after transient failures.
const RETRY_MAX: Duration = Duration::from_secs(60);
/// The same for the repair after a rewind, which releases the device between its own attempts.
const REPAIR_RETRY_MAX: Duration = Duration::from_secs(1);
const BACKOFF_MIN: Duration = Duration::from_millis(50);
pub(super) const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// Paces the retries of one operation.
pub(crate) struct Retries {
    deadline: Instant,
    failures: u32,
}

impl Retries {
    pub(crate) fn new() -> Self {
        Self::within(RETRY_MAX)
    }

    pub(super) fn within(limit: Duration) -> Self {
        Self {
            deadline: Instant::now() + limit,
            failures: 0,
        }
    }

    /// Waits for the next attempt. Returns false if there is none.
    pub(crate) async fn wait(&mut self) -> bool {
        if Instant::now() >= self.deadline {
            return false;
        }
        let wait = backoff::delay(BACKOFF_MIN, BACKOFF_MAX, self.failures, rand::random());
        tokio::time::sleep(wait).await;
        self.failures = self.failures.saturating_add(1);
        true
    }
}

/// Sends a request, and repeats it after a disconnect, a timeout or a transient rejection.
#[tim_macros::boxed]
pub(super) async fn call(
    client: &Client,
    requests: &AtomicU64,
    request: &TimRequest,
    mut retries: Retries,
) -> Result<TimResponse, RequestError> {
    requests.fetch_add(1, Ordering::Relaxed);
    loop {
        let error = match client.call(request.clone()).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        let is_transient = match &error {
            RequestError::Rejected(rejection) => rejection.advice() == Advice::RetryLater,
            RequestError::Disconnected | RequestError::Timeout => true,
            RequestError::Closed => false,
        };
        if !is_transient || !retries.wait().await {
            return Err(error);
        }
    }
}

/// The [`Host`] of an [`Encryption`](super::Encryption).
#[derive(Debug)]
pub struct ClientHost {
    client: Client,
    storage: Option<Storage>,
    requests: Arc<AtomicU64>,
    retry_max: Duration,
    /// Set while the repair after a rewind holds the device.
    pub(super) is_repairing: AtomicBool,
    pub(super) mailboxes: Arc<Mutex<Pool>>,
}

impl ClientHost {
    pub(super) fn new(client: Client, storage: Option<Storage>, requests: Arc<AtomicU64>) -> Self {
        Self {
            client,
            storage,
            requests,
            retry_max: RETRY_MAX,
            is_repairing: AtomicBool::new(false),
            mailboxes: Arc::default(),
        }
    }

    /// Returns a host for requests that need no device.
    pub(crate) fn without_state(client: Client, retry_max: Duration) -> Self {
        Self {
            retry_max,
            ..Self::new(client, None, Arc::default())
        }
    }
}

impl Host for ClientHost {
    async fn call(&self, request: String) -> Result<String, HostError> {
        let request = TimRequest::decode_payload(&request.into(), Encoding::Json)?;
        let retries = if self.is_repairing.load(Ordering::Relaxed) {
            Retries::within(REPAIR_RETRY_MAX)
        } else {
            Retries::within(self.retry_max)
        };
        to_json(call(&self.client, &self.requests, &request, retries).await)
    }

    async fn save(&self, state: Vec<u8>) -> Result<(), HostError> {
        if let Some(storage) = &self.storage {
            storage.save(state).await?;
        }
        Ok(())
    }

    fn now_ms(&self) -> u64 {
        wall_ms()
    }
}

/// A host that only reads. It saves nothing, because the state belongs to the app's process.
impl Host for Fetcher {
    async fn call(&self, request: String) -> Result<String, HostError> {
        let request = TimRequest::decode_payload(&request.into(), Encoding::Json)?;
        match self.call(request).await {
            Ok(response) => to_json(Ok(response)),
            Err(AccountError::Refused(rejection)) => to_json(Err(RequestError::Rejected(rejection))),
            Err(error) => Err(error.into()),
        }
    }

    async fn save(&self, _state: Vec<u8>) -> Result<(), HostError> {
        Ok(())
    }

    fn now_ms(&self) -> u64 {
        wall_ms()
    }
}

pub(crate) fn wall_ms() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    elapsed.as_millis().try_into().unwrap_or(u64::MAX)
}

impl MailboxHost for ClientHost {
    fn url(&self) -> String {
        let current = self.client.address().map(|(_, address)| address);
        let first = || {
            self.client
                .servers()
                .into_iter()
                .flat_map(|server| server.addresses)
                .next()
        };
        current
            .or_else(first)
            .map(|address| address.to_string())
            .unwrap_or_default()
    }

    async fn mailbox_info(&self, url: &str) -> Result<String, HostError> {
        let info = self.mailboxes.lock().await.info(url).await?;
        to_json(Ok(TimResponse {
            mailbox_info: Some(info),
            ..TimResponse::default()
        }))
    }

    async fn call_mailbox(&self, url: &str, request: String) -> Result<String, HostError> {
        let request = TimRequest::decode_payload(&request.into(), Encoding::Json)?;
        to_json(self.mailboxes.lock().await.call(url, request).await)
    }

    async fn put(&self, url: &str, key: &str, request: String) -> Result<String, HostError> {
        let request = TimRequest::decode_payload(&request.into(), Encoding::Json)?;
        to_json(self.mailboxes.lock().await.put(url, key, request).await?)
    }
}

/// Returns a refusal as a response, as the device expects it.
fn to_json(result: Result<TimResponse, RequestError>) -> Result<String, HostError> {
    match result {
        Ok(response) => Ok(String::from_utf8(response.encode_payload(Encoding::Json).into())?),
        Err(RequestError::Rejected(rejection)) => {
            let error = serde_json::json!({"error": {"code": rejection.number, "info": rejection.info}});
            Ok(error.to_string())
        }
        Err(error) => Err(error.into()),
    }
}
