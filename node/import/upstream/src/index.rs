//! The survey's findings. They grow with the number of accounts and conversations, so they are kept in a
//! temporary SQLite file, which has no name and disappears with the process.

use rusqlite::{Connection, OptionalExtension as _, Params, Row};

use crate::error::Error;

const SCHEMA: &str = "
    PRAGMA cache_size = -16384;
    BEGIN;
    CREATE TABLE party (id INTEGER PRIMARY KEY, kind, founder, has_messages DEFAULT 0);
    CREATE TABLE manager (room INTEGER, account INTEGER, PRIMARY KEY (room, account)) WITHOUT ROWID;
    CREATE TABLE sampled (conversation, sender, PRIMARY KEY (conversation, sender)) WITHOUT ROWID;
    CREATE TABLE hash (hash INTEGER PRIMARY KEY, party INTEGER, domain);
    CREATE TABLE clue (account INTEGER, weight, hash INTEGER, PRIMARY KEY (account, weight, hash)) WITHOUT ROWID;
    CREATE TABLE side (
        one INTEGER, other INTEGER, stance, has_messages, place, unread_row, unread_id, held DEFAULT 0,
        PRIMARY KEY (one, other)
    ) WITHOUT ROWID;";

/// Holds all statements of this file.
const CACHED_STATEMENTS: usize = 32;

/// What an ID names.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Account = 0,
    Room = 1,
    /// A room that is closed, or that cannot be decoded and so has no founder.
    OmittedRoom = 2,
}

impl Kind {
    fn of(number: i64) -> Self {
        match number {
            0 => Self::Account,
            1 => Self::Room,
            _ => Self::OmittedRoom,
        }
    }
}

/// One party's half of a relation, with tim's numbers. If a pair has rows in several domains, the highest
/// counts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stance {
    Neutral = 0,
    /// Has asked, accepted or admitted.
    Agrees = 1,
    Blocks = 2,
}

impl Stance {
    pub(crate) fn of(number: i64) -> Self {
        match number {
            1 => Self::Agrees,
            2 => Self::Blocks,
            _ => Self::Neutral,
        }
    }
}

/// How well a key shows an account's domain. tim computes a key in the domain of the account that acts.
#[derive(Clone, Copy)]
pub(crate) enum Weight {
    Addressed = 0,
    /// It has joined a room, or another account has added it.
    Member = 1,
    Acted = 2,
}

/// How the cluster lists one party for another.
#[derive(Clone, Copy)]
pub(crate) enum Held {
    /// As a friend or member.
    Listed = 1,
    Blocked = 2,
}

/// The relation of an account or room to an account.
pub(crate) struct Relation {
    pub(crate) one: i64,
    pub(crate) other: i64,
    pub(crate) stances: (Stance, Stance),
    /// Whether `other` is a manager of the room `one`.
    pub(crate) is_manager: bool,
    /// Whether the cluster has a block or ban between them that tim lacks.
    pub(crate) has_lifted_block: bool,
    pub(crate) place: String,
}

/// An account's part in a conversation that has messages.
pub(crate) struct Reader {
    pub(crate) account: i64,
    pub(crate) other: i64,
    pub(crate) is_room: bool,
    pub(crate) first_unread: Option<String>,
    pub(crate) place: String,
}

pub(crate) struct Index(Connection);

impl Index {
    pub(crate) fn new() -> Result<Self, Error> {
        let connection = Connection::open("")?;
        connection.set_prepared_statement_cache_capacity(CACHED_STATEMENTS);
        connection.execute_batch(SCHEMA)?;
        Ok(Self(connection))
    }

    fn run(&self, sql: &str, parameters: impl Params) -> Result<(), Error> {
        self.0.prepare_cached(sql)?.execute(parameters)?;
        Ok(())
    }

