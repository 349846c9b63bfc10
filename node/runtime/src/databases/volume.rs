//! The files in which a node keeps, for its next start, what it knows of each database.
//!
//! The high-water mark of its writer's row tells the last dump from an earlier one. The DSN tells the
//! database from a staging copy. The receipts stand in for the rows that stopped processes could not close.
//! The identity outlives the loss of every database, which a refill then gives it back to.

use atomic_write_file::AtomicWriteFile;
use atomic_write_file::unix::OpenOptionsExt as _;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use tim_config::NodeConfig;
use tim_core::id::DatabaseName;
use tim_core::rewind::HighWaterMark;
use tim_core::rewind::continuity::StoppedWriters;
use tim_store::identity::Identity;
use tim_store::{Database, rewind};

const MARK: &str = "mark";
const RECEIPTS: &str = "receipts";
const DSN: &str = "last-dsn";
/// No database has this name.
const IDENTITY_FILE: &str = "_cluster.identity";
/// The extensions of these files.
pub const VOLUME_EXTENSIONS: [&str; 3] = [MARK, RECEIPTS, DSN];

#[derive(Debug)]
pub(super) struct Volume {
    directory: PathBuf,
    cluster: String,
}

impl Volume {
    pub(super) fn new(config: &NodeConfig) -> Self {
        Self {
            directory: config.node.data_directory.clone(),
            cluster: config.node.cluster_id.clone(),
        }
    }

    pub(super) fn high_water_mark(&self, name: &DatabaseName) -> Option<HighWaterMark> {
        let text = std::fs::read_to_string(self.path(name, MARK)).ok()?;
        let (mark, cluster) = text.trim_end().split_once(' ')?;
        mark.parse()
            .ok()
            .filter(|_| cluster == self.cluster)
            .map(HighWaterMark)
    }

    pub(super) async fn save_high_water_mark(&self, name: &DatabaseName, mark: HighWaterMark) {
        let text = format!("{} {}\n", mark.0, self.cluster);
        self.save(name, MARK, text.into_bytes()).await;
    }

    pub(super) fn stopped_writers(&self, name: &DatabaseName) -> Option<StoppedWriters> {
        let text = std::fs::read_to_string(self.path(name, RECEIPTS)).ok()?;
        let (cluster, writers) = text.split_once('\n')?;
        (cluster == self.cluster).then(|| StoppedWriters::parse(writers))
    }

    /// Removes the file if there are none.
    pub(super) async fn save_stopped_writers(&self, name: &DatabaseName, stopped: &StoppedWriters) {
        if stopped.writers().is_empty() {
            // A file that remains only repeats a search.
            let _ = std::fs::remove_file(self.path(name, RECEIPTS));
        } else {
            let text = format!("{}\n{stopped}", self.cluster);
            self.save(name, RECEIPTS, text.into_bytes()).await;
        }
    }

    /// Returns the DSN with which this node last used a database of this name.
    pub(super) fn dsn(&self, database: &Database) -> Option<String> {
        rewind::decrypt_dsn(database, std::fs::read(self.path(database.name(), DSN)).ok()?)
    }

    pub(super) async fn save_dsn(&self, database: &Database, dsn: &str) {
        match rewind::encrypt_dsn(database, dsn) {
            Ok(encrypted) => self.save(database.name(), DSN, encrypted).await,
            Err(error) => {
                tracing::warn!(database = %database.name(), %error, "cannot save the database's DSN")
            }
        }
    }

    pub(super) fn identity(&self) -> Option<Identity> {
        let bytes = std::fs::read(self.directory.join(IDENTITY_FILE)).ok()?;
        Identity::decode(bytes.strip_prefix(format!("{}\n", self.cluster).as_bytes())?)
    }

    pub(super) async fn save_identity(&self, identity: Identity) {
        let path = self.directory.join(IDENTITY_FILE);
        let content = [format!("{}\n", self.cluster).into_bytes(), identity.encode()].concat();
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || replace_file(&path, &content)).await {
            tracing::warn!(%error, "cannot save {IDENTITY_FILE}; check node.data_directory");
        }
    }

    fn path(&self, name: &DatabaseName, extension: &str) -> PathBuf {
        self.directory.join(format!("{name}.{extension}"))
    }

    async fn save(&self, name: &DatabaseName, extension: &str, content: Vec<u8>) {
        let path = self.path(name, extension);
        let saving = tokio::task::spawn_blocking(move || replace_file(&path, &content));
        if let Ok(Err(error)) = saving.await {
            tracing::warn!(database = %name, %error, "cannot save {name}.{extension}; check node.data_directory");
        }
    }
}

fn replace_file(path: &Path, content: &[u8]) -> io::Result<()> {
    // A container may lack the right to change a file's owner.
    let mut file = AtomicWriteFile::options().preserve_owner(false).open(path)?;
    file.write_all(content)?;
    file.commit()
}
