//! An advisory lock on a file, shared with `tim-app`. It is outside the compatibility promise.

use std::fs::File;
use std::io;

/// Locks a file until it is closed. Returns false if another handle holds the lock.
pub fn try_lock(file: &File) -> io::Result<bool> {
    // `File::try_lock` is unsupported on Android.
    #[cfg(unix)]
    let locked = rustix::fs::flock(file, rustix::fs::FlockOperation::NonBlockingLockExclusive);
    #[cfg(not(unix))]
    let locked = file.try_lock();
    match locked.map_err(io::Error::from) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
        locked => locked.map(|()| true),
    }
}
