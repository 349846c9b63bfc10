//! The current TLS material, and its replacement at runtime.

use super::identity::PeerIdentity;
use super::material::{Material, MaterialError, provider};
use super::server_certificate::ServerCertificate;
use super::verifier::{ClusterVerifier, ExpectedPeerVerifier};
use crate::metrics::CertificateMetrics;
use arc_swap::ArcSwap;
use rustls::client::{ClientConfig, Resumption};
use rustls::server::{ClientHello, ResolvesServerCert, ServerConfig, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

const ALPN_HTTP2: &[u8] = b"h2";
const ALPN_HTTP1: &[u8] = b"http/1.1";

/// Certificate, key and roots in use; clones share them.
#[derive(Clone)]
pub struct Trust {
    current: Arc<ArcSwap<Current>>,
    metrics: Arc<CertificateMetrics>,
}

struct Current {
    material: Material,
    server: Arc<ServerConfig>,
    /// The configuration for clients and administrators, who have no certificate.
    public: Arc<ServerConfig>,
}

/// The status of the current certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrustStatus {
    pub identity: PeerIdentity,
    /// The expiry in Unix seconds.
    pub not_after: i64,
    /// Whether it has expired. Open links then stay, and new ones fail.
    pub expired: bool,
}

impl Trust {
    /// Creates the TLS configurations from this material.
    ///
    /// # Errors
    /// The TLS library rejects it.
    pub fn new(material: Material) -> Result<Self, MaterialError> {
        let metrics = Arc::new(CertificateMetrics::default());
        metrics.not_after(material.not_after());
        Ok(Self {
            current: Arc::new(ArcSwap::from_pointee(Current::build(material)?)),
            metrics,
        })
    }

    /// Uses this material for all new connections.
    ///
    /// # Errors
    /// The TLS library rejects it. The previous material stays in use.
    pub fn replace(&self, material: Material) -> Result<(), MaterialError> {
        let not_after = material.not_after();
        self.current.store(Arc::new(Current::build(material)?));
        self.metrics.not_after(not_after);
        Ok(())
    }

    /// Returns the status of the current certificate.
    pub fn status(&self) -> TrustStatus {
        let current = self.current.load();
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .map_or(0, |elapsed| elapsed.as_secs());
        TrustStatus {
            identity: current.material.identity.clone(),
            not_after: current.material.not_after,
            expired: i64::try_from(now).is_ok_and(|now| now > current.material.not_after),
        }
    }

    /// Returns the mutual TLS configuration for one accepted connection.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        self.current.load().server.clone()
    }

    /// Returns the configuration for one accepted connection without a client certificate: HTTP/1.1 over TLS
    /// 1.2 or newer.
    pub fn public_server_config(&self) -> Arc<ServerConfig> {
        self.current.load().public.clone()
    }

    /// Like [`Trust::public_server_config`], with a certificate from an external authority. A client that
    /// requests the node's own name (Server Name Indication) still gets the node's certificate, which is how
    /// the node's tools verify it.
    ///
    /// # Errors
    /// The TLS library rejects the combination.
    pub fn server_config_with(&self, certificate: &ServerCertificate) -> Result<ServerConfig, MaterialError> {
        public_config(Arc::new(ByName {
            issued: certificate.certified.clone(),
            node: self.clone(),
        }))
    }

    /// Returns the configuration for one connection to the `expected` peer.
    ///
    /// # Errors
    /// The TLS library rejects the combination, in which case [`Trust::replace`] would already have failed.
    pub fn client_config(&self, expected: PeerIdentity) -> Result<ClientConfig, MaterialError> {
        let material = &self.current.load().material;
        let verifier = ExpectedPeerVerifier::new(material.roots.clone(), expected);
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .map_err(|error| MaterialError::Tls(error.to_string()))?
            .dangerous() // Needed for any custom verifier. This one checks the chain and the exact identity.
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(material.certified.clone())));
        config.alpn_protocols = vec![ALPN_HTTP2.to_vec()];
        config.resumption = Resumption::disabled();
        // SNI is not needed, and would show an eavesdropper which nodes communicate.
        config.enable_sni = false;
        Ok(config)
    }
}

impl Current {
    fn build(material: Material) -> Result<Self, MaterialError> {
        let chain = WebPkiClientVerifier::builder_with_provider(material.roots.clone(), provider())
            .build()
            .map_err(|error| MaterialError::Tls(error.to_string()))?;
        let verifier = ClusterVerifier {
            chain,
            cluster_id: material.identity.cluster_id().to_owned(),
        };
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .map_err(|error| MaterialError::Tls(error.to_string()))?
            .with_client_cert_verifier(Arc::new(verifier))
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(material.certified.clone())));
        server.alpn_protocols = vec![ALPN_HTTP2.to_vec()];
        server.send_tls13_tickets = 0;
        let public = public_config(Arc::new(SingleCertAndKey::from(material.certified.clone())))?;
        Ok(Self {
            material,
            server: Arc::new(server),
            public: Arc::new(public),
        })
    }
}

/// Builds a TLS configuration without client authentication.
fn public_config(certificates: Arc<dyn ResolvesServerCert>) -> Result<ServerConfig, MaterialError> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| MaterialError::Tls(error.to_string()))?
        .with_no_client_auth()
        .with_cert_resolver(certificates);
    config.alpn_protocols = vec![ALPN_HTTP1.to_vec()];
    Ok(config)
}

/// Selects the node's own certificate if SNI names the node, and the externally issued one otherwise.
struct ByName {
    issued: Arc<CertifiedKey>,
    node: Trust,
}

impl std::fmt::Debug for ByName {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("ByName").finish_non_exhaustive()
    }
}

impl ResolvesServerCert for ByName {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let current = self.node.current.load();
        let asked = hello.server_name().is_some_and(|asked| {
            matches!(&current.material.identity, PeerIdentity::Node { name, .. } if name.as_str().eq_ignore_ascii_case(asked))
        });
        Some(if asked {
            current.material.certified.clone()
        } else {
            self.issued.clone()
        })
    }
}
