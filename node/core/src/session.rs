//! Delivery to one session: which entries are sent, in which order, and how acknowledgements move its
//! cursors.
//!
//! For each conversation a session has a *position* (the last entry sent or skipped), the point up to which
//! the client has acknowledged without a gap, and the durable *cursor*. Entries are sent only in order, and
//! missing ones are fetched. The position starts at the cursor that came with a pushed message. Until the
//! first search for undelivered messages completes, it starts at the database's cursor instead, because a
//! pushed cursor may be older than the session.
//!
//! Memory is bounded: entries beyond the window of unacknowledged ones are not sent, and only a few hundred
//! are read ahead.

mod backlog;
mod conversation;
mod machine;
mod read_ahead;
#[cfg(test)]
mod tests;
mod unconfirmed;

use std::sync::Arc;

use crate::conversation::{Entry, SettledNotices};
use crate::id::{ConversationId, Mid, Seq};
use crate::mutation::Mutations;
use crate::slots::Slots;

pub use backlog::offline_frame_bytes;
pub use machine::Session;

/// The stored delivery state of a conversation, for the session's account and device class.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    pub conversation: ConversationId,
    /// All entries up to here are durably acknowledged.
    pub cursor: Seq,
    /// The cursor of a device that has acknowledged nothing. The entries up to here predate the account's
    /// membership.
    pub floor: Seq,
    /// The newest entry.
    pub head: Seq,
    /// The notices to skip. This applies only to those that predate the session: every device receives later
    /// ones.
    pub settled: SettledNotices,
}

/// An input of [`Session`].
#[derive(Debug, Clone)]
pub enum Event {
    /// The session is in the presence registry, possibly again. It searches the first time, and without a
    /// journal always.
    Registered,
    /// A home sent entries.
    Pushed {
        conversation: ConversationId,
        /// In order.
        entries: Vec<Arc<Entry>>,
        /// The delivery cursor as of the commit, if known.
        cursor: Option<Seq>,
    },
    /// The session's own submission was stored, and needs an echo (the acknowledgement of a send).
    Accepted {
        conversation: ConversationId,
        entry: Arc<Entry>,
        /// The delivery cursor as of the commit, if known.
        cursor: Option<Seq>,
        /// Whether the client resent an earlier submission. The repeat gets its own echo.
        repeated: bool,
    },
    /// The result of [`Effect::FetchEntries`].
    Fetched {
        /// The conversation's stored state.
        position: Position,
        /// The entries after the requested `seq` (or else after the cursor), in order and without gaps.
        entries: Vec<Arc<Entry>>,
        /// A range with no entry that is visible to the account. `entries` begin after its end. For a former
        /// member of a room, it can end after `position.head`.
        skip: Option<(Seq, Seq)>,
    },
    /// The result of [`Effect::FetchEntries`] for a client that accepts gaps and is far behind.
    Abridged {
        position: Position,
        /// Where the read began.
        after: Seq,
        /// In order. Those in between are skipped, and a [gap notice](Entry::is_gap) replaces the first that
        /// the client would have received.
        entries: Vec<Arc<Entry>>,
    },
    /// [`Effect::FetchEntries`] failed.
    FetchFailed(ConversationId),
    /// The result of [`Effect::FetchUndelivered`].
    Undelivered {
        /// If `all` was requested, **every** listed conversation that could be read. Otherwise those with
        /// `cursor < head`; others are harmless.
        positions: Vec<Position>,
        /// Whether every conversation could be read. If not, these are delivered and the search is repeated.
        complete: bool,
    },
    /// The positions of a running search that has yet to record its new device class. Their backlog is read
    /// meanwhile.
    FoundEarly(Vec<Position>),
    /// [`Effect::FetchUndelivered`] failed.
    UndeliveredFailed,
    /// A frame arrived from the client. Pass this before the event for the frame's content.
    Frame,
    /// [`Self::Frame`] on a busy node. A cursor that passes only the session's own echoes is saved with the
    /// next explicit acknowledgement, the next search, a drain or the end of the session.
    FrameUnderLoad,
    /// The client acknowledged a sync ID, or its connection returned the receipt that [`Effect::SendCopy`]
    /// requests.
    Confirmed(u32),
    /// The frame with this sync ID, and all later ones, are still queued for the client's connection. They
    /// cannot have been acknowledged, and resending them would not help. Pass this before [`Event::Timer`].
    Unwritten(u32),
    /// The node has yet to read some of the client's frames, which may be confirmations. Pass this before
    /// [`Event::Timer`].
    InputUnread,
    /// An entry exists that may be for this session. It reads the conversation, unless it knows of the entry.
    Head { conversation: ConversationId, seq: Seq },
    /// Like [`Self::Head`], in a conversation that may be suspended. Only a search checks that.
    UncheckedHead { conversation: ConversationId, seq: Seq },
    /// A delivered entry has erased another one, which is therefore not resent.
    Erased {
        conversation: ConversationId,
        /// The erased entry.
        mid: Mid,
    },
    /// The client closed its connection because a frame exceeded its size limit. The first entry that may
    /// have caused this counts as acknowledged. This is the session's last event.
    TooLarge,
    /// The client requested offline messages (command 17, or 0x11).
    OfflineRequested,
    /// Search the conversations in these slots for undelivered messages.
    Search(Arc<Slots>),
    /// The result of [`Effect::MoveCursor`]: the cursor's current value in the database.
    CursorMoved {
        conversation: ConversationId,
        cursor: Seq,
    },
    /// [`Effect::MoveCursor`] failed.
    CursorFailed(ConversationId),
    /// The database has lost commits of this conversation, typically in a failover to an asynchronous
    /// replica.
    CommitsLost(ConversationId),
    /// Any conversation may have lost commits. Delivery resumes at the stored cursors, after a search that
    /// begins within `check_after_ms`.
    Rewound { check_after_ms: u64 },
    /// The node is draining: send no new entries, but keep accepting acknowledgements.
    StopDelivery,
    /// The drain was cancelled: resume delivery.
    ResumeDelivery,
    /// A deadline was reached.
    Timer,
}

