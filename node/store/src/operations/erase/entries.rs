//! Erases a deleted account's messages, one page of a conversation at a time.

use tim_catalogue::Report;
use tim_core::conversation::{ConversationState, Entry, EntryKind, EventRecord, SentMessages};
use tim_core::id::{AccountId, ConversationId, Epoch, Seq, Slot, Version};

use crate::sql::damage::Damage;
use crate::sql::entity;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::log::{self, Replacement, Rewritable, filter};
use crate::sql::param::params;
use crate::sql::schema::ROOM_RELATIONS;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::system::job::KeyCursor;
use crate::tables::deletion::Deletion;
use crate::tables::mention;
use crate::tables::segment::{self, SEGMENT};
use crate::tables::{annotation, conversation, erasure_marker, replica};

/// Reactions that one query looks up.
const REACTIONS_PER_QUERY: usize = 64;

/// What an erasure does next in a conversation.
enum Next {
    /// Completes the index, so that the next account's deletion need not read the same entries.
    Index,
    /// Nothing up to this position names the account.
    Skip(Seq),
    /// Locks the conversation, and changes the page after this position.
    Erase(Seq),
}

/// The result of one step of [`entries`].
#[derive(Debug, Default)]
pub struct ErasedPage {
    /// The position to continue at, which may be the same, or `None` at the end.
    pub next: Option<Seq>,
    /// A damaged row that it has passed over. That may hold the account's text, so the erasure is complete
    /// only once the step has been repeated without damage.
    pub damage: Option<Report>,
}

impl ErasedPage {
    fn until(next: Seq) -> Self {
        Self {
            next: Some(next),
            damage: None,
        }
    }
}

/// Erases an account from the next page of entries after `behind` that may name it. Safe to repeat.
pub async fn entries(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    deletion: &Deletion,
    behind: Seq,
) -> Result<ErasedPage, StoreError> {
    let key = database.key_of(conversation);
    let next = database.transact(Access::Read, async |transaction| {
        transaction
            .admit_one(&conversation.0, epoch, Access::Read)
            .await?;
        next_to_erase(transaction, key, deletion, behind).await
    });
    let behind = match next.await? {
        Next::Index if segment::index(database, KeyCursor(key)).await? => {
            return Ok(ErasedPage::until(behind));
        }
        Next::Index => behind,
        Next::Skip(until) => return Ok(ErasedPage::until(until)),
        Next::Erase(behind) => behind,
    };
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Write)
                .await?;
            entries_in(transaction, conversation, deletion, behind).await
        })
        .await
}

async fn next_to_erase(
    transaction: &Transaction,
    key: (Slot, RowKey),
    deletion: &Deletion,
    behind: Seq,
) -> Result<Next, StoreError> {
    let Some(log) = segment::read_log(transaction, key)
        .await?
        .filter(|log| log.has_index())
    else {
        return Ok(Next::Erase(behind));
    };
    let behind = segment::skip_segments(transaction, &log, &deletion.account, behind).await?;
    // Indexing a direct conversation now would read it twice.
    if Some(behind.0) < log.indexed || !log.is_room() {
        return Ok(Next::Erase(behind));
    }
    if log.needs_indexing() {
        return Ok(Next::Index);
    }
    // The last page always takes the lock, which ends the erasure also in a room that keeps growing.
    if let Some(until) = segment::end_of_piece(transaction, key, behind).await?
        && until.0 < log.head
        && segment::accounts_in(transaction, &log, behind.0, until.0)
            .await?
            .is_disjoint(&[deletion.account.clone(), AccountId::system()].into())
    {
        return Ok(Next::Skip(until));
    }
    Ok(Next::Erase(behind))
}

/// Ends the erasure in a locked conversation.
async fn finish_erasure(
    transaction: &mut Transaction,
    conversation: &ConversationId,
    deletion: &Deletion,
    (state, is_room): &(ConversationState, bool),
) -> Result<(), StoreError> {
    let key = transaction.database.key_of(conversation);
    if transaction.may_delete(key.0) {
        mention::unindex(transaction, key, &deletion.account).await?;
    }
    // The segment index stays for kept messages, because their tenant's erasure may still remove them.
    if deletion.sent == SentMessages::Kept {
        return Ok(());
    }
    if (*is_room || state.head.0 >= SEGMENT) && transaction.may_delete(key.0) {
        segment::unindex(transaction, key, &deletion.account).await?;
    }
    // A new version shows conversation lists that their preview may be gone. It makes the home reload the
    // conversation, so it is raised once and not for every page.
    let row = next_version(transaction, conversation, state, *is_room);
    transaction.upsert(vec![row]).await
}

pub(super) fn next_version(
    transaction: &Transaction,
    conversation: &ConversationId,
    state: &ConversationState,
    is_room: bool,
) -> entity::Conversation {
    let relations = if is_room {
        ROOM_RELATIONS
    } else {
        i16::from(state.relations.to_byte())
    };
    conversation::row(transaction, conversation, state, relations)
}

