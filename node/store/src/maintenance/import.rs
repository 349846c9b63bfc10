//! The transaction of a bulk import: locks conversations, decides their changes and inserts their messages.
//!
//! It takes the locks of a group commit and raises the version, so a home that holds the conversation reloads
//! it. It writes no outbox event and no push notice.

mod compare;
mod load;

use std::sync::Arc;

use bytes::Bytes;
use tim_core::conversation::import::{Change, Decision, Numbered, Rules, Runs, Verdict, decide};
use tim_core::conversation::{ConversationState, Entry};
use tim_core::id::{AccountId, ContentHash, ConversationId, Epoch, MessageKey, Mid, Slot};
use tim_core::journal::{Kind, Record};
use tim_core::placement;
use tracing::Instrument;

use crate::sql::admit::Admitted;
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::index_row::IndexRow;
use crate::sql::invalidations::CONVERSATION_KINDS;
use crate::sql::keys::RowKey;
use crate::sql::read::archived_flag;
use crate::sql::schema::{LANE, ROOM_RELATIONS};
use crate::sql::statement::KeyRows;
use crate::sql::store::{Database, Store};
use crate::sql::transaction::Transaction;
use crate::tables::annotation::{self, AnnotationRow};
use crate::tables::ids::MemberStateId;
use crate::tables::{account_index, member_state, message, room, segment};
use load::{Versions, load_imports};

pub use compare::{
    GAP_MESSAGES_MAX, Gap, count_outside_history, imported_within, is_outside_history, newest_friend_request,
};

/// Messages that are encrypted before other tasks get a turn.
const MESSAGES_PER_TURN: usize = 64;

/// The changes to one conversation. Each account's list must already hold the conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConversationImport {
    pub conversation: ConversationId,
    pub changes: Vec<Change>,
}

/// How [`commit`] runs.
#[derive(Debug, Clone, Copy)]
pub struct ImportOptions {
    pub rules: Rules,
    /// Without it, nothing is locked or written.
    pub writes: bool,
    /// Returns a body as a reply to a message. The store does not know the format of bodies.
    pub quote: fn(&Bytes, Mid) -> Bytes,
    /// Returns whether a stored body has the content of a record's.
    pub is_same: fn(&Bytes, &Bytes) -> bool,
}

/// A conversation's changes with the parts that every attempt reuses.
struct Prepared {
    import: Arc<ConversationImport>,
    slot: Slot,
    epoch: Epoch,
    key: RowKey,
    /// For each change, its encrypted message. That is done before any lock is taken, unless the message is a
    /// reply.
    sealed: Vec<Option<Vec<u8>>>,
}

impl Prepared {
    /// Begins a key row of `place`, `slot` and `conversation`.
    fn key_row<'k>(&self, keys: &'k mut KeyRows, place: usize) -> &'k mut KeyRows {
        let row = keys.row().number(place as i64);
        row.number(self.slot.0.into()).bytes(&self.key)
    }
}

/// The rows of all conversations, grouped by statement.
#[derive(Default)]
struct Writes {
    new_conversations: Vec<entity::Conversation>,
    conversations: Vec<entity::Conversation>,
    messages: Vec<entity::Message>,
    annotations: Vec<AnnotationRow>,
    segments: Vec<entity::SegmentAccount>,
    rooms: Vec<entity::Room>,
    indexed: Vec<IndexRow>,
    members: Vec<entity::RoomMember>,
    new_readers: Vec<entity::MemberState>,
    readers: Vec<entity::MemberState>,
}

/// Returns the key of the message that has an ID in an import's source. It is the same after a key rotation
/// or a restore.
#[must_use]
pub fn key(store: &Store, conversation: &ConversationId, source_id: &str) -> MessageKey {
    MessageKey::imported(
        store.shared.keys.imported_message(conversation, source_id),
        source_id,
    )
}

/// Returns the secret bytes from which the ID of a room derives that an import names.
#[must_use]
pub fn room_seed(store: &Store, name: &str, domain: &str) -> [u8; 8] {
    let hash = store.shared.keys.imported_room(name, domain);
    std::array::from_fn(|index| hash[index])
}