/// An I/O operation that the shell performs for [`Session`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Write one entry (command 90). With a sync ID, the client must acknowledge it. Without one, it is the
    /// echo of the client's submission.
    SendEntry {
        /// The ID that the client acknowledges.
        sync_id: Option<u32>,
        conversation: ConversationId,
        entry: Arc<Entry>,
    },
    /// Write an entry that another device of the account sent (command 90), in the form of an echo without a
    /// sync ID. Then request a receipt from the connection, which acknowledges `sync_id`. If no receipt
    /// comes, the entry is resent like any other.
    SendCopy {
        /// The ID that the receipt acknowledges.
        sync_id: u32,
        conversation: ConversationId,
        entry: Arc<Entry>,
    },
    /// Write a batch of offline messages (command 17).
    SendOffline {
        /// The ID that the client acknowledges.
        sync_id: u32,
        /// The entries, oldest first.
        entries: Vec<(ConversationId, Arc<Entry>)>,
    },
    /// Write the end of the offline messages (command 18).
    SendOfflineEnd,
    /// Read entries of a conversation under its fence, oldest first.
    FetchEntries {
        conversation: ConversationId,
        /// Read after this `seq`, or after the durable cursor if `None`.
        after: Option<Seq>,
        /// The maximum number of entries that are visible to the account.
        limit: u32,
    },
    /// Move the durable cursor to `to`, if it is still `from`.
    MoveCursor {
        conversation: ConversationId,
        from: Seq,
        to: Seq,
    },
    /// Read the account's list of conversations, and then the cursor and head of each within
    /// [`Session::search_scope`].
    FetchUndelivered {
        /// Whether all listed conversations are wanted, or only those with undelivered entries.
        all: bool,
    },
    /// Declare a rewind of the conversation's database, which has assigned a sequence number twice.
    ReportLoss(ConversationId),
}

