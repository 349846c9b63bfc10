//! The cluster's key, and mutual TLS with it.
//!
//! Each side presents a self-signed certificate. Only its Ed25519 key counts, and the handshake proves
//! possession of it. The ALPN protocol name carries the protocol version and the network name. Both sides
//! then exchange the proofs of their signing keys.

mod signing_key;

pub use signing_key::Remote;
pub(crate) use signing_key::SigningKey;

use crate::PROTOCOL_VERSION;
use aws_lc_rs::signature::Ed25519KeyPair;
use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName};
use rustls::{ConnectionCommon, ServerConfig, SignatureScheme};
use signing_key::Bindings;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::sync::Arc;
use tim_catalogue::{Report, configuration};
use tim_directory::Keypair;
use tim_federation::{ClusterId, ClusterRecord, Ed25519, Ed25519Key, KeyFile, Network, Signed, Signer as _};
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
    pub(crate) signing_key: Mutex<Option<Arc<SigningKey>>>,
    /// The cluster's record, once a directory node has signed one.
    pub(crate) record: Mutex<Option<Signed<ClusterRecord>>>,
    certificate: CertificateDer<'static>,
    private_key: PrivateKeyDer<'static>,
    provider: Arc<CryptoProvider>,
    acceptor: TlsAcceptor,
}

impl Identity {
    /// Reads the keys from a key file.
    pub fn load(network: &str, path: &Path) -> Result<Self, Report> {
        let (file, signing_key) = read_key_file(scheme(network), path)?;
        let identity = Self::new(network, file.identity_seed()).map_err(|error| unreadable(path, &error))?;
        *identity.signing_key.lock() = signing_key.map(Arc::new);
        Ok(identity)
    }

    /// Returns an identity without a signing key.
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
        config.alpn_protocols = vec![protocol(network)];
        config.send_tls13_tickets = 0;
        let key = Arc::new(Ed25519Key::from_seed(seed));
        Ok(Self {
            network: network.to_owned(),
            id: ClusterId(key.public_key()),
            key,
            directory_key: Keypair::ed25519_from_bytes(*seed).map_err(io::Error::other)?,
            signing_key: Mutex::default(),
            record: Mutex::default(),
            certificate,
            private_key,
            provider,
            acceptor: TlsAcceptor::from(Arc::new(config)),
        })
    }

    pub fn id(&self) -> ClusterId {
        self.id
    }

    pub(crate) fn scheme(&self) -> Network<'_> {
        scheme(&self.network)
    }

    /// Runs the server's side of the handshake, and returns the caller. It has no timeout.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> io::Result<(Remote, server::TlsStream<S>)> {
        let mut stream = Box::pin(self.acceptor.accept(stream)).await?;
        let (_, connection) = stream.get_ref();
        let bindings = bindings(connection, ["server", "client"])?;
        let certificate = connection.peer_certificates().and_then(<[_]>::first);
        let certificate = certificate.ok_or_else(|| io::Error::other("no certificate"))?;
        let caller = cluster_of(certificate).map_err(io::Error::other)?;
        let remote = Box::pin(self.exchange_proofs(&mut stream, caller, bindings)).await?;
        Ok((remote, stream))
    }

    /// Runs the client's side of the handshake, which fails unless the server is `peer`. It has no timeout.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        peer: ClusterId,
        stream: S,
    ) -> io::Result<(Remote, client::TlsStream<S>)> {
        // An IP address sends no server name.
        let name = ServerName::from(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        let connector = self.connector(peer).map_err(io::Error::other)?;
        let mut stream = Box::pin(connector.connect(name, stream)).await.map_err(explain)?;
        let bindings = bindings(stream.get_ref().1, ["client", "server"])?;
        let remote = Box::pin(self.exchange_proofs(&mut stream, peer, bindings)).await?;
        Ok((remote, stream))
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
        config.alpn_protocols = vec![protocol(&self.network)];
        Ok(TlsConnector::from(Arc::new(config)))
    }
}

fn scheme(name: &str) -> Network<'_> {
    Network {
        name,
        verifier: &Ed25519,
    }
}

pub(crate) fn read_key_file(
    network: Network<'_>,
    path: &Path,
) -> Result<(KeyFile, Option<SigningKey>), Report> {
    let text = Zeroizing::new(tim_config::text::read(path).map_err(|error| unreadable(path, &error))?);
    let file = KeyFile::parse(&text).map_err(|error| unreadable(path, &error))?;
    let signing_key = file
        .signing_key(network)
        .map_err(|error| unreadable(path, &error))?;
    Ok((
        file,
        signing_key.map(|(key, certificate)| SigningKey { key, certificate }),
    ))
}

fn unreadable(path: &Path, error: &dyn std::error::Error) -> Report {
    Report::new(
        &configuration::UNREADABLE_FILE,
        format!("{}: {error}", path.display()),
    )
    .with_remedy("put the cluster's federation key in this file; `openssl rand -base64 32` creates one")
}

fn protocol(network: &str) -> Vec<u8> {
    format!("tim/{PROTOCOL_VERSION}+key/{network}").into_bytes()
}

/// Returns the connection's channel bindings. TLS itself accepts a peer that names no protocol.
fn bindings<D>(connection: &ConnectionCommon<D>, sides: [&str; 2]) -> io::Result<Bindings> {
    if connection.alpn_protocol().is_none() {
        return Err(io::Error::other(OTHER_NETWORK));
    }
    Bindings::export(connection, sides)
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
    use tim_federation::KeyCertificate;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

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
        (
            error.unwrap_or_default(),
            accepted.ok().map(|(caller, _)| caller.cluster),
        )
    }

    #[tokio::test]
    async fn handshake_checks_the_cluster_id_and_the_network() {
        let alpha = identity("one", 1);
        let beta = identity("one", 2);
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

    #[tokio::test]
    async fn signing_keys_are_proved_in_both_directions() {
        let rotated = |seed: u8| {
            let identity = identity("one", seed);
            let key = Ed25519Key::from_seed(&[seed + 10; 32]);
            let root = Ed25519Key::from_seed(&[9; 32]);
            let keys = (identity.id, ClusterId(key.public_key()));
            let certificate = KeyCertificate::issue(identity.scheme(), &root, keys, 1).unwrap();
            *identity.signing_key.lock() = Some(Arc::new(SigningKey { key, certificate }));
            identity
        };
        let alpha = rotated(1);
        let beta = rotated(2);
        let plain = identity("one", 4);
        for (client, server) in [(&alpha, &beta), (&plain, &beta)] {
            let (near, far) = tokio::io::duplex(1 << 16);
            let joined = tokio::try_join!(client.connect(server.id, near), server.accept(far));
            let ((callee, mut near), (caller, mut far)) = joined.unwrap();
            for (remote, identity) in [(callee, server), (caller, client)] {
                assert_eq!(remote.certificate(), identity.key_certificate().as_ref());
            }
            // Neither side has sent bytes that the other leaves unread.
            tokio::try_join!(near.write_u8(7), far.write_u8(8)).unwrap();
            assert_eq!(tokio::try_join!(near.read_u8(), far.read_u8()).unwrap(), (8, 7));
        }
    }
}
