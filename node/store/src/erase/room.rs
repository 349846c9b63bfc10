//! Removes a deleted account from a room.

use tim_core::conversation::{Rank, Room, RoomMember, Standing, Windows};
use tim_core::id::{AccountId, ConversationId, Epoch, RoomId, Seq, Slot};
use tim_core::placement;

use crate::entity::ROOM_MEMBER;
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::outbox::Departure;
use crate::schema::ROOM_RELATIONS;
use crate::sql::index_row::IndexRow;
use crate::statement::KeyRows;
use crate::store::Database;
use crate::transaction::Transaction;

/// Rows that one query for a successor reads.
const PAGE_ROWS: usize = 1_000;

/// The result of [`Database::detach_from_room`].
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

impl Database {
    /// Removes an account from a room, whatever its standing. Safe to repeat.
    ///
    /// If it is the founder, the room passes to the longest-standing manager or else member, preferring those who are
    /// not muted. Without a successor the room is cancelled. With `announce`, the webhook events are stored in the same
    /// transaction. `now_ns` is the wall clock in Unix nanoseconds.
    pub async fn detach_from_room(
        &self,
        epoch: Epoch,
        room: &RoomId,
        account: &AccountId,
        now_ns: i64,
        announce: bool,
    ) -> Result<Detached, StoreError> {
        let heirs = self
            .heirs(
                epoch,
                &placement::room_conversation(room),
                account,
                now_ns / 1_000_000,
            )
            .await?;
        self.detach_with_successor(epoch, room, (account, heirs.first(), 0), now_ns, announce)
            .await
    }

