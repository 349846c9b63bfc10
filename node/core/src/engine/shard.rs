//! One shard: routes inputs to its machines, and their effects to each other, to peers and to the driver.

use std::collections::VecDeque;
use std::mem::take;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, RwLock};

use super::{Config, Effect, Input, PeerMessage, Sink};
use crate::delivery::{self, Delivery};
use crate::home::{self, Home, RequestId};
use crate::id::{NodeName, Tenure};
use crate::map::PartitionMap;
use crate::pacer;
use crate::presence::{Owner, OwnerEvent, Registrar, RegistrarEvent};
use crate::submit::{self, Submitter};
use crate::time::{Moment, earliest};
use crate::view::View;

/// With only one transaction per database server, a lock wait would stall all of a shard's conversations
/// there.
const IN_FLIGHT_PER_SERVER_MIN: usize = 2;

/// The state that the shards of a node share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) owner: RwLock<Owner>,
    /// Accounts being looked up. Their limit is not divided, because one large room needs most of it.
    lookups: AtomicUsize,
    lookups_max: usize,
}

/// The resources that one shard holds. The sum over all shards describes the node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// Conversations whose home is here.
    pub homes: usize,
    /// Submissions that wait for a transaction.
    pub queued: usize,
    /// Sessions in the presence registry.
    pub presence_entries: usize,
    /// Local sessions that no presence owner has accepted yet.
    pub unregistered: usize,
    /// The size of the closed sessions' messages that have no outcome yet.
    pub closed_session_bytes: usize,
}

/// The machines for a share of a node's conversations.
#[derive(Debug)]
pub struct Shard {
    index: u64,
    count: u64,
    name: NodeName,
    lanes: Submitter,
    home: Home,
    delivery: Delivery,
    /// Only on shard 0.
    pub(super) registrar: Option<Registrar>,
    pub(super) shared: Arc<Shared>,
    external_presence: bool,
    last_tenure: u64,
    /// Messages from this node to itself.
    loopback: VecDeque<(NodeName, PeerMessage)>,
    // Reused, so that an event allocates no list of effects.
    lane_effects: Vec<submit::Effect>,
    home_effects: Vec<home::Effect>,
    delivery_effects: Vec<delivery::Effect>,
}

impl Shard {
    /// Creates all `count` shards of a node and divides the limits of homes among them. `seed` must be
    /// random: tenures count up from it.
    #[must_use]
    pub fn all(
        count: usize,
        config: &Config,
        name: &NodeName,
        (view, map): (&Arc<View>, &Arc<PartitionMap>),
        pacer: &pacer::Handle,
        now: Moment,
        seed: u64,
    ) -> Vec<Self> {
        let shared = Arc::new(Shared {
            owner: RwLock::new(Owner::new(config.presence, name.clone(), view.clone(), now)),
            lookups: AtomicUsize::new(0),
            lookups_max: config.delivery.max_pending,
        });
        let share = |limit: usize| (limit / count).max(1);
        let home = home::Config {
            max_queue: share(config.home.max_queue),
            max_conversations: share(config.home.max_conversations),
            max_room_members_held: share(config.home.max_room_members_held),
            in_flight_per_server: share(config.home.in_flight_per_server).max(IN_FLIGHT_PER_SERVER_MIN),
            ..config.home
        };
        let mut delivery = config.delivery;
        delivery.locations.max_accounts = share(delivery.locations.max_accounts);
        delivery.locations.busy_accounts = delivery.locations.busy_accounts.div_ceil(count);
        let shard = |index| Self {
            index,
            count: count as u64,
            name: name.clone(),
            lanes: Submitter::new(config.lanes, view.clone(), map.clone()),
            home: Home::new(home, name.clone(), view.clone(), map.clone(), pacer.clone()),
            delivery: Delivery::new(delivery, name.clone(), view.clone()),
            registrar: (index == 0).then(|| Registrar::new(config.presence, name.clone(), view.clone(), now)),
            shared: shared.clone(),
            external_presence: config.external_presence,
            last_tenure: seed,
            loopback: VecDeque::new(),
            lane_effects: Vec::new(),
            home_effects: Vec::new(),
            delivery_effects: Vec::new(),
        };
        (0..count as u64).map(shard).collect()
    }

