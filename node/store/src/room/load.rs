//! Reads of rooms, their members and the standings of accounts.

use sea_orm::QueryResult;
use tim_core::conversation::{QuietRuns, Room, RoomMember, Standing};
use tim_core::id::{AccountId, ConversationId, Epoch};
use tim_core::placement;

use crate::admit::{Admitted, Wanted, admit_rows_text};
use crate::entity::{ROOM, ROOM_MEMBER};
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::queries::Query;
use crate::statement::KeyRows;
use crate::store::Database;
use crate::transaction::Transaction;

/// Rows that one query of a room's accounts reads.
const PAGE_ROWS: usize = 5_000;

/// Selects an account's standing in a room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StandingQuery {
    /// The room's conversation.
    pub conversation: ConversationId,
    /// The expected epoch of its range.
    pub epoch: Epoch,
    pub account: AccountId,
}

impl Database {
    /// Returns all accounts that have one of `standings` in a room. It reads them page by page.
    pub async fn room_accounts(
        &self,
        conversation: &ConversationId,
        epoch: Epoch,
        standings: &[Standing],
    ) -> Result<Vec<AccountId>, StoreError> {
        self.room_rows(conversation, epoch, standings, |member| member.account)
            .await
    }

    /// Returns the rows of all accounts that have, or had, a relation to a room.
    pub async fn room_members(
        &self,
        conversation: &ConversationId,
        epoch: Epoch,
    ) -> Result<Vec<RoomMember>, StoreError> {
        let standings: Vec<Standing> = (0..=u8::MAX).filter_map(Standing::from_byte).collect();
        self.room_rows(conversation, epoch, &standings, |member| member)
            .await
    }

    async fn room_rows<T>(
        &self,
        conversation: &ConversationId,
        epoch: Epoch,
        standings: &[Standing],
        keep: fn(RoomMember) -> T,
    ) -> Result<Vec<T>, StoreError> {
        let mut accounts = Vec::new();
        let mut behind: Option<RowKey> = None;
        loop {
            let page = self
                .read(async |transaction| {
                    transaction
                        .room_page(conversation, epoch, standings, (behind, PAGE_ROWS))
                        .await
                })
                .await?;
            let is_last = page.len() < PAGE_ROWS;
            behind = page.last().map(|(key, _)| *key);
            accounts.extend(page.into_iter().map(|(_, member)| keep(member)));
            if is_last {
                return Ok(accounts);
            }
        }
    }

    /// Returns the runs of a room's entries that are invisible to an account. A direct conversation has none.
    pub async fn quiet_runs(
        &self,
        conversation: &ConversationId,
        epoch: Epoch,
        account: &AccountId,
    ) -> Result<QuietRuns, StoreError> {
        self.read(async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            transaction.quiet_runs(conversation, Some(account)).await
        })
        .await
    }

    /// Returns the member row for each query, or `None` if the account has none in that room.
    pub async fn standings(
        &self,
        queries: &[StandingQuery],
    ) -> Result<Vec<Admitted<Option<RoomMember>>>, StoreError> {
        self.read(async |transaction| transaction.standings(queries).await)
            .await
    }
}

impl Transaction {
    pub(super) async fn room_page(
        &mut self,
        id: &ConversationId,
        epoch: Epoch,
        standings: &[Standing],
        (behind, limit): (Option<RowKey>, usize),
    ) -> Result<Vec<(RowKey, RoomMember)>, StoreError> {
        self.admit_one(&id.0, epoch, Access::Read).await?;
        let conversation = self.database.keys().conversation(id);
        let codes: Vec<String> = standings
            .iter()
            .map(|standing| standing.to_byte().to_string())
            .collect();
        let text = format!(
            "SELECT r.account, r.standing, r.sealed FROM tim_room_member r \
             WHERE r.slot = ? AND r.conversation = ? AND r.account > ? AND r.standing IN ({}) \
             ORDER BY r.account LIMIT {limit}",
            codes.join(", ")
        );
        let values = vec![
            (placement::slot(&id.0).0 as i32).into(),
            conversation.to_vec().into(),
            // The empty key precedes all others.
            behind.map_or_else(Vec::new, |key| key.to_vec()).into(),
        ];
        let rows = self.query(ROOM_MEMBER.select(), &text, values).await?;
        self.database.members(&conversation, rows)
    }

