//! The two kinds of secret settings. An [`Outbound`] one may fall back to its last working value, and an
//! [`Inbound`] one has no way to.

mod list;
mod revocations;

pub use list::SecretFile;
pub use revocations::{Grant, Revocations};

use crate::NodeConfig;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Deref;
use std::path::{Path, PathBuf};

/// Variable with the directory of the last working copies, which are named by [`copy_name`].
pub const COPIES_VARIABLE: &str = "TIM_POD_COPIES_DIRECTORY";
/// Variable with the file of the [`Revocations`].
pub const REVOCATIONS_VARIABLE: &str = "TIM_POD_REVOCATIONS_FILE";

/// The path of a secret with which the cluster reaches a service, proves its identity or reads its data.
#[derive(Debug, Clone, Default, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct Outbound {
    path: PathBuf,
    #[serde(skip)]
    copies: Option<PathBuf>,
}

/// The path of a secret that gives others access to the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct Inbound {
    path: PathBuf,
}

impl Outbound {
    /// Returns the path of the last working copy, if there is one.
    pub fn copy(&self) -> Option<PathBuf> {
        Some(self.copies.as_ref()?.join(copy_name(&self.path))).filter(|copy| copy.is_file())
    }

    /// Reads the last working copy, if there is a valid one.
    pub fn read_copy<T, E>(&self, read: impl FnOnce(&Path) -> Result<T, E>) -> Option<T> {
        read(&self.copy()?).ok()
    }

    /// Reads the file, or else its copy. The caller must keep checking the file, and report its error.
    ///
    /// # Errors
    /// The file's error, if neither is valid.
    pub fn read_or_copy<T, E>(&self, read: impl Fn(&Path) -> Result<T, E>) -> Result<T, E> {
        read(&self.path).or_else(|error| self.read_copy(read).ok_or(error))
    }

    /// Returns a file that belongs to this setting. A relative `path` is in this directory.
    #[must_use]
    pub fn file(&self, path: &str) -> Self {
        Self {
            path: self.path.join(path),
            copies: self.copies.clone(),
        }
    }
}

/// Compares only what is configured, so that a section that is not set equals its default.
impl PartialEq for Outbound {
    fn eq(&self, other: &Self) -> bool {
        self.path == other.path
    }
}

impl From<PathBuf> for Outbound {
    fn from(path: PathBuf) -> Self {
        Self { path, copies: None }
    }
}

impl From<PathBuf> for Inbound {
    fn from(path: PathBuf) -> Self {
        Self { path }
    }
}

macro_rules! impl_path {
    ($kind:ty) => {
        impl Deref for $kind {
            type Target = Path;

            fn deref(&self) -> &Path {
                &self.path
            }
        }

        impl AsRef<Path> for $kind {
            fn as_ref(&self) -> &Path {
                &self.path
            }
        }

        impl From<&str> for $kind {
            fn from(path: &str) -> Self {
                PathBuf::from(path).into()
            }
        }

        impl PartialEq<PathBuf> for $kind {
            fn eq(&self, other: &PathBuf) -> bool {
                self.path == *other
            }
        }
    };
}
impl_path!(Outbound);
impl_path!(Inbound);

/// Returns the name of a file's copy. It differs for each file, and has only the characters of a Secret's
/// key.
pub fn copy_name(file: &Path) -> String {
    let file = file.strip_prefix("/etc/tim").unwrap_or(file);
    let escape = |byte: u8| match byte {
        b'/' => "_".to_owned(),
        b'.' | b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' => char::from(byte).to_string(),
        _ => format!("-{byte:02x}"),
    };
    file.to_string_lossy().bytes().map(escape).collect()
}

/// Returns the absolute paths among a DSN's parameters, such as those of certificates.
pub fn files_in_dsn(dsn: &str) -> impl Iterator<Item = &str> {
    dsn.trim()
        .split(['=', '&'])
        .filter(|value| value.starts_with('/'))
}

/// Connects the settings to the copies and revocations that the environment names.
pub(crate) fn attach(config: &mut NodeConfig, environment: &BTreeMap<String, String>) {
    let path = |variable: &str| environment.get(variable).map(PathBuf::from);
    for (_, file) in config.secret_files() {
        if let SecretFile::Outbound(file) = file {
            file.copies = path(COPIES_VARIABLE);
        }
    }
    let revocations = Revocations::new(path(REVOCATIONS_VARIABLE));
    let issuers = config.tenants.list.iter_mut().flat_map(|tenant| &mut tenant.jwt);
    for issuer in issuers.chain([&mut config.accounts.jwt]) {
        issuer.revocations = revocations.clone();
    }
    config.admin.revocations = revocations.clone();
    config.data_center.revocations = revocations;
}
