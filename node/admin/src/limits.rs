//! Limits on the concurrency, duration and size of admin calls.

mod large_body;

pub(crate) use large_body::{BodyKind, route_body};

use crate::access::{AdminState, console_token};
use crate::problem::Problem;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use large_body::BulkTurn;
use std::time::Duration;
use tim_catalogue::{administration as causes, node as node_causes};
use tim_node_runtime::listener::read_body;
use tokio::time::{Instant, timeout_at};

/// A request that has taken a [`BulkTurn`] gets this many times the timeout.
const BULK_TIMEOUTS: u64 = 4;

/// Serves a request within the timeout, or rejects it if no permit is free.
pub(super) async fn within(State(state): State<AdminState>, mut request: Request, next: Next) -> Response {
    let turn = BulkTurn::default();
    request.extensions_mut().insert(turn.clone());
    let served = in_time(&state, Some(&turn), async {
        let _shares = state.access.take_shares(request.headers()).ok_or_else(too_many)?;
        let person = console_token(request.headers());
        let person_place = person.map(|_| state.access.provider_places.try_acquire());
        let _person_place = person_place.transpose().map_err(|_| too_many())?;
        let bot = state.access.bot_credential(request.headers());
        let bot_place = bot.map(|_| state.access.bot_places.try_acquire());
        let _bot_place = bot_place.transpose().map_err(|_| too_many())?;
        let _place = state.access.places.try_acquire().map_err(|_| too_many())?;
        Ok(next.run(request).await)
    });
    served.await.unwrap_or_else(IntoResponse::into_response)
}

/// Like [`within`], for a step of the console's sign-on.
pub(super) async fn within_provider_share(
    State(state): State<AdminState>,
    request: Request,
    next: Next,
) -> Response {
    let served = in_time(&state, None, async {
        let _place = state
            .access
            .provider_places
            .try_acquire()
            .map_err(|_| too_many())?;
        Ok(next.run(request).await)
    });
    served.await.unwrap_or_else(IntoResponse::into_response)
}

/// Like [`within`], but waits for a permit, because tim 2.0 backends never retry. When a node restarts, they
/// request tokens for all its users at once, and a user who gets none is logged out.
pub(super) async fn in_turn(state: &AdminState, request: Request, next: Next) -> Result<Response, Problem> {
    in_time(state, None, async {
        let _place = match state.access.places.try_acquire() {
            Ok(place) => place,
            Err(_) => {
                let _waits = state.access.waiting.try_acquire().map_err(|_| too_many())?;
                state.access.places.acquire().await.map_err(|_| too_many())?
            }
        };
        Ok(next.run(request).await)
    })
    .await
}

async fn in_time(
    state: &AdminState,
    turn: Option<&BulkTurn>,
    serve: impl Future<Output = Result<Response, Problem>>,
) -> Result<Response, Problem> {
    let mut millis = state.access.config().request_timeout_millis;
    let began = Instant::now();
    let mut serve = Box::pin(serve);
    let mut served = timeout_at(began + Duration::from_millis(millis), &mut serve).await;
    if served.is_err() && turn.is_some_and(BulkTurn::is_taken) {
        millis *= BULK_TIMEOUTS;
        served = timeout_at(began + Duration::from_millis(millis), &mut serve).await;
    }
    served.unwrap_or_else(|_| {
        let observed = format!("the request timed out after {millis} ms");
        Err(Problem::new(
            StatusCode::GATEWAY_TIMEOUT,
            &causes::TIMED_OUT,
            observed,
        ))
    })
}

fn too_many() -> Problem {
    let observed = "too many concurrent requests (admin.requests_max)";
    Problem::new(
        StatusCode::SERVICE_UNAVAILABLE,
        &node_causes::OVERLOADED,
        observed,
    )
}

/// Reads a request body, up to `admin.body_bytes_max`.
pub(super) async fn body(body: Body, state: &AdminState) -> Result<Bytes, Problem> {
    let most = state.access.config().body_bytes_max as usize;
    read_body(body, most).await.ok_or_else(|| {
        let observed = format!("the body exceeds {most} bytes or is truncated");
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, &causes::BODY_TOO_LARGE, observed)
    })
}
