//! A cluster's attachment store.

use super::database::Seaweed;
use super::{TestCluster, eventually, replace_file};
use std::path::{Path, PathBuf};

impl TestCluster {
    /// From its next start, the first node's clock is ahead by `offset`, and uploads expire by it.
    pub fn skip_time(&mut self, offset: std::time::Duration) {
        self.nodes[0].clock_offset = offset;
        if !self.extra.contains("clock_grace_seconds") {
            self.extra += "\n[storage.retention]\nclock_grace_seconds = 0\n";
            self.write_configs();
        }
    }

    /// Stores attachments in a directory that the nodes share. `more` holds further lines of the section.
    pub fn with_attachments(mut self, more: &str) -> Self {
        self.enable_attachments(more);
        self
    }

    /// As [`Self::with_attachments`]. Running nodes get the section after `write_configs` and a restart.
    pub fn enable_attachments(&mut self, more: &str) {
        self.attachments = format!("directory = {:?}\n{more}\n", self.attachments_directory());
    }

    /// Stores attachments in the server's bucket.
    pub fn with_s3(mut self, s3: &Seaweed) -> Self {
        let [key_id, secret] = ["key-id", "secret"].map(|name| self.directory.path().join(name));
        replace_file(&key_id, Seaweed::KEY_ID);
        replace_file(&secret, Seaweed::SECRET_KEY);
        self.attachments = format!(
            "[attachments.s3]\nbucket = {:?}\nendpoint = {:?}\n\
             access_key_id_file = {key_id:?}\nsecret_access_key_file = {secret:?}",
            Seaweed::BUCKET,
            s3.endpoint()
        );
        self
    }

    /// The heap and stacks of a node's process, without the pages of its binary.
    pub fn anonymous_kib(&self, index: usize) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid(index))).unwrap();
        let line = status.lines().find(|line| line.starts_with("RssAnon:")).unwrap();
        line.split_whitespace().nth(1).unwrap().parse().unwrap()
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

    /// Waits until the store holds `count` complete files and no parts.
    pub async fn until_files(&self, count: usize) {
        let what = format!("{count} complete files and no parts");
        eventually(&what, async || self.attachment_counts() == (count, 0)).await;
    }

    /// Waits until a copy has saved its first part.
    pub async fn until_copying(&self) {
        eventually("a copy is under way", async || self.attachment_counts().1 >= 2).await;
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

/// Counts a bucket's objects besides the record of its owner, and its unfinished multipart uploads.
pub fn bucket_contents(s3: &Seaweed) -> (usize, usize) {
    let (objects, uploads) = s3.contents().unwrap();
    (objects.saturating_sub(1), uploads)
}

/// Returns a file's content. Its period is prime, so that a misplaced part shows.
pub fn content(size: usize) -> Vec<u8> {
    let mut content = (0..=250).collect::<Vec<u8>>().repeat(size / 251 + 1);
    content.truncate(size);
    content
}
