//! The errors of mailbox operations. None of them names a mailbox.

use crate::error::Error;
use tim_catalogue::{Report, node, protocol, storage};
use tim_core::mailbox::Refusal;
use tim_wire::ErrorCode;

pub(super) fn invalid(field: &str, problem: &str) -> Error {
    Error::Invalid(format!("request.mailbox.{field}: {problem}"))
}

pub(super) fn disabled(reason: &str) -> Error {
    let detail = format!("this cluster does not offer mailboxes: {reason}");
    Error::refused(ErrorCode::Interface, &protocol::MAILBOXES_DISABLED, detail)
}

/// The error of a mailbox operation on a connection that has an account.
pub fn logged_in() -> Error {
    let detail = "this op would link the mailbox to the account; send it on a connection without a login";
    Error::refused(ErrorCode::PermissionDenied, &protocol::MAILBOX_DENIED, detail)
}

pub(super) fn refused(refusal: Refusal) -> Error {
    let (code, cause, detail) = match refusal {
        Refusal::NotFound => (
            ErrorCode::NotExist,
            &protocol::MAILBOX_NOT_FOUND,
            "no mailbox has this ID; check the cluster, or retry later if it was just created",
        ),
        Refusal::Deleted => (
            ErrorCode::Cancelled,
            &protocol::MAILBOX_DELETED,
            "the mailbox was deleted or has expired; use a new one",
        ),
        Refusal::Denied => (
            ErrorCode::PermissionDenied,
            &protocol::MAILBOX_DENIED,
            "the key may not do this; only an invitation's key can and must be replaced with writeKey",
        ),
        Refusal::Full => (
            ErrorCode::OverEntry,
            &protocol::MAILBOX_FULL,
            "the mailbox has reached mailboxes.bytes_max or entries_max; retry after its reader has trimmed it",
        ),
        Refusal::InvitationUsed => (
            ErrorCode::Repeated,
            &protocol::MAILBOX_INVITATION_USED,
            "the invitation has been used; ask for a new one",
        ),
        Refusal::InvitationExpired => (
            ErrorCode::ExpireOperation,
            &protocol::MAILBOX_INVITATION_EXPIRED,
            "the invitation has expired; ask for a new one",
        ),
        Refusal::Damaged => return Error::Database(&storage::DAMAGED_ROW),
    };
    Error::refused(code, cause, detail)
}

/// Converts the outcome of a database operation.
pub(super) fn flatten<T>(outcome: Result<Result<T, Refusal>, Report>) -> Result<T, Error> {
    match outcome {
        Ok(outcome) => outcome.map_err(refused),
        Err(report) if *report.cause() == node::OVERLOADED => Err(Error::overloaded(report.observed())),
        Err(report) => Err(report.into()),
    }
}
