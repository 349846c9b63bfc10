//! A file system that a test can fill. Mounting it needs root.

use std::io::ErrorKind;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

const BYTES: usize = 8 << 20;

/// It belongs to the user `postgres`.
pub(super) struct SmallDisk(TempDir);

impl SmallDisk {
    pub(super) fn mount() -> Self {
        let directory = TempDir::new().unwrap();
        let mut mount = Command::new("mount");
        mount.args([
            "-t",
            "tmpfs",
            "-o",
            &format!("size={BYTES},uid=postgres"),
            "tmpfs",
        ]);
        assert!(mount.arg(directory.path()).status().unwrap().success());
        Self(directory)
    }

    pub(super) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(super) fn fill(&self) {
        let written = std::fs::write(self.path().join("filler"), vec![1_u8; BYTES + 1]);
        assert_eq!(written.unwrap_err().kind(), ErrorKind::StorageFull);
    }

    pub(super) fn free(&self) {
        std::fs::remove_file(self.path().join("filler")).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(self.path()).status();
    }
}
