//! A cluster's attachment directory.

use super::TestCluster;
use std::path::{Path, PathBuf};

impl TestCluster {
    /// Stores attachments in a directory that the nodes share. `more` holds further lines of the section.
    pub fn with_attachments(mut self, more: &str) -> Self {
        self.attachments = format!("directory = {:?}\n{more}\n", self.attachments_directory());
        self
    }

    /// All files in that directory, including unfinished ones.
    pub fn attachment_files(&self) -> Vec<PathBuf> {
        let list = |path: &Path| std::fs::read_dir(path).into_iter().flatten().flatten();
        let files = list(&self.attachments_directory()).flat_map(|shard| list(&shard.path()));
        files.map(|file| file.path()).collect()
    }

    fn attachments_directory(&self) -> PathBuf {
        self.directory.path().join("attachments")
    }

    pub(super) fn attachments_section(&self) -> String {
        match self.attachments.as_str() {
            "" => String::new(),
            lines => format!("[attachments]\n{lines}\n"),
        }
    }
}
