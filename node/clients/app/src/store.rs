//! One account's SQLite file. Each value is encrypted with AES-256-GCM, and conversations are named by keyed
//! hashes.

pub(crate) mod files;
mod index;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::collections::HashSet;
use std::fs::{self, File, OpenOptions};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::hmac;
use rusqlite::{Connection, OpenFlags, OptionalExtension as _, Row, params};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tim_client::file_lock::FileLock;

use crate::timeline_state::Messages;
use crate::{ConversationId, Error, Item, ItemState, Repair, Result};

pub(crate) const KEY_BYTES: usize = 32;
/// Version 2 has the search index, and copies of the queued files.
const VERSION: i64 = 2;
/// The journal is truncated and deleted content is overwritten, so that an erased message leaves both files.
const SETTINGS: &str = "PRAGMA journal_mode = TRUNCATE; PRAGMA synchronous = FULL; PRAGMA fullfsync = ON; PRAGMA secure_delete = ON;";
const STATEMENTS_MAX: usize = 32;
const COLUMNS: &str =
    "(kind INTEGER NOT NULL, scope BLOB NOT NULL, number INTEGER NOT NULL, value BLOB NOT NULL,
    UNIQUE (kind, scope, number))";

/// The kind of a row. The numbers are stored.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    Account = 1,
    Device = 2,
    Unsent = 3,
    Draft = 4,
    SystemMessage = 5,
    Event = 6,
    Notes = 7,
    /// The writes that an address's other host may lack.
    Waiting = 8,
    SyncToken = 64,
    Conversation = 65,
    Message = 66,
    Profile = 67,
    Announced = 68,
    Index = 69,
    Media = 70,
    Room = 71,
    Members = 72,
    /// A message of a watched room, which never reaches the file.
    Watched = 128,
}

impl Kind {
    /// Rows that the server cannot replace have their own table, so that damage to the large one spares them.
    const fn table(self) -> &'static str {
        match self as u8 {
            0..64 => "own",
            64..128 => "cache",
            _ => "watched",
        }
    }
}

/// The keyed hash of a row's conversation or account.
#[derive(Clone, Copy, Default)]
pub(crate) struct Scope([u8; 16]);

struct Keys {
    values: RandomizedNonceKey,
    names: hmac::Key,
    /// Stored in the clear, to tell a wrong key from damage.
    check: hmac::Tag,
}

impl Keys {
    fn derive(key: &[u8]) -> Result<Self> {
        let invalid =
            || Error::invalid("the store key must have 32 bytes; create one with generate_store_key");
        if key.len() != KEY_BYTES {
            return Err(invalid());
        }
        let derive = |purpose: &str| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), purpose.as_bytes());
        Ok(Self {
            values: RandomizedNonceKey::new(&AES_256_GCM, derive("tim-app values").as_ref())
                .map_err(|_| invalid())?,
            names: hmac::Key::new(hmac::HMAC_SHA256, derive("tim-app names").as_ref()),
            check: derive("tim-app check"),
        })
    }

    /// Decrypts a row of `kind, scope, number, value`.
    fn decrypt(&self, row: &Row<'_>) -> Result<Vec<u8>> {
        let mut value: Vec<u8> = row.get(3)?;
        let context = context(row.get(0)?, Scope(row.get(1)?), row.get(2)?);
        let nonce = value.split_off(value.len().saturating_sub(NONCE_LEN));
        let length = Nonce::try_assume_unique_for_key(&nonce)
            .and_then(|nonce| self.values.open_in_place(nonce, context, &mut value))
            .map_err(|_| Error::damaged("a row fails authentication"))?
            .len();
        value.truncate(length);
        Ok(value)
    }
}

/// Binds a value to its row.
fn context(kind: u8, scope: Scope, number: i64) -> Aad<Vec<u8>> {
    Aad::from([&[kind][..], &scope.0, &number.to_be_bytes()].concat())
}

pub(crate) struct Store {
    database: Connection,
    keys: Keys,
    path: PathBuf,
    lock: Option<FileLock>,
    /// SQLite's marker of other connections' writes, when the state was last read.
    data_version: Option<i64>,
    /// The rooms whose messages are in memory.
    watched: HashSet<ConversationId>,
    /// Set once a file may have lost the row that refers to it.
    pub(crate) has_orphans: Cell<bool>,
    #[cfg(test)]
    pub(crate) bytes_written: Cell<usize>,
}

