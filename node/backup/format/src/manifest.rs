//! The manifest: one line of JSON that describes the backup, and one with its checksum and authentication
//! tag.

use crate::{Cipher, EncryptedKeys, Error, FORMAT, Object, is_id};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

const MALFORMED: Error = Error::Damaged("it is truncated or malformed");

/// Describes a complete backup. It holds no secret in plain text.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    /// See [`FORMAT`].
    pub format: u32,
    /// Random. Names the directory of the segments, and salts their key.
    pub id: String,
    /// The ID of the cluster that was backed up.
    pub cluster: String,
    /// The version that wrote the backup.
    pub version: String,
    /// The point in time that the backup contains.
    pub point_unix_ms: i64,
    /// When the last segment was written.
    pub finished_unix_ms: i64,
    /// The longest pause of writes.
    pub write_pause_ms: u32,
    /// The schema version of the rows.
    pub schema: i64,
    /// The cluster's active feature level.
    pub feature_level: u8,
    /// The storage keys that rows may have, oldest first. The last one encrypts the segments.
    pub keys: Vec<Key>,
    /// Identifies the first storage key, from which row keys derive.
    pub key_check: String,
    /// A keyed hash of the settings from which account IDs derive.
    pub account_rule: Option<String>,
    /// The numbers of the recorded settings that protect the data. Absent before version 0.5.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protections: Option<std::collections::BTreeSet<u16>>,
    /// Whether the cluster was founded empty by version 0.9.0 or later, and so has no older users.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub founded_empty: bool,
    /// The distinct copies of the data centre's record.
    pub data_center: Vec<String>,
    /// The cluster's ID in its network.
    pub federation_id: Option<String>,
    /// The slots that were read from each database, as the first of each range and the first after it. Empty
    /// before version 0.9.0.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub layout: std::collections::BTreeMap<String, Vec<(u32, u32)>>,
    /// The number of rows.
    pub rows: u64,
    /// The number of attachment files.
    pub attachments: u64,
    /// Attachments whose file was deleted during the backup, or lost.
    pub attachments_missing: u64,
    /// Absent if version 0.3.0 wrote the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Loss>,
    /// The number of segments.
    pub segments: u64,
    /// The total size of the segments.
    pub bytes: u64,
    /// The SHA-256 of the inventory. For format 1, see [`crate::segment::Sequence::digest`].
    pub digest: String,
    /// The bytes that the last attempt wrote. Absent in format 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub written_bytes: Option<u64>,
    /// Absent in format 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<Index>,
    /// Present if an incremental backup has built on another. Absent before version 0.7.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reuse: Option<Reuse>,
    /// The cluster's keys, if it has a recovery key. Absent before version 0.9.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<EncryptedKeys>,
    /// Only in the result of a restore that has skipped damage. It is never stored.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub skipped: Option<Skipped>,
}

/// The result of checking the objects of an earlier backup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Reuse {
    /// The share of the objects that was read. The next backup reads the next one.
    pub share: u32,
    pub read_bytes: u64,
    /// The objects that were not reused because they are damaged or missing.
    pub damaged_objects: u64,
    /// The objects that were not reused because of their age.
    pub expired_objects: u64,
}

/// The data that a restore leaves out because the backup is damaged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Skipped {
    pub rows: u64,
    pub attachments: u64,
}

impl std::fmt::Display for Skipped {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            formatter,
            "rows: {}, attachments: {}",
            self.rows, self.attachments
        )
    }
}

/// The objects from which all others of a backup are found.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    /// Whether the objects are in `.shared` beside the backup's place.
    pub shared: bool,
    /// Holds the [`crate::Catalogue`].
    pub catalogue: Object,
    /// Holds the [`crate::Inventory`] of all other objects. It is one file, and not encrypted.
    pub inventory: Object,
}

/// The data that the cluster had already lost, and that the backup therefore lacks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Loss {
    /// Attachments that have not been deleted, but have no file.
    pub lost_attachments: u64,
    /// Files that do not decrypt. The backup has them as they were.
    pub damaged_attachments: u64,
    /// Rows that do not decrypt. The backup has them as they were.
    pub damaged_rows: u64,
    /// Slots whose database was lost. The backup has none of their rows.
    #[serde(default)]
    pub lost_slots: u64,
}

impl std::fmt::Display for Loss {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.lost_slots > 0 {
            write!(formatter, "slots of lost databases: {}, ", self.lost_slots)?;
        }
        write!(
            formatter,
            "lost attachments: {}, damaged attachments: {}, damaged rows: {}",
            self.lost_attachments, self.damaged_attachments, self.damaged_rows
        )
    }
}