    /// Returns the runs of a room's entries that are invisible to `account` or, without one, hold no message. The
    /// caller holds the fence.
    pub(crate) async fn quiet_runs(
        &self,
        id: &ConversationId,
        account: Option<&AccountId>,
    ) -> Result<QuietRuns, StoreError> {
        let conversation = self.database.keys().conversation(id);
        let mut keys = KeyRows::new();
        let slot = i64::from(placement::slot(&id.0).0);
        keys.row().number(0).number(slot).bytes(&conversation);
        let rooms = self.rooms_by(keys, |_| conversation).await?;
        Ok(rooms
            .into_iter()
            .next()
            .map(|(_, room)| match account {
                Some(account) => room.quiet_for(account),
                None => room.quiet,
            })
            .unwrap_or_default())
    }

    async fn standings(
        &mut self,
        queries: &[StandingQuery],
    ) -> Result<Vec<Admitted<Option<RoomMember>>>, StoreError> {
        let wanted: Vec<_> = queries
            .iter()
            .map(|query| Wanted {
                slot: placement::slot(&query.conversation.0),
                epoch: query.epoch,
                keys: [
                    self.database.keys().conversation(&query.conversation),
                    self.database.keys().account(&query.account),
                ],
            })
            .collect();
        let (rows, mut found) = self
            .admit_each::<Option<RoomMember>, 2>(&wanted, Self::member_rows)
            .await?;
        for (place, member) in self.members_found(&rows, |place| wanted[place].keys[0])? {
            found[place] = Ok(Some(member));
        }
        Ok(found)
    }

    /// Reads room members by key rows of [`crate::admit::BY_MEMBER`].
    pub(crate) async fn members_by(
        &self,
        keys: KeyRows,
        conversation_of: impl Fn(usize) -> RowKey,
    ) -> Result<Vec<(usize, RoomMember)>, StoreError> {
        let rows = self.rows_found(self.member_rows(keys)).await?;
        self.members_found(&rows, conversation_of)
    }

    pub(crate) fn member_rows(&self, keys: KeyRows) -> Option<Query> {
        Query::over(keys, ROOM_MEMBER.select(), || {
            admit_rows_text(self.engine(), &ROOM_MEMBER, 2, "t.account, t.standing, t.sealed")
        })
    }

    pub(crate) fn members_found(
        &self,
        rows: &[QueryResult],
        conversation_of: impl Fn(usize) -> RowKey,
    ) -> Result<Vec<(usize, RoomMember)>, StoreError> {
        rows.iter()
            .map(|row| {
                let (place, columns) = self.database.decode(row)?;
                let member = self.database.member(&conversation_of(place), columns)?;
                Ok((place, member))
            })
            .collect()
    }

    /// Reads rooms by key rows of [`crate::admit::BY_CONVERSATION`].
    pub(crate) async fn rooms_by(
        &self,
        keys: KeyRows,
        conversation_of: impl Fn(usize) -> RowKey,
    ) -> Result<Vec<(usize, Room)>, StoreError> {
        let rows = self.rows_found(self.room_query(keys)).await?;
        self.rooms_found(&rows, conversation_of)
    }

    pub(crate) fn room_query(&self, keys: KeyRows) -> Option<Query> {
        Query::over(keys, ROOM.select(), || {
            admit_rows_text(self.engine(), &ROOM, 1, "t.sealed")
        })
    }

    pub(crate) fn rooms_found(
        &self,
        rows: &[QueryResult],
        conversation_of: impl Fn(usize) -> RowKey,
    ) -> Result<Vec<(usize, Room)>, StoreError> {
        let room = |(place, sealed)| Ok((place, self.database.room(&conversation_of(place), sealed)?));
        self.database.decode_all(rows)?.into_iter().map(room).collect()
    }
}
