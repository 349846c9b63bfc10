//! An external user database, which nodes access only through configured statements.

use super::TestCluster;
use super::database::{Kind, Server};
use std::time::Duration;
use tempfile::TempDir;
use tim_store::Foreign;

/// An empty external database. Dropping it stops its server.
pub struct Operators {
    pub dsn: String,
    pool: Foreign,
    _directory: TempDir,
    _server: Option<Server>,
}

impl Operators {
    /// Creates the database on a new server, or with `None` as a SQLite file.
    pub fn new(kind: Option<Kind>) -> Self {
        super::virtual_time::enter();
        let directory = tempfile::tempdir().unwrap();
        let server = kind.map(|kind| Server::start(kind).unwrap());
        let dsn = match &server {
            Some(server) => server.dsn(&server.create_database().unwrap()),
            None => {
                let file = directory.path().join("people.db");
                std::fs::write(&file, []).unwrap();
                format!("sqlite:{}", file.display())
            }
        };
        Self {
            pool: Foreign::open(&dsn, 2, Duration::from_secs(10), 100).unwrap(),
            dsn,
            _directory: directory,
            _server: server,
        }
    }

    /// Runs a statement.
    pub async fn run(&self, text: &str) {
        self.pool.rows(text, &[], 0).await.unwrap();
    }

    /// Returns the `[accounts]` sections for this database. `statements` holds further keys of
    /// `[accounts.database]`.
    pub fn configuration(&self, cluster: &TestCluster, statements: &str) -> String {
        let file = cluster.directory.path().join("users.dsn");
        std::fs::write(&file, &self.dsn).unwrap();
        format!(
            "[accounts]\nids = \"names\"\nusers = \"database\"\n[accounts.database]\ndsn_file = \"{}\"\n\
             timeout_millis = 30000\nbackoff_millis = 100\n{statements}\n",
            file.display()
        )
    }
}
