//! Reloads certificates and the key ring when their files change.
//!
//! It polls, because Kubernetes updates a mounted Secret by swapping a symbolic link, which file watchers miss. Files
//! are written one at a time, so a brief mismatch is normal: the previous material stays in use until all files match.

use super::identity::PeerIdentity;
use super::material::{Material, MaterialError};
use super::trust::Trust;
use arc_swap::ArcSwap;
use aws_lc_rs::digest;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::node;
use tim_gossip::keyring::{KeyRing, KeyRingError};
use tokio_util::sync::CancellationToken;

/// The files that hold the certificates and the key ring.
#[derive(Debug, Clone)]
pub struct TrustFiles {
    /// The directory with `ca.crt`, `STEM.crt` and `STEM.key`.
    pub tls_directory: PathBuf,
    /// The file stem of the certificate and key.
    pub stem: String,
    /// The identity that the certificate must have.
    pub identity: PeerIdentity,
    pub keyring_file: PathBuf,
}

/// Why the files cannot be loaded at startup. Nothing was started, and correcting the files clears the error.
#[derive(Debug, thiserror::Error)]
pub enum TrustFilesError {
    /// Certificate, key or roots.
    #[error(transparent)]
    Material(#[from] MaterialError),
    /// The key ring.
    #[error(transparent)]
    KeyRing(#[from] KeyRingError),
}

impl TrustFilesError {
    /// Returns the entry in the error catalogue.
    pub fn cause(&self) -> &'static tim_catalogue::Cause {
        match self {
            Self::Material(error) => error.cause(),
            Self::KeyRing(_) => &node::KEY_RING_UNREADABLE,
        }
    }
}

/// The result of one check of the files.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReloadOutcome {
    /// Certificate, key or roots were replaced.
    pub material_replaced: bool,
    /// The key ring was replaced.
    pub keys_replaced: bool,
    /// A file is unusable, so the previous contents stay in use.
    pub failed: bool,
}

/// Keeps [`Trust`] and the key ring up to date with their files.
pub struct TrustReloader {
    files: TrustFiles,
    trust: Trust,
    keys: Arc<ArcSwap<KeyRing>>,
    seen: Option<Fingerprint>,
    expiry_said_for: Option<i64>,
}

type Fingerprint = Vec<u8>;

impl TrustReloader {
    /// Reads the files for the first time.
    ///
    /// # Errors
    /// A file is unreadable or invalid.
    pub fn load(files: TrustFiles) -> Result<Self, TrustFilesError> {
        let seen = fingerprint(&files);
        let trust = Trust::new(Material::load(
            &files.tls_directory,
            &files.stem,
            &files.identity,
        )?)?;
        let keys = Arc::new(ArcSwap::from_pointee(KeyRing::load(&files.keyring_file)?));
        let mut reloader = Self {
            files,
            trust,
            keys,
            seen: Some(seen),
            expiry_said_for: None,
        };
        reloader.say_expiry();
        Ok(reloader)
    }

    /// Returns a handle to the current certificate, key and roots.
    pub fn trust(&self) -> Trust {
        self.trust.clone()
    }

    /// Returns a handle to the current key ring.
    pub fn keys(&self) -> Arc<ArcSwap<KeyRing>> {
        self.keys.clone()
    }

    /// Checks the files once, and reloads them if they have changed.
    pub fn look(&mut self) -> ReloadOutcome {
        self.say_expiry();
        let now = fingerprint(&self.files);
        if self.seen.as_ref() == Some(&now) {
            return ReloadOutcome::default();
        }
        let mut looked = ReloadOutcome::default();
        let material = Material::load(&self.files.tls_directory, &self.files.stem, &self.files.identity);
        match material.and_then(|material| self.trust.replace(material)) {
            Ok(()) => looked.material_replaced = true,
            Err(error) => {
                looked.failed = true;
                let code = error.cause().code;
                tracing::warn!(code, %error, "{code}: cannot load the new certificate files; keeping the previous ones");
            }
        }
        match KeyRing::load(&self.files.keyring_file) {
            Ok(ring) => {
                tracing::info!(primary = ring.primary().id(), "key ring read");
                self.keys.store(Arc::new(ring));
                looked.keys_replaced = true;
            }
            Err(error) => {
                looked.failed = true;
                let code = node::KEY_RING_UNREADABLE.code;
                tracing::warn!(code, %error, "{code}: cannot load the new key ring; keeping the previous one");
            }
        }
        // Record the fingerprint even after a failure, so that the same content is logged only once.
        self.seen = Some(now);
        self.say_expiry();
        looked
    }

    /// Logs an expired certificate, once per certificate.
    fn say_expiry(&mut self) {
        let status = self.trust.status();
        if status.expired && self.expiry_said_for != Some(status.not_after) {
            self.expiry_said_for = Some(status.not_after);
            let code = node::CERTIFICATE_EXPIRED.code;
            tracing::error!(
                code,
                not_after_unix_seconds = status.not_after,
                "{code}: the certificate of {} has expired; existing peer connections stay open, new ones fail",
                status.identity
            );
        }
    }
}

/// Spawns a task that checks the files at every interval until it is cancelled.
pub fn watch_files(mut reloader: TrustReloader, interval: Duration, cancelled: CancellationToken) {
    tokio::spawn(async move {
        loop {
            tokio::select! {
                () = cancelled.cancelled() => return,
                () = tokio::time::sleep(interval) => {}
            }
            let looked = tokio::task::spawn_blocking(move || {
                reloader.look();
                reloader
            });
            match looked.await {
                Ok(returned) => reloader = returned,
                // The runtime is shutting down.
                Err(_) => return,
            }
        }
    });
}

/// Hashes all the files. A missing file counts as empty.
fn fingerprint(files: &TrustFiles) -> Fingerprint {
    let mut context = digest::Context::new(&digest::SHA256);
    let certificate = [
        "ca.crt".to_owned(),
        format!("{}.crt", files.stem),
        format!("{}.key", files.stem),
    ];
    let paths = certificate.into_iter().map(|name| files.tls_directory.join(name));
    for path in paths.chain([files.keyring_file.clone()]) {
        let content = zeroize::Zeroizing::new(std::fs::read(path).unwrap_or_default());
        context.update(&content.len().to_be_bytes());
        context.update(&content);
    }
    context.finish().as_ref().to_vec()
}
