//! The file `trust.storage_key_file`: one key per line in base64, oldest first.

use super::Rotation;
use base64::Engine as _;
use std::fmt::Display;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_catalogue::{Report, configuration, storage};
use tim_config::secrets::Outbound;
use tim_node_runtime::Runtime;
use tim_node_runtime::health::Component;
use tim_node_runtime::periodic::Periodic;
use tim_store::keys::{BadStorageKeys, KeyTag, STORAGE_KEY_BYTES, StorageKey};
use tim_store::{StorageKeys, Store, rotation};
use zeroize::Zeroizing;

/// Reads the ring at startup. The last working copy replaces a file that lacks its first or newest key, which
/// [`follow`] then reports.
pub(crate) fn load(path: &Outbound, retired: u32) -> Result<StorageKeys, Report> {
    let ring = match (read(path), path.read_copy(read)) {
        (Ok(ring), Some(copy))
            if ring.first() == copy.first() && ring.get(copy.len().saturating_sub(1)) == copy.last() =>
        {
            ring
        }
        (_, Some(copy)) => copy,
        (ring, None) => ring?,
    };
    let keys = StorageKeys::new(&ring).and_then(|keys| keys.retire(retired));
    keys.map_err(|error| unreadable(path, error))
}

/// Loads appended keys until the process ends. An unusable file is reported, and the loaded keys stay in
/// effect.
#[tim_macros::boxed]
pub(crate) async fn follow(runtime: &Runtime, rotation: &Rotation) {
    let trust = &runtime.config.trust;
    let interval = Duration::from_millis(trust.reload_interval_millis);
    let step = || {
        let newest = reload(&trust.storage_key_file, runtime.databases.store());
        let tag = newest.as_ref().map_or(0, |tag| tag.0);
        rotation.newest_key.store(tag, Ordering::Relaxed);
        runtime
            .health
            .observe_refusal(Component::StorageKey, newest.err());
    };
    Periodic::new(&runtime.health, "storage key file", interval)
        .run_sync(step)
        .await;
}

/// Returns the text of the file, or else of its copy, if it has every key that the store has loaded.
pub(crate) fn export(path: &Outbound, store: &Store) -> Result<String, Report> {
    path.read_or_copy(|path| {
        let ring = read(path)?;
        extend(path, store, &ring)?;
        let mut text = String::new();
        for key in &ring {
            base64::engine::general_purpose::STANDARD.encode_string(key.as_slice(), &mut text);
            text.push('\n');
        }
        Ok(text)
    })
}

fn reload(path: &Path, store: &Store) -> Result<KeyTag, Report> {
    extend(path, store, &read(path)?)
}

fn extend(path: &Path, store: &Store, ring: &[StorageKey]) -> Result<KeyTag, Report> {
    rotation::extend_keys(store, ring).map_err(|error| match error {
        BadStorageKeys::Replaced { .. } => {
            let observed = format!("{}: {error} after this node loaded it", path.display());
            Report::new(&storage::KEY_RING_INCOMPLETE, observed)
        }
        _ => unreadable(path, error),
    })
}

fn read(path: &Path) -> Result<Vec<StorageKey>, Report> {
    let text = Zeroizing::new(tim_config::text::read(path).map_err(|error| unreadable(path, error))?);
    let lines = (1..).zip(text.split_whitespace());
    lines
        .map(|(number, line): (u32, _)| {
            decode(line).map_err(|reason| unreadable(path, format!("key {number}: {reason}")))
        })
        .collect()
}

fn decode(line: &str) -> Result<StorageKey, String> {
    let decoded = base64::engine::general_purpose::STANDARD.decode(line);
    let decoded = Zeroizing::new(decoded.map_err(|_| "not base64".to_owned())?);
    let key = decoded.as_slice().try_into().map(Zeroizing::new);
    key.map_err(|_| format!("{} bytes; expected {STORAGE_KEY_BYTES}", decoded.len()))
}

fn unreadable(path: &Path, reason: impl Display) -> Report {
    Report::new(
        &configuration::UNREADABLE_FILE,
        format!("{}: {reason}", path.display()),
    )
}
