//! The trusted certificate authorities.

use crate::Versions;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use std::sync::Arc;
use tim_environment::system_cas;

/// A set of trusted CAs. Cloning is cheap.
#[derive(Debug, Clone)]
pub struct Roots(Source);

#[derive(Debug, Clone)]
enum Source {
    Store(Arc<RootCertStore>),
    Config(Arc<ClientConfig>),
}

impl Roots {
    /// Reads the system's CAs, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`. Without any, only `http://`
    /// works.
    #[must_use]
    pub fn system() -> Self {
        Self::of(system_cas::load().unwrap_or_default())
    }

    /// Trusts only the CAs in a PEM file. Returns `None` if it has none.
    #[must_use]
    pub fn from_pem(pem: &[u8]) -> Option<Self> {
        Some(Self::of(CertificateDer::pem_slice_iter(pem).flatten())).filter(|roots| !roots.is_empty())
    }

    /// Leaves verification to a TLS configuration, such as one that pins a certificate.
    #[must_use]
    pub fn from_config(config: Arc<ClientConfig>) -> Self {
        Self(Source::Config(config))
    }

    /// Whether no CA was found.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        matches!(&self.0, Source::Store(store) if store.is_empty())
    }

    fn of(certificates: impl IntoIterator<Item = CertificateDer<'static>>) -> Self {
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(certificates);
        Self(Source::Store(Arc::new(store)))
    }

    pub(crate) fn tls(&self, versions: Versions) -> Result<ClientConfig, rustls::Error> {
        let mut tls = match &self.0 {
            Source::Store(store) => {
                let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
                ClientConfig::builder_with_provider(provider)
                    .with_safe_default_protocol_versions()?
                    .with_root_certificates(Arc::clone(store))
                    .with_no_client_auth()
            }
            Source::Config(config) => ClientConfig::clone(config),
        };
        tls.alpn_protocols = match versions {
            Versions::Http1 => vec!["http/1.1".into()],
            Versions::Http2 => vec!["h2".into()],
            Versions::Any => vec!["h2".into(), "http/1.1".into()],
        };
        Ok(tls)
    }
}
