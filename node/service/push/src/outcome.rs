//! Results of an attempt, and the retry backoff.

use crate::Refusal;
use std::time::Duration;
use tim_core::backoff::Backoff;

const BACKOFF_MAX: Duration = Duration::from_secs(3_600);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(86_400);
/// First backoff after an error that is usually brief: a lost connection or an expired token.
const QUICK_BACKOFF: Duration = Duration::from_secs(1);

/// The result of one attempt. Causes contain no address or credential.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The provider accepted the notification.
    Sent,
    /// The address is no longer valid. Delete the registration.
    Gone,
    /// A transient failure.
    Retry {
        /// Time until the next attempt, including jitter.
        after: Duration,
        /// The response or error.
        cause: String,
    },
    /// A retry would fail too. Keep the registration, because the cause may be the node's configuration.
    Rejected {
        /// The response or error.
        cause: String,
    },
    /// Like [`Self::Rejected`], but the provider refuses the node's credentials or settings, so every device
    /// is affected.
    Denied {
        /// The response.
        cause: String,
    },
}

impl Outcome {
    /// Returns the metric label.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::Sent => "sent",
            Self::Gone => "gone",
            Self::Retry { .. } => "retry",
            Self::Rejected { .. } | Self::Denied { .. } => "rejected",
        }
    }
}

/// A failed attempt, before backoff and jitter are applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Failure {
    Gone,
    Transient {
        /// The delay after the first attempt. It doubles with each further one.
        backoff: Duration,
        retry_after: Option<Duration>,
        cause: String,
    },
    Permanent(String),
    Denied(String),
}

impl Failure {
    pub(crate) fn brief(cause: String) -> Self {
        Self::Transient {
            backoff: QUICK_BACKOFF,
            retry_after: None,
            cause,
        }
    }

    /// Prefixes the cause with the step that failed.
    pub(crate) fn context(mut self, step: &str) -> Self {
        if let Self::Transient { cause, .. } | Self::Permanent(cause) | Self::Denied(cause) = &mut self {
            *cause = format!("{step}: {cause}");
        }
        self
    }

    pub(crate) fn outcome(self, attempt: u32) -> Outcome {
        match self {
            Self::Gone => Outcome::Gone,
            Self::Permanent(cause) => Outcome::Rejected { cause },
            Self::Denied(cause) => Outcome::Denied { cause },
            Self::Transient {
                backoff,
                retry_after,
                cause,
            } => {
                let mut jitter = [0];
                // Without randomness, the retry merely has no jitter.
                let _ = aws_lc_rs::rand::fill(&mut jitter);
                let after = delay(backoff, retry_after, attempt, jitter[0]);
                Outcome::Retry { after, cause }
            }
        }
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Permanent(refusal.to_string())
    }
}

/// Jitter adds up to a quarter, so a retry is never earlier than the provider asked for.
fn delay(backoff: Duration, retry_after: Option<Duration>, attempt: u32, jitter: u8) -> Duration {
    let doubled = |min| {
        Backoff {
            min,
            max: BACKOFF_MAX,
        }
        .delay(attempt)
    };
    let delay = match retry_after {
        // The lower bound prevents a busy loop if a provider keeps sending `Retry-After: 0`.
        Some(requested) => requested.clamp(doubled(QUICK_BACKOFF), RETRY_AFTER_MAX),
        None => doubled(backoff),
    };
    delay + delay * u32::from(jitter) / 1_024
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_a_limit_and_honours_retry_after() {
        for (retry_after, attempt, jitter, seconds) in [
            (None, 0, 0, 10),
            (None, 3, 0, 80),
            (None, 3, 255, 99),
            (None, u32::MAX, 0, 3_600),
            (Some(2), 0, 0, 2),
            (Some(7_200), 0, 0, 7_200),
            (Some(0), 5, 0, 32),
            (Some(u64::MAX), 0, 0, 86_400),
        ] {
            let retry_after = retry_after.map(Duration::from_secs);
            let delay = delay(Duration::from_secs(10), retry_after, attempt, jitter);
            assert_eq!(delay.as_secs(), seconds, "{retry_after:?}, attempt {attempt}");
        }
    }
}