/// Identifies a storage key without revealing it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key {
    /// Its line in the key file, from 1.
    pub generation: u32,
    /// A hash of it.
    pub hash: String,
}

impl std::fmt::Display for Key {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}-{}", self.generation, self.hash)
    }
}

#[derive(Serialize, Deserialize)]
struct Trailer {
    sha256: String,
    tag: String,
}

/// The field that every format keeps.
#[derive(Deserialize)]
struct Versioned {
    format: u32,
}

impl Manifest {
    /// Returns the newest key that a restore needs.
    #[must_use]
    pub fn newest_key(&self) -> Key {
        self.keys.last().cloned().unwrap_or_default()
    }

    /// Returns the contents of the file.
    ///
    /// # Errors
    /// None in practice: a manifest is plain data.
    pub fn encode(&self, cipher: &Cipher) -> Result<Vec<u8>, Error> {
        let body = serde_json::to_string(self).map_err(|_| MALFORMED)?;
        let trailer = Trailer {
            sha256: hex::encode(digest(&SHA256, body.as_bytes())),
            tag: hex::encode(cipher.manifest_tag(body.as_bytes())?),
        };
        let trailer = serde_json::to_string(&trailer).map_err(|_| MALFORMED)?;
        Ok(format!("{body}\n{trailer}\n").into_bytes())
    }
}

/// A manifest whose checksum is right.
#[derive(Debug)]
pub struct ManifestFile {
    /// The contents, which are not authenticated yet.
    pub manifest: Manifest,
    body: String,
    tag: String,
}

impl ManifestFile {
    /// The largest valid file.
    pub const BYTES_MAX: u64 = 1 << 20;

    /// Decodes the file.
    ///
    /// # Errors
    /// It is damaged, or has another format.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let text = std::str::from_utf8(bytes).map_err(|_| MALFORMED)?;
        let (body, trailer) = text.split_once('\n').ok_or(MALFORMED)?;
        let Trailer { sha256, tag } = serde_json::from_str(trailer).map_err(|_| MALFORMED)?;
        if hex::encode(digest(&SHA256, body.as_bytes())) != sha256 {
            return Err(Error::Damaged("its checksum is wrong"));
        }
        let Versioned { format } = serde_json::from_str(body).map_err(|_| MALFORMED)?;
        if !(1..=FORMAT).contains(&format) {
            return Err(Error::Format(format));
        }
        let manifest: Manifest = serde_json::from_str(body).map_err(|_| MALFORMED)?;
        if !is_id(&manifest.id) || manifest.keys.is_empty() {
            return Err(MALFORMED);
        }
        let body = body.to_owned();
        Ok(Self { manifest, body, tag })
    }

    /// Checks that a holder of the key wrote the manifest.
    ///
    /// # Errors
    /// It was modified.
    pub fn authenticate(&self, cipher: &Cipher) -> Result<(), Error> {
        let expected = hex::encode(cipher.manifest_tag(self.body.as_bytes())?);
        verify_slices_are_equal(expected.as_bytes(), self.tag.as_bytes())
            .map_err(|_| Error::Damaged("its authentication tag is wrong"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest() -> Manifest {
        Manifest {
            format: FORMAT,
            id: "a".repeat(32),
            keys: vec![Key::default()],
            ..Manifest::default()
        }
    }

    #[test]
    fn every_changed_or_missing_byte_is_detected() {
        let cipher = Cipher::new(&[1; 32]).unwrap();
        let read = |bytes: &[u8]| {
            let file = ManifestFile::decode(bytes)?;
            file.authenticate(&cipher).map(|()| file.manifest)
        };
        let bytes = manifest().encode(&cipher).unwrap();
        assert_eq!(read(&bytes), Ok(manifest()));
        // The final line feed carries nothing.
        for position in 0..bytes.len() - 1 {
            let mut changed = bytes.clone();
            changed[position] ^= 1;
            assert!(read(&changed).is_err() && read(&bytes[..position]).is_err());
        }
        let forged = manifest().encode(&Cipher::new(&[2; 32]).unwrap()).unwrap();
        assert!(ManifestFile::decode(&forged).is_ok() && read(&forged).is_err());
    }

    #[test]
    fn newer_format_and_an_id_that_is_a_path_are_refused() {
        let cipher = Cipher::new(&[1; 32]).unwrap();
        let error = |manifest: Manifest| ManifestFile::decode(&manifest.encode(&cipher).unwrap()).err();
        let format = FORMAT + 1;
        let id = "../other".to_owned();
        assert_eq!(
            error(Manifest { format, ..manifest() }),
            Some(Error::Format(format))
        );
        assert_eq!(error(Manifest { id, ..manifest() }), Some(MALFORMED));
    }
}
