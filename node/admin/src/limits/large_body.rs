//! Bodies above `admin.body_bytes_max`, for the routes whose stated limits need them. A handler reads its
//! body only after it has authenticated the caller.

use crate::access::{AdminState, started};
use crate::operations::TARGETS_MAX;
use crate::problem::Problem;
use axum::body::{Body, Bytes, HttpBody as _};
use axum::http::{Extensions, StatusCode};
use futures::StreamExt as _;
use std::sync::{Arc, OnceLock};
use tim_catalogue::{Report, administration as causes};
use tim_config::NodeConfig;
use tim_core::inbox::Token;
use tim_core::inbox::search::Cursor;
use tim_node_runtime::json::count_values;
use tim_node_runtime::listener::read_body;
use tim_node_service::names::{NAME_BYTES_MAX, PREFIX};
use tokio::sync::OwnedSemaphorePermit;

/// The longest `name:NAME` in a list, with its quotes, its comma and some indentation.
const REFERENCE_BYTES: usize = PREFIX.len() + NAME_BYTES_MAX + 11;
/// JSON that escapes all but ASCII takes up to three times the bytes of a text.
const ESCAPED: usize = 3;
/// Enough for 1,000 profiles of 16 KiB, or for the 10,000 lines of an import.
const BATCH_BYTES_MAX: usize = 16 << 20;
/// The longest token of a conversation list or a search, in Base64.
const TOKEN_BYTES_MAX: usize = (Cursor::MAX_BYTES * 4).div_ceil(3);
// Patches make a list's token up to half as long again.
const _: () = assert!(Token::MAX_BYTES * 3 / 2 <= Cursor::MAX_BYTES);
/// A parsed value takes up to a hundred times its bytes, so their number has limits too.
const CONTENT_VALUES_MAX: usize = 50_000;
const BATCH_VALUES_MAX: usize = 250_000;

/// What a route's body holds, which decides its limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BodyKind {
    /// A profile, or a message with its recipients.
    Content,
    /// A token that the node has issued, and that grows with an account's conversations.
    Token,
    /// All members of a room.
    Members,
    /// Many accounts.
    Batch,
}

/// Holds a request's permit for a large list or batch, from reading its body until its response.
#[derive(Debug, Clone, Default)]
pub(super) struct BulkTurn(Arc<OnceLock<OwnedSemaphorePermit>>);

impl BulkTurn {
    pub(super) fn is_taken(&self) -> bool {
        self.0.get().is_some()
    }

    async fn take(&self, state: &AdminState) {
        // The semaphore is never closed.
        if !self.is_taken()
            && let Ok(permit) = Arc::clone(&state.access.bulk_places).acquire_owned().await
        {
            drop(self.0.set(permit));
        }
    }
}

struct Allowance {
    bytes: usize,
    values: usize,
    remedy: &'static str,
}

impl BodyKind {
    fn allowance(self, config: &NodeConfig) -> Allowance {
        let members = config.limits.room_members_max as usize;
        match self {
            Self::Content => Allowance {
                bytes: ESCAPED * config.limits.message_bytes_max as usize + TARGETS_MAX * REFERENCE_BYTES,
                values: CONTENT_VALUES_MAX,
                remedy: "shorten the content, or raise limits.message_bytes_max for a message",
            },
            Self::Token => Allowance {
                bytes: TOKEN_BYTES_MAX + config.admin.body_bytes_max as usize,
                values: CONTENT_VALUES_MAX,
                remedy: "shorten the request, or raise admin.body_bytes_max",
            },
            Self::Members => Allowance {
                bytes: members * REFERENCE_BYTES + config.admin.body_bytes_max as usize,
                values: members + CONTENT_VALUES_MAX,
                remedy: "raise limits.room_members_max, or give the members by their IDs: \
                         a declaration removes every member that it leaves out",
            },
            Self::Batch => Allowance {
                bytes: BATCH_BYTES_MAX,
                values: BATCH_VALUES_MAX,
                remedy: "send fewer accounts per batch",
            },
        }
    }
}

impl Allowance {
    fn exceeded(&self, observed: String) -> Problem {
        let report = Report::new(&causes::BODY_TOO_LARGE, observed).with_remedy(self.remedy);
        Problem::of(StatusCode::PAYLOAD_TOO_LARGE, report)
    }
}

/// Reads a body within the limit of its route.
#[crate::boxed]
pub(crate) async fn route_body(
    extensions: &Extensions,
    body: Body,
    state: &AdminState,
) -> Result<Bytes, Problem> {
    let Some(kind) = extensions.get::<BodyKind>().copied() else {
        return super::body(body, state).await;
    };
    let allowance = kind.allowance(&started(state)?.runtime.config);
    let small = state.access.config().body_bytes_max as usize;
    let most = allowance.bytes.max(small);
    // `admin.requests_max` bounds the memory of the smaller kinds.
    let turn = extensions
        .get::<BulkTurn>()
        .filter(|_| matches!(kind, BodyKind::Members | BodyKind::Batch));
    let read = match turn {
        Some(turn) if body.size_hint().lower() <= most as u64 => {
            read_in_turn(body, small, most, turn, state).await
        }
        _ => read_body(body, most).await,
    };
    let Some(bytes) = read else {
        return Err(allowance.exceeded(format!("the body exceeds {most} bytes or is truncated")));
    };
    if bytes.len() > small && count_values(&bytes) > allowance.values {
        let observed = format!("the body has more than {} JSON keys and values", allowance.values);
        return Err(allowance.exceeded(observed));
    }
    Ok(bytes)
}

/// Waits for the turn once it has more than `small` bytes, because a body need not announce its length.
async fn read_in_turn(
    body: Body,
    small: usize,
    most: usize,
    turn: &BulkTurn,
    state: &AdminState,
) -> Option<Bytes> {
    let mut chunks = body.into_data_stream();
    let mut bytes = Vec::new();
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.ok()?;
        let length = bytes.len() + chunk.len();
        if length > most {
            return None;
        }
        if length > small {
            turn.take(state).await;
        }
        bytes.extend_from_slice(&chunk);
    }
    Some(bytes.into())
}
