//! An advisory lock on a file, shared with `tim-app` and the CLI. It is outside the compatibility promise.

use std::fs::File;
use std::io;

#[cfg(unix)]
use rustix::fs::{FlockOperation, flock};

/// An exclusive lock that ends when it is dropped.
///
/// Closing the file is not enough for that, because a child process shares the descriptor until its `exec`.
#[derive(Debug)]
pub struct FileLock(File);

impl FileLock {
    /// Locks a file. Returns `None` if another handle holds the lock.
    pub fn try_new(file: File) -> io::Result<Option<Self>> {
        // `File::try_lock` is unsupported on Android.
        #[cfg(unix)]
        let locked = flock(&file, FlockOperation::NonBlockingLockExclusive);
        #[cfg(not(unix))]
        let locked = file.try_lock();
        match locked.map_err(io::Error::from) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            locked => locked.map(|()| Some(Self(file))),
        }
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        #[cfg(unix)]
        let _ = flock(&self.0, FlockOperation::Unlock);
        #[cfg(not(unix))]
        let _ = self.0.unlock();
    }
}
