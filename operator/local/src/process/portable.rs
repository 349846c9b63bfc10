//! Process information from `sysinfo`, for systems other than Linux. The unit tests run it on Linux too.
//!
//! macOS records the start time once, so setting the clock does not change it. Whole seconds are precise
//! enough, because process IDs are sequential and do not wrap around within one.

use super::{Activity, ProcessId};
use std::time::Duration;
use sysinfo::{Pid, Process, ProcessRefreshKind, ProcessStatus, ProcessesToUpdate, System};

/// Attempts to list the processes. On macOS, listing fails if many start at that moment.
const ATTEMPTS_MAX: usize = 10;

pub(super) fn find(pid: u32) -> Option<ProcessId> {
    let start_ticks = read(pid, Process::start_time)?;
    Some(ProcessId { pid, start_ticks })
}

pub(super) fn is_alive(id: ProcessId) -> bool {
    read_alive(id, |_| ()).is_some()
}

/// Thread states are unavailable, so a sleeping process counts as runnable. A node that is starved of CPU is
/// thus never killed as hung, and a deadlocked one may only be reported as slow.
pub(super) fn activity(id: ProcessId) -> Option<Activity> {
    read_alive(id, |process| match process.status() {
        ProcessStatus::Stop => Activity::Stopped,
        _ => Activity::Runnable,
    })
}

pub(super) fn resident_bytes(id: ProcessId) -> Option<u64> {
    read_alive(id, Process::memory)
}

pub(super) fn processor_time(id: ProcessId) -> Option<Duration> {
    read_alive(id, Process::accumulated_cpu_time).map(Duration::from_millis)
}

/// Returns `None` if the process has exited, even if it is a zombie or its ID is in use again.
fn read_alive<T>(id: ProcessId, value: impl FnOnce(&Process) -> T) -> Option<T> {
    read(id.pid, |process| {
        let is_alive = process.start_time() == id.start_ticks && process.status() != ProcessStatus::Zombie;
        is_alive.then(|| value(process))
    })?
}

fn read<T>(pid: u32, value: impl FnOnce(&Process) -> T) -> Option<T> {
    let pid = Pid::from_u32(pid);
    let own = Pid::from_u32(std::process::id());
    let mut pids = vec![pid, own];
    pids.dedup();
    let list = || {
        // Always a new `System`: on macOS, a refresh does not update the status of a known process.
        let mut system = System::new();
        let details = ProcessRefreshKind::nothing()
            .without_tasks()
            .with_cpu()
            .with_memory();
        system.refresh_processes_specifics(ProcessesToUpdate::Some(&pids), true, details);
        system
    };
    // A list without this process has failed, and must not make a node look dead.
    let mut lists = std::iter::repeat_with(list).take(ATTEMPTS_MAX);
    let system = lists.find(|system| system.process(own).is_some())?;
    // The start time is 0 for a process that this user may not inspect.
    system
        .process(pid)
        .filter(|process| process.start_time() != 0)
        .map(value)
}
