//! Reports of abuse.

use std::fmt;

use tim_wire::extension::{TimRequest, op, report};

use super::Chat;
use crate::{Client, RequestError};

/// Why something is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReportReason {
    /// Spam or fraud.
    Spam,
    /// Harassment or hate.
    Harassment,
    /// Violence or threats.
    Violence,
    /// Sexual content.
    Sexual,
    /// Other illegal content.
    Illegal,
    /// None of the others.
    Other,
}

impl ReportReason {
    /// Returns its name in the protocol.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Spam => "spam",
            Self::Harassment => "harassment",
            Self::Violence => "violence",
            Self::Sexual => "sexual",
            Self::Illegal => "illegal",
            Self::Other => "other",
        }
    }
}

/// The argument of [`Client::report`].
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// Why it is reported.
    pub reason: ReportReason,
    /// The message. Without it, the report is about the peer or the room.
    pub mid: Option<i64>,
    /// The reporter's own words, at most 2,000 bytes.
    pub comment: Option<String>,
    /// The text of an encrypted message, if the user chose to disclose it. Its first 16 KiB are sent.
    pub disclosed_text: Option<String>,
    /// The text of a plain message as the user saw it. Its first 16 KiB are sent.
    pub seen_text: Option<String>,
}

impl Report {
    /// Returns a report about an account or a room.
    #[must_use]
    pub fn new(reason: ReportReason) -> Self {
        Self {
            reason,
            mid: None,
            comment: None,
            disclosed_text: None,
            seen_text: None,
        }
    }

    /// Makes it a report about a message.
    #[must_use]
    pub fn message(mut self, mid: i64) -> Self {
        self.mid = Some(mid);
        self
    }

    /// Adds the reporter's own words.
    #[must_use]
    pub fn comment(mut self, comment: impl Into<String>) -> Self {
        self.comment = Some(comment.into());
        self
    }

    /// Adds the text that the user saw, which the report keeps if the author has edited or deleted the
    /// message meanwhile. It is sent unencrypted, so pass an empty text for an encrypted message.
    #[must_use]
    pub fn seen(mut self, text: impl Into<String>) -> Self {
        self.seen_text = Some(text.into());
        self
    }

    /// Sends an encrypted message's text to the server unencrypted. Ask the user first.
    #[must_use]
    pub fn disclose(mut self, text: impl Into<String>) -> Self {
        self.disclosed_text = Some(text.into());
        self
    }
}

/// Omits users' text.
impl fmt::Debug for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        (formatter.debug_struct("Report"))
            .field("reason", &self.reason)
            .field("mid", &self.mid)
            .finish_non_exhaustive()
    }
}

impl Client {
    /// Reports a message, a peer or a room to the administrators. No other account learns of it. Safe to
    /// repeat.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn report(&self, chat: &Chat, mut report: Report) -> Result<(), RequestError> {
        for text in report.disclosed_text.iter_mut().chain(&mut report.seen_text) {
            text.truncate(text.floor_char_boundary(report::TEXT_BYTES_MAX));
        }
        self.change(TimRequest {
            mid: report.mid,
            reason: Some(report.reason.as_str().to_owned()),
            comment: report.comment,
            disclosed_text: report.disclosed_text,
            seen_text: report.seen_text,
            ..chat.request(op::REPORT)
        })
        .await
    }
}
