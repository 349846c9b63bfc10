//! The additional reads and writes of a group commit in conversations between addresses.
//!
//! It reads the senders' logged host records, the headers of targets and the erasures of twins, and writes
//! signed events, records and usage. Each of these is one statement for the whole batch. A batch without such
//! a conversation runs none.

use std::collections::{BTreeSet, HashMap};

use tim_core::conversation::{KnownEvent, Submission};
use tim_core::id::{AccountId, MessageKey, Version};
use tim_federation::{
    Additions, Conversation, Erasure, HostRecord, Logged, MessageGroup, Signed, twin_group,
};

use super::load::{Loaded, Target, at, entries_by, known_entries, targets_at};
use super::{Prepared, client_key};
use crate::operations::signed_content;
use crate::sql::column::{KeyedId, RowSlot, Sealed};
use crate::sql::entity::{self, LOGGED_RECORD, SIGNED_EVENT};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::queries::Query;
use crate::sql::schema::Table;
use crate::sql::seal::place;
use crate::sql::statement::{KeyColumn, KeyRows, join, key_rows, signed};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::hosting_task;
use crate::tables::remote_usage::{self, UsageChanges};
use crate::tables::signed_event::{self, SignedRow};

const BY_KEY: [KeyColumn; 4] = [
    KeyColumn::Number("place"),
    KeyColumn::Number("slot"),
    KeyColumn::Bytes("conversation"),
    KeyColumn::Bytes("wanted"),
];

/// The bytes that each further head of a conversation adds to the rows of its events.
const HEAD_BYTES: i64 = 32;

/// The signed rows of all conversations of a batch.
#[derive(Default)]
pub(super) struct SignedWrites {
    events: Vec<entity::SignedEvent>,
    records: Vec<entity::LoggedRecord>,
    /// The groups to erase, by conversation. Without a proof, a group is erased only if it already has one.
    erasures: Vec<(RowKey, MessageGroup, Option<Erasure>)>,
    restatements: Vec<Conversation>,
    usage: UsageChanges,
}

impl SignedWrites {
    pub(super) fn add(
        &mut self,
        database: &Database,
        one: &Prepared<'_>,
        additions: Additions,
        version: Version,
    ) -> Result<(), StoreError> {
        let conversation = one.conversation;
        let version = signed(version.0);
        for (id, group, transfer) in additions.events {
            let delivery = additions.deliveries.get(&id);
            let event = SignedRow {
                slot: one.slot,
                conversation,
                event: id.0,
                group,
                transfer,
                charged_to: delivery.map(|(peer, _)| *peer),
                version,
            };
            let further_heads = delivery.map_or(0, |(_, heads)| heads.saturating_sub(1));
            self.usage.charge(&event, further_heads as i64 * HEAD_BYTES);
            self.events.push(signed_event::encode(database, &event)?);
        }
        for (address, record) in &additions.records {
            let account = database.keys().account(&address.account());
            let sealed = database.encrypt(
                place(&LOGGED_RECORD, &[&conversation, &account]),
                &record.to_stored(),
            )?;
            self.records.push(entity::LoggedRecord {
                slot: RowSlot(one.slot),
                conversation: KeyedId(conversation),
                account: KeyedId(account),
                sealed,
                version,
            });
        }
        let proven = additions.erasures.into_iter();
        let proven = proven.map(|(group, proof)| (conversation, group, Some(proof)));
        let late = additions
            .late
            .into_iter()
            .map(|group| (conversation, group, None));
        self.erasures.extend(proven.chain(late));
        self.restatements.extend(additions.restate);
        Ok(())
    }
}

/// Returns the events that a submission may erase, edit or react to. A local one names only a `mid`.
fn targets(submission: &Submission, known: &[KnownEvent]) -> Vec<MessageKey> {
    if let Some((_, header)) = submission.event() {
        return header.target.iter().map(|target| target.id).collect();
    }
    let mid = submission.operation.target();
    let candidates = known.iter().filter(|known| Some(known.event.mid) == mid);
    candidates.map(|known| known.event.id).collect()
}

