//! Changes many member states in one transaction, for local requests and for other data centres.

use std::collections::{BTreeMap, HashMap};

use sea_orm::QueryResult;
use tim_catalogue::Cause;
use tim_core::conversation::{MemberState, MemberStateChange, Replica, VersionVector};
use tim_core::id::{DataCenterNumber, Epoch, Mid, Seq, Slot};
use tim_core::journal::{Invalidation, Kind, Target, member_key};
use tim_core::placement;

use super::position::read_position;
use super::{decode, query, row, wanted_state};
use crate::sql::admit::{Admitted, BY_CONVERSATION, BY_MEMBER, Wanted};
use crate::sql::column::Sealed;
use crate::sql::decode::{Skip, from_columns};
use crate::sql::dsn::Engine;
use crate::sql::entity::{CONVERSATION, MEMBER_STATE};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::queries::Query;
use crate::sql::read::StoredRelations;
use crate::sql::statement::{KeyRows, join, key_rows};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::sql::withdrawal::Withdrawal;
use crate::tables::ids::MemberStateId;
use crate::tables::owed::{self, Subject};
use crate::tables::replica;

/// The result of changing a member state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "the other variants are rare")]
pub enum MemberStateOutcome {
    /// The change is durable. If the two states are equal, nothing was written.
    Applied {
        /// The state before the change.
        before: MemberState,
        /// The state after it.
        after: MemberState,
        /// The read position to report, if the change has marked further messages as read.
        receipt: Option<Mid>,
    },
    /// The conversation has never had an entry. Nothing was written.
    NoConversation,
    /// A position lies beyond the conversation's newest entry. Nothing was written.
    BeyondNewest,
    /// The stored state cannot be decrypted or decoded. Nothing was written.
    Unreadable(&'static Cause),
}

/// The end of a conversation's log.
#[derive(Debug, Clone, Copy)]
struct Newest {
    head: Seq,
    timestamp_ns: i64,
    is_replicated: bool,
    is_room: bool,
}

from_columns! {
    Newest: |(head, timestamp_ns, relations)| as (Seq, i64, StoredRelations) =>
        Newest { head, timestamp_ns, is_replicated: relations.is_replicated, is_room: relations.is_room() };
}

impl Newest {
    /// Returns whether every future message gets a higher `mid` than this one.
    fn covers(self, mid: Mid) -> bool {
        match mid.as_seq() {
            Some(seq) => seq <= self.head,
            None => mid <= Mid::MAX && self.is_replicated && mid.timestamp_ns() <= self.timestamp_ns,
        }
    }
}

/// An update to one state.
#[derive(Debug, Clone, Copy)]
#[allow(clippy::large_enum_variant, reason = "it lives for one transaction")]
enum Update {
    /// A request, and the time in Unix milliseconds.
    Local(MemberStateChange, i64),
    Foreign(MemberState),
}

impl Update {
    fn apply(
        self,
        before: MemberState,
        newest: Option<Newest>,
        arrived: VersionVector,
    ) -> MemberStateOutcome {
        let after = match (self, newest) {
            // It may arrive before the events that it refers to.
            (Self::Foreign(state), _) => before.merge(state),
            (Self::Local(..), None) => return MemberStateOutcome::NoConversation,
            (Self::Local(change, now_ms), Some(newest)) => {
                let is_beyond =
                    |mid: Option<Mid>, held: Mid| mid.is_some_and(|mid| mid > held && !newest.covers(mid));
                if is_beyond(change.read, before.read)
                    || is_beyond(change.clear, before.cleared.end())
                    || is_beyond(change.hide, before.hidden.end())
                {
                    return MemberStateOutcome::BeyondNewest;
                }
                before.changed_by(change, arrived, newest.timestamp_ns, now_ms)
            }
        };
        let receipt = ((before.read, before.seen) != (after.read, after.seen)).then_some(after.read);
        MemberStateOutcome::Applied {
            before,
            after,
            receipt,
        }
    }
}

pub(crate) struct Item<'a> {
    id: &'a MemberStateId,
    wanted: Wanted<2>,
    update: Update,
}

impl Item<'_> {
    pub(crate) fn slot_and_epoch(&self) -> (Slot, Epoch) {
        (self.wanted.slot, self.wanted.epoch)
    }

    /// In a room, no other member's summary covers the state.
    fn invalidation(&self, newest: Option<Newest>) -> Invalidation {
        let mut key = placement::hash(&self.id.conversation.0);
        if newest.is_some_and(|newest| newest.is_room) {
            key = member_key(key, placement::hash(self.id.account.as_bytes()));
        }
        Invalidation {
            kind: Kind::Activity,
            target: Target::Key(key),
        }
    }
}

/// A state and its stored version, which is 0 without a row.
type Held = (MemberState, i64);

