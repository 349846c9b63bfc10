//! Describes a table to the code that works on any table. [`crate::sql::entity`] declares the tables.
//!
//! The inserts of the hot path and the copies of a repartition are generated from these descriptions, so
//! neither can miss a column. A test compares them with the result of the migrations; see
//! [`crate::migration`] for how to change the schema. For every [`Table`]:
//!
//! - the first column is the slot, so that a range of slots is contiguous;
//! - keys are fixed-length binary, and every engine compares them bytewise;
//! - the last column is an increasing version, and a lower one never overwrites a higher.

#[cfg(test)]
use crate::sql::dsn::Engine;
use crate::sql::entity::MOVING;
use crate::sql::invalidations::Invalidates;
use crate::sql::statement::KeyColumn;

/// The length of a keyed ID (see [`crate::sql::keys`]).
pub(crate) const KEY_BYTES: usize = 16;

/// The type of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// 32-bit integer.
    Int,
    /// 16-bit integer.
    Small,
    /// 64-bit integer.
    Big,
    /// [`KEY_BYTES`] bytes.
    Key,
    /// [`KEY_BYTES`] bytes or null.
    KeyOptional,
    /// Encrypted bytes.
    Sealed,
    /// The primary key of any table's row without its slot, at most 64 bytes. That of a member row has 16 +
    /// 16 + 2.
    RowKey,
}

impl Kind {
    /// Returns the typical size of a value, or 0 if it must be measured.
    pub(crate) fn fixed_bytes(self) -> u64 {
        match self {
            Self::Small => 2,
            Self::Int => 4,
            Self::Big => 8,
            Self::Key | Self::KeyOptional | Self::RowKey => KEY_BYTES as u64,
            Self::Sealed => 0,
        }
    }

    /// Returns the SQL type, including `NOT NULL`.
    #[cfg(test)]
    pub(crate) fn sql(self, engine: Engine) -> &'static str {
        match (self, engine) {
            (Self::Int, Engine::Postgres) => "INTEGER NOT NULL",
            (Self::Int, _) => "INT NOT NULL",
            (Self::Small, _) => "SMALLINT NOT NULL",
            (Self::Big, _) => "BIGINT NOT NULL",
            (Self::Key, Engine::Sqlite) => "BLOB NOT NULL",
            (Self::Key, Engine::Postgres) => "BYTEA NOT NULL",
            (Self::Key, Engine::MySql) => "BINARY(16) NOT NULL",
            (Self::KeyOptional, Engine::Sqlite) => "BLOB",
            (Self::KeyOptional, Engine::Postgres) => "BYTEA",
            (Self::KeyOptional, Engine::MySql) => "BINARY(16)",
            (Self::Sealed | Self::RowKey, Engine::Sqlite) => "BLOB NOT NULL",
            (Self::Sealed | Self::RowKey, Engine::Postgres) => "BYTEA NOT NULL",
            (Self::RowKey, Engine::MySql) => "VARBINARY(64) NOT NULL",
            (Self::Sealed, Engine::MySql) => "MEDIUMBLOB NOT NULL",
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Column {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
}

impl Column {
    /// Returns the corresponding column of key rows.
    pub(crate) fn as_key_column(&self) -> KeyColumn {
        match self.kind {
            Kind::Int | Kind::Small | Kind::Big => KeyColumn::Number(self.name),
            Kind::Key | Kind::KeyOptional | Kind::Sealed | Kind::RowKey => KeyColumn::Bytes(self.name),
        }
    }
}

/// A table whose rows belong to a slot and move with it.
pub(crate) struct Table {
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
    pub(crate) invalidates: Invalidates,
    /// Identifies the table in the change table and in checkpoints. Never reused.
    pub(crate) code: i16,
    pub(crate) columns: &'static [Column],
    /// The number of leading columns, including the slot, that form the primary key.
    pub(crate) key_columns: usize,
    #[cfg_attr(
        not(test),
        expect(dead_code, reason = "only tests read it, to check the migrations")
    )]
    pub(crate) layout: Layout,
    /// These back up the uniqueness that the transactions already ensure.
    pub(crate) unique: &'static [UniqueIndex],
}

