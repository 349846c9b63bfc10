//! The admin port: health, readiness, status, metrics, drain and the admin APIs.

use crate::drain::DrainRequest;
use crate::layers::Layers;
use crate::status::{self, causes};
use axum::extract::{Query, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::Html;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, OnceLock};
use tim_node_runtime::health::HealthRegistry;
use tim_node_runtime::listener::Arrival;

/// The routes' state. The node is set once it has been built; health and readiness respond before that.
#[derive(Clone)]
pub(crate) struct Probes {
    pub(crate) health: Arc<HealthRegistry>,
    pub(crate) node: Arc<OnceLock<Arc<Layers>>>,
    pub(crate) metrics: Arc<dyn Fn() -> String + Send + Sync>,
}

/// Body of `/readyz`.
#[derive(Debug, Serialize)]
struct Readiness {
    ready: bool,
    causes: Vec<tim_status::Cause>,
}

/// Query of `POST /drain`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct DrainQuery {
    /// Identifies the drain. Repeating the request with the same ID renews it.
    id: String,
    /// Timeout of the drain.
    limit_seconds: Option<u64>,
}

/// Response to `POST /drain`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Drained {
    done: bool,
    sessions_remaining: usize,
}

pub(crate) fn router(state: Probes, apis: tim_node_admin::AdminState) -> Router {
    Router::new()
        .route("/", get(page))
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(ready))
        .route("/status", get(status))
        .route("/metrics", get(metrics))
        .route("/drain", post(drain))
        .merge(tim_node_admin::router(apis))
        .fallback(|| async {
            (
                StatusCode::NOT_FOUND,
                "Known: / /console /healthz /readyz /status /metrics /api/v1/openapi.json\n",
            )
        })
        .layer(middleware::from_fn(keep_connection))
        .with_state(state)
}

/// Makes a full port evict its idle connections before those with a request in progress.
async fn keep_connection(Extension(arrival): Extension<Arrival>, request: Request, next: Next) -> Response {
    let _busy = arrival.busy();
    next.run(request).await
}

fn index(node: &Layers) -> Html<String> {
    tim_node_edge::page(
        "A TimCluster node: administration",
        &format!(
            "<p>This is node <code>{}</code> of cluster <code>{}</code>, TimCluster \
             {}.</p><ul><li><a href=\"console\">/console</a> cluster overview; needs an admin \
             token</li><li><a href=\"status\">/status</a> node status as JSON</li><li><a \
             href=\"readyz\">/readyz</a> readiness, with reasons if not ready</li><li><a \
             href=\"healthz\">/healthz</a> liveness</li><li><a href=\"metrics\">/metrics</a> \
             Prometheus metrics</li></ul><p>Clients connect to port {}.</p>",
            node.name,
            node.config.node.cluster_id,
            env!("CARGO_PKG_VERSION"),
            node.addresses.client.port(),
        ),
    )
}

async fn page(State(state): State<Probes>) -> Response {
    match state.node.get() {
        Some(node) => index(node).into_response(),
        None => (
            StatusCode::SERVICE_UNAVAILABLE,
            "This TimCluster node is starting; see /readyz.\n",
        )
            .into_response(),
    }
}

async fn ready(State(state): State<Probes>) -> Response {
    let body = Readiness {
        ready: state.node.get().is_some() && state.health.is_ready(),
        causes: causes(&state.health),
    };
    let code = if body.ready {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (code, Json(body)).into_response()
}

async fn status(State(state): State<Probes>) -> Response {
    match state.node.get() {
        Some(node) => {
            let mut page = status::collect(node);
            // This page needs no token, and the advice names the cluster's weaknesses.
            page.security = None;
            Json(page).into_response()
        }
        // Before the node is built, only part of the status exists.
        None => (
            StatusCode::SERVICE_UNAVAILABLE,
            Json(Readiness {
                ready: false,
                causes: causes(&state.health),
            }),
        )
            .into_response(),
    }
}

async fn metrics(State(state): State<Probes>, headers: HeaderMap) -> Response {
    let text = (state.metrics)();
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    if let Some(text) = tim_telemetry::open_metrics(&text, accept.unwrap_or_default()) {
        return ([(header::CONTENT_TYPE, tim_telemetry::OPEN_METRICS)], text).into_response();
    }
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response()
}

/// Starts or renews a drain. Only local callers may, because this serves the container's pre-stop hook.
async fn drain(
    State(state): State<Probes>,
    Extension(arrival): Extension<Arrival>,
    Query(query): Query<DrainQuery>,
) -> Response {
    if !arrival.is_local() {
        return (
            StatusCode::FORBIDDEN,
            "Drain requests are accepted only from the local machine or on the peer port.\n",
        )
            .into_response();
    }
    let Some(node) = state.node.get() else {
        // The node has nothing to hand over yet.
        return Json(Drained {
            done: true,
            sessions_remaining: 0,
        })
        .into_response();
    };
    let asked = DrainRequest {
        drain_id: query.id,
        limit: query.limit_seconds.map(std::time::Duration::from_secs),
        leave_control_group: false,
        at_once: false,
        of_this_machine: true,
    };
    let progress = node.drain.ask(asked).await;
    Json(Drained {
        done: progress.is_done(),
        sessions_remaining: progress.sessions_remaining,
    })
    .into_response()
}