pub(crate) fn local_items<'a>(
    database: &Database,
    changes: &'a [((MemberStateId, MemberStateChange), Epoch)],
    now_ms: i64,
) -> Vec<Item<'a>> {
    let items = changes.iter().map(|((id, change), epoch)| Item {
        id,
        wanted: wanted_state(database, id, *epoch),
        update: Update::Local(*change, now_ms),
    });
    items.collect()
}

/// Merges states from the peer `from`. Only a state that changes becomes owed to the other peers, so relaying
/// ends. Safe to repeat.
#[tim_macros::boxed]
pub async fn merge(
    database: &Database,
    from: DataCenterNumber,
    states: &[((MemberStateId, MemberState), Epoch)],
) -> Result<Vec<Admitted<MemberStateOutcome>>, StoreError> {
    let items = states.iter().map(|((id, state), epoch)| Item {
        id,
        wanted: wanted_state(database, id, *epoch),
        update: Update::Foreign(*state),
    });
    merge_items(database, &items.collect::<Vec<_>>(), from).await
}

/// Returns the events that a local read position covers if it is late enough.
fn arrived(database: &Database, replica: Option<&Replica>, newest: Option<Newest>) -> VersionVector {
    let arrived = replica.map_or(VersionVector::up_to(Mid::MAX), |replica| replica.arrived);
    match database.own_origin().zip(newest) {
        Some((own, newest)) => arrived.with_own(own, newest.timestamp_ns),
        None => arrived,
    }
}

async fn merge_items(
    database: &Database,
    items: &[Item<'_>],
    from: DataCenterNumber,
) -> Result<Vec<Admitted<MemberStateOutcome>>, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            apply_in(transaction, items, Some(from)).await
        })
        .await
}

