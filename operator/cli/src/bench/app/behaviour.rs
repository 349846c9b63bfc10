//! Decides when a client sends `typing`, `read` and list syncs. No I/O; times count from the start of the
//! run.
//!
//! The rules are those of `sendTyping` in the SDK's `messenger.ts`, its `synchronizer.ts`, and `updateRead`
//! in the chat page's `thread_view.js`.

use super::topology::Conversation;
use crate::arguments::BenchClients;
use std::collections::HashMap;
use std::time::Duration;

/// Minimum interval between consecutive `typing` requests for one conversation.
const TYPING_INTERVAL: Duration = Duration::from_secs(3);
/// Minimum interval between `read` requests for one conversation.
const READ_INTERVAL: Duration = Duration::from_millis(500);
/// Sync delay after a change that only the server can compute.
const SYNC_UNKNOWN: Duration = Duration::from_millis(300);
/// The first backoff after a failed sync.
const BACKOFF_MIN: Duration = Duration::from_secs(5);
/// Sync interval without changes. Also the maximum backoff.
const SYNC_PERIODIC: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy)]
pub(super) enum Input {
    /// The server has acknowledged this client's message.
    Sent {
        conversation: Conversation,
        mid: i64,
    },
    /// A message has arrived. `is_seen` if the user is looking at its conversation.
    Received {
        conversation: Conversation,
        mid: i64,
        is_seen: bool,
    },
    /// A `changed` event.
    Changed,
    Reconnected,
    SyncSucceeded,
    SyncFailed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Request {
    Typing(Conversation),
    Read(Conversation, i64),
    Sync,
}

/// The client's view of one conversation.
#[derive(Debug, Default)]
struct Thread {
    newest: i64,
    next_read: Duration,
}

#[derive(Debug)]
pub(super) struct Behaviour {
    clients: BenchClients,
    threads: HashMap<Conversation, Thread>,
    last_typing: Option<(Conversation, Duration)>,
    /// At most one per conversation.
    reads_due: Vec<(Conversation, Duration)>,
    sync_due: Option<Duration>,
    is_syncing: bool,
    backoff: Duration,
    backoff_until: Duration,
}

impl Behaviour {
    pub(super) fn new(clients: BenchClients, first_sync: Duration) -> Self {
        Self {
            clients,
            threads: HashMap::new(),
            last_typing: None,
            reads_due: Vec::new(),
            sync_due: (clients != BenchClients::Bare).then_some(first_sync),
            is_syncing: false,
            backoff: Duration::ZERO,
            backoff_until: Duration::ZERO,
        }
    }

    /// Sets the time of the next sync, which is the only one of a bare client.
    pub(super) fn sync_at(&mut self, due: Duration) {
        self.sync_due = Some(due);
    }

    /// Returns the request for a keystroke, if it causes one.
    pub(super) fn keystroke(&mut self, conversation: Conversation, now: Duration) -> Option<Request> {
        let is_recent =
            |(last, at): (Conversation, Duration)| last == conversation && now < at + TYPING_INTERVAL;
        if self.clients == BenchClients::Bare || self.last_typing.is_some_and(is_recent) {
            return None;
        }
        self.last_typing = Some((conversation, now));
        Some(Request::Typing(conversation))
    }

    pub(super) fn handle(&mut self, input: Input, now: Duration) {
        if self.clients == BenchClients::Bare {
            return;
        }
        self.update(input, now);
        let due = (now + self.sync_delay(input)).max(self.backoff_until);
        self.sync_due = Some(self.sync_due.map_or(due, |earlier| earlier.min(due)));
    }

    fn update(&mut self, input: Input, now: Duration) {
        match input {
            Input::Sent { conversation, mid } => self.add_message(conversation, mid),
            Input::Received {
                conversation,
                mid,
                is_seen,
            } => {
                self.add_message(conversation, mid);
                if is_seen && self.reads_due.iter().all(|(other, _)| *other != conversation) {
                    let due = self.threads.entry(conversation).or_default().next_read;
                    self.reads_due.push((conversation, due.max(now)));
                }
            }
            Input::SyncSucceeded => {
                self.is_syncing = false;
                self.backoff = Duration::ZERO;
            }
            Input::SyncFailed => {
                self.backoff = (self.backoff * 2).clamp(BACKOFF_MIN, SYNC_PERIODIC);
                self.backoff_until = now + self.backoff;
                self.is_syncing = false;
                self.sync_due = None;
            }
            Input::Reconnected => self.backoff_until = Duration::ZERO,
            Input::Changed => {}
        }
    }

    fn add_message(&mut self, conversation: Conversation, mid: i64) {
        let thread = self.threads.entry(conversation).or_default();
        thread.newest = thread.newest.max(mid);
    }

    /// Returns the longest time from an input to the next sync.
    fn sync_delay(&self, input: Input) -> Duration {
        match input {
            Input::Reconnected => Duration::ZERO,
            Input::Changed => SYNC_UNKNOWN,
            Input::SyncFailed => self.backoff,
            // The client predicts how a message changes its list.
            Input::SyncSucceeded | Input::Sent { .. } | Input::Received { .. } => SYNC_PERIODIC,
        }
    }

    /// Returns when [`Self::poll`] next has a request.
    pub(super) fn deadline(&self) -> Option<Duration> {
        let reads = self.reads_due.iter().map(|(_, due)| *due);
        reads.chain(self.sync_due.filter(|_| !self.is_syncing)).min()
    }

