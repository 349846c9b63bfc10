//! Commits ordinary messages to PostgreSQL without reading their conversations first.
//!
//! The decision is made on the cached state. The commit then moves each head, if the row still equals that
//! state. A changed row or a duplicate fails the whole transaction, whose next attempt reads.
//!
//! That row also confirms a room and its members, because whatever changes them raises its version.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use tim_core::conversation::{
    ConversationOutcome, ConversationState, Decision, Found, Operation, RoomMember, RoomOperation,
    Submission, Verdict, concerned, decide,
};

use super::write::{Writes, stored_relations, write_behind_heads};
use super::{AppendTime, Outcomes, Prepared, commit_in};
use crate::sql::arrays;
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::conditional::ConditionalUpdate;
use crate::sql::entity::CONVERSATION;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::model::{Cells as _, cells, columns};
use crate::sql::state_cache::Cached;
use crate::sql::statement::KeyRows;
use crate::sql::transaction::Transaction;
use crate::tables::room;

columns! {
    /// A conversation's cached row, and its new head.
    struct HeadMove {
        slot: RowSlot,
        conversation: KeyedId,
        version: i64,
        head: i64,
        last_timestamp_ns: i64,
        relations: i16,
        new_head: i64,
        new_timestamp_ns: i64,
    }
}

/// Compares the whole row: after a failover that lost commits, a version can stand for another state.
static MOVE_HEADS: ConditionalUpdate = ConditionalUpdate {
    table: &CONVERSATION,
    columns: HeadMove::COLUMNS,
    assignments: "version = k.version + 1, head = k.new_head, last_timestamp_ns = k.new_timestamp_ns",
    condition: "t.version = k.version AND t.head = k.head AND t.last_timestamp_ns = k.last_timestamp_ns \
        AND t.relations = k.relations",
};

columns! {
    /// The key of a message that was sent by REST with the same client ID. A unique index catches every other
    /// duplicate.
    struct IdKey {
        conversation: KeyedId,
        client_key: KeyedId,
    }
}

/// A duplicate that commits after the statement's snapshot has raised the version. The subqueries are scalar,
/// because PostgreSQL may run `EXISTS` by hashing the whole table.
static TEXT: LazyLock<String> = LazyLock::new(|| {
    MOVE_HEADS.text(&format!(
        " AND (SELECT count((SELECT 1 FROM tim_message m \
         WHERE m.conversation = e.conversation AND m.client_key = e.client_key)) FROM ({}) AS e) = 0",
        arrays::select(IdKey::COLUMNS),
    ))
});

/// A decision that holds if the cached state is current.
struct Tentative {
    index: usize,
    before: ConversationState,
    after: ConversationState,
    senders: Vec<RoomMember>,
    verdicts: Vec<Verdict>,
}

impl Tentative {
    fn row(&self, one: &Prepared<'_>) -> HeadMove {
        let Self { before, after, .. } = self;
        HeadMove {
            slot: RowSlot(one.slot),
            conversation: KeyedId(one.conversation),
            version: before.version.0.cast_signed(),
            head: before.head.0.cast_signed(),
            last_timestamp_ns: before.last_timestamp_ns,
            relations: stored_relations(before),
            new_head: after.head.0.cast_signed(),
            new_timestamp_ns: after.last_timestamp_ns,
        }
    }
}

/// Whether storing it changes nothing but the head of its conversation.
fn is_ordinary(submission: &Submission) -> bool {
    use Operation::{Application, Message, Room, System};
    matches!(
        submission.operation,
        Message | Application | System | Room(RoomOperation::Message | RoomOperation::Application)
    ) && submission.replicated.is_none()
        && submission.federated.is_none()
}

/// Never rejects, because only the database can show that a message is not a retry of a stored one.
fn decide_on_cache(index: usize, one: &Prepared<'_>, cached: Cached, now: AppendTime) -> Option<Tentative> {
    let Cached {
        state: before,
        senders,
    } = cached;
    let found = Found {
        members: &senders,
        ..Found::default()
    };
    let is_stored = |verdict: &Verdict| matches!(verdict, Verdict::Store { .. });
    match decide(&before, found, one.batch, now.wall_ns) {
        Decision::Apply {
            verdicts,
            state: after,
            members,
            changed: true,
            ..
        } if members.is_empty() && verdicts.iter().all(is_stored) => Some(Tentative {
            index,
            before,
            after,
            senders,
            verdicts,
        }),
        _ => None,
    }
}

