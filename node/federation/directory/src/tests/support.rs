//! A record format, an in-memory transport and scripted peers.

use crate::transport::Authenticated;
use crate::*;
use futures::future::{self, BoxFuture};
use futures::{AsyncReadExt, AsyncWriteExt, FutureExt, StreamExt};
use libp2p_core::Transport;
use libp2p_core::multiaddr::Protocol;
use libp2p_core::muxing::StreamMuxerBox;
use libp2p_core::transport::{DialOpts, ListenerId, MemoryTransport, TransportError, TransportEvent};
use libp2p_core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade};
use libp2p_kad as kad;
use libp2p_kad::store::{MemoryStore, RecordStore};
use libp2p_swarm::Swarm;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

/// Dials of this port never finish.
pub(super) const SILENT_PORT: u16 = 1;
/// Nothing listens on this port.
pub(super) const CLOSED_PORT: u16 = 2;
static NEXT_PORT: AtomicU16 = AtomicU16::new(3);

/// The version, then the key in place of a signature.
pub(super) fn value(key: &[u8], version: u64) -> Vec<u8> {
    [&version.to_be_bytes(), key].concat()
}

pub(super) fn record(key: &[u8], version: u64) -> Record {
    let value = value(key, version);
    Record { version, value }
}

pub(super) fn validator() -> Validator {
    Arc::new(|key: &[u8], value: &[u8]| {
        let (version, rest) = value.split_first_chunk()?;
        rest.starts_with(key).then_some(u64::from_be_bytes(*version))
    })
}

/// 10/8 is private, 192.0.2/24 forbidden and the rest public.
pub(super) fn filter() -> AddressFilter {
    Arc::new(|ip: IpAddr| match ip {
        IpAddr::V4(ip) if ip.octets()[0] == 10 => Scope::Private,
        IpAddr::V4(ip) if ip.octets()[..3] == [192, 0, 2] => Scope::Forbidden,
        _ => Scope::Public,
    })
}

pub(super) fn address(ip: &str, port: u16, peer: PeerId) -> Multiaddr {
    let ip: IpAddr = ip.parse().unwrap();
    Multiaddr::from(ip)
        .with(Protocol::Tcp(port))
        .with(Protocol::P2p(peer))
}

pub(super) fn client(bootstrap: &[&Identity]) -> Config {
    let mut config = Config::new("test", Keypair::generate_ed25519(), validator(), filter());
    config.bootstrap = bootstrap.iter().map(|peer| peer.address()).collect();
    config.limits.query_timeout = Duration::from_mins(1);
    config.limits.publish_gap = Duration::from_millis(1);
    config
}

pub(super) fn start(config: Config) -> Directory {
    let transport = memory(&config.keypair, Dials::default());
    Directory::start_on(config, transport).unwrap()
}

pub(super) async fn until(directory: &Directory, condition: impl FnMut(&Status) -> bool) {
    let mut status = directory.status();
    let waited = tokio::time::timeout(Duration::from_mins(2), status.wait_for(condition)).await;
    assert!(matches!(waited, Ok(Ok(_))), "{:?}", *directory.status().borrow());
}

#[derive(Clone)]
pub(super) struct Identity {
    keypair: Keypair,
    pub(super) id: PeerId,
    pub(super) port: u16,
}

impl Identity {
    pub(super) fn new() -> Self {
        let keypair = Keypair::generate_ed25519();
        Self {
            id: keypair.public().to_peer_id(),
            keypair,
            port: NEXT_PORT.fetch_add(1, Ordering::Relaxed),
        }
    }

    pub(super) fn address(&self) -> Multiaddr {
        address("10.0.0.1", self.port, self.id)
    }

    pub(super) fn server(&self, bootstrap: &[&Identity]) -> Config {
        let mut advertised = self.address();
        advertised.pop();
        Config {
            keypair: self.keypair.clone(),
            mode: Mode::Server {
                listen: Protocol::Memory(self.port.into()).into(),
                advertise: vec![advertised],
            },
            ..client(bootstrap)
        }
    }

