//! The error type of commands.

use crate::exit::Exit;
use std::fmt;
use tim_catalogue::{Cause, Report, command_line};

pub use tim_catalogue::chain;

/// A failed command: an error code, the details and the exit code.
#[derive(Debug, Clone)]
pub struct Failure {
    exit: Exit,
    report: Report,
    details: Vec<String>,
}

/// What commands return.
pub type Outcome<T = Exit> = Result<T, Failure>;

impl Failure {
    /// Creates a failure with exit code 1.
    pub fn new(cause: &'static Cause, observed: impl Into<String>) -> Self {
        Self::from_report(Report::new(cause, observed))
    }

    /// Creates a failure with exit code 1 from a report.
    pub fn from_report(report: Report) -> Self {
        Self {
            exit: Exit::Failed,
            report,
            details: Vec::new(),
        }
    }

    /// Creates a usage error.
    pub fn usage(observed: impl Into<String>) -> Self {
        Self::new(&command_line::USAGE, observed).exit(Exit::Usage)
    }

    /// Wraps an unexpected error, with its chain of sources.
    pub fn unexpected(error: &(dyn std::error::Error + 'static)) -> Self {
        Self::new(&command_line::UNEXPECTED, chain(error))
    }

    /// Replaces the exit code.
    #[must_use]
    pub fn exit(mut self, exit: Exit) -> Self {
        self.exit = exit;
        self
    }

    /// Replaces the catalogue's generic remedy.
    #[must_use]
    pub fn remedy(mut self, remedy: impl Into<String>) -> Self {
        self.report = self.report.with_remedy(remedy);
        self
    }

    /// Appends a line below the message.
    #[must_use]
    pub fn detail(mut self, line: impl Into<String>) -> Self {
        self.details.push(line.into());
        self
    }

    pub fn exit_code(&self) -> Exit {
        self.exit
    }

    /// Returns the cause and its details.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Returns the error code.
    pub fn code(&self) -> &'static str {
        self.report.cause().code
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.report)?;
        for line in &self.details {
            write!(formatter, "\n  {line}")?;
        }
        Ok(())
    }
}

impl std::error::Error for Failure {}
