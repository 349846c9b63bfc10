//! Decides when a client sends `typing`, `read`, `watch` and list syncs. No I/O; times count from the start
//! of the run.
//!
//! The intervals are those of the TypeScript SDK and the chat page. A user reads direct messages as they
//! arrive, and its room only while it shows it.

use super::topology::Conversation;
use crate::arguments::BenchClients;
use std::collections::HashMap;
use std::time::Duration;

/// Minimum interval between `typing` requests for one conversation.
const TYPING_INTERVAL: Duration = Duration::from_secs(3);
/// Minimum interval between `read` requests for one conversation.
const READ_INTERVAL: Duration = Duration::from_millis(500);
/// A user shows its room for [`SHOW_TIME`] at the start of each such period.
const SHOW_PERIOD: Duration = Duration::from_secs(60);
const SHOW_TIME: Duration = Duration::from_secs(15);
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
    /// A message has arrived.
    Received {
        conversation: Conversation,
        mid: i64,
    },
    /// A `changed` event.
    Changed,
    Reconnected,
    SyncSucceeded,
    SyncFailed,
    /// The server does not know `watch`.
    WatchRefused,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Request {
    Typing(Conversation),
    Read(Conversation, i64),
    Sync,
    /// `watch`, and then the receipts if the room is shown.
    Watch {
        is_shown: bool,
    },
}

/// The client's view of one conversation.
#[derive(Debug, Default)]
struct Thread {
    newest: i64,
    next_typing: Duration,
    next_read: Duration,
}

#[derive(Debug)]
pub(super) struct Behaviour {
    clients: BenchClients,
    threads: HashMap<Conversation, Thread>,
    /// How much of its [`SHOW_PERIOD`] has passed at the start of the run.
    show_offset: Duration,
    /// At most one per conversation.
    reads_due: Vec<(Conversation, Duration)>,
    watch_due: Option<Duration>,
    sync_due: Option<Duration>,
    is_syncing: bool,
    backoff: Duration,
    backoff_until: Duration,
}

