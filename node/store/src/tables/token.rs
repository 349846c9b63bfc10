//! Login tokens. Any node can redeem a token that another has issued, once. The row of a used token can stay,
//! to resume its session.
//!
//! A token is stored in the partition of its hash, and is found by its value alone. Its owner is encrypted in
//! the row.

mod lists;

use sea_orm::{ColumnTrait as _, Condition};
use tim_core::id::{Epoch, Slot};
use tim_core::placement;

use crate::sql::admit::Admitted;
use crate::sql::column::{Flag, KeyedId, RowSlot};
use crate::sql::entity::token::{Column, Entity};
use crate::sql::entity::{self, TOKEN};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::seal::Place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::sql::withdrawal::Withdrawal;

pub use crate::sql::withdrawal::BOT_WEBHOOKS_ID;
pub use lists::{BotWebhook, change_items, domains_with_codes, invitation_codes_id, list_items};

/// Returns the cell that holds a token's encrypted owner.
pub(super) fn owner_of<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &TOKEN,
        column: "owner",
        keys,
    }
}

/// The part of a token's row that [`change`] can change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenRow {
    /// The owner, encoded by the caller.
    pub owner: Vec<u8>,
    /// When it expires, in Unix milliseconds.
    pub expires_ms: i64,
    /// Whether a client has logged in with it.
    pub used: bool,
}

impl TokenRow {
    fn unused(owner: &[u8], expires_ms: i64) -> Self {
        Self {
            owner: owner.to_vec(),
            expires_ms,
            used: false,
        }
    }
}

/// Changes a row and returns whether to write it.
pub type TokenChange<'a> = dyn Fn(&mut TokenRow) -> bool + Send + Sync + 'a;

fn token_key(database: &Database, token: &[u8]) -> (Slot, RowKey) {
    (placement::slot(token), database.keys().token(token))
}

fn token_row(
    database: &Database,
    token: &[u8],
    row: &TokenRow,
    version: i64,
) -> Result<entity::Token, StoreError> {
    let key = database.keys().token(token);
    Ok(entity::Token {
        slot: RowSlot(placement::slot(token)),
        token: KeyedId(key),
        expires_ms: row.expires_ms,
        used: Flag(row.used),
        owner: database.seal(owner_of(&[&key]), &row.owner)?,
        version,
    })
}

/// Stores a token that can be redeemed until `expires_ms`. `owner` is encoded by the caller. `epoch` is that
/// of the token's range.
pub async fn put(
    database: &Database,
    epoch: Epoch,
    token: &[u8],
    owner: &[u8],
    expires_ms: i64,
) -> Result<(), StoreError> {
    let row = &token_row(database, token, &TokenRow::unused(owner, expires_ms), 1)?;
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_one(token, epoch, Access::Write).await?;
            transaction.insert_absent(vec![row.clone()]).await?;
            Ok(())
        })
        .await
}

/// Returns the owner of a token that is unused and has not expired.
pub async fn find(
    database: &Database,
    epoch: Epoch,
    token: &[u8],
    now_ms: i64,
) -> Result<Option<Vec<u8>>, StoreError> {
    token_owner(database, epoch, token, false, now_ms).await
}

/// Returns the owner of a token that has been used and has not expired.
pub async fn find_used(
    database: &Database,
    epoch: Epoch,
    token: &[u8],
    now_ms: i64,
) -> Result<Option<Vec<u8>>, StoreError> {
    token_owner(database, epoch, token, true, now_ms).await
}

async fn token_owner(
    database: &Database,
    epoch: Epoch,
    token: &[u8],
    used: bool,
    now_ms: i64,
) -> Result<Option<Vec<u8>>, StoreError> {
    let row = database.transact(Access::Read, async |transaction| {
        transaction.admit_one(token, epoch, Access::Read).await?;
        read_token(transaction, token, "").await
    });
    let is_wanted = |(row, _): &(TokenRow, i64)| row.used == used && row.expires_ms > now_ms;
    Ok(row.await?.filter(is_wanted).map(|(row, _)| row.owner))
}

