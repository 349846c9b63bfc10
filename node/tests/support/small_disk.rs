//! A file system that a test can fill. Mounting it needs root.

use std::io::ErrorKind;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// It belongs to the user `postgres`.
pub struct SmallDisk(TempDir);

impl SmallDisk {
    pub fn mount(mebibytes: u64) -> Self {
        let directory = TempDir::new().unwrap();
        let mut mount = Command::new("mount");
        mount.args([
            "-t",
            "tmpfs",
            "-o",
            &format!("size={mebibytes}m,uid=postgres"),
            "tmpfs",
        ]);
        assert!(mount.arg(directory.path()).status().unwrap().success());
        Self(directory)
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    pub fn fill(&self) {
        self.leave(0);
    }

    /// Fills all but this many MiB.
    pub fn leave(&self, mebibytes: u64) {
        let mut filler = std::fs::File::create(self.path().join("filler")).unwrap();
        let written = std::io::copy(&mut std::io::repeat(1), &mut filler);
        assert_eq!(written.unwrap_err().kind(), ErrorKind::StorageFull);
        filler
            .set_len(filler.metadata().unwrap().len() - (mebibytes << 20))
            .unwrap();
    }

    pub fn free(&self) {
        std::fs::remove_file(self.path().join("filler")).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(self.path()).status();
    }
}
