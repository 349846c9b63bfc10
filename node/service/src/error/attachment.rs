//! Why an operation on an attachment is refused.

use tim_catalogue::{Cause, protocol};

/// Each message names the cause and the remedy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AttachmentError {
    #[error("attachments are not configured: ask an administrator to set up file storage")]
    Disabled,
    #[error(
        "the file is {size} bytes and the limit is {limit} (attachments.file_bytes_max): send a smaller file"
    )]
    TooLarge { size: u64, limit: u64 },
    #[error(
        "the file is {size} bytes and the account uses {used} of {limit} ({key}): \
         delete messages with attachments first"
    )]
    QuotaExceeded {
        size: u64,
        used: u64,
        limit: u64,
        key: &'static str,
    },
    #[error("the account has {0} attachments, which is the limit: delete messages with attachments first")]
    TooManyFiles(u64),
    #[error(
        "the account has {0} uploads that have not been sent: send or cancel them, or wait until they expire"
    )]
    TooManyPending(u64),
    #[error("the path is invalid or has expired: request a new one")]
    InvalidPath,
    #[error("the upload has failed, has expired or is for another conversation: start a new one")]
    NoSuchUpload,
    #[error("the message does not exist or has no attachment: reload the conversation")]
    NotFound,
    #[error("the content has been uploaded or is being uploaded: send its message, or start a new upload")]
    AlreadyUploaded,
    #[error("the content has not been uploaded: complete the upload first")]
    NotUploaded,
    #[error("the attachment has been sent with another message: upload the file again")]
    AlreadySent,
    #[error("the content is longer than the declared {0} bytes: start a new upload with the right size")]
    TooLong(u64),
    #[error("the content ended after {received} of {size} bytes: start a new upload")]
    Incomplete { received: u64, size: u64 },
    #[error("the upload exceeded {0}: start a new one")]
    TimedOut(&'static str),
    #[error("the upload continues at byte {0}: query its offset with HEAD, and send the rest")]
    WrongOffset(u64),
    #[error("the connection failed during the upload: query its offset with HEAD, and send the rest")]
    Interrupted,
    #[error("the request exceeded {0}: query the upload's offset with HEAD, and send the rest")]
    Paused(&'static str),
}

impl AttachmentError {
    pub(super) fn cause(&self) -> &'static Cause {
        match self {
            Self::Disabled => &protocol::ATTACHMENTS_DISABLED,
            Self::TooLarge { .. } | Self::TooLong(_) => &protocol::ATTACHMENT_TOO_LARGE,
            Self::QuotaExceeded { .. } | Self::TooManyFiles(_) | Self::TooManyPending(_) => {
                &protocol::ATTACHMENT_QUOTA
            }
            Self::InvalidPath => &protocol::ATTACHMENT_PATH_INVALID,
            Self::NoSuchUpload | Self::NotFound => &protocol::NO_SUCH_OBJECT,
            Self::AlreadyUploaded | Self::NotUploaded | Self::AlreadySent => &protocol::REFUSED_BY_A_RULE,
            Self::Incomplete { .. }
            | Self::TimedOut(_)
            | Self::WrongOffset(_)
            | Self::Interrupted
            | Self::Paused(_) => &protocol::UPLOAD_INCOMPLETE,
        }
    }
}