    /// Returns a request that is due. The outcome of a sync must be passed to [`Self::handle`].
    pub(super) fn poll(&mut self, now: Duration) -> Option<Request> {
        if let Some(index) = self.reads_due.iter().position(|(_, due)| *due <= now) {
            let (conversation, _) = self.reads_due.swap_remove(index);
            let thread = self.threads.entry(conversation).or_default();
            thread.next_read = now + READ_INTERVAL;
            return Some(Request::Read(conversation, thread.newest));
        }
        if self.is_syncing {
            return None;
        }
        self.sync_due.take_if(|due| *due <= now)?;
        self.is_syncing = true;
        Some(Request::Sync)
    }
}

/// Returns an account's first sync time, spread over the accounts as if they had long been online.
pub(super) fn first_sync(account: usize) -> Duration {
    /// Multiples of this, modulo 1, are spread evenly within any range of accounts, such as a room.
    const GOLDEN_RATIO: f64 = 1.618_033_988_749_895;
    SYNC_PERIODIC.mul_f64((account as f64 * GOLDEN_RATIO).fract())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOM: Conversation = Conversation::Room(0);
    const DIRECT: Conversation = Conversation::Direct(0, 1);

    fn at(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    fn received(mid: i64, is_seen: bool) -> Input {
        Input::Received {
            conversation: ROOM,
            mid,
            is_seen,
        }
    }

    fn app() -> Behaviour {
        Behaviour::new(BenchClients::App, SYNC_PERIODIC)
    }

    #[test]
    fn bare_client_sends_no_requests() {
        let mut bare = Behaviour::new(BenchClients::Bare, at(0));
        bare.handle(received(1, true), at(0));
        assert_eq!((bare.keystroke(ROOM, at(0)), bare.deadline()), (None, None));
    }

    #[test]
    fn bare_client_syncs_once_in_a_burst() {
        let mut bare = Behaviour::new(BenchClients::Bare, at(0));
        bare.sync_at(at(10));
        assert_eq!((bare.poll(at(9)), bare.poll(at(10))), (None, Some(Request::Sync)));
        bare.handle(Input::SyncFailed, at(20));
        assert_eq!(bare.deadline(), None);
    }

    #[test]
    fn typing_is_throttled_until_the_conversation_changes() {
        let mut app = app();
        let keystrokes = [
            (ROOM, 0),
            (ROOM, 2_999),
            (ROOM, 3_000),
            (DIRECT, 3_001),
            (ROOM, 3_002),
        ];
        let sent = keystrokes.map(|(conversation, time)| app.keystroke(conversation, at(time)).is_some());
        assert_eq!(sent, [true, false, true, true, true]);
    }

    #[test]
    fn seen_messages_are_read_at_most_twice_a_second() {
        let mut app = app();
        app.handle(received(1, false), at(0));
        assert_eq!(app.poll(at(0)), None);
        app.handle(received(2, true), at(100));
        assert_eq!(app.poll(at(100)), Some(Request::Read(ROOM, 2)));
        app.handle(received(3, true), at(200));
        app.handle(received(4, true), at(300));
        assert_eq!((app.poll(at(599)), app.deadline()), (None, Some(at(600))));
        assert_eq!(
            (app.poll(at(600)), app.poll(at(600))),
            (Some(Request::Read(ROOM, 4)), None)
        );
    }

    #[test]
    fn app_client_types_and_reads_without_syncing() {
        let mut client = Behaviour::new(BenchClients::App, SYNC_PERIODIC);
        let sent = Input::Sent {
            conversation: DIRECT,
            mid: 1,
        };
        for input in [sent, received(2, true)] {
            client.handle(input, at(0));
        }
        assert_eq!(client.keystroke(ROOM, at(0)), Some(Request::Typing(ROOM)));
        assert_eq!(client.poll(at(0)), Some(Request::Read(ROOM, 2)));
        assert_eq!(client.deadline(), Some(SYNC_PERIODIC));
    }

    #[test]
    fn app_client_syncs_when_notified_and_periodically() {
        for (input, delay) in [
            (Input::Reconnected, 0),
            (Input::Changed, 300),
            (Input::SyncFailed, 5_000),
            (Input::SyncSucceeded, 60_000),
        ] {
            let mut client = Behaviour::new(BenchClients::App, at(0));
            assert_eq!(client.poll(at(0)), Some(Request::Sync));
            client.handle(Input::SyncSucceeded, at(0));
            client.handle(input, at(0));
            assert_eq!(client.deadline(), Some(at(delay)), "{input:?}");
        }
    }

    #[test]
    fn syncs_do_not_overlap_and_repeat_periodically() {
        let mut app = app();
        assert_eq!(app.poll(at(60_000)), Some(Request::Sync));
        app.handle(Input::Changed, at(60_000));
        assert_eq!((app.poll(at(61_000)), app.deadline()), (None, None));
        app.handle(Input::SyncSucceeded, at(61_000));
        assert_eq!(app.poll(at(61_000)), Some(Request::Sync));
        app.handle(Input::SyncSucceeded, at(62_000));
        assert_eq!(app.deadline(), Some(at(122_000)));
    }

    #[test]
    fn failed_syncs_back_off_despite_changes() {
        let mut app = app();
        let mut now = SYNC_PERIODIC;
        for seconds in [5, 10, 20, 40, 60, 60] {
            assert_eq!(app.poll(now), Some(Request::Sync));
            app.handle(Input::SyncFailed, now);
            app.handle(Input::Changed, now);
            now += Duration::from_secs(seconds);
            assert_eq!(app.deadline(), Some(now));
        }
    }

    #[test]
    fn first_syncs_have_the_steady_rate() {
        for second in 0..5 {
            let is_due = |account: &usize| first_sync(*account).as_secs() == second;
            let count = (0..1_000).filter(is_due).count();
            assert!(count.abs_diff(17) <= 4, "{count} in second {second}");
        }
    }
}
