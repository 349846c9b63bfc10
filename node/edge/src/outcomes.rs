//! Passes the outcomes of clients' requests to the node's health.

use crate::edge::Edge;
use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use std::sync::Arc;
use tim_node_runtime::health::requests::{Outcome, RequestKind};
use tim_node_service::Error;

impl Edge {
    /// Runs a request. If its `kind` keeps failing with server errors, the status reports that.
    pub(crate) fn watch<T, F: Future<Output = Result<T, Error>>>(
        &self,
        kind: &'static str,
        request: F,
    ) -> impl Future<Output = Result<T, Error>> + use<T, F> {
        self.runtime
            .health
            .watch_request(RequestKind::Client(kind), request, of)
    }
}

fn of<T>(result: &Result<T, Error>) -> Outcome {
    result
        .as_ref()
        .map_or_else(Error::outcome, |_| Outcome::Succeeded)
}

/// Adds the steps of sign-ons on these routes to the requests that the status reports.
pub fn watch_sign_ons(routes: Router, edge: Arc<Edge>) -> Router {
    routes.layer(from_fn_with_state(edge, watch_sign_on))
}

/// Counts only the errors of databases. A provider has its own report, and a client can forge the error in
/// its redirect.
async fn watch_sign_on(State(edge): State<Arc<Edge>>, request: Request, next: Next) -> Response {
    let kind = match request.uri().path().strip_prefix("/sign-on/") {
        None | Some("providers") => None,
        Some("begin") => Some("beginSignOn"),
        Some("finish") => Some("finishSignOn"),
        Some(_) => Some("endSignOn"),
    };
    let Some(kind) = kind else {
        return next.run(request).await;
    };
    let classify = |response: &Response| Outcome::of_http(response.status().as_u16());
    let health = &edge.runtime.health;
    health
        .watch_request(RequestKind::Client(kind), next.run(request), classify)
        .await
}
