//! An external database with a table of room members.

use crate::support::TestCluster;
use crate::support::database::Kind;
use crate::support::operators::Operators;

/// Disables the cache, so that each use of a room queries the database.
pub(super) const NOT_REMEMBERED: &str = "remembered_millis = 0";
pub(super) const ROOM_MEMBERS: &str = "SELECT person FROM members WHERE room = ?";

pub(super) struct Tables {
    operators: Operators,
}

impl Tables {
    /// Creates the table in a SQLite file.
    pub(super) async fn with(members: &[(&str, &[&str])]) -> Self {
        let tables = Self::at(None, members).await;
        // In this mode readers do not block writers.
        tables.run("PRAGMA journal_mode = WAL").await;
        tables
    }

    /// Creates the table on a new database server, or with `None` in a SQLite file.
    pub(super) async fn at(kind: Option<Kind>, members: &[(&str, &[&str])]) -> Self {
        let tables = Self {
            operators: Operators::new(kind),
        };
        tables
            .run("CREATE TABLE members (room VARCHAR(64), person VARCHAR(64))")
            .await;
        for (room, people) in members {
            for person in *people {
                tables.add(room, person).await;
            }
        }
        tables
    }

    pub(super) async fn run(&self, text: &str) {
        self.operators.run(text).await;
    }

    pub(super) async fn add(&self, room: &str, person: &str) {
        self.run(&format!("INSERT INTO members VALUES ('{room}', '{person}')"))
            .await;
    }

    pub(super) async fn remove(&self, room: &str, person: &str) {
        self.run(&format!(
            "DELETE FROM members WHERE room = '{room}' AND person = '{person}'"
        ))
        .await;
    }

    /// Returns the `[accounts]` sections for this database, followed by `more`.
    pub(super) fn configuration(&self, cluster: &TestCluster, more: &str) -> String {
        let statements = format!(
            "login = \"SELECT ? FROM (SELECT 1 AS one) AS row_of_one WHERE ? = 'secret'\"\n\
             rooms = \"SELECT room FROM members WHERE person = ?\"\n\
             room_members = \"{ROOM_MEMBERS}\"\n{more}"
        );
        self.operators.configuration(cluster, &statements)
    }

    pub(super) async fn cluster(&self, nodes: usize, more: &str) -> TestCluster {
        let mut cluster = TestCluster::prepare(nodes, &["d0", "d1"]);
        cluster.extra = self.configuration(&cluster, more);
        cluster.run_all().await;
        cluster
    }
}