async fn entries_in(
    transaction: &mut Transaction,
    conversation: &ConversationId,
    deletion: &Deletion,
    behind: Seq,
) -> Result<ErasedPage, StoreError> {
    // This lock excludes concurrent revocations.
    let Some((state, is_room)) = conversation::lock(transaction, conversation).await? else {
        return Ok(ErasedPage::default());
    };
    let key = transaction.database.key_of(conversation);
    let Some(until) = segment::end_of_piece(transaction, key, behind).await? else {
        finish_erasure(transaction, conversation, deletion, &(state, is_room)).await?;
        return Ok(ErasedPage::default());
    };
    let mut damage = Damage::default();
    let mut changed = Vec::new();
    let mut erased = Vec::new();
    let mut erases_content = false;
    for old in log::rewritable_within(transaction, key, (behind, until)).await? {
        let seq = old.stored.seq;
        let kind = EntryKind::from_code(old.stored.code);
        let change = |entry: &Entry| entry.without_account(&deletion.account, deletion.sent, is_room);
        let replaced = replacement(transaction, key, old, state.version, change);
        if let Some(replacement) = damage.pass(replaced)?.flatten() {
            // Revokes count too, because an offline device then never receives them.
            erases_content |= kind.is_some_and(EntryKind::is_by_participant);
            changed.push(replacement);
            erased.push(seq);
        }
    }
    if erases_content {
        erasure_marker::change(transaction, &deletion.account, &[(*conversation, until)]).await?;
    }
    let mut orphans = Vec::new();
    if deletion.sent == SentMessages::Erased {
        let of = (key.0, &key.1);
        orphans = annotation::scrub(transaction, of, (behind, until), deletion, &erased, &mut damage).await?;
    }
    if !changed.is_empty() {
        replace_entries(transaction, changed).await?;
        filter::outdate(
            transaction,
            Vec::from_iter(filter::key_of(key, until, state.head)),
        )
        .await?;
    }
    erase_reactions(transaction, key, &orphans, state.version, &mut damage).await?;
    if state.replica.is_some() {
        let change = |record: &EventRecord| record.without_account(&deletion.account);
        scrub_events(transaction, conversation, (behind, until), &change, &mut damage).await?;
    }
    let page = ErasedPage {
        next: (until < state.head).then_some(until),
        damage: damage
            .report(&transaction.database, key)
            .map(|error| error.report()),
    };
    // The end of the erasure takes the account out of the index, and its repetition must find this page.
    if page.damage.is_some() {
        segment::mark_damaged(transaction, key, until).await?;
    }
    if page.next.is_none() {
        finish_erasure(transaction, conversation, deletion, &(state, is_room)).await?;
    }
    Ok(page)
}

/// Erases the reactions among the entries at `places`.
async fn erase_reactions(
    transaction: &mut Transaction,
    key: (Slot, RowKey),
    places: &[Seq],
    version: Version,
    damage: &mut Damage,
) -> Result<(), StoreError> {
    let kinds = [EntryKind::Reaction, EntryKind::RoomReaction].map(EntryKind::to_code);
    for places in places.chunks(REACTIONS_PER_QUERY) {
        let mut erased = Vec::new();
        for old in log::rewritable_at(transaction, key, places).await? {
            if kinds.contains(&old.stored.code) {
                let replaced = replacement(transaction, key, old, version, |entry| Some(entry.erased()));
                erased.extend(damage.pass(replaced)?.flatten());
            }
        }
        replace_entries(transaction, erased).await?;
    }
    Ok(())
}

/// The entries are not new, so no session has to look for them.
pub(super) async fn replace_entries(
    transaction: &mut Transaction,
    replacements: Vec<Replacement>,
) -> Result<(), StoreError> {
    transaction.written.report(&[tim_core::journal::Kind::Entries]);
    log::replace(transaction, replacements).await
}

pub(super) async fn scrub_events(
    transaction: &mut Transaction,
    conversation: &ConversationId,
    (behind, until): (Seq, Seq),
    change: &(dyn Fn(&EventRecord) -> Option<EventRecord> + Send + Sync),
    damage: &mut Damage,
) -> Result<(), StoreError> {
    let clauses = "slot = ? AND conversation = ? AND seq > ? AND seq <= ?";
    let mut values = transaction.conversation_key(conversation);
    values.extend(params![behind.0 as i64, until.0 as i64]);
    let mut changed = Vec::new();
    for row in transaction.find_where::<entity::Event>(clauses, values).await? {
        let of = (row.slot.0, &row.conversation.0);
        let record = replica::event_record(&transaction.database, of.1, (row.event.0, row.sealed));
        if let Some(left) = damage.pass(record)?.as_ref().and_then(change) {
            changed.push(replica::record_row(
                &transaction.database,
                of,
                &left,
                row.listed.0,
                row.version,
            )?);
        }
    }
    transaction.update(changed).await
}

pub(super) fn replacement(
    transaction: &Transaction,
    key: (Slot, RowKey),
    old: Rewritable,
    conversation_version: Version,
    change: impl FnOnce(&Entry) -> Option<Entry>,
) -> Result<Option<Replacement>, StoreError> {
    let (entry, content_hash) = transaction.database.hashed_entry(&key.1, old.stored)?;
    let Some(left) = change(&entry) else {
        return Ok(None);
    };
    // The hash would identify what a deleted account has sent.
    let hash = if left.sender == entry.sender {
        content_hash
    } else {
        Default::default()
    };
    let version = (conversation_version.0 as i64).max(old.version + 1);
    Replacement::new(&transaction.database, key, old.form, (&left, hash), version).map(Some)
}
