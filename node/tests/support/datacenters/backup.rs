//! Backups of a data centre's databases.

use super::{Deployment, Kind, Server};
use std::path::Path;
use tempfile::TempDir;

pub enum Backup {
    /// SQLite files.
    Files(TempDir),
    /// For each database, the PostgreSQL schema or MariaDB database with copies of its tables.
    Tables(Vec<String>),
}

impl Deployment {
    /// Copies a data centre's databases. Its nodes are paused meanwhile, and clients stay connected.
    pub fn backup(&self, site: usize) -> Backup {
        let running = self.running(site);
        for index in &running {
            self[site].pause(*index);
        }
        let backup = match &self.sites[site].server {
            None => {
                let directory = TempDir::new().unwrap();
                copy_files(&self[site].directory.path().join("data"), directory.path());
                Backup::Files(directory)
            }
            Some((kind, server, names)) => Backup::Tables(
                names
                    .iter()
                    .map(|name| copy_tables(*kind, server, name))
                    .collect(),
            ),
        };
        running.iter().for_each(|index| self[site].resume(*index));
        backup
    }

    /// Kills a data centre and returns its databases to a backup. [`Self::run`] starts it again.
    pub fn restore(&mut self, site: usize, backup: &Backup) {
        self.kill(site);
        match backup {
            Backup::Files(directory) => {
                let data = self[site].directory.path().join("data");
                std::fs::remove_dir_all(&data).unwrap();
                std::fs::create_dir(&data).unwrap();
                copy_files(directory.path(), &data);
            }
            Backup::Tables(copies) => {
                let (kind, server, names) = self.sites[site].server.as_ref().unwrap();
                for (name, copy) in names.iter().zip(copies) {
                    let restore = |table| {
                        format!("DELETE FROM {table}; INSERT INTO {table} SELECT * FROM {copy}.{table};")
                    };
                    let statements: String = tables(*kind, server, name).into_iter().map(restore).collect();
                    server.sql_in(name, &statements).unwrap();
                }
            }
        }
    }
}

pub fn copy_files(from: &Path, to: &Path) {
    for file in std::fs::read_dir(from).unwrap().flatten() {
        // SQLite rebuilds the index of its write-ahead log.
        if !file.file_name().to_string_lossy().ends_with("-shm") {
            std::fs::copy(file.path(), to.join(file.file_name())).unwrap();
        }
    }
}

fn tables(kind: Kind, server: &Server, database: &str) -> Vec<String> {
    let query = match kind {
        // The progress of online migrations describes the schema, which is not restored.
        Kind::Postgres => {
            "SELECT tablename FROM pg_tables WHERE schemaname = 'public' AND tablename <> 'tim_online_migration'"
        }
        Kind::MariaDb => "SHOW TABLES",
    };
    server
        .sql_in(database, query)
        .unwrap()
        .lines()
        .map(str::to_owned)
        .collect()
}

fn copy_tables(kind: Kind, server: &Server, database: &str) -> String {
    let copy = format!("backup_{}", server.create_database().unwrap());
    // READ COMMITTED keeps MariaDB from waiting for the locks of paused transactions.
    let mut statements = match kind {
        Kind::Postgres => format!("CREATE SCHEMA {copy};"),
        Kind::MariaDb => {
            format!("CREATE SCHEMA {copy}; SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;")
        }
    };
    for table in tables(kind, server, database) {
        statements += &format!("CREATE TABLE {copy}.{table} AS SELECT * FROM {table};");
    }
    server.sql_in(database, &statements).unwrap();
    copy
}