    /// Like [`Self::detach_from_room`], with a successor that the caller has chosen among the [heirs](Self::heirs). `suspended`
    /// is the number of members of other tenants, which do not keep the room open.
    pub async fn detach_with_successor(
        &self,
        epoch: Epoch,
        room: &RoomId,
        (account, successor, suspended): (&AccountId, Option<&AccountId>, usize),
        now_ns: i64,
        announce: bool,
    ) -> Result<Detached, StoreError> {
        let conversation = &placement::room_conversation(room);
        let passed_over = successor.map_or(suspended, |_| 0);
        self.transact(Access::Write, async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Write)
                .await?;
            transaction
                .detach_from_room(
                    conversation,
                    (account, successor),
                    passed_over,
                    announce.then_some(now_ns),
                )
                .await
        })
        .await
    }

    /// Returns the other members of a room that `account` has founded: managers before members, each in the order of joining.
    /// Muted ones come last.
    pub async fn heirs(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
        account: &AccountId,
        now_ms: i64,
    ) -> Result<Vec<AccountId>, StoreError> {
        let states = self.open_conversations(&[(*conversation, epoch)]).await?;
        let Some(Ok(state)) = states.into_iter().next() else {
            return Ok(Vec::new());
        };
        let Some(room) = state.room.filter(|room| room.founder == *account) else {
            return Ok(Vec::new());
        };
        let mut heirs = Vec::new();
        let mut behind: Option<RowKey> = None;
        loop {
            let page = self
                .transact(Access::Read, async |transaction| {
                    transaction.members_behind(conversation, epoch, behind).await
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
}

/// Returns the entry after which a member last joined.
fn present_since(member: &RoomMember) -> Seq {
    let window = member.windows.as_slice().last();
    window.map_or(Seq(u64::MAX), |window| window.after)
}

impl Transaction {
    async fn members_behind(
        &mut self,
        id: &ConversationId,
        epoch: Epoch,
        behind: Option<RowKey>,
    ) -> Result<Vec<(RowKey, RoomMember)>, StoreError> {
        self.admit_one(&id.0, epoch, Access::Read).await?;
        let conversation = self.database.keys().conversation(id);
        let text = format!(
            "SELECT r.account, r.standing, r.sealed FROM tim_room_member r \
             WHERE r.slot = ? AND r.conversation = ? AND r.account > ? AND r.standing = ? \
             ORDER BY r.account LIMIT {PAGE_ROWS}"
        );
        let mut values = self.conversation_key(id);
        values.push(behind.map_or_else(Vec::new, |key| key.to_vec()).into());
        values.push(i16::from(Standing::MEMBER.to_byte()).into());
        let rows = self.query(ROOM_MEMBER.select(), &text, values).await?;
        self.database.members(&conversation, rows)
    }

    async fn detach_from_room(
        &mut self,
        id: &ConversationId,
        (account, successor): (&AccountId, Option<&AccountId>),
        passed_over: usize,
        announce_ns: Option<i64>,
    ) -> Result<Detached, StoreError> {
        let Some((state, true)) = self.lock_conversation(id).await? else {
            return Ok(Detached::Done);
        };
        let conversation = self.database.keys().conversation(id);
        let slot = placement::slot(&id.0);
        let mut keys = KeyRows::new();
        keys.row()
            .number(0)
            .number(i64::from(slot.0))
            .bytes(&conversation);
        let Some((_, room)) = self.rooms_by(keys, |_| conversation).await?.pop() else {
            return Ok(Detached::Done);
        };
        let members = self.rows_of(id, &conversation, account, successor).await?;
        let row = members.iter().find(|member| member.account == *account);
        let was_member = row.is_some_and(|row| row.standing.is_member());
        let version = state.version.next().0 as i64;
        let hands_over = room.founder == *account && !room.cancelled;
        let successor_row = members.iter().find(|member| Some(&member.account) == successor);
        let others = room.members as usize > usize::from(was_member) + passed_over;
        if hands_over && others && !successor_row.is_some_and(|row| row.standing.is_member()) {
            return Ok(Detached::Again);
        }
        let mut left = room.without_account(account, was_member, successor.filter(|_| others), state.head);
        left.update_mandates(&room, state.last_timestamp_ns);
        let stands =
            row.is_some_and(|row| row.standing != Standing::default() || row.windows != Windows::default());
        let done = if self.scrub_replica(id, &state, account, Some(&left)).await? {
            Detached::Restate
        } else {
            Detached::Done
        };
        if left == room && !stands {
            return Ok(done);
        }
        let changed = self.conversation_row(id, &state, ROOM_RELATIONS);
        self.upsert(vec![changed]).await?;
        self.change_key_epoch(id, &state, account.as_bytes()).await?;
        self.replace_room((slot, conversation), &room, &left, version)
            .await?;
        self.written
            .report(&[])
            .add_delivery(*id, state.head, was_member.then_some(account));
        let nothing = row.map(|_| RoomMember::non_member(account.clone()));
        let heir = members
            .iter()
            .find(|member| hands_over && member.account == left.founder);
        for member in nothing.into_iter().chain(heir.and_then(RoomMember::as_successor)) {
            let changed = self.database.member_row(slot, &conversation, &member, version)?;
            self.upsert(vec![changed]).await?;
        }
        let Some(now_ns) = announce_ns else {
            return Ok(done);
        };
        let events = self.database.events_of_departure(&Departure {
            account,
            was_member,
            before: &room,
            after: &left,
            version,
            at_ns: now_ns.max(state.last_timestamp_ns.saturating_add(1)),
        })?;
        if !events.is_empty() {
            self.insert_new(events).await?;
        }
        Ok(done)
    }

    pub(super) async fn replace_room(
        &mut self,
        key: (Slot, RowKey),
        before: &Room,
        room: &Room,
        version: i64,
    ) -> Result<(), StoreError> {
        let changed = self.database.room_row(key.0, &key.1, room, version)?;
        self.upsert(vec![changed]).await?;
        let indexed = IndexRow::of_room(key, Some(before), room, version);
        self.index_subjects(Vec::from_iter(indexed)).await
    }

    async fn rows_of(
        &self,
        id: &ConversationId,
        conversation: &RowKey,
        account: &AccountId,
        successor: Option<&AccountId>,
    ) -> Result<Vec<RoomMember>, StoreError> {
        let slot = i64::from(placement::slot(&id.0).0);
        let mut keys = KeyRows::new();
        for account in std::iter::once(account).chain(successor) {
            let account = self.database.keys().account(account);
            keys.row()
                .number(0)
                .number(slot)
                .bytes(conversation)
                .bytes(&account);
        }
        let found = self.members_by(keys, |_| *conversation).await?;
        Ok(found.into_iter().map(|(_, member)| member).collect())
    }
}
