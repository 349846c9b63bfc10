//! Drives this node's [`Coordinates`] machine.

use super::{client, stream};
use crate::Border;
use std::collections::HashMap;
use std::time::Duration;
use tim_core::border::coordinates::{Config, Coordinates, Effect, Event, ListId, Peer, Session};
use tim_core::duty::Duty;
use tim_core::id::{Generation, NodeName, SessionId};
use tim_node_runtime::engine::Input;
use tim_node_runtime::{clock, random};
use tim_peer::coordinates::{decode, encode};
use tim_proto::peer::v1::SessionGossip;
use tim_telemetry::{Gauge, attribute, gauge, names};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Maximum queued messages for one recipient. Further ones are dropped, and digests repair the loss.
const QUEUE_MAX: usize = 512;

struct Driver<'a> {
    border: &'a Border,
    machine: Coordinates,
    gateway: Option<NodeName>,
    queues: HashMap<Peer, mpsc::Sender<SessionGossip>>,
    imported: Gauge,
    /// Whether the gauge is out of date.
    has_imported: bool,
}

pub(super) async fn run(border: &Border) {
    let own = ListId {
        data_center: border.data_centers.number(),
        node: border.runtime.name.clone(),
        generation: Generation(random::number()),
    };
    let mut driver = Driver {
        border,
        machine: Coordinates::new(Config::default(), own, Vec::new(), clock::now()),
        gateway: None,
        queues: HashMap::new(),
        imported: gauge(&names::BORDER_SESSION_COUNT),
        has_imported: false,
    };
    let mut inbox = border.session_inbox.receiver.lock().await;
    loop {
        let wait_ms = driver
            .machine
            .deadline()
            .map_or(0, |at| at.since_ms(clock::now()));
        if wait_ms == 0 {
            driver.tick();
            continue;
        }
        tokio::select! {
            changes = border.runtime.foreign_sessions.changes() => driver.handle(Event::Changed(changes)),
            Some((caller, gossip)) = inbox.recv() => driver.receive(caller, gossip),
            () = tokio::time::sleep(Duration::from_millis(wait_ms)) => {}
        }
    }
}

impl Driver<'_> {
    fn tick(&mut self) {
        let runtime = &self.border.runtime;
        let topology = self.border.data_centers.topology();
        let best = Duty::BorderSessions.owner(&runtime.view.load()).cloned();
        // The view is empty while all nodes drain, and their logouts must still be published.
        let best = best.or(self.gateway.take());
        // Before activation, the cluster may have nodes that cannot tell imported sessions from local ones.
        self.gateway = best.filter(|_| topology.phase.replicates());
        self.queues.retain(|peer, _| match peer {
            Peer::DataCenter(number) => topology.peer(*number).is_some(),
            Peer::Node(name) => runtime.members.borrow().get(name).is_some(),
        });
        self.handle(Event::Gateway(self.gateway.clone()));
        self.handle(Event::Peers(
            topology.peers.iter().map(|peer| peer.number).collect(),
        ));
        let random = random::number();
        self.handle(Event::Timer { random });
        if std::mem::take(&mut self.has_imported) {
            for peer in topology.peers.iter().chain(&topology.retired) {
                let lists = self
                    .machine
                    .imported()
                    .filter(|(list, _)| list.data_center == peer.number);
                let count: usize = lists.map(|(_, sessions)| sessions.len()).sum();
                let label = attribute(&names::BORDER_PEER, peer.name.clone());
                self.imported.record(count as f64, &[label]);
            }
        }
    }

    /// Passes a message from another data centre on to the gateway. One that a node has passed on goes no
    /// further.
    fn receive(&mut self, caller: Peer, mut gossip: SessionGossip) {
        let from = match (caller, self.gateway.clone()) {
            (Peer::DataCenter(number), Some(gateway)) if gateway != self.border.runtime.name => {
                gossip.data_center = number.0.into();
                return self.send(Peer::Node(gateway), gossip);
            }
            (caller @ Peer::DataCenter(_), _) => caller,
            (caller @ Peer::Node(_), _) => {
                tim_peer::data_center(gossip.data_center).map_or(caller, Peer::DataCenter)
            }
        };
        match decode(gossip) {
            Some(message) => self.handle(Event::Received { from, message }),
            None => tracing::debug!(?from, "dropping malformed session gossip"),
        }
    }

    fn handle(&mut self, event: Event) {
        let mut effects = Vec::new();
        self.machine.handle(clock::now(), event, &mut effects);
        for effect in effects {
            match effect {
                Effect::Send { to, message } => self.send(to, encode(message)),
                Effect::Import { list, opened, closed } => self.import(&list, opened, &closed),
            }
        }
    }

    fn import(&mut self, list: &ListId, opened: Vec<Session>, closed: &[SessionId]) {
        let name = &self.border.runtime.name;
        let engine = &self.border.runtime.engine;
        let generation = engine.next_generation();
        let opened = opened
            .into_iter()
            .map(|session| list.registration(session, name, generation));
        let closed = closed.iter().map(|session| list.alias(*session, name));
        engine.post(Input::Imported(opened.collect(), closed.collect()));
        self.has_imported = true;
    }

    fn send(&mut self, to: Peer, gossip: SessionGossip) {
        let queue = self.queues.entry(to).or_insert_with_key(|to| {
            let (queue, messages) = mpsc::channel(QUEUE_MAX);
            tokio::spawn(send_all(self.border.clone(), to.clone(), messages));
            queue
        });
        drop(queue.try_send(gossip));
    }
}

async fn send_all(border: Border, to: Peer, messages: mpsc::Receiver<SessionGossip>) {
    let border = &border;
    let to = &to;
    let call = |messages: ReceiverStream<SessionGossip>| async move {
        let response = match to {
            Peer::DataCenter(number) => client(border, *number).await?.gossip(messages).await,
            Peer::Node(name) => {
                let link = border.runtime.peers.links().link(name).await.ok()?;
                link.coordinates().gossip(messages).await
            }
        };
        response.ok()
    };
    stream::send(ReceiverStream::new(messages), call, |_| ()).await;
}
