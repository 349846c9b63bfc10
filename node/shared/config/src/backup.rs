//! Where backups are stored.

use crate::attachments::is_word;
use crate::{LoadError, S3};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The longest name of a Kubernetes object.
const NAME_BYTES_MAX: usize = 253;

/// Section `[backup]`. The node takes backups on request once `directory` or `s3.bucket` is set. Reloaded
/// when it changes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Backup {
    /// Directory with one subdirectory per backup. All nodes of the cluster must share it.
    pub directory: PathBuf,
    /// An S3 bucket in place of the directory.
    pub s3: S3,
    /// Copies only the changes since the latest backup. Such backups keep their data in `.shared` beside
    /// them, and need it for a restore.
    pub incremental: bool,
    /// A backup copies data again instead of reusing an object that was uploaded this many days ago. 0 sets
    /// no limit. Set it with Object Lock.
    pub reuse_days_max: u32,
}

impl Backup {
    /// Whether a directory or a bucket is configured.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.directory.as_os_str().is_empty() || self.s3.is_enabled()
    }

    /// Returns the section that points at the backup `name` itself; `None` if it is not enabled or the name
    /// is invalid.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<Self> {
        let mut named = (self.is_enabled() && is_backup_name(name)).then(|| self.clone())?;
        match self.s3.prefix.trim_end_matches('/') {
            _ if !self.s3.is_enabled() => named.directory.push(name),
            "" => name.clone_into(&mut named.s3.prefix),
            prefix => named.s3.prefix = format!("{prefix}/{name}"),
        }
        Some(named)
    }

    /// Returns the section that points at `place`: a directory, or `s3://BUCKET/PREFIX` with this section's
    /// other S3 settings.
    ///
    /// # Errors
    /// The place is malformed, or the S3 settings are incomplete.
    pub fn at(&self, place: &str) -> Result<Self, LoadError> {
        let mut section = Self {
            incremental: self.incremental,
            reuse_days_max: self.reuse_days_max,
            ..Self::default()
        };
        match place.split_once("://") {
            None if !place.is_empty() => section.directory = place.into(),
            Some(("s3", path)) if !path.is_empty() && !path.starts_with('/') && !path.contains('@') => {
                let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
                section.s3 = S3 {
                    bucket: bucket.to_owned(),
                    prefix: prefix.to_owned(),
                    ..self.s3.clone()
                };
            }
            _ => {
                let shown = crate::shown_address(place);
                let valid = "a directory, or s3://BUCKET/PREFIX";
                return Err(LoadError::invalid("the place of the backup", &shown, valid));
            }
        }
        section.validate().map(|()| section)
    }

    /// Checks the section.
    ///
    /// # Errors
    /// The first invalid or missing key.
    pub fn validate(&self) -> Result<(), LoadError> {
        self.s3.validate("backup.s3")?;
        if self.s3.is_enabled() && !self.directory.as_os_str().is_empty() {
            return Err(LoadError::invalid(
                "backup.directory",
                &self.directory.to_string_lossy(),
                "empty, because backup.s3.bucket is set",
            ));
        }
        Ok(())
    }
}

/// Whether `name` can name a backup: it is one path segment in a directory and in a bucket.
#[must_use]
pub fn is_backup_name(name: &str) -> bool {
    is_word(name, "-_.") && !name.starts_with('.') && name.len() <= NAME_BYTES_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bucket() -> Backup {
        toml::from_str(
            "[s3]\nbucket = 'b'\nprefix = 'p/'\naccess_key_id_file = '/i'\nsecret_access_key_file = '/s'",
        )
        .unwrap()
    }

    #[test]
    fn a_name_stays_inside_the_configured_place() {
        let directory = Backup::default().at("/backups").unwrap();
        assert_eq!(
            directory.named("a.1").unwrap().directory,
            PathBuf::from("/backups/a.1")
        );
        assert_eq!(bucket().named("a.1").unwrap().s3.prefix, "p/a.1");
        for name in ["", "..", "../a", "a/b", "/a", &"a".repeat(254)] {
            assert_eq!(directory.named(name), None, "{name}");
        }
        assert_eq!(Backup::default().named("a"), None);
    }

    #[test]
    fn a_place_is_a_directory_or_a_prefix_with_the_configured_credentials() {
        let other = bucket().at("s3://other/x/y").unwrap().s3;
        assert_eq!((other.bucket.as_str(), other.prefix.as_str()), ("other", "x/y"));
        assert_eq!(other.access_key_id_file, bucket().s3.access_key_id_file);
        assert_eq!(bucket().at("here").unwrap().s3, S3::default());
        for place in [
            "",
            "s3://",
            "s3:///x",
            "s3://b/../x",
            "gs://b/x",
            "s3://id:hunter2@b/x",
        ] {
            let error = bucket().at(place).unwrap_err().to_string();
            assert!(!error.contains("hunter2"), "{error}");
        }
        assert!(Backup::default().at("s3://b/x").is_err());
    }
}
