//! tim's tables over all its databases, read in pages by row ID.

use std::cell::RefCell;

use crate::config::{Extent, SLOTS};
use crate::connection::{Cell, Connection, Row};
use crate::error::Error;
use crate::scheme::fnv1a;

/// Rows per query, if it returns content.
pub(crate) const PAGE_ROWS: usize = 1_000;
/// Rows per query, if it returns a summary.
const SUMMARY_ROWS: usize = 20_000;
/// Accounts per database whose IDs are checked at the start.
const SAMPLE_ROWS: usize = 16;

/// The tables that are read. The others repeat `timrelate` as lists, and can disagree with it.
#[derive(Clone, Copy)]
pub(crate) enum Table {
    Messages,
    Offline,
    Relations,
    Rooms,
    Accounts,
}

/// The positions of the columns in a [`Row`].
pub(crate) mod column {
    pub(crate) const ID: usize = 0;
    /// The column that selects the database: an account's or room's ID, or the key of a conversation or
    /// relation.
    pub(crate) const KEY: usize = 1;
    /// A masked struct, or a relation's status.
    pub(crate) const CONTENT: usize = 2;
    /// Of a message, room or account.
    pub(crate) const TIME: usize = 3;
    pub(crate) const ACCOUNT_PASSWORD: usize = 4;
    pub(crate) const ROOM_TYPE: usize = 4;
    pub(crate) const ROOM_STATUS: usize = 5;
    pub(crate) const OFFLINE_CONVERSATION: usize = 3;
    pub(crate) const OFFLINE_MESSAGE: usize = 4;
}

impl Table {
    /// A row depends only on rows of later tables.
    const ALL: [Self; 5] = [
        Self::Messages,
        Self::Offline,
        Self::Relations,
        Self::Rooms,
        Self::Accounts,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Messages => "timmessage",
            Self::Offline => "timoffline",
            Self::Relations => "timrelate",
            Self::Rooms => "timgroup",
            Self::Accounts => "timuser",
        }
    }

    fn columns(self) -> &'static str {
        match self {
            Self::Messages => "id, chatid, stanza, timeseries",
            Self::Offline => "id, uuid, stanza, chatid, mid",
            Self::Relations => "id, uuid, status",
            Self::Rooms => "id, uuid, rbean, createtime, gtype, status",
            Self::Accounts => "id, uuid, ubean, createtime, pwd",
        }
    }

    /// Describes a row for people.
    pub(crate) fn place(self, database: usize, row: &Row) -> String {
        let table = self.name();
        let id = row.integer(column::ID);
        format!("table {table} of database {}, row {id}", database + 1)
    }
}

struct Database {
    name: String,
    bound: u64,
    connection: RefCell<Connection>,
    /// The highest row ID of each table at the start.
    last_ids: [i64; Table::ALL.len()],
}

impl Database {
    fn query(&self, sql: String) -> Result<Vec<Row>, Error> {
        self.connection
            .borrow_mut()
            .query(sql)
            .map_err(|cause| Error::Database {
                database: self.name.clone(),
                cause,
            })
    }

    /// Returns a query for the next rows of a table that meet a condition, which starts with `AND`.
    fn select(&self, table: Table, columns: &str, condition: &str, after: i64, limit: usize) -> String {
        let name = table.name();
        let last = self.last_ids[table as usize];
        format!(
            "SELECT {columns} FROM {name} WHERE id > {after} AND id <= {last} {condition} ORDER BY id LIMIT {limit}"
        )
    }

    fn scan(
        &self,
        table: Table,
        condition: &str,
        mut visit: impl FnMut(&Row) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut after = 0;
        let mut limit = PAGE_ROWS;
        loop {
            let rows = self.query(self.select(table, table.columns(), condition, after, limit))?;
            let Some(last) = rows.last() else {
                return Ok(());
            };
            after = last.integer(column::ID);
            // A server still sends the rows that did not fit into the result.
            limit = PAGE_ROWS.min(2 * rows.len());
            rows.iter().try_for_each(&mut visit)?;
        }
    }
}

/// The rows that existed at the start, so that nothing refers to a newer account or room. A database is
/// identified by its position in `tim.json`.
pub(crate) struct Tables(Vec<Database>);

impl Tables {
    pub(crate) fn connect(extents: &[Extent]) -> Result<Self, Error> {
        let mut databases = Vec::new();
        for (position, extent) in extents.iter().enumerate() {
            let name = format!("database {} ({})", position + 1, extent.target);
            let connection = Connection::open(&extent.target).map_err(|cause| Error::Database {
                database: name.clone(),
                cause,
            })?;
            databases.push(Database {
                name,
                bound: extent.bound,
                connection: RefCell::new(connection),
                last_ids: [0; Table::ALL.len()],
            });
        }
        for table in Table::ALL {
            for database in &mut databases {
                let rows = database.query(format!("SELECT MAX(id) FROM {}", table.name()))?;
                database.last_ids[table as usize] = rows.first().map_or(0, |row| row.integer(0));
            }
        }
        Ok(Self(databases))
    }

