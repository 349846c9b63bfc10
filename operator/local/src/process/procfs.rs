//! Process information from Linux's `/proc`.

use super::{Activity, ProcessId};
use nix::unistd::{SysconfVar, sysconf};
use std::fs;
use std::time::Duration;

/// The fields of `/proc/PID/stat` that are used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stat {
    state: char,
    /// User and system time.
    cpu_ticks: u64,
    threads: u64,
    start_ticks: u64,
}

pub(super) fn find(pid: u32) -> Option<ProcessId> {
    let start_ticks = read_stat(pid)?.start_ticks;
    Some(ProcessId { pid, start_ticks })
}

/// Returns whether any thread is left. The main thread can be a zombie while others still hold ports and
/// locks.
pub(super) fn is_alive(id: ProcessId) -> bool {
    stat_of(id).is_some_and(|stat| stat.threads > 1 || !matches!(stat.state, 'Z' | 'X'))
}

pub(super) fn activity(id: ProcessId) -> Option<Activity> {
    stat_of(id)?;
    let threads = fs::read_dir(format!("/proc/{}/task", id.pid)).ok()?;
    let activities = threads.flatten().filter_map(|thread| {
        let stat = parse_stat(&fs::read_to_string(thread.path().join("stat")).ok()?)?;
        Some(match stat.state {
            'R' | 'D' => Activity::Runnable,
            'T' | 't' => Activity::Stopped,
            _ => Activity::Sleeping,
        })
    });
    activities.max()
}

pub(super) fn resident_bytes(id: ProcessId) -> Option<u64> {
    if !is_alive(id) {
        return None;
    }
    let status = fs::read_to_string(format!("/proc/{}/status", id.pid)).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes * 1024)
}

pub(super) fn processor_time(id: ProcessId) -> Option<Duration> {
    let milliseconds = stat_of(id)?.cpu_ticks.checked_mul(1_000)? / ticks_per_second()?;
    Some(Duration::from_millis(milliseconds))
}

fn ticks_per_second() -> Option<u64> {
    let ticks = sysconf(SysconfVar::CLK_TCK).ok()??;
    Some(u64::try_from(ticks).ok()?.max(1))
}

/// Returns `None` if the process has been reaped, even if its ID is in use again.
fn stat_of(id: ProcessId) -> Option<Stat> {
    read_stat(id.pid).filter(|stat| stat.start_ticks == id.start_ticks)
}

fn read_stat(pid: u32) -> Option<Stat> {
    parse_stat(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

fn parse_stat(text: &str) -> Option<Stat> {
    // Field 2, the name, is in parentheses and may itself contain spaces and parentheses.
    let fields = Vec::from_iter(text.rsplit_once(')')?.1.split_whitespace());
    // Fields are numbered as in proc_pid_stat(5).
    let number = |field: usize| fields.get(field - 3)?.parse::<u64>().ok();
    Some(Stat {
        state: fields.first()?.chars().next()?,
        cpu_ticks: number(14)? + number(15)?,
        threads: number(20)?,
        start_ticks: number(22)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_is_read_behind_a_name_with_spaces_and_parentheses() {
        let text = "4242 (a (b) c) S 1 4242 4242 0 -1 4194560 1 0 0 0 1 2 3 4 20 0 1 0 987654 1000 1 2";
        assert_eq!(
            parse_stat(text),
            Some(Stat {
                state: 'S',
                cpu_ticks: 3,
                threads: 1,
                start_ticks: 987_654
            })
        );
    }
}
