//! The header `Idempotency-Key`. Where it can derive the ID of what a request creates, no response is stored,
//! and a key never expires. The other routes use a [`Replay`].

pub(crate) mod record;
mod replay;

pub(super) use replay::{Replay, Replayable};

use crate::access::AdminState;
use crate::problem::Problem;
use axum::extract::FromRequestParts;
use axum::http::HeaderMap;
use axum::http::request::Parts;
use sha2::{Digest as _, Sha256};
use utoipa::IntoParams;

const HEADER: &str = "Idempotency-Key";

/// The header of a request that may be a repeat.
#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Header, names("Idempotency-Key"))]
pub(super) struct IdempotencyKey(
    /// Any text. A later request with the same key creates nothing, and returns what the first has created.
    #[param(min_length = 1, nullable = false)]
    pub(super) Option<String>,
);

impl FromRequestParts<AdminState> for IdempotencyKey {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &AdminState) -> Result<Self, Problem> {
        Self::of(&parts.headers)
    }
}

impl IdempotencyKey {
    fn of(headers: &HeaderMap) -> Result<Self, Problem> {
        let Some(value) = headers.get(HEADER) else {
            return Ok(Self(None));
        };
        match std::str::from_utf8(value.as_bytes()) {
            Ok(key) if !key.is_empty() => Ok(Self(Some(key.to_owned()))),
            _ => Err(Problem::field(HEADER, "must be a UTF-8 text that is not empty")),
        }
    }

    /// Returns the `id` of a message that has none of its own. It is positive.
    pub(super) fn message_id(&self) -> Option<i64> {
        let digest = Sha256::digest(self.0.as_ref()?);
        let number = u64::from_be_bytes(std::array::from_fn(|index| digest[index]));
        Some((number >> 1).max(1).cast_signed())
    }
}