/// Redeems a token. Returns `false` if it has been used or has expired.
///
/// After [`StoreError::CommitInDoubt`] the token may be used up, and the client requests another.
pub async fn take(database: &Database, epoch: Epoch, token: &[u8], now_ms: i64) -> Result<bool, StoreError> {
    let (slot, key) = token_key(database, token);
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_one(token, epoch, Access::Write).await?;
            let redeemable = Condition::all()
                .add(Column::Slot.eq(RowSlot(slot)))
                .add(Column::Token.eq(KeyedId(key)))
                .add(Column::Used.eq(Flag(false)))
                .add(Column::ExpiresMs.gt(now_ms));
            let used = (Column::Used, Flag(true));
            let is_taken = transaction.update_where::<Entity>(used, redeemable).await? == 1;
            if is_taken {
                let mut account = None;
                if let Some(find) = transaction.token_account() {
                    let row = read_token(transaction, token, "").await?;
                    account = row.and_then(|(row, _)| find(&row.owner));
                }
                // An unused token has the first version.
                transaction.withdrawals.push(Withdrawal::Token {
                    slot,
                    key,
                    version: 2,
                    account,
                });
            }
            Ok(is_taken)
        })
        .await
}

/// Changes distinct tokens under their row locks, in one transaction. Returns each row as it is afterwards,
/// expired or not, and `None` for a token without a row.
pub async fn change(
    database: &Database,
    tokens: &[(Vec<u8>, Epoch)],
    change: &TokenChange<'_>,
) -> Result<Vec<Admitted<Option<TokenRow>>>, StoreError> {
    let uses: &Vec<_> = &tokens
        .iter()
        .map(|(token, epoch)| (placement::slot(token), *epoch))
        .collect();
    // One lock order for all nodes, to avoid deadlocks.
    let mut order: Vec<usize> = (0..tokens.len()).collect();
    order.sort_by_key(|place| &tokens[*place].0);
    database
        .transact(Access::Write, async |transaction| {
            let admitted = transaction.admit(uses, Access::Write).await?;
            let mut answers: Vec<Admitted<Option<TokenRow>>> =
                admitted.into_iter().map(|one| one.map(|()| None)).collect();
            let mut changed = Vec::new();
            for &place in &order {
                let token = tokens[place].0.as_slice();
                if answers[place].is_ok()
                    && let Some((mut row, version)) = lock_token(transaction, token).await?
                {
                    let was_used = row.used;
                    let expired_ms = row.expires_ms;
                    if change(&mut row) {
                        changed.push(token_row(database, token, &row, version)?);
                        if row.used != was_used || row.expires_ms < expired_ms {
                            let (slot, key) = token_key(database, token);
                            let version = version + 1;
                            let account = transaction.token_account().and_then(|find| find(&row.owner));
                            transaction.withdrawals.push(Withdrawal::Token {
                                slot,
                                key,
                                version,
                                account,
                            });
                        }
                    }
                    answers[place] = Ok(Some(row));
                }
            }
            transaction.update(changed).await?;
            Ok(answers)
        })
        .await
}

/// Replaces a row that is locked at `version`. With 0, it creates the row, or only locks one that exists.
async fn write_token(
    transaction: &mut Transaction,
    id: &[u8],
    row: TokenRow,
    version: i64,
) -> Result<(), StoreError> {
    let row = token_row(&transaction.database, id, &row, version)?;
    transaction.update(vec![row]).await
}

/// Locks a token's row and returns it with its version.
async fn lock_token(transaction: &Transaction, token: &[u8]) -> Result<Option<(TokenRow, i64)>, StoreError> {
    read_token(transaction, token, transaction.row_lock()).await
}

async fn read_token(
    transaction: &Transaction,
    token: &[u8],
    lock: &str,
) -> Result<Option<(TokenRow, i64)>, StoreError> {
    let key = token_key(&transaction.database, token);
    let Some(row) = transaction.find_with::<entity::Token>(key, lock).await? else {
        return Ok(None);
    };
    let found = TokenRow {
        owner: transaction
            .database
            .open_sealed(owner_of(&[&row.token.0]), row.owner)?,
        expires_ms: row.expires_ms,
        used: row.used.0,
    };
    Ok(Some((found, row.version)))
}
