//! The task that owns the swarm.

mod queries;
mod routing;

pub(crate) use queries::{Outcome, Query};

use crate::behaviour::{Behaviour, BehaviourEvent, Guarded, Kademlia};
use crate::config::{Config, Mode};
use crate::directory::Status;
use crate::error::{Error, StartError};
use crate::operations::Handle;
use crate::record::Record;
use crate::schedule::{Attempt, Priority, Schedule};
use crate::table::Table;
use crate::transport::{self, Authenticated};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use libp2p_core::Multiaddr;
use libp2p_core::multiaddr::Protocol;
use libp2p_identify as identify;
use libp2p_kad as kad;
use libp2p_swarm::{StreamProtocol, Swarm, SwarmEvent};
use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::time::Duration;
use tim_core::backoff::Backoff;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

const COMMANDS_MAX: usize = 64;
const IDLE_CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
const MAINTENANCE: Backoff = Backoff::from_millis(1_000, 60_000);

pub(crate) type Command = Box<dyn FnOnce(&mut Driver) + Send>;
pub(crate) type Reply<T> = oneshot::Sender<Result<T, Error>>;

pub(crate) struct Driver {
    /// The first field, so that it is dropped and the listener is closed before `commands` closes.
    swarm: Swarm<Behaviour>,
    config: Config,
    protocol: StreamProtocol,
    pub(crate) table: Table,
    queries: HashMap<kad::QueryId, queries::Running>,
    attempts: FuturesUnordered<BoxFuture<'static, (Attempt, Result<usize, Error>)>>,
    /// The callers of `publish`, by key.
    waiting: HashMap<Vec<u8>, Reply<usize>>,
    last_bucket_refresh: Option<Instant>,
    status: watch::Sender<Status>,
    handle: Handle,
    commands: mpsc::Receiver<Command>,
    pub(crate) is_stopping: bool,
}

impl Driver {
    pub(crate) fn spawn(
        config: Config,
        transport: Authenticated,
    ) -> Result<(Handle, watch::Receiver<Status>), StartError> {
        config.check()?;
        let protocol = config.protocol()?;
        let local = config.keypair.public().to_peer_id();
        let mut swarm = Swarm::new(
            transport::guard(transport, &config),
            Behaviour::new(&config, protocol.clone()),
            local,
            libp2p_swarm::Config::with_tokio_executor().with_idle_connection_timeout(IDLE_CONNECTION_TIMEOUT),
        );
        if let Mode::Server { listen, advertise } = &config.mode {
            swarm
                .listen_on(listen.clone())
                .map_err(|error| StartError::Listen(listen.clone(), error))?;
            // libp2p's IPv6 sockets accept no IPv4.
            if let [Protocol::Ip6(ip), port] = &Vec::from_iter(listen)[..]
                && ip.is_unspecified()
            {
                let ipv4 = Multiaddr::from(Ipv4Addr::UNSPECIFIED).with(port.clone());
                swarm
                    .listen_on(ipv4.clone())
                    .map_err(|error| StartError::Listen(ipv4, error))?;
            }
            for address in advertise {
                swarm.add_external_address(address.clone());
            }
        }
        let (sender, commands) = mpsc::channel(COMMANDS_MAX);
        let (status, watcher) = watch::channel(Status::default());
        let handle = Handle::new(sender, config.limits.query_timeout);
        let mut driver = Box::new(Self {
            swarm,
            table: Table::new(local, config.address_filter.clone()),
            config,
            protocol,
            queries: HashMap::new(),
            attempts: FuturesUnordered::new(),
            waiting: HashMap::new(),
            last_bucket_refresh: None,
            status,
            handle: handle.clone(),
            commands,
            is_stopping: false,
        });
        driver.restore_known_peers();
        tokio::spawn(async move { driver.run().await });
        Ok((handle, watcher))
    }

    async fn run(&mut self) {
        // Starts short, so that a bootstrap peer that is still starting is soon dialled again.
        let mut maintenance = Instant::now();
        let mut rounds = 0;
        while !self.is_stopping {
            let now = Instant::now();
            if maintenance <= now {
                self.dial_bootstrap_peers();
                self.kad().store_mut().held.expire(now);
                let backoff = MAINTENANCE.delay(rounds);
                // The early, short intervals could drop addresses that a running query needs.
                if backoff == MAINTENANCE.max {
                    self.guarded().hints.rotate();
                }
                maintenance = now + backoff;
                rounds = rounds.saturating_add(1);
            }
            self.start_publication(now);
            let deadlines = [self.finish_overdue_queries(now), self.schedule().next_due()];
            let wake = deadlines.into_iter().flatten().fold(maintenance, Instant::min);
            self.update_status();
            // A busy swarm is always ready and would otherwise keep the worker thread.
            tokio::task::consume_budget().await;
            tokio::select! {
                event = self.swarm.select_next_some() => self.on_event(event),
                Some(command) = self.commands.recv() => command(self),
                Some((attempt, result)) = self.attempts.next() => self.finish_publication(&attempt, result),
                () = tokio::time::sleep_until(wake) => {}
                () = self.status.closed() => return,
            }
        }
    }

    fn guarded(&mut self) -> &mut Guarded {
        &mut self.swarm.behaviour_mut().guarded
    }

