//! Links, the directory, and the path of an event through a cluster.

use bytes::Bytes;
use rand::Rng as _;
use tim_federation::{
    Admission, Admitted, Body, ClusterId, Event, Header, HostRecord, Rings, Signed, Transfer, may_hold,
};

use super::cluster::{Chat, Key, NETWORK, Stored, commit};
use super::liar::Expected;
use super::world::{LIAR, World};

pub(super) enum Message {
    Tick,
    Records { to: usize, records: Vec<Bytes> },
    Events(Shipment),
}

pub(super) struct Shipment {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) chat: Chat,
    pub(super) events: Vec<(Bytes, Expected)>,
}

impl World {
    /// Looks up every user's record. A lookup takes up to 2 s, and may fail or return any earlier record.
    pub(super) fn look_up(&mut self, to: usize) {
        let mut records = Vec::new();
        for user in &self.users {
            let versions = &self.published[user];
            match self.random.random_range(0..10) {
                0..5 => {}
                5..7 => records.push(
                    versions[self.random.random_range(0..versions.len())]
                        .bytes()
                        .clone(),
                ),
                _ => records.extend(versions.last().map(|record| record.bytes().clone())),
            }
        }
        let at = self.now_us + self.random.random_range(0..2_000_000);
        self.queue.push(at, Message::Records { to, records });
    }

    pub(super) fn receive_record(&mut self, to: usize, bytes: &[u8]) {
        if let Ok(record) = Signed::<HostRecord>::verify(NETWORK, bytes) {
            let before = self.clusters[to]
                .records
                .get(&record.address)
                .map(|known| known.version);
            self.clusters[to].learn(&record);
            self.check_directory_record(to, record.address, before);
        }
    }

    /// Compares heads, and sends the events that the peer lacks in log order. Any peer may request this.
    pub(super) fn sweep(&mut self, from: usize, to: usize, chat: Chat, loss: f64) {
        let theirs = self.replica(to, chat);
        let lacking = self
            .replica(from, chat)
            .events
            .iter()
            .filter(|one| !theirs.places.contains_key(&one.id));
        let mut lacking = lacking.peekable();
        if lacking.peek().is_some() && self.may_send(from, to, chat) {
            let events = lacking.map(|one| (one.transfer.encode(), one.expected)).collect();
            self.send(
                Shipment {
                    from,
                    to,
                    chat,
                    events,
                },
                loss,
            );
        }
    }

    fn may_send(&self, from: usize, to: usize, chat: Chat) -> bool {
        let view = self.view(from, chat);
        let may_hold = |cluster: usize| may_hold(&view, chat.conversation, self.clusters[cluster].id);
        self.clusters[from].is_up && may_hold(to) && may_hold(from)
    }

    fn send(&mut self, shipment: Shipment, loss: f64) {
        if shipment.from != LIAR {
            self.check_holder(shipment.to, shipment.chat, "was sent");
        }
        if !self.random.random_bool(loss) {
            let at = self.now_us + self.random.random_range(5_000..300_000);
            self.queue.push(at, Message::Events(shipment));
        }
    }

    /// Passes a new event to the neighbours on the rings.
    fn push(&mut self, from: usize, chat: Chat, event: &Event, expected: Expected) {
        let mut holders = self.possible_holders(chat);
        holders.retain(|to| self.may_send(from, *to, chat));
        let ids: Vec<_> = holders.iter().map(|to| self.clusters[*to].id).collect();
        let is_up = |id: &ClusterId| {
            self.clusters
                .iter()
                .any(|cluster| cluster.id == *id && cluster.is_up)
        };
        let neighbours = Rings::new(chat.id, &ids).neighbours(self.clusters[from].id, is_up);
        for to in holders {
            if neighbours.contains(&self.clusters[to].id) && self.replica(to, chat).get(event.id()).is_none()
            {
                let events = vec![(event.transfer().encode(), expected)];
                self.send(
                    Shipment {
                        from,
                        to,
                        chat,
                        events,
                    },
                    0.1,
                );
            }
        }
    }

