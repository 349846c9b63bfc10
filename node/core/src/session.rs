//! Delivery to one session: what is handed on, in which order, and what its confirmations move.
//!
//! Per conversation a session has a *position* (the last entry handed on), how far the client confirmed without a
//! gap, and the durable *cursor*. Entries are handed on in order only; what is missing is fetched. A position
//! begins at the cursor that came with the message, or, before the first search for undelivered messages has been
//! answered, at the cursor in the database (a cursor that travelled with a message may be older than the session).
//! Memory is bounded: beyond the window of unconfirmed entries nothing is handed on or kept; it is fetched later.

mod backlog;
mod conversation;
mod machine;
#[cfg(test)]
mod tests;
mod unconfirmed;

use std::sync::Arc;

use crate::conversation::{Entry, SettledNotices};
use crate::id::{ConversationId, Mid, Seq};
use crate::mutation::Mutations;
use crate::time::Moment;

pub use backlog::offline_frame_bytes;
pub use machine::Session;

/// Where a conversation stands for the session's account and class of device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// Which conversation.
    pub conversation: ConversationId,
    /// Everything up to here is confirmed, durably.
    pub cursor: Seq,
    /// The newest entry.
    pub head: Seq,
    /// What need not be told again. Only what is there before the session counts: later notices are news to every device.
    pub settled: SettledNotices,
}

/// What happens to a session.
#[derive(Debug, Clone)]
pub enum Event {
    /// The presence shard has the session (again): look for undelivered messages.
    Registered,
    /// A home sent entries.
    Pushed {
        /// Of which conversation.
        conversation: ConversationId,
        /// In order.
        entries: Vec<Arc<Entry>>,
        /// The delivered cursor as of the commit, where known.
        cursor: Option<Seq>,
    },
    /// The session's own submission was stored: its echo.
    Accepted {
        /// Of which conversation.
        conversation: ConversationId,
        /// As stored.
        entry: Arc<Entry>,
        /// The delivered cursor as of the commit, where known.
        cursor: Option<Seq>,
        /// The client sent again what it had sent before; it gets an echo of its own.
        repeated: bool,
    },
    /// [`Effect::FetchEntries`] was answered.
    Fetched {
        /// Where the conversation stands.
        position: Position,
        /// The entries after the place asked for (after the cursor, if none was), in order and without gap.
        entries: Vec<Arc<Entry>>,
        /// Between these two places there is nothing that the account is shown; the entries begin behind the second.
        skip: Option<(Seq, Seq)>,
    },
    /// [`Effect::FetchEntries`] was not answered.
    FetchFailed(ConversationId),
    /// [`Effect::FetchUndelivered`] was answered.
    Undelivered {
        /// Where all listed conversations were asked for: **every** one that could be read. Else those with `cursor < head`
        /// (others do no harm).
        positions: Vec<Position>,
        /// Nothing is missing. Otherwise what is there is handed on, and the rest asked for again.
        complete: bool,
    },
    /// [`Effect::FetchUndelivered`] was not answered.
    UndeliveredFailed,
    /// Any frame came from the client; given before what the frame says.
    Frame,
    /// [`Self::Frame`] on a busy node. A cursor that passes only the session's own echoes is saved with the next real confirmation,
    /// the next search, a drain or the end of the session.
    FrameUnderLoad,
    /// The client confirmed a sync id, or its connection gave the receipt that [`Effect::SendCopy`] asks for.
    Confirmed(u32),
    /// What was sent under this sync id, and what came after it, still waits for the client's connection: it cannot have been
    /// confirmed, and nothing is gained by sending it again. Given before [`Event::Timer`].
    Unwritten(u32),
    /// The result of [`crate::delivery::Ledger::lossless_since`]. Given before [`Event::Timer`], it lets the session skip a
    /// periodic search that is due.
    LosslessSince(Moment),
    /// What was handed on tells that another entry has lost its content: it is not sent again.
    Erased {
        /// Of which conversation.
        conversation: ConversationId,
        /// The one without content.
        mid: Mid,
    },
    /// The client has closed its connection because a frame was larger than it takes. The first entry that may have been it
    /// counts as confirmed. The last event of a session.
    TooLarge,
    /// The client asked for offline messages (command 11 hex, 17).
    OfflineRequested,
    /// The view changed: look for undelivered messages after so many milliseconds (the shell paces its sessions).
    ViewChanged {
        /// The wait.
        check_after_ms: u64,
    },
    /// [`Effect::MoveCursor`] was answered: the cursor as it is in the database now.
    CursorMoved {
        /// Of which conversation.
        conversation: ConversationId,
        /// The cursor.
        cursor: Seq,
    },
    /// [`Effect::MoveCursor`] was not answered.
    CursorFailed(ConversationId),
    /// The database has lost commits of this conversation, typically in a failover to an asynchronous replica.
    CommitsLost(ConversationId),
    /// The node drains: nothing new is handed on, confirmations are still taken.
    StopDelivery,
    /// The drain was called off: everything goes on.
    ResumeDelivery,
    /// A deadline was reached.
    Timer,
}

