//! The reads and locks of an import. Only a conversation with late messages needs statements of its own.

use std::collections::{BTreeMap, BTreeSet};

use sea_orm::{DbErr, QueryResult};
use tim_core::conversation::import::{Change, Found, Obstacle};
use tim_core::conversation::{ConversationState, UnlistedReaction};
use tim_core::id::{AccountId, MessageKey, Seq, Version};

use super::compare::{compare_messages, sent_here_ns};
use super::{ImportOptions, Prepared};
use crate::sql::admit::BY_CONVERSATION;
use crate::sql::column::Sealed;
use crate::sql::damage::Damage;
use crate::sql::dsn::Engine;
use crate::sql::entity::{self, CONVERSATION, MESSAGE, TRIMMED};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::log;
use crate::sql::projection::{Projection, Selected};
use crate::sql::queries::Query;
use crate::sql::read;
use crate::sql::schema::{ENCRYPTED, LANE, REPLICATED};
use crate::sql::statement::{KeyColumn, KeyRows, join, key_rows};
use crate::sql::transaction::Transaction;
use crate::tables::annotation::separate::{self, Whose};
use crate::tables::{annotation, member_state, message, room};

const STATE_COLUMNS: Projection<5> = Projection([
    Selected::Big("k.place"),
    Selected::Big("c.head"),
    Selected::Big("c.version"),
    Selected::Big("c.last_timestamp_ns"),
    Selected::Small("c.relations"),
]);

const KNOWN_COLUMNS: Projection<3> = Projection([
    Selected::Big("k.place"),
    Selected::Big("m.seq"),
    Selected::Big("m.timestamp_ns"),
]);

/// Which of a conversation's rows exist.
#[derive(Default)]
pub(super) struct Versions {
    pub(super) has_row: bool,
    /// The versions of the stored member states.
    pub(super) readers: BTreeMap<AccountId, i64>,
    pub(super) annotations: BTreeMap<Seq, i64>,
    /// The reactions among the annotations that have rows of their own.
    pub(super) separate: BTreeMap<Seq, Vec<UnlistedReaction>>,
}

type Loaded = (Found, Versions);

fn conversation_keys(imports: &[&Prepared], places: impl IntoIterator<Item = usize>) -> KeyRows {
    let mut keys = KeyRows::new();
    for place in places {
        imports[place].key_row(&mut keys, place);
    }
    keys
}

/// Decodes conversation rows. Returns the indexes of the rooms among them.
fn read_states(engine: Engine, rows: &[QueryResult], loaded: &mut [Loaded]) -> Result<Vec<usize>, DbErr> {
    let mut rooms = Vec::new();
    for [place, head, version, last_timestamp_ns, flags] in STATE_COLUMNS.read(engine, rows)? {
        let place: usize = place.number()?;
        let flags: i16 = flags.number()?;
        let relations = read::decode_relations(flags)?;
        if relations.is_none() {
            rooms.push(place);
        }
        let (found, versions) = &mut loaded[place];
        versions.has_row = true;
        found.obstacle = match (flags & REPLICATED, flags & ENCRYPTED) {
            (0, 0) => None,
            (0, _) => Some(Obstacle::Encrypted),
            _ => Some(Obstacle::Replicated),
        };
        found.state = ConversationState {
            head: Seq(head.number()?),
            version: Version(version.number()?),
            last_timestamp_ns: last_timestamp_ns.number()?,
            relations: relations.unwrap_or_default(),
            ..ConversationState::default()
        };
    }
    Ok(rooms)
}

