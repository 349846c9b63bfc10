//! The network between nodes: ordered streams that can break, and single messages that can be lost,
//! duplicated or reordered.

use rand::Rng;
use tim_core::engine::{Input, PeerMessage};

use crate::event::{Event, NodeIndex};
use crate::node::Status;
use crate::options::{MILLISECOND, SECOND};
use crate::world::World;

/// Percentage of presence changes that reach the secondary replica late, by up to [`LATE_MAX`]. That delay is
/// longer than most lookups after a login, and far shorter than a registry repair.
const LATE_CHANGES: u32 = 20;
const LATE_MAX: u64 = SECOND;

/// One direction of a link.
#[derive(Debug, Clone, Copy, Default)]
struct Stream {
    /// Incremented whenever the stream breaks. Messages sent under an older epoch are lost.
    epoch: u64,
    /// Arrival time of the last message, which keeps the stream in order.
    last_arrival: u64,
    /// Whether a notification of a break is already scheduled for the sender.
    telling: bool,
}

pub(crate) struct Network {
    count: usize,
    streams: Vec<Stream>,
    cut: Vec<bool>,
    /// The link that is currently slow in both directions, and its added latency.
    slow: Option<(NodeIndex, NodeIndex, u64)>,
}

impl Network {
    pub(crate) fn new(count: usize) -> Self {
        Self {
            count,
            streams: vec![Stream::default(); count * count],
            cut: vec![false; count * count],
            slow: None,
        }
    }

    pub(crate) fn is_cut(&self, one: NodeIndex, other: NodeIndex) -> bool {
        self.cut[one * self.count + other]
    }

    pub(crate) fn set_cut(&mut self, one: NodeIndex, other: NodeIndex, cut: bool) {
        self.cut[one * self.count + other] = cut;
        self.cut[other * self.count + one] = cut;
    }

    pub(crate) fn set_slow(&mut self, one: NodeIndex, other: NodeIndex, by: u64) {
        self.slow = Some((one, other, by));
    }

    fn slowness(&self, from: NodeIndex, to: NodeIndex) -> u64 {
        match self.slow {
            Some((one, other, by)) if (from, to) == (one, other) || (from, to) == (other, one) => by,
            _ => 0,
        }
    }

    fn stream(&mut self, from: NodeIndex, to: NodeIndex) -> &mut Stream {
        &mut self.streams[from * self.count + to]
    }
}

impl World {
    pub(crate) fn send(&mut self, from: NodeIndex, to: NodeIndex, message: PeerMessage) {
        let unreachable = self.network.is_cut(from, to) || self.nodes[to].status == Status::Down;
        if message.lane().is_none() {
            self.send_alone(from, to, unreachable, message);
        } else if unreachable {
            self.tell_of_break(from, to, SECOND);
        } else {
            let latency = self.latency(from, to);
            self.send_in_order(from, to, latency, message);
        }
    }

    fn send_in_order(&mut self, from: NodeIndex, to: NodeIndex, latency: u64, message: PeerMessage) {
        let boot = self.nodes[to].boot;
        let earliest = self.now + latency;
        let stream = self.network.stream(from, to);
        stream.last_arrival = stream.last_arrival.max(earliest);
        let at = stream.last_arrival;
        let epoch = Some(stream.epoch);
        self.queue.push(
            at,
            Event::Peer {
                from,
                to,
                epoch,
                boot,
                message,
            },
        );
    }