impl Store {
    pub(crate) fn open(path: &Path, key: &[u8]) -> Result<Self> {
        let keys = Keys::derive(key)?;
        let lock = lock(path)?;
        // SQLite gives the journal the permissions of this file.
        private_file(path)?;
        let database = Connection::open(path)?;
        let version = database.pragma_query_value(None, "user_version", |row| row.get(0))?;
        match version {
            0 => database.execute_batch(&format!(
                "{SETTINGS} BEGIN; CREATE TABLE own {COLUMNS}; CREATE TABLE cache {COLUMNS};
                 CREATE TABLE key_check (value BLOB NOT NULL); INSERT INTO key_check VALUES (x'{}');
                 PRAGMA user_version = {VERSION}; COMMIT",
                hex::encode(keys.check.as_ref()),
            ))?,
            1..=VERSION if has_other_key(&database, &keys)? => return Err(Error::WrongKey),
            1..=VERSION => database.execute_batch(SETTINGS)?,
            _ => {
                return Err(Error::invalid(
                    "a newer version has written this store; upgrade the app",
                ));
            }
        }
        let store = Self::new(database, keys, path, Some(lock));
        if version == 1 {
            store.execute("BEGIN")?;
            store.build_index()?;
            store.execute(&format!("PRAGMA user_version = {VERSION}; COMMIT"))?;
        }
        Ok(store)
    }

    fn new(database: Connection, keys: Keys, path: &Path, lock: Option<FileLock>) -> Self {
        database.set_prepared_statement_cache_capacity(STATEMENTS_MAX);
        Self {
            database,
            keys,
            path: path.to_owned(),
            lock,
            data_version: None,
            watched: HashSet::new(),
            has_orphans: Cell::new(true),
            #[cfg(test)]
            bytes_written: Cell::new(0),
        }
    }

    /// Creates the table for watched rooms in memory. It needs no lock, and no open transaction.
    pub(crate) fn prepare_watching(&self) -> Result<()> {
        self.execute(&format!(
            "PRAGMA temp_store = MEMORY; CREATE TEMP TABLE IF NOT EXISTS watched {COLUMNS}"
        ))
    }

    pub(crate) fn is_watched(&self, id: &ConversationId) -> bool {
        self.watched.contains(id)
    }

    pub(crate) fn set_watched(&mut self, id: &ConversationId, is_watched: bool) {
        if is_watched {
            self.watched.insert(id.clone());
        } else {
            self.watched.remove(id);
        }
    }

    pub(crate) const fn is_locked(&self) -> bool {
        self.lock.is_some()
    }

    /// Takes the lock back after [`Self::unlock`].
    pub(crate) fn lock(&mut self) -> Result<()> {
        // Another messenger may have logged out meanwhile.
        if !self.path.try_exists()? {
            return Err(Error::Closed);
        }
        self.lock = Some(lock(&self.path)?);
        Ok(())
    }

    /// Lets another messenger open the store.
    pub(crate) fn unlock(&mut self) {
        self.lock = None;
    }

