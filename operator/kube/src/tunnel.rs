//! Builds a client whose connections pass through a proxy.

use crate::Error;
use crate::proxy::Proxy;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::Uri;
use hyper::header::HeaderValue;
use hyper::rt::{Read, Write};
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::legacy::connect::{Connection, HttpConnector};
use hyper_util::rt::TokioExecutor;
use kube::client::retry::RetryPolicy;
use kube::client::{Body, ConfigExt as _};
use kube::{Client, Config};
use tower::retry::RetryLayer;
use tower::util::MapErr;
use tower::{BoxError, Service, ServiceBuilder};

#[derive(Debug, thiserror::Error)]
#[error("cannot connect through the proxy {address}")]
struct TunnelFailed {
    address: Uri,
    source: BoxError,
}

pub(crate) fn client(config: &Config, proxy: Proxy) -> Result<Client, Error> {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    let address = proxy.address.clone();
    match address.scheme_str() {
        Some("socks5") => through(config, socks(proxy, tcp), address),
        // Like kubectl, this verifies the proxy with the cluster's TLS settings.
        Some("https") => {
            let tls = config.rustls_https_connector_with_connector(tcp)?;
            through(config, connect(proxy, tls), address)
        }
        _ => through(config, connect(proxy, tcp), address),
    }
}

fn socks(proxy: Proxy, connector: HttpConnector) -> SocksV5<HttpConnector> {
    let socks = SocksV5::new(proxy.address, connector);
    match proxy.credentials {
        Some((user, password)) => socks.with_auth(user, password),
        None => socks,
    }
}

fn connect<C>(proxy: Proxy, connector: C) -> Tunnel<C> {
    let tunnel = Tunnel::new(proxy.address, connector);
    let header = proxy.credentials.and_then(|(user, password)| {
        let encoded = STANDARD.encode(format!("{user}:{password}"));
        HeaderValue::from_str(&format!("Basic {encoded}")).ok()
    });
    match header {
        Some(header) => tunnel.with_auth(header),
        None => tunnel,
    }
}

/// Adds the TLS, timeouts, retries and authentication of a direct client, for which kube accepts no
/// connector.
fn through<C>(config: &Config, tunnel: C, address: Uri) -> Result<Client, Error>
where
    C: Service<Uri> + Clone + Send + Sync + 'static,
    C::Response: Connection + Read + Write + Send + Unpin + 'static,
    C::Future: Send + 'static,
    C::Error: std::error::Error + Send + Sync + 'static,
{
    let tunnel = MapErr::new(tunnel, move |error: C::Error| TunnelFailed {
        address,
        source: Box::new(error),
    });
    let mut connector = TimeoutConnector::new(config.rustls_https_connector_with_connector(tunnel)?);
    connector.set_connect_timeout(config.connect_timeout);
    connector.set_read_timeout(config.read_timeout);
    connector.set_write_timeout(config.write_timeout);
    connector.set_reset_reader_on_write(config.reset_reader_on_write);
    let http: legacy::Client<_, Body> = legacy::Builder::new(TokioExecutor::new()).build(connector);
    let retry = RetryLayer::new(RetryPolicy::server_retry());
    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(config.default_retry.then_some(retry))
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .map_err(BoxError::from)
        .service(http);
    Ok(Client::new(service, config.default_namespace.clone()))
}
