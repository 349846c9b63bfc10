//! Mutual TLS from a shared key.
//!
//! Each key yields an Ed25519 certificate authority, the same on every node. A node issues itself a
//! certificate from the first one, and trusts all of them. Certificates never expire, so a wrong clock cannot
//! break the link.

use aws_lc_rs::hkdf;
use aws_lc_rs::signature::Ed25519KeyPair;
use base64::Engine as _;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::sync::Arc;
use tim_catalogue::{Report, configuration};
use tim_config::DataCenter;
use tim_config::secrets::Grant;
use tim_node_runtime::datacenters::SharedTickets;
use zeroize::Zeroizing;

/// The name in every certificate. The handshake, not TLS, identifies the data centre at the other end.
pub(super) const SERVER_NAME: &str = "border.tim.invalid";
const LABEL: &[u8] = b"tim border authority v1";
const KEY_BYTES: usize = 32;
const KEYS_MAX: usize = 4;

type Error = Box<dyn std::error::Error>;

#[derive(Clone)]
pub(super) struct Tls {
    pub(super) client: Arc<ClientConfig>,
    pub(super) server: Arc<ServerConfig>,
    pub(super) tickets: Arc<SharedTickets>,
    source: Zeroizing<String>,
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Tls").finish_non_exhaustive()
    }
}

impl Tls {
    /// Reads the key file. Returns `previous` if that was made from the same keys.
    pub(super) fn load(config: &DataCenter, previous: Option<&Self>) -> Result<Self, Report> {
        if config.revocations.contains(Grant::LinkKey) {
            return Err(Report::new(
                &configuration::INVALID_VALUE,
                Grant::LinkKey.refusal(),
            ));
        }
        let file = &config.link_key_file;
        let load = || -> Result<Self, Error> {
            let text = Zeroizing::new(tim_config::text::read(file)?);
            match previous.filter(|previous| previous.source == text) {
                Some(previous) => Ok(previous.clone()),
                None => Self::derive(text),
            }
        };
        load().map_err(|error| {
            Report::new(
                &configuration::UNREADABLE_FILE,
                format!("{}: {error}", file.display()),
            )
            .with_remedy("put the link key of the other data centres in this file (32 bytes, base64)")
        })
    }

    fn derive(source: Zeroizing<String>) -> Result<Self, Error> {
        let keys: Vec<_> = source.split_whitespace().collect();
        if !(1..=KEYS_MAX).contains(&keys.len()) {
            return Err(format!("{} keys; expected 1 to {KEYS_MAX}", keys.len()).into());
        }
        let mut authorities = Vec::new();
        let mut tickets = SharedTickets::default();
        for key in keys {
            let secret = decode(key)?;
            authorities.push(authority(&secret)?);
            tickets.add_key(&secret)?;
        }
        let mut roots = RootCertStore::empty();
        for authority in &authorities {
            roots.add(authority.der().clone())?;
        }
        let roots = Arc::new(roots);
        let key = KeyPair::generate_for(&rcgen::PKCS_ED25519)?;
        let certificate =
            CertificateParams::new([SERVER_NAME.to_owned()])?.signed_by(&key, &authorities[0])?;
        let chain = vec![certificate.der().clone()];
        let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());

        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(verifier.build()?)
            .with_single_cert(chain.clone(), key.clone_key())?;
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)?;
        server.alpn_protocols = vec![b"h2".to_vec()];
        client.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Self {
            client: Arc::new(client),
            server: Arc::new(server),
            tickets: Arc::new(tickets),
            source,
        })
    }
}

fn decode(encoded: &str) -> Result<Zeroizing<Vec<u8>>, Error> {
    let secret = base64::engine::general_purpose::STANDARD.decode(encoded);
    let secret = Zeroizing::new(secret.map_err(|_| "not base64")?);
    if secret.len() != KEY_BYTES {
        return Err(format!("{} bytes; expected {KEY_BYTES}", secret.len()).into());
    }
    Ok(secret)
}

fn authority(secret: &[u8]) -> Result<CertifiedIssuer<'static, KeyPair>, Error> {
    let mut seed = Zeroizing::new([0; KEY_BYTES]);
    hkdf::Salt::new(hkdf::HKDF_SHA256, &[])
        .extract(secret)
        .expand(&[LABEL], hkdf::HKDF_SHA256)?
        .fill(seed.as_mut_slice())?;
    let document = Ed25519KeyPair::from_seed_unchecked(seed.as_slice())?.to_pkcs8v1()?;
    let key = KeyPair::try_from(document.as_ref())?;
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params
        .distinguished_name
        .push(DnType::CommonName, "TimCluster link key");
    Ok(CertifiedIssuer::self_signed(params, key)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    fn tls(keys: &[u8]) -> Tls {
        let line = |byte: &u8| base64::engine::general_purpose::STANDARD.encode([*byte; KEY_BYTES]) + "\n";
        Tls::derive(Zeroizing::new(keys.iter().map(line).collect())).unwrap()
    }

    /// Returns whether the client and the server accept each other.
    async fn accepts(client: &[u8], server: &[u8]) -> (bool, bool) {
        let (near, far) = tokio::io::duplex(1 << 16);
        let connect = TlsConnector::from(tls(client).client).connect(SERVER_NAME.try_into().unwrap(), near);
        let (client, server) = tokio::join!(connect, TlsAcceptor::from(tls(server).server).accept(far));
        (client.is_ok(), server.is_ok())
    }

    #[tokio::test]
    async fn both_ends_need_a_key_that_the_other_trusts() {
        assert_eq!(accepts(&[1], &[1]).await, (true, true));
        assert_eq!(accepts(&[1], &[2]).await, (false, false));
        assert_eq!(accepts(&[2, 1], &[1]).await, (true, false));
    }

    #[tokio::test]
    async fn adjacent_steps_of_a_rotation_connect() {
        for pair in [&[1][..], &[1, 2], &[2, 1], &[2]].windows(2) {
            assert_eq!(accepts(pair[0], pair[1]).await, (true, true), "{pair:?}");
            assert_eq!(accepts(pair[1], pair[0]).await, (true, true), "{pair:?}");
        }
    }

    #[test]
    fn malformed_key_is_refused_without_showing_it() {
        for (text, expected) in [
            ("", "0 keys; expected 1 to 4"),
            ("se#cret", "not base64"),
            ("c2Vj", "3 bytes; expected 32"),
        ] {
            let error = Tls::derive(Zeroizing::new(text.to_owned())).unwrap_err();
            assert_eq!(error.to_string(), expected);
        }
    }
}