/// Decides and stores the changes of distinct conversations in one transaction. Returns one verdict per
/// change. Safe to repeat.
pub async fn commit(
    database: &Database,
    imports: &[(Arc<ConversationImport>, Epoch)],
    options: ImportOptions,
) -> Result<Vec<Admitted<Vec<Verdict>>>, StoreError> {
    let mut prepared = Vec::with_capacity(imports.len());
    let mut count = 0_usize;
    for (import, epoch) in imports {
        let key = database.keys().conversation(&import.conversation);
        let mut sealed = Vec::with_capacity(import.changes.len());
        for change in &import.changes {
            sealed.push(match change {
                Change::Message {
                    entry,
                    reply_to: None,
                    ..
                } if options.writes => Some(database.seal_decided(&key, entry, ContentHash::default())?),
                _ => None,
            });
            count += 1;
            if count.is_multiple_of(MESSAGES_PER_TURN) {
                tokio::task::yield_now().await;
            }
        }
        prepared.push(Prepared {
            import: Arc::clone(import),
            slot: placement::slot(&import.conversation.0),
            epoch: *epoch,
            key,
            sealed,
        });
    }
    let span = tracing::info_span!(
        "tim.import transaction",
        tim.database.name = database.name().as_str(),
        messaging.batch.message_count = count,
    );
    let prepared = &prepared[..];
    let options = &options;
    database
        .transact(options.access(), async |transaction| {
            commit_in(transaction, prepared, *options).await
        })
        .instrument(span)
        .await
}

/// Returns a conversation's runs of imported messages.
#[tim_macros::boxed]
pub async fn runs(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
) -> Result<Runs, StoreError> {
    database
        .read(async |transaction| runs_in(transaction, epoch, conversation).await)
        .await
}

impl ImportOptions {
    fn access(self) -> Access {
        if self.writes { Access::Write } else { Access::Read }
    }
}

async fn runs_in(
    transaction: &mut Transaction,
    epoch: Epoch,
    id: &ConversationId,
) -> Result<Runs, StoreError> {
    transaction.admit_one(&id.0, epoch, Access::Read).await?;
    message::imported_runs(transaction, id).await
}

async fn commit_in(
    transaction: &mut Transaction,
    prepared: &[Prepared],
    options: ImportOptions,
) -> Result<Vec<Admitted<Vec<Verdict>>>, StoreError> {
    let uses: Vec<_> = prepared.iter().map(|one| (one.slot, one.epoch)).collect();
    let admitted = transaction.admit(&uses, options.access()).await?;
    let mut order: Vec<usize> = (0..prepared.len())
        .filter(|index| admitted[*index].is_ok())
        .collect();
    order.sort_unstable_by_key(|index| (prepared[*index].slot, prepared[*index].key));
    let ordered: Vec<&Prepared> = order.iter().map(|index| &prepared[*index]).collect();
    let loaded = load_imports(transaction, &ordered, options).await?;
    let mut results: Vec<Admitted<Vec<Verdict>>> = Vec::with_capacity(admitted.len());
    results.extend(admitted.into_iter().map(|admitted| admitted.map(|()| Vec::new())));
    let mut writes = Writes::default();
    for (index, (found, versions)) in order.into_iter().zip(loaded) {
        let one = &prepared[index];
        let before = found.state.clone();
        let decision = decide(found, &one.import.changes, options.rules);
        if options.writes {
            writes.add(
                &transaction.database,
                (one, options),
                (&before, &versions),
                &decision,
            )?;
            writes.add_annotations(&transaction.database, one, (&before, &versions), &decision);
            report(
                transaction.written.report(CONVERSATION_KINDS),
                one.import.conversation,
                &decision,
            );
        }
        results[index] = Ok(decision.verdicts);
    }
    // An absent row cannot be locked. If another transaction has created it meanwhile, this one is retried.
    transaction.insert_new(writes.new_conversations).await?;
    transaction.upsert(writes.conversations).await?;
    transaction.insert_new(writes.messages).await?;
    annotation::write_growing(transaction, writes.annotations).await?;
    transaction.insert_absent(writes.segments).await?;
    transaction.upsert(writes.rooms).await?;
    account_index::write_subjects(transaction, writes.indexed).await?;
    transaction.upsert(writes.members).await?;
    transaction.insert_new(writes.new_readers).await?;
    transaction.upsert(writes.readers).await?;
    Ok(results)
}

