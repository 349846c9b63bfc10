//! The row that the requests with one idempotency key share.
//!
//! Its ID, its fingerprints and the key that encrypts its response derive from the caller's token, the URL
//! and the idempotency key. The cluster stores none of them, so only a repeat of the request can read it.

use super::key_reused;
use super::record::{Attempt, Claim, LEASE_MS};
use crate::problem::Problem;
use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::BoxFuture;
use serde_json::Value;
use std::time::Duration;
use tim_catalogue::administration::{IDEMPOTENCY_KEY_IN_USE, TIMED_OUT};
use tim_core::backoff::Backoff;
use tim_node_runtime::databases::Databases;
use tim_node_runtime::{clock, random};
use tim_store::expiring_record::ExpiringRecord;

/// A repeat checks this often whether a concurrent request has ended, which takes about 4 seconds.
const CHECKS_MAX: u32 = 10;
const CHECK_BACKOFF: Backoff = Backoff::from_millis(20, 1_000);
const RENEWAL_INTERVAL: Duration = Duration::from_millis(LEASE_MS as u64 / 3);
/// The field of a response after whose time a repeat runs again, because its secret has expired.
const EXPIRY: &str = "expiresUnixMillis";

/// One attempt's access to the row.
pub(super) struct Keys {
    row: [u8; 32],
    response: [u8; 32],
    attempt: Attempt,
}

/// The result of waiting for the key.
pub(super) enum Turn {
    /// The attempt holds it. The first attempt began at this time, in Unix milliseconds.
    Own(i64),
    /// An equal request has stored this response.
    Done(Value),
}

pub(super) fn unreadable() -> Problem {
    let observed = "the request has taken effect, but its response cannot be restored";
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, &TIMED_OUT, observed)
}

impl Keys {
    /// `meaning` is `body` in the form that is compared.
    pub(super) fn new(token: &str, url: &str, key: &str, body: &[u8], meaning: &str) -> Self {
        // Neither a header nor a URL contains a line feed.
        let request = hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA256, b"tim replay v1"),
            format!("{token}\n{url}\n{key}").as_bytes(),
        );
        let secret = hmac::Key::new(hmac::HMAC_SHA256, request.as_ref());
        let derive = |label: &[u8], data: &[u8]| -> [u8; 32] {
            let tag = hmac::sign(&secret, &[label, data].concat());
            std::array::from_fn(|index| tag.as_ref()[index])
        };
        Self {
            row: derive(b"row", &[]),
            response: derive(b"response", &[]),
            attempt: Attempt {
                id: random::number(),
                body: derive(b"body", body),
                meaning: derive(b"meaning", meaning.as_bytes()),
            },
        }
    }

    /// Waits for a concurrent equal request, and refuses this one if the key belongs to another.
    #[crate::boxed]
    pub(super) async fn claim(&self, databases: &Databases) -> Result<Turn, Problem> {
        let claim = |row: &mut ExpiringRecord| self.attempt.claim(row, clock::wall_ms());
        for check in 0..CHECKS_MAX {
            let row = databases.change_replay(&self.row, &claim).await;
            match self.attempt.outcome(&row.map_err(Problem::database)?) {
                Claim::Own { begun_ms } => return Ok(Turn::Own(begun_ms)),
                Claim::Done { response } => {
                    return self.decrypt(&response).map(Turn::Done).ok_or_else(unreadable);
                }
                Claim::OtherBody => return Err(key_reused("its fields or parameters")),
                Claim::Busy => tokio::time::sleep(CHECK_BACKOFF.delay(check)).await,
            }
        }
        let observed = "a request with this key is still in progress";
        Err(Problem::new(
            StatusCode::CONFLICT,
            &IDEMPOTENCY_KEY_IN_USE,
            observed,
        ))
    }

    /// Runs `work` while it holds the key, and stores the outcome.
    pub(super) async fn perform(
        &self,
        databases: &Databases,
        work: BoxFuture<'_, Result<Value, Problem>>,
    ) -> Result<Value, Problem> {
        let renew = |row: &mut ExpiringRecord| self.attempt.lease_until(row, clock::wall_ms() + LEASE_MS);
        let (done, mut ended) = tokio::sync::oneshot::channel::<()>();
        // A renewal is never dropped halfway, or it could follow the release.
        let renewals = async {
            while tokio::time::timeout(RENEWAL_INTERVAL, &mut ended).await.is_err() {
                // The next renewal is within the lease too.
                drop(databases.change_replay(&self.row, &renew).await);
            }
        };
        let work = async move {
            let _done = done;
            work.await
        };
        let (result, ()) = futures::future::join(work, renewals).await;
        let response = result.as_ref().ok();
        let expires_ms = response.and_then(|response| response[EXPIRY].as_i64());
        let encrypted = response.and_then(|response| self.encrypt(response));
        let is_refused = result
            .as_ref()
            .is_err_and(|problem| problem.status().is_client_error());
        let end = |row: &mut ExpiringRecord| match &encrypted {
            Some(response) => self.attempt.finish(row, response, expires_ms.unwrap_or(i64::MAX)),
            None if is_refused => self.attempt.discard(row),
            None => self.attempt.lease_until(row, 0),
        };
        // The caller needs the secret in any case. A repeat then runs again, as after a crash.
        if let Err(error) = databases.change_replay(&self.row, &end).await {
            tracing::debug!(%error, "the outcome of a request with an idempotency key was not stored");
        }
        result
    }

    fn cipher(&self) -> Option<LessSafeKey> {
        let key = UnboundKey::new(&AES_256_GCM_SIV, &self.response);
        key.ok().map(LessSafeKey::new)
    }

    fn encrypt(&self, response: &Value) -> Option<String> {
        let random: [u8; NONCE_LEN] = random::bytes();
        let mut bytes = response.to_string().into_bytes();
        let nonce = Nonce::assume_unique_for_key(random);
        self.cipher()?
            .seal_in_place_append_tag(nonce, Aad::empty(), &mut bytes)
            .ok()?;
        Some(STANDARD.encode([&random[..], &bytes].concat()))
    }

    fn decrypt(&self, stored: &str) -> Option<Value> {
        let mut bytes = STANDARD.decode(stored).ok()?;
        let (nonce, encrypted) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let plain = self.cipher()?.open_in_place(nonce, Aad::empty(), encrypted);
        serde_json::from_slice(plain.ok()?).ok()
    }
}
