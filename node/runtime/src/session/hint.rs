//! A `typing` or `read` event for the sessions of this node, encoded once per encoding regardless of their number.

use super::Relayed;
use bytes::Bytes;
use std::sync::OnceLock;
use tim_wire::complete::{TimEvent, TimResponse, event, response_frame};
use tim_wire::{Encoding, WireStruct as _};

/// An event that is frequent and not urgent, and its cached encodings.
#[derive(Debug)]
pub struct Hint {
    response: Box<TimResponse>,
    thrift: OnceLock<Bytes>,
    json: OnceLock<Bytes>,
}

impl Hint {
    /// Returns `None` for any other content.
    pub(crate) fn of(relayed: &Relayed) -> Option<Self> {
        let Relayed::Event(payload) = relayed else {
            return None;
        };
        let event = TimEvent::decode_payload(payload, Encoding::Thrift).ok()?;
        [event::TYPING, event::READ]
            .contains(&event.kind.as_str())
            .then(|| Self {
                response: Box::new(TimResponse {
                    event: Some(event),
                    ..TimResponse::default()
                }),
                thrift: OnceLock::new(),
                json: OnceLock::new(),
            })
    }

    /// Returns the frame that a client receives.
    pub fn frame(&self, encoding: Encoding) -> Bytes {
        let frame = match encoding {
            Encoding::Thrift => &self.thrift,
            Encoding::Json => &self.json,
        };
        frame
            .get_or_init(|| response_frame(&self.response, encoding))
            .clone()
    }
}