    /// Makes the reads share one transaction until the result is dropped.
    pub(crate) fn snapshot(&self) -> Result<rusqlite::Transaction<'_>> {
        Ok(self.database.unchecked_transaction()?)
    }

    /// Runs `read` on a snapshot, the first time and whenever another messenger has written since.
    pub(crate) fn read_if_changed<T>(&mut self, read: impl FnOnce(&Self) -> Result<T>) -> Result<Option<T>> {
        let _snapshot = self.database.unchecked_transaction()?;
        let version = self
            .database
            .pragma_query_value(None, "data_version", |row| row.get(0))?;
        let value = (version != self.data_version).then(|| read(self)).transpose()?;
        self.data_version = version;
        Ok(value)
    }

    /// Opens a store that a messenger may be using.
    pub(crate) fn open_read_only(path: &Path, key: &[u8]) -> Result<Self> {
        let keys = Keys::derive(key)?;
        let database = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        if has_other_key(&database, &keys)? {
            return Err(Error::WrongKey);
        }
        Ok(Self::new(database, keys, path, None))
    }

    /// Runs a statement without parameters, such as `BEGIN`.
    pub(crate) fn execute(&self, statement: &str) -> Result<()> {
        Ok(self.database.execute_batch(statement)?)
    }

    pub(crate) fn scope(&self, name: &impl Serialize) -> Scope {
        let hash = hmac::sign(&self.keys.names, &serde_json::to_vec(name).unwrap_or_default());
        Scope(std::array::from_fn(|index| hash.as_ref()[index]))
    }

    pub(crate) fn put(&self, kind: Kind, scope: Scope, number: i64, value: &impl Serialize) -> Result<()> {
        self.put_bytes(
            kind,
            scope,
            number,
            serde_json::to_vec(value).map_err(Error::invalid)?,
        )
    }

    fn put_bytes(&self, kind: Kind, scope: Scope, number: i64, mut value: Vec<u8>) -> Result<()> {
        let context = context(kind as u8, scope, number);
        let nonce = self.keys.values.seal_in_place_append_tag(context, &mut value);
        value.extend(nonce.map_err(Error::invalid)?.as_ref());
        #[cfg(test)]
        self.bytes_written.update(|count| count + value.len());
        let sql = format!("REPLACE INTO {} VALUES (?, ?, ?, ?)", kind.table());
        let mut statement = self.database.prepare_cached(&sql)?;
        statement.execute(params![kind as u8, scope.0, number, value])?;
        Ok(())
    }

    pub(crate) fn remove(&self, kind: Kind, scope: Scope, numbers: RangeInclusive<i64>) -> Result<()> {
        let table = kind.table();
        let sql = format!("DELETE FROM {table} WHERE kind = ? AND scope = ? AND number BETWEEN ? AND ?");
        let mut statement = self.database.prepare_cached(&sql)?;
        statement.execute(params![kind as u8, scope.0, numbers.start(), numbers.end()])?;
        Ok(())
    }

    /// Deletes every row and file. It needs the lock, and no open transaction.
    pub(crate) fn clear(&self) -> Result<()> {
        let transaction = self.database.unchecked_transaction()?;
        transaction.execute_batch("DELETE FROM own; DELETE FROM cache")?;
        if !self.watched.is_empty() {
            transaction.execute_batch("DELETE FROM watched")?;
        }
        transaction.commit()?;
        // The rows had the only keys of these files.
        let _ = fs::remove_dir_all(self.files_directory());
        let _ = fs::remove_file(self.path.with_added_extension("damaged"));
        Ok(())
    }

    pub(crate) fn get<T: DeserializeOwned>(&self, kind: Kind, scope: Scope) -> Result<Option<T>> {
        Ok(self.select(kind, "AND scope = ?", params![scope.0])?.pop())
    }

    pub(crate) fn all<T: DeserializeOwned>(&self, kind: Kind) -> Result<Vec<T>> {
        self.select(kind, "ORDER BY scope, number", [])
    }

    /// Returns the first `limit` rows with a higher number.
    pub(crate) fn after<T: DeserializeOwned>(
        &self,
        kind: Kind,
        scope: Scope,
        number: i64,
        limit: u32,
    ) -> Result<Vec<T>> {
        self.select(
            kind,
            "AND scope = ? AND number > ? ORDER BY number LIMIT ?",
            params![scope.0, number, limit],
        )
    }

    fn select<T: DeserializeOwned>(
        &self,
        kind: Kind,
        rest: &str,
        values: impl rusqlite::Params,
    ) -> Result<Vec<T>> {
        self.scan(kind, rest, values, |_, value| parse(&value))
    }

    /// Maps each row with its decrypted value.
    fn scan<T>(
        &self,
        kind: Kind,
        rest: &str,
        values: impl rusqlite::Params,
        mut map: impl FnMut(&Row<'_>, Vec<u8>) -> Result<T>,
    ) -> Result<Vec<T>> {
        let sql = format!(
            "SELECT * FROM {} WHERE kind = {} {rest}",
            kind.table(),
            kind as u8
        );
        let mut statement = self.database.prepare_cached(&sql)?;
        statement
            .query_and_then(values, |row| map(row, self.keys.decrypt(row)?))?
            .collect()
    }
}

fn parse<T: DeserializeOwned>(value: &[u8]) -> Result<T> {
    serde_json::from_slice(value).map_err(Error::damaged)
}

/// Stores bytes as base64, instead of as a list of numbers.
pub(crate) mod base64_field {
    use base64::prelude::{BASE64_STANDARD, Engine as _};
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer, de};

    pub(crate) fn serialize<S: Serializer>(bytes: &Option<Vec<u8>>, output: S) -> Result<S::Ok, S::Error> {
        bytes
            .as_ref()
            .map(|bytes| BASE64_STANDARD.encode(bytes))
            .serialize(output)
    }

    pub(crate) fn deserialize<'a, D: Deserializer<'a>>(input: D) -> Result<Option<Vec<u8>>, D::Error> {
        let bytes = Option::<String>::deserialize(input)?.map(|text| BASE64_STANDARD.decode(text));
        bytes.transpose().map_err(de::Error::custom)
    }
}

/// The messages of one conversation. Its index and cached files follow each change.
pub(crate) struct StoredMessages<'a> {
    pub(crate) store: &'a Store,
    pub(crate) kind: Kind,
    pub(crate) scope: Scope,
}

