//! Reads of rooms, their members and the standings of accounts.

use sea_orm::QueryResult;
use tim_core::conversation::{QuietRuns, Room, RoomMember, Standing};
use tim_core::id::{AccountId, ConversationId, Epoch};
use tim_core::placement;

use super::{MemberColumns, decode, decode_member, decode_members};
use crate::sql::admit::{Admitted, Wanted, admit_rows_text};
use crate::sql::entity::{ROOM, ROOM_MEMBER};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::log::subquery;
use crate::sql::param::params;
use crate::sql::queries::Query;
use crate::sql::state_cache::{Cached, SENDERS_MAX};
use crate::sql::statement::KeyRows;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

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

/// Returns all accounts that have one of `standings` in a room. It reads them page by page.
pub async fn accounts(
    database: &Database,
    conversation: &ConversationId,
    epoch: Epoch,
    standings: &[Standing],
) -> Result<Vec<AccountId>, StoreError> {
    room_rows(database, conversation, epoch, Some(standings), |member| {
        member.account
    })
    .await
}

/// Returns the members of a room that its home has just opened. Their rows join its cached state, so that
/// their first messages need no read.
pub async fn accounts_for_home(
    database: &Database,
    conversation: &ConversationId,
    epoch: Epoch,
) -> Result<Vec<AccountId>, StoreError> {
    let rewind_epoch = database.high_water_mark().epoch();
    let cache = database.state_cache();
    // Taken first, because the rows must not be older than the state.
    let cached = cache.and_then(|cache| cache.take(conversation, rewind_epoch));
    let senders_max = if cached.is_some() { SENDERS_MAX } else { 0 };
    let mut senders = Vec::new();
    let keep = |member: RoomMember| {
        if senders.len() < senders_max {
            senders.push(member.clone());
        }
        member.account
    };
    let accounts = room_rows(database, conversation, epoch, Some(&[Standing::MEMBER]), keep).await?;
    if let (Some(cache), Some(Cached { state, .. })) = (cache, cached) {
        cache.extend(rewind_epoch, [(*conversation, Cached { state, senders })]);
    }
    Ok(accounts)
}

/// Returns the rows of all accounts that have, or had, a relation to a room.
pub async fn members(
    database: &Database,
    conversation: &ConversationId,
    epoch: Epoch,
) -> Result<Vec<RoomMember>, StoreError> {
    room_rows(database, conversation, epoch, None, |member| member).await
}

/// Returns up to `limit` accounts that have one of `standings` and follow `after`, which need not have a row.
/// The order is fixed, but has no meaning.
pub async fn accounts_after(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    standings: &[Standing],
    after: Option<&AccountId>,
    limit: usize,
) -> Result<Vec<AccountId>, StoreError> {
    let behind = after.map(|account| database.keys().account(account));
    let page = database
        .read(async |transaction| {
            room_page(transaction, conversation, epoch, Some(standings), (behind, limit)).await
        })
        .await?;
    Ok(page.into_iter().map(|(_, member)| member.account).collect())
}

/// Returns a page of [`members`], each with the key that the next page can follow.
pub async fn members_after(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    after: Option<[u8; 16]>,
    limit: usize,
) -> Result<Vec<([u8; 16], RoomMember)>, StoreError> {
    database
        .read(async |transaction| room_page(transaction, conversation, epoch, None, (after, limit)).await)
        .await
}

/// Returns the [`members`] of each room with one query, or `None` for all if they may exceed `rows_max`.
pub async fn members_within(
    database: &Database,
    rooms: &[(ConversationId, Epoch)],
    rows_max: usize,
) -> Result<Vec<Admitted<Option<Vec<RoomMember>>>>, StoreError> {
    let wanted = &wanted_rooms(database, rooms);
    let limit = &format!(" LIMIT {}", rows_max + 1);
    database
        .read(async |transaction| {
            let columns = "t.account, t.standing, t.sealed";
            let rows = transaction.admit_rows::<Option<Vec<RoomMember>>, MemberColumns, 1>(
                wanted,
                &ROOM_MEMBER,
                columns,
                limit,
            );
            let (rows, mut found) = rows.await?;
            // Rows of refused rooms count towards the limit and are then removed, which would hide that it
            // was reached.
            if rows.len() > rows_max || found.iter().any(Result::is_err) {
                return Ok(found);
            }
            found.fill(Ok(Some(Vec::new())));
            for (index, columns) in rows {
                if let Ok(Some(members)) = &mut found[index] {
                    members.push(decode_member(database, &wanted[index].keys[0], columns)?);
                }
            }
            Ok(found)
        })
        .await
}

