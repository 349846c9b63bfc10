//! The routes of the client port: the WebSocket on `/tim` and `/`, registration, tokens and fetches on
//! `/tim2`, the list of data centres on `/route`, attachments, single sign-on, a landing page, and the chat
//! page.

use crate::connection::{Connection, LOGIN_FRAME_BYTES_MAX};
use crate::edge::Edge;
use crate::refusal::Refusal;
use crate::upgrade::Upgrade;
use crate::{attachments, chat_page, local_client, pages, registration, route, sign_on};
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use axum::{Extension, Router};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::OVERLOADED;
use tim_catalogue::protocol::{FRAME_TOO_LARGE, REQUEST_TOO_SLOW};
use tim_node_runtime::listener::{Arrival, read_body};
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tower_http::cors::{Any, CorsLayer};

/// Initial read buffer of one WebSocket, which every idle client has. It does not determine the size of reads
/// from the socket.
const READ_BUFFER_BYTES: usize = 128;

/// Timeout for reading a request body.
const BODY_LIMIT: Duration = Duration::from_secs(10);

pub fn router(edge: Arc<Edge>) -> Router {
    let routes = Router::new()
        .route("/tim", get(upgrade_only))
        .route("/", get(upgrade_or_page))
        .route("/tim2", any(request).layer(pages_of_others()))
        .route(
            "/route",
            get(route::get).layer(CorsLayer::new().allow_origin(Any)),
        )
        .merge(attachments::router())
        .merge(sign_on::router(pages_of_others))
        .fallback(not_found);
    let routes = if edge.runtime.config.listeners.chat_page {
        routes.merge(chat_page::router(&edge.branding))
    } else {
        routes
    };
    routes.with_state(edge)
}

/// Allows pages of any origin to register and request tokens, just as they may connect. Cookies are not used,
/// so a browser adds no credential that the page lacks.
fn pages_of_others() -> CorsLayer {
    CorsLayer::new()
        .allow_origin(Any)
        .allow_methods([Method::POST])
        .allow_headers(Any)
}

async fn upgrade_only(
    State(edge): State<Arc<Edge>>,
    Extension(arrival): Extension<Arrival>,
    upgrade: Option<Upgrade>,
) -> Response {
    match upgrade {
        Some(upgrade) => websocket(edge, &arrival, upgrade),
        None => (
            StatusCode::UPGRADE_REQUIRED,
            [(header::UPGRADE, "websocket")],
            "This is the WebSocket endpoint of a tim server: connect with ws://, not http://.\n",
        )
            .into_response(),
    }
}

async fn upgrade_or_page(
    State(edge): State<Arc<Edge>>,
    Extension(arrival): Extension<Arrival>,
    upgrade: Option<Upgrade>,
) -> Response {
    match upgrade {
        // Also serve a client that omits the path.
        Some(upgrade) => websocket(edge, &arrival, upgrade),
        None => pages::client(&edge, "/").into_response(),
    }
}

fn websocket(edge: Arc<Edge>, arrival: &Arrival, upgrade: Upgrade) -> Response {
    let (place, refusal) = match edge.admission.connection() {
        Ok(place) => (place, None),
        Err(constraint) => {
            edge.runtime.metrics.limit_reached(constraint.name());
            edge.runtime.metrics.logins.count(true);
            // timgo never reconnects after a refused upgrade, but does after a close.
            let Some(place) = edge.admission.turned_away() else {
                let full = Report::new(&OVERLOADED, constraint.text()).with_remedy("connect to another node");
                let told = format!("{full}\n");
                return (StatusCode::SERVICE_UNAVAILABLE, told).into_response();
            };
            (place, Some(Refusal::overloaded(constraint.text())))
        }
    };
    let frame_bytes_max = edge.runtime.config.limits.frame_bytes_max as usize;
    // Enforced below the WebSocket library, where the limit can be lifted at login.
    let login_bytes_max = edge.runtime.config.limits.login_frame_bytes_max as usize;
    arrival.flow.begin_frames(frame_bytes_max, login_bytes_max);
    let mut connection = Box::new(Connection::new(edge, arrival, place));
    connection.is_tomcat = upgrade.is_tomcat;
    connection.is_local = upgrade.is_local;
    if let Some(refusal) = refusal {
        connection.turn_away(refusal.text());
    }
    let config = WebSocketConfig::default()
        .read_buffer_size(READ_BUFFER_BYTES)
        .max_frame_size(Some(frame_bytes_max))
        .max_message_size(Some(frame_bytes_max));
    let (granted, socket) = upgrade.accept(config);
    tokio::spawn(async move {
        if let Some(socket) = socket.await {
            // Spawn a new task, because this one is several times larger and can end here. Tasks grow in
            // steps of 128 bytes, and only a boxed future fits the smallest.
            tokio::spawn(Box::pin(connection.run(Box::new(socket))));
        }
    });
    granted
}

/// `/tim2`: one frame in the body, and one in the response. Any other request gets an empty 200, as in
/// upstream tim.
async fn request(
    State(edge): State<Arc<Edge>>,
    Extension(arrival): Extension<Arrival>,
    headers: HeaderMap,
    body: Body,
) -> Response {
    let bytes_max = edge.runtime.config.limits.login_frame_bytes_max as usize;
    let read = read_body(body, bytes_max);
    let body = match tokio::time::timeout(BODY_LIMIT, read).await {
        Ok(Some(body)) => body,
        Ok(None) => {
            edge.runtime.metrics.limit_reached(LOGIN_FRAME_BYTES_MAX);
            let observed =
                format!("{LOGIN_FRAME_BYTES_MAX} is {bytes_max}; the request exceeds it or is truncated");
            let large = Report::new(&FRAME_TOO_LARGE, observed);
            return (StatusCode::PAYLOAD_TOO_LARGE, format!("{large}\n")).into_response();
        }
        Err(_) => {
            let observed = format!("the request was not received within {} s", BODY_LIMIT.as_secs());
            let slow = Report::new(&REQUEST_TOO_SLOW, observed);
            return (StatusCode::REQUEST_TIMEOUT, format!("{slow}\n")).into_response();
        }
    };
    let _busy = arrival.busy();
    let is_local = local_client::is_local(&arrival, &headers);
    let answer = registration::http_request(&edge, body, arrival.remote.ip(), is_local).await;
    ([(header::CONTENT_TYPE, "application/octet-stream")], answer).into_response()
}

async fn not_found(State(edge): State<Arc<Edge>>, uri: Uri) -> Response {
    (StatusCode::NOT_FOUND, pages::client(&edge, uri.path())).into_response()
}
