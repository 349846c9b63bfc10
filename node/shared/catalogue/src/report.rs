//! One occurrence of a failure: a catalogue entry and the observed details.

use crate::Cause;
use std::fmt;

/// An error for users: the code, the observed details and a remedy.
///
/// The text must not change while the cause persists (no counters or timestamps), so that a condition that carries it
/// is not rewritten.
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

    /// Returns the code and details, truncated to 200 characters for a condition message.
    pub fn condition_message(&self) -> String {
        const CONDITION_MESSAGE_CHARACTERS: usize = 200;
        let full = format!("{} {}", self.cause.code, self.observed);
        if full.chars().count() <= CONDITION_MESSAGE_CHARACTERS {
            return full;
        }
        let mut cut: String = full.chars().take(CONDITION_MESSAGE_CHARACTERS - 1).collect();
        cut.push('…');
        cut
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
