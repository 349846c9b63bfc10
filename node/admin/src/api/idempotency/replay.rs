//! Stored responses, for the routes whose result cannot derive from the key, such as a secret.
//!
//! The row's ID and the key that encrypts the response derive from the caller's token, the URL and the
//! idempotency key. The cluster stores none of them, so only a repeat of the request can read the response.

use super::IdempotencyKey;
use super::record::{Attempt, Claim, LEASE_MS};
use crate::access::{AdminState, bearer};
use crate::api::body::Body;
use crate::limits;
use crate::problem::Problem;
use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::StatusCode;
use axum::http::request::Parts;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::administration::{IDEMPOTENCY_KEY_IN_USE, TIMED_OUT};
use tim_core::backoff::Backoff;
use tim_node_runtime::databases::Databases;
use tim_node_runtime::{clock, random};
use tim_node_service::Service;
use tim_store::TokenRow;
use utoipa::PartialSchema;

/// A repeat checks this often whether a concurrent request has ended, which takes about 4 seconds.
const CHECKS_MAX: u32 = 10;
const CHECK_BACKOFF: Backoff = Backoff::from_millis(20, 1_000);
const RENEWAL_INTERVAL: Duration = Duration::from_millis(LEASE_MS as u64 / 3);
/// The field of a response after whose time a repeat runs again, because its secret has expired.
const EXPIRY: &str = "expiresUnixMillis";

/// Runs a request's work at most once per `Idempotency-Key`. Routes without a body extract it.
pub(in crate::api) struct Replay(Option<Keys>);

/// [`Body`] with the request's [`Replay`].
pub(in crate::api) struct Replayable<T>(pub(in crate::api) Replay, pub(in crate::api) T);

struct Keys {
    row: [u8; 32],
    response: [u8; 32],
    attempt: Attempt,
}

impl FromRequestParts<AdminState> for Replay {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &AdminState) -> Result<Self, Problem> {
        Self::new(parts, &[])
    }
}

impl<T: DeserializeOwned + PartialSchema> FromRequest<AdminState> for Replayable<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &AdminState) -> Result<Self, Problem> {
        let (parts, body) = request.into_parts();
        let bytes = limits::body(body, state).await?;
        let replay = Replay::new(&parts, &bytes)?;
        let Body(given) = Body::<T>::from_request(Request::from_parts(parts, bytes.into()), state).await?;
        Ok(Self(replay, given))
    }
}

fn in_use(observed: &str) -> Problem {
    Problem::new(StatusCode::CONFLICT, &IDEMPOTENCY_KEY_IN_USE, observed)
}

fn unreadable() -> Problem {
    let observed = "the request has taken effect, but its response cannot be restored";
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, &TIMED_OUT, observed)
}

impl Replay {
    fn new(parts: &Parts, body: &[u8]) -> Result<Self, Problem> {
        let IdempotencyKey(Some(key)) = IdempotencyKey::of(&parts.headers)? else {
            return Ok(Self(None));
        };
        let token = bearer(&parts.headers).unwrap_or_default();
        let url = parts.uri.path_and_query().map_or("", |url| url.as_str());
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
        Ok(Self(Some(Keys {
            row: derive(b"row", &[]),
            response: derive(b"response", &[]),
            attempt: Attempt {
                id: random::number(),
                body: derive(b"body", body),
            },
        })))
    }

    /// Returns the response of an earlier request with this key, or else runs `work`. Pass the result to
    /// [`Caller::change`](crate::access::Caller::change), so that it outlasts the connection and is audited.
    pub(in crate::api) fn once<T: Serialize + DeserializeOwned + Send + 'static>(
        self,
        service: &Arc<Service>,
        work: impl Future<Output = Result<T, Problem>> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, Problem>> {
        self.resume(service, move |_| work)
    }

    /// [`Self::once`] for work that can fail halfway. With a key, it gets the start of the first attempt, in
    /// Unix milliseconds.
    pub(in crate::api) fn resume<T, F>(
        self,
        service: &Arc<Service>,
        work: impl FnOnce(Option<i64>) -> F + Send + 'static,
    ) -> BoxFuture<'static, Result<T, Problem>>
    where
        T: Serialize + DeserializeOwned + Send + 'static,
        F: Future<Output = Result<T, Problem>> + Send + 'static,
    {
        let Some(keys) = self.0 else {
            return Box::pin(work(None));
        };
        let service = Arc::clone(service);
        let work: Work = Box::new(move |begun_ms| {
            let made = Box::pin(work(Some(begun_ms)));
            Box::pin(async move { serde_json::to_value(made.await?).map_err(|_| unreadable()) })
        });
        Box::pin(async move {
            let response = keys.run(&service.runtime.databases, work).await?;
            serde_json::from_value(response).map_err(|_| unreadable())
        })
    }
}

type Work = Box<dyn FnOnce(i64) -> BoxFuture<'static, Result<Value, Problem>> + Send>;

impl Keys {
    #[crate::boxed]
    async fn run(&self, databases: &Databases, work: Work) -> Result<Value, Problem> {
        let claim = |row: &mut TokenRow| self.attempt.claim(row, clock::wall_ms());
        for check in 0..CHECKS_MAX {
            let row = databases.change_replay(&self.row, &claim).await;
            match self.attempt.outcome(&row.map_err(Problem::database)?) {
                Claim::Own { begun_ms } => return self.perform(databases, work(begun_ms)).await,
                Claim::Done { response } => return self.decrypt(&response).ok_or_else(unreadable),
                Claim::OtherBody => return Err(in_use("a request with this key had another body")),
                Claim::Busy => tokio::time::sleep(CHECK_BACKOFF.delay(check)).await,
            }
        }
        Err(in_use("a request with this key is still in progress"))
    }

    #[crate::boxed]
    async fn perform(
        &self,
        databases: &Databases,
        work: BoxFuture<'static, Result<Value, Problem>>,
    ) -> Result<Value, Problem> {
        let renew = |row: &mut TokenRow| self.attempt.lease_until(row, clock::wall_ms() + LEASE_MS);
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
        let end = |row: &mut TokenRow| match &encrypted {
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