    fn send_alone(&mut self, from: NodeIndex, to: NodeIndex, unreachable: bool, message: PeerMessage) {
        if unreachable && self.chance(0.5) {
            // The connection is refused; otherwise the call times out.
            return self.post(from, Input::SendFailed(self.names[to].clone(), message));
        }
        if unreachable || (self.storm && self.chance(0.03)) {
            return;
        }
        let has_entries = matches!(&message, PeerMessage::Deliver(_));
        let lost_share = self.options.lost_deliveries().filter(|_| has_entries);
        if lost_share.is_some_and(|share| self.chance(share)) {
            // The journal repairs it within the latency that is allowed without faults.
            if !self.options.reads_journals() {
                self.checker.record_fault(self.now, self.now + MILLISECOND);
            }
            return;
        }
        let boot = self.nodes[to].boot;
        let latency = self.latency(from, to) + self.lag(&message);
        let twice = self.storm && self.chance(0.02);
        let again = twice.then(|| latency + self.latency(from, to));
        for after in again.into_iter().chain([latency]) {
            let event = Event::Peer {
                from,
                to,
                epoch: None,
                boot,
                message: message.clone(),
            };
            self.later(after, event);
        }
    }

    /// Drops the stream messages in flight between two nodes. Both ends notice after a delay.
    pub(crate) fn break_streams(&mut self, one: NodeIndex, other: NodeIndex, slowest: u64) {
        for (from, to) in [(one, other), (other, one)] {
            self.network.stream(from, to).epoch += 1;
            self.tell_of_break(from, to, slowest);
        }
    }

    fn tell_of_break(&mut self, from: NodeIndex, to: NodeIndex, slowest: u64) {
        if !std::mem::replace(&mut self.network.stream(from, to).telling, true) {
            let after = self.between(10 * MILLISECOND, slowest);
            let boot = self.nodes[from].boot;
            self.later(
                after,
                Event::StreamBroken {
                    at: from,
                    boot,
                    node: to,
                },
            );
        }
    }

    pub(crate) fn peer_arrived(
        &mut self,
        from: NodeIndex,
        to: NodeIndex,
        epoch: Option<u64>,
        boot: u64,
        message: PeerMessage,
    ) {
        let lost = self.nodes[to].boot != boot
            || self.nodes[to].status == Status::Down
            || self.network.is_cut(from, to)
            || epoch.is_some_and(|epoch| self.network.stream(from, to).epoch != epoch);
        if lost {
            return;
        }
        if self.nodes[to].status == Status::Stopped {
            self.nodes[to].held_up.push(Event::Peer {
                from,
                to,
                epoch,
                boot,
                message,
            });
            return;
        }
        self.trace.note(&[1, self.now, from as u64, to as u64]);
        self.trace
            .line(self.now, || format!("n{from}->n{to} {message:?}"));
        self.post(to, Input::Received(self.names[from].clone(), message));
    }

    pub(crate) fn stream_broke(&mut self, at: NodeIndex, boot: u64, node: NodeIndex) {
        self.network.stream(at, node).telling = false;
        if self.nodes[at].boot != boot || self.nodes[at].status == Status::Down {
            return;
        }
        if self.nodes[at].status == Status::Stopped {
            self.nodes[at]
                .held_up
                .push(Event::StreamBroken { at, boot, node });
            return;
        }
        self.trace.note(&[2, self.now, at as u64, node as u64]);
        self.trace
            .line(self.now, || format!("n{at}: stream to n{node} broke"));
        self.post(at, Input::StreamBroken(self.names[node].clone()));
    }

    /// Draws the extra delay of a presence change on its way to a replica.
    fn lag(&mut self, message: &PeerMessage) -> u64 {
        let may = self.options.has_lagging_replicas() && matches!(message, PeerMessage::Replicate(_));
        if may && self.random.random_range(0..100) < LATE_CHANGES {
            self.between(MILLISECOND, LATE_MAX)
        } else {
            0
        }
    }

    /// Draws a link latency: usually under a millisecond, occasionally up to 200 ms more.
    fn latency(&mut self, from: NodeIndex, to: NodeIndex) -> u64 {
        let base = self.network.slowness(from, to) + self.random.random_range(100..900);
        match self.random.random_range(0..100) {
            0 => base + self.random.random_range(0..200 * MILLISECOND),
            1..=9 => base + self.random.random_range(0..20 * MILLISECOND),
            _ => base,
        }
    }
}
