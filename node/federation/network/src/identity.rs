//! The cluster's key, and mutual TLS with it.
//!
//! Each side presents a self-signed certificate. Only its Ed25519 key counts, and the handshake proves possession of it.
//! The ALPN protocol name carries the protocol version and the network name.

use crate::PROTOCOL_VERSION;
use aws_lc_rs::signature::Ed25519KeyPair;
use base64::Engine as _;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName};
use rustls::{ServerConfig, SignatureScheme};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::sync::Arc;
use tim_catalogue::{Report, configuration};
use tim_directory::Keypair;
use tim_federation::{ClusterId, Ed25519Key, Signer as _};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};
use zeroize::Zeroizing;

/// Precedes an Ed25519 key in a DER `SubjectPublicKeyInfo` (RFC 8410).
const KEY_INFO_PREFIX: [u8; 12] = [
    0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00,
];
const OTHER_NETWORK: &str = "it has another network name or protocol version";

/// A cluster's identity in one network.
pub struct Identity {
    pub(crate) network: String,
    pub(crate) id: ClusterId,
    pub(crate) key: Arc<Ed25519Key>,
    pub(crate) directory_key: Keypair,
    certificate: CertificateDer<'static>,
    private_key: PrivateKeyDer<'static>,
    provider: Arc<CryptoProvider>,
    acceptor: TlsAcceptor,
}

impl Identity {
    /// Reads the seed from a key file.
    pub fn load(network: &str, file: &Path) -> Result<Self, Report> {
        let load = || {
            let seed = decode_seed(&Zeroizing::new(tim_config::text::read(file)?))?;
            Self::new(network, &seed)
        };
        load().map_err(|error: io::Error| {
            Report::new(
                &configuration::UNREADABLE_FILE,
                format!("{}: {error}", file.display()),
            )
            .with_remedy(
                "put the cluster's federation key in this file; `openssl rand -base64 32` creates one",
            )
        })
    }

    pub fn new(network: &str, seed: &[u8; 32]) -> io::Result<Self> {
        let pair = Ed25519KeyPair::from_seed_unchecked(seed).map_err(io::Error::other)?;
        let document = pair.to_pkcs8v1().map_err(io::Error::other)?;
        let signer = rcgen::KeyPair::try_from(document.as_ref()).map_err(io::Error::other)?;
        let certificate = rcgen::CertificateParams::default().self_signed(&signer);
        let certificate = certificate.map_err(io::Error::other)?.der().clone();
        let private_key = PrivateKeyDer::Pkcs8(signer.serialize_der().into());
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let verifier = Arc::new(KeyVerifier {
            expected: None,
            provider: Arc::clone(&provider),
        });
        let mut config = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(io::Error::other)?
            .with_client_cert_verifier(verifier)
            .with_single_cert(vec![certificate.clone()], private_key.clone_key())
            .map_err(io::Error::other)?;
        config.alpn_protocols = protocols(network);
        config.send_tls13_tickets = 0;
        let key = Arc::new(Ed25519Key::from_seed(seed));
        Ok(Self {
            network: network.to_owned(),
            id: ClusterId(key.public_key()),
            key,
            directory_key: Keypair::ed25519_from_bytes(*seed).map_err(io::Error::other)?,
            certificate,
            private_key,
            provider,
            acceptor: TlsAcceptor::from(Arc::new(config)),
        })
    }

    pub fn id(&self) -> ClusterId {
        self.id
    }

    /// Runs the server's side of the handshake, and returns the caller. It has no timeout.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> io::Result<(ClusterId, server::TlsStream<S>)> {
        let stream = Box::pin(self.acceptor.accept(stream)).await?;
        let (_, connection) = stream.get_ref();
        if connection.alpn_protocol().is_none() {
            return Err(io::Error::other(OTHER_NETWORK));
        }
        let certificate = connection.peer_certificates().and_then(<[_]>::first);
        let certificate = certificate.ok_or_else(|| io::Error::other("no certificate"))?;
        Ok((cluster_of(certificate).map_err(io::Error::other)?, stream))
    }

    /// Runs the client's side of the handshake, which fails unless the server is `peer`. It has no timeout.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        peer: ClusterId,
        stream: S,
    ) -> io::Result<client::TlsStream<S>> {
        // An IP address sends no server name.
        let name = ServerName::from(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        let connector = self.connector(peer).map_err(io::Error::other)?;
        let stream = Box::pin(connector.connect(name, stream)).await.map_err(explain)?;
        if stream.get_ref().1.alpn_protocol().is_none() {
            return Err(io::Error::other(OTHER_NETWORK));
        }
        Ok(stream)
    }

    fn connector(&self, peer: ClusterId) -> Result<TlsConnector, rustls::Error> {
        let verifier = Arc::new(KeyVerifier {
            expected: Some(peer),
            provider: Arc::clone(&self.provider),
        });
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_auth_cert(vec![self.certificate.clone()], self.private_key.clone_key())?;
        config.alpn_protocols = protocols(&self.network);
        Ok(TlsConnector::from(Arc::new(config)))
    }
}

