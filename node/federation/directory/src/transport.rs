//! TCP, TLS and Yamux behind the address filter.

use crate::address::{AddressFilter, may_dial, parse};
use crate::config::Config;
use crate::error::StartError;
use futures::future::{BoxFuture, FutureExt};
use libp2p_core::muxing::StreamMuxerBox;
use libp2p_core::transport::timeout::TransportTimeout;
use libp2p_core::transport::{Boxed, DialOpts, ListenerId, PortUse, TransportError, TransportEvent};
use libp2p_core::upgrade::Version;
use libp2p_core::{Multiaddr, Transport};
use libp2p_identity::{Keypair, PeerId};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

/// Room for both sides' concurrent queries. Yamux's default is 512.
const STREAMS_PER_CONNECTION: usize = 96;

pub(crate) type Authenticated = Boxed<(PeerId, StreamMuxerBox)>;

pub(crate) fn tcp(keypair: &Keypair) -> Result<Authenticated, StartError> {
    let mut yamux = libp2p_yamux::Config::default();
    yamux.set_max_num_streams(STREAMS_PER_CONNECTION);
    Ok(libp2p_tcp::tokio::Transport::new(libp2p_tcp::Config::default())
        .upgrade(Version::V1)
        .authenticate(libp2p_tls::Config::new(keypair)?)
        .multiplex(yamux)
        .boxed())
}

/// Adds the address filter and the handshake timeout.
pub(crate) fn guard(inner: Authenticated, config: &Config) -> Authenticated {
    let filter = config.address_filter.clone();
    TransportTimeout::new(Filtered { inner, filter }, config.limits.request_timeout()).boxed()
}

/// Every dial of the swarm passes through here, whichever behaviour requested it.
struct Filtered {
    inner: Authenticated,
    filter: AddressFilter,
}

impl Transport for Filtered {
    type Output = (PeerId, StreamMuxerBox);
    type Error = io::Error;
    type ListenerUpgrade = <Authenticated as Transport>::ListenerUpgrade;
    type Dial = BoxFuture<'static, io::Result<Self::Output>>;

    fn dial(
        &mut self,
        address: Multiaddr,
        mut options: DialOpts,
    ) -> Result<Self::Dial, TransportError<io::Error>> {
        if !may_dial(&self.filter, &address) {
            return Err(TransportError::MultiaddrNotSupported(address));
        }
        // A dial-back from the listening port would collide with the connection that caused it.
        options.port_use = PortUse::New;
        let expected = parse(&address).and_then(|(_, peer)| peer);
        let dial = self.inner.dial(address, options)?;
        // The swarm checks the ID too, but then abandons the peer's other addresses.
        let checked = dial.map(move |result| match result? {
            (peer, muxer) if Some(peer) == expected => Ok((peer, muxer)),
            _ => Err(io::Error::other("the address belongs to another peer ID")),
        });
        Ok(checked.boxed())
    }

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        self.inner.listen_on(id, address)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.inner.remove_listener(id)
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        Pin::new(&mut self.inner).poll(cx)
    }
}
