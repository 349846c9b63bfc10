//! Single HTTP requests to the client port.

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::header::{CONTENT_TYPE, HOST, ORIGIN};
use hyper::http::request::Builder;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use tim_catalogue::chain;
use tim_wire::extension::TimFetch;
use tokio::time::timeout;

use crate::transport::Transport;
use crate::{AccountError, Address, ConnectError, Server};

/// A fetch has the largest response. A larger one is not from a tim server.
const RESPONSE_BYTES_MAX: usize = TimFetch::RESPONSE_BYTES_MAX;

/// A request. Its path is below the address's prefix.
pub(crate) struct Call<'a> {
    pub(crate) method: Method,
    pub(crate) path: &'a str,
    pub(crate) content_type: Option<&'static str>,
    pub(crate) body: Bytes,
}

/// Like [`send`], for a request that succeeds on every tim server.
pub(crate) async fn request(
    server: &Server,
    method: Method,
    path: &str,
    body: Bytes,
) -> Result<(Bytes, Address), AccountError> {
    let call = Call {
        method,
        path,
        content_type: None,
        body,
    };
    let (status, body, address) = send(server, call).await?;
    if !status.is_success() {
        let reason = format!("HTTP status {status} at {}{path}", address.prefix());
        return Err(AccountError::NotTim { address, reason });
    }
    Ok((body, address))
}

/// Sends a request to the first reachable address. Returns the response and that address.
#[tim_macros::boxed]
pub(crate) async fn send(
    server: &Server,
    call: Call<'_>,
) -> Result<(StatusCode, Bytes, Address), AccountError> {
    let mut last = ConnectError::NoAddress;
    for address in &server.addresses {
        match open(server, address).await {
            Ok(transport) => {
                let limit = server.answer_timeout;
                let answered = timeout(limit, exchange(transport, address, server, call)).await;
                let (status, body) = answered.map_err(|_| AccountError::Broken {
                    address: address.clone(),
                    reason: format!("no response within {} s", limit.as_secs_f32()),
                })??;
                return Ok((status, body, address.clone()));
            }
            Err(error) => last = error,
        }
    }
    Err(last.into())
}

/// Connects within the server's `connect_timeout`.
#[tim_macros::boxed]
pub(crate) async fn open(server: &Server, address: &Address) -> Result<Transport, ConnectError> {
    let limit = server.connect_timeout;
    timeout(limit, Transport::open(server, address))
        .await
        .unwrap_or_else(|_| {
            Err(ConnectError::Timeout {
                address: address.clone(),
                step: "connection",
                limit,
            })
        })
}

/// Starts a request. `path` includes the address's prefix.
pub(crate) fn builder(server: &Server, address: &Address, method: Method, path: &str) -> Builder {
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(HOST, address.authority())
        .header(ORIGIN, address.origin());
    match &server.traceparent {
        Some(traceparent) => request.header("traceparent", traceparent),
        None => request,
    }
}

/// Sends one request on its own connection, because these requests are rare.
async fn exchange(
    transport: Transport,
    address: &Address,
    server: &Server,
    call: Call<'_>,
) -> Result<(StatusCode, Bytes), AccountError> {
    let broken = |reason: String| AccountError::Broken {
        address: address.clone(),
        reason,
    };
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(transport))
        .await
        .map_err(|error| broken(chain(&error)))?;
    let path = format!("{}{}", address.prefix(), call.path);
    let mut request = builder(server, address, call.method, &path);
    if let Some(content_type) = call.content_type {
        request = request.header(CONTENT_TYPE, content_type);
    }
    let request = request
        .body(Full::new(call.body))
        .map_err(|error| broken(chain(&error)))?;
    let exchange = async {
        let response = sender
            .send_request(request)
            .await
            .map_err(|error| broken(chain(&error)))?;
        let status = response.status();
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX)
            .collect()
            .await;
        Ok::<_, AccountError>((status, body.map_err(|error| broken(chain(&*error)))?.to_bytes()))
    };
    // The connection must be polled for the exchange to progress, and is dropped with it.
    tokio::pin!(exchange);
    tokio::select! {
        answer = &mut exchange => answer,
        ended = connection => match ended {
            Ok(()) => exchange.await,
            Err(error) => Err(broken(chain(&error))),
        },
    }
}