pub(crate) async fn apply_in(
    transaction: &mut Transaction,
    items: &[Item<'_>],
    informed: Option<DataCenterNumber>,
) -> Result<Vec<Admitted<MemberStateOutcome>>, StoreError> {
    let uses: Vec<_> = items.iter().map(Item::slot_and_epoch).collect();
    let (admitted, found) = transaction
        .admit_and_read(&uses, Access::Write, |transaction, is_read| {
            update_queries(transaction, items, is_read)
        })
        .await?;
    Box::pin(apply_to_rows(transaction, items, admitted, found, informed)).await
}

/// Applies the admitted items to the results of [`update_queries`].
pub(crate) async fn apply_to_rows(
    transaction: &mut Transaction,
    items: &[Item<'_>],
    admitted: Vec<Admitted<()>>,
    [states, conversations]: [Vec<QueryResult>; 2],
    informed: Option<DataCenterNumber>,
) -> Result<Vec<Admitted<MemberStateOutcome>>, StoreError> {
    if items.is_empty() {
        return Ok(Vec::new());
    }
    let newest: HashMap<usize, Newest> = HashMap::from_iter(transaction.database.decode_all(&conversations)?);
    let mut states: Vec<(usize, Option<(Sealed, i64)>)> = transaction.database.decode_all(&states)?;
    if reads_together(transaction, items) {
        let rows: Vec<(_, Skip<Newest>, _)> = transaction.database.decode_all(&conversations)?;
        states.extend(rows.into_iter().map(|(index, _, state)| (index, state)));
    }
    let mut held = decrypt_states(transaction, items, states);
    let replicas = replicas_for(transaction, items, &admitted).await?;
    let mut changed = BTreeMap::new();
    let mut outcomes = Vec::with_capacity(items.len());
    for (index, (item, admitted)) in items.iter().zip(admitted).enumerate() {
        let stored = held
            .entry(item.wanted.keys)
            .or_insert_with(|| Ok(Held::default()));
        let (state, version) = match stored {
            Ok(stored) => stored,
            Err(cause) => {
                outcomes.push(admitted.and(Ok(MemberStateOutcome::Unreadable(cause))));
                continue;
            }
        };
        let replica = replicas.get(&index);
        let newest = newest.get(&index).copied();
        let arrived = arrived(&transaction.database, replica, newest);
        let mut outcome = admitted.map(|()| item.update.apply(*state, newest, arrived));
        if let Ok(MemberStateOutcome::Applied {
            before,
            after,
            receipt,
        }) = &mut outcome
            && before != after
        {
            *state = *after;
            if let Some(newest) = newest.filter(|_| after.conceals_more_than(before)) {
                transaction.withdrawals.push(Withdrawal::Concealed {
                    conversation: item.id.conversation,
                    account: item.id.account.clone(),
                    newest_ns: newest.timestamp_ns,
                    state: after.concealed_through(newest.head, newest.timestamp_ns).encode(),
                });
            }
            transaction
                .written
                .report(&[Kind::Activity])
                .invalidations
                .push(item.invalidation(newest));
            changed.insert(item.wanted.keys, (item, (*after, *version)));
            if receipt.is_some() {
                let position = read_position(transaction, &item.wanted.keys[0], after, replica).await?;
                *receipt = Some(position).filter(|position| *position > Mid(0));
            }
        }
        outcomes.push(outcome);
    }
    write_rows(transaction, changed.into_values().collect(), informed).await?;
    Ok(outcomes)
}

/// Decrypts the stored states. One that fails affects only its own items.
fn decrypt_states(
    transaction: &Transaction,
    items: &[Item<'_>],
    states: Vec<(usize, Option<(Sealed, i64)>)>,
) -> HashMap<[RowKey; 2], Result<Held, &'static Cause>> {
    let mut held = HashMap::new();
    for (index, row) in states {
        let Some((sealed, version)) = row else { continue };
        let keys = items[index].wanted.keys;
        let state = match decode(&transaction.database, &keys[0], &keys[1], sealed) {
            Ok((_, state)) => Ok((state, version)),
            Err(error) => {
                tracing::warn!(code = error.cause().code, "{}", error.report());
                Err(error.cause())
            }
        };
        held.insert(keys, state);
    }
    held
}

async fn replicas_for(
    transaction: &Transaction,
    items: &[Item<'_>],
    admitted: &[Admitted<()>],
) -> Result<HashMap<usize, Replica>, StoreError> {
    let replicates = transaction.database.own_origin().is_some();
    let indexes = (0..items.len()).filter(|index| replicates && admitted[*index].is_ok());
    let wanted = indexes.map(|index| (index, items[index].wanted.slot, items[index].wanted.keys[0]));
    replica::find_many(transaction, &wanted.collect::<Vec<_>>()).await
}

/// Returns whether the states are further columns of the conversations. Only PostgreSQL can lock them alone
/// in such a join, and a foreign state may precede its conversation.
fn reads_together(transaction: &Transaction, items: &[Item<'_>]) -> bool {
    transaction.engine() == Engine::Postgres
        && items.iter().all(|item| matches!(item.update, Update::Local(..)))
}

/// Returns the queries that lock the states in key order, and that read their conversations.
pub(crate) fn update_queries(
    transaction: &Transaction,
    items: &[Item<'_>],
    is_read: &dyn Fn(usize) -> bool,
) -> [Option<Query>; 2] {
    let mut order: Vec<usize> = (0..items.len()).filter(|index| is_read(*index)).collect();
    order.sort_unstable_by_key(|index| (items[*index].wanted.slot, items[*index].wanted.keys));
    let mut states = KeyRows::new();
    let mut conversations = KeyRows::new();
    for index in order {
        let wanted = &items[index].wanted;
        let slot = i64::from(wanted.slot.0);
        let [conversation, account] = &wanted.keys;
        let row = states.row().number(index as i64).number(slot);
        row.bytes(conversation).bytes(account);
        let row = conversations.row().number(index as i64).number(slot);
        row.bytes(conversation);
    }
    if reads_together(transaction, items) {
        let text = || {
            format!(
                "SELECT k.place, c.head, c.last_timestamp_ns, c.relations, s.sealed, s.version FROM {keys} \
                 JOIN tim_conversation c ON c.slot = k.slot AND c.conversation = k.conversation \
                 LEFT JOIN LATERAL (SELECT s.sealed, s.version FROM tim_member_state s WHERE s.slot = k.slot \
                 AND s.conversation = k.conversation AND s.account = k.account LIMIT 1 FOR UPDATE) s ON true",
                keys = key_rows(transaction.engine(), &BY_MEMBER),
            )
        };
        return [None, Query::over(states, MEMBER_STATE.select(), text)];
    }
    let conversations = Query::over(conversations, CONVERSATION.select(), || {
        format!(
            "SELECT k.place, c.head, c.last_timestamp_ns, c.relations FROM {keys} {join} tim_conversation c \
             ON c.slot = k.slot AND c.conversation = k.conversation",
            keys = key_rows(transaction.engine(), &BY_CONVERSATION),
            join = join(transaction.engine()),
        )
    });
    [query(transaction, states, Access::Write), conversations]
}

async fn write_rows(
    transaction: &mut Transaction,
    changed: Vec<(&Item<'_>, Held)>,
    informed: Option<DataCenterNumber>,
) -> Result<(), StoreError> {
    let mut new = Vec::new();
    let mut existing = Vec::new();
    let mut subjects = Vec::new();
    for (item, (state, version)) in changed {
        let rows = if version == 0 { &mut new } else { &mut existing };
        let owner = (item.id, &item.wanted.keys);
        rows.push(row(&transaction.database, owner, state, version + 1)?);
        subjects.push(Subject::MemberState(item.id.clone()));
    }
    // An absent row cannot be locked. If another transaction has created it meanwhile, this one is retried.
    transaction.insert_new(new).await?;
    transaction.upsert(existing).await?;
    owed::mark_changed(transaction, &subjects, informed).await
}
