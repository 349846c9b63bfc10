//! The gossip protocol of one node.

use std::collections::BTreeMap;

use super::list::{Difference, List};
use super::{Change, Config, Effect, Event, ListId, Message, Peer, Session, Summary};
use crate::id::{DataCenterNumber, NodeName};
use crate::time::Moment;

/// An expired list's heartbeat is kept for this many expiry periods, so that peers whose copies expire later
/// cannot revive it.
const EXPIRED_KEPT_PERIODS: u64 = 6;

#[derive(Debug, Default)]
struct Held {
    list: List,
    heartbeat: u64,
    /// When the heartbeat last rose.
    heard_at: Moment,
    expired: bool,
    /// When the pending request times out.
    requested_until: Moment,
}

impl Held {
    fn summary(&self, id: &ListId) -> Summary {
        Summary {
            list: id.clone(),
            heartbeat: self.heartbeat,
            version: self.list.version,
            floor: self.list.floor,
            complete: self.list.cursor.is_none(),
        }
    }

    fn delta(&self, id: &ListId, after: u64, config: &Config) -> Option<Message> {
        let delta = self.list.delta(after, config)?;
        Some(Message::Delta(self.summary(id), delta))
    }

    /// Whether the sender of `summary` has more than this copy.
    fn is_behind(&self, summary: &Summary) -> bool {
        let is_loading = self.list.cursor.is_some() && summary.version == self.list.version;
        summary.complete && (is_loading || summary.version > self.list.version)
    }

    /// Returns the next request, unless one is pending.
    fn request(&mut self, now: Moment, id: &ListId, config: &Config) -> Option<Message> {
        if self.requested_until > now {
            return None;
        }
        self.requested_until = now.plus_ms(config.request_timeout_ms);
        Some(Message::Request {
            list: id.clone(),
            version: self.list.version,
            cursor: self.list.cursor,
        })
    }
}

/// A node's own session list and, on the gateway, copies of all others.
#[derive(Debug)]
pub struct Coordinates {
    config: Config,
    own: ListId,
    peers: Vec<DataCenterNumber>,
    gateway: Option<NodeName>,
    /// Includes this node's list.
    lists: BTreeMap<ListId, Held>,
    digest_at: Moment,
}

impl Coordinates {
    /// Creates the machine that publishes the list `own`. `peers` are the other data centres that are not
    /// retired.
    #[must_use]
    pub fn new(config: Config, own: ListId, peers: Vec<DataCenterNumber>, now: Moment) -> Self {
        Self {
            config,
            lists: BTreeMap::from([(own.clone(), Held::default())]),
            own,
            peers,
            gateway: None,
            digest_at: now,
        }
    }

    /// Handles an event and appends its effects.
    pub fn handle(&mut self, now: Moment, event: Event, effects: &mut Vec<Effect>) {
        match event {
            Event::Changed(changes) => self.publish(changes, effects),
            // A former gateway keeps its copies until they expire, which gives its successor time to load
            // them.
            Event::Gateway(gateway) => self.gateway = gateway,
            Event::Peers(peers) => self.peers = peers,
            Event::Received { from, message } => self.receive(now, &from, message, effects),
            Event::Timer { random } if now >= self.digest_at => {
                self.digest_at = now.plus_ms(self.config.interval_ms);
                self.expire(now, effects);
                self.send_digests(random, effects);
            }
            Event::Timer { .. } => {}
        }
    }