impl Messages for StoredMessages<'_> {
    fn range(&self, mids: RangeInclusive<i64>, limit: usize) -> Result<Vec<Item>> {
        let rest = "AND scope = ? AND number BETWEEN ? AND ? ORDER BY number DESC LIMIT ?";
        let values = params![
            self.scope.0,
            mids.start(),
            mids.end(),
            i64::try_from(limit).unwrap_or(-1)
        ];
        let mut items: Vec<Item> = self.store.select(self.kind, rest, values)?;
        items.reverse();
        Ok(items)
    }

    fn put(&mut self, mid: i64, item: &Item) -> Result<()> {
        if matches!(self.kind, Kind::Watched) {
            return self.store.put(self.kind, self.scope, mid, item);
        }
        if item.state == ItemState::Erased {
            self.store.uncache(self.scope, mid..=mid)?;
        }
        self.store.index(self.scope, mid, item)?;
        self.store.put(self.kind, self.scope, mid, item)
    }

    fn remove(&mut self, mids: RangeInclusive<i64>) -> Result<()> {
        self.store.remove(self.kind, self.scope, mids.clone())?;
        if self.store.database.changes() > 0 && !matches!(self.kind, Kind::Watched) {
            self.store.unindex(self.scope, &mids)?;
            self.store.uncache(self.scope, mids)?;
        }
        Ok(())
    }
}

/// A row that the key decrypts shows that the check value itself is damaged.
fn has_other_key(database: &Connection, keys: &Keys) -> Result<bool> {
    let check: Vec<u8> = database.query_row("SELECT value FROM key_check", [], |row| row.get(0))?;
    if check == keys.check.as_ref() {
        return Ok(false);
    }
    let first = database.query_row("SELECT * FROM own LIMIT 1", [], |row| {
        Ok(keys.decrypt(row).is_ok())
    });
    Ok(first.optional()? != Some(true))
}

/// Replaces a store with one that holds its readable rows of the table `own`.
pub(crate) fn repair(path: &Path, key: &[u8]) -> Result<Repair> {
    let _lock = lock(path)?;
    let new_path = path.with_added_extension("new");
    fs::metadata(path)?;
    let old = Connection::open(path)?;
    if has_other_key(&old, &Keys::derive(key)?) == Ok(true) {
        return Err(Error::WrongKey);
    }
    File::create(&new_path)?;
    fs::remove_file(&new_path)?;
    let new = Store::open(&new_path, key)?;
    new.execute("BEGIN")?;
    // This lets SQLite read a truncated file. A scan stops at a damaged page, so the second starts at the
    // other end.
    let _ = old.execute_batch("PRAGMA writable_schema = ON");
    let mut is_complete = true;
    for order in ["rowid", "rowid DESC", "kind, scope, number"] {
        match copy_rows(&old, &new, order) {
            Err(Error::StoreDamaged { .. }) => is_complete = false,
            copied => is_complete &= copied?,
        }
    }
    new.build_index()?;
    new.execute("COMMIT")?;
    let unsent_kept = new.all::<serde::de::IgnoredAny>(Kind::Unsent)?.len() as u32;
    drop((old, new));
    if !is_complete {
        fs::copy(path, path.with_added_extension("damaged"))?;
    }
    fs::rename(&new_path, path)?;
    let _ = fs::remove_file(new_path.with_added_extension("lock"));
    let _ = fs::remove_file(new_path.with_extension("new-journal"));
    Ok(Repair {
        unsent_kept,
        is_complete,
    })
}

/// Returns whether every row was intact.
fn copy_rows(old: &Connection, new: &Store, order: &str) -> Result<bool> {
    let mut statement = old.prepare(&format!("SELECT * FROM own ORDER BY {order}"))?;
    let mut rows = statement.query([])?;
    let mut is_intact = true;
    while let Some(row) = rows.next()? {
        if new.keys.decrypt(row).is_ok() {
            let values: (u8, Vec<u8>, i64, Vec<u8>) = row.try_into()?;
            new.database
                .execute("REPLACE INTO own VALUES (?, ?, ?, ?)", values)?;
        } else {
            is_intact = false;
        }
    }
    Ok(is_intact)
}

fn lock(path: &Path) -> Result<FileLock> {
    let file = private_file(&path.with_added_extension("lock"))?;
    FileLock::try_new(file)?.ok_or(Error::StoreInUse)
}

/// Deletes a closed store with its files.
pub(crate) fn erase(path: &str) -> Result<()> {
    fs::remove_file(path)?;
    // The store had the only keys of these files.
    let _ = fs::remove_dir_all(files::directory(path.as_ref()));
    for suffix in ["-journal", ".damaged", ".lock"] {
        let _ = fs::remove_file(format!("{path}{suffix}"));
    }
    Ok(())
}

fn private_file(path: &Path) -> Result<File> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let opened = options.write(true).create(true).truncate(false).open(path);
    Ok(opened.map_err(|error| std::io::Error::new(error.kind(), format!("{}: {error}", path.display())))?)
}
