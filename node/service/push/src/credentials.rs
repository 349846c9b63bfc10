//! Key files and the JSON Web Tokens that they sign.

use crate::outcome::Failure;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use jsonwebtoken::{EncodingKey, Header};
use rustls_pki_types::PrivateKeyDer;
use rustls_pki_types::pem::PemObject as _;
use serde_json::Value;
use std::path::Path;

/// A file in `[push]` is unreadable or has the wrong format.
#[derive(Debug, thiserror::Error)]
#[error("{key} = {file:?}: {reason}")]
pub struct SetupError {
    key: &'static str,
    file: String,
    reason: String,
}

impl SetupError {
    pub(crate) fn new(key: &'static str, file: &Path, reason: String) -> Self {
        let file = file.display().to_string();
        Self { key, file, reason }
    }
}

pub(crate) fn read(file: &Path) -> Result<Vec<u8>, String> {
    let text = tim_config::text::read(file).map_err(|error| format!("cannot read the file: {error}"))?;
    Ok(text.into_bytes())
}

/// Reads a P-256 private key in PKCS #8 or SEC 1 form. Also returns the public key as an uncompressed point.
pub(crate) fn p256_key(key: &'static str, file: &Path) -> Result<(EncodingKey, Vec<u8>), SetupError> {
    let parse = |pem: &[u8]| {
        let der = PrivateKeyDer::from_pem_slice(pem).ok()?;
        let pair =
            EcdsaKeyPair::from_private_key_der(&ECDSA_P256_SHA256_FIXED_SIGNING, der.secret_der()).ok()?;
        let private = EncodingKey::from_ec_der(pair.to_pkcs8v1().ok()?.as_ref());
        Some((private, pair.public_key().as_ref().to_vec()))
    };
    let expected = || "expected an unencrypted P-256 private key in PEM format".to_owned();
    read(file)
        .and_then(|pem| parse(&pem).ok_or_else(expected))
        .map_err(|reason| SetupError::new(key, file, reason))
}

pub(crate) fn sign(header: &Header, claims: &Value, key: &EncodingKey) -> Result<String, Failure> {
    jsonwebtoken::encode(header, claims, key)
        .map_err(|error| Failure::Permanent(format!("cannot sign a token: {error}")))
}

/// A value that is reused for a limited time.
pub(crate) struct Cached<T> {
    pub(crate) value: T,
    valid: std::ops::Range<i64>,
}

impl<T> Cached<T> {
    pub(crate) fn new(value: T, now: i64, seconds: i64) -> Self {
        // A request that read the clock earlier can arrive later. A larger step back of the clock ends the
        // reuse.
        let valid = now - 300..now + seconds;
        Self { value, valid }
    }

    pub(crate) fn get(&self, now: i64) -> Option<&T> {
        self.valid.contains(&now).then_some(&self.value)
    }
}
