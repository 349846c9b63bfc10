//! The routes below `/console/sign-on`, through which the console gets a token from a sign-on provider. They
//! use no cookies.

use crate::access::{AdminState, address, bearer, started};
use crate::limits;
use crate::problem::Problem;
use axum::extract::{Request, State};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router, middleware};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tim_node_service::accounts::Requester;
use tim_node_service::accounts::sign_on::Failure;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Begin {
    provider: String,
    tenant: String,
    /// Whether the provider must authenticate the user again.
    fresh: bool,
}

#[derive(Deserialize)]
struct Finish {
    flow: String,
    /// The URL to which the provider has redirected.
    response: String,
}

pub(super) fn router(state: AdminState) -> Router<AdminState> {
    Router::new()
        .route("/console/sign-on", get(offers))
        .route("/console/sign-on/begin", post(begin))
        .route("/console/sign-on/finish", post(finish))
        .route("/console/sign-on/end", post(end))
        .route_layer(middleware::from_fn_with_state(
            state,
            limits::within_provider_share,
        ))
}

fn respond(result: Result<impl Serialize, Failure>) -> Response {
    let no_store = [(header::CACHE_CONTROL, "no-store")];
    match result {
        Ok(body) => (no_store, Json(body)).into_response(),
        Err(failure) => (failure.status(), no_store, Json(failure.body())).into_response(),
    }
}

async fn decode<T: DeserializeOwned>(body: axum::body::Body, state: &AdminState) -> Result<T, Problem> {
    serde_json::from_slice(&limits::body(body, state).await?)
        .map_err(|error| Problem::field("body", &error.to_string()))
}

async fn offers(State(state): State<AdminState>) -> Response {
    // The sign-in form also opens while the node starts.
    let offers = state
        .service
        .get()
        .map(|service| service.accounts.sign_on.console_offers());
    respond(Ok(json!({"providers": offers.unwrap_or_default()})))
}

async fn begin(State(state): State<AdminState>, request: Request) -> Result<Response, Problem> {
    let service = started(&state)?;
    let Begin {
        provider,
        tenant,
        fresh,
    } = decode(request.into_body(), &state).await?;
    Ok(respond(
        service
            .accounts
            .sign_on
            .begin_console_sign_on(&tenant, &provider, fresh)
            .await,
    ))
}

async fn finish(State(state): State<AdminState>, request: Request) -> Result<Response, Problem> {
    let service = started(&state)?;
    let (parts, body) = request.into_parts();
    let requester = Requester::client(address(&parts)?);
    let Finish { flow, response } = decode(body, &state).await?;
    let token = service
        .accounts
        .sign_on
        .finish_console_sign_on(&flow, &response, requester)
        .await;
    Ok(respond(token.map(|token| json!({"token": token}))))
}

async fn end(State(state): State<AdminState>, headers: header::HeaderMap) -> Result<Response, Problem> {
    let service = started(&state)?;
    let ended = service
        .accounts
        .sign_on
        .end_console_sign_on(bearer(&headers).unwrap_or_default())
        .await;
    Ok(respond(ended.map(|()| json!({}))))
}
