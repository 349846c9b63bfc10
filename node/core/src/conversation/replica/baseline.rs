//! Baselines: snapshots that replace events which the sender's retention has deleted and the receiver lacks.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::event::MAX_WRITES;
use super::{EventRef, Floor, Replica, Replicated, Write};
use crate::conversation::{Operation, Pins, Room, RoomMember, RoomOperation, Submission};
use crate::id::{AccountId, ContentHash, ConversationId, DeviceClass, MessageKey, Mid};

/// One part of a baseline.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Baseline {
    /// The sender's floor in the last part; empty in the parts before it.
    pub floor: Floor,
    /// The sender's heads that `floor` covers.
    pub heads: Vec<EventRef>,
    /// Register values with the events that wrote them. They concern at most one room member.
    pub writes: Vec<(EventRef, Write)>,
    /// See [`Replica::parties`]. They travel as the submission's sender and peer.
    #[serde(skip)]
    parties: Option<(AccountId, AccountId)>,
}

impl Baseline {
    /// Returns all registers of a member's row, unless no event has changed it.
    #[must_use]
    pub fn of_member(member: &RoomMember) -> Option<Self> {
        Self::of_pins(member).or_else(|| {
            Some(Self {
                writes: member.registers?.stamped(&member.account).into(),
                ..Self::default()
            })
        })
    }

    /// Returns the part that carries the pins. They have their own stamps, so the write gets a fixed one. It
    /// must not be the default stamp, which digests omit.
    fn of_pins(member: &RoomMember) -> Option<Self> {
        let stamp = EventRef {
            mid: Mid(1),
            ..EventRef::default()
        };
        (member.pins != Pins::default()).then(|| Self {
            writes: vec![(stamp, Write::Pins(member.pins.clone()))],
            ..Self::default()
        })
    }

    /// Wraps this part in a submission. `key` must be random.
    #[must_use]
    pub fn into_submission(
        mut self,
        conversation: ConversationId,
        is_room: bool,
        key: MessageKey,
    ) -> Submission {
        let parties = self.parties.take();
        let operation = match parties {
            _ if is_room => Operation::Room(RoomOperation::Restate),
            Some(_) => Operation::AddFriend,
            None => Operation::System,
        };
        let (sender, peer) = parties.unwrap_or_else(|| (AccountId::system(), AccountId::system()));
        Submission {
            key,
            conversation,
            sender,
            peer,
            sender_class: DeviceClass(0),
            operation,
            client_id: None,
            content_hash: ContentHash::default(),
            attempt: 1,
            vouched: false,
            key_epoch: None,
            body: Bytes::new(),
            replicated: Some(Arc::new(Replicated::Baseline(self))),
            federated: None,
            claim: None,
        }
    }
}

impl Submission {
    /// Returns the part that enables encryption. It follows the conversation's own registers, both in a
    /// baseline and in a repair by the sweep. `key` must be random.
    #[must_use]
    pub fn encryption_baseline(conversation: ConversationId, is_room: bool, key: MessageKey) -> Self {
        let operation = if is_room {
            Operation::Room(RoomOperation::Encrypt)
        } else {
            Operation::Encrypt
        };
        Self::key_baseline(conversation, operation, Bytes::new(), key)
    }

    /// Returns a part of an encrypted conversation's baseline: the [`Operation::on_keys`] with its body,
    /// which follows the first part. `key` must be random.
    #[must_use]
    pub fn key_baseline(
        conversation: ConversationId,
        operation: Operation,
        body: Bytes,
        key: MessageKey,
    ) -> Self {
        Self {
            operation,
            body,
            ..Baseline::default().into_submission(conversation, false, key)
        }
    }
}

impl Replica {
    /// Returns the first parts of a baseline: the conversation's own registers. Send
    /// [`Self::member_baseline`] for each member row after them, and [`Self::floor_baseline`] last.
    #[must_use]
    pub fn baseline(&self, room: Option<&Room>) -> Vec<Baseline> {
        match room {
            Some(_) => self.register_parts(room),
            None => vec![Baseline {
                parties: self.parties.clone(),
                ..self.deleted_writes(self.registers.of_friendship())
            }],
        }
    }

    /// Returns all of the conversation's own registers as parts of a baseline.
    #[must_use]
    pub fn register_parts(&self, room: Option<&Room>) -> Vec<Baseline> {
        let writes = match room {
            Some(room) => self.registers.of_room(room),
            None => self.registers.of_friendship().collect(),
        };
        let part = |writes: &[(EventRef, Write)]| Baseline {
            writes: writes.to_vec(),
            parties: self.parties.clone(),
            ..Baseline::default()
        };
        writes.chunks(MAX_WRITES).map(part).collect()
    }

    /// Returns the part of a baseline for one member's row, unless the remaining events write all of its
    /// registers.
    #[must_use]
    pub fn member_baseline(&self, member: &RoomMember) -> Option<Baseline> {
        Baseline::of_pins(member).or_else(|| {
            let baseline = self.deleted_writes(member.registers?.stamped(&member.account));
            (!baseline.writes.is_empty()).then_some(baseline)
        })
    }

    /// Returns the last part of a baseline.
    #[must_use]
    pub fn floor_baseline(&self) -> Baseline {
        let heads = self.heads.iter().filter(|head| self.floor.covers(head.mid));
        Baseline {
            floor: self.floor.clone(),
            heads: heads.copied().collect(),
            ..Baseline::default()
        }
    }

    /// Keeps only the writes of deleted events. Later writes travel with their events, so that members join
    /// and leave at the right entries.
    fn deleted_writes(&self, writes: impl IntoIterator<Item = (EventRef, Write)>) -> Baseline {
        let is_deleted = |(stamp, _): &(EventRef, Write)| self.floor.covers(stamp.mid);
        Baseline {
            writes: writes.into_iter().filter(is_deleted).collect(),
            ..Baseline::default()
        }
    }

    /// Counts the events below a baseline's floor as present. `is_stored` is called for the baseline's heads.
    pub(in crate::conversation) fn adopt_floor(
        &mut self,
        baseline: &Baseline,
        is_stored: impl Fn(EventRef) -> bool,
    ) {
        // The sender holds a descendant of every event that it has deleted, except of its heads.
        self.heads
            .retain(|head| !baseline.floor.covers(head.mid) || baseline.heads.contains(head));
        for head in &baseline.heads {
            if !is_stored(*head) && !self.floor.covers(head.mid) {
                self.advance(*head, &[]);
            }
        }
        baseline.floor.mids().for_each(|mid| self.floor.raise(mid));
    }
}
