//! Where backups are stored.

use crate::attachments::is_word;
use crate::{LoadError, S3};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The longest name of a Kubernetes object.
const NAME_BYTES_MAX: usize = 253;

/// Section `[backup]`. The node takes backups on request once `directory` or `s3.bucket` is set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Backup {
    /// Directory with one subdirectory per backup. All nodes of the cluster must share it.
    pub directory: PathBuf,
    /// An S3 bucket in place of the directory.
    pub s3: S3,
}

impl Backup {
    /// Whether a directory or a bucket is configured.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.directory.as_os_str().is_empty() || self.s3.is_enabled()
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
