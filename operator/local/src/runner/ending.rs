//! Detects and describes the exit of a process.

use crate::node_record::ProcessInstance;
use std::fmt;
use std::os::unix::process::ExitStatusExt;
use std::process::Child;

/// How a process exited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    Signal(i32),
    Code(i32),
    /// The process was adopted, so its exit status is unavailable.
    Unknown,
}

impl fmt::Display for Ending {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Signal(number) => write!(formatter, "signal {number}"),
            Self::Code(number) => write!(formatter, "exit code {number}"),
            Self::Unknown => formatter.write_str("unknown cause"),
        }
    }
}

/// Returns how the process exited, or `None` while it runs.
pub(super) fn of(child: Option<&mut Child>, life: Option<&ProcessInstance>) -> Option<Ending> {
    let life = life?;
    match child {
        Some(child) => match child.try_wait() {
            Ok(None) => None,
            Ok(Some(status)) => Some(match (status.signal(), status.code()) {
                (Some(signal), _) => Ending::Signal(signal),
                (None, Some(code)) => Ending::Code(code),
                (None, None) => Ending::Unknown,
            }),
            Err(_) => (!life.process.is_alive()).then_some(Ending::Unknown),
        },
        None => (!life.process.is_alive()).then_some(Ending::Unknown),
    }
}
