//! The text of `cluster.key`: the seed of the identity key, and after a rotation the seed of the signing key
//! and its certificate. Each is a line of base64.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

use super::KeyCertificate;
use crate::{ClusterId, Ed25519Key, Network, Signer, next_version};

type Seed = Zeroizing<[u8; 32]>;

/// Why a key file cannot be used. The messages contain no secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KeyFileError {
    /// A line is not base64.
    #[error("not base64")]
    Encoding,
    /// A key has this many bytes.
    #[error("{0} bytes; expected 32")]
    Length(usize),
    /// The file has this many lines.
    #[error("{0} lines; expected one, or three after a rotation")]
    Lines(usize),
    /// The third line does not certify the second for the first.
    #[error("its certificate does not match its keys or the network's name")]
    Certificate,
    /// A rotation was attempted with another root key than this one.
    #[error("its certificate is from another root key, {0}")]
    OtherRoot(ClusterId),
}

/// A cluster's secret keys.
pub struct KeyFile {
    identity: Seed,
    /// The signing key and its unverified certificate.
    signing: Option<(Seed, Vec<u8>)>,
}

impl KeyFile {
    /// Decodes the text, without checking the certificate.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn parse(text: &str) -> Result<Self, KeyFileError> {
        let lines: Vec<&str> = text.split_whitespace().collect();
        let (identity, signing) = match lines[..] {
            [identity] => (identity, None),
            [identity, key, certificate] => {
                let certificate = STANDARD.decode(certificate).map_err(|_| KeyFileError::Encoding)?;
                (identity, Some((Self::parse_seed(key)?, certificate)))
            }
            _ => return Err(KeyFileError::Lines(lines.len())),
        };
        let identity = Self::parse_seed(identity)?;
        Ok(Self { identity, signing })
    }

    /// Decodes one key, such as the text of a root key's file.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn parse_seed(text: &str) -> Result<Zeroizing<[u8; 32]>, KeyFileError> {
        let bytes = Zeroizing::new(STANDARD.decode(text.trim()).map_err(|_| KeyFileError::Encoding)?);
        let seed = <[u8; 32]>::try_from(bytes.as_slice()).map(Zeroizing::new);
        seed.map_err(|_| KeyFileError::Length(bytes.len()))
    }

    /// Returns the seed of the identity key.
    #[must_use]
    pub fn identity_seed(&self) -> &[u8; 32] {
        &self.identity
    }

    /// Returns the cluster's ID.
    #[must_use]
    pub fn cluster(&self) -> ClusterId {
        public_key(&self.identity)
    }

    /// Returns whether it has a signing key.
    #[must_use]
    pub fn is_rotated(&self) -> bool {
        self.signing.is_some()
    }

    /// Returns the signing key and its certificate, if the key has been rotated.
    ///
    /// # Errors
    /// If the certificate is not for these keys and this network.
    pub fn signing_key(
        &self,
        network: Network<'_>,
    ) -> Result<Option<(Ed25519Key, KeyCertificate)>, KeyFileError> {
        let Some((seed, certificate)) = &self.signing else {
            return Ok(None);
        };
        match KeyCertificate::verify(network, self.cluster(), certificate) {
            Ok(certificate) if certificate.key() == public_key(seed) => {
                Ok(Some((Ed25519Key::from_seed(seed), certificate)))
            }
            _ => Err(KeyFileError::Certificate),
        }
    }

    /// Returns the text of the file with `seed` as its signing key. The certificate's version is at least
    /// `now_ms`, so it also replaces certificates that a restored file does not know.
    ///
    /// # Errors
    /// If the present certificate is invalid or from another root key.
    pub fn rotate(
        &self,
        network: Network<'_>,
        root: &dyn Signer,
        seed: &[u8; 32],
        now_ms: u64,
    ) -> Result<Zeroizing<String>, KeyFileError> {
        let previous = match self.signing_key(network)? {
            Some((_, old)) if old.root().0 != root.public_key() => {
                return Err(KeyFileError::OtherRoot(old.root()));
            }
            Some((_, old)) => old.record().version,
            None => 0,
        };
        let keys = (self.cluster(), public_key(seed));
        let version = next_version(previous, now_ms);
        let certificate = KeyCertificate::issue(network, root, keys, version);
        let certificate = certificate.map_err(|_| KeyFileError::Certificate)?;
        let mut text = Zeroizing::new(String::with_capacity(512));
        for line in [&self.identity[..], &seed[..], &certificate.record().bytes()[..]] {
            STANDARD.encode_string(line, &mut text);
            text.push('\n');
        }
        Ok(text)
    }
}

fn public_key(seed: &[u8; 32]) -> ClusterId {
    ClusterId(Ed25519Key::from_seed(seed).public_key())
}
