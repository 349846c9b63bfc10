//! The identity in a certificate.

use std::fmt;
use std::str::FromStr;
use tim_core::id::NodeName;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

const SCHEME: &str = "tim://";

/// The holder of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerIdentity {
    /// `tim://CLUSTER/node/NAME`
    Node { cluster_id: String, name: NodeName },
    /// `tim://CLUSTER/operator`: the operator, or the supervisor on a laptop.
    Operator {
        /// The cluster that this certificate may operate.
        cluster_id: String,
    },
}

/// Why a certificate has no valid identity. The error is permanent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// Not a certificate.
    #[error("not an X.509 certificate")]
    NotACertificate,
    /// It has no `tim://` URI, or more than one.
    #[error("the certificate must have exactly one tim:// name")]
    NotOne,
    /// The URI has an unknown form.
    #[error("\"{0}\" is neither tim://CLUSTER/node/NAME nor tim://CLUSTER/operator")]
    Form(String),
}

impl PeerIdentity {
    pub fn cluster_id(&self) -> &str {
        match self {
            Self::Node { cluster_id, .. } | Self::Operator { cluster_id } => cluster_id,
        }
    }

    /// Reads the identity from a DER certificate.
    ///
    /// # Errors
    /// The bytes are not a certificate, or it does not have exactly one valid `tim://` URI.
    pub fn of_certificate(der: &[u8]) -> Result<Self, IdentityError> {
        let (_, certificate) = parse_x509_certificate(der).map_err(|_| IdentityError::NotACertificate)?;
        let names = certificate
            .subject_alternative_name()
            .map_err(|_| IdentityError::NotACertificate)?;
        let mut uris = names
            .iter()
            .flat_map(|names| &names.value.general_names)
            .filter_map(|name| match name {
                GeneralName::URI(uri) if uri.starts_with(SCHEME) => Some(*uri),
                _ => None,
            });
        match (uris.next(), uris.next()) {
            (Some(uri), None) => uri.parse(),
            _ => Err(IdentityError::NotOne),
        }
    }
}

impl FromStr for PeerIdentity {
    type Err = IdentityError;

    fn from_str(uri: &str) -> Result<Self, IdentityError> {
        let wrong = || IdentityError::Form(uri.to_owned());
        let mut parts = uri.strip_prefix(SCHEME).ok_or_else(wrong)?.split('/');
        let cluster_id = parts
            .next()
            .filter(|cluster| !cluster.is_empty())
            .ok_or_else(wrong)?
            .to_owned();
        match (parts.next(), parts.next(), parts.next()) {
            (Some("node"), Some(name), None) => Ok(Self::Node {
                cluster_id,
                name: NodeName::new(name).map_err(|_| wrong())?,
            }),
            (Some("operator"), None, None) => Ok(Self::Operator { cluster_id }),
            _ => Err(wrong()),
        }
    }
}

impl fmt::Display for PeerIdentity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node { cluster_id, name } => write!(formatter, "{SCHEME}{cluster_id}/node/{name}"),
            Self::Operator { cluster_id } => write!(formatter, "{SCHEME}{cluster_id}/operator"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_uris_round_trip() {
        for uri in ["tim://chat-eu/node/chat-0", "tim://chat-eu/operator"] {
            assert_eq!(uri.parse::<PeerIdentity>().unwrap().to_string(), uri);
        }
    }

    #[test]
    fn malformed_identity_uri_is_rejected() {
        for uri in [
            "tim://",
            "tim:///operator",
            "tim://chat",
            "tim://chat/node",
            "tim://chat/node/",
            "tim://chat/node/a/b",
            "tim://chat/operator/",
            "tim://chat/admin",
            "spiffe://chat/operator",
        ] {
            assert!(uri.parse::<PeerIdentity>().is_err(), "{uri}");
        }
    }
}
