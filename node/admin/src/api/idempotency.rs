//! The header `Idempotency-Key`. Every route that takes it runs its work through a [`Replay`]: a repeated
//! request has its effect once, and a different request with the same key is refused.

mod meaning;
pub(crate) mod record;
mod replay;
mod row;

pub(super) use replay::{Effect, KeyUse, Replay, Replayable, Replayed};

use crate::problem::Problem;
use axum::http::{HeaderMap, StatusCode};
use sha2::{Digest as _, Sha256};
use tim_catalogue::administration::IDEMPOTENCY_KEY_REUSED;
use utoipa::IntoParams;

const HEADER: &str = "Idempotency-Key";

/// The header of a request that may be a repeat.
#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Header, names("Idempotency-Key"))]
pub(super) struct IdempotencyKey(
    /// Any text, with or without double quotes. A repeat with the same key creates nothing, and returns what
    /// the first request has created, with the header `Idempotent-Replayed: true`. A different request with
    /// the key fails with status 422.
    #[param(min_length = 1, nullable = false)]
    pub(super) Option<String>,
);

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
}

/// Returns the `id` of a message that has none of its own. It is positive.
fn message_id(key: &str) -> i64 {
    let digest = Sha256::digest(key);
    let number = u64::from_be_bytes(std::array::from_fn(|index| digest[index]));
    (number >> 1).max(1).cast_signed()
}

/// The refusal of a request that differs from the first with its key. `difference` names the fields.
pub(super) fn key_reused(difference: &str) -> Problem {
    let observed = format!("an earlier request with this {HEADER} differs in {difference}");
    Problem::new(
        StatusCode::UNPROCESSABLE_ENTITY,
        &IDEMPOTENCY_KEY_REUSED,
        observed,
    )
}