impl Behaviour {
    pub(super) fn new(clients: BenchClients, first_sync: Duration, show_offset: Duration) -> Self {
        Self {
            clients,
            threads: HashMap::new(),
            show_offset,
            reads_due: Vec::new(),
            watch_due: (clients == BenchClients::Watch).then_some(Duration::ZERO),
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
        let thread = self.threads.entry(conversation).or_default();
        if self.clients == BenchClients::Bare || now < thread.next_typing {
            return None;
        }
        thread.next_typing = now + TYPING_INTERVAL;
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
            Input::Received { conversation, mid } => {
                self.add_message(conversation, mid);
                if self.reads_due.iter().all(|(other, _)| *other != conversation) {
                    let allowed = self.threads.entry(conversation).or_default().next_read;
                    let due = self.next_seen(conversation, allowed.max(now));
                    self.reads_due.push((conversation, due));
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
            Input::Reconnected => {
                self.backoff_until = Duration::ZERO;
                self.watch_due = (self.clients == BenchClients::Watch).then_some(now);
            }
            Input::WatchRefused => self.watch_due = None,
            Input::Changed => {}
        }
    }

    fn add_message(&mut self, conversation: Conversation, mid: i64) {
        let thread = self.threads.entry(conversation).or_default();
        thread.newest = thread.newest.max(mid);
    }

    /// Returns how much of the [`SHOW_PERIOD`] has passed at `time`.
    fn in_show_period(&self, time: Duration) -> Duration {
        let nanoseconds = (time + self.show_offset).as_nanos() % SHOW_PERIOD.as_nanos();
        Duration::from_nanos(nanoseconds as u64)
    }

    /// Returns the first moment from `time` on at which the user sees a conversation's messages.
    fn next_seen(&self, conversation: Conversation, time: Duration) -> Duration {
        let passed = self.in_show_period(time);
        match conversation {
            Conversation::Room(_) if passed >= SHOW_TIME => time + (SHOW_PERIOD - passed),
            Conversation::Room(_) | Conversation::Direct(..) => time,
        }
    }

    /// Returns the longest time from an input to the next sync.
    fn sync_delay(&self, input: Input) -> Duration {
        match input {
            Input::Reconnected => Duration::ZERO,
            Input::Changed => SYNC_UNKNOWN,
            Input::SyncFailed => self.backoff,
            // The client predicts how a message changes its list.
            Input::SyncSucceeded | Input::WatchRefused | Input::Sent { .. } | Input::Received { .. } => {
                SYNC_PERIODIC
            }
        }
    }

    /// Returns when [`Self::poll`] next has a request.
    pub(super) fn deadline(&self) -> Option<Duration> {
        let reads = self.reads_due.iter().map(|(_, due)| *due);
        let sync = self.sync_due.filter(|_| !self.is_syncing);
        reads.chain(sync).chain(self.watch_due).min()
    }

    /// Returns a request that is due. The outcome of a sync must be passed to [`Self::handle`].
    pub(super) fn poll(&mut self, now: Duration) -> Option<Request> {
        if self.watch_due.is_some_and(|due| due <= now) {
            let passed = self.in_show_period(now);
            let is_shown = passed < SHOW_TIME;
            let end = if is_shown { SHOW_TIME } else { SHOW_PERIOD };
            self.watch_due = Some(now + end.saturating_sub(passed));
            return Some(Request::Watch { is_shown });
        }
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

/// Staggers the times at which the accounts show their rooms. The factor differs from that of
/// [`first_sync`], so that a sync does not always coincide with opening the room.
pub(super) fn show_offset(account: usize) -> Duration {
    SHOW_PERIOD.mul_f64((account as f64 * std::f64::consts::SQRT_2).fract())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOM: Conversation = Conversation::Room(0);
    const DIRECT: Conversation = Conversation::Direct(0, 1);

    fn at(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    fn received(conversation: Conversation, mid: i64) -> Input {
        Input::Received { conversation, mid }
    }

    fn app() -> Behaviour {
        Behaviour::new(BenchClients::App, SYNC_PERIODIC, at(0))
    }

    #[test]
    fn bare_client_sends_no_requests() {
        let mut bare = Behaviour::new(BenchClients::Bare, at(0), at(0));
        bare.handle(received(ROOM, 1), at(0));
        assert_eq!((bare.keystroke(ROOM, at(0)), bare.deadline()), (None, None));
    }

    #[test]
    fn bare_client_syncs_once_in_a_burst() {
        let mut bare = Behaviour::new(BenchClients::Bare, at(0), at(0));
        bare.sync_at(at(10));
        assert_eq!((bare.poll(at(9)), bare.poll(at(10))), (None, Some(Request::Sync)));
        bare.handle(Input::SyncFailed, at(20));
        assert_eq!(bare.deadline(), None);
    }

    #[test]
    fn typing_is_throttled_per_conversation() {
        let mut app = app();
        let keystrokes = [
            (ROOM, 0),
            (ROOM, 2_999),
            (ROOM, 3_000),
            (DIRECT, 3_001),
            (ROOM, 3_002),
        ];
        let sent = keystrokes.map(|(conversation, time)| app.keystroke(conversation, at(time)).is_some());
        assert_eq!(sent, [true, false, true, true, false]);
    }

    #[test]
    fn seen_messages_are_read_at_most_twice_a_second() {
        let mut app = app();
        app.handle(received(ROOM, 2), at(100));
        assert_eq!(app.poll(at(100)), Some(Request::Read(ROOM, 2)));
        app.handle(received(ROOM, 3), at(200));
        app.handle(received(ROOM, 4), at(300));
        assert_eq!((app.poll(at(599)), app.deadline()), (None, Some(at(600))));
        assert_eq!(
            (app.poll(at(600)), app.poll(at(600))),
            (Some(Request::Read(ROOM, 4)), None)
        );
    }

    #[test]
    fn hidden_room_is_read_when_it_is_shown_again() {
        // The room is shown until second 5, and again from second 50.
        let mut app = Behaviour::new(BenchClients::App, SYNC_PERIODIC, at(10_000));
        app.handle(received(ROOM, 1), at(4_999));
        assert_eq!(app.poll(at(4_999)), Some(Request::Read(ROOM, 1)));
        app.handle(received(ROOM, 2), at(5_000));
        app.handle(received(ROOM, 3), at(20_000));
        app.handle(received(DIRECT, 7), at(20_000));
        assert_eq!(app.poll(at(20_000)), Some(Request::Read(DIRECT, 7)));
        assert_eq!((app.poll(at(49_999)), app.deadline()), (None, Some(at(50_000))));
        assert_eq!(app.poll(at(50_000)), Some(Request::Read(ROOM, 3)));
    }

    #[test]
    fn watch_follows_the_shown_room_until_it_is_refused() {
        let mut client = Behaviour::new(BenchClients::Watch, SYNC_PERIODIC, at(10_000));
        for (time, is_shown) in [(0, true), (5_000, false), (50_000, true)] {
            assert_eq!(client.deadline(), Some(at(time)));
            assert_eq!(client.poll(at(time)), Some(Request::Watch { is_shown }));
        }
        client.handle(Input::Reconnected, at(51_000));
        assert_eq!(client.poll(at(51_000)), Some(Request::Watch { is_shown: true }));
        assert_eq!(client.poll(at(51_000)), Some(Request::Sync));
        client.handle(Input::WatchRefused, at(51_000));
        assert_eq!(client.deadline(), None);
    }

    #[test]
    fn about_a_quarter_of_each_room_shows_it() {
        for now in (0..60).map(Duration::from_secs) {
            let shows = |account: &usize| {
                let client = Behaviour::new(BenchClients::App, SYNC_PERIODIC, show_offset(*account));
                client.next_seen(ROOM, now) == now
            };
            for first in (0..1_024).step_by(16) {
                let count = (first..first + 16).filter(shows).count();
                assert!(count.abs_diff(4) <= 2, "{count} from account {first} at {now:?}");
            }
        }
    }

    #[test]
    fn app_client_types_and_reads_without_syncing() {
        let mut client = app();
        let sent = Input::Sent {
            conversation: DIRECT,
            mid: 1,
        };
        for input in [sent, received(ROOM, 2)] {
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
            let mut client = Behaviour::new(BenchClients::App, at(0), at(0));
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
