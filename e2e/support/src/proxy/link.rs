//! The faults of a network path, and the decision which bytes arrive.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

/// How a link treats both open and new connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Forwards with this one-way latency.
    Open(Duration),
    /// Closes them.
    Down,
    /// Holds their bytes until the mode changes.
    Stalled,
    /// Forwards requests, drops responses and closes new connections. The others are closed when the mode
    /// changes.
    Deaf,
}

impl Mode {
    pub const OPEN: Self = Self::Open(Duration::ZERO);
}

impl Default for Mode {
    fn default() -> Self {
        Self::OPEN
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    Request,
    Response,
}

type Inspector = dyn Fn(Direction, &mut [u8]) + Send + Sync;

/// Connections that share their faults. Its clones control the same connections.
#[derive(Clone, Default)]
pub struct Link {
    pub(super) state: watch::Sender<State>,
    pub(super) inspector: Option<Arc<Inspector>>,
    pub(super) is_mobile: bool,
}

impl Link {
    /// A device's link. It has small buffers, and closes a connection as soon as either direction ends.
    #[must_use]
    pub fn mobile() -> Self {
        Self {
            is_mobile: true,
            ..Self::default()
        }
    }

    /// A link that lets `inspect` read or change each chunk just before it arrives.
    pub fn inspected(inspect: impl Fn(Direction, &mut [u8]) + Send + Sync + 'static) -> Self {
        Self {
            inspector: Some(Arc::new(inspect)),
            ..Self::default()
        }
    }

    pub fn set(&self, mode: Mode) {
        self.state.send_modify(|state| state.set(mode));
    }

    #[must_use]
    pub fn mode(&self) -> Mode {
        self.state.borrow().mode
    }

    /// Waits while the link is [stalled](Mode::Stalled).
    pub async fn until_flowing(&self) {
        if self.mode() == Mode::Stalled {
            self.until(|state| state.mode != Mode::Stalled).await;
        }
    }

    /// Closes the open connections.
    pub fn cut(&self) {
        self.state.send_modify(|state| state.cut = state.accepted);
    }

    /// Drops all data of the open connections without closing them, as a lost host does.
    pub fn silence(&self) {
        self.state.send_modify(|state| state.silenced = state.accepted);
    }

    /// As [`Self::silence`], but stops reading too, so that large writes block, as after a change of network.
    pub fn freeze(&self) {
        self.state.send_modify(|state| state.frozen = state.accepted);
    }

    /// Drops the first chunk of a client that contains `text`, and all its later ones, which stalls the
    /// client at that request. `None` blocks no further connections.
    pub fn block(&self, text: Option<&str>) {
        self.state.send_modify(|state| {
            state.blocked_text = text.map(str::to_owned);
            state.has_blocked = false;
        });
    }

    /// Whether a connection has been blocked since the last call of [`Self::block`].
    #[must_use]
    pub fn has_blocked(&self) -> bool {
        self.state.borrow().has_blocked
    }

    /// Ends each direction of a new connection after this many bytes.
    pub fn limit(&self, bytes: u64) {
        self.state.send_modify(|state| state.limit = Some(bytes));
    }

    /// Closes all connections each time that the clients have sent this many bytes. 0 turns that off.
    pub fn cut_every(&self, bytes: u64) {
        self.state.send_modify(|state| state.cut_every = bytes);
    }

    /// Opens the link, and returns a future that ends when it has gone down after this many points. There is
    /// one point before and one after each chunk that a client sends.
    pub fn fail_after(&self, points: Option<u64>) -> impl Future<Output = ()> + use<> {
        self.set(Mode::OPEN);
        self.state.send_modify(|state| state.points_left = points);
        let link = self.clone();
        async move { link.until(|state| state.mode == Mode::Down).await }
    }

    /// The number of connections so far.
    #[must_use]
    pub fn accepted(&self) -> usize {
        self.state.borrow().accepted
    }

    /// The number of connections that their clients still hold.
    #[must_use]
    pub fn open(&self) -> usize {
        self.state.borrow().held_by_client.len()
    }

    /// The length of the longest chain of requests and responses on the latest connection.
    #[must_use]
    pub fn round_trips(&self) -> u32 {
        self.state.borrow().round_trips
    }

    pub(super) async fn until(&self, holds: impl Fn(&State) -> bool) {
        let _ = self.state.subscribe().wait_for(holds).await.is_ok();
    }

    /// Changes the state on behalf of one connection, and wakes the others only if that is a fault.
    pub(super) fn update<T: Default>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut result = T::default();
        self.state.send_if_modified(|state| {
            let before = (state.mode, state.cut);
            result = change(state);
            before != (state.mode, state.cut)
        });
        result
    }
}

/// Connections are numbered from 1. `cut`, `silenced` and `frozen` are the highest numbers with those faults.
#[derive(Default)]
pub(super) struct State {
    mode: Mode,
    accepted: usize,
    pub(super) cut: usize,
    pub(super) silenced: usize,
    pub(super) frozen: usize,
    pub(super) running: BTreeSet<usize>,
    pub(super) held_by_client: BTreeSet<usize>,
    pub(super) limit: Option<u64>,
    pub(super) round_trips: u32,
    blocked: BTreeSet<usize>,
    blocked_text: Option<String>,
    has_blocked: bool,
    request_bytes: u64,
    cut_every: u64,
    points_left: Option<u64>,
}

impl State {
    fn set(&mut self, mode: Mode) {
        if mode == Mode::Down || (self.mode == Mode::Deaf && mode != Mode::Deaf) {
            self.cut = self.accepted;
        }
        self.mode = mode;
    }

    /// Returns the number of a new connection, unless it is to be closed.
    pub(super) fn admit(&mut self) -> Option<usize> {
        if matches!(self.mode, Mode::Down | Mode::Deaf) {
            return None;
        }
        self.accepted += 1;
        self.running.insert(self.accepted);
        self.held_by_client.insert(self.accepted);
        Some(self.accepted)
    }

    /// Decides whether a chunk arrives.
    pub(super) fn carries(&mut self, number: usize, direction: Direction, chunk: &[u8]) -> bool {
        let is_lost = match direction {
            Direction::Request => {
                self.pass_point(0);
                self.blocks(number, chunk)
            }
            Direction::Response => self.mode == Mode::Deaf,
        };
        !is_lost && number > self.cut.max(self.silenced).max(self.frozen)
    }

    fn blocks(&mut self, number: usize, chunk: &[u8]) -> bool {
        if let Some(text) = &self.blocked_text
            && String::from_utf8_lossy(chunk).contains(text.as_str())
        {
            self.has_blocked |= self.blocked.insert(number);
        }
        self.blocked.contains(&number)
    }

    /// Counts a point of [`Link::fail_after`], and the bytes of requests since the last one.
    pub(super) fn pass_point(&mut self, bytes: u64) {
        let cuts = self.request_bytes.checked_div(self.cut_every);
        self.request_bytes += bytes;
        if cuts != self.request_bytes.checked_div(self.cut_every) {
            self.cut = self.accepted;
        }
        if self.points_left == Some(0) {
            self.set(Mode::Down);
        }
        self.points_left = self.points_left.and_then(|points| points.checked_sub(1));
    }

    pub(super) fn has_closed_cut_connections(&self) -> bool {
        self.running.first().is_none_or(|oldest| *oldest > self.cut)
    }
}
