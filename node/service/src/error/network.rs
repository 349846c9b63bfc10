//! Why an operation on an address is refused.

use super::Error;
use tim_catalogue::{Cause, protocol};

/// Each message names the cause and the remedy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NetworkError {
    #[error("this cluster is not part of a network: ask an administrator to configure federation")]
    Disabled,
    #[error("this cluster hosts no address for the account: join the network first")]
    NotJoined,
    #[error("no cluster hosts this address: check it, or ask its user for an invitation")]
    NoSuchAddress,
    #[error("the account already has another address: use its recovery key, or join with another account")]
    OtherAddress,
    #[error("the address belongs to another account on this cluster: log in to that account")]
    OtherOwner,
    #[error("request.{field}: {error}")]
    Document {
        field: &'static str,
        error: tim_federation::Error,
    },
    #[error("a newer host record exists: request it with findAddress, and sign a higher version")]
    OutdatedRecord,
    #[error("addresses and local accounts cannot share a conversation: use the other session")]
    Mixed,
    /// With the operation as a noun phrase.
    #[error("{0} is not supported for addresses: use a local account")]
    Unsupported(&'static str),
}

impl NetworkError {
    pub(super) fn cause(&self) -> &'static Cause {
        match self {
            Self::Disabled => &protocol::FEDERATION_DISABLED,
            Self::NotJoined => &protocol::NOT_JOINED,
            Self::NoSuchAddress => &protocol::NO_SUCH_OBJECT,
            Self::Mixed | Self::Unsupported(_) => &protocol::NOT_FOR_ADDRESSES,
            _ => &protocol::HOSTING_REFUSED,
        }
    }
}

impl From<tim_node_network::Error> for Error {
    fn from(error: tim_node_network::Error) -> Self {
        use tim_node_network::Error as Failure;
        match error {
            Failure::Invitation(_) => Self::Invalid(format!("request.peer: {error}")),
            Failure::Storage(report) => report.into(),
            _ => Self::Unavailable(&protocol::ADDRESS_UNAVAILABLE, error.to_string()),
        }
    }
}