    pub(super) fn receive(&mut self, shipment: &Shipment) {
        let Shipment { from, to, chat, .. } = *shipment;
        if !self.clusters[to].is_up {
            return;
        }
        // The peer presents the records that make it a host.
        for user in self.participants(chat) {
            if self.clusters[from].hosts(&user) {
                let record = self.clusters[from].records[&user].clone();
                self.clusters[to].learn(&record);
            }
        }
        for (bytes, expected) in &shipment.events {
            let Ok(event) = self.rules.verify(bytes) else {
                return self.count("refused");
            };
            match self.rules.admit(
                &event,
                self.clusters[from].id,
                &self.view(to, chat),
                self.clock_ns(to),
            ) {
                Ok(Admission::Store(admitted)) => {
                    self.check_holder(from, chat, "was allowed to send");
                    self.check_open_requests(from, to, chat, event.header());
                    self.store(to, chat, &event, *admitted, *expected);
                }
                Ok(Admission::Duplicate) => {}
                Ok(Admission::Deferred) => return self.count("deferred"),
                Ok(Admission::Missing(_)) => return self.count("missing dependencies"),
                Err(_) => return self.count("refused"),
            }
        }
    }

    /// Signs a local event and stores it if the cluster's own admission accepts it.
    pub(super) fn originate(
        &mut self,
        origin: usize,
        chat: Chat,
        mut header: Header,
        body: Bytes,
    ) -> Option<Event> {
        let record = self.clusters[origin].records.get(&header.sender)?;
        let is_logged = self.replica(origin, chat).records.get(&header.sender) == Some(record);
        header.record = (!is_logged).then(|| record.bytes().clone());
        let transfer = Transfer {
            header: header.sign(NETWORK, &Key(header.origin.0)),
            body: Body::Present(body),
        };
        self.store_own(origin, chat, &transfer)
    }

    /// Stores a signed local event if the cluster's own admission accepts it.
    pub(super) fn store_own(&mut self, origin: usize, chat: Chat, transfer: &Transfer) -> Option<Event> {
        let event = self.rules.verify(&transfer.encode());
        let event = event
            .inspect_err(|error| self.violate("format", format!("{error}: {transfer:?}")))
            .ok()?;
        let header = event.header();
        match self.rules.admit(
            &event,
            header.origin,
            &self.view(origin, chat),
            self.clock_ns(origin),
        ) {
            Ok(Admission::Store(admitted)) if admitted.void.is_none() => {
                self.store(origin, chat, &event, *admitted, Expected::Any);
                self.checker
                    .acknowledged
                    .push((chat.id, header.sender, event.id()));
                Some(event)
            }
            _ => None,
        }
    }

    fn store(&mut self, at: usize, chat: Chat, event: &Event, admitted: Admitted, expected: Expected) {
        self.check_admission(at, chat, event, &admitted, expected);
        let before = admitted.void.map(|_| self.effects(at, chat));
        let now_ns = self.clock_ns(at);
        let participants = self.participants(chat);
        let header = event.header();
        let cluster = &mut self.clusters[at];
        admitted.record.iter().for_each(|record| cluster.learn(record));
        let replica = cluster.replicas.entry(chat.id).or_default();
        if !commit(&mut replica.log, &admitted, cluster.id, now_ns) {
            return self.violate("D3", format!("cluster {at} cannot merge the admitted {header:?}"));
        }
        replica
            .records
            .extend(admitted.record.map(|record| (record.address, record)));
        if admitted.needs_restatement {
            replica.to_restate.extend(participants);
        }
        replica.places.insert(event.id(), replica.events.len());
        replica.events.push(Stored {
            id: event.id(),
            header: header.clone(),
            transfer: event.transfer().clone(),
            void: admitted.void,
            expected,
        });
        if admitted.void.is_none() && header.operation.erases().is_some() {
            replica.strip(event.id());
            let message = header.target.and_then(|target| replica.get(target));
            self.checker
                .erasers
                .extend(message.map(|message| (event.id(), message.header.body_hash)));
        }
        if before.is_some_and(|before| before != self.effects(at, chat)) {
            self.violate("F2", format!("a void event changed cluster {at}: {header:?}"));
        }
        self.count(match (admitted.void, &event.transfer().body) {
            (Some(_), _) => "void",
            (None, Body::Erased(_) | Body::Expired(_)) => "accepted without body",
            (None, Body::Present(_)) if header.kind.is_of_room() => "accepted in the room",
            (None, Body::Present(_)) => "accepted",
        });
        self.push(at, chat, event, expected);
    }
}
