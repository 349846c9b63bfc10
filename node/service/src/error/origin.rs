//! Separates the server's failures from refusals that the request has caused.

use super::Error;
use tim_catalogue::{node, protocol, storage};
use tim_node_runtime::health::requests::Outcome;
use tim_wire::ErrorCode;

impl Error {
    /// Returns what this error means for the node's health.
    pub fn outcome(&self) -> Outcome {
        if !self.is_server_error() {
            return Outcome::Refused;
        }
        // Only a damaged credential has no cause.
        Outcome::Failed(self.cause().unwrap_or(&storage::DAMAGED_ROW))
    }

    /// Returns whether the cluster, or a service that it is configured to use, failed a request that may be
    /// valid. These errors count against a canary.
    pub fn is_server_error(&self) -> bool {
        // No wildcard arm, so that a new variant has to be classified.
        match self {
            // The node waits on purpose while it checks a database after a failover, and during a replay.
            Self::Database(cause) => {
                ![storage::SERVER_CHANGED.code, storage::REPLAY_PENDING.code].contains(&cause.code)
            }
            Self::DamagedCredential => true,
            // A new cause counts unless it is listed: these are planned, another cluster's, or an account's
            // own doing.
            Self::Unavailable(cause, _) => ![
                storage::REWOUND.code,
                node::DRAINING.code,
                protocol::ACCESS_BEING_WITHDRAWN.code,
                protocol::ADDRESS_MOVING.code,
                protocol::ADDRESS_UNAVAILABLE.code,
                protocol::FILE_HOST_DOWN.code,
                protocol::GUEST_UNCONFIRMED.code,
                protocol::USAGE_BEING_COUNTED.code,
            ]
            .contains(&cause.code),
            Self::Rule(refusal) => ErrorCode::from_number(refusal.wire_code()).is_some_and(is_server_code),
            Self::Refused(refused) => is_server_code(refused.code),
            Self::Invalid(_)
            | Self::InvalidId(_)
            | Self::RoomNotNamed
            | Self::Attachment(_)
            | Self::Network(_)
            | Self::NoSuchRoom(_)
            | Self::NoSuchAccount
            | Self::AccountExists
            | Self::WrongPassword
            | Self::WrongToken
            | Self::RejectedByCallback
            | Self::DeniedByPolicy
            | Self::ManagedExternally
            | Self::RegistrationDisabled
            | Self::NoLocalAccounts
            | Self::SelfDeletionDisabled
            | Self::DeletionNotConfirmed
            | Self::KeysChanged
            | Self::EncryptionNotSetUp(_)
            | Self::Banned { .. }
            | Self::TooLarge { .. }
            | Self::RateLimited { .. }
            | Self::TooManyDevices { .. }
            | Self::TooManyRooms(_)
            | Self::TooManyFriendRequests(_)
            | Self::PushNotConfigured(_)
            | Self::PushAddressRefused(_) => false,
        }
    }
}

fn is_server_code(code: ErrorCode) -> bool {
    code == ErrorCode::Database
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Limit;
    use tim_core::conversation::Refusal;

    #[test]
    fn outages_are_server_errors_and_refusals_are_not() {
        let exempt = tim_catalogue::all().filter(|cause| {
            let is_wait = ["database_server_changed", "replay_pending"].contains(&cause.name);
            assert_eq!(Error::Database(cause).is_server_error(), !is_wait);
            !Error::Unavailable(cause, String::new()).is_server_error()
        });
        let exempt: Vec<&str> = exempt.map(|cause| cause.name).collect();
        assert_eq!(
            exempt,
            [
                "database_rewound",
                "node_draining",
                "address_moving",
                "address_unavailable",
                "usage_being_counted",
                "guest_unconfirmed",
                "access_being_withdrawn",
                "file_host_down"
            ]
        );
        assert!(Error::Rule(Refusal::DiskFull).is_server_error());
        assert!(!Error::Rule(Refusal::NotFriends).is_server_error());
        // It has the wire code of an overload.
        let limit = Limit { key: "", value: 1 };
        assert!(!Error::RateLimited { limit, wait_ms: 1 }.is_server_error());
    }
}
