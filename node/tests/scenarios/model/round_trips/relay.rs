//! Runs a node and its database server in lockstep.
//!
//! Whenever the node is idle, the relay forwards all that it has sent, and returns all responses at once.
//! That is one serial round trip. Virtual time passes only when nothing is left to forward, so no background
//! job starts unless a request waits for a timer.

use super::wire::{Flight, Session};
use crate::support::virtual_time;
use parking_lot::Mutex;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tim_test_support::database::{Kind, Server};
use tim_test_support::proxy::{self, ANY_PORT, Direction};
use tokio::sync::oneshot;

/// One step ends a batcher's wait. Background work that starts with it runs beside the rest of the request,
/// and adds nothing.
const STEP: Duration = Duration::from_millis(50);
/// The real time after which the relay checks whether a statement waits for a lock.
const LOCK_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// What happened while the node was idle.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Wait {
    /// The statements of each connection.
    RoundTrip(Vec<Vec<String>>),
    Timer,
}

#[derive(Default)]
struct State {
    waits: Vec<Wait>,
    /// The length of `waits` when the node last wrote to a client.
    answered: usize,
    /// The seconds and the caller of [`Relay::jump`].
    settling: Option<(u64, oneshot::Sender<()>)>,
}

pub(super) struct Relay {
    port: u16,
    kind: Kind,
    state: Arc<Mutex<State>>,
    response_bytes: Arc<AtomicUsize>,
}

impl Relay {
    /// `target` is the port of the server, or of a pooler in front of it.
    pub(super) fn start(server: &Arc<Server>, kind: Kind, target: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let relay = Self {
            port: listener.local_addr().unwrap().port(),
            kind,
            state: Arc::default(),
            response_bytes: Arc::default(),
        };
        let mut pump = Pump {
            listener,
            server: Arc::downgrade(server),
            kind,
            target,
            keeps_statements: target == server.port(),
            links: Vec::new(),
            state: Arc::clone(&relay.state),
            settles_at: None,
        };
        // Without its clock, the test would hang.
        virtual_time::pace(move |now| {
            catch_unwind(AssertUnwindSafe(|| pump.step(now))).unwrap_or_else(|_| std::process::abort())
        });
        relay
    }

    /// Returns the DSN that reaches a database through the relay.
    pub(super) fn dsn(&self, database: &str) -> String {
        let port = self.port;
        match self.kind {
            Kind::Postgres => format!("postgres://postgres@127.0.0.1:{port}/{database}?sslmode=disable"),
            Kind::MariaDb => format!("mariadb://root@127.0.0.1:{port}/{database}?ssl-mode=disabled"),
        }
    }

    /// Jumps to the next whole second, and waits until the deferred and periodic work that is then due has
    /// ended.
    pub(super) async fn settle(&self) {
        self.jump(1).await;
    }

    /// [`Self::settle`] for several seconds in one step. With 0, no time passes.
    pub(super) async fn jump(&self, seconds: u64) {
        let (sender, settled) = oneshot::channel();
        self.state.lock().settling = Some((seconds, sender));
        settled.await.unwrap();
    }

    /// Returns the waits since the last call, up to the node's last write to a [tapped](Self::tap)
    /// connection.
    pub(super) fn take(&self) -> Vec<Wait> {
        let mut state = std::mem::take(&mut *self.state.lock());
        state.waits.truncate(state.answered);
        state.waits
    }

    /// Returns the bytes that the node has written to tapped connections since the last call.
    pub(super) fn take_response_bytes(&self) -> usize {
        self.response_bytes.swap(0, Ordering::Relaxed)
    }

    /// Returns a port that leads to one of the node's, and notes when the node writes.
    pub(super) fn tap(&self, port: u16) -> u16 {
        let state = Arc::clone(&self.state);
        let response_bytes = Arc::clone(&self.response_bytes);
        let link = proxy::Link::inspected(move |direction, chunk| {
            if direction == Direction::Response {
                response_bytes.fetch_add(chunk.len(), Ordering::Relaxed);
                let mut state = state.lock();
                state.answered = state.waits.len();
            }
        });
        proxy::tunnel(ANY_PORT, link, move || proxy::connect("127.0.0.1", port)).unwrap()
    }
}

/// The relay's part on the clock's thread.
struct Pump {
    listener: TcpListener,
    server: Weak<Server>,
    kind: Kind,
    target: u16,
    /// A warm connection has prepared its statements, except through a pooler.
    keeps_statements: bool,
    links: Vec<Link>,
    state: Arc<Mutex<State>>,
    settles_at: Option<Duration>,
}