/// Stores the batches that the cache can decide, and the others through `append::commit_in`.
pub(super) async fn commit_cached(
    transaction: &mut Transaction,
    prepared: &[Prepared<'_>],
    now: AppendTime,
) -> Result<Outcomes, StoreError> {
    let decisions = decide_cached(transaction, prepared, now).await?;
    if decisions.is_empty() {
        return commit_in(transaction, prepared, now).await;
    }
    let mut decided = vec![None; prepared.len()];
    let mut writes = Writes::default();
    let mut states = Vec::with_capacity(prepared.len());
    let cached = decisions.len();
    let heads: Vec<HeadMove> = decisions
        .iter()
        .map(|decision| decision.row(&prepared[decision.index]))
        .collect();
    let mut id_keys = Vec::new();
    for Tentative {
        index,
        before,
        after,
        senders,
        verdicts,
    } in decisions
    {
        let database = &transaction.database;
        let one = &prepared[index];
        for key in one.messages.iter().filter_map(|message| message.id_key) {
            id_keys.push(IdKey {
                conversation: KeyedId(one.conversation),
                client_key: KeyedId(key),
            });
        }
        writes.add(database, one, &verdicts, &after, Some(&before))?;
        writes.announce(database, one, &verdicts, &after)?;
        let decision = (verdicts.as_slice(), &after);
        writes.notices.add(database, one.batch, decision, now.wall_ns)?;
        decided[index] = Some(ConversationOutcome::Done {
            verdicts,
            version: after.version,
            cursors: Vec::new(),
        });
        states.push((
            one.batch.conversation,
            Cached {
                state: after,
                senders,
            },
        ));
    }
    let others = prepared.iter().zip(&decided).filter(|(_, done)| done.is_none());
    let others: Vec<Prepared<'_>> = others.map(|(one, _)| one.clone()).collect();
    let mut loaded = Vec::new().into_iter();
    if !others.is_empty() {
        let others = commit_in(transaction, &others, now).await?;
        states.extend(others.states);
        loaded = others.outcomes.into_iter();
    }
    transaction.guard_writes();
    let id_keys = arrays::values(IdKey::COLUMNS, cells(id_keys));
    transaction
        .update_all((&MOVE_HEADS, &TEXT), cells(heads), id_keys)
        .await?;
    write_behind_heads(transaction, writes).await?;
    let outcomes = decided
        .into_iter()
        .filter_map(|done| done.or_else(|| loaded.next()));
    Ok(Outcomes {
        outcomes: outcomes.collect(),
        changed: true,
        states,
        cached,
    })
}

/// Returns the cached state of each batch of ordinary messages, and reads the rows of a room's new senders.
/// They need no lock: if they are newer than the state, the head does not move.
async fn cached_states(
    transaction: &mut Transaction,
    prepared: &[Prepared<'_>],
) -> Result<Vec<Option<Cached>>, StoreError> {
    // A retry reads, because the cache may have failed the first attempt.
    let cache = transaction.database.state_cache();
    let Some(cache) = cache.filter(|_| transaction.may_assume_fences) else {
        return Ok(Vec::new());
    };
    let now = transaction.database.inner.shared.now();
    let mut states = Vec::with_capacity(prepared.len());
    let mut keys = KeyRows::new();
    for (index, one) in prepared.iter().enumerate() {
        let submissions = || one.batch.submissions.iter();
        let conversation = &one.batch.conversation;
        let cached = cache
            .take(conversation, transaction.rewind_epoch())
            .filter(|_| !one.batch.is_claim() && submissions().all(|submission| is_ordinary(submission)))
            .filter(|_| !cache.is_isolated(conversation, now));
        if let Some(Cached { senders, .. }) = cached.as_ref().filter(|cached| cached.state.room.is_some()) {
            let mut missing: BTreeSet<_> = submissions()
                .flat_map(|submission| concerned(submission))
                .collect();
            missing.retain(|account| senders.iter().all(|known| known.account != *account));
            for account in missing {
                let row = keys.row().number(index as i64).number(one.slot.0.into());
                row.bytes(&one.conversation)
                    .bytes(&transaction.database.keys().account(&account));
            }
        }
        states.push(cached);
    }
    if !keys.is_empty() {
        let uses: Vec<_> = prepared.iter().map(|one| (one.slot, one.batch.epoch)).collect();
        transaction.admit(&uses, Access::Write).await?;
    }
    for (index, member) in room::members_by(transaction, keys, |index| prepared[index].conversation).await? {
        if let Some(cached) = &mut states[index] {
            cached.senders.push(member);
        }
    }
    Ok(states)
}

/// Returns the decisions that the cache allows, and takes their fences.
async fn decide_cached(
    transaction: &mut Transaction,
    prepared: &[Prepared<'_>],
    now: AppendTime,
) -> Result<Vec<Tentative>, StoreError> {
    let cached = cached_states(transaction, prepared)
        .await?
        .into_iter()
        .enumerate();
    let decide =
        |(index, cached): (usize, Option<Cached>)| decide_on_cache(index, &prepared[index], cached?, now);
    let mut decisions: Vec<Tentative> = cached.filter_map(decide).collect();
    if decisions.is_empty() {
        return Ok(decisions);
    }
    let uses: Vec<_> = prepared.iter().map(|one| (one.slot, one.batch.epoch)).collect();
    let admitted = transaction.admit(&uses, Access::Write).await?;
    #[cfg(feature = "planted-bugs")]
    let admitted = transaction
        .database
        .planted_admission(crate::sql::planted::PlantedBug::SkipCommitFence, admitted);
    decisions.retain(|decision| admitted[decision.index].is_ok());
    Ok(decisions)
}

/// Returns whether an outcome shows why a commit from the cache would have failed.
pub(super) fn explains_abort(outcome: &ConversationOutcome) -> bool {
    match outcome {
        ConversationOutcome::Done { verdicts, .. } => verdicts
            .iter()
            .any(|verdict| matches!(verdict, Verdict::Known(_))),
        ConversationOutcome::Conflict { .. } => true,
        ConversationOutcome::Fenced(_) => false,
    }
}
