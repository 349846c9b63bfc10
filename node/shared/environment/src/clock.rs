//! The wall clock and the monotonic clock. Measure intervals with [`tokio::time::Instant`].

use std::cell::OnceCell;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

/// A replacement for the system's wall clock.
pub trait Clock: Send + Sync {
    /// Returns the current time.
    fn now(&self) -> SystemTime;
}

thread_local! {
    /// The replacement, and when it was installed.
    static INSTALLED: OnceCell<(Arc<dyn Clock>, Instant)> = const { OnceCell::new() };
}

/// Replaces this thread's wall clock. Only the first call has an effect.
pub fn install(clock: Arc<dyn Clock>) {
    INSTALLED.with(|installed| drop(installed.set((clock, Instant::now()))));
}

/// Whether this thread uses the system's clock.
pub fn is_system() -> bool {
    INSTALLED.with(|installed| installed.get().is_none())
}

/// Returns the wall-clock time since 1970.
#[allow(clippy::disallowed_methods, reason = "the one read of the system's clock")]
pub fn unix_time() -> Duration {
    let now = INSTALLED.with(|installed| installed.get().map(|(clock, _)| clock.now()));
    let now = now.unwrap_or_else(SystemTime::now);
    now.duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Returns the monotonic time since an origin that is fixed for the life of the node.
pub fn monotonic() -> Duration {
    origin().elapsed()
}

/// Returns the origin of [`monotonic`].
pub fn origin() -> Instant {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    INSTALLED.with(|installed| installed.get().map_or_else(|| *ORIGIN, |(_, origin)| *origin))
}