    /// Returns when [`Event::Timer`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Moment> {
        Some(self.digest_at)
    }

    /// The sessions of other data centres that this node has imported.
    pub fn imported(&self) -> impl Iterator<Item = (&ListId, impl ExactSizeIterator<Item = &Session>)> {
        let foreign = self.lists.iter().filter(|(id, _)| self.is_foreign(id));
        foreign.map(|(id, held)| (id, held.list.sessions()))
    }

    fn is_gateway(&self) -> bool {
        self.gateway.as_ref() == Some(&self.own.node)
    }

    fn is_foreign(&self, id: &ListId) -> bool {
        id.data_center != self.own.data_center
    }

    fn publish(&mut self, changes: Vec<Change>, effects: &mut Vec<Effect>) {
        let list = &mut self.lists.entry(self.own.clone()).or_default().list;
        let before = list.version;
        for change in changes {
            list.record(change, &self.config);
        }
        self.push(&self.own, before, effects);
    }

    /// Passes on the changes of a local list: from a node to its gateway, and from there to all peers.
    fn push(&self, id: &ListId, after: u64, effects: &mut Vec<Effect>) {
        let (Some(gateway), Some(held)) = (&self.gateway, self.lists.get(id)) else {
            return;
        };
        let mut message = held.delta(id, after, &self.config);
        if self.is_gateway() {
            // Repeating the previous change keeps one lost push from blocking the following ones until the
            // next repair.
            if message.is_some() && held.list.version - after < self.config.page_max as u64 {
                message = held.delta(id, after.saturating_sub(1), &self.config).or(message);
            }
            for peer in &self.peers {
                send(&Peer::DataCenter(*peer), message.clone(), effects);
            }
        } else {
            send(&Peer::Node(gateway.clone()), message, effects);
        }
    }

    fn send_digests(&mut self, mut random: u64, effects: &mut Vec<Effect>) {
        self.lists.entry(self.own.clone()).or_default().heartbeat += 1;
        let mut recipients = Vec::new();
        if self.is_gateway() {
            let mut candidates = self.peers.clone();
            while recipients.len() < self.config.fanout && !candidates.is_empty() {
                let count = candidates.len() as u64;
                let index = usize::try_from(random % count).unwrap_or(0);
                recipients.push(Peer::DataCenter(candidates.swap_remove(index)));
                random /= count;
            }
        } else {
            recipients.extend(self.gateway.clone().map(Peer::Node));
        }
        for to in recipients {
            let shared =
                |(id, held): &(&ListId, &Held)| !held.expired && (self.is_gateway() || **id == self.own);
            let lists = self.lists.iter().filter(shared);
            let digest = lists.map(|(id, held)| held.summary(id)).collect();
            send(&to, Some(Message::Digest(digest)), effects);
        }
    }

    fn expire(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let own = &self.own;
        let expiry_ms = self.config.expiry_ms;
        self.lists.retain(|id, held| {
            let silent_ms = now.since_ms(held.heard_at);
            if id == own || silent_ms < expiry_ms {
                return true;
            }
            held.expired = true;
            let list = std::mem::take(&mut held.list);
            if id.data_center != own.data_center {
                let difference = Difference {
                    opened: Vec::new(),
                    closed: list.sessions().map(|session| session.id).collect(),
                };
                import(id, difference, effects);
            }
            silent_ms < expiry_ms * EXPIRED_KEPT_PERIODS
        });
    }

    fn receive(&mut self, now: Moment, from: &Peer, message: Message, effects: &mut Vec<Effect>) {
        let config = self.config;
        match message {
            Message::Request {
                list,
                version,
                cursor,
            } => send(from, self.respond(&list, version, cursor), effects),
            _ if !self.is_gateway() => {}
            Message::Digest(summaries) => {
                self.request_missing(now, from, &summaries, effects);
                if let Peer::DataCenter(peer) = from {
                    self.repair(*peer, &summaries, effects);
                }
            }
            Message::Delta(summary, delta) => {
                let apply = |list: &mut List| list.apply_delta(delta, &config);
                self.update(now, from, &summary, apply, effects);
            }
            Message::Page(summary, page) => {
                let apply = |list: &mut List| list.apply_page(page, &config);
                self.update(now, from, &summary, apply, effects);
            }
        }
    }

    fn respond(&self, id: &ListId, version: u64, cursor: Option<u64>) -> Option<Message> {
        let held = self.lists.get(id)?;
        let page = match cursor {
            Some(after) => held.list.page(version, after, &self.config),
            None if version < held.list.floor => held.list.page(held.list.version, 0, &self.config),
            None => return held.delta(id, version, &self.config),
        };
        Some(Message::Page(held.summary(id), page?))
    }

    /// Records a list's heartbeat. Returns the copy, unless the list has expired or is not accepted from this
    /// sender.
    fn hear(&mut self, now: Moment, from: &Peer, summary: &Summary) -> Option<&mut Held> {
        let id = &summary.list;
        let is_accepted = match from {
            Peer::DataCenter(sender) => self.peers.contains(sender) && self.peers.contains(&id.data_center),
            Peer::Node(node) => !self.is_foreign(id) && id.node == *node && *id != self.own,
        };
        let has_room = self.lists.len() < self.config.lists_max || self.lists.contains_key(id);
        if !is_accepted || !has_room {
            return None;
        }
        let held = self.lists.entry(id.clone()).or_insert_with(|| Held {
            heard_at: now,
            ..Held::default()
        });
        if summary.heartbeat > held.heartbeat {
            held.heartbeat = summary.heartbeat;
            held.heard_at = now;
            held.expired = false;
        }
        (!held.expired).then_some(held)
    }

    /// Requests the changes that a response to this node's digests would not bring.
    fn request_missing(&mut self, now: Moment, from: &Peer, digest: &[Summary], effects: &mut Vec<Effect>) {
        let config = self.config;
        for summary in digest {
            let Some(held) = self.hear(now, from, summary) else {
                continue;
            };
            let is_repaired = matches!(from, Peer::DataCenter(_))
                && held.list.cursor.is_none()
                && is_repairable(summary, held.list.version, &config);
            if held.is_behind(summary) && !is_repaired {
                send(from, held.request(now, &summary.list, &config), effects);
            }
        }
    }

    /// Responds to a digest with the changes that its sender lacks.
    fn repair(&self, peer: DataCenterNumber, digest: &[Summary], effects: &mut Vec<Effect>) {
        let theirs: BTreeMap<&ListId, &Summary> =
            digest.iter().map(|summary| (&summary.list, summary)).collect();
        for (id, held) in self.lists.iter().filter(|(id, _)| id.data_center != peer) {
            let version = match theirs.get(id) {
                Some(summary) if !summary.complete => continue,
                Some(summary) => summary.version,
                None => 0,
            };
            if is_repairable(&held.summary(id), version, &self.config) {
                send(
                    &Peer::DataCenter(peer),
                    held.delta(id, version, &self.config),
                    effects,
                );
            }
        }
    }

    fn update(
        &mut self,
        now: Moment,
        from: &Peer,
        summary: &Summary,
        apply: impl FnOnce(&mut List) -> Option<Difference>,
        effects: &mut Vec<Effect>,
    ) {
        let config = self.config;
        let id = &summary.list;
        let Some(held) = self.hear(now, from, summary) else {
            return;
        };
        let before = held.list.version;
        let Some(difference) = apply(&mut held.list) else {
            return;
        };
        held.requested_until = now;
        if held.is_behind(summary) {
            send(from, held.request(now, id, &config), effects);
        }
        if self.is_foreign(id) {
            import(id, difference, effects);
        } else {
            self.push(id, before, effects);
        }
    }
}

/// Whether the holder of a copy responds with a delta to a digest that lists `version`.
fn is_repairable(copy: &Summary, version: u64, config: &Config) -> bool {
    version >= copy.floor && copy.version.saturating_sub(version) <= config.repair_max
}

fn send(to: &Peer, message: Option<Message>, effects: &mut Vec<Effect>) {
    let to = to.clone();
    effects.extend(message.map(|message| Effect::Send { to, message }));
}

fn import(id: &ListId, Difference { opened, closed }: Difference, effects: &mut Vec<Effect>) {
    if !opened.is_empty() || !closed.is_empty() {
        let list = id.clone();
        effects.push(Effect::Import { list, opened, closed });
    }
}