    /// Returns the IDs of a few accounts.
    pub(crate) fn first_accounts(&self) -> Result<Vec<i64>, Error> {
        let mut ids = Vec::new();
        for database in &self.0 {
            let rows = database.query(database.select(Table::Accounts, "uuid", "", 0, SAMPLE_ROWS))?;
            ids.extend(rows.iter().map(|row| row.integer(0)));
        }
        Ok(ids)
    }

    /// Counts in parts, because a long query on SQLite blocks tim's writes.
    pub(crate) fn count(&self) -> Result<u64, Error> {
        let mut count = 0;
        for database in &self.0 {
            for table in [Table::Accounts, Table::Relations, Table::Rooms, Table::Messages] {
                let mut after = 0;
                loop {
                    let part = database.select(table, "id", "", after, SUMMARY_ROWS);
                    let rows = database.query(format!("SELECT MAX(id), COUNT(*) FROM ({part}) AS part"))?;
                    let Some(row) = rows.first().filter(|row| row.integer(1) > 0) else {
                        break;
                    };
                    after = row.integer(0);
                    count += row.integer(1).unsigned_abs();
                }
            }
        }
        Ok(count)
    }

    /// Returns the database in which tim looks for the key in a row's column.
    pub(crate) fn home(&self, row: &Row, column: usize) -> usize {
        if self.0.len() == 1 {
            return 0;
        }
        let hash = match row.0.get(column) {
            Some(Cell::Bytes(key)) => fnv1a(key),
            _ => row.integer(column).cast_unsigned(),
        };
        let slot = hash % SLOTS;
        // The lowest bound that covers the slot, or else the lowest of all.
        let databases = self.0.iter().enumerate();
        let home = databases.min_by_key(|(_, database)| (database.bound < slot, database.bound));
        home.map_or(0, |(position, _)| position)
    }

    /// Visits each row with its database, and returns the number of rows that were skipped because they lie
    /// in another database than their home. tim leaves such rows behind when an extent changes, and they may
    /// be outdated.
    pub(crate) fn each(
        &self,
        table: Table,
        mut visit: impl FnMut(usize, &Row) -> Result<(), Error>,
    ) -> Result<u64, Error> {
        let mut misplaced = 0;
        for (position, database) in self.0.iter().enumerate() {
            database.scan(table, "", |row| {
                if self.home(row, column::KEY) == position {
                    return visit(position, row);
                }
                misplaced += 1;
                Ok(())
            })?;
        }
        Ok(misplaced)
    }

    /// Visits those of the given messages that still exist.
    pub(crate) fn messages(
        &self,
        database: usize,
        ids: &[i64],
        mut visit: impl FnMut(&Row) -> Result<(), Error>,
    ) -> Result<(), Error> {
        for ids in ids.chunks(PAGE_ROWS) {
            let ids: Vec<String> = ids.iter().map(i64::to_string).collect();
            let condition = format!("AND id IN ({})", ids.join(","));
            self.0[database].scan(Table::Messages, &condition, &mut visit)?;
        }
        Ok(())
    }

    /// Visits one message of each sender in each conversation. The databases do the grouping, so most
    /// messages are not transferred. `is_new` gets the keys of a conversation and a sender, and drops the
    /// pairs that it has seen.
    pub(crate) fn sample_messages(
        &self,
        mut is_new: impl FnMut(&[u8], i64) -> Result<bool, Error>,
        mut visit: impl FnMut(usize, &Row) -> Result<(), Error>,
    ) -> Result<(), Error> {
        for (position, database) in self.0.iter().enumerate() {
            let mut after = 0;
            loop {
                let part = database.select(Table::Messages, "id, chatid, fid", "", after, SUMMARY_ROWS);
                let groups = database.query(format!(
                    "SELECT MAX(id), chatid, fid FROM ({part}) AS part GROUP BY chatid, fid ORDER BY 1"
                ))?;
                let Some(last) = groups.last() else {
                    break;
                };
                after = last.integer(column::ID);
                let mut ids = Vec::new();
                for group in &groups {
                    if self.home(group, column::KEY) == position
                        && is_new(group.bytes(column::KEY), group.integer(2))?
                    {
                        ids.push(group.integer(column::ID));
                    }
                }
                self.messages(position, &ids, |row| visit(position, row))?;
            }
        }
        Ok(())
    }
}

/// Returns a message's ID in the import. A row ID alone is not unique: each database has its own, and MySQL
/// can reuse one.
pub(crate) fn message_id(row: &Row) -> String {
    format!("{}-{}", row.integer(column::ID), row.integer(column::TIME))
}