    fn find<T>(
        &self,
        sql: &str,
        key: i64,
        read: impl FnOnce(&Row<'_>) -> rusqlite::Result<T>,
    ) -> Result<Option<T>, Error> {
        let mut statement = self.0.prepare_cached(sql)?;
        let found = statement.query_row((key,), read).optional()?;
        Ok(found)
    }

    fn each(
        &self,
        sql: &str,
        parameters: impl Params,
        mut visit: impl FnMut(&Row<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut statement = self.0.prepare(sql)?;
        let mut rows = statement.query(parameters)?;
        while let Some(row) = rows.next()? {
            visit(row)?;
        }
        Ok(())
    }

    pub(crate) fn add_party(&self, id: i64, kind: Kind, founder: Option<i64>) -> Result<(), Error> {
        let sql = "INSERT OR IGNORE INTO party (id, kind, founder) VALUES (?1, ?2, ?3)";
        self.run(sql, (id, kind as i64, founder))
    }

    pub(crate) fn kind(&self, id: i64) -> Result<Option<Kind>, Error> {
        self.find("SELECT kind FROM party WHERE id = ?1", id, |row| {
            row.get(0).map(Kind::of)
        })
    }

    pub(crate) fn each_party(&self, mut visit: impl FnMut(i64) -> Result<(), Error>) -> Result<(), Error> {
        self.each("SELECT id FROM party", (), |row| visit(row.get(0)?))
    }

    /// Visits the accounts, or the rooms that can be decoded.
    pub(crate) fn each_owner(
        &self,
        of_accounts: bool,
        mut visit: impl FnMut(i64) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let sql = "SELECT id FROM party WHERE CASE WHEN ?1 THEN kind = 0 ELSE founder IS NOT NULL END";
        self.each(sql, (of_accounts,), |row| visit(row.get(0)?))
    }

    pub(crate) fn add_manager(&self, room: i64, account: i64) -> Result<(), Error> {
        self.run("INSERT OR IGNORE INTO manager VALUES (?1, ?2)", (room, account))
    }

    /// Returns whether the pair is new.
    pub(crate) fn add_sample(&self, conversation: &[u8], sender: i64) -> Result<bool, Error> {
        self.run(
            "INSERT OR IGNORE INTO sampled VALUES (?1, ?2)",
            (conversation, sender),
        )?;
        Ok(self.0.changes() > 0)
    }

    /// Notes a hash that occurs in a key.
    pub(crate) fn add_hash(&self, hash: i64) -> Result<(), Error> {
        self.run("INSERT OR IGNORE INTO hash (hash) VALUES (?1)", (hash,))
    }

    /// Records the origin of a hash, if it occurs in a key.
    pub(crate) fn explain_hash(&self, hash: i64, party: i64, domain: &str) -> Result<(), Error> {
        self.run(
            "UPDATE hash SET party = ?2, domain = ?3 WHERE hash = ?1",
            (hash, party, domain),
        )
    }

    pub(crate) fn party_of(&self, hash: i64) -> Result<Option<(i64, Kind)>, Error> {
        let sql = "SELECT id, kind FROM hash JOIN party ON id = hash.party WHERE hash.hash = ?1";
        self.find(sql, hash, |row| Ok((row.get(0)?, Kind::of(row.get(1)?))))
    }

    /// Notes that an account seems to be in the domain of a hash.
    pub(crate) fn add_clue(&self, account: i64, weight: Weight, hash: i64) -> Result<(), Error> {
        self.run(
            "INSERT OR IGNORE INTO clue VALUES (?1, ?2, ?3)",
            (account, weight as i64, hash),
        )
    }

    pub(crate) fn domain(&self, account: i64) -> Result<Option<String>, Error> {
        let sql = "SELECT domain FROM clue JOIN hash USING (hash)
            WHERE account = ?1 AND domain IS NOT NULL ORDER BY weight DESC LIMIT 1";
        self.find(sql, account, |row| row.get(0))
    }

    /// Notes that two parties are or were related. `has_messages` is about their direct conversation.
    pub(crate) fn relate(
        &self,
        sides: [(i64, Stance); 2],
        has_messages: bool,
        place: &str,
    ) -> Result<(), Error> {
        let sql = "INSERT INTO side (one, other, stance, has_messages, place)
            VALUES (?1, ?3, ?2, ?5, ?6), (?3, ?1, ?4, ?5, ?6)
            ON CONFLICT DO UPDATE SET stance = MAX(stance, excluded.stance), has_messages = has_messages OR ?5, place = ?6";
        let [(one, stance), (other, response)] = sides;
        if one == other {
            return Ok(());
        }
        self.run(
            sql,
            (one, stance as i64, other, response as i64, has_messages, place),
        )
    }

    /// Notes a relation that the cluster has. `place` applies if tim has no trace of it.
    pub(crate) fn hold(&self, (one, other): (i64, i64), held: Held, place: &str) -> Result<(), Error> {
        let sql = "INSERT INTO side (one, other, held, place, stance, has_messages)
            VALUES (?1, ?2, ?3, ?4, 0, 0), (?2, ?1, 0, ?4, 0, 0)
            ON CONFLICT DO UPDATE SET held = MAX(held, excluded.held)";
        self.run(sql, (one, other, held as i64, place))
    }

    pub(crate) fn set_has_messages(&self, room: i64) -> Result<(), Error> {
        self.run("UPDATE party SET has_messages = 1 WHERE id = ?1", (room,))
    }

    /// Keeps the earliest unread message of two related parties.
    pub(crate) fn add_unread(&self, account: i64, other: i64, row: i64, id: &str) -> Result<(), Error> {
        let sql = "UPDATE side SET unread_row = ?3, unread_id = ?4
            WHERE one = ?1 AND other = ?2 AND (unread_row IS NULL OR unread_row > ?3)";
        self.run(sql, (account, other, row, id))
    }

    /// Visits the relations of all accounts or of all rooms, except a room's to its founder. Two accounts are
    /// visited in both orders. Of the omitted rooms, it visits the relations that the cluster has to a closed
    /// one.
    pub(crate) fn each_relation(
        &self,
        kind: Kind,
        mut visit: impl FnMut(Relation) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let sql = "SELECT side.one, side.other, side.stance, back.stance, side.place,
                EXISTS (SELECT 1 FROM manager WHERE room = side.one AND account = side.other),
                (side.held = 2 AND side.stance != 2) OR (back.held = 2 AND back.stance != 2)
            FROM side
            JOIN side AS back ON back.one = side.other AND back.other = side.one
            JOIN party AS a ON a.id = side.one
            JOIN party AS b ON b.id = side.other
            WHERE a.kind = ?1 AND b.kind = 0 AND a.founder IS NOT b.id
                AND (a.kind != 2 OR (a.founder IS NOT NULL AND side.held + back.held > 0))";
        self.each(sql, (kind as i64,), |row| {
            visit(Relation {
                one: row.get(0)?,
                other: row.get(1)?,
                stances: (Stance::of(row.get(2)?), Stance::of(row.get(3)?)),
                place: row.get(4)?,
                is_manager: row.get(5)?,
                has_lifted_block: row.get(6)?,
            })
        })
    }

    /// Visits both accounts of each direct conversation, and each member of a room with messages.
    pub(crate) fn each_reader(
        &self,
        mut visit: impl FnMut(Reader) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let sql = "SELECT side.one, side.other, b.kind = 1, side.unread_id, side.place
            FROM side
            JOIN side AS back ON back.one = side.other AND back.other = side.one
            JOIN party AS a ON a.id = side.one
            JOIN party AS b ON b.id = side.other
            WHERE a.kind = 0 AND CASE b.kind
                WHEN 0 THEN side.has_messages
                WHEN 1 THEN b.has_messages AND side.stance = 1 AND back.stance = 1
            END";
        self.each(sql, (), |row| {
            visit(Reader {
                account: row.get(0)?,
                other: row.get(1)?,
                is_room: row.get(2)?,
                first_unread: row.get(3)?,
                place: row.get(4)?,
            })
        })
    }
}