    fn kad(&mut self) -> &mut Kademlia {
        &mut self.guarded().kad
    }

    fn schedule(&mut self) -> &mut Schedule {
        &mut self.kad().store_mut().own
    }

    fn on_event(&mut self, event: SwarmEvent<BehaviourEvent>) {
        match event {
            SwarmEvent::Behaviour(BehaviourEvent::Guarded(event)) => self.on_kademlia_event(event),
            SwarmEvent::Behaviour(BehaviourEvent::Identify(identify::Event::Received {
                connection_id,
                peer_id,
                info,
            })) => self.on_identified(connection_id, peer_id, info),
            SwarmEvent::OutgoingConnectionError {
                peer_id: Some(peer),
                error,
                ..
            } => self.on_dial_error(peer, &error),
            SwarmEvent::NewListenAddr { .. } | SwarmEvent::ExpiredListenAddr { .. } => {
                self.update_addresses()
            }
            SwarmEvent::ListenerClosed { reason, .. } => {
                // The caller sees this in the status, and decides whether it is an error.
                tracing::warn!(?reason, "the directory's listener closed");
                self.status.send_modify(|status| status.is_listener_closed = true);
                self.update_addresses();
            }
            _ => {}
        }
    }

    fn on_kademlia_event(&mut self, event: kad::Event) {
        match event {
            kad::Event::InboundRequest {
                request:
                    kad::InboundRequest::PutRecord {
                        source,
                        connection,
                        record: Some(record),
                    },
            } => {
                let sender = self.guarded().connections.sender(connection, source);
                let held = &mut self.kad().store_mut().held;
                if let Err(refusal) = held.put(sender, record.key.as_ref(), record.value, Instant::now()) {
                    tracing::debug!(peer = %source, ?refusal, "refused a directory record");
                    self.status.send_modify(|status| status.refused_puts += 1);
                }
            }
            kad::Event::OutboundQueryProgressed {
                id,
                result: kad::QueryResult::Bootstrap(result),
                step,
                ..
            } => self.on_refresh_progress(id, &result, step.last),
            kad::Event::OutboundQueryProgressed {
                id,
                result,
                stats,
                step,
            } => self.on_query_progress(id, result, stats, step.last),
            kad::Event::RoutablePeer { peer, address } => self.admit(peer, address),
            // Kademlia appends every dialled address to an existing entry, even with manual insertion.
            kad::Event::RoutingUpdated {
                peer,
                is_new_peer: false,
                addresses,
                ..
            } => {
                if let Some(address) = addresses.into_vec().pop() {
                    self.admit(peer, address);
                }
            }
            _ => {}
        }
    }

    /// Validates a record and adds it to the schedule. A `reply` gives it priority and gets the first result.
    pub(crate) fn publish(
        &mut self,
        key: Vec<u8>,
        value: Vec<u8>,
        reply: Option<Reply<usize>>,
    ) -> Result<(), Error> {
        let record = Record::validate(&self.config.validator, &key, value)?;
        let priority = if reply.is_some() {
            Priority::Change
        } else {
            Priority::Background
        };
        self.schedule().insert(&key, record, priority, Instant::now())?;
        self.reply(&key, Err(Error::Cancelled));
        self.waiting.extend(reply.map(|reply| (key, reply)));
        Ok(())
    }

    pub(crate) fn unpublish(&mut self, key: &[u8]) {
        self.schedule().remove(key);
        self.reply(key, Err(Error::Cancelled));
    }

    fn reply(&mut self, key: &[u8], result: Result<usize, Error>) {
        if let Some(reply) = self.waiting.remove(key) {
            let _ = reply.send(result);
        }
    }

    fn start_publication(&mut self, now: Instant) {
        if let Some(attempt) = self.schedule().start(now) {
            let handle = self.handle.clone();
            let run = async move {
                let result = handle.replicate(&attempt.key, &attempt.record).await;
                (attempt, result)
            };
            self.attempts.push(run.boxed());
        }
    }

    fn finish_publication(&mut self, attempt: &Attempt, result: Result<usize, Error>) {
        if let Err(error) = &result {
            tracing::debug!(%error, "a directory publication failed");
        }
        if self.schedule().finish(attempt, &result, Instant::now()) {
            self.reply(&attempt.key, result);
        }
    }

    fn update_addresses(&mut self) {
        let local = *self.swarm.local_peer_id();
        let mut addresses: Vec<_> = self.swarm.external_addresses().cloned().collect();
        if addresses.is_empty() {
            addresses.extend(self.swarm.listeners().cloned());
        }
        let addresses = addresses
            .into_iter()
            .filter_map(|address| address.with_p2p(local).ok());
        self.status
            .send_modify(|status| status.addresses = addresses.collect());
    }

    fn update_status(&mut self) {
        let peers = self.table.len();
        let records = self.kad().store_mut();
        let counts = (
            peers,
            records.held.len(),
            records.own.len(),
            records.own.unconfirmed(),
        );
        self.status.send_if_modified(|status| {
            let before = (status.peers, status.held, status.published, status.unconfirmed);
            (status.peers, status.held, status.published, status.unconfirmed) = counts;
            before != counts
        });
    }
}
