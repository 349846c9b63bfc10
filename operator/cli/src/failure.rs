//! The error type of commands.

use crate::exit::Exit;
use std::fmt;
use tim_catalogue::{Cause, Report, command_line};

/// A failed command: an error code, the details and the exit code.
#[derive(Debug)]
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

/// Formats an error and its sources, root cause last. Text that one layer repeats from the next appears once.
pub fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(inner) = source {
        let layer = inner.to_string();
        if !text.contains(&layer) {
            text.push_str(": ");
            text.push_str(&layer);
        }
        source = inner.source();
    }
    text
}
