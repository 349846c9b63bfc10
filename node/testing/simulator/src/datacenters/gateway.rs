//! The shell around the shipper, and the receiving side of a link.

use std::sync::Arc;

use bytes::Bytes;
use rand::Rng;
use tim_core::border::shipping::{Answer, Blockage, Effect, Event, RequestId, Shipment, Shipper};
use tim_core::conversation::{EventRef, Refusal, Submission, Verdict};
use tim_core::id::{ConversationId, MessageKey};
use tim_core::time::Moment;

use super::database::{ScanPosition, SiteIndex};
use super::world::{Step, World, number};
use crate::options::{MILLISECOND, Mutation};

/// One incarnation of the shipper from one data centre to another.
#[derive(Debug, Clone, Copy)]
pub(super) struct Link {
    from: SiteIndex,
    to: SiteIndex,
    generation: u64,
}

#[derive(Debug)]
pub(super) struct Gateway {
    shipper: Shipper,
    position: ScanPosition,
    /// The earliest scheduled [`Step::Wake`].
    wake_at: Option<u64>,
}

/// A shipment as it crosses the link.
#[derive(Debug, Clone)]
struct Encoded {
    conversation: ConversationId,
    events: Vec<Bytes>,
    heads: Vec<EventRef>,
}

/// A request to the peer.
#[derive(Debug, Clone)]
pub(super) struct Call {
    link: Link,
    id: RequestId,
    shipments: Vec<Encoded>,
}

impl World {
    /// Starts or replaces the shipper from `from` to `to`.
    pub(super) fn start_gateway(&mut self, from: SiteIndex, to: SiteIndex) {
        let mutations = self.options.core_mutations();
        let now = self.moment();
        let gateway = Gateway {
            shipper: Shipper::new(self.setup.shipping, number(from), number(to), mutations, now),
            position: None,
            wake_at: None,
        };
        self.sites[from].gateways.insert(to, gateway);
        let generation = self.sites[from].generation;
        let delay = self.random.random_range(0..50 * MILLISECOND);
        self.after(delay, Step::Ship(Link { from, to, generation }, Event::Timer));
    }

    fn moment(&self) -> Moment {
        Moment(self.now / MILLISECOND)
    }

    fn gateway(&mut self, link: Link) -> Option<&mut Gateway> {
        let site = &mut self.sites[link.from];
        let is_current = site.generation == link.generation;
        site.gateways.get_mut(&link.to).filter(|_| is_current)
    }

    pub(super) fn wake(&mut self, link: Link) {
        let now = self.now;
        if let Some(gateway) = self.gateway(link)
            && gateway.wake_at.take_if(|at| *at == now).is_some()
        {
            self.ship(link, Event::Timer);
        }
    }

    pub(super) fn ship(&mut self, link: Link, event: Event) {
        let now = self.now;
        let moment = self.moment();
        let Some(gateway) = self.gateway(link) else {
            return;
        };
        let mut effects = Vec::new();
        gateway.shipper.handle(moment, event, &mut effects);
        let deadline = gateway
            .shipper
            .deadline()
            .map(|at| (at.0 * MILLISECOND).max(now + 1));
        if let Some(at) = deadline.filter(|at| gateway.wake_at.is_none_or(|scheduled| *at < scheduled)) {
            gateway.wake_at = Some(at);
            self.after(at - now, Step::Wake(link));
        }
        for effect in effects {
            if let Some(result) = self.carry_out(link, effect) {
                let delay = self.random.random_range(MILLISECOND..3 * MILLISECOND);
                self.after(delay, Step::Ship(link, result));
            }
        }
    }

    /// Returns the result of an effect that needs only the local database.
    fn carry_out(&mut self, link: Link, effect: Effect) -> Option<Event> {
        let now_ns = self.wall_ns(link.from);
        let site = &mut self.sites[link.from];
        match effect {
            Effect::List(id, scan, limit) => {
                let position = &mut site.gateways.get_mut(&link.to)?.position;
                let rows = site.database.list(link.to, (scan, limit), position, now_ns);
                Some(Event::Listed(id, rows))
            }
            Effect::Read(id, ranges, _) => {
                let pages = ranges.into_iter().map(|range| site.database.read(range));
                Some(Event::Read(id, pages.collect()))
            }
            Effect::Settle(id, rows) => {
                for settled in rows {
                    self.sites[link.from].database.settle(link.to, settled, now_ns);
                    let [own, peer] = [link.from, link.to].map(|site| (site, &self.sites[site].database));
                    self.checker
                        .settled(own, peer, settled.conversation, settled.through);
                }
                Some(Event::Settled(id))
            }
            Effect::Send(id, _, shipments) => self.call(link, id, shipments),
            Effect::SendBaseline(id, conversation) => {
                let log = site.database.logs.get(&conversation);
                let is_room = log.is_some_and(|log| log.state.room.is_some());
                let parts = log.into_iter().flat_map(|log| log.baseline());
                let events = parts.map(|part| {
                    part.into_submission(conversation, is_room, MessageKey(self.random.random()))
                });
                let mut events: Vec<_> = events.collect();
                if !events.is_empty() && log.is_some_and(|log| log.state.key_epoch != 0) {
                    let key = MessageKey(self.random.random());
                    events.insert(1, Submission::encryption_baseline(conversation, is_room, key));
                }
                let shipment = Shipment {
                    conversation,
                    events,
                    heads: Vec::new(),
                };
                self.call(link, id, vec![shipment])
            }
            Effect::Disconnect(_) => None,
            Effect::Blocked(conversation, blockage) => {
                self.trace.line(self.now, || {
                    format!("{link:?} {conversation} blocked: {blockage}")
                });
                // A restore during a resend can make it incomplete once.
                if blockage != Blockage::Incomplete {
                    self.checker
                        .violate("D3", format!("{link:?} {conversation}: {blockage}"));
                }
                None
            }
        }
    }

