//! A certificate from an external authority, with its key. A listener presents it to clients that do not
//! trust the cluster's own authority, such as browsers.

use super::material::provider;
use rustls::sign::CertifiedKey;
use rustls::{Error, InconsistentKeys};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tim_catalogue::{Cause, node};
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;
use x509_parser::time::ASN1Time;
use zeroize::Zeroizing;

/// Why a certificate cannot be served. Replacing the file that the message names clears the error.
#[derive(Debug, thiserror::Error)]
pub enum ServerCertificateError {
    /// A file cannot be read.
    #[error("{}: {source}", path.display())]
    Unreadable { path: PathBuf, source: std::io::Error },
    /// There is no certificate.
    #[error("{0} contains no PEM certificate")]
    NoCertificate(String),
    /// There is no key that can be used without a password.
    #[error("{0} contains no unencrypted PEM private key")]
    NoKey(String),
    /// The key does not match the certificate.
    #[error(
        "the key in {key} does not match the first certificate in {certificate}, which must be the server certificate"
    )]
    OtherKey {
        /// The certificate's location.
        certificate: String,
        /// The key's location.
        key: String,
    },
    /// The TLS library rejects them.
    #[error("{certificate} and {key} cannot be used: {source}")]
    Refused {
        certificate: String,
        key: String,
        source: Error,
    },
    /// The certificate has expired.
    #[error("the certificate in {certificate} expired on {at}")]
    Ended { certificate: String, at: String },
    /// The certificate is not valid yet.
    #[error("the certificate in {certificate} is not valid until {at}")]
    NotBegun { certificate: String, at: String },
}

impl ServerCertificateError {
    /// Returns the entry in the error catalogue.
    pub fn cause(&self) -> &'static Cause {
        match self {
            Self::Ended { .. } => &node::LISTENER_CERTIFICATE_EXPIRED,
            _ => &node::LISTENER_CERTIFICATE_UNUSABLE,
        }
    }
}

/// A PEM text's location, for error messages, and its contents.
pub type Named<'a> = (&'a str, &'a [u8]);

/// A certificate chain with its matching key.
#[derive(Debug, Clone)]
pub struct ServerCertificate {
    pub(super) certified: Arc<CertifiedKey>,
    place: String,
    name: String,
    not_before: ASN1Time,
    not_after: ASN1Time,
}

impl ServerCertificate {
    /// Reads the certificate and key from files.
    ///
    /// # Errors
    /// A file is unreadable or invalid. The error names it.
    pub fn load(certificate: &Path, key: &Path) -> Result<Self, ServerCertificateError> {
        let read = |path: &Path| {
            tim_config::text::read(path)
                .map(String::into_bytes)
                .map_err(|source| ServerCertificateError::Unreadable {
                    path: path.to_owned(),
                    source,
                })
        };
        let chain = read(certificate)?;
        let secret = Zeroizing::new(read(key)?);
        let certificate = certificate.display().to_string();
        let key = key.display().to_string();
        Self::from_pem((&certificate, &chain), (&key, &secret))
    }

    /// Parses a matching certificate and key. It does not check the validity period; see
    /// [`ServerCertificate::check_time`].
    ///
    /// # Errors
    /// A part is invalid. The error names it.
    pub fn from_pem(certificate: Named<'_>, key: Named<'_>) -> Result<Self, ServerCertificateError> {
        let (place, chain) = certificate;
        let (key_place, key) = key;
        let none = || ServerCertificateError::NoCertificate(place.to_owned());
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(chain).collect();
        let chain = chain.map_err(|_| none())?;
        let (_, first) = parse_x509_certificate(chain.first().ok_or_else(none)?).map_err(|_| none())?;
        let not_before = first.validity().not_before;
        let not_after = first.validity().not_after;
        let name = first_name(&first);
        let key = PrivateKeyDer::from_pem_slice(key)
            .map_err(|_| ServerCertificateError::NoKey(key_place.to_owned()))?;
        let certified = CertifiedKey::from_der(chain.clone(), key, &provider()).map_err(|error| {
            let certificate = place.to_owned();
            let key = key_place.to_owned();
            match error {
                Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
                    ServerCertificateError::OtherKey { certificate, key }
                }
                source => ServerCertificateError::Refused {
                    certificate,
                    key,
                    source,
                },
            }
        })?;
        Ok(Self {
            certified: Arc::new(certified),
            place: place.to_owned(),
            name,
            not_before,
            not_after,
        })
    }

    /// Checks that the certificate is valid at `now`, in Unix seconds.
    ///
    /// # Errors
    /// It has expired or is not valid yet.
    pub fn check_time(&self, now: i64) -> Result<(), ServerCertificateError> {
        let certificate = self.place.clone();
        if now >= self.not_after() {
            let at = shown(self.not_after);
            return Err(ServerCertificateError::Ended { certificate, at });
        }
        if now < self.not_before() {
            let at = shown(self.not_before);
            return Err(ServerCertificateError::NotBegun { certificate, at });
        }
        Ok(())
    }

    /// Returns the certificate's first DNS name, or an empty string if it has none.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the start of the validity period in Unix seconds.
    pub fn not_before(&self) -> i64 {
        self.not_before.timestamp()
    }

    /// Returns the expiry in Unix seconds.
    pub fn not_after(&self) -> i64 {
        self.not_after.timestamp()
    }

    /// Returns whether both have the same certificate chain.
    pub fn is_same(&self, other: &Self) -> bool {
        self.certified.cert == other.certified.cert
    }
}

fn first_name(certificate: &x509_parser::certificate::X509Certificate<'_>) -> String {
    let Ok(Some(names)) = certificate.subject_alternative_name() else {
        return String::new();
    };
    let mut names = names.value.general_names.iter();
    let name = names.find_map(|name| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        _ => None,
    });
    name.unwrap_or_default()
}

fn shown(time: ASN1Time) -> String {
    time.to_rfc2822().unwrap_or_else(|_| time.to_string())
}
