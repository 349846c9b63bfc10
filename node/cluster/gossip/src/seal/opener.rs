//! Decrypts and authenticates received datagrams.

use super::Rejection;
use super::header::{HEADER_BYTES, Header, associated, boot_key};
use super::replay::ReplayWindow;
use crate::keyring::{KeyRing, KeyTag};
use aws_lc_rs::aead::LessSafeKey;
use std::collections::HashMap;
use tim_core::feature::FeatureGate;

/// The maximum number of sender boots that are tracked. The least recently heard is evicted. Only authentic
/// datagrams add one.
pub const BOOTS_MAX: usize = 1_024;

/// Decrypts datagrams and rejects replays.
#[derive(Debug)]
pub struct Opener {
    cluster_id: String,
    lives: HashMap<(KeyTag, u64), BootState>,
    n_opened: u64,
    features: FeatureGate,
}

#[derive(Debug)]
struct BootState {
    key: LessSafeKey,
    window: ReplayWindow,
    last_heard: u64,
}

impl Opener {
    pub fn new(cluster_id: &str) -> Self {
        Self {
            cluster_id: cluster_id.to_owned(),
            lives: HashMap::new(),
            n_opened: 0,
            features: FeatureGate::default(),
        }
    }

    /// Rejects senders that do not support the active level, which keeps them out of the membership.
    #[must_use]
    pub fn with_features(self, features: FeatureGate) -> Self {
        Self { features, ..self }
    }

    /// Returns the payload of an authentic datagram that has not been seen before.
    ///
    /// # Errors
    /// The reason for a rejection, which changes no state.
    pub fn open(&mut self, ring: &KeyRing, datagram: &[u8]) -> Result<Vec<u8>, Rejection> {
        let header = Header::read(datagram)?;
        // Looked up every time, so that a key stops working as soon as it leaves the ring.
        let ring_key = ring.find(&header.tag).ok_or(Rejection::UnknownKey)?;
        if header.supported_level() < self.features.level() {
            // Authenticated first, so that only a real node is reported as too old.
            let key = boot_key(ring_key, header.boot).ok_or(Rejection::Forged)?;
            decrypt(&key, header, datagram, &self.cluster_id)?;
            return Err(Rejection::FeatureLevel);
        }
        let id = (header.tag, header.boot);
        if let Some(life) = self.lives.get_mut(&id) {
            if !life.window.is_new(header.counter) {
                return Err(Rejection::Replayed);
            }
            let payload = decrypt(&life.key, header, datagram, &self.cluster_id)?;
            life.window.mark(header.counter);
            self.n_opened += 1;
            life.last_heard = self.n_opened;
            return Ok(payload);
        }
        let key = boot_key(ring_key, header.boot).ok_or(Rejection::Forged)?;
        let payload = decrypt(&key, header, datagram, &self.cluster_id)?;
        self.n_opened += 1;
        self.make_room();
        let mut window = ReplayWindow::default();
        window.mark(header.counter);
        let last_heard = self.n_opened;
        self.lives.insert(
            id,
            BootState {
                key,
                window,
                last_heard,
            },
        );
        Ok(payload)
    }

    fn make_room(&mut self) {
        if self.lives.len() < BOOTS_MAX {
            return;
        }
        let oldest = self
            .lives
            .iter()
            .min_by_key(|(_, life)| life.last_heard)
            .map(|(id, _)| *id);
        if let Some(id) = oldest {
            self.lives.remove(&id);
        }
    }
}

fn decrypt(
    key: &LessSafeKey,
    header: Header,
    datagram: &[u8],
    cluster_id: &str,
) -> Result<Vec<u8>, Rejection> {
    let mut sealed = datagram[HEADER_BYTES..].to_vec();
    let length = key
        .open_in_place(
            header.nonce(),
            associated(&header.write(), cluster_id),
            &mut sealed,
        )
        .map_err(|_| Rejection::Forged)?
        .len();
    sealed.truncate(length);
    Ok(sealed)
}
