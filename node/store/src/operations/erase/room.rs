//! Removes a deleted account from a room.

use tim_core::conversation::{ConversationState, Rank, Room, RoomMember, Standing, Windows};
use tim_core::id::{AccountId, ConversationId, Epoch, RoomId, Seq, Slot};
use tim_core::placement;

use super::{change_key_epoch, scrub_replica};
use crate::operations::load;
use crate::sql::entity::{self, ROOM_MEMBER};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::index_row::IndexRow;
use crate::sql::keys::RowKey;
use crate::sql::param::param;
use crate::sql::schema::ROOM_RELATIONS;
use crate::sql::statement::KeyRows;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::outbox::{self, Departure};
use crate::tables::{account_index, conversation, room};

/// Rows that one query for a successor reads.
const PAGE_ROWS: usize = 1_000;

/// The result of [`detach_from_room`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Detached {
    /// The account has no standing in the room.
    Done,
    /// As `Done`, and the replicated room has a new founder or is cancelled. The caller submits
    /// [`tim_core::conversation::RoomOperation::Restate`]; until then a repeated call returns this again.
    Restate,
    /// The chosen successor has just left the room. Retry.
    Again,
}

/// Removes an account from a room, whatever its standing. Safe to repeat.
///
/// If it is the founder, the room passes to the longest-standing manager or else member, preferring those who
/// are not muted. Without a successor the room is cancelled. With `announce`, the webhook events are stored
/// in the same transaction. `now_ns` is the wall clock in Unix nanoseconds.
pub async fn detach_from_room(
    database: &Database,
    epoch: Epoch,
    room: &RoomId,
    account: &AccountId,
    now_ns: i64,
    announce: bool,
) -> Result<Detached, StoreError> {
    let heirs = heirs(
        database,
        epoch,
        &placement::room_conversation(room),
        account,
        now_ns / 1_000_000,
    )
    .await?;
    detach_with_successor(
        database,
        epoch,
        room,
        (account, heirs.first(), 0),
        now_ns,
        announce,
    )
    .await
}

/// Like [`detach_from_room`], with a successor that the caller has chosen among the [heirs](Self::heirs).
/// `suspended` is the number of members of other tenants, which do not keep the room open.
pub async fn detach_with_successor(
    database: &Database,
    epoch: Epoch,
    room: &RoomId,
    (account, successor, suspended): (&AccountId, Option<&AccountId>, usize),
    now_ns: i64,
    announce: bool,
) -> Result<Detached, StoreError> {
    let conversation = &placement::room_conversation(room);
    let passed_over = successor.map_or(suspended, |_| 0);
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Write)
                .await?;
            detach_from_room_in(
                transaction,
                conversation,
                (account, successor),
                passed_over,
                announce.then_some(now_ns),
            )
            .await
        })
        .await
}

/// Returns the other members of a room that `account` has founded: managers before members, each in the order
/// of joining. Muted ones come last.
pub async fn heirs(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    account: &AccountId,
    now_ms: i64,
) -> Result<Vec<AccountId>, StoreError> {
    let states = load::open_conversations(database, &[(*conversation, epoch)]).await?;
    let Some(Ok(state)) = states.into_iter().next() else {
        return Ok(Vec::new());
    };
    let Some(room) = state.room.filter(|room| room.founder == *account) else {
        return Ok(Vec::new());
    };
    let mut heirs = Vec::new();
    let mut behind: Option<RowKey> = None;
    loop {
        let page = database
            .transact(Access::Read, async |transaction| {
                members_behind(transaction, conversation, epoch, behind).await
            })
            .await?;
        for (_, member) in &page {
            if member.account == *account {
                continue;
            }
            let is_plain = room.rank(&member.account) < Rank::Manager;
            let is_muted = member.muted_until_ms > now_ms;
            heirs.push((is_muted, is_plain, present_since(member), member.account.clone()));
        }
        behind = page.last().map(|(key, _)| *key);
        if page.len() < PAGE_ROWS {
            heirs.sort_unstable();
            return Ok(heirs.into_iter().map(|(.., account)| account).collect());
        }
    }
}

