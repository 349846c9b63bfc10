//! Keeps a wrong system clock out of everything that a node stores or decides.
//!
//! Many stored times never fall, so one wrong reading would last. The guard therefore counts on by the
//! machine's uptime while the system clock is over an hour away, and every reader of the wall clock gets that
//! time. It does so only for [`HOLD_MS`] after the last evidence against the system clock, because the end of
//! a virtual machine's pause and the correction of a slow clock look the same.

use atomic_write_file::AtomicWriteFile;
use atomic_write_file::unix::OpenOptionsExt as _;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tim_core::expiry::agree;
use tim_core::id::Mid;
use tim_environment::clock;

/// Longer than the interval at which a node asks the database servers for their time.
const HOLD_MS: i64 = 600_000;
/// In the data directory. It carries the time across a restart of the node within one boot.
const FILE: &str = "clock.json";

/// Simultaneous readings of the system clock and the uptime.
#[derive(Debug, Clone, Copy)]
struct Reading {
    system_ms: i64,
    uptime_ms: i64,
}

/// The node's time as a function of the uptime.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Steady {
    /// The time at the machine's boot, in Unix milliseconds.
    booted_ms: i64,
    /// Whether a database's recorded time has agreed with it.
    is_confirmed: bool,
    /// While the system clock is ignored: the uptime at which that ends.
    held_until_ms: Option<i64>,
}

impl Steady {
    fn following(now: Reading) -> Self {
        Self {
            booted_ms: now.system_ms.saturating_sub(now.uptime_ms),
            is_confirmed: false,
            held_until_ms: None,
        }
    }

    fn time_ms(self, now: Reading) -> i64 {
        self.booted_ms.saturating_add(now.uptime_ms)
    }

    fn next(self, now: Reading) -> Self {
        let own_ms = self.time_ms(now);
        if agree(own_ms, now.system_ms) {
            return Self {
                is_confirmed: self.is_confirmed,
                ..Self::following(now)
            };
        }
        let was_reset = own_ms < Mid::FIRST_EVENT.timestamp_ns() / 1_000_000;
        let may_be_corrected = now.system_ms < own_ms && !self.is_confirmed;
        let until_ms = self.held_until_ms.unwrap_or(now.uptime_ms + HOLD_MS);
        if was_reset || may_be_corrected || now.uptime_ms >= until_ms {
            return Self::following(now);
        }
        Self {
            held_until_ms: Some(until_ms),
            ..self
        }
    }

    /// Takes a time on which a database's record and its server's clock agree.
    fn witnessed(now: Reading, time_ms: i64) -> Self {
        Self {
            booted_ms: time_ms.saturating_sub(now.uptime_ms),
            is_confirmed: true,
            held_until_ms: Some(now.uptime_ms + HOLD_MS),
        }
    }

    /// Ignores the drift of the system clock.
    fn resembles(self, other: Self) -> bool {
        self.booted_ms.abs_diff(other.booted_ms) < 1_000
            && (self.is_confirmed, self.held_until_ms) == (other.is_confirmed, other.held_until_ms)
    }
}

#[derive(Debug, Default)]
struct State {
    present: Option<Steady>,
    saved: Option<Steady>,
}

/// Decides the node's wall clock. The default follows the system clock, as does a machine without an uptime.
#[derive(Debug, Default)]
pub struct ClockGuard {
    file: Option<PathBuf>,
    state: Mutex<State>,
}

impl ClockGuard {
    /// Starts from the time of the node's last run, if the machine has not rebooted since.
    pub fn start(data_directory: &Path) -> Self {
        let file = data_directory.join(FILE);
        let saved = load(&file);
        let guard = Self {
            file: Some(file),
            state: Mutex::new(State {
                present: saved,
                saved,
            }),
        };
        guard.review();
        guard
    }

    /// Compares the system clock with the uptime. Until the next call, a suspension counts as a jump.
    pub fn review(&self) {
        self.change(|steady, _| steady);
    }