impl std::fmt::Debug for Table {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.name)
    }
}

/// How SQLite stores a table's rows. It does not affect the other engines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// Clustered by primary key (`WITHOUT ROWID`). That saves one tree, and keeps adjacent rows together.
    ByKey,
    /// In insertion order, with a separate primary key index. In a clustered tree, large rows leave few
    /// entries per inner page, so an insert in the middle rebalances every level. Here rows are appended, and
    /// only keys move.
    AsWritten,
}

/// A secondary unique index.
#[derive(Debug)]
#[cfg_attr(
    not(test),
    expect(dead_code, reason = "only tests read it, to check the migrations")
)]
pub(crate) struct UniqueIndex {
    pub(crate) name: &'static str,
    pub(crate) columns: &'static [&'static str],
    /// The rows that it covers, on engines with partial indexes.
    pub(crate) over: Over,
}

/// The rows that an index covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Over {
    All,
    /// The rows that satisfy this SQL condition.
    Where(&'static str),
    /// Created as a partial index only on SQLite. On PostgreSQL, an online migration replaces it with a
    /// partial one.
    AtSqliteWhere(&'static str),
}

pub(crate) const fn column(name: &'static str, kind: Kind) -> Column {
    Column { name, kind }
}

/// The value of `relations` for a room. The relations of a direct conversation fit in one byte.
pub(crate) const ROOM_RELATIONS: i16 = 0x100;

/// Set in `relations` once a conversation has a row in `tim_replica`.
pub(crate) const REPLICATED: i16 = 0x200;

/// Set in `relations` once a conversation has a row in `tim_key_epoch`.
pub(crate) const ENCRYPTED: i16 = 0x400;

/// Set in `relations` once a conversation has a row in `tim_signed_event`.
pub(crate) const SIGNED: i16 = 0x800;

/// Set in `relations` while a declared room is archived, so that lists need not open its sealed row. Only a
/// declaration of feature level 8 can set it.
pub(crate) const ARCHIVED: i16 = 0x1000;

/// The change table: the rows that were written in a range while it is being copied. It is a set of keys, not
/// a log.
pub(crate) static CHANGE: Table = Table {
    name: "tim_change",
    description: "The keys of the rows that were written while their range is being copied. A negated `table_code` marks a deletion.",
    code: 7,
    columns: &[
        column("slot", Kind::Int),
        column("table_code", Kind::Small),
        column("row_key", Kind::RowKey),
        column("version", Kind::Big),
    ],
    key_columns: 3,
    layout: Layout::ByKey,
    invalidates: Invalidates::Nothing,
    unique: &[],
};

/// The [change journal](tim_core::journal). Unlike the others, its rows have no slot or version, and never
/// leave their database.
pub(crate) static JOURNAL: Table = Table {
    name: "tim_journal",
    description: "The changes of recent commits, from which nodes invalidate their caches.",
    code: 8,
    columns: &[
        column("id", Kind::Big),
        column("tag", Kind::Big),
        column("step", Kind::Big),
        column("sealed", Kind::Sealed),
    ],
    key_columns: 1,
    layout: Layout::AsWritten,
    invalidates: Invalidates::Nothing,
    unique: &[],
};

/// The record of a cluster's founding. Like [`IDENTITY`], it belongs to its database, and has no slot or
/// version.
pub(crate) static FOUNDING: Table = Table {
    name: "tim_founding",
    description: "Row 1 exists if the cluster was founded empty at feature level 8 or above.",
    code: 150,
    columns: &[column("id", Kind::Small)],
    key_columns: 1,
    layout: Layout::ByKey,
    invalidates: Invalidates::Nothing,
    unique: &[],
};

pub(crate) static IDENTITY: Table = Table {
    name: "tim_identity",
    description: "Row 1 tells the cluster from its restores and clones.",
    code: 151,
    columns: &[
        column("id", Kind::Small),
        column("cluster_identity", Kind::Key),
        column("is_copy", Kind::Small),
        column("missing_files", Kind::Big),
    ],
    key_columns: 1,
    layout: Layout::ByKey,
    invalidates: Invalidates::Nothing,
    unique: &[],
};

/// The only lane: entries from other data centres are appended to the same log.
pub(crate) const LANE: i16 = 0;

impl Table {
    /// Returns the table with a code, or `None` if this version lacks it.
    pub(crate) fn of_code(code: i16) -> Option<&'static Table> {
        MOVING.into_iter().find(|table| table.code == code)
    }

    /// Returns whether all rows are small, because no column is encrypted.
    pub(crate) fn is_small(&self) -> bool {
        self.columns.iter().all(|column| column.kind != Kind::Sealed)
    }

    /// Returns the columns of the primary key.
    pub(crate) fn key(&self) -> &'static [Column] {
        &self.columns[..self.key_columns]
    }

    /// Returns all columns as an SQL list.
    pub(crate) fn column_list(&self) -> String {
        names(self.columns).join(", ")
    }

    /// Returns the idempotent `CREATE TABLE` statement that a migration would use.
    #[cfg(test)]
    pub(crate) fn create(&self, engine: Engine) -> String {
        let columns: Vec<String> = self
            .columns
            .iter()
            .map(|column| format!("{} {}", column.name, column.kind.sql(engine)))
            .collect();
        let key = names(self.key()).join(", ");
        let suffix = match (engine, self.layout) {
            (Engine::Sqlite, Layout::ByKey) => " WITHOUT ROWID",
            (Engine::Sqlite, Layout::AsWritten) | (Engine::Postgres, _) => "",
            (Engine::MySql, _) => " ENGINE=InnoDB",
        };
        // MySQL has no `IF NOT EXISTS` for indexes, so they are created with the table.
        let indexes: String = match engine {
            Engine::MySql => self
                .unique
                .iter()
                .map(|index| format!(", UNIQUE KEY {} ({})", index.name, index.columns.join(", ")))
                .collect(),
            Engine::Sqlite | Engine::Postgres => String::new(),
        };
        format!(
            "CREATE TABLE IF NOT EXISTS {} ({}, PRIMARY KEY ({key}){indexes}){suffix}",
            self.name,
            columns.join(", "),
        )
    }

    /// Returns the idempotent `CREATE UNIQUE INDEX` statements, for engines that create indexes separately.
    #[cfg(test)]
    pub(crate) fn create_indexes(&self, engine: Engine) -> Vec<String> {
        if engine == Engine::MySql {
            return Vec::new();
        }
        let create = |index: &UniqueIndex| {
            let only = match (index.over, engine) {
                (Over::Where(condition), _) | (Over::AtSqliteWhere(condition), Engine::Sqlite) => {
                    format!(" WHERE {condition}")
                }
                (Over::All | Over::AtSqliteWhere(_), _) => String::new(),
            };
            format!(
                "CREATE UNIQUE INDEX IF NOT EXISTS {} ON {} ({}){only}",
                index.name,
                self.name,
                index.columns.join(", ")
            )
        };
        self.unique.iter().map(create).collect()
    }
}

fn names(columns: &[Column]) -> Vec<&'static str> {
    columns.iter().map(|column| column.name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn every_table_follows_the_schema_rules() {
        let mut codes = HashSet::new();
        for table in MOVING {
            assert_eq!(table.columns[0].name, "slot", "{}", table.name);
            assert_eq!(table.columns.last().unwrap().name, "version", "{}", table.name);
            assert!(
                codes.insert(table.code),
                "{} has a code that is taken",
                table.name
            );
            assert!(
                table
                    .key()
                    .iter()
                    .all(|column| column.kind != Kind::Sealed && column.kind != Kind::KeyOptional),
                "{}",
                table.name
            );
            assert!(std::ptr::eq(Table::of_code(table.code).unwrap(), table));
        }
    }
}