    /// Sends a request. A lost request either fails at once or times out.
    fn call(&mut self, link: Link, id: RequestId, shipments: Vec<Shipment>) -> Option<Event> {
        let shipments = shipments.into_iter().map(encode).collect();
        let arrives = self.transmit(link.from, link.to, Step::Arrive(Call { link, id, shipments }));
        (!arrives && self.random.random()).then_some(Event::Failed(id))
    }

    pub(super) fn arrive(&mut self, call: Call) {
        let site = &self.sites[call.link.to];
        if !site.accepts_events() {
            return self.answer(&call, vec![Answer::Unavailable; call.shipments.len()]);
        }
        let generation = site.generation;
        if self.options.mutation == Some(Mutation::AcknowledgeEventsEarly) {
            let answers = call.shipments.iter().map(|one| self.predict(call.link.to, one));
            self.answer(&call, answers.collect());
        }
        let delay = self.random.random_range(2 * MILLISECOND..10 * MILLISECOND);
        self.after(delay, Step::Commit(call, generation));
    }

    /// Returns the response that a commit would produce.
    fn predict(&self, site: SiteIndex, shipment: &Encoded) -> Answer {
        let log = self.sites[site].database.logs.get(&shipment.conversation);
        let mut log = log.cloned().unwrap_or_default();
        let verdicts = log.commit(
            &self.decode(site, shipment).unwrap_or_default(),
            self.context(site),
        );
        answer(&verdicts, shipment.heads.iter().all(|head| log.has(*head)))
    }

    pub(super) fn commit_call(&mut self, call: &Call, generation: u64) {
        let site = call.link.to;
        if self.sites[site].generation == generation {
            let answers = call.shipments.iter().map(|one| self.receive(site, one)).collect();
            self.answer(call, answers);
        }
    }

    fn answer(&mut self, call: &Call, answers: Vec<Answer>) {
        let step = Step::Ship(call.link, Event::Answered(call.id, answers));
        self.transmit(call.link.to, call.link.from, step);
    }

    /// Decodes events and removes the accounts that are deleted here.
    fn decode(&self, site: SiteIndex, shipment: &Encoded) -> Result<Vec<Arc<Submission>>, String> {
        let decode = |bytes: &Bytes| {
            let submission = Submission::decode_replicated(bytes).map_err(|error| error.to_string())?;
            let deleted = self.sites[site].database.deleted.iter();
            let left = deleted.fold(submission, |left, (account, sent)| {
                left.without_account(account, *sent)
            });
            Ok(Arc::new(left))
        };
        shipment.events.iter().map(decode).collect()
    }

    /// Commits a shipment at once.
    pub(super) fn deliver(&mut self, site: SiteIndex, shipment: Shipment) {
        if let Answer::Refused(reason) = self.receive(site, &encode(shipment)) {
            self.checker
                .violate("D4", format!("{site} refuses registers: {reason}"));
        }
    }

    fn receive(&mut self, site: SiteIndex, shipment: &Encoded) -> Answer {
        let submissions = match self.decode(site, shipment) {
            Ok(submissions) => submissions,
            Err(reason) => return Answer::Refused(reason),
        };
        // The home groups submissions into transactions as they come.
        let size = [1, 3, usize::MAX][self.random.random_range(0..3)];
        let mut verdicts = Vec::new();
        for batch in submissions.chunks(size) {
            verdicts.extend(self.commit(site, batch));
        }
        let log = self.sites[site].database.logs.get(&shipment.conversation);
        let has_heads = shipment
            .heads
            .iter()
            .all(|head| log.is_some_and(|log| log.has(*head)));
        let answer = answer(&verdicts, has_heads);
        self.coverage.missing += u64::from(answer == Answer::Missing);
        answer
    }
}

fn encode(shipment: Shipment) -> Encoded {
    Encoded {
        conversation: shipment.conversation,
        events: shipment
            .events
            .iter()
            .filter_map(Submission::encode_replicated)
            .collect(),
        heads: shipment.heads,
    }
}

fn answer(verdicts: &[Verdict], has_heads: bool) -> Answer {
    let failure = verdicts.iter().find_map(|verdict| match verdict {
        Verdict::Store { .. } | Verdict::Known(_) | Verdict::Refuse(Refusal::AlreadyReplicated) => None,
        Verdict::Refuse(Refusal::MissingDependency) => Some(Answer::Missing),
        Verdict::Refuse(refusal) => Some(Answer::Refused(refusal.to_string())),
    });
    failure.unwrap_or(if has_heads {
        Answer::Present
    } else {
        Answer::Missing
    })
}
