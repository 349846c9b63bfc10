//! Replicates the conversations of one database to one peer: a data centre, or another cluster in a network.
//!
//! An *owed row* records the log entries of a conversation that the peer has not acknowledged. The
//! [`Shipper`] polls these rows, reads their events and sends them in [`Shipment`]s. A shipment ends with the
//! heads of the log at that position, and the peer responds with [`Answer::Present`] only if it has them. One
//! such response therefore acknowledges the whole log up to there, so lost, repeated or reordered shipments
//! are harmless, as is a second shipper.
//!
//! - **Local events** are sent at once, without waiting for earlier responses.
//! - **Foreign events** normally reach the peer from their origin. They are omitted, and after
//!   [`Config::relay_delay_ms`] their heads are *offered* in a shipment without events.
//! - After [`Answer::Missing`] the shipper sends the omitted events. If it omitted none, it rewinds the log,
//!   twice as far each time, and finally sends a baseline.
//! - A conversation that the peer rejects stays owed and is retried with backoff, while the others continue.
//!
//! Memory is bounded by the [`Config`], whatever the size of the backlog.

mod deferred;
mod machine;
mod progress;
#[cfg(test)]
mod tests;

use crate::backoff::Backoff;
use crate::conversation::{EventRef, Submission};
use crate::id::{ConversationId, Seq};

pub use machine::Shipper;

/// Identifies an [`Effect`] in the [`Event`] that reports its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// One of the two streams to the peer. Each has its own limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Stream {
    /// Conversations with a few recent unacknowledged entries.
    Live,
    /// All other conversations.
    Backlog,
}

/// An owed row: entries of a conversation that the peer has not acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Owed {
    pub conversation: ConversationId,
    /// The first owed entry. 0 requests a baseline and the whole log.
    pub first: Seq,
    /// The last owed entry.
    pub last: Seq,
    /// For how long the row has been owed, in milliseconds.
    pub age_ms: u64,
}

/// Which owed rows to list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scan {
    /// The most recently created rows.
    Newest,
    /// The next page of a scan over all rows, oldest first. The shell keeps the position, and starts again
    /// after a short page.
    Next,
}

/// Entries that the peer has acknowledged.
///
/// The owed row is left alone if its `first` is lower than `from`. Otherwise it is deleted if its `last` is
/// at most `through`, or else its `first` rises above `through`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settled {
    pub conversation: ConversationId,
    /// The row's `first` as last seen.
    pub from: Seq,
    /// The peer has the log up to here.
    pub through: Seq,
    /// The timestamp of the newest acknowledged event, in Unix nanoseconds. It bounds the age of the
    /// remaining entries.
    pub timestamp_ns: i64,
}

/// A part of a conversation's log, both ends included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogRange {
    pub conversation: ConversationId,
    pub from: Seq,
    pub to: Seq,
}

/// A stored event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEvent {
    /// The position in the local log.
    pub seq: Seq,
    /// The conversation's heads after it.
    pub heads: Vec<EventRef>,
    /// See [`EventRecord::to_submission`](crate::conversation::EventRecord::to_submission).
    pub submission: Submission,
}

/// The result of reading a [`LogRange`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Page {
    /// The first events at or after the range's start, in order. There is at least one; a byte limit may cut
    /// the range short.
    Events(Vec<LogEvent>),
    /// The log has no event at or after the range's start. Holds the conversation's current heads, if it
    /// exists.
    End(Vec<EventRef>),
    /// The read reached its byte limit before this range.
    Skipped,
    /// The conversation is in another database now, or its range is closed.
    Moved,
    /// A stored row is damaged.
    Unreadable,
}

/// Events of one conversation. Without events it is an offer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shipment {
    pub conversation: ConversationId,
    /// The receiver submits them in this order.
    pub events: Vec<Submission>,
    /// The heads that the receiver must have afterwards.
    pub heads: Vec<EventRef>,
}

/// The peer's response to a shipment or a baseline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// Every event is durable there, and every head is stored or at most the peer's floor.
    Present,
    /// A dependency or a head is missing.
    Missing,
    /// An event is malformed or does not fit the conversation. Holds the reason.
    Refused(String),
    /// The peer is temporarily unable to store it.
    Unavailable,
}

/// Why a conversation cannot be replicated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Blockage {
    /// See [`Answer::Refused`].
    #[error("the peer refused an event: {0}")]
    Refused(String),
    /// See [`Page::Unreadable`].
    #[error("a stored event is damaged")]
    Unreadable,
    /// The peer still lacks a dependency after a baseline and the whole log.
    #[error("the peer lacks an event that is not stored here")]
    Incomplete,
}