impl Writes {
    fn add_annotations(
        &mut self,
        database: &Database,
        one: &Prepared,
        (before, versions): (&ConversationState, &Versions),
        decision: &Decision,
    ) {
        for (seq, annotations) in &decision.annotations {
            for account in annotations.reactions.keys() {
                let row = segment::reaction_row(database, (one.slot, one.key), account, *seq, before);
                self.segments.extend(row);
            }
            self.annotations.push(AnnotationRow {
                slot: one.slot,
                conversation: one.key,
                seq: *seq,
                annotations: annotations.clone(),
                separate: versions.separate.get(seq).cloned().unwrap_or_default(),
                version: versions.annotations.get(seq).copied().unwrap_or(0),
            });
        }
    }

    fn add(
        &mut self,
        database: &Database,
        (one, options): (&Prepared, ImportOptions),
        (before, versions): (&ConversationState, &Versions),
        decision: &Decision,
    ) -> Result<(), StoreError> {
        for (account, state) in &decision.readers {
            let id = MemberStateId {
                conversation: one.import.conversation,
                account: account.clone(),
            };
            let keys = [one.key, database.keys().account(account)];
            let stored = versions.readers.get(account);
            let row = member_state::row(
                database,
                (&id, &keys),
                *state,
                stored.map_or(1, |version| version + 1),
            )?;
            match stored {
                Some(_) => self.readers.push(row),
                None => self.new_readers.push(row),
            }
        }
        let Some(state) = &decision.state else {
            return Ok(());
        };
        let version = state.version.0.cast_signed();
        let relations = match state.room {
            Some(_) => ROOM_RELATIONS | archived_flag(state),
            None => i16::from(state.relations.to_byte()),
        };
        let row = entity::Conversation {
            slot: RowSlot(one.slot),
            conversation: KeyedId(one.key),
            head: state.head.0.cast_signed(),
            last_timestamp_ns: state.last_timestamp_ns,
            relations,
            version,
        };
        if versions.has_row {
            self.conversations.push(row);
        } else {
            self.new_conversations.push(row);
        }
        if let Some(room) = state.room.as_ref().filter(|_| state.room != before.room) {
            self.rooms
                .push(room::row(database, one.slot, &one.key, room, version)?);
            let indexed = IndexRow::of_room((one.slot, one.key), before.room.as_deref(), room, version);
            self.indexed.extend(indexed);
        }
        for member in &decision.members {
            self.members
                .push(room::member_row(database, one.slot, &one.key, member, version)?);
        }
        for numbered in &decision.messages {
            if let Change::Message { entry, .. } = &one.import.changes[numbered.index] {
                let sealed = match &one.sealed[numbered.index] {
                    Some(sealed) => sealed.clone(),
                    None => database.seal_decided(
                        &one.key,
                        &reply(entry, numbered, options),
                        ContentHash::default(),
                    )?,
                };
                self.messages
                    .push(message_row(one, (entry, numbered), sealed, version));
            }
        }
        Ok(())
    }
}

/// Only accounts with unread messages, and a room's new and former members, get a head.
fn report(record: &mut Record, conversation: ConversationId, decision: &Decision) {
    if decision.state.is_some() || !decision.readers.is_empty() {
        record.invalidate(Kind::Activity, &conversation.0);
    }
    for (account, state) in &decision.readers {
        let unread = state.unread_import;
        record.add_delivery(
            conversation,
            unread.until,
            (unread.after < unread.until).then_some(account),
        );
    }
    if let Some(state) = &decision.state {
        record.invalidate(Kind::Membership, &conversation.0);
        let accounts = decision.members.iter().map(|member| &member.account);
        record.add_delivery(
            conversation,
            state.head,
            accounts.filter(|account| **account != AccountId::system()),
        );
    }
}

/// A reply to a message that is not stored becomes an ordinary message.
fn reply(entry: &Entry, numbered: &Numbered, options: ImportOptions) -> Entry {
    let mut entry = entry.clone();
    if let Some(seq) = numbered.quotes {
        entry.body = (options.quote)(&entry.body, seq.into());
    }
    entry
}

fn message_row(
    one: &Prepared,
    (entry, numbered): (&Entry, &Numbered),
    sealed: Vec<u8>,
    version: i64,
) -> entity::Message {
    entity::Message {
        slot: RowSlot(one.slot),
        conversation: KeyedId(one.key),
        lane: LANE,
        seq: numbered.seq.0.cast_signed(),
        message: KeyedId(entry.key.0),
        client_key: None,
        kind: entry.kind.to_code(),
        timestamp_ns: numbered.timestamp_ns,
        sealed,
        version,
    }
}
