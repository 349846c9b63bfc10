//! TLS settings for a collector.

use super::BoxError;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

static SYSTEM_ROOTS: LazyLock<Vec<CertificateDer<'static>>> =
    LazyLock::new(|| tim_environment::system_cas::load().unwrap_or_default());

/// PEM files. They are read for every connection, so renewed certificates need no restart.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct TlsFiles {
    /// Certificates to trust instead of the system's roots.
    pub(super) trusted: Option<PathBuf>,
    /// The client's certificate chain and private key.
    pub(super) identity: Option<(PathBuf, PathBuf)>,
}

impl TlsFiles {
    /// Reads the files. Blocks.
    pub(super) fn load(&self) -> Result<ClientConfig, BoxError> {
        let trusted = match &self.trusted {
            Some(file) => certificates(file)?,
            None => SYSTEM_ROOTS.clone(),
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        if roots.is_empty() {
            return Err("no trusted root certificates were found; set OTEL_EXPORTER_OTLP_CERTIFICATE".into());
        }
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let standard =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build()?;
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier { standard, trusted }));
        let Some((chain, key_file)) = &self.identity else {
            return Ok(builder.with_no_client_auth());
        };
        let unusable = |error: &dyn std::error::Error| format!("client key {}: {error}", key_file.display());
        let pem = tim_config::text::read(key_file).map_err(|error| unusable(&error))?;
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|error| unusable(&error))?;
        let config = builder.with_client_auth_cert(certificates(chain)?, key);
        Ok(config.map_err(|error| unusable(&error))?)
    }
}

fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let pem =
        tim_config::text::read(file).map_err(|error| format!("certificate {}: {error}", file.display()))?;
    let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    match read {
        Ok(found) if found.is_empty() => Err(format!("{} contains no PEM certificate", file.display())),
        Ok(found) => Ok(found),
        Err(error) => Err(format!("certificate {}: {error}", file.display())),
    }
}

/// Standard verification, except that a server may present a trusted CA certificate as its own.
/// `openssl req -x509` marks self-signed certificates as CAs, and OpenSSL and Go clients accept them.
#[derive(Debug)]
struct Verifier {
    standard: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let is_trusted = || self.trusted.iter().any(|trusted| trusted[..] == certificate[..]);
        match self
            .standard
            .verify_server_cert(certificate, intermediates, name, ocsp, now)
        {
            // webpki has checked the validity period before it reports this.
            Err(rustls::Error::InvalidCertificate(CertificateError::Other(error)))
                if matches!(error.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity))
                    && is_trusted() =>
            {
                verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            verdict => verdict,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.standard
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.standard
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}
