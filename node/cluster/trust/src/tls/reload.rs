//! Reloads certificates and the key ring when their files change.
//!
//! It polls, because Kubernetes updates a mounted Secret by swapping a symbolic link, which file watchers
//! miss. Files are written one at a time, so a brief mismatch is normal: the previous material stays in use
//! until all files match.

use super::identity::PeerIdentity;
use super::material::{Material, MaterialError};
use super::trust::Trust;
use arc_swap::ArcSwap;
use aws_lc_rs::digest;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, configuration, node};
use tim_gossip::keyring::{KeyRing, KeyRingError};
use tokio::time::Instant;

/// How long each step towards an incompatible key ring lasts. Kubernetes updates all pods' files within this
/// time.
pub(super) const RING_STEP: Duration = Duration::from_secs(120);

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

/// Why the previous contents of the files stay in use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReloadOutcome {
    /// The certificate, key and roots.
    pub material: Option<Report>,
    pub key_ring: Option<Report>,
}

/// Keeps [`Trust`] and the key ring up to date with their files.
pub struct TrustReloader {
    files: TrustFiles,
    trust: Trust,
    keys: Arc<ArcSwap<KeyRing>>,
    /// The files, if all of them are in use.
    seen: Option<Fingerprint>,
    /// The end of the current step towards the file's key ring.
    step_until: Option<Instant>,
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
            step_until: None,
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

    /// Checks the files once, and reloads them if they have changed. A node that does not serve takes any key
    /// ring at once.
    pub fn look(&mut self, now: Instant, is_serving: bool) -> ReloadOutcome {
        self.say_expiry();
        let files = fingerprint(&self.files);
        if self.seen.as_ref() == Some(&files) {
            return ReloadOutcome::default();
        }
        let outcome = ReloadOutcome {
            material: self.reload_material().err().map(|error| {
                let observed = format!("trust.tls_directory: {error}; the previous certificate stays in use");
                Report::new(error.cause(), observed)
            }),
            key_ring: self.reload_ring(now, is_serving).err(),
        };
        self.seen = (outcome == ReloadOutcome::default() && self.step_until.is_none()).then_some(files);
        if self.seen.is_some() {
            tracing::info!(primary = self.keys.load().primary().id(), "key ring read");
        }
        outcome
    }

    fn reload_material(&self) -> Result<(), MaterialError> {
        let material = Material::load(&self.files.tls_directory, &self.files.stem, &self.files.identity)?;
        material.verify()?;
        self.trust.replace(material)
    }

    fn reload_ring(&mut self, now: Instant, is_serving: bool) -> Result<(), Report> {
        let wanted = KeyRing::load(&self.files.keyring_file).map_err(|error| {
            let observed = format!("trust.keyring_file: {error}; the previous key ring stays in use");
            Report::new(&node::KEY_RING_UNREADABLE, observed)
        })?;
        let primary = wanted.primary().tag();
        if !is_serving || self.step_until.is_none_or(|until| until <= now) {
            let step = self.keys.load().step_towards(&wanted).filter(|_| is_serving);
            self.step_until = step.is_some().then(|| now + RING_STEP);
            self.keys.store(Arc::new(step.unwrap_or(wanted)));
        }
        if self.keys.load().primary().tag() == primary {
            return Ok(());
        }
        let observed =
            "trust.keyring_file: other nodes may lack the new primary key; the previous one stays in use";
        let remedy = format!("wait {} s, or restore the previous key ring", RING_STEP.as_secs());
        Err(Report::new(&configuration::INPUT_REFUSED, observed).with_remedy(remedy))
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
