//! Upgrades a request to a WebSocket on the bare socket.
//!
//! A connection lives for days, so it owns its socket directly. The HTTP library's wrapper (a read-ahead
//! buffer and a trait object) would cost every idle client memory and every frame an indirection.

use crate::connection::Socket;
use crate::local_client;
use axum::body::Body;
use axum::extract::OptionalFromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Request, Response, header};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use tim_node_runtime::listener::{Arrival, ClientStream};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::server::create_response_with_body;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

/// A valid WebSocket handshake (RFC 6455, section 4.2.1), and the response that accepts it.
pub(super) struct Upgrade {
    granted: Response<Body>,
    on_upgrade: OnUpgrade,
    pub(super) is_tomcat: bool,
    pub(super) is_local: bool,
}

/// Recognises the handshake of Tomcat's client as atim configures it. Browsers send a `User-Agent`. timgo
/// sends `Origin` after the key, which tells the two apart behind proxies that write `Connection: upgrade` in
/// lower case.
fn is_tomcat(headers: &HeaderMap) -> bool {
    let place = |wanted| headers.keys().position(|name| name == wanted);
    !headers.contains_key(header::USER_AGENT)
        && headers
            .get(header::CONNECTION)
            .is_some_and(|value| value == "upgrade")
        && place(&header::ORIGIN).is_some_and(|origin| Some(origin) < place(&header::SEC_WEBSOCKET_KEY))
}

impl Upgrade {
    /// Returns the response, and a future that gives the socket once the response is sent, unless the client
    /// has disconnected.
    pub(super) fn accept(
        self,
        config: WebSocketConfig,
    ) -> (
        Response<Body>,
        impl Future<Output = Option<Socket>> + Send + 'static,
    ) {
        let on_upgrade = self.on_upgrade;
        let socket = async move {
            let upgraded = on_upgrade.await.ok()?;
            let parts = upgraded.downcast::<TokioIo<ClientStream>>().ok()?;
            let mut stream = parts.io.into_inner();
            stream.begin_with(&parts.read_buf);
            Some(WebSocketStream::from_raw_socket(stream, Role::Server, Some(config)).await)
        };
        (self.granted, socket)
    }
}

/// Extracts `None` unless the request is a valid WebSocket handshake.
impl<S: Sync> OptionalFromRequestParts<S> for Upgrade {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Option<Self>, Infallible> {
        let mut request = Request::new(());
        *request.method_mut() = parts.method.clone();
        *request.version_mut() = parts.version;
        *request.headers_mut() = parts.headers.clone();
        let granted = create_response_with_body(&request, Body::empty).ok();
        let arrival = parts.extensions.get::<Arrival>();
        let is_local = arrival.is_some_and(|arrival| local_client::is_local(arrival, &parts.headers));
        let on_upgrade = parts.extensions.remove();
        Ok(granted.zip(on_upgrade).map(|(granted, on_upgrade)| Self {
            granted,
            on_upgrade,
            is_tomcat: is_tomcat(&parts.headers),
            is_local,
        }))
    }
}
