//! Finds out which databases compete for one disk.

use std::os::unix::fs::MetadataExt as _;

use xxhash_rust::xxh3::xxh3_64;

use crate::sql::dsn::{Engine, Target};
use crate::sql::error::StoreError;
use crate::sql::store::Database;
use crate::sql::transaction::summary;

/// Unlike the system identifier, this needs no privilege, and differs between the clones of a server.
const POSTGRES: &str = "SELECT extract(epoch FROM pg_postmaster_start_time())::text";
const MYSQL: &str = "SELECT CAST(CONCAT(@@hostname, ' ', @@port, ' ', @@datadir) AS CHAR)";
const THIS_MACHINE: &str = "localhost";

/// Identifies a running server, or the file system of a SQLite file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskId(u64);

/// Returns the machine in a server's `host:port`, or in the path of its socket.
fn machine(place: &str) -> &str {
    let host = place.rsplit_once(':').map_or(place, |(host, _)| host);
    if host.starts_with('/') || ["127.0.0.1", "[::1]"].contains(&host) {
        THIS_MACHINE
    } else {
        host
    }
}

impl Database {
    /// Returns a value that is equal for databases on one server or file system, whatever their DSNs say.
    #[tim_macros::boxed]
    pub async fn disk(&self) -> Result<Option<DiskId>, StoreError> {
        if let Target::Sqlite(path) = &self.inner.dsn.target {
            return Ok(std::fs::metadata(path).ok().map(|file| DiskId(file.dev())));
        }
        let text = if self.engine() == Engine::Postgres {
            POSTGRES
        } else {
            MYSQL
        };
        let rows = self.read_once(async |transaction| {
            transaction
                .rows_unexplained(summary("SELECT", ""), text, Vec::new())
                .await
        });
        let names: Vec<String> = self.decode_all(&rows.await?)?;
        Ok(names.first().map(|name| DiskId(xxh3_64(name.as_bytes()))))
    }

    /// Returns whether the two may share a file system although their [`Self::disk`] differs. SQL does not
    /// show a server's file system, so that holds for a server and anything else on its machine.
    #[must_use]
    pub fn may_share_file_system(&self, other: &Self) -> bool {
        let has_server = self.engine() != Engine::Sqlite || other.engine() != Engine::Sqlite;
        has_server && self.machine() == other.machine()
    }

    fn machine(&self) -> &str {
        match self.engine() {
            Engine::Sqlite => THIS_MACHINE,
            Engine::Postgres | Engine::MySql => machine(self.host()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machine_ignores_the_port_and_the_form_of_a_local_address() {
        assert_eq!(machine("db1:5432"), machine("db1:3306"));
        assert_ne!(machine("db1:5432"), machine("db2:5432"));
        for local in [
            "localhost:1",
            "127.0.0.1:2",
            "[::1]:3",
            "/run/postgresql:4",
            "/run/mysqld.sock",
        ] {
            assert_eq!(machine(local), THIS_MACHINE);
        }
    }
}
