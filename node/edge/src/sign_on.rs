//! The routes below `/sign-on`. They use no cookies, so pages of any origin may call them.

use crate::edge::Edge;
use axum::body::{Body, Bytes};
use axum::extract::{Query, State};
use axum::http::{Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tim_node_runtime::listener::{Arrival, read_body};
use tim_node_service::accounts::Requester;
use tim_node_service::accounts::sign_on::{Failure, Kind};
use tower_http::cors::CorsLayer;

/// Enough for a logout hint whose ID token lists many groups.
const BODY_BYTES_MAX: usize = 32 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default, Deserialize)]
#[serde(default)]
struct Parameters {
    tenant: String,
    provider: String,
}

fn parameters(uri: &Uri) -> Parameters {
    Query::<Parameters>::try_from_uri(uri)
        .map(|query| query.0)
        .unwrap_or_default()
}

/// What a login form needs to know about a provider.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Offer<'a> {
    id: &'a str,
    label: &'a str,
    redirect_url: &'a str,
    returns_after_deletion: bool,
}

/// Returns the providers of the tenant in a request's query.
pub(crate) fn offers<'a>(edge: &'a Edge, uri: &Uri) -> Vec<Offer<'a>> {
    let providers = edge.service.accounts.providers.configs_of(&tenant(uri));
    let offers = providers.into_iter().map(|provider| Offer {
        id: &provider.id,
        label: &provider.label,
        redirect_url: &provider.redirect_url,
        returns_after_deletion: provider.return_after_deletion && provider.creates_accounts(),
    });
    offers.collect()
}

/// Returns the domain that the query names, or the default one.
pub(crate) fn tenant(uri: &Uri) -> String {
    parameters(uri).tenant
}

pub(crate) fn router(cors: fn() -> CorsLayer) -> Router<Arc<Edge>> {
    Router::new()
        .route("/sign-on/providers", get(providers).layer(cors()))
        .route("/sign-on/begin", post(begin).layer(cors()))
        .route("/sign-on/finish", post(finish).layer(cors()))
        .route("/sign-on/end", post(end).layer(cors()))
        .route("/sign-on/back-channel-logout", post(back_channel_logout))
}

struct Refused(Failure);

impl From<Failure> for Refused {
    fn from(failure: Failure) -> Self {
        Self(failure)
    }
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        (self.0.status(), respond(self.0.body())).into_response()
    }
}

fn respond(body: impl Serialize) -> Response {
    ([(header::CACHE_CONTROL, "no-store")], Json(body)).into_response()
}

async fn read(body: Body) -> Result<Bytes, Failure> {
    match tokio::time::timeout(BODY_TIMEOUT, read_body(body, BODY_BYTES_MAX)).await {
        Ok(Some(bytes)) => Ok(bytes),
        _ => Err(Failure::new(
            Kind::Invalid,
            format!("the request is incomplete, or exceeds {BODY_BYTES_MAX} bytes"),
        )),
    }
}

fn decode<T: DeserializeOwned>(json: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(json)
        .map_err(|error| Failure::new(Kind::Invalid, format!("cannot decode the request: {error}")))
}

async fn providers(State(edge): State<Arc<Edge>>, uri: Uri) -> Response {
    respond(json!({"providers": offers(&edge, &uri)}))
}

async fn begin(
    State(edge): State<Arc<Edge>>,
    Extension(arrival): Extension<Arrival>,
    body: Body,
) -> Result<Response, Refused> {
    let request = decode(&read(body).await?)?;
    let _busy = arrival.busy();
    let requester = Requester::client(arrival.remote.ip());
    Ok(respond(
        edge.service.accounts.sign_on.begin(request, requester).await?,
    ))
}

async fn finish(
    State(edge): State<Arc<Edge>>,
    Extension(arrival): Extension<Arrival>,
    body: Body,
) -> Result<Response, Refused> {
    let request = decode(&read(body).await?)?;
    let _busy = arrival.busy();
    let requester = Requester::client(arrival.remote.ip());
    Ok(respond(
        edge.service.accounts.sign_on.finish(request, requester).await?,
    ))
}

async fn end(
    State(edge): State<Arc<Edge>>,
    Extension(arrival): Extension<Arrival>,
    body: Body,
) -> Result<Response, Refused> {
    let request = decode(&read(body).await?)?;
    let _busy = arrival.busy();
    let requester = Requester::client(arrival.remote.ip());
    Ok(respond(
        edge.service.accounts.sign_on.end(request, requester).await?,
    ))
}

async fn back_channel_logout(
    State(edge): State<Arc<Edge>>,
    Extension(arrival): Extension<Arrival>,
    uri: Uri,
    body: Body,
) -> Result<Response, Refused> {
    let form = read(body).await?;
    let _busy = arrival.busy();
    let Parameters { tenant, provider } = parameters(&uri);
    edge.service
        .accounts
        .sign_on
        .back_channel_logout(&tenant, &provider, &form)
        .await?;
    Ok(respond(json!({})))
}
