//! Polling that fails on lack of progress, not on total time, so that a busy machine only slows a test down.
//!
//! Progress is a line that the wait has not seen before, in the observed state or in a log of the test's
//! folder. Words with digits are ignored, so timestamps, counters and repeated retries are not progress.

use super::{WAIT_TIMEOUT, log_files};
use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A costly poll, such as one that runs `tim`, is followed by a pause this many times as long.
const PAUSE_PER_POLL: u32 = 4;
const PAUSE_MAX: Duration = Duration::from_millis(500);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

thread_local! {
    /// The folders of the test that runs on this thread.
    static FOLDERS: RefCell<Vec<PathBuf>> = RefCell::default();
}

/// Makes the logs in `folder` count for this test's waits.
pub(super) fn watch_logs(folder: &Path) {
    FOLDERS.with_borrow_mut(|folders| folders.push(folder.to_owned()));
}

/// One wait.
pub(crate) struct Wait {
    seen: HashSet<String>,
    /// Bytes read of each log.
    offsets: HashMap<PathBuf, usize>,
    checked: Instant,
    /// When the last poll began.
    polled: Instant,
    pause_max: Duration,
    /// Checks since the last progress. They are counted, because time in which the test did not run is not a
    /// stall.
    idle_checks: u32,
}

impl Wait {
    pub(crate) fn new() -> Self {
        Self {
            seen: HashSet::new(),
            offsets: HashMap::new(),
            checked: Instant::now(),
            polled: Instant::now(),
            pause_max: PAUSE_MAX,
            idle_checks: 0,
        }
    }

    /// Polls as often as possible, for a state that passes quickly.
    pub(crate) fn eager() -> Self {
        Self {
            pause_max: POLL_INTERVAL,
            ..Self::new()
        }
    }

    /// Sleeps until the next poll. Returns false once there has been no progress for [`WAIT_TIMEOUT`].
    pub(crate) fn is_progressing(&mut self, state: impl FnOnce() -> String) -> bool {
        std::thread::sleep((self.polled.elapsed() * PAUSE_PER_POLL).clamp(POLL_INTERVAL, self.pause_max));
        self.polled = Instant::now();
        if self.checked.elapsed() < CHECK_INTERVAL {
            return true;
        }
        self.checked = Instant::now();
        let before = self.seen.len();
        self.seen.extend(state().lines().map(without_numbers));
        for log in
            FOLDERS.with_borrow(|folders| Vec::from_iter(folders.iter().flat_map(|folder| log_files(folder))))
        {
            let bytes = std::fs::read(&log).unwrap_or_default();
            let offset = self
                .offsets
                .insert(log.clone(), bytes.len())
                .unwrap_or(bytes.len());
            let text = String::from_utf8_lossy(bytes.get(offset..).unwrap_or_default());
            let lines = text.lines().map(without_numbers);
            self.seen
                .extend(lines.map(|line| format!("{}: {line}", log.display())));
        }
        self.idle_checks = if self.seen.len() > before {
            0
        } else {
            self.idle_checks + 1
        };
        self.polled = Instant::now();
        CHECK_INTERVAL * self.idle_checks < WAIT_TIMEOUT
    }
}

fn without_numbers(line: &str) -> String {
    let words = line.split_whitespace();
    words.filter(|word| !word.contains(char::is_numeric)).collect()
}