/// What the shell has to do for a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Write one entry (command 90). With a sync id the client confirms; without, it answers what the client submitted.
    SendEntry {
        /// Confirmation wanted under this number.
        sync_id: Option<u32>,
        /// Of which conversation.
        conversation: ConversationId,
        /// The entry.
        entry: Arc<Entry>,
    },
    /// Write one entry that another device of the account wrote (command 90): without a sync id, as an echo. Behind it
    /// the connection is asked for a receipt, which counts as the confirmation of this number. Where none comes the
    /// entry is sent again like any other.
    SendCopy {
        /// Receipt wanted under this number.
        sync_id: u32,
        /// Of which conversation.
        conversation: ConversationId,
        /// The entry.
        entry: Arc<Entry>,
    },
    /// Write a batch of offline messages (command 17).
    SendOffline {
        /// Confirmation wanted under this number.
        sync_id: u32,
        /// The entries, oldest first.
        entries: Vec<(ConversationId, Arc<Entry>)>,
    },
    /// Write the end of the offline messages (command 18).
    SendOfflineEnd,
    /// Read entries of a conversation under its fence, oldest first.
    FetchEntries {
        /// Which conversation.
        conversation: ConversationId,
        /// Those after this place; `None`: those after the durable cursor.
        after: Option<Seq>,
        /// At most so many that the account is shown.
        limit: u32,
    },
    /// Move the durable cursor, if it still is `from`.
    MoveCursor {
        /// Which conversation.
        conversation: ConversationId,
        /// As it was.
        from: Seq,
        /// As it shall be.
        to: Seq,
    },
    /// Read the account's list of conversations, then cursor and head of each.
    FetchUndelivered {
        /// Whether all listed conversations are wanted, or only those with undelivered entries.
        all: bool,
    },
}

/// Limits and waits of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Config {
    /// Entries handed on and not confirmed; beyond, nothing is handed on or kept. A session begins with `first_unconfirmed`
    /// and comes to this by confirming.
    pub max_unconfirmed: usize,
    /// The same before the client has confirmed anything.
    pub first_unconfirmed: usize,
    /// Bodies of entries handed on and not confirmed, in bytes; one entry is handed on whatever its size.
    pub max_unconfirmed_bytes: usize,
    /// Echoes handed on and not yet followed by a frame of the client; they hold no memory to speak of.
    pub max_unconfirmed_echoes: usize,
    /// Echoes of stored submissions that wait for their turn; further ones are written ahead of it.
    pub max_owed_echoes: usize,
    /// Entries that came ahead of a gap and are kept while it is fetched.
    pub max_held: usize,
    /// Entries per fetch.
    pub fetch_limit: u32,
    /// Entries per offline batch.
    pub offline_batch: usize,
    /// Bytes per offline batch, its frame included: it ends before the entry that would take it over. One entry goes whatever
    /// its size. Some clients take no larger frames.
    pub offline_batch_bytes: usize,
    /// A frame is sent again after so many milliseconds without confirmation.
    pub confirm_timeout_ms: u64,
    /// How often a frame is sent before the session counts as not confirming.
    pub max_sends: u32,
    /// How long after login the client may ask for offline messages before they are pushed, in milliseconds.
    pub offline_wait_ms: u64,
    /// How long a client that has asked waits for the search at most before it is told the end, in milliseconds: clients show
    /// nobody as online before that. What is found later is pushed.
    pub offline_search_ms: u64,
    /// The interval between checks for undelivered messages, in milliseconds. A check searches the database if a push may have
    /// been lost.
    pub check_ms: u64,
    /// One in so many checks searches the database even without a sign of loss.
    pub checks_per_search: u8,
    /// Wait for an answer of the database before it is asked again, in milliseconds.
    pub answer_timeout_ms: u64,
    /// Wait before a failed question is asked again, in milliseconds.
    pub retry_ms: u64,
    /// The longest such wait between searches for undelivered messages, which doubles: while a database is away each of its
    /// users' sessions searches again and again.
    pub search_retry_max_ms: u64,
    /// How long a new session waits for its registration before it looks for undelivered messages all the same.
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
            offline_batch: 10,
            offline_batch_bytes: 8 << 10,
            confirm_timeout_ms: 10_000,
            max_sends: 3,
            offline_wait_ms: 3_000,
            offline_search_ms: 5_000,
            check_ms: 60_000,
            checks_per_search: 20,
            answer_timeout_ms: 10_000,
            retry_ms: 500,
            search_retry_max_ms: 4_000,
            register_wait_ms: 2_000,
            mutations: Mutations::default(),
        }
    }
}