/// Returns the entry after which a member last joined.
fn present_since(member: &RoomMember) -> Seq {
    let window = member.windows.as_slice().last();
    window.map_or(Seq(u64::MAX), |window| window.after)
}

async fn members_behind(
    transaction: &mut Transaction,
    id: &ConversationId,
    epoch: Epoch,
    behind: Option<RowKey>,
) -> Result<Vec<(RowKey, RoomMember)>, StoreError> {
    transaction.admit_one(&id.0, epoch, Access::Read).await?;
    let conversation = transaction.database.keys().conversation(id);
    let text = format!(
        "SELECT r.account, r.standing, r.sealed FROM tim_room_member r \
         WHERE r.slot = ? AND r.conversation = ? AND r.account > ? AND r.standing = ? \
         ORDER BY r.account LIMIT {PAGE_ROWS}"
    );
    let mut values = transaction.conversation_key(id);
    values.push(param(behind.map_or_else(Vec::new, |key| key.to_vec())));
    values.push(param(i16::from(Standing::MEMBER.to_byte())));
    let rows = transaction.query(ROOM_MEMBER.select(), &text, values).await?;
    room::decode_members(&transaction.database, &conversation, rows)
}

async fn detach_from_room_in(
    transaction: &mut Transaction,
    id: &ConversationId,
    (account, successor): (&AccountId, Option<&AccountId>),
    passed_over: usize,
    announce_ns: Option<i64>,
) -> Result<Detached, StoreError> {
    let Some((state, true)) = conversation::lock(transaction, id).await? else {
        return Ok(Detached::Done);
    };
    let conversation = transaction.database.keys().conversation(id);
    let slot = placement::slot(&id.0);
    let mut keys = KeyRows::new();
    keys.row()
        .number(0)
        .number(i64::from(slot.0))
        .bytes(&conversation);
    let Some((_, room)) = room::find_by(transaction, keys, |_| conversation).await?.pop() else {
        return Ok(Detached::Done);
    };
    let members = rows_of(transaction, id, &conversation, account, successor).await?;
    let row = members.iter().find(|member| member.account == *account);
    let was_member = row.is_some_and(|row| row.standing.is_member());
    let hands_over = room.founder == *account && !room.cancelled;
    let successor_row = members.iter().find(|member| Some(&member.account) == successor);
    let others = room.members as usize > usize::from(was_member) + passed_over;
    if hands_over && others && !successor_row.is_some_and(|row| row.standing.is_member()) {
        return Ok(Detached::Again);
    }
    let left = remaining(&room, &state, (account, row), successor.filter(|_| others));
    let done = if scrub_replica(transaction, id, &state, account, Some(&left)).await? {
        Detached::Restate
    } else {
        Detached::Done
    };
    let heir = members
        .iter()
        .find(|member| hands_over && member.account == left.founder);
    let leaving = Leaving {
        id,
        state: &state,
        before: &room,
        after: &left,
        account,
        row,
        heir,
    };
    let mut rows = Detachments::default();
    if rows.add(transaction, &leaving, announce_ns)? {
        rows.write(transaction).await?;
        change_key_epoch(transaction, id, &state, account.as_bytes()).await?;
    }
    Ok(done)
}

/// Returns a room without an account, given the account's row.
pub(super) fn remaining(
    room: &Room,
    state: &ConversationState,
    (account, row): (&AccountId, Option<&RoomMember>),
    successor: Option<&AccountId>,
) -> Room {
    let was_member = row.is_some_and(|row| row.standing.is_member());
    let mut left = room.without_account(account, was_member, successor, state.head);
    left.update_mandates(room, state.last_timestamp_ns);
    left
}

/// An account's removal from a locked room.
pub(super) struct Leaving<'a> {
    pub(super) id: &'a ConversationId,
    pub(super) state: &'a ConversationState,
    pub(super) before: &'a Room,
    pub(super) after: &'a Room,
    pub(super) account: &'a AccountId,
    pub(super) row: Option<&'a RoomMember>,
    /// The row of the new founder.
    pub(super) heir: Option<&'a RoomMember>,
}