    /// Handles an input and everything that follows from it on this node.
    pub fn handle(&mut self, now: Moment, input: Input, sink: &mut impl Sink) {
        use PeerMessage::{Lookup, Open, Register, Submit};
        match input {
            Input::Submit(session, submission) => {
                self.lane_event(now, submit::Event::Submit { session, submission }, sink);
            }
            Input::SessionOpened(new) => self.registrar_event(now, RegistrarEvent::SessionOpened(new), sink),
            Input::SessionClosed(session) => {
                self.lane_event(now, submit::Event::SessionClosed(session), sink);
                self.registrar_event(now, RegistrarEvent::SessionClosed(session), sink);
            }
            Input::Imported(opened, closed) => {
                self.registrar_event(now, RegistrarEvent::Imported { opened, closed }, sink);
            }
            Input::Received(from, message) => self.loopback.push_back((from, message)),
            Input::SendFailed(node, Open(..) | Submit(..)) | Input::StreamBroken(node) => {
                self.lane_event(now, submit::Event::StreamBroken { node }, sink)
            }
            Input::SendFailed(to, Register(request, _)) => {
                self.registrar_event(now, RegistrarEvent::Failed { to, request }, sink);
            }
            Input::SendFailed(_, Lookup(request, ..)) => {
                let request = request / self.count;
                self.delivery_event(now, delivery::Event::AskFailed { request }, sink);
            }
            // Timeouts, heartbeats and snapshots repair the loss of any other message.
            Input::SendFailed(..) => {}
            Input::Loaded(request, found) => {
                let request = RequestId(request.0 / self.count);
                self.home_event(now, home::Event::Loaded { request, found }, sink);
            }
            Input::BatchDone(request, result) => {
                let request = RequestId(request.0 / self.count);
                self.home_event(now, home::Event::BatchDone { request, result }, sink);
            }
            Input::Owner(event) => drop(self.owner_event(now, event, sink)),
            Input::View(view) => {
                self.owner_event(now, OwnerEvent::ViewChanged(view.clone()), sink);
                self.registrar_event(now, RegistrarEvent::ViewChanged(view.clone()), sink);
                self.home_event(now, home::Event::ViewChanged(view.clone()), sink);
                self.delivery_event(now, delivery::Event::ViewChanged(view.clone()), sink);
                self.lane_event(now, submit::Event::ViewChanged(view), sink);
            }
            Input::Map(map) => {
                self.home_event(now, home::Event::MapChanged(map.clone()), sink);
                self.lane_event(now, submit::Event::MapChanged(map), sink);
            }
            Input::GiveUp => {
                self.home_event(now, home::Event::GiveUp, sink);
                self.owner_event(now, OwnerEvent::GiveUp, sink);
            }
            Input::Rewound => self.home_event(now, home::Event::GiveUp, sink),
            Input::Timer => self.timer(now, sink),
        }
        self.drain(now, sink);
    }

    /// Handles [`Input::Received`], but returns the response to a presence request instead of sending it.
    pub fn call(
        &mut self,
        now: Moment,
        from: NodeName,
        message: PeerMessage,
        sink: &mut impl Sink,
    ) -> Option<PeerMessage> {
        let response = self.receive(now, from, message, sink);
        self.drain(now, sink);
        response.map(|(_, response)| response)
    }

