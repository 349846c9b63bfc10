//! Atomic file writes: neither a reader nor a crash can see a partial file.

use atomic_write_file::AtomicWriteFile;
use atomic_write_file::unix::OpenOptionsExt as _;
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// The read permissions of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Readers {
    /// Only the owner. For keys, DSNs and passwords.
    Owner,
    /// Any user who can access the parent directories.
    Everyone,
}

impl Readers {
    fn mode(self) -> u32 {
        match self {
            Self::Owner => 0o600,
            Self::Everyone => 0o644,
        }
    }
}

/// A file could not be read or written. Nothing was partially written. Retryable once the cause is fixed.
#[derive(Debug, thiserror::Error)]
#[error("{}: {source}", path.display())]
pub struct FileError {
    pub path: PathBuf,
    #[source]
    pub source: io::Error,
}

impl FileError {
    /// Returns a function that adds `path` to an I/O error.
    pub fn at(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self { path, source }
    }
}

/// Creates a directory and its parents.
///
/// # Errors
/// An I/O error.
pub fn create_folder(path: &Path) -> Result<(), FileError> {
    fs::create_dir_all(path).map_err(FileError::at(path))
}

/// Replaces the file with `content`: writes and syncs a temporary file beside it, renames that, and syncs the
/// directory.
///
/// # Errors
/// An I/O error. The old content is then intact.
pub fn write_atomically(path: &Path, content: &[u8], readers: Readers) -> Result<(), FileError> {
    create_folder(folder_of(path))?;
    replace(path, content, readers).map_err(FileError::at(path))
}

/// Returns the parent directory, which for a bare name is the current one.
fn folder_of(path: &Path) -> &Path {
    path.parent()
        .filter(|folder| !folder.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}

fn replace(path: &Path, content: &[u8], readers: Readers) -> io::Result<()> {
    // A secret must not inherit the permissions or the owner of the file that it replaces.
    let mut file = AtomicWriteFile::options()
        .preserve_mode(false)
        .preserve_owner(false)
        .mode(readers.mode())
        .open(path)?;
    file.write_all(content)?;
    file.commit()
}

/// As [`write_atomically`], unless the file already has that content. Returns whether it wrote.
///
/// # Errors
/// An I/O error.
pub fn write_if_changed(path: &Path, content: &[u8], readers: Readers) -> Result<bool, FileError> {
    if fs::read(path).is_ok_and(|present| present == content) {
        return Ok(false);
    }
    write_atomically(path, content, readers)?;
    Ok(true)
}

/// Returns the file's content, or `None` if it does not exist.
///
/// # Errors
/// Any other I/O error.
pub fn read_optional(path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    match fs::read(path) {
        Ok(content) => Ok(Some(content)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(FileError::at(path)(error)),
    }
}

/// Removes the file if it exists.
///
/// # Errors
/// An I/O error.
pub fn remove_file(path: &Path) -> Result<(), FileError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(FileError::at(path)(error)),
        _ => Ok(()),
    }
}

/// Removes the directory recursively if it exists.
///
/// # Errors
/// An I/O error.
pub fn remove_folder(path: &Path) -> Result<(), FileError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(FileError::at(path)(error)),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn write_replaces_file_and_leaves_no_temporary() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("deep").join("file.yaml");
        write_atomically(&path, b"a longer first content", Readers::Everyone).unwrap();
        write_atomically(&path, b"second", Readers::Owner).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"second");
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1);
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_bare_name_is_in_the_current_folder() {
        assert_eq!(folder_of(Path::new("chat.yaml")), Path::new("."));
        assert_eq!(folder_of(Path::new("a/chat.yaml")), Path::new("a"));
    }

    #[test]
    fn an_equal_content_is_not_written_again() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        assert!(write_if_changed(&path, b"x", Readers::Everyone).unwrap());
        assert!(!write_if_changed(&path, b"x", Readers::Everyone).unwrap());
        assert!(write_if_changed(&path, b"y", Readers::Everyone).unwrap());
    }

    #[test]
    fn a_missing_file_is_no_error() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("missing");
        assert!(read_optional(&path).unwrap().is_none());
        remove_file(&path).unwrap();
        remove_folder(&path).unwrap();
    }
}
