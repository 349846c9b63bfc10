//! Port claims on systems without abstract sockets: one locked, empty file per port in the temporary
//! directory.
//!
//! The files are never removed, because two processes could then lock different files of the same name.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;

/// Claims the port. Fails with `AddrInUse` if it is already claimed.
pub(super) fn take(port: u16) -> io::Result<OwnedFd> {
    fs::create_dir_all(directory())?;
    let file = File::options().create(true).append(true).open(path(port))?;
    match file.try_lock() {
        Ok(()) => Ok(file.into()),
        Err(TryLockError::WouldBlock) => Err(io::ErrorKind::AddrInUse.into()),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

pub(super) fn exists(port: u16) -> bool {
    File::open(path(port)).is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

fn directory() -> PathBuf {
    std::env::temp_dir().join(format!("timcluster-ports-{}", nix::unistd::getuid()))
}

fn path(port: u16) -> PathBuf {
    directory().join(port.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claim_is_exclusive_until_dropped() {
        // No supervisor claims a port that this test holds.
        let listener = std::net::TcpListener::bind(crate::port::loopback(0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(!exists(port));
        let claim = take(port).unwrap();
        assert!(exists(port));
        assert_eq!(take(port).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        drop(claim);
        // A process that another test is starting shares the lock until its `exec`.
        crate::process::tests::eventually("the claim is released", || !exists(port));
        fs::remove_file(path(port)).unwrap();
    }
}
