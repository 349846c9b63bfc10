//! Mutual TLS 1.3 between nodes, and from the operator to a node.
//!
//! A certificate names its cluster and role in a URI ([`PeerIdentity`]). Both sides check the chain and that
//! name during the TLS handshake, which stops a process of another cluster. [`Trust`] holds the certificate,
//! key and roots, and replaces all three atomically when their files change. Open links are unaffected by
//! such changes. Session resumption is disabled, so every connection authenticates in full.
//!
//! Clients and administrators have no certificate, and browsers do not trust the cluster's authority. For
//! them, a listener can present a [`ServerCertificate`] from another issuer.

mod identity;
mod material;
mod reload;
mod server_certificate;
mod trust;
mod verifier;

pub use identity::{IdentityError, PeerIdentity};
pub use material::{Material, MaterialError};
pub use reload::{ReloadOutcome, TrustFiles, TrustFilesError, TrustReloader};
pub use server_certificate::{Named, ServerCertificate, ServerCertificateError};
pub use trust::{Trust, TrustStatus};

#[cfg(any(test, feature = "testing"))]
#[allow(
    missing_docs,
    clippy::unwrap_used,
    clippy::new_without_default,
    reason = "test fixture"
)]
pub mod authority;
#[cfg(test)]
mod tests;
