//! Validation errors in a manifest.

use std::fmt;

use tim_catalogue::{Cause, Report};

/// Minimum Jaro-Winkler similarity (0 to 1) for a name to be suggested.
const LIKENESS_MIN: f64 = 0.75;

/// One validation error. Displayed as `TIM-C101 FILE:LINE: message`.
#[derive(Debug, Clone, PartialEq)]
pub struct Problem {
    /// The entry in the error catalogue.
    pub cause: &'static Cause,
    /// The file name as the user gave it.
    pub file: String,
    /// The line number, starting at 1.
    pub line: u64,
    /// The message, without the error code.
    pub message: String,
}

impl Problem {
    /// Creates a problem.
    pub fn new(cause: &'static Cause, file: &str, line: u64, message: impl Into<String>) -> Self {
        Self {
            cause,
            file: file.to_owned(),
            line,
            message: message.into(),
        }
    }

    /// Converts to a report with a separate remedy. Some rules include a remedy in their message, because
    /// kubectl users see nothing else.
    #[must_use]
    pub fn report(&self) -> Report {
        let (observed, remedy) = match self.message.split_once(". try: ") {
            Some((observed, remedy)) => (observed, Some(remedy)),
            None => (self.message.as_str(), None),
        };
        let report = Report::new(self.cause, format!("{}:{}: {observed}", self.file, self.line));
        match remedy {
            Some(remedy) => report.with_remedy(remedy),
            None => report,
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} {}:{}: {}",
            self.cause.code, self.file, self.line, self.message
        )
    }
}

/// All validation errors in a file; never empty. Not retryable.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("{}", self.0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
pub struct Problems(pub Vec<Problem>);

impl From<Problem> for Problems {
    fn from(problem: Problem) -> Self {
        Self(vec![problem])
    }
}

/// Returns `; did you mean PATH?` for the known name closest to `wanted`, or an empty string.
pub fn did_you_mean<'a>(path: &str, wanted: &str, known: impl Iterator<Item = &'a str>) -> String {
    known
        .map(|name| {
            (
                strsim::jaro_winkler(&wanted.to_lowercase(), &name.to_lowercase()),
                name,
            )
        })
        .filter(|(likeness, _)| *likeness >= LIKENESS_MIN)
        .max_by(|left, right| left.0.total_cmp(&right.0))
        .map(|(_, name)| format!("; did you mean {}?", super::node::join(path, name)))
        .unwrap_or_default()
}
