//! A cache of the payloads that the node has recently encoded, so that the recipients of an entry share one
//! per form.
//!
//! An entry is identified by its allocation, which its recipients share. A later version of the same message,
//! such as an erased one, is another allocation, so nothing needs invalidating.

use bytes::Bytes;
use parking_lot::Mutex;
use smallvec::SmallVec;
use std::sync::{Arc, Weak};
use tim_core::conversation::Entry;
use tim_core::id::ConversationId;
use tim_wire::Encoding;

/// The largest body and the number of slots of each size class. A class holds up to 2 MiB of bodies.
const CLASSES: [(usize, usize); 3] = [(1 << 10, 2_048), (32 << 10, 64), (1 << 20, 2)];

/// A client's encoding and size limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Form {
    /// Chosen at login.
    pub(crate) encoding: Encoding,
    /// Largest frame that it accepts.
    pub(crate) frame_bytes_max: usize,
    /// Largest text or binary field that it decodes.
    pub(crate) field_bytes_max: usize,
}

/// A direct-mapped cache: an entry evicts the one that was in its slot.
#[derive(Debug)]
pub(crate) struct Payloads([Box<[Mutex<Slot>]>; CLASSES.len()]);

#[derive(Debug, Default)]
struct Slot {
    /// Keeps the address from being reused, but not the entry's content.
    entry: Weak<Entry>,
    payloads: SmallVec<[(Form, Bytes); 1]>,
}

impl Default for Payloads {
    fn default() -> Self {
        Self(CLASSES.map(|(_, slots)| (0..slots).map(|_| Mutex::default()).collect()))
    }
}

impl Payloads {
    /// Passes an entry's payload to `frame`, and calls `encode` unless it is cached. Other recipients wait
    /// meanwhile, because they would do the same work.
    pub(crate) fn with<T, E>(
        &self,
        (conversation, entry): (ConversationId, &Arc<Entry>),
        form: Form,
        encode: impl FnOnce() -> Result<Bytes, E>,
        frame: impl FnOnce(&[u8]) -> T,
    ) -> Result<T, E> {
        let Some(slot) = self.slot(conversation, entry) else {
            return Ok(frame(&encode()?));
        };
        let mut slot = slot.lock();
        if slot.entry.as_ptr() != Arc::as_ptr(entry) {
            slot.entry = Arc::downgrade(entry);
            slot.payloads.clear();
        }
        if let Some((_, payload)) = slot.payloads.iter().find(|(known, _)| *known == form) {
            return Ok(frame(payload));
        }
        let payload = encode()?;
        let framed = frame(&payload);
        slot.payloads.push((form, payload));
        Ok(framed)
    }

    /// Consecutive entries of a conversation have consecutive slots, so they do not evict each other.
    fn slot(&self, conversation: ConversationId, entry: &Entry) -> Option<&Mutex<Slot>> {
        let class = CLASSES.iter().position(|(bytes, _)| entry.body.len() <= *bytes)?;
        let (_, count) = CLASSES[class];
        let first = u64::from_le_bytes(*conversation.0.first_chunk()?);
        let index = first.wrapping_add(entry.seq.0) % count as u64;
        self.0[class].get(usize::try_from(index).ok()?)
    }
}
