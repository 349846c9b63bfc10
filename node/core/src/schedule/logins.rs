//! Limits the logins that wait for databases, so that those admitted finish before their clients give up.

/// The bounds of the limit.
const WAITING_MAX: u64 = 512;
const WAITING_MIN: u64 = 64;
/// A slower login lowers the limit, and a faster one raises it. Clients give up after 10 to 15 s.
const SLOW_MS: u64 = 6_000;
/// The bounds of the retry time.
const RETRY_MIN_MS: u64 = 1_000;
const RETRY_MAX_MS: u64 = 10_000;

/// One node's admission of logins.
#[derive(Debug)]
pub struct LoginLimit {
    waiting_max: u64,
    /// The duration of the latest login, which estimates how long the queue takes to empty.
    latest_ms: u64,
}

impl Default for LoginLimit {
    fn default() -> Self {
        Self {
            waiting_max: WAITING_MAX,
            latest_ms: 0,
        }
    }
}

impl LoginLimit {
    /// Returns the retry time if a new login must be refused while `waiting` others wait.
    #[must_use]
    pub fn retry_ms(&self, waiting: u64) -> Option<u64> {
        (waiting >= self.waiting_max).then(|| self.latest_ms.clamp(RETRY_MIN_MS, RETRY_MAX_MS))
    }

    /// Records the duration of a successful login.
    pub fn accepted(&mut self, took_ms: u64) {
        self.latest_ms = took_ms;
        self.waiting_max = if took_ms > SLOW_MS {
            WAITING_MIN.max(self.waiting_max - 1)
        } else {
            WAITING_MAX.min(self.waiting_max + 1)
        };
    }
}
