//! Measures a node's peak memory, the bytes that it reads from SQLite, and its CPU time.

use peak_alloc::PeakAlloc;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

/// It counts for the whole process, and a scenario has a process of its own.
#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

/// Linux reports CPU time in hundredths of a second.
const MILLIS_PER_TICK: usize = 10;

#[derive(Debug, Clone, Copy)]
pub(super) struct Cost {
    /// How far the memory rose: the resident memory of a node's process, or else the live allocations of node
    /// and clients.
    pub(super) peak_bytes: usize,
    pub(super) read_bytes: usize,
    /// Only reported, because it depends on the machine.
    pub(super) cpu_millis: usize,
}

/// A measurement in progress.
pub(super) struct Meter {
    /// `None` for a node in this process.
    pid: Option<u32>,
    memory_bytes: usize,
    transfers: BTreeMap<PathBuf, [usize; 2]>,
    cpu_millis: usize,
}

impl Meter {
    pub(super) fn start(pid: Option<u32>) -> Self {
        match pid {
            // Resets the peak of the resident memory.
            Some(_) => fs::write(file(pid, "clear_refs"), "5").unwrap(),
            None => ALLOCATOR.reset_peak_usage(),
        }
        Self {
            pid,
            memory_bytes: peak_bytes(pid),
            transfers: transfers(pid),
            cpu_millis: cpu_millis(pid),
        }
    }

    pub(super) fn stop(self) -> Cost {
        let mut read_bytes = 0;
        for (thread, [read, written]) in transfers(self.pid) {
            let [read_before, written_before] = self.transfers.get(&thread).copied().unwrap_or_default();
            // A checkpoint reads what earlier requests have logged, and writes as much.
            let written = written.saturating_sub(written_before);
            read_bytes += read.saturating_sub(read_before + written);
        }
        Cost {
            peak_bytes: peak_bytes(self.pid).saturating_sub(self.memory_bytes),
            read_bytes,
            cpu_millis: cpu_millis(self.pid) - self.cpu_millis,
        }
    }
}

fn file(pid: Option<u32>, name: &str) -> PathBuf {
    format!("/proc/{}/{name}", pid.unwrap_or_else(std::process::id)).into()
}

/// Returns the number in the line that begins with `key`.
fn field(text: &str, key: &str) -> Option<usize> {
    let line = text.lines().find(|line| line.starts_with(key))?;
    line.split_whitespace().nth(1)?.parse().ok()
}

fn peak_bytes(pid: Option<u32>) -> usize {
    match pid {
        Some(_) => field(&fs::read_to_string(file(pid, "status")).unwrap(), "VmHWM:").unwrap() << 10,
        None => ALLOCATOR.peak_usage(),
    }
}

/// Returns the bytes that each of SQLite's threads has read and written.
fn transfers(pid: Option<u32>) -> BTreeMap<PathBuf, [usize; 2]> {
    let of_thread = |thread: PathBuf| {
        let name = fs::read_to_string(thread.join("comm")).ok()?;
        let io = fs::read_to_string(thread.join("io")).ok()?;
        let counts = [field(&io, "rchar:")?, field(&io, "wchar:")?];
        name.starts_with("sqlx-sqlite").then_some((thread, counts))
    };
    let threads = fs::read_dir(file(pid, "task")).unwrap().flatten();
    let transfers = BTreeMap::from_iter(threads.filter_map(|thread| of_thread(thread.path())));
    assert!(
        !transfers.is_empty(),
        "found no thread of SQLite with I/O accounting"
    );
    transfers
}

fn cpu_millis(pid: Option<u32>) -> usize {
    let stat = fs::read_to_string(file(pid, "stat")).unwrap();
    // The user and system time are the 12th and 13th fields after the name.
    let ticks = stat
        .rsplit_once(')')
        .unwrap()
        .1
        .split_whitespace()
        .skip(11)
        .take(2);
    ticks.map(|ticks| ticks.parse::<usize>().unwrap()).sum::<usize>() * MILLIS_PER_TICK
}