/// Limits and timeouts of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Config {
    /// The largest window of unacknowledged entries. A session starts at `first_unconfirmed` and grows to
    /// this as the client acknowledges.
    pub max_unconfirmed: usize,
    /// The initial window, before the client has acknowledged anything.
    pub first_unconfirmed: usize,
    /// The maximum body bytes of unacknowledged entries. One entry is sent whatever its size.
    pub max_unconfirmed_bytes: usize,
    /// The maximum number of echoes that no frame from the client has followed yet. They use very little
    /// memory.
    pub max_unconfirmed_echoes: usize,
    /// The maximum number of echoes that wait for earlier entries. Further ones are written out of order.
    pub max_owed_echoes: usize,
    /// The maximum number of out-of-order entries that are kept while a gap is fetched. Each may take an
    /// equal share of `max_unconfirmed_bytes`.
    pub max_held: usize,
    /// Entries per fetch, unless it reads ahead.
    pub fetch_limit: u32,
    /// The maximum number of entries that are read before they can be sent.
    pub read_ahead: usize,
    /// The maximum body bytes of those entries.
    pub read_ahead_bytes: usize,
    /// How long they are kept, in milliseconds. Some deletions have no notice.
    pub read_ahead_ms: u64,
    /// Entries per offline batch.
    pub offline_batch: usize,
    /// The maximum bytes of an offline batch, including its frame, because some clients reject larger frames.
    /// One entry is sent whatever its size.
    pub offline_batch_bytes: usize,
    /// A frame is resent after this many milliseconds without an acknowledgement.
    pub confirm_timeout_ms: u64,
    /// The number of times that a frame is sent before the session gives up on it.
    pub max_sends: u32,
    /// How long after login the client may request offline messages before they are pushed, in milliseconds.
    pub offline_wait_ms: u64,
    /// How long a request for offline messages waits for the search, in milliseconds. Clients show no contact
    /// as online until the offline messages end. Entries that are found later are pushed.
    pub offline_search_ms: u64,
    /// The interval between checks for undelivered messages, in milliseconds. A check resumes the
    /// conversations that are behind.
    pub check_ms: u64,
    /// The interval between searches, in milliseconds. They find rows that no node has
    /// written.
    pub search_ms: u64,
    /// The timeout after which a database request is repeated, in milliseconds.
    pub answer_timeout_ms: u64,
    /// The delay before retrying a failed request, in milliseconds.
    pub retry_ms: u64,
    /// The longest backoff between searches for undelivered messages, in milliseconds. The backoff doubles,
    /// because during a database outage every session of its users keeps retrying.
    pub search_retry_max_ms: u64,
    /// How long a new session waits for its registration before it searches for undelivered messages anyway,
    /// in milliseconds.
    pub register_wait_ms: u64,
    /// Planted bugs; none outside the simulator.
    pub mutations: Mutations,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_unconfirmed: 256,
            first_unconfirmed: 16,
            max_unconfirmed_bytes: 512 << 10,
            max_unconfirmed_echoes: 1_024,
            max_owed_echoes: 512,
            max_held: 64,
            fetch_limit: 64,
            read_ahead: 256,
            read_ahead_bytes: 128 << 10,
            read_ahead_ms: 5_000,
            offline_batch: 10,
            offline_batch_bytes: 8 << 10,
            confirm_timeout_ms: 10_000,
            max_sends: 3,
            offline_wait_ms: 3_000,
            offline_search_ms: 5_000,
            check_ms: 60_000,
            search_ms: 24 * 3_600_000,
            answer_timeout_ms: 10_000,
            retry_ms: 500,
            search_retry_max_ms: 4_000,
            register_wait_ms: 2_000,
            mutations: Mutations::default(),
        }
    }
}