impl Pump {
    /// Returns how far the clock advances.
    fn step(&mut self, now: Duration) -> Duration {
        if self.exchange() {
            return Duration::ZERO;
        }
        let mut state = self.state.lock();
        let Some((seconds, _)) = state.settling else {
            state.waits.push(Wait::Timer);
            return STEP;
        };
        let end = Duration::from_secs(now.as_secs() + seconds);
        let left = self.settles_at.get_or_insert(end).saturating_sub(now);
        if left.is_zero() {
            self.settles_at = None;
            let _ = state.settling.take().unwrap().1.send(());
        }
        left
    }

    /// Returns whether there was anything to forward.
    fn exchange(&mut self) -> bool {
        while let Ok((node, _)) = self.listener.accept() {
            self.links.extend(Link::open(node, self.target, self.kind));
        }
        self.links.retain_mut(Link::read_request);
        let is_free = |link: &Link| {
            self.keeps_statements
                && link
                    .held
                    .as_ref()
                    .is_some_and(|flight| flight.statements.is_empty())
        };
        // These go first, so that they do not put their connection a round trip behind the others.
        let has_free = self.links.iter().any(is_free);
        let due = self.links.iter_mut().filter(|link| is_free(link) == has_free);
        let statements = Vec::from_iter(due.filter_map(Link::send));
        if !has_free && !statements.is_empty() {
            self.state.lock().waits.push(Wait::RoundTrip(statements));
        }
        let is_active = self.links.iter().any(|link| link.sent.is_some());
        loop {
            let running = self
                .links
                .iter_mut()
                .map(Link::is_running)
                .filter(|is_running| *is_running)
                .count();
            if running == 0 || running <= self.lock_waits() {
                break;
            }
        }
        self.links.iter_mut().for_each(Link::respond);
        is_active
    }

    /// Returns how many statements cannot end before another connection's next round trip.
    fn lock_waits(&self) -> usize {
        let query = match self.kind {
            Kind::Postgres => "SELECT count(*) FROM pg_locks WHERE NOT granted",
            Kind::MariaDb => {
                "SELECT count(*) FROM information_schema.innodb_trx WHERE trx_state = 'LOCK WAIT'"
            }
        };
        let count = self.server.upgrade().and_then(|server| server.sql(query).ok());
        count.map_or(0, |count| count.trim().parse().unwrap())
    }
}

/// One database connection.
struct Link {
    node: TcpStream,
    server: TcpStream,
    session: Session,
    request: Vec<u8>,
    held: Option<Flight>,
    sent: Option<Flight>,
    response: Vec<u8>,
    is_open: bool,
}

impl Link {
    fn open(node: TcpStream, port: u16, kind: Kind) -> std::io::Result<Self> {
        let server = TcpStream::connect(("127.0.0.1", port))?;
        node.set_nodelay(true)?;
        node.set_nonblocking(true)?;
        server.set_nodelay(true)?;
        server.set_read_timeout(Some(LOCK_CHECK_INTERVAL))?;
        Ok(Self {
            node,
            server,
            session: Session::new(kind),
            request: Vec::new(),
            held: (kind == Kind::MariaDb).then(Flight::greeting),
            sent: None,
            response: Vec::new(),
            is_open: true,
        })
    }

    /// Returns whether the connection is still open.
    fn read_request(&mut self) -> bool {
        let read = self.node.read_to_end(&mut self.request);
        if !self.request.is_empty() && self.held.is_none() && self.sent.is_none() {
            self.held = self
                .session
                .flight(&self.request)
                .inspect(|_| self.request.clear());
        }
        self.is_open && read.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    }

    fn send(&mut self) -> Option<Vec<String>> {
        let flight = self.sent.insert(self.held.take()?);
        self.is_open &= self.server.write_all(&flight.bytes).is_ok();
        Some(flight.statements.clone())
    }

    /// Reads the response, and returns `true` if the server pauses before its end.
    fn is_running(&mut self) -> bool {
        let mut buffer = [0; 1 << 14];
        while self.is_open
            && let Some(flight) = &self.sent
        {
            if self.session.is_answered(flight, &self.response) {
                self.sent = None;
                break;
            }
            match self.server.read(&mut buffer).map_err(|error| error.kind()) {
                Err(ErrorKind::WouldBlock | ErrorKind::Interrupted) => return true,
                Ok(0) | Err(_) => self.is_open = false,
                Ok(length) => self.response.extend_from_slice(&buffer[..length]),
            }
        }
        false
    }

    fn respond(&mut self) {
        if self.sent.is_none() && !self.response.is_empty() {
            self.node.set_nonblocking(false).unwrap();
            self.is_open &= self.node.write_all(&std::mem::take(&mut self.response)).is_ok();
            self.node.set_nonblocking(true).unwrap();
        }
    }
}