    /// Returns when [`Input::Timer`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Moment> {
        let own = [
            self.lanes.deadline(),
            self.home.deadline(),
            self.delivery.deadline(),
        ];
        own.into_iter().fold(self.presence_deadline(), earliest)
    }

    /// Whether no transaction is running.
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        self.home.is_quiet()
    }

    /// The resources that this shard holds.
    #[must_use]
    pub fn usage(&self) -> Usage {
        Usage {
            homes: self.home.conversations(),
            queued: self.home.queued(),
            presence_entries: self.registrar.as_ref().map_or(0, |_| self.owner().len()),
            unregistered: self.registrar.as_ref().map_or(0, Registrar::unregistered),
            closed_session_bytes: self.lanes.closed_session_bytes(),
        }
    }

    pub(super) fn send(&mut self, to: NodeName, message: PeerMessage, sink: &mut impl Sink) {
        if to == self.name && !(self.external_presence && message.is_registry_request()) {
            self.loopback.push_back((to, message));
        } else {
            sink.effect(Effect::Send(to, message));
        }
    }

    pub(super) fn drain(&mut self, now: Moment, sink: &mut impl Sink) {
        while let Some((from, message)) = self.loopback.pop_front() {
            if let Some((to, response)) = self.receive(now, from, message, sink) {
                self.send(to, response, sink);
            }
        }
    }

    /// Makes a machine's request number unique on the node, such that [`Input::shard`] routes the response
    /// back here.
    fn node_wide(&self, request: u64) -> u64 {
        request * self.count + self.index
    }

    fn timer(&mut self, now: Moment, sink: &mut impl Sink) {
        let is_due = |deadline: Option<Moment>| deadline.is_some_and(|deadline| deadline <= now);
        if is_due(self.lanes.deadline()) {
            self.lane_event(now, submit::Event::Timer, sink);
        }
        if is_due(self.home.deadline()) {
            self.home_event(now, home::Event::Timer, sink);
        }
        if is_due(self.delivery.deadline()) {
            self.delivery_event(now, delivery::Event::Timer, sink);
        }
        if is_due(self.presence_deadline()) {
            self.owner_event(now, OwnerEvent::Timer, sink);
            self.registrar_event(now, RegistrarEvent::Timer, sink);
        }
    }

    /// Passes a message to its machine, and returns the immediate response with its addressee.
    fn receive(
        &mut self,
        now: Moment,
        from: NodeName,
        message: PeerMessage,
        sink: &mut impl Sink,
    ) -> Option<(NodeName, PeerMessage)> {
        match message {
            PeerMessage::Open(lane, attempt) => {
                self.last_tenure = self.last_tenure.wrapping_add(1);
                let tenure = Tenure(self.last_tenure);
                let event = home::Event::Open {
                    from,
                    lane,
                    attempt,
                    tenure,
                };
                self.home_event(now, event, sink);
            }
            PeerMessage::Submit(stamp, submission) => {
                let event = home::Event::Submit {
                    from,
                    stamp,
                    submission,
                };
                self.home_event(now, event, sink);
            }
            PeerMessage::Opened(lane, attempt, tenure) => {
                let event = submit::Event::Opened {
                    from,
                    lane,
                    attempt,
                    tenure,
                };
                self.lane_event(now, event, sink);
            }
            PeerMessage::OpenRefused(lane, attempt, reason) => {
                let event = submit::Event::OpenRefused {
                    from,
                    lane,
                    attempt,
                    reason,
                };
                self.lane_event(now, event, sink);
            }
            PeerMessage::Answer(lane, attempt, index, answer) => {
                let event = submit::Event::Answered {
                    lane,
                    attempt,
                    index,
                    answer,
                };
                self.lane_event(now, event, sink);
            }
            PeerMessage::LookupAnswer(request, lookups) => {
                let request = request / self.count;
                self.delivery_event(now, delivery::Event::Answered { request, lookups }, sink);
            }
            PeerMessage::Deliver(pushes) => sink.effect(Effect::Deliver(pushes)),
            other => return self.receive_presence(now, from, other, sink),
        }
        None
    }

    fn lane_event(&mut self, now: Moment, event: submit::Event, sink: &mut impl Sink) {
        use submit::Effect::{Outcome, SendOpen, SendSubmission};
        let mut effects = take(&mut self.lane_effects);
        self.lanes.handle(now, event, &mut effects);
        for effect in effects.drain(..) {
            match effect {
                SendOpen { to, lane, attempt } => self.send(to, PeerMessage::Open(lane, attempt), sink),
                SendSubmission {
                    to,
                    stamp,
                    submission,
                } => self.send(to, PeerMessage::Submit(stamp, submission), sink),
                Outcome {
                    session,
                    conversation,
                    key,
                    outcome,
                } => sink.effect(Effect::Outcome(session, conversation, key, outcome)),
            }
        }
        self.lane_effects = effects;
    }

    fn home_event(&mut self, now: Moment, event: home::Event, sink: &mut impl Sink) {
        use home::Effect::{Answer, Committed, Load, NeedMap, OpenRefused, Opened, RunBatch};
        let mut effects = take(&mut self.home_effects);
        self.home.handle(now, event, &mut effects);
        let mut committed = Vec::new();
        for effect in effects.drain(..) {
            match effect {
                Load {
                    request,
                    database,
                    conversations,
                } => {
                    let request = RequestId(self.node_wide(request.0));
                    sink.effect(Effect::Load(request, database, conversations));
                }
                RunBatch {
                    request,
                    database,
                    conversations,
                } => {
                    let request = RequestId(self.node_wide(request.0));
                    sink.effect(Effect::RunBatch(request, database, conversations));
                }
                Opened {
                    to,
                    lane,
                    attempt,
                    tenure,
                } => self.send(to, PeerMessage::Opened(lane, attempt, tenure), sink),
                OpenRefused {
                    to,
                    lane,
                    attempt,
                    reason,
                } => self.send(to, PeerMessage::OpenRefused(lane, attempt, reason), sink),
                Answer {
                    to,
                    lane,
                    attempt,
                    index,
                    answer,
                } => self.send(to, PeerMessage::Answer(lane, attempt, index, answer), sink),
                // One lookup covers everything that became durable together.
                Committed(entries) => committed.push(entries),
                NeedMap => sink.effect(Effect::NeedMap),
            }
        }
        self.home_effects = effects;
        if !committed.is_empty() {
            sink.committed(&committed);
            self.delivery_event(now, delivery::Event::Committed(committed), sink);
        }
    }

    fn delivery_event(&mut self, now: Moment, event: delivery::Event, sink: &mut impl Sink) {
        use delivery::Effect::{Ask, Send};
        let mut effects = take(&mut self.delivery_effects);
        let lookups = &self.shared.lookups;
        let before = self.delivery.pending();
        let elsewhere = lookups.load(Ordering::Relaxed) - before;
        let available = self.shared.lookups_max.saturating_sub(elsewhere);
        self.delivery.set_max_pending(available);
        self.delivery.handle(now, event, &mut effects);
        lookups.fetch_add(self.delivery.pending().wrapping_sub(before), Ordering::Relaxed);
        for effect in effects.drain(..) {
            match effect {
                Ask {
                    to,
                    request,
                    view,
                    accounts,
                } => {
                    let request = self.node_wide(request);
                    self.send(to, PeerMessage::Lookup(request, view, accounts), sink);
                }
                Send { to, pushes } => self.send(to, PeerMessage::Deliver(pushes), sink),
            }
        }
        self.delivery_effects = effects;
    }
}