/// Reads the rows of `imports`, which are in key order. For writing, it locks the conversations and the
/// member states.
#[tim_macros::boxed]
pub(super) async fn load_imports(
    transaction: &Transaction,
    imports: &[&Prepared],
    options: ImportOptions,
) -> Result<Vec<Loaded>, StoreError> {
    let engine = transaction.engine();
    let access = options.access();
    // Servers lock in the order of the key rows.
    let lock = match (access, engine) {
        (Access::Read, _) | (_, Engine::Sqlite) => "",
        (_, Engine::Postgres) => " FOR UPDATE OF c",
        (_, Engine::MySql) => " FOR UPDATE",
    };
    let keys = conversation_keys(imports, 0..imports.len());
    let query = Query::over(keys, CONVERSATION.select(), || {
        format!(
            "SELECT {columns} FROM {keys} \
             {join} tim_conversation c ON c.slot = k.slot AND c.conversation = k.conversation{lock}",
            columns = STATE_COLUMNS.list(engine),
            keys = key_rows(engine, &BY_CONVERSATION),
            join = join(engine),
        )
    });
    let rows = transaction.rows_found(query).await?;
    let mut loaded: Vec<Loaded> = imports.iter().map(|_| Loaded::default()).collect();
    let rooms = read_states(engine, &rows, &mut loaded).map_err(|error| transaction.database.error(error))?;
    let conversations: Vec<_> = imports.iter().map(|one| one.key).collect();
    let keys = conversation_keys(imports, rooms);
    for (place, room) in room::find_by(transaction, keys, |place| conversations[place]).await? {
        loaded[place].0.state.room = Some(room.into());
    }
    let keys = imported_member_keys(transaction, imports, &loaded);
    for (place, row) in room::members_by(transaction, keys, |place| conversations[place]).await? {
        loaded[place].0.members.insert(row.account.clone(), row);
    }
    load_imported_messages(transaction, imports, &mut loaded).await?;
    let mut pairs = Vec::from_iter(
        imports
            .iter()
            .zip(&mut loaded)
            .map(|(one, (found, _))| (*one, found)),
    );
    compare_messages(transaction, &mut pairs, options.is_same).await?;
    for (one, found) in pairs {
        if found.has_late(&one.import.changes) {
            found.sent_here_ns = sent_here_ns(transaction, &one.import.conversation, found).await?;
        }
    }
    // After the messages, so that it covers every one that retention has deleted meanwhile.
    load_trimmed(transaction, imports, &mut loaded).await?;
    load_readers(transaction, imports, &mut loaded, access).await?;
    load_imported_annotations(transaction, imports, &mut loaded).await?;
    Ok(loaded)
}

async fn load_imported_annotations(
    transaction: &Transaction,
    imports: &[&Prepared],
    loaded: &mut [Loaded],
) -> Result<(), StoreError> {
    let mut keys = Vec::new();
    let mut places = BTreeMap::new();
    for (place, one) in imports.iter().enumerate() {
        for seq in loaded[place].0.annotations.keys() {
            keys.push((one.slot, one.key, seq.0.cast_signed()));
            places.insert(one.key, place);
        }
    }
    if keys.is_empty() {
        return Ok(());
    }
    for row in transaction
        .find_all::<entity::Annotation>(&keys)
        .await?
        .into_values()
    {
        let mut row = annotation::decode_row(&transaction.database, row)?;
        let mut damage = Damage::default();
        separate::load(transaction, &mut row, Whose::All, &mut damage).await?;
        damage.report(&transaction.database, (row.slot, row.conversation));
        let (found, versions) = &mut loaded[places[&row.conversation]];
        versions.annotations.insert(row.seq, row.version);
        versions.separate.insert(row.seq, row.separate);
        found.annotations.insert(row.seq, row.annotations);
    }
    Ok(())
}

fn imported_member_keys(transaction: &Transaction, imports: &[&Prepared], loaded: &[Loaded]) -> KeyRows {
    let mut keys = KeyRows::new();
    let storage = transaction.database.keys();
    let system = storage.account(&AccountId::system());
    for (place, one) in imports.iter().enumerate() {
        if loaded[place].1.has_row {
            one.key_row(&mut keys, place).bytes(&system);
            let members: BTreeSet<_> = one.import.changes.iter().filter_map(Change::member).collect();
            for member in members {
                one.key_row(&mut keys, place).bytes(&storage.account(member));
            }
        }
    }
    keys
}