fn decode_seed(text: &str) -> io::Result<Zeroizing<[u8; 32]>> {
    let bytes = base64::engine::general_purpose::STANDARD.decode(text.trim());
    let bytes = Zeroizing::new(bytes.map_err(|_| io::Error::other("not base64"))?);
    let seed = <[u8; 32]>::try_from(bytes.as_slice()).map(Zeroizing::new);
    seed.map_err(|_| io::Error::other(format!("{} bytes; expected 32", bytes.len())))
}

fn protocols(network: &str) -> Vec<Vec<u8>> {
    vec![format!("tim/{PROTOCOL_VERSION}/{network}").into_bytes()]
}

fn explain(error: io::Error) -> io::Error {
    match error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<rustls::Error>())
    {
        Some(rustls::Error::InvalidCertificate(_)) => io::Error::other("the server has another cluster ID"),
        Some(rustls::Error::AlertReceived(AlertDescription::NoApplicationProtocol)) => {
            io::Error::other(OTHER_NETWORK)
        }
        _ => error,
    }
}

fn cluster_of(certificate: &CertificateDer<'_>) -> Result<ClusterId, rustls::Error> {
    let info = ParsedCertificate::try_from(certificate)?.subject_public_key_info();
    let key = info
        .strip_prefix(&KEY_INFO_PREFIX)
        .and_then(|key| key.try_into().ok());
    key.map(ClusterId)
        .ok_or_else(|| CertificateError::BadEncoding.into())
}

/// Accepts the expected Ed25519 key, or any if none is expected.
#[derive(Debug)]
struct KeyVerifier {
    expected: Option<ClusterId>,
    provider: Arc<CryptoProvider>,
}

type Verified = Result<HandshakeSignatureValid, rustls::Error>;

impl KeyVerifier {
    fn check(&self, certificate: &CertificateDer<'_>) -> Result<(), rustls::Error> {
        let presented = cluster_of(certificate)?;
        match self.expected {
            Some(expected) if expected != presented => {
                Err(CertificateError::ApplicationVerificationFailure.into())
            }
            _ => Ok(()),
        }
    }
}

impl ServerCertVerifier for KeyVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.check(certificate).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Verified {
        Err(rustls::PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        text: &[u8],
        by: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verified {
        verify_tls13_signature(text, by, signed, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }
}

impl ClientCertVerifier for KeyVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.check(certificate).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Verified {
        Err(rustls::PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        text: &[u8],
        by: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verified {
        verify_tls13_signature(text, by, signed, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(network: &str, seed: u8) -> Identity {
        Identity::new(network, &[seed; 32]).unwrap()
    }

    /// Returns the client's error, and the caller as the server sees it.
    async fn handshake(
        client: &Identity,
        expected: ClusterId,
        server: &Identity,
    ) -> (String, Option<ClusterId>) {
        let (near, far) = tokio::io::duplex(1 << 16);
        let (connected, accepted) = tokio::join!(client.connect(expected, near), server.accept(far));
        let error = connected.err().map(|error| error.to_string());
        (error.unwrap_or_default(), accepted.ok().map(|(caller, _)| caller))
    }

    #[tokio::test]
    async fn handshake_checks_the_cluster_id_and_the_network() {
        let (alpha, beta) = (identity("one", 1), identity("one", 2));
        assert_eq!(
            handshake(&alpha, beta.id, &beta).await,
            (String::new(), Some(alpha.id))
        );
        let other_key = handshake(&alpha, beta.id, &identity("one", 3)).await;
        assert_eq!(other_key, ("the server has another cluster ID".to_owned(), None));
        let other_network = handshake(&alpha, beta.id, &identity("two", 2)).await;
        assert_eq!(other_network, (OTHER_NETWORK.to_owned(), None));
    }

    #[test]
    fn cluster_id_is_the_directory_peer_id() {
        let identity = identity("one", 1);
        let text = identity.directory_key.public().to_peer_id().to_string();
        assert_eq!(identity.id.to_string(), text);
        assert_eq!(text.parse(), Ok(identity.id));
        for invalid in ["", &text[..51], &format!("{text}1")] {
            assert!(invalid.parse::<ClusterId>().is_err(), "{invalid}");
        }
    }

    #[test]
    fn malformed_key_is_refused_without_showing_it() {
        for (text, expected) in [("se#cret", "not base64"), ("c2Vj\n", "3 bytes; expected 32")] {
            assert_eq!(decode_seed(text).unwrap_err().to_string(), expected);
        }
    }
}
