//! Runs a request's work once per idempotency key.
//!
//! A result that cannot derive from the key, such as a secret, is stored in the key's row. For the others,
//! the row holds no content and no hash of it, because no erasure could find the row.

use super::row::{Keys, Turn, unreadable};
use super::{IdempotencyKey, meaning, message_id};
use crate::access::tenant::DOMAIN;
use crate::access::{AdminState, bearer};
use crate::api::body::Body;
use crate::limits;
use crate::problem::Problem;
use axum::body::Bytes;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Uri};
use axum::response::Response;
use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tim_node_runtime::databases::Databases;
use tim_node_service::Service;
use utoipa::PartialSchema;

/// A request's `Idempotency-Key`, if it has one. Routes without a JSON body extract it.
pub(in crate::api) struct Replay(Option<Keyed>);

/// [`Body`] with the request's [`Replay`].
pub(in crate::api) struct Replayable<T>(pub(in crate::api) Replay, pub(in crate::api) T);

/// Whether a request was a repeat. The route puts it into the extensions.
#[derive(Debug, Clone, Default)]
pub(in crate::api) struct Replayed(Arc<AtomicBool>);

/// The key from which the work of [`Replay::derive`] computes its ID.
#[derive(Serialize, Deserialize)]
pub(in crate::api) struct KeyUse {
    /// As the first request spelled it. 0.8.0 derives IDs from the quotes too, and must arrive at the same.
    pub(in crate::api) key: String,
    /// Set if the row shows that a request with the same outline has succeeded.
    pub(in crate::api) earlier: Option<Effect>,
}

/// The outcome of the work of [`Replay::derive`].
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(in crate::api) struct Effect {
    /// It has found the result of an earlier request.
    pub(in crate::api) is_repeat: bool,
    /// The stored content is not that of the request, so a repeat cannot be compared with it.
    pub(in crate::api) is_altered: bool,
}

/// A request with a key.
struct Keyed {
    token: String,
    uri: Uri,
    key: String,
    body: Bytes,
    replayed: Replayed,
}

type Work = Box<dyn FnOnce(i64) -> BoxFuture<'static, Result<Value, Problem>> + Send>;

impl FromRequestParts<AdminState> for Replay {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &AdminState) -> Result<Self, Problem> {
        Self::new(parts, Bytes::new())
    }
}

impl<T: DeserializeOwned + PartialSchema> FromRequest<AdminState> for Replayable<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &AdminState) -> Result<Self, Problem> {
        let (parts, body) = request.into_parts();
        let bytes = limits::route_body(&parts.extensions, body, state).await?;
        let replay = Replay::new(&parts, bytes.clone())?;
        let Body(given) = Body::<T>::from_request(Request::from_parts(parts, bytes.into()), state).await?;
        Ok(Self(replay, given))
    }
}

impl Replayed {
    fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Adds the header to the successful response to a repeat.
    pub(in crate::api) fn mark(&self, mut response: Response) -> Response {
        if self.0.load(Ordering::Relaxed) && response.status().is_success() {
            let value = HeaderValue::from_static("true");
            response.headers_mut().insert("idempotent-replayed", value);
        }
        response
    }
}

impl KeyUse {
    /// Returns the `id` of the key's message.
    pub(in crate::api) fn message_id(&self) -> i64 {
        message_id(&self.key)
    }
}

impl Effect {
    /// The effect of work that stores its content as it is.
    pub(in crate::api) fn verbatim(is_repeat: bool) -> Self {
        Self {
            is_repeat,
            is_altered: false,
        }
    }
}

impl Replay {
    fn new(parts: &Parts, body: Bytes) -> Result<Self, Problem> {
        let IdempotencyKey(key) = IdempotencyKey::of(&parts.headers)?;
        Ok(Self(key.map(|key| Keyed {
            token: bearer(&parts.headers).unwrap_or_default().to_owned(),
            uri: parts.uri.clone(),
            key,
            body,
            replayed: parts.extensions.get::<Replayed>().cloned().unwrap_or_default(),
        })))
    }

    /// Ignores the key of a message that has an `id` of its own.
    pub(in crate::api) fn unless(self, has_id: bool) -> Self {
        Self(self.0.filter(|_| !has_id))
    }