    /// Notes that a database's recorded time agrees with the node's.
    pub fn confirm(&self) {
        self.change(|steady, _| Steady {
            is_confirmed: true,
            ..steady
        });
    }

    /// Prefers a time on which a database's record and its server's clock agree to the system clock.
    pub fn witness(&self, time_ms: i64) {
        self.change(|_, now| Steady::witnessed(now, time_ms));
    }

    /// Returns how far the system clock is ahead, while the node ignores it.
    pub fn ignored_ms(&self) -> Option<i64> {
        self.state.lock().present?.held_until_ms?;
        Some(system_ms().saturating_sub(super::wall_ms()))
    }

    fn change(&self, change: impl FnOnce(Steady, Reading) -> Steady) {
        let Some(file) = &self.file else { return };
        let Some(uptime) = clock::uptime() else { return };
        let now = Reading {
            system_ms: system_ms(),
            uptime_ms: millis(uptime.elapsed),
        };
        let mut state = self.state.lock();
        let steady = change(state.present.unwrap_or_else(|| Steady::following(now)), now).next(now);
        state.present = Some(steady);
        clock::expect(Duration::from_millis(steady.time_ms(now).max(0).unsigned_abs()));
        if !state.saved.is_some_and(|saved| saved.resembles(steady)) {
            state.saved = Some(steady);
            if let Err(error) = save(file, &uptime.boot, steady) {
                tracing::debug!(%error, "failed to save the clock's state");
            }
        }
    }
}

/// Returns the system clock in Unix milliseconds, whether or not the node follows it.
pub fn system_ms() -> i64 {
    millis(clock::system_time())
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(0)
}

fn load(file: &Path) -> Option<Steady> {
    let (boot, steady): (String, Steady) = serde_json::from_slice(&std::fs::read(file).ok()?).ok()?;
    (boot == clock::uptime()?.boot).then_some(steady)
}

fn save(file: &Path, boot: &str, steady: Steady) -> io::Result<()> {
    file.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    // A container may lack the right to change a file's owner.
    let mut file = AtomicWriteFile::options().preserve_owner(false).open(file)?;
    file.write_all(&serde_json::to_vec(&(boot, steady))?)?;
    file.commit()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: i64 = 60_000;
    const DAYS: i64 = 40 * 86_400_000;
    const BOOTED_MS: i64 = 1_900_000_000_000;

    fn at(minute: i64, error_ms: i64) -> Reading {
        Reading {
            system_ms: BOOTED_MS + minute * MINUTE + error_ms,
            uptime_ms: minute * MINUTE,
        }
    }

    /// Returns the node's error after readings at these minutes, with these errors of the system clock.
    fn error_after(start: Steady, readings: &[(i64, i64)]) -> i64 {
        let readings = readings.iter().map(|(minute, error)| at(*minute, *error));
        readings.fold(start, Steady::next).booted_ms - BOOTED_MS
    }

    #[test]
    fn jump_is_ignored_until_it_has_lasted_since_the_last_evidence() {
        let confirmed = Steady::witnessed(at(0, 0), BOOTED_MS).next(at(0, 0));
        for error in [DAYS, -DAYS] {
            assert_eq!(error_after(confirmed, &[(1, error), (10, error)]), 0);
            assert_eq!(error_after(confirmed, &[(1, error), (9, 0), (12, error)]), 0);
            assert_eq!(error_after(confirmed, &[(1, error), (11, error)]), error);
            let witnessed = Steady::witnessed(at(9, error), at(9, 0).system_ms);
            assert_eq!(error_after(witnessed, &[(18, error)]), 0);
        }
    }

    #[test]
    fn suspension_and_correction_of_a_fast_or_reset_clock_are_followed_at_once() {
        for error in [0, DAYS, -BOOTED_MS] {
            assert_eq!(error_after(Steady::following(at(0, error)), &[(5_000, 0)]), 0);
        }
    }
}
