//! Sends signals to processes that a test has started.

use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Result;

use crate::Progress;

/// Sends the signal with this name, and returns whether the process existed.
///
/// The kernel delivers `STOP` to one thread, which then stops the others. This returns only once all have
/// stopped.
///
/// # Errors
/// `kill` cannot be run, or the process does not stop.
pub fn send_signal(process: u32, signal: &str) -> Result<bool> {
    // The shell's own `kill`: a minimal system has no such program.
    let status = Command::new("sh")
        .args(["-c", r#"kill -s "$0" "$1""#, signal, &process.to_string()])
        .stderr(Stdio::null())
        .status()?;
    if signal == "STOP" && status.success() {
        await_inactive(process)?;
    }
    Ok(status.success())
}

/// Waits until every thread of a process has stopped or ended.
pub(crate) fn await_inactive(process: u32) -> Result<()> {
    let mut progress = Progress::start();
    while has_active_thread(process) {
        progress.observe(())?;
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

fn has_active_thread(process: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{process}/task"));
    threads.into_iter().flatten().flatten().any(|thread| {
        let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        // The state follows the program's name, which may contain anything.
        stat.rsplit_once(") ")
            .is_some_and(|(_, rest)| !rest.starts_with(['T', 'Z', 'X']))
    })
}