async fn load_imported_messages(
    transaction: &Transaction,
    imports: &[&Prepared],
    loaded: &mut [Loaded],
) -> Result<(), StoreError> {
    let mut keys = KeyRows::new();
    let mut wanted = Vec::<(usize, MessageKey)>::new();
    for (place, one) in imports.iter().enumerate() {
        if loaded[place].0.state.head > Seq(0) {
            for key in one.import.changes.iter().flat_map(Change::keys) {
                keys.row()
                    .number(wanted.len() as i64)
                    .bytes(&one.key)
                    .bytes(&key.0);
                wanted.push((place, key));
            }
        }
    }
    let engine = transaction.engine();
    let query = Query::over(keys, MESSAGE.select(), || {
        let columns = [
            KeyColumn::Number("place"),
            KeyColumn::Bytes("conversation"),
            KeyColumn::Bytes("wanted"),
        ];
        format!(
            "SELECT {selected} FROM {keys} {join} {messages}",
            selected = KNOWN_COLUMNS.list(engine),
            keys = key_rows(engine, &columns),
            join = join(engine),
            messages = message::entry_by(engine, "m.message"),
        )
    });
    let rows = transaction.rows_found(query).await?;
    let mut read = || -> Result<(), DbErr> {
        for [index, seq, timestamp_ns] in KNOWN_COLUMNS.read(engine, &rows)? {
            let (place, key) = wanted[index.number::<usize>()?];
            let stored = (Seq(seq.number()?), timestamp_ns.number()?);
            loaded[place].0.known.insert(key, stored);
        }
        Ok(())
    };
    read().map_err(|error| transaction.database.error(error))?;
    wanted.retain(|(place, key)| !loaded[*place].0.known.contains_key(key));
    let key_of = |(place, key): &(usize, MessageKey)| ((imports[*place].slot, imports[*place].key), key.0);
    let keys = Vec::from_iter(wanted.iter().map(key_of));
    for ((place, key), entry) in wanted
        .into_iter()
        .zip(log::packed_by_key(transaction, &keys).await?)
    {
        let known = &mut loaded[place].0.known;
        known.extend(entry.map(|entry| (key, (entry.seq, entry.timestamp_ns))));
    }
    Ok(())
}

async fn load_trimmed(
    transaction: &Transaction,
    imports: &[&Prepared],
    loaded: &mut [Loaded],
) -> Result<(), StoreError> {
    let keys = conversation_keys(imports, 0..imports.len());
    let query = Query::over(keys, TRIMMED.select(), || {
        format!(
            "SELECT k.place, t.up_to, COALESCE((SELECT m.timestamp_ns FROM tim_message m WHERE m.slot = t.slot \
             AND m.conversation = t.conversation AND m.lane = {LANE} AND m.seq = t.up_to + 1), \
             (SELECT b.timestamp_ns FROM tim_message_block b WHERE b.slot = t.slot \
             AND b.conversation = t.conversation ORDER BY b.last_seq LIMIT 1)) \
             FROM {keys} {join} tim_trimmed t \
             ON t.slot = k.slot AND t.conversation = k.conversation",
            keys = key_rows(transaction.engine(), &BY_CONVERSATION),
            join = join(transaction.engine()),
        )
    });
    for (index, up_to, oldest_ns) in transaction.fetch::<(usize, Seq, Option<i64>)>(query).await? {
        let found = &mut loaded[index].0;
        found.trimmed = up_to;
        found.oldest_ns = oldest_ns;
    }
    Ok(())
}

async fn load_readers(
    transaction: &Transaction,
    imports: &[&Prepared],
    loaded: &mut [Loaded],
    access: Access,
) -> Result<(), StoreError> {
    let mut wanted = BTreeSet::new();
    for (place, one) in imports.iter().enumerate() {
        for change in &one.import.changes {
            if let Change::Read { account, .. } = change {
                wanted.insert((place, transaction.database.keys().account(account)));
            }
        }
    }
    let mut keys = KeyRows::new();
    let wanted = Vec::from_iter(wanted);
    for (index, (place, account)) in wanted.iter().enumerate() {
        imports[*place].key_row(&mut keys, index).bytes(account);
    }
    let rows: Vec<(usize, Sealed, i64)> = transaction
        .fetch(member_state::query(transaction, keys, access))
        .await?;
    for (index, sealed, version) in rows {
        let (place, account) = wanted[index];
        let (id, state) = member_state::decode(&transaction.database, &imports[place].key, &account, sealed)?;
        let (found, versions) = &mut loaded[place];
        versions.readers.insert(id.account.clone(), version);
        found.readers.insert(id.account, state);
    }
    Ok(())
}
