use tim_catalogue::Report;
use tim_federation::ClusterId;
use tim_peer::invitation::InvalidInvitation;
use tonic::Status;

/// Why a call failed. The messages contain no address of a user.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Invitation(#[from] InvalidInvitation),
    #[error(transparent)]
    Record(#[from] tim_federation::Error),
    /// Retry after the start.
    #[error("federation is not active yet; retry when the cluster has started")]
    Inactive,
    /// Lasts until the configuration changes.
    #[error("cluster {0} is refused by federation.allow or federation.deny")]
    Denied(ClusterId),
    /// Retry with a backoff.
    #[error("cluster {cluster} is unreachable: {reason}")]
    Unreachable { cluster: ClusterId, reason: String },
    /// The record may exist. Retry with a backoff.
    #[error("the lookup failed: {0}")]
    Lookup(String),
    /// Retry with a backoff.
    #[error(transparent)]
    Storage(#[from] Report),
}

impl Error {
    pub(crate) fn unreachable(cluster: ClusterId, reason: impl ToString) -> Self {
        let reason = reason.to_string();
        Self::Unreachable { cluster, reason }
    }

    /// Converts a failed call. The status message is omitted, because the peer chooses it.
    pub(crate) fn of_call(cluster: ClusterId, status: &Status) -> Self {
        Self::unreachable(
            cluster,
            format_args!("the call failed with status {:?}", status.code()),
        )
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        match &error {
            Error::Invitation(_) | Error::Record(_) => Self::invalid_argument(error.to_string()),
            Error::Denied(_) => Self::permission_denied(error.to_string()),
            // The report names databases, which other clusters must not learn.
            Error::Storage(report) => {
                Self::unavailable(format!("storage is unavailable ({})", report.cause().code))
            }
            Error::Inactive | Error::Unreachable { .. } | Error::Lookup(_) => {
                Self::unavailable(error.to_string())
            }
        }
    }
}