    /// Returns the `id` that a first request gives its message.
    pub(in crate::api) fn message_id(&self) -> Option<i64> {
        self.0.as_ref().map(|keyed| message_id(&keyed.key))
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
        let Some(keyed) = self.0 else {
            return Box::pin(work(None));
        };
        let service = Arc::clone(service);
        let work: Work = Box::new(move |begun_ms| {
            let made = Box::pin(work(Some(begun_ms)));
            Box::pin(async move { serde_json::to_value(made.await?).map_err(|_| unreadable()) })
        });
        Box::pin(async move {
            let response = keyed.stored(&service.runtime.databases, work).await?;
            serde_json::from_value(response).map_err(|_| unreadable())
        })
    }

    /// [`Self::once`] for work that derives an ID from the key, and so can find its earlier result. It runs
    /// for a repeat too, whose outline is then known to be equal. It must compare the request's content with
    /// the stored one, and fail with [`key_reused`](super::key_reused) before it changes anything.
    pub(in crate::api) fn derive<T, F>(
        self,
        service: &Arc<Service>,
        work: impl FnOnce(Option<KeyUse>) -> F + Send + 'static,
    ) -> BoxFuture<'static, Result<T, Problem>>
    where
        T: Send + 'static,
        F: Future<Output = Result<(T, Effect), Problem>> + Send + 'static,
    {
        let Some(keyed) = self.0 else {
            let work = Box::pin(work(None));
            return Box::pin(async move { Ok(work.await?.0) });
        };
        let service = Arc::clone(service);
        Box::pin(async move {
            let databases = &service.runtime.databases;
            let keys = keyed.keys_of_outline();
            if let Turn::Done(stored) = keys.claim(databases).await? {
                let used: KeyUse = serde_json::from_value(stored).map_err(|_| unreadable())?;
                keyed.replayed.set();
                return Ok(Box::pin(work(Some(used))).await?.0);
            }
            let first = Box::pin(work(Some(keyed.key_use(None))));
            let mut result = None;
            let noted = async {
                let (made, effect) = first.await?;
                result = Some(made);
                if effect.is_repeat {
                    keyed.replayed.set();
                }
                serde_json::to_value(keyed.key_use(Some(effect))).map_err(|_| unreadable())
            };
            keys.perform(databases, Box::pin(noted)).await?;
            result.ok_or_else(unreadable)
        })
    }
}

impl Keyed {
    fn key_use(&self, earlier: Option<Effect>) -> KeyUse {
        let key = self.key.clone();
        KeyUse { key, earlier }
    }

    fn keys_of_response(&self, key: &str) -> Keys {
        let url = self.uri.path_and_query().map_or("", |url| url.as_str());
        Keys::new(&self.token, url, key, &self.body, &meaning::whole(&self.body))
    }

    /// The domain decides whom the path names. The other parameters are part of the request.
    fn keys_of_outline(&self) -> Keys {
        let query = self.uri.query().unwrap_or_default();
        let query: BTreeMap<String, String> = serde_urlencoded::from_str(query).unwrap_or_default();
        let domain = query.get(DOMAIN).map_or("", String::as_str);
        let url = format!("{} {domain:?}", self.uri.path());
        let outline = meaning::outline(query, &self.body);
        Keys::new(
            &self.token,
            &url,
            &meaning::bare(&self.key),
            outline.as_bytes(),
            &outline,
        )
    }

    /// Returns the stored response, or else runs `work` and stores its response.
    #[crate::boxed]
    async fn stored(&self, databases: &Databases, work: Work) -> Result<Value, Problem> {
        let bare = meaning::bare(&self.key);
        let keys = self.keys_of_response(&bare);
        let begun_ms = match keys.claim(databases).await? {
            Turn::Own(begun_ms) => begun_ms,
            Turn::Done(response) => {
                self.replayed.set();
                return Ok(response);
            }
        };
        if bare == self.key {
            return keys.perform(databases, work(begun_ms)).await;
        }
        // 0.8.0 keeps the response under the key with its quotes, so both rows must have it.
        let quoted = self.keys_of_response(&self.key);
        let under_quoted = async {
            match quoted.claim(databases).await? {
                Turn::Own(since_ms) => quoted.perform(databases, work(since_ms.min(begun_ms))).await,
                Turn::Done(response) => {
                    self.replayed.set();
                    Ok(response)
                }
            }
        };
        keys.perform(databases, Box::pin(under_quoted)).await
    }
}
