//! The HTTP routes that transfer attachments. The ticket in the path is the only credential, so any origin
//! may use them.

mod headers;
mod tus;

use crate::edge::Edge;
use axum::body::{Body, HttpBody as _};
use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use axum::{Extension, Json, Router, middleware};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use headers::Selection;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{node, protocol};
use tim_node_runtime::listener::Arrival;
use tim_node_service::attachments::{Content, Continuation, UploadBody};
use tim_node_service::messenger::attachments::PATH_PREFIX;
use tim_node_service::{AttachmentError, Error, tim};
use tim_telemetry::{Kind, Span, names};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tower_http::cors::{Any, CorsLayer};

/// How long the rest of a refused upload is discarded. Closing at once would reset the connection before the
/// client has read the error.
const LINGER: Duration = Duration::from_secs(5);
/// Content is copied to the connection in pieces of this size, so that a stalled one keeps no larger buffer
/// alive.
const PIECE_BYTES: usize = 16 << 10;
/// tus clients that cannot send `PATCH` use `POST` with a method override.
const METHODS: [Method; 6] = [
    Method::GET,
    Method::HEAD,
    Method::PUT,
    Method::PATCH,
    Method::POST,
    Method::DELETE,
];

pub(crate) fn router() -> Router<Arc<Edge>> {
    let cors = CorsLayer::new()
        .allow_origin(Any)
        .allow_methods(METHODS)
        .allow_headers(Any)
        .expose_headers(Any);
    let protected = middleware::map_response(|response| std::future::ready(headers::protect(response)));
    let announced = middleware::map_response(|response| std::future::ready(tus::announce(response)));
    Router::new()
        .route(&format!("{PATH_PREFIX}{{ticket}}"), any(dispatch))
        .layer(protected)
        .layer(cors)
        .layer(announced)
}

async fn dispatch(
    State(edge): State<Arc<Edge>>,
    Extension(arrival): Extension<Arrival>,
    Path(ticket): Path<String>,
    method: Method,
    request: HeaderMap,
    body: Body,
) -> Response {
    let method = match method {
        Method::POST => tus::overriding_method(&request).unwrap_or(Method::POST),
        method => method,
    };
    let step = match method {
        Method::PUT => Ok(Step::Whole),
        Method::PATCH => tus::offset(&method, &request).map(Step::Resume),
        Method::HEAD if tus::is_used(&request) => tus::offset(&method, &request).map(Step::Resume),
        Method::GET | Method::HEAD => return download(&edge, arrival, &ticket, method, &request).await,
        Method::DELETE => return cancel(&edge, &ticket).await,
        _ => {
            let allowed = [(header::ALLOW, "GET,HEAD,PUT,PATCH,DELETE")];
            return (StatusCode::METHOD_NOT_ALLOWED, allowed).into_response();
        }
    };
    upload(edge, arrival, ticket, step, body).await
}

#[derive(serde::Serialize)]
struct ErrorBody {
    code: &'static str,
    message: String,
}

fn error_response(error: &Error) -> Response {
    let status = match error {
        Error::Attachment(error) => match error {
            AttachmentError::InvalidPath => StatusCode::FORBIDDEN,
            AttachmentError::Disabled | AttachmentError::NoSuchUpload | AttachmentError::NotFound => {
                StatusCode::NOT_FOUND
            }
            AttachmentError::AlreadyUploaded
            | AttachmentError::AlreadySent
            | AttachmentError::WrongOffset(_) => StatusCode::CONFLICT,
            AttachmentError::TooLong(_) => StatusCode::PAYLOAD_TOO_LARGE,
            AttachmentError::TimedOut(_) | AttachmentError::Paused(_) => StatusCode::REQUEST_TIMEOUT,
            _ => StatusCode::BAD_REQUEST,
        },
        _ if error.is_temporary() => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::FORBIDDEN,
    };
    let cause = error.cause().unwrap_or(&protocol::REFUSED_BY_A_RULE);
    let text = tim::error_text(error);
    let body = ErrorBody {
        code: cause.code,
        message: text.trim_start_matches(cause.code).trim_start().to_owned(),
    };
    let retry = (*cause == node::OVERLOADED).then_some([(header::RETRY_AFTER, "1")]);
    (status, retry, Json(body)).into_response()
}

fn count(edge: &Edge, result: &Result<Response, Error>) {
    let is_server_error = result.as_ref().is_err_and(Error::is_server_error);
    edge.runtime.metrics.requests.count(is_server_error);
}

/// A request's operation on an upload.
enum Step {
    Whole,
    /// Continues at this offset, or queries it.
    Resume(Option<u64>),
}

