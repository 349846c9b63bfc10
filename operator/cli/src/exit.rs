//! Exit codes. Scripts depend on their meanings (`tim help exit-codes`).

use std::process::ExitCode;

/// How a command ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// Success, or a healthy cluster.
    Done,
    Failed,
    /// The command line is invalid. Nothing was contacted.
    Usage,
    /// The cluster responded but is not healthy, or a check failed.
    Unhealthy,
    /// `--timeout` expired.
    TimedOut,
    /// A safety check refused the command.
    Refused,
    /// Interrupted by Ctrl-C.
    Interrupted,
}

impl Exit {
    /// All exit codes, in numerical order.
    pub const ALL: [Self; 7] = [
        Self::Done,
        Self::Failed,
        Self::Usage,
        Self::Unhealthy,
        Self::TimedOut,
        Self::Refused,
        Self::Interrupted,
    ];

    pub fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Failed => 1,
            Self::Usage => 2,
            Self::Unhealthy => 3,
            Self::TimedOut => 4,
            Self::Refused => 5,
            Self::Interrupted => 130,
        }
    }

    /// Returns the description for `tim help exit-codes`.
    pub fn meaning(self) -> &'static str {
        match self {
            Self::Done => "success, or the cluster is healthy",
            Self::Failed => "failed",
            Self::Usage => "invalid command line; no server was contacted",
            Self::Unhealthy => "the cluster is not healthy, or a check failed",
            Self::TimedOut => "timed out (see --timeout)",
            Self::Refused => "refused by a safety check",
            Self::Interrupted => "interrupted by Ctrl-C",
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}
