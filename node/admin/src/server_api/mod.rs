//! The server API of tim 2.1: Thrift calls over TCP by console users
//! (`docs/reference/upstream-tim.md#tim-21-server-api`).
//!
//! This module drives each connection's protocol `machine` from its socket, one call at a time, so a caller
//! that does not read its responses is not read either. Sizes, durations, connections and concurrent calls
//! are limited. Calls run the same operations as the other APIs, with the same audit log and rate limits.

pub(crate) mod convert;
pub(crate) mod machine;
mod methods;
mod people;

use crate::access::{Access, Caller, Credential, Interface, Observed};
use crate::problem::Problem;
use machine::{Machine, Step};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::administration::TIMED_OUT;
use tim_catalogue::node::{OVERLOADED, STARTING};
use tim_config::ListenerName;
use tim_node_runtime::listener::{BoundListener, Proxies, TlsSource};
use tim_node_service::Service;
use tim_wire::server_api::{AuthBean, Call, Message};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;

/// Size of one read from the socket.
const READ_BYTES: usize = 8 << 10;
/// Timeout for a TLS handshake and for writing a response.
const IO_LIMIT: Duration = Duration::from_secs(10);

/// The listener's dependencies.
#[derive(Clone)]
pub struct ApiContext {
    pub access: Arc<Access>,
    pub service: Arc<Service>,
    pub tls: Option<Arc<dyn TlsSource>>,
}

/// Accepts and serves connections until it is cancelled.
#[crate::boxed]
pub async fn serve(bound: BoundListener, door: ApiContext) {
    let most = door.service.runtime.config.listeners.server_api.connections_max as usize;
    let places = Arc::new(Semaphore::new(most));
    let proxies = Proxies::of(&door.service.runtime.config.listeners, ListenerName::ServerApi);
    loop {
        let (mut socket, peer) = bound.accept().await;
        let Ok(place) = Arc::clone(&places).try_acquire_owned() else {
            door.service
                .runtime
                .metrics
                .limit_reached("listeners.server_api.connections_max");
            continue;
        };
        let door = door.clone();
        let proxies = Arc::clone(&proxies);
        tokio::spawn(async move {
            if let Some(remote) = proxies.source(&mut socket, peer).await {
                connection(socket, remote, &door).await;
            }
            drop(place);
        });
    }
}

#[crate::boxed]
async fn connection(socket: tokio::net::TcpStream, remote: SocketAddr, door: &ApiContext) {
    let Some(tls) = &door.tls else {
        return Box::pin(talk(socket, remote.ip(), door)).await;
    };
    let Some(config) = tls.server_config() else { return };
    let handshake = TlsAcceptor::from(config).accept(socket);
    if let Ok(Ok(stream)) = tokio::time::timeout(IO_LIMIT, handshake).await {
        Box::pin(talk(stream, remote.ip(), door)).await;
    }
}

async fn talk(mut stream: impl AsyncRead + AsyncWrite + Unpin, from: IpAddr, door: &ApiContext) {
    let idle = Duration::from_millis(
        door.service
            .runtime
            .config
            .listeners
            .server_api
            .idle_timeout_millis,
    );
    let mut machine = Machine::new(door.access.config().body_bytes_max as usize);
    let mut buffer = vec![0; READ_BYTES];
    let mut credential: Option<Credential> = None;
    loop {
        if credential
            .as_ref()
            .is_some_and(|used| !door.access.is_current(used))
        {
            tracing::info!("closing a server API connection whose credential was removed or changed");
            return;
        }
        let (answer, ends) = match machine.step() {
            Step::Wait => {
                match tokio::time::timeout(idle, stream.read(&mut buffer)).await {
                    Ok(Ok(read @ 1..)) => machine.received(buffer.get(..read).unwrap_or_default()),
                    _ => return,
                }
                continue;
            }
            Step::Write(answer) => (answer, false),
            Step::WriteAndClose(answer) => (answer, true),
            Step::Close(error) => {
                tracing::debug!(%error, "a connection of the server API is closed");
                return;
            }
            Step::Authenticate(message, bean) => {
                let outcome = authenticate(door, bean, from).await;
                let outcome = match outcome {
                    Ok((name, used)) => {
                        credential = Some(used);
                        Ok(name)
                    }
                    Err(problem) => Err(problem.wire()),
                };
                (
                    machine.authenticated(
                        &message,
                        outcome,
                        tim_node_runtime::server_number(&door.service.runtime.name),
                    ),
                    false,
                )
            }
            Step::Do(message, call) => {
                let caller = machine.caller().unwrap_or_default().to_owned();
                (done(door, caller, message, *call).await, false)
            }
        };
        let written = tokio::time::timeout(IO_LIMIT, stream.write_all(&answer)).await;
        if !matches!(written, Ok(Ok(()))) || ends {
            // Flush the output before closing.
            let _ = tokio::time::timeout(IO_LIMIT, stream.shutdown()).await;
            return;
        }
    }
}

#[crate::boxed]
async fn authenticate(
    door: &ApiContext,
    bean: AuthBean,
    from: IpAddr,
) -> Result<(String, Credential), Problem> {
    let name = bean.username.unwrap_or_default();
    let password = bean.password.unwrap_or_default();
    let fits = door.access.by_password(&door.service, (&name, &password), from);
    match fits.await {
        Ok(credential) => Ok((name, credential)),
        Err(problem) => {
            Observed::refused(Interface::ServerApi, &door.service, (None, from), problem.name());
            Err(problem)
        }
    }
}

/// Runs a call within the timeout, or rejects it if no permit is free.
#[crate::boxed]
async fn done(door: &ApiContext, caller: String, message: Message, call: Call) -> bytes::Bytes {
    let Ok(_place) = door.access.places.try_acquire() else {
        let observed = "too many concurrent requests (admin.requests_max)";
        let status = axum::http::StatusCode::SERVICE_UNAVAILABLE;
        let problem = Problem::new(status, &OVERLOADED, observed);
        return methods::refused(&message, &call, &problem);
    };
    if !door.service.runtime.ids.is_known() {
        let status = axum::http::StatusCode::SERVICE_UNAVAILABLE;
        let problem = Problem::new(status, &STARTING, "the service is starting; see /readyz");
        return methods::refused(&message, &call, &problem);
    }
    let caller = Caller::console_user(&caller, Arc::clone(&door.service), Interface::ServerApi);
    let millis = door.access.config().request_timeout_millis;
    let asked = call.clone();
    let answered = tokio::time::timeout(
        Duration::from_millis(millis),
        methods::answer(&caller, &message, call),
    );
    answered.await.unwrap_or_else(|_| {
        let observed = format!("the call timed out after {millis} ms");
        let status = axum::http::StatusCode::GATEWAY_TIMEOUT;
        methods::refused(&message, &asked, &Problem::new(status, &TIMED_OUT, observed))
    })
}
