//! The lock that allows one supervisor per cluster.

use crate::file::{FileError, create_folder};
use crate::process::ProcessId;
use serde::{Deserialize, Serialize};
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{Read, Seek, Write};
use std::path::Path;
use std::time::Duration;

/// How often a supervisor waits for commands that only read the lock, and the pause each time.
const READER_WAITS_MAX: u32 = 1_000;
const READER_PAUSE: Duration = Duration::from_millis(10);

/// The content of the lock file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Holder {
    /// The supervisor's process.
    pub process: ProcessId,
    /// Whether it runs without a terminal (`tim up --detach`).
    pub detached: bool,
}

/// Why the lock was not taken. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another process holds the lock until it exits.
    #[error("the lock is held{}", holder.as_ref().map_or_else(String::new, |holder| format!(" by process {}", holder.process.pid)))]
    Held {
        /// `None` if the holder has not written the file yet.
        holder: Option<Holder>,
    },
    /// The lock file cannot be used.
    #[error(transparent)]
    File(#[from] FileError),
}

/// The exclusive right to supervise a cluster. Released on drop, or when the process exits for any reason.
#[derive(Debug)]
pub struct SupervisorLock {
    file: File,
}

impl SupervisorLock {
    /// Takes the lock, without waiting for another supervisor.
    ///
    /// # Errors
    /// See [`LockError`].
    pub fn take(path: &Path, holder: &Holder) -> Result<Self, LockError> {
        if let Some(folder) = path.parent() {
            create_folder(folder)?;
        }
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
            .map_err(FileError::at(path))?;
        match lock_exclusively(&file) {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(LockError::Held {
                    holder: read_holder(&mut file),
                });
            }
            Err(TryLockError::Error(error)) => return Err(FileError::at(path)(error).into()),
        }
        let text = serde_json::to_string(holder).unwrap_or_default();
        file.set_len(0)
            .and_then(|()| file.rewind())
            .and_then(|()| file.write_all(text.as_bytes()))
            .and_then(|()| file.sync_all())
            .map_err(FileError::at(path))?;
        Ok(Self { file })
    }

    /// Returns the lock's current holder, without taking it.
    ///
    /// # Errors
    /// The lock file exists and cannot be used.
    pub fn holder(path: &Path) -> Result<Option<Holder>, FileError> {
        let mut file = match File::open(path) {
            Ok(file) => file,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(FileError::at(path)(error)),
        };
        match file.try_lock_shared() {
            Ok(()) => file.unlock().map(|()| None).map_err(FileError::at(path)),
            Err(TryLockError::WouldBlock) => Ok(read_holder(&mut file)),
            Err(TryLockError::Error(error)) => Err(FileError::at(path)(error)),
        }
    }
}

impl Drop for SupervisorLock {
    fn drop(&mut self) {
        let _ = self.file.set_len(0);
        // Closing is not enough while a starting child process shares the descriptor.
        let _ = self.file.unlock();
    }
}

/// Locks the file once no [`SupervisorLock::holder`] is reading it.
fn lock_exclusively(file: &File) -> Result<(), TryLockError> {
    for _ in 0..READER_WAITS_MAX {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => {}
            outcome => return outcome,
        }
        // Only a supervisor's lock excludes a shared one.
        file.try_lock_shared()?;
        file.unlock().map_err(TryLockError::Error)?;
        std::thread::sleep(READER_PAUSE);
    }
    file.try_lock()
}

fn read_holder(file: &mut File) -> Option<Holder> {
    let mut text = String::new();
    file.rewind().ok()?;
    file.read_to_string(&mut text).ok()?;
    serde_json::from_str(&text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_lock_names_its_holder_until_released() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("chat").join("lock");
        let holder = Holder {
            process: ProcessId::own().unwrap(),
            detached: true,
        };
        assert!(SupervisorLock::holder(&path).unwrap().is_none());
        let lock = SupervisorLock::take(&path, &holder).unwrap();
        assert_eq!(SupervisorLock::holder(&path).unwrap(), Some(holder.clone()));
        let refused = SupervisorLock::take(&path, &holder).unwrap_err();
        assert!(matches!(refused, LockError::Held { holder: Some(ref known) } if *known == holder));
        let _inherited = lock.file.try_clone().unwrap();
        drop(lock);
        assert!(SupervisorLock::holder(&path).unwrap().is_none());
        SupervisorLock::take(&path, &holder).unwrap();
    }

    #[test]
    fn reader_of_the_lock_is_not_taken_for_a_supervisor() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("lock");
        let reader = File::create(&path).unwrap();
        reader.lock_shared().unwrap();
        let holder = Holder {
            process: ProcessId::own().unwrap(),
            detached: false,
        };
        let taking = std::thread::spawn(move || SupervisorLock::take(&path, &holder));
        std::thread::sleep(READER_PAUSE * 5);
        reader.unlock().unwrap();
        taking.join().unwrap().unwrap();
    }
}
