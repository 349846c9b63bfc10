//! Certificate, key and roots, read and checked together.

use super::identity::{IdentityError, PeerIdentity};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::CryptoProvider;
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tim_catalogue::{Cause, node};
use x509_parser::parse_x509_certificate;
use zeroize::Zeroizing;

/// Why a certificate, key and roots cannot be used. The previous ones stay in use, and correcting the files
/// clears the error.
#[derive(Debug, thiserror::Error)]
pub enum MaterialError {
    /// A file cannot be read.
    #[error("{path}: {source}")]
    Unreadable { path: PathBuf, source: std::io::Error },
    /// A part is not PEM of the expected kind.
    #[error("{part} is not valid PEM")]
    Pem {
        /// The name of that part.
        part: &'static str,
    },
    /// The key does not match the certificate, or one of them has an unsupported type.
    #[error("the key does not match the certificate: {0}")]
    Pair(rustls::Error),
    /// The root certificates cannot be used.
    #[error("the certificate authority cannot be used: {0}")]
    Roots(rustls::Error),
    /// The certificate has no valid identity.
    #[error(transparent)]
    Name(#[from] IdentityError),
    /// The certificate has another identity than the expected one.
    #[error("the certificate is for {found}, not for {expected}")]
    OtherName {
        expected: Box<PeerIdentity>,
        found: Box<PeerIdentity>,
    },
    /// The certificate has expired, is not valid yet, or is from another authority.
    #[error("peers with this ca.crt would reject the certificate: {0}")]
    Rejected(&'static str),
    /// The TLS library refused the combination.
    #[error("TLS configuration: {0}")]
    Tls(String),
}

impl MaterialError {
    /// Returns the entry in the error catalogue.
    pub fn cause(&self) -> &'static Cause {
        match self {
            Self::OtherName { expected, found } if expected.cluster_id() != found.cluster_id() => {
                &node::WRONG_CLUSTER
            }
            _ => &node::CERTIFICATE_UNREADABLE,
        }
    }
}

/// One party's certificate and key, and the roots that it trusts.
#[derive(Debug, Clone)]
pub struct Material {
    pub(super) roots: Arc<RootCertStore>,
    pub(super) certified: Arc<CertifiedKey>,
    pub(super) identity: PeerIdentity,
    pub(super) not_after: i64,
}

impl Material {
    /// Reads `ca.crt`, `STEM.crt` and `STEM.key` from a directory.
    ///
    /// # Errors
    /// A file is unreadable or invalid. The error names it.
    pub fn load(directory: &Path, stem: &str, expected: &PeerIdentity) -> Result<Self, MaterialError> {
        let read = |name: String| {
            let path = directory.join(name);
            tim_config::text::read(&path)
                .map(String::into_bytes)
                .map_err(|source| MaterialError::Unreadable { path, source })
        };
        let roots = read("ca.crt".to_owned())?;
        let chain = read(format!("{stem}.crt"))?;
        let key = Zeroizing::new(read(format!("{stem}.key"))?);
        Self::from_pem(&roots, &chain, &key, expected)
    }

    /// Parses PEM texts, and checks that they match each other and the expected identity.
    ///
    /// An expired certificate is accepted: open links do not need it, and peers reject it themselves.
    ///
    /// # Errors
    /// A part is invalid. The error names it.
    pub fn from_pem(
        roots: &[u8],
        chain: &[u8],
        key: &[u8],
        expected: &PeerIdentity,
    ) -> Result<Self, MaterialError> {
        let provider = provider();
        let chain = certificates(chain, "the certificate")?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| MaterialError::Pem { part: "the key" })?;
        let identity = PeerIdentity::of_certificate(&chain[0])?;
        if identity != *expected {
            return Err(MaterialError::OtherName {
                expected: Box::new(expected.clone()),
                found: Box::new(identity),
            });
        }
        let not_after = not_after(&chain[0])?;
        let certified = CertifiedKey::from_der(chain, key, &provider).map_err(MaterialError::Pair)?;
        certified.keys_match().map_err(MaterialError::Pair)?;
        let mut store = RootCertStore::empty();
        for root in certificates(roots, "ca.crt")? {
            store.add(root).map_err(MaterialError::Roots)?;
        }
        Ok(Self {
            roots: Arc::new(store),
            certified: Arc::new(certified),
            identity,
            not_after,
        })
    }

    /// Verifies the certificate as a peer with the same roots would.
    pub(super) fn verify(&self) -> Result<(), MaterialError> {
        let chain = &self.certified.cert;
        let algorithms = provider().signature_verification_algorithms.all;
        let verified = ParsedCertificate::try_from(&chain[0]).and_then(|leaf| {
            verify_server_cert_signed_by_trust_anchor(
                &leaf,
                &self.roots,
                &chain[1..],
                UnixTime::now(),
                algorithms,
            )
        });
        // The library's messages quote the current time, so each would be logged as a new problem.
        verified.map_err(|error| {
            MaterialError::Rejected(match error {
                rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { .. }) => {
                    "it has expired"
                }
                rustls::Error::InvalidCertificate(CertificateError::NotValidYetContext { .. }) => {
                    "it is not valid yet"
                }
                _ => "that authority has not issued it for a server",
            })
        })
    }

    /// Returns the identity in the certificate.
    pub fn identity(&self) -> &PeerIdentity {
        &self.identity
    }

    /// Returns the certificate's expiry in Unix seconds.
    pub fn not_after(&self) -> i64 {
        self.not_after
    }
}

/// Returns the program's crypto provider. It is passed explicitly, so that nothing depends on a process-wide
/// default.
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

fn certificates(pem: &[u8], part: &'static str) -> Result<Vec<CertificateDer<'static>>, MaterialError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    match found {
        Ok(found) if !found.is_empty() => Ok(found),
        _ => Err(MaterialError::Pem { part }),
    }
}

fn not_after(der: &[u8]) -> Result<i64, MaterialError> {
    let (_, certificate) = parse_x509_certificate(der).map_err(|_| IdentityError::NotACertificate)?;
    Ok(certificate.validity().not_after.timestamp())
}
