//! The context that the parts of the machine share while one event is handled.

use super::{Config, Effect, Message, audience};
use crate::backoff::Backoff;
use crate::id::{NodeName, VirtualRoomId};
use crate::placement::{self, SHARD_REPLICAS};
use crate::time::Moment;
use crate::view::View;
use smallvec::SmallVec;

/// The longest timeout, as a multiple of [`Config::answer_timeout_ms`].
const TIMEOUT_FACTOR_MAX: u64 = 4;

/// The relay of a room and its backup.
pub(super) type Owners = SmallVec<[NodeName; SHARD_REPLICAS]>;

/// The context of one event.
pub(super) struct EventContext<'a> {
    pub(super) now: Moment,
    pub(super) name: &'a NodeName,
    pub(super) view: &'a View,
    pub(super) config: &'a Config,
    /// Whether the view has been stable long enough for rooms to have reached their new nodes.
    pub(super) settled: bool,
    /// Whether the view has been stable so long that a room which its two nodes do not know exists on no
    /// node.
    pub(super) stands: bool,
    /// Messages from this node to itself, which are handled before the next event.
    pub(super) own: &'a mut Vec<Message>,
    pub(super) effects: &'a mut Vec<Effect>,
}

impl EventContext<'_> {
    pub(super) fn send(&mut self, to: &NodeName, message: Message) {
        if to == self.name {
            self.own.push(message);
        } else {
            self.effects.push(Effect::Send {
                to: to.clone(),
                message,
            });
        }
    }

    pub(super) fn audience_effect(&mut self, effect: audience::Effect) {
        self.effects.push(Effect::Audience(effect));
    }

    pub(super) fn owners(&self, room: &VirtualRoomId) -> Owners {
        placement::virtual_room_owners(room, self.view)
    }
}

/// Tracks which of a room's two nodes is the target, and which have reported that they do not know the room.
#[derive(Debug, Default)]
pub(super) struct RelayTarget {
    pub(super) target: Option<NodeName>,
    without: SmallVec<[NodeName; SHARD_REPLICAS]>,
    /// The number of failovers since the last response.
    hops: usize,
}

impl RelayTarget {
    /// Resets the target to the relay.
    pub(super) fn begin(&mut self, room: &VirtualRoomId, turn: &EventContext<'_>) {
        *self = Self {
            target: turn.owners(room).first().cloned(),
            ..Self::default()
        };
    }

    pub(super) fn is(&self, node: &NodeName) -> bool {
        self.target.as_ref() == Some(node)
    }

    /// Returns the target's timeout. It doubles once both nodes have failed to respond, because they are then
    /// more likely slow than gone, and each failover resends everything.
    pub(super) fn timeout_ms(&self, config: &Config) -> u64 {
        let first_ms = config.answer_timeout_ms;
        let doublings = u32::try_from(self.hops.saturating_sub(1)).unwrap_or(u32::MAX);
        Backoff::from_millis(first_ms, first_ms.saturating_mul(TIMEOUT_FACTOR_MAX)).delay_ms(doublings)
    }

    /// Records a response.
    pub(super) fn answered(&mut self) {
        self.hops = 0;
        self.without.clear();
    }

    /// Fails over from an unresponsive target to the other node. Returns whether to send at once, which is
    /// `false` once both have been tried.
    pub(super) fn pass_over(&mut self, room: &VirtualRoomId, turn: &EventContext<'_>) -> bool {
        let owners = turn.owners(room);
        if turn.config.mutations.keep_to_relay() {
            return false;
        }
        let other = owners.iter().find(|owner| !self.is(owner));
        self.target = other.or_else(|| owners.first()).cloned();
        self.hops += 1;
        self.hops < owners.len()
    }

    /// Switches from a target that does not know the room to the other node. Returns `false` if neither knows
    /// it.
    pub(super) fn unknown(&mut self, room: &VirtualRoomId, turn: &EventContext<'_>) -> bool {
        if let Some(target) = self.target.take() {
            self.without.push(target);
        }
        let owners = turn.owners(room);
        self.target = owners.into_iter().find(|owner| !self.without.contains(owner));
        if self.target.is_none() {
            self.begin(room, turn);
            return false;
        }
        true
    }
}