/// Runs in a task of its own, which cleans up or saves the content even if the connection is gone.
async fn upload(
    edge: Arc<Edge>,
    arrival: Arrival,
    ticket: String,
    step: Result<Step, tus::Malformed>,
    body: Body,
) -> Response {
    let length = body.size_hint().exact();
    let mut body: UploadBody = body.into_data_stream().map_err(std::io::Error::other).boxed();
    let (respond, response) = oneshot::channel();
    tokio::spawn(async move {
        let mut span = Span::root(&names::ATTACHMENT_UPLOAD, Kind::Server);
        let busy = arrival.busy();
        let result = match step {
            Ok(step) => {
                edge.watch("uploadFile", receive(&edge, &ticket, step, length, &mut body))
                    .await
            }
            Err((status, expected)) => {
                let error = Error::Invalid(expected.to_owned());
                span.fail(error.name());
                Ok((status, error_response(&error)).into_response())
            }
        };
        if let Err(error) = &result {
            span.fail(error.name());
        }
        count(&edge, &result);
        drop((busy, span));
        let _ = respond.send(result);
        let _ = timeout(LINGER, async { while let Some(Ok(_)) = body.next().await {} }).await;
    });
    let aborted = |_| Err(Error::overloaded("the node is stopping: try again"));
    let result = response.await.unwrap_or_else(aborted);
    result.unwrap_or_else(|error| error_response(&error))
}

#[crate::boxed]
async fn receive(
    edge: &Edge,
    ticket: &str,
    step: Step,
    length: Option<u64>,
    body: &mut UploadBody,
) -> Result<Response, Error> {
    let Step::Resume(offset) = step else {
        edge.service.receive_upload(ticket, length, body).await?;
        return Ok(StatusCode::CREATED.into_response());
    };
    let mut nothing: UploadBody = stream::empty().boxed();
    let (status, length, body) = match offset {
        Some(_) => (StatusCode::NO_CONTENT, length, body),
        None => (StatusCode::OK, None, &mut nothing),
    };
    let request = Continuation { offset, length };
    Ok(tus::respond(
        status,
        edge.service.resume_upload(ticket, request, body).await?,
    ))
}

async fn cancel(edge: &Edge, ticket: &str) -> Response {
    match edge
        .watch("cancelUpload", edge.service.cancel_upload(ticket))
        .await
    {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err(error) => error_response(&error),
    }
}

async fn download(
    edge: &Edge,
    arrival: Arrival,
    ticket: &str,
    method: Method,
    request: &HeaderMap,
) -> Response {
    let mut span = Span::root(&names::ATTACHMENT_DOWNLOAD, Kind::Server);
    let served = edge
        .watch("downloadFile", serve(edge, arrival, ticket, method, request))
        .await;
    count(edge, &served);
    served.unwrap_or_else(|error| {
        span.fail(error.name());
        error_response(&error)
    })
}

#[crate::boxed]
async fn serve(
    edge: &Edge,
    arrival: Arrival,
    ticket: &str,
    method: Method,
    request: &HeaderMap,
) -> Result<Response, Error> {
    let (permit, file) = edge.service.open_download(ticket).await?;
    let etag = format!("\"{}\"", file.id);
    let size = file.size;
    let mut response = headers::describe(&file.name, &file.media_type, &etag);
    let (status, range) = match headers::select(request, &etag, size) {
        Selection::Unchanged => return Ok((StatusCode::NOT_MODIFIED, response).into_response()),
        Selection::Unsatisfiable => {
            let error = Error::Invalid(format!("Range: the file has only {size} bytes"));
            let range = [(header::CONTENT_RANGE, format!("bytes */{size}"))];
            return Ok((StatusCode::RANGE_NOT_SATISFIABLE, range, error_response(&error)).into_response());
        }
        Selection::All => (StatusCode::OK, 0..size),
        Selection::Part(range) => {
            let text = format!("bytes {}-{}/{size}", range.start, range.end - 1);
            response.extend(HeaderValue::try_from(text).map(|value| (header::CONTENT_RANGE, value)));
            (StatusCode::PARTIAL_CONTENT, range)
        }
    };
    response.insert(header::CONTENT_LENGTH, (range.end - range.start).into());
    if method == Method::HEAD {
        return Ok((status, response).into_response());
    }
    let content = edge.service.attachments.send(permit, &file, range).await?;
    let idle = Duration::from_millis(edge.runtime.config.attachments.idle_timeout_millis);
    Ok((status, response, pump(content, arrival, idle)).into_response())
}

/// The body of a client that stops reading is never polled again, so a task watches for that and releases the
/// transfer. A body that ends before its `Content-Length` closes the connection.
fn pump(mut content: Content, arrival: Arrival, idle: Duration) -> Body {
    let (sender, mut receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        let _busy = arrival.busy();
        while let Some(Ok(data)) = content.next().await {
            for piece in data.chunks(PIECE_BYTES).map(Bytes::copy_from_slice) {
                if sender
                    .send_timeout(Ok::<_, Infallible>(piece), idle)
                    .await
                    .is_err()
                {
                    return;
                }
            }
        }
    });
    Body::from_stream(stream::poll_fn(move |context| receiver.poll_recv(context)))
}
