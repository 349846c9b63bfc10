//! Binds all listening sockets first, so that a port in use is detected at once.

use anyhow::Context;
use std::net::SocketAddr;
use tim_config::NodeConfig;
use tim_node_network::Listening;
use tim_node_runtime::listener;
use tim_node_runtime::listener::BoundListener;
use tokio::net::{TcpListener, UdpSocket};

/// Attempts to find a port that is free for both TCP and UDP, if the configured port is 0.
const PORT_ATTEMPTS: u32 = 16;

pub(super) struct Sockets {
    pub(super) client: BoundListener,
    pub(super) admin: BoundListener,
    pub(super) admin_address: SocketAddr,
    pub(super) server_api: Option<BoundListener>,
    pub(super) peer: TcpListener,
    pub(super) peer_address: SocketAddr,
    pub(super) gossip: UdpSocket,
    pub(super) border: Option<TcpListener>,
    /// Present with the section `[federation]`.
    pub(super) listening: Option<Listening>,
}

impl Sockets {
    /// Logs the listening addresses.
    pub(super) fn tell(&self) {
        tracing::info!(
            client = %self.client.address,
            admin = %self.admin.address,
            peer = %self.peer_address,
            server_api = self.server_api.as_ref().map(|bound| bound.address.to_string()),
            border = self.border.as_ref().and_then(|bound| Some(bound.local_addr().ok()?.to_string())),
            directory = self.listening.and_then(|bound| Some(bound.directory?.to_string())),
            version = env!("CARGO_PKG_VERSION"),
            "listening"
        );
    }
}

pub(super) async fn bind(config: &NodeConfig) -> anyhow::Result<Sockets> {
    let listeners = &config.listeners;
    let client = listener::bind("clients", listeners.client.address).await?;
    let admin = listener::bind("admin", listeners.admin.address).await?;
    let server_api = if listeners.server_api.enabled {
        Some(listener::bind("server API", listeners.server_api.address).await?)
    } else {
        None
    };
    let (border, listening) = if config.federation.is_enabled() {
        let (border, listening) = federation(config).await?;
        (Some(border), Some(listening))
    } else if config.data_center.is_enabled() {
        (Some(tcp("data centres", listeners.border).await?), None)
    } else {
        (None, None)
    };
    let (peer, gossip) = pair(listeners.peer).await?;
    let peer_address = peer
        .local_addr()
        .context("read the address of the peer listener")?;
    Ok(Sockets {
        client,
        admin_address: admin.address,
        admin,
        server_api,
        peer,
        peer_address,
        gossip,
        border,
        listening,
    })
}

async fn tcp(purpose: &str, address: SocketAddr) -> anyhow::Result<TcpListener> {
    let bound = TcpListener::bind(address).await;
    Ok(bound.map_err(|error| listener::bind_error(purpose, address, &error))?)
}

/// Binds the border listener, and checks that the directory's port is free.
async fn federation(config: &NodeConfig) -> anyhow::Result<(TcpListener, Listening)> {
    let address = config.listeners.border;
    let border = listener::bind_both_families(address)
        .map_err(|error| listener::bind_error("other clusters", address, &error))?;
    let mut listening = Listening {
        border: border.local_addr()?,
        directory: None,
    };
    if config.federation.is_directory_node(&config.node.name) {
        // libp2p binds the port later with `SO_REUSEPORT`, which would hide that another directory has it.
        listening.directory = Some(tcp("directory", config.listeners.directory).await?.local_addr()?);
    }
    Ok((border, listening))
}

/// Binds TCP and UDP on the same port.
async fn pair(address: SocketAddr) -> anyhow::Result<(TcpListener, UdpSocket)> {
    let mut attempts = 0;
    loop {
        attempts += 1;
        let tcp = TcpListener::bind(address)
            .await
            .map_err(|error| listener::bind_error("peers", address, &error))?;
        let bound = tcp
            .local_addr()
            .context("read the address of the peer listener")?;
        match UdpSocket::bind(bound).await {
            Ok(udp) => return Ok((tcp, udp)),
            // Any port will do, and this one is free for TCP only.
            Err(_) if address.port() == 0 && attempts < PORT_ATTEMPTS => {}
            Err(error) => return Err(listener::bind_error("gossip", bound, &error).into()),
        }
    }
}