/// An input of the shipper. Results of requests that have timed out are ignored.
#[derive(Debug, Clone)]
pub enum Event {
    /// The result of [`Effect::List`].
    Listed(RequestId, Vec<Owed>),
    /// The result of [`Effect::Read`]: one page per range.
    Read(RequestId, Vec<Page>),
    /// The result of [`Effect::Send`], one answer per shipment, or of [`Effect::SendBaseline`], one answer.
    Answered(RequestId, Vec<Answer>),
    /// [`Effect::Settle`] has committed.
    Settled(RequestId),
    /// A request has failed.
    Failed(RequestId),
    /// A stream has broken, and its requests will not be answered.
    Disconnected(Stream),
    /// Rows have become owed; see [`Config::polls`].
    Owed,
    /// A deadline was reached.
    Timer,
}

/// An I/O operation that the shell performs for the shipper.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// List the peer's owed rows, up to the given limit.
    List(RequestId, Scan, usize),
    /// Read events, up to roughly the given total of body bytes. The first range returns one event whatever
    /// its size.
    Read(RequestId, Vec<LogRange>, usize),
    /// Send shipments, connecting first if necessary.
    Send(RequestId, Stream, Vec<Shipment>),
    /// Send all parts of a conversation's baseline, in order. A conversation without a floor has none and
    /// counts as present.
    SendBaseline(RequestId, ConversationId),
    /// Update the owed rows.
    Settle(RequestId, Vec<Settled>),
    /// Close an unresponsive stream.
    Disconnect(Stream),
    /// Report a conversation that stays owed.
    Blocked(ConversationId, Blockage),
}

/// The limits of one stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    /// Conversations in progress.
    pub conversations: usize,
    /// Events that are being read or await an answer.
    pub events: usize,
    /// Bytes of their bodies. One event may exceed it.
    pub bytes: usize,
}

/// Limits and intervals. Times are in milliseconds.
#[derive(Debug, Clone, Copy)]
pub struct Config {
    /// The limits of [`Stream::Live`].
    pub live: Window,
    /// The limits of [`Stream::Backlog`].
    pub backlog: Window,
    /// The most events of one conversation in a shipment.
    pub page_events: usize,
    /// The most events in one read, and so in one request to the peer.
    pub read_events: usize,
    /// The most bytes of bodies in one read.
    pub read_bytes: usize,
    /// The most rows in one list.
    pub list_rows: usize,
    /// If `false`, the shell reports new rows with [`Event::Owed`], and the shipper lists rows only when it
    /// expects some.
    pub polls: bool,
    /// The interval between lists of the newest rows. It grows by 1 ms per 20 rows found.
    pub poll_ms: u64,
    /// The poll interval after a second without rows.
    pub idle_poll_ms: u64,
    /// The pause between two scans over all rows.
    pub scan_ms: u64,
    /// The interval between updates of the owed rows.
    pub settle_ms: u64,
    /// How long to wait for the origin of a foreign event to deliver it, before offering it to the peer.
    pub relay_delay_ms: u64,
    /// Sends the foreign events of rooms at once, because their origin does not reach every peer.
    pub relays_rooms: bool,
    /// Rows older than this are backlog. A busy conversation also releases its place after this long if
    /// others are waiting.
    pub live_age_ms: u64,
    /// The timeout of a request.
    pub timeout_ms: u64,
    /// The timeout of a baseline, which has a part for each member of a room.
    pub baseline_timeout_ms: u64,
    /// The backoff after a failed request.
    pub retry: Backoff,
    /// The backoff for a conversation that is blocked or unavailable.
    pub deferral: Backoff,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            live: Window {
                conversations: 4_096,
                events: 4_096,
                bytes: 8 << 20,
            },
            backlog: Window {
                conversations: 4_096,
                events: 4_096,
                bytes: 8 << 20,
            },
            page_events: 256,
            read_events: 512,
            read_bytes: 1 << 20,
            list_rows: 1_024,
            polls: true,
            poll_ms: 15,
            idle_poll_ms: 50,
            scan_ms: 500,
            settle_ms: 100,
            relay_delay_ms: 500,
            relays_rooms: false,
            live_age_ms: 5_000,
            timeout_ms: 15_000,
            baseline_timeout_ms: 600_000,
            retry: Backoff::from_millis(50, 1_000),
            deferral: Backoff::from_millis(100, 10_000),
        }
    }
}