/// Reads the state that admission needs of the stored conversations between addresses, by their index in the
/// batch.
#[tim_macros::boxed]
pub(super) async fn logged(
    transaction: &Transaction,
    prepared: &[Prepared<'_>],
    loaded: &Loaded,
) -> Result<HashMap<usize, Logged>, StoreError> {
    let database = &transaction.database;
    let mut senders = KeyRows::new();
    let mut events = KeyRows::new();
    let mut groups = KeyRows::new();
    let is_stored = |(index, _): &(usize, &Prepared<'_>)| loaded.signed.contains(index);
    for (index, one) in prepared.iter().enumerate().filter(is_stored) {
        let add = |keys: &mut KeyRows, wanted: &RowKey| {
            let row = keys.row().number(index as i64).number(i64::from(one.slot.0));
            row.bytes(&one.conversation).bytes(wanted);
        };
        let submissions = || one.batch.submissions.iter();
        let accounts: BTreeSet<&AccountId> = submissions().map(|one| &one.sender).collect();
        for account in accounts {
            add(&mut senders, &database.keys().account(account));
        }
        let known = at(&loaded.events, index);
        let ids: BTreeSet<MessageKey> = submissions().flat_map(|one| targets(one, known)).collect();
        for id in ids {
            add(&mut events, &id.0);
        }
        for group in submissions().filter_map(|one| twin_group(one)) {
            add(&mut groups, &group);
        }
    }
    let mut logged: HashMap<usize, Logged> = HashMap::new();
    let records = signed_query(transaction, &LOGGED_RECORD, "t.account, t.sealed", senders);
    for (index, account, sealed) in transaction.fetch::<(usize, RowKey, Sealed)>(records).await? {
        let keys = [&prepared[index].conversation, &account];
        let stored: Vec<u8> = database.decrypt(place(&LOGGED_RECORD, &keys), sealed)?;
        let record = Signed::<HostRecord>::from_stored(&stored);
        let record = record.map_err(|_| database.undecodable(&LOGGED_RECORD))?;
        logged
            .entry(index)
            .or_default()
            .records
            .insert(record.address, record);
    }
    let headers = signed_query(transaction, &SIGNED_EVENT, "t.event, t.message, t.header", events);
    for (index, columns) in transaction.fetch::<(usize, _)>(headers).await? {
        let conversation = &prepared[index].conversation;
        let (id, _, header) = signed_event::decode_header(database, conversation, columns)?;
        logged
            .entry(index)
            .or_default()
            .headers
            .insert(MessageKey(id), header);
    }
    for (index, group) in transaction.fetch(erased_query(transaction, groups)).await? {
        logged.entry(index).or_default().erased.insert(group);
    }
    Ok(logged)
}

/// Adds the twins of those logged targets that are not stored as messages, because they are void or erased.
#[tim_macros::boxed]
pub(super) async fn load_twins(
    transaction: &Transaction,
    prepared: &[Prepared<'_>],
    logged: &HashMap<usize, Logged>,
    (loaded, targets): (&mut Loaded, &mut HashMap<usize, Vec<Target>>),
) -> Result<(), StoreError> {
    let mut keys = KeyRows::new();
    for (&index, logged) in logged {
        for message in logged.twin_lookups() {
            let is_loaded = at(targets, index)
                .iter()
                .any(|one| one.known.is_resent_by(&message));
            if let Some(client_key) = client_key(&transaction.database, &message).filter(|_| !is_loaded) {
                let row = keys.row().number(index as i64);
                row.bytes(&prepared[index].conversation).bytes(&client_key);
            }
        }
    }
    let rows = transaction
        .rows_found(entries_by(transaction, "m.client_key", keys))
        .await?;
    let mut wanted = Vec::new();
    for (index, twins) in known_entries(transaction, prepared, &rows).await? {
        wanted.extend(twins.iter().map(|twin| (index, twin.seq)));
        loaded.known.entry(index).or_default().extend(twins);
    }
    for (index, target) in targets_at(transaction, prepared, &wanted).await? {
        targets.entry(index).or_default().push(target);
    }
    Ok(())
}

/// Selects `k.place` and `k.wanted` of the groups that have a proof of erasure.
fn erased_query(transaction: &Transaction, groups: KeyRows) -> Option<Query> {
    Query::over(groups, SIGNED_EVENT.select(), || {
        format!(
            "SELECT k.place, k.wanted FROM {keys} WHERE (SELECT t.erased FROM tim_signed_event t \
             WHERE t.message = k.wanted AND t.conversation = k.conversation AND t.erased = 1 LIMIT 1) = 1",
            keys = key_rows(transaction.engine(), &BY_KEY),
        )
    })
}

/// Selects `k.place` and `columns` by key rows of the index and the table's primary key.
fn signed_query(
    transaction: &Transaction,
    table: &'static Table,
    columns: &str,
    keys: KeyRows,
) -> Option<Query> {
    let engine = transaction.engine();
    Query::over(keys, table.select(), || {
        format!(
            "SELECT k.place, {columns} FROM {keys} {join} {name} t \
             ON t.slot = k.slot AND t.conversation = k.conversation AND t.{last} = k.wanted",
            keys = key_rows(engine, &BY_KEY),
            join = join(engine),
            name = table.name,
            last = table.columns[2].name,
        )
    })
}

#[tim_macros::boxed]
pub(super) async fn write_signed(
    transaction: &mut Transaction,
    mut writes: SignedWrites,
) -> Result<(), StoreError> {
    transaction.insert_new(writes.events).await?;
    transaction.upsert(writes.records).await?;
    for (conversation, group, proof) in writes.erasures {
        let proof = match proof {
            None => signed_event::proof_of_erasure(transaction, &conversation, &group).await?,
            proof => proof,
        };
        if let Some(proof) = proof {
            signed_content::erase_bodies(transaction, &conversation, &group, proof, &mut writes.usage)
                .await?;
        }
    }
    Box::pin(remote_usage::write(transaction, writes.usage)).await?;
    for conversation in writes.restatements {
        hosting_task::queue_restatement(transaction, conversation).await?;
    }
    Ok(())
}
