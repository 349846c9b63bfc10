//! A cluster's attachment directory.

use super::TestCluster;
use std::path::{Path, PathBuf};

impl TestCluster {
    /// Stores attachments in a directory that the nodes share. `more` holds further lines of the section.
    pub fn with_attachments(mut self, more: &str) -> Self {
        self.enable_attachments(more);
        self
    }

    /// As [`Self::with_attachments`]. Running nodes get the section after `write_configs` and a restart.
    pub fn enable_attachments(&mut self, more: &str) {
        self.attachments = format!("directory = {:?}\n{more}\n", self.attachments_directory());
    }

    /// The path of a complete file.
    pub fn attachment_file(&self, id: &str) -> PathBuf {
        self.attachments_directory().join(&id[16..18]).join(id)
    }

    /// The numbers of complete files, and of parts of unfinished ones.
    pub fn attachment_counts(&self) -> (usize, usize) {
        let files = self.attachment_files();
        let is_complete = |path: &&PathBuf| path.file_name().is_some_and(|name| name.len() == 32);
        let complete = files.iter().filter(is_complete).count();
        (complete, files.len() - complete)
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
