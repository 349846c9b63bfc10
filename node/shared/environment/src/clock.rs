//! The wall clock and the monotonic clock. Measure intervals with [`tokio::time::Instant`].

use std::cell::{Cell, OnceCell};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

/// A replacement for the system's wall clock.
pub trait Clock: Send + Sync {
    /// Returns the current time.
    fn now(&self) -> SystemTime;

    /// Replaces [`uptime`].
    fn uptime(&self) -> Option<Uptime> {
        None
    }
}

/// The time since a machine's boot. It includes suspensions, and setting the system clock does not change it.
#[derive(Debug, Clone)]
pub struct Uptime {
    /// Identifies the boot.
    pub boot: String,
    pub elapsed: Duration,
}

/// [`unix_time`] follows the system clock only within this distance of the expected time.
const STEP_MAX: Duration = Duration::from_hours(1);
/// [`expect`] ignores smaller changes, so that the rounding of its input never sets the time back.
const CHANGE_MIN_MS: u64 = 1_000;

/// The expected time at [`origin`] in Unix milliseconds, or 0.
static EXPECTED_MS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// The replacement, and when it was installed.
    static INSTALLED: OnceCell<(Arc<dyn Clock>, Instant)> = const { OnceCell::new() };
    /// [`EXPECTED_MS`] for the replacement.
    static INSTALLED_EXPECTED_MS: Cell<u64> = const { Cell::new(0) };
}

/// Replaces this thread's wall clock. Only the first call has an effect.
pub fn install(clock: Arc<dyn Clock>) {
    INSTALLED.with(|installed| drop(installed.set((clock, Instant::now()))));
}

/// Whether this thread uses the system's clock.
pub fn is_system() -> bool {
    INSTALLED.with(|installed| installed.get().is_none())
}

/// Returns the wall-clock time since 1970: the system clock, or the [expected](expect) time while they differ
/// by more than an hour.
pub fn unix_time() -> Duration {
    let system = system_time();
    let expected = match expected_ms() {
        0 => return system,
        at_origin => Duration::from_millis(at_origin) + monotonic(),
    };
    if expected.abs_diff(system) <= STEP_MAX {
        system
    } else {
        expected
    }
}

/// Returns the system clock's time since 1970, which may be wrong. Use [`unix_time`] for anything but
/// checking it.
#[allow(clippy::disallowed_methods, reason = "the one read of the system's clock")]
pub fn system_time() -> Duration {
    let now = INSTALLED.with(|installed| installed.get().map(|(clock, _)| clock.now()));
    let now = now.unwrap_or_else(|| {
        let now = SystemTime::now();
        let offset = test_offset_seconds();
        let size = Duration::from_secs(offset.unsigned_abs().into());
        if offset < 0 { now - size } else { now + size }
    });
    now.duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Lets a process test run a node with a wrong clock. Always 0 without test hooks.
fn test_offset_seconds() -> i32 {
    static OFFSET: LazyLock<i32> = LazyLock::new(|| {
        let seconds = std::env::var("TIM_TEST_CLOCK_OFFSET_SECONDS").ok();
        seconds.and_then(|seconds| seconds.parse().ok()).unwrap_or(0)
    });
    if crate::HAS_TEST_HOOKS { *OFFSET } else { 0 }
}

fn expected_ms() -> u64 {
    if is_system() {
        EXPECTED_MS.load(Ordering::Relaxed)
    } else {
        INSTALLED_EXPECTED_MS.get()
    }
}

/// States the present time since 1970, from which the expected time advances by the monotonic clock.
pub fn expect(now: Duration) {
    let at_origin = u64::try_from(now.saturating_sub(monotonic()).as_millis()).unwrap_or(0);
    if at_origin.abs_diff(expected_ms()) < CHANGE_MIN_MS {
        return;
    }
    if is_system() {
        EXPECTED_MS.store(at_origin, Ordering::Relaxed);
    } else {
        INSTALLED_EXPECTED_MS.set(at_origin);
    }
}

/// Returns the machine's uptime. Only Linux reports it.
pub fn uptime() -> Option<Uptime> {
    if let Some(replaced) = INSTALLED.with(|installed| installed.get().map(|(clock, _)| clock.uptime())) {
        return replaced;
    }
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let text = std::fs::read_to_string("/proc/uptime").ok()?;
    let seconds = text.split_whitespace().next()?.parse().ok()?;
    Some(Uptime {
        boot: boot.trim().to_owned(),
        elapsed: Duration::try_from_secs_f64(seconds).ok()?,
    })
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