pub(super) fn wanted_rooms(database: &Database, rooms: &[(ConversationId, Epoch)]) -> Vec<Wanted<1>> {
    let wanted = rooms.iter().map(|(room, epoch)| Wanted {
        slot: placement::slot(&room.0),
        epoch: *epoch,
        keys: [database.keys().conversation(room)],
    });
    wanted.collect()
}

async fn room_rows<T>(
    database: &Database,
    conversation: &ConversationId,
    epoch: Epoch,
    standings: Option<&[Standing]>,
    mut keep: impl FnMut(RoomMember) -> T,
) -> Result<Vec<T>, StoreError> {
    let mut accounts = Vec::new();
    let mut behind: Option<RowKey> = None;
    loop {
        let page = database
            .read(async |transaction| {
                room_page(transaction, conversation, epoch, standings, (behind, PAGE_ROWS)).await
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
    database: &Database,
    conversation: &ConversationId,
    epoch: Epoch,
    account: &AccountId,
) -> Result<QuietRuns, StoreError> {
    database
        .read(async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            quiet_runs_in(transaction, conversation, Some(account)).await
        })
        .await
}

/// Returns the member row for each query, or `None` if the account has none in that room.
pub async fn standings(
    database: &Database,
    queries: &[StandingQuery],
) -> Result<Vec<Admitted<Option<RoomMember>>>, StoreError> {
    database
        .read(async |transaction| standings_in(transaction, queries).await)
        .await
}

/// Without `standings`, it returns rows of any standing.
pub(super) async fn room_page(
    transaction: &mut Transaction,
    id: &ConversationId,
    epoch: Epoch,
    standings: Option<&[Standing]>,
    (behind, limit): (Option<RowKey>, usize),
) -> Result<Vec<(RowKey, RoomMember)>, StoreError> {
    transaction.admit_one(&id.0, epoch, Access::Read).await?;
    let conversation = transaction.database.keys().conversation(id);
    let select = |filter: &str| {
        format!(
            "SELECT r.account, r.standing, r.sealed FROM tim_room_member r \
             WHERE r.slot = ? AND r.conversation = ? AND r.account > ?{filter} ORDER BY r.account LIMIT {limit}"
        )
    };
    let with = |standing: &Standing| select(&format!(" AND r.standing = {}", standing.to_byte()));
    let text = match standings {
        None => select(""),
        Some([]) => return Ok(Vec::new()),
        Some([standing]) => with(standing),
        // With `IN`, no index would have the order, and a rare standing would cost all members.
        Some(several) => {
            let part = |standing: &Standing| subquery(transaction.engine(), &with(standing));
            Vec::from_iter(several.iter().map(part)).join(" UNION ALL ")
        }
    };
    // The empty key precedes all others.
    let behind = behind.map_or_else(Vec::new, |key| key.to_vec());
    let mut values = Vec::new();
    for _ in 0..standings.map_or(1, <[Standing]>::len) {
        values.extend(params![placement::slot(&id.0), conversation, behind.clone()]);
    }
    let mut rows: Vec<MemberColumns> = transaction.query(ROOM_MEMBER.select(), &text, values).await?;
    rows.sort_unstable_by_key(|row| row.0);
    rows.truncate(limit);
    decode_members(&transaction.database, &conversation, rows)
}

/// Returns the runs of a room's entries that are invisible to `account` or, without one, hold no message. The
/// caller holds the fence.
pub(crate) async fn quiet_runs_in(
    transaction: &Transaction,
    id: &ConversationId,
    account: Option<&AccountId>,
) -> Result<QuietRuns, StoreError> {
    let conversation = transaction.database.keys().conversation(id);
    let mut keys = KeyRows::new();
    let slot = i64::from(placement::slot(&id.0).0);
    keys.row().number(0).number(slot).bytes(&conversation);
    let rooms = find_by(transaction, keys, |_| conversation).await?;
    Ok(rooms
        .into_iter()
        .next()
        .map(|(_, room)| match account {
            Some(account) => room.quiet_for(account),
            None => room.quiet,
        })
        .unwrap_or_default())
}

async fn standings_in(
    transaction: &mut Transaction,
    queries: &[StandingQuery],
) -> Result<Vec<Admitted<Option<RoomMember>>>, StoreError> {
    let wanted: Vec<_> = queries
        .iter()
        .map(|query| Wanted {
            slot: placement::slot(&query.conversation.0),
            epoch: query.epoch,
            keys: [
                transaction.database.keys().conversation(&query.conversation),
                transaction.database.keys().account(&query.account),
            ],
        })
        .collect();
    let (rows, mut found) = transaction
        .admit_each::<Option<RoomMember>, 2>(&wanted, member_rows)
        .await?;
    for (place, member) in members_found(transaction, &rows, |place| wanted[place].keys[0])? {
        found[place] = Ok(Some(member));
    }
    Ok(found)
}

/// Reads room members by key rows of [`crate::sql::admit::BY_MEMBER`].
pub(crate) async fn members_by(
    transaction: &Transaction,
    keys: KeyRows,
    conversation_of: impl Fn(usize) -> RowKey,
) -> Result<Vec<(usize, RoomMember)>, StoreError> {
    let rows = transaction.rows_found(member_rows(transaction, keys)).await?;
    members_found(transaction, &rows, conversation_of)
}

pub(crate) fn member_rows(transaction: &Transaction, keys: KeyRows) -> Option<Query> {
    Query::over(keys, ROOM_MEMBER.select(), || {
        admit_rows_text(
            transaction.engine(),
            &ROOM_MEMBER,
            2,
            "t.account, t.standing, t.sealed",
        )
    })
}

pub(crate) fn members_found(
    transaction: &Transaction,
    rows: &[QueryResult],
    conversation_of: impl Fn(usize) -> RowKey,
) -> Result<Vec<(usize, RoomMember)>, StoreError> {
    rows.iter()
        .map(|row| {
            let (place, columns) = transaction.database.decode(row)?;
            let member = decode_member(&transaction.database, &conversation_of(place), columns)?;
            Ok((place, member))
        })
        .collect()
}

/// Reads rooms by key rows of [`crate::sql::admit::BY_CONVERSATION`].
pub(crate) async fn find_by(
    transaction: &Transaction,
    keys: KeyRows,
    conversation_of: impl Fn(usize) -> RowKey,
) -> Result<Vec<(usize, Room)>, StoreError> {
    let rows = transaction.rows_found(query(transaction, keys)).await?;
    found(transaction, &rows, conversation_of)
}

pub(crate) fn query(transaction: &Transaction, keys: KeyRows) -> Option<Query> {
    Query::over(keys, ROOM.select(), || {
        admit_rows_text(transaction.engine(), &ROOM, 1, "t.sealed")
    })
}

pub(crate) fn found(
    transaction: &Transaction,
    rows: &[QueryResult],
    conversation_of: impl Fn(usize) -> RowKey,
) -> Result<Vec<(usize, Room)>, StoreError> {
    let room = |(place, sealed)| {
        Ok((
            place,
            decode(&transaction.database, &conversation_of(place), sealed)?,
        ))
    };
    transaction
        .database
        .decode_all(rows)?
        .into_iter()
        .map(room)
        .collect()
}

/// Returns the members of each room, with one query. Damaged rows are left out.
pub async fn members_of_each(
    database: &Database,
    rooms: &[(ConversationId, Epoch)],
) -> Result<Vec<Admitted<Vec<AccountId>>>, StoreError> {
    let wanted = &wanted_rooms(database, rooms);
    database
        .transact(Access::Read, async |transaction| {
            let columns = "t.account, t.standing, t.sealed";
            let members = format!(" AND t.standing = {}", Standing::MEMBER.to_byte());
            let rows =
                transaction.admit_rows::<Vec<AccountId>, _, 1>(wanted, &ROOM_MEMBER, columns, &members);
            let (rows, mut found) = rows.await?;
            for (index, columns) in rows {
                let member = decode_member(database, &wanted[index].keys[0], columns);
                if let (Ok(members), Ok(member)) = (&mut found[index], member) {
                    members.push(member.account);
                }
            }
            Ok(found)
        })
        .await
}
