//! One occurrence of a failure: a catalogue entry and the observed details.

use crate::Cause;
use std::fmt;

/// An error for users: the code, the observed details and a remedy.
///
/// The text must not change while the cause persists (no counters or timestamps), so that a condition that
/// carries it is not rewritten.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    cause: &'static Cause,
    observed: String,
    remedy: Option<String>,
}

impl Report {
    /// Creates a report. `observed` names the affected field or object, and its actual and expected value.
    pub fn new(cause: &'static Cause, observed: impl Into<String>) -> Self {
        Self {
            cause,
            observed: observed.into(),
            remedy: None,
        }
    }

    /// Replaces the catalogue's general remedy with one specific to this occurrence.
    #[must_use]
    pub fn with_remedy(mut self, remedy: impl Into<String>) -> Self {
        self.remedy = Some(remedy.into());
        self
    }

    pub fn cause(&self) -> &'static Cause {
        self.cause
    }

    /// Returns the observed details, without the code and remedy.
    pub fn observed(&self) -> &str {
        &self.observed
    }

    /// Returns the specific remedy if there is one, or else the catalogue's.
    pub fn remedy(&self) -> &str {
        self.remedy.as_deref().unwrap_or(self.cause.remedy)
    }

    /// Returns the code and details, [shortened](Self::shorten) for a condition message.
    pub fn condition_message(&self) -> String {
        Self::shorten(format!("{} {}", self.cause.code, self.observed))
    }

    /// Limits a message to 400 characters. It drops the middle, because a chain of errors ends with its
    /// cause.
    pub fn shorten(message: String) -> String {
        const HALF: usize = 200;
        let length = message.chars().count();
        if length <= 2 * HALF {
            return message;
        }
        let start = message.chars().take(HALF - 1).chain(['…']);
        start.chain(message.chars().skip(length - HALF)).collect()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let observed = self.observed.trim_end_matches('.');
        // A question ("did you mean …?") needs no full stop.
        let end = if observed.ends_with('?') { "" } else { "." };
        write!(
            formatter,
            "{} {observed}{end} try: {}",
            self.cause.code,
            self.remedy()
        )
    }
}

impl std::error::Error for Report {}
