//! tim's error numbers and texts for the service's errors.

use crate::error::{AttachmentError, Error, Explanation, NetworkError};
use tim_config::Reach;
use tim_core::conversation::RoomOperation;
use tim_wire::ErrorCode;

/// Returns the number that upstream tim reports.
pub fn error_code(error: &Error) -> ErrorCode {
    match error {
        Error::Invalid(_) | Error::TooLarge { .. } | Error::NoSuchRoom(Some(RoomOperation::Join)) => {
            ErrorCode::Parameters
        }
        Error::InvalidId(_)
        | Error::NoSuchAccount
        | Error::NoSuchRoom(
            None
            | Some(
                RoomOperation::Message
                | RoomOperation::Revoke(_)
                | RoomOperation::Edit(_)
                | RoomOperation::React(_)
                | RoomOperation::Application,
            ),
        ) => ErrorCode::Account,
        Error::WrongPassword
        | Error::RoomNotNamed
        | Error::RejectedByCallback
        | Error::DeniedByPolicy
        | Error::Banned { .. }
        | Error::NoSuchRoom(Some(RoomOperation::Modify)) => ErrorCode::PermissionDenied,
        Error::NoSuchRoom(Some(_)) => ErrorCode::NotExist,
        Error::Rule(refusal) => {
            ErrorCode::from_number(refusal.wire_code()).unwrap_or(ErrorCode::PermissionDenied)
        }
        Error::Attachment(AttachmentError::Disabled) => ErrorCode::Interface,
        Error::Attachment(AttachmentError::NoSuchUpload | AttachmentError::NotFound) => ErrorCode::NotExist,
        Error::Attachment(
            AttachmentError::QuotaExceeded { .. }
            | AttachmentError::TooManyFiles(_)
            | AttachmentError::TooManyPending(_),
        ) => ErrorCode::OverEntry,
        Error::Attachment(_) => ErrorCode::Parameters,
        Error::Network(NetworkError::Disabled | NetworkError::Unsupported(_)) => ErrorCode::Interface,
        Error::Network(NetworkError::NoSuchAddress) => ErrorCode::NotExist,
        Error::Network(NetworkError::NotJoined | NetworkError::OtherOwner | NetworkError::Mixed) => {
            ErrorCode::PermissionDenied
        }
        Error::Network(_) => ErrorCode::Parameters,
        Error::KeysChanged | Error::EncryptionNotSetUp(_) => ErrorCode::Parameters,
        Error::SelfDeletionDisabled => ErrorCode::Interface,
        Error::DeletionNotConfirmed => ErrorCode::PermissionDenied,
        Error::PushNotConfigured(_) => ErrorCode::Interface,
        Error::PushAddressRefused(_) => ErrorCode::Parameters,
        Error::Refused(refused) => refused.code,
        Error::AccountExists => ErrorCode::HasExist,
        Error::WrongToken => ErrorCode::Token,
        Error::ManagedExternally | Error::RegistrationDisabled => ErrorCode::Interface,
        Error::TooManyDevices { .. } | Error::TooManyRooms(_) | Error::TooManyFriendRequests(_) => {
            ErrorCode::OverEntry
        }
        Error::Database(_) | Error::DamagedCredential | Error::NoLocalAccounts => ErrorCode::Database,
        Error::RateLimited { .. } | Error::Unavailable(..) => ErrorCode::Overload,
    }
}

/// Returns the catalogue code and the detail, or upstream tim's text if the error has no code.
pub fn error_text(error: &Error) -> String {
    match (error.cause(), error.explanation()) {
        (_, Some(told)) => explained(told),
        (Some(cause), None) => format!("{} {error}", cause.code),
        (None, None) => error_code(error).info().to_owned(),
    }
}

/// Returns the text that replaces the [`error_text`] of an error with this [name](Error::name), if users
/// cannot follow its remedy with this reach.
pub fn error_text_within(reach: Reach, name: &str) -> Option<String> {
    let name = (reach == Reach::Assigned).then_some(name)?;
    Explanation::with_assigned_reach(name).map(explained)
}

fn explained(told: Explanation) -> String {
    format!("{} {}: {}", told.cause.code, told.what, told.remedy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::conversation::{Operation, Refusal};

    #[test]
    fn the_code_for_a_missing_room_depends_on_the_operation() {
        let code = |operation| error_code(&Error::rejected(Operation::Room(operation), Refusal::NoSuchRoom));
        assert_eq!(code(RoomOperation::Join), ErrorCode::Parameters);
        assert_eq!(code(RoomOperation::Modify), ErrorCode::PermissionDenied);
        assert_eq!(code(RoomOperation::Message), ErrorCode::Account);
        assert_eq!(code(RoomOperation::Kick), ErrorCode::NotExist);
    }

    #[test]
    fn a_failed_login_reveals_nothing_about_the_account() {
        assert_eq!(
            error_text(&Error::WrongPassword),
            ErrorCode::PermissionDenied.info()
        );
        assert_eq!(error_text(&Error::WrongToken), ErrorCode::Token.info());
    }
}