/// The rows that remove an account from conversations. Each table takes one statement.
#[derive(Default)]
pub(super) struct Detachments {
    pub(super) conversations: Vec<entity::Conversation>,
    rooms: Vec<entity::Room>,
    indexed: Vec<IndexRow>,
    members: Vec<entity::RoomMember>,
    events: Vec<entity::Outbox>,
}

impl Detachments {
    /// Returns whether the removal changes anything.
    pub(super) fn add(
        &mut self,
        transaction: &mut Transaction,
        leaving: &Leaving<'_>,
        announce_ns: Option<i64>,
    ) -> Result<bool, StoreError> {
        let &Leaving {
            id,
            state,
            before,
            after,
            account,
            row,
            heir,
        } = leaving;
        let was_member = row.is_some_and(|row| row.standing.is_member());
        let stands =
            row.is_some_and(|row| row.standing != Standing::default() || row.windows != Windows::default());
        if after == before && !stands {
            return Ok(false);
        }
        transaction
            .written
            .report(&[])
            .add_delivery(*id, state.head, was_member.then_some(account));
        self.conversations
            .push(conversation::row(transaction, id, state, ROOM_RELATIONS));
        let database = &transaction.database;
        let key = database.key_of(id);
        let version = state.version.next().0 as i64;
        self.rooms
            .push(room::row(database, key.0, &key.1, after, version)?);
        let level = database.features().level();
        self.indexed.extend(IndexRow::of_changed_room(
            level,
            key,
            Some(before),
            after,
            version,
        ));
        let nothing = row.map(|_| RoomMember::non_member(account.clone()));
        for member in nothing.into_iter().chain(heir.and_then(RoomMember::as_successor)) {
            self.members
                .push(room::member_row(database, key.0, &key.1, &member, version)?);
        }
        if let Some(now_ns) = announce_ns {
            let departure = Departure {
                account,
                was_member,
                before,
                after,
                version,
                at_ns: now_ns.max(state.last_timestamp_ns.saturating_add(1)),
            };
            self.events
                .extend(outbox::events_of_departure(database, &departure)?);
        }
        Ok(true)
    }

    pub(super) async fn write(self, transaction: &mut Transaction) -> Result<(), StoreError> {
        transaction.upsert(self.conversations).await?;
        transaction.upsert(self.rooms).await?;
        if !self.indexed.is_empty() {
            account_index::write_subjects(transaction, self.indexed).await?;
        }
        transaction.upsert(self.members).await?;
        if !self.events.is_empty() {
            transaction.insert_new(self.events).await?;
        }
        Ok(())
    }
}

pub(crate) async fn replace_room(
    transaction: &mut Transaction,
    key: (Slot, RowKey),
    before: &Room,
    room: &Room,
    version: i64,
) -> Result<(), StoreError> {
    let changed = room::row(&transaction.database, key.0, &key.1, room, version)?;
    transaction.upsert(vec![changed]).await?;
    let level = transaction.database.features().level();
    let indexed = IndexRow::of_changed_room(level, key, Some(before), room, version);
    account_index::write_subjects(transaction, Vec::from_iter(indexed)).await
}

async fn rows_of(
    transaction: &Transaction,
    id: &ConversationId,
    conversation: &RowKey,
    account: &AccountId,
    successor: Option<&AccountId>,
) -> Result<Vec<RoomMember>, StoreError> {
    let slot = i64::from(placement::slot(&id.0).0);
    let mut keys = KeyRows::new();
    for account in std::iter::once(account).chain(successor) {
        let account = transaction.database.keys().account(account);
        keys.row()
            .number(0)
            .number(slot)
            .bytes(conversation)
            .bytes(&account);
    }
    let found = room::members_by(transaction, keys, |_| *conversation).await?;
    Ok(found.into_iter().map(|(_, member)| member).collect())
}
