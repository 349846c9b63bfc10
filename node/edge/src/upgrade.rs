//! Makes a WebSocket of a request, on the very socket that it came by.
//!
//! A connection lives for days, so it holds its socket itself. What HTTP leaves around a socket (a place for bytes that were
//! read too far, a type that nobody knows) would cost every idle client memory and every frame a detour.

use crate::connection::Socket;
use axum::body::Body;
use axum::extract::OptionalFromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Request, Response, header};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use tim_node_runtime::listener::ClientStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::server::create_response_with_body;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

/// A request that asks for a WebSocket as RFC 6455 has it (section 4.2.1), and the answer that grants it.
pub(super) struct Upgrade {
    granted: Response<Body>,
    on_upgrade: OnUpgrade,
    pub(super) is_tomcat: bool,
}

/// Recognises the handshake of Tomcat's client as atim configures it. Browsers send a `User-Agent`. timgo sends `Origin` after
/// the key, which tells the two apart behind proxies that write `Connection: upgrade` in lower case.
fn is_tomcat(headers: &HeaderMap) -> bool {
    let place = |wanted| headers.keys().position(|name| name == wanted);
    !headers.contains_key(header::USER_AGENT)
        && headers
            .get(header::CONNECTION)
            .is_some_and(|value| value == "upgrade")
        && place(&header::ORIGIN).is_some_and(|origin| Some(origin) < place(&header::SEC_WEBSOCKET_KEY))
}

impl Upgrade {
    /// What to answer, and the socket once that has gone out; nothing comes of it where the client has gone.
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

/// Nothing where the request asks for no WebSocket, or not in a way that can be granted.
impl<S: Sync> OptionalFromRequestParts<S> for Upgrade {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Option<Self>, Infallible> {
        let mut request = Request::new(());
        *request.method_mut() = parts.method.clone();
        *request.version_mut() = parts.version;
        *request.headers_mut() = parts.headers.clone();
        let granted = create_response_with_body(&request, Body::empty).ok();
        let on_upgrade = parts.extensions.remove();
        Ok(granted.zip(on_upgrade).map(|(granted, on_upgrade)| Self {
            granted,
            on_upgrade,
            is_tomcat: is_tomcat(&parts.headers),
        }))
    }
}
