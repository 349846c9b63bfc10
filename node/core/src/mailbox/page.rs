//! Reading a mailbox page by page, for clients and for other data centres.

use serde::{Deserialize, Serialize};

use super::{Entry, Mailbox, MailboxId, Position, Stamp};

/// The most entries in a page.
pub const PAGE_ENTRIES: usize = 64;
/// The most bytes of entries in a page.
pub const PAGE_BYTES: u64 = 64 << 10;

/// The maximum number of logs in a reader's position that have not been replicated here yet.
const UNKNOWN_LOGS_MAX: usize = 8;

/// A part of one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    /// The log.
    pub origin: u8,
    /// Exclusive lower bound.
    pub after: u64,
    /// Inclusive upper bound.
    pub through: u64,
}

/// The first entries after a position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The state that was read with them.
    pub mailbox: Mailbox,
    /// The position before the first entry.
    pub start: Position,
    /// The position after the last.
    pub end: Position,
    /// The entries, in the order of their stamps.
    pub entries: Vec<Entry>,
    /// Whether another page follows.
    pub more: bool,
    /// Whether entries after the requested position are gone.
    pub truncated: bool,
}

impl Page {
    /// Returns a page without entries yet.
    #[must_use]
    pub fn begin(mailbox: Mailbox, position: &Position) -> Self {
        let is_known = |stamp: &Stamp| mailbox.logs.contains_key(&stamp.origin);
        let unknown = position.stamps().filter(|stamp| !is_known(stamp));
        let floors = mailbox.position(|log| log.floor);
        let start: Position = (position.stamps().filter(is_known))
            .chain(unknown.take(UNKNOWN_LOGS_MAX))
            .chain(floors.stamps())
            .collect();
        Self {
            truncated: !position.covers(&floors),
            end: start.clone(),
            start,
            entries: Vec::new(),
            more: false,
            mailbox,
        }
    }

    /// Returns the parts of the logs that may have entries after the start.
    pub fn unread(&self) -> impl Iterator<Item = Span> {
        let spans = self.mailbox.logs.iter().map(|(&origin, log)| Span {
            origin,
            after: self.start.get(origin).max(log.cleared),
            through: log.head,
        });
        spans.filter(|span| span.after < span.through)
    }

    /// Adds the next entry. One that cannot be read counts as gone.
    pub fn push(&mut self, stamp: Stamp, data: Option<bytes::Bytes>) {
        self.end.advance(stamp);
        self.truncated |= data.is_none();
        self.entries.extend(data.map(|data| Entry { stamp, data }));
    }
}

/// Returns how many entries of these sizes make a page.
pub fn page_length(sizes: impl Iterator<Item = u64>) -> usize {
    let mut total = 0;
    let fitting = sizes.take(PAGE_ENTRIES).take_while(|size| {
        total += size;
        total <= PAGE_BYTES
    });
    fitting.count()
}

/// A mailbox's state and some of its entries, on their way to another data centre.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shipment {
    pub id: MailboxId,
    /// The sender's state.
    pub mailbox: Mailbox,
    /// The entries directly follow this position.
    pub after: Position,
    pub entries: Vec<Entry>,
}

impl Shipment {
    /// Returns a shipment without entries.
    #[must_use]
    pub fn of_state(id: MailboxId, mailbox: Mailbox) -> Self {
        Self {
            id,
            mailbox,
            after: Position::default(),
            entries: Vec::new(),
        }
    }

    /// Returns a shipment of a page.
    #[must_use]
    pub fn of_page(id: MailboxId, page: Page) -> Self {
        Self {
            id,
            mailbox: page.mailbox,
            after: page.start,
            entries: page.entries,
        }
    }

    /// Encodes it for the link.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        // These types always serialise; an empty result would be refused as malformed.
        postcard::to_stdvec(self).unwrap_or_default()
    }

    /// Decodes the result of [`Self::encode`]. Returns `None` if it is malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}
