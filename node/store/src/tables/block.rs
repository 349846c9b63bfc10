//! Account blocks. An account may not log in until its block expires. Without a row, it is not blocked.

use sea_orm::QueryResult;
use tim_core::id::{AccountId, Epoch};
use tim_core::placement;

use crate::sql::admit::Admitted;
use crate::sql::column::{KeyedId, RowSlot, Sealed};
use crate::sql::entity::{self, ACCOUNT_BLOCK};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, FenceState};
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::seal::Place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::sql::withdrawal::Withdrawal;

/// The most blocks in one page.
pub const MAX_LISTED_BLOCKS: u32 = 1_000;

/// A blocked account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    pub account: AccountId,
    /// The end of the block, in Unix milliseconds.
    pub until_ms: i64,
}

/// The filter of [`list`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockQuery {
    /// Only blocks that are active at this time, in Unix milliseconds.
    pub now_ms: i64,
    /// Only blocks that were set after this time, by the clock of the node that set them. 0 selects all.
    pub set_after_ms: i64,
    /// The start of the page; `None` for the first.
    pub after: Option<BlockCursor>,
}

/// Where the next page of a list begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockCursor {
    slot: i32,
    account: RowKey,
}

/// Returns the end of an account's block, or `None` if it is not blocked.
pub async fn active_until(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
    now_ms: i64,
) -> Result<Option<i64>, StoreError> {
    database
        .read(async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Read)
                .await?;
            let until = stored_until(transaction, account).await?;
            Ok(until.filter(|until| *until > now_ms))
        })
        .await
}

/// Returns whether each account is blocked, with one query.
pub async fn are_blocked(
    database: &Database,
    accounts: &[(AccountId, Epoch)],
    now_ms: i64,
) -> Result<Vec<Admitted<bool>>, StoreError> {
    let ends = end_times(database, accounts).await?.into_iter();
    Ok(ends.map(|end| end.map(|until_ms| until_ms > now_ms)).collect())
}

/// Returns the end of each account's block in Unix milliseconds, even if it has passed, or 0.
pub async fn end_times(
    database: &Database,
    accounts: &[(AccountId, Epoch)],
) -> Result<Vec<Admitted<i64>>, StoreError> {
    let wanted = &database.wanted_accounts(accounts);
    database
        .read(async |transaction| {
            let ends = transaction.admit_rows(wanted, &ACCOUNT_BLOCK, "t.until_ms", "");
            let (rows, mut found) = ends.await?;
            for (index, until_ms) in rows {
                found[index] = Ok(until_ms);
            }
            Ok(found)
        })
        .await
}

/// Returns a page of active blocks, and the cursor for the next one.
pub async fn list(
    database: &Database,
    query: BlockQuery,
) -> Result<(Vec<Block>, Option<BlockCursor>), StoreError> {
    database
        .read_once(async |transaction| list_in(transaction, query).await)
        .await
}

fn decode(database: &Database, row: &QueryResult) -> Result<(BlockCursor, Block), StoreError> {
    let (slot, key, until_ms, sealed): (i32, RowKey, i64, Sealed) = database.decode(row)?;
    let plain = database.open_sealed(place(&[&key]), sealed)?;
    let account = std::str::from_utf8(&plain)
        .ok()
        .and_then(|text| AccountId::new(text).ok());
    let account = account.ok_or_else(|| StoreError::DamagedRow {
        database: database.name().clone(),
        table: ACCOUNT_BLOCK.name,
        reason: "cannot decode the encrypted payload",
    })?;
    Ok((BlockCursor { slot, account: key }, Block { account, until_ms }))
}

fn place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &ACCOUNT_BLOCK,
        column: "sealed",
        keys,
    }
}

/// Returns the end of an account's block, even if it has passed.
pub(crate) async fn stored_until(
    transaction: &Transaction,
    account: &AccountId,
) -> Result<Option<i64>, StoreError> {
    let key = transaction.database.keys().account(account);
    let slot = placement::slot(account.as_bytes());
    let row = transaction.find::<entity::AccountBlock>((slot, key)).await?;
    Ok(row.map(|row| row.until_ms))
}

pub(crate) async fn write(
    transaction: &mut Transaction,
    account: &AccountId,
    until_ms: i64,
    now_ms: i64,
) -> Result<(), StoreError> {
    let key = transaction.database.keys().account(account);
    let slot = placement::slot(account.as_bytes());
    let before = transaction.lock::<entity::AccountBlock>((slot, key)).await?;
    let row = entity::AccountBlock {
        slot: RowSlot(slot),
        account: KeyedId(key),
        until_ms,
        sealed: transaction.database.seal(place(&[&key]), account.as_bytes())?,
        // The version is a timestamp, so it exceeds that of a swept row, whose copy in another database must
        // not win.
        version: before.map_or(now_ms, |before| now_ms.max(before.version + 1)),
    };
    transaction.withdrawals.push(Withdrawal::Block {
        account: account.clone(),
        until_ms,
        version: row.version,
    });
    transaction.upsert(vec![row]).await
}

async fn list_in(
    transaction: &Transaction,
    query: BlockQuery,
) -> Result<(Vec<Block>, Option<BlockCursor>), StoreError> {
    // Rows of a range that has moved away or is still incoming are listed by the database that serves it.
    let fences = transaction.all_fences().await?;
    let is_here = |slot: i32| {
        let fence = fences
            .iter()
            .find(|fence| fence.from.0 as i32 <= slot && slot < fence.to.0 as i32);
        fence.is_some_and(|fence| matches!(fence.state, FenceState::Open | FenceState::Closing(_)))
    };
    let after = query.after.unwrap_or(BlockCursor {
        slot: -1,
        account: RowKey::default(),
    });
    let text = format!(
        "SELECT slot, account, until_ms, sealed FROM tim_account_block \
         WHERE slot >= ? AND (slot > ? OR account > ?) AND until_ms > ? AND version > ? \
         ORDER BY slot, account LIMIT {MAX_LISTED_BLOCKS}"
    );
    let values = params![
        after.slot,
        after.slot,
        after.account,
        query.now_ms,
        query.set_after_ms
    ];
    let rows = transaction.rows(ACCOUNT_BLOCK.select(), &text, values).await?;
    let mut last = None;
    let mut blocks = Vec::with_capacity(rows.len());
    for row in &rows {
        let (cursor, block) = decode(&transaction.database, row)?;
        last = Some(cursor);
        if is_here(cursor.slot) {
            blocks.push(block);
        }
    }
    let full = rows.len() == MAX_LISTED_BLOCKS as usize;
    Ok((blocks, last.filter(|_| full)))
}
