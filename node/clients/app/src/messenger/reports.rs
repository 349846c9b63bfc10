//! Reports of abuse.

use tim_client::messenger as client;

use super::Messenger;
use crate::{ConversationId, Result};

/// Why something is reported.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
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
    #[default]
    Other,
}

/// A report to the administrators.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Report {
    /// Why it is made.
    pub reason: ReportReason,
    /// The message. Without it, the report is about the account or the room.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub mid: Option<i64>,
    /// The user's own words, at most 2,000 bytes.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub comment: Option<String>,
    /// The text of an encrypted message, which the server can then read. Ask the user first.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub disclosed_text: Option<String>,
    /// The text that the user saw, which the report keeps if the author has edited or deleted the message
    /// meanwhile. It is sent unencrypted, so pass an empty text for an encrypted message.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub seen_text: Option<String>,
}

#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Messenger {
    /// Reports a message, a room, or the account of a direct conversation, which never learns who did. It
    /// needs a connection.
    pub async fn report(&self, conversation: ConversationId, report: Report) -> Result<()> {
        let mut request = client::Report::new(match report.reason {
            ReportReason::Spam => client::ReportReason::Spam,
            ReportReason::Harassment => client::ReportReason::Harassment,
            ReportReason::Violence => client::ReportReason::Violence,
            ReportReason::Sexual => client::ReportReason::Sexual,
            ReportReason::Illegal => client::ReportReason::Illegal,
            ReportReason::Other => client::ReportReason::Other,
        });
        request.mid = report.mid;
        request.comment = report.comment;
        request.disclosed_text = report.disclosed_text;
        request.seen_text = report.seen_text;
        Ok(self
            .core
            .link()?
            .client()
            .report(&conversation.chat()?, request)
            .await?)
    }
}
