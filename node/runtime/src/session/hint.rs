//! A `typing`, `read`, `changed` or `pins` event for the sessions of this node, encoded once per form
//! regardless of their number.

use super::{Relayed, Typed};
use bytes::Bytes;
use smallvec::{SmallVec, smallvec};
use std::sync::OnceLock;
use tim_core::id::{AccountId, RoomId};
use tim_core::placement;
use tim_wire::extension::{TimEvent, TimResponse, event, response_frame};
use tim_wire::{Encoding, WireStruct as _};

/// An event and its cached encodings.
#[derive(Debug)]
pub struct Hint {
    pub(super) event: TimEvent,
    /// Set for `typing`.
    pub typed: Option<Typed>,
    /// By encoding, and by whether a batch is split.
    frames: [[OnceLock<SmallVec<[Bytes; 1]>>; 2]; 2],
}

impl Hint {
    /// Returns `None` for any other content.
    pub(crate) fn of(relayed: &Relayed) -> Option<Self> {
        let (payload, typed_at_ns) = match relayed {
            Relayed::Event(payload) => (payload, None),
            Relayed::Typing(payload, at_ns) => (payload, Some(*at_ns)),
            _ => return None,
        };
        let event = TimEvent::decode_payload(payload, Encoding::Thrift).ok()?;
        let typed = typed_at_ns.and_then(|at_ns| {
            let typist = AccountId::new(event.account.as_ref()?).ok()?;
            let room = event.room.as_ref().and_then(|room| RoomId::new(room).ok());
            Some(Typed::new(
                &typist,
                room.as_ref().map(placement::room_conversation),
                at_ns,
            ))
        });
        let is_shared =
            [event::TYPING, event::READ, event::CHANGED, event::PINS].contains(&event.kind.as_str());
        is_shared.then(|| Self::new(event, typed))
    }

    pub(super) fn new(event: TimEvent, typed: Option<Typed>) -> Self {
        Self {
            event,
            typed,
            frames: Default::default(),
        }
    }

    /// Whether it is frequent and not urgent.
    pub(crate) fn may_wait(&self) -> bool {
        [event::TYPING, event::READ].contains(&self.event.kind.as_str())
    }

    /// Returns the frames that a client receives.
    pub fn frames(&self, encoding: Encoding, takes_batches: bool) -> &[Bytes] {
        let is_split = self.event.receipts.is_some() && !takes_batches;
        self.frames[usize::from(encoding == Encoding::Json)][usize::from(is_split)]
            .get_or_init(|| {
                let frame = |response: TimResponse| response_frame(&response, encoding);
                if is_split {
                    return self.event.single_reads().map(frame).collect();
                }
                let whole = TimResponse {
                    event: Some(self.event.clone()),
                    ..TimResponse::default()
                };
                smallvec![frame(whole)]
            })
            .as_slice()
    }
}