    /// Starts a peer that returns the given peers and records unchecked, and acknowledges but discards puts.
    pub(super) fn script(
        &self,
        peers: Vec<Multiaddr>,
        records: Vec<(Vec<u8>, Vec<u8>)>,
    ) -> tokio::task::JoinHandle<()> {
        let mut options = kad::Config::new(client(&[]).protocol().unwrap());
        options
            .set_record_filtering(kad::StoreInserts::FilterBoth)
            .set_kbucket_inserts(kad::BucketInserts::Manual)
            .set_kbucket_size(200.try_into().unwrap());
        let mut kad = kad::Behaviour::with_config(self.id, MemoryStore::new(self.id), options);
        kad.set_mode(Some(kad::Mode::Server));
        for peer in peers {
            kad.add_address(&address::parse(&peer).unwrap().1.unwrap(), peer);
        }
        for (key, value) in records {
            kad.store_mut().put(kad::Record::new(key, value)).unwrap();
        }
        let mut listen_only = client(&[]);
        listen_only.address_filter = Arc::new(|_| Scope::Forbidden);
        let transport = transport::guard(memory(&self.keypair, Dials::default()), &listen_only);
        let mut swarm = Swarm::new(
            transport,
            kad,
            self.id,
            libp2p_swarm::Config::with_tokio_executor(),
        );
        swarm
            .listen_on(Protocol::Memory(self.port.into()).into())
            .unwrap();
        tokio::spawn(async move { while swarm.next().await.is_some() {} })
    }
}

pub(super) type Dials = Arc<Mutex<Vec<Multiaddr>>>;

/// Exchanges peer IDs in plain text, then runs Yamux.
pub(super) fn memory(keypair: &Keypair, dials: Dials) -> Authenticated {
    let local = keypair.public().to_peer_id().to_bytes();
    let channels = Channels {
        inner: MemoryTransport::new(),
        listener: None,
        dials,
    };
    let upgraded = channels.and_then(move |mut channel, endpoint| async move {
        let mut remote = vec![0; local.len()];
        channel.write_all(&local).await?;
        channel.read_exact(&mut remote).await?;
        let yamux = libp2p_yamux::Config::default();
        let muxer = if endpoint.is_dialer() {
            yamux.upgrade_outbound(channel, "").await?
        } else {
            yamux.upgrade_inbound(channel, "").await?
        };
        io::Result::Ok((PeerId::from_bytes(&remote).unwrap(), StreamMuxerBox::new(muxer)))
    });
    upgraded.boxed()
}

/// Records each dial and connects it to the memory port with the number of its TCP port.
struct Channels {
    inner: MemoryTransport,
    listener: Option<ListenerId>,
    dials: Dials,
}

impl Transport for Channels {
    type Output = <MemoryTransport as Transport>::Output;
    type Error = <MemoryTransport as Transport>::Error;
    type ListenerUpgrade = <MemoryTransport as Transport>::ListenerUpgrade;
    type Dial = BoxFuture<'static, Result<Self::Output, Self::Error>>;

    fn dial(
        &mut self,
        address: Multiaddr,
        options: DialOpts,
    ) -> Result<Self::Dial, TransportError<Self::Error>> {
        self.dials.lock().unwrap().push(address.clone());
        match address.iter().nth(1) {
            Some(Protocol::Tcp(port)) if port != SILENT_PORT => Ok(self
                .inner
                .dial(Protocol::Memory(port.into()).into(), options)?
                .boxed()),
            _ => Ok(future::pending().boxed()),
        }
    }

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<Self::Error>> {
        self.listener = Some(id);
        self.inner.listen_on(id, address)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.inner.remove_listener(id)
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, Self::Error>> {
        Pin::new(&mut self.inner).poll(cx)
    }
}

impl Drop for Channels {
    fn drop(&mut self) {
        if let Some(id) = self.listener {
            self.inner.remove_listener(id);
        }
    }
}
