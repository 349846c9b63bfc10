//! Identifies a process by its ID **and** start time, so that a recycled ID is never mistaken for a node or
//! signalled.
//!
//! Linux reads `/proc`, and other systems use `sysinfo`. On Linux that library's start time would not do: it
//! changes when the clock is set, and differs from the value in the records of released versions.

#[cfg(any(test, not(target_os = "linux")))]
mod portable;
#[cfg(target_os = "linux")]
mod procfs;

#[cfg(not(target_os = "linux"))]
use portable as system;
#[cfg(target_os = "linux")]
use procfs as system;

use crate::file::FileError;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use std::fs::OpenOptions;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// One instance of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProcessId {
    pub pid: u32,
    /// The start time: clock ticks since boot on Linux, and Unix seconds elsewhere.
    pub start_ticks: u64,
}

/// The state of a process's most active thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Activity {
    /// Suspended by a signal or a debugger.
    Stopped,
    /// Waiting for an event.
    #[cfg_attr(
        not(target_os = "linux"),
        allow(dead_code, reason = "only Linux reports the states of threads")
    )]
    Sleeping,
    /// Running, or waiting for the CPU or the disk.
    Runnable,
}

/// What a process is doing, and the CPU time it has used.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Usage {
    pub(crate) activity: Activity,
    pub(crate) cpu_time: Duration,
}

impl ProcessId {
    /// Returns the process that currently has this ID.
    pub fn of(pid: u32) -> Option<Self> {
        system::find(pid)
    }

    /// Returns the calling process.
    pub fn own() -> Option<Self> {
        Self::of(std::process::id())
    }

    /// Returns whether the process is running or suspended. A zombie is not alive.
    pub fn is_alive(self) -> bool {
        system::is_alive(self)
    }

    /// Samples the process. Returns `None` once it has been reaped.
    pub(crate) fn usage(self) -> Option<Usage> {
        Some(Usage {
            activity: system::activity(self)?,
            cpu_time: self.processor_time()?,
        })
    }

    /// Sends a signal if the process is alive, and returns whether it was sent.
    pub fn signal(self, signal: Signal) -> bool {
        let Ok(pid) = i32::try_from(self.pid) else {
            return false;
        };
        self.is_alive() && kill(Pid::from_raw(pid), signal).is_ok()
    }

    /// Returns the resident memory while the process is alive.
    pub fn resident_bytes(self) -> Option<u64> {
        system::resident_bytes(self)
    }

    /// Returns the CPU time used, including that of exited threads.
    pub fn processor_time(self) -> Option<Duration> {
        system::processor_time(self)
    }
}

/// Starts a process that outlives this one, with no input and its output appended to `log`. It gets its own
/// process group, so that Ctrl-C in the terminal does not reach it.
///
/// # Errors
/// The log cannot be opened, or the binary cannot be executed.
pub fn start_detached(program: &Path, arguments: &[String], log: &Path) -> Result<Child, FileError> {
    spawn_detached(Command::new(program).args(arguments), log)
}

/// As [`start_detached`], for a prepared command.
pub(crate) fn spawn_detached(command: &mut Command, log: &Path) -> Result<Child, FileError> {
    let output = OpenOptions::new()
        .create(true)
        .append(true)
        .open(log)
        .map_err(FileError::at(log))?;
    let errors = output.try_clone().map_err(FileError::at(log))?;
    command
        .stdin(Stdio::null())
        .stdout(output)
        .stderr(errors)
        .process_group(0)
        .spawn()
        .map_err(FileError::at(Path::new(command.get_program())))
}

#[cfg(test)]
pub(crate) mod tests;
