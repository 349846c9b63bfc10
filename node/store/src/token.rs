//! Login tokens. Any node can redeem a token that another has issued, once. The row of a used token can stay, to resume
//! its session.
//!
//! A token is stored in the partition of its hash, and is found by its value alone. Its owner is encrypted in the row.

mod borrowed;
mod lists;

use sea_orm::{ColumnTrait as _, Condition};
use tim_core::id::{Epoch, Slot};
use tim_core::{placement, push};

use crate::admit::Admitted;
use crate::column::{Flag, KeyedId, RowSlot};
use crate::entity::token::{Column, Entity};
use crate::entity::{self, ACCOUNT_BLOCK, OUTBOX, PUSH, REPORT, TOKEN};
use crate::error::StoreError;
use crate::fence::{Access, FenceState};
use crate::keys::RowKey;
use crate::seal::Place;
use crate::store::Database;
use crate::transaction::Transaction;

pub use borrowed::{Counter, Witness};
pub use lists::{BOT_WEBHOOKS_ID, BotWebhook, invitation_codes_id};

/// Returns the cell that holds a token's encrypted owner.
fn owner_of<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &TOKEN,
        column: "owner",
        keys,
    }
}

/// The part of a token's row that [`Database::change_tokens`] can change.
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

impl Database {
    fn token_key(&self, token: &[u8]) -> (Slot, RowKey) {
        (placement::slot(token), self.keys().token(token))
    }

    fn token_row(&self, token: &[u8], row: &TokenRow, version: i64) -> Result<entity::Token, StoreError> {
        let key = self.keys().token(token);
        Ok(entity::Token {
            slot: RowSlot(placement::slot(token)),
            token: KeyedId(key),
            expires_ms: row.expires_ms,
            used: Flag(row.used),
            owner: self.seal(owner_of(&[&key]), &row.owner)?,
            version,
        })
    }

    /// Stores a token that can be redeemed until `expires_ms`. `owner` is encoded by the caller. `epoch` is that of the
    /// token's range.
    pub async fn put_token(
        &self,
        epoch: Epoch,
        token: &[u8],
        owner: &[u8],
        expires_ms: i64,
    ) -> Result<(), StoreError> {
        let row = &self.token_row(token, &TokenRow::unused(owner, expires_ms), 1)?;
        self.transact(Access::Write, async |transaction| {
            transaction.admit_one(token, epoch, Access::Write).await?;
            transaction.insert_absent(vec![row.clone()]).await?;
            Ok(())
        })
        .await
    }

    /// Returns the owner of a token that is unused and has not expired.
    pub async fn find_token(
        &self,
        epoch: Epoch,
        token: &[u8],
        now_ms: i64,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        self.token_owner(epoch, token, false, now_ms).await
    }

    /// Returns the owner of a token that has been used and has not expired.
    pub async fn find_used_token(
        &self,
        epoch: Epoch,
        token: &[u8],
        now_ms: i64,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        self.token_owner(epoch, token, true, now_ms).await
    }

    async fn token_owner(
        &self,
        epoch: Epoch,
        token: &[u8],
        used: bool,
        now_ms: i64,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        let row = self.transact(Access::Read, async |transaction| {
            transaction.admit_one(token, epoch, Access::Read).await?;
            transaction.read_token(token, "").await
        });
        let is_wanted = |(row, _): &(TokenRow, i64)| row.used == used && row.expires_ms > now_ms;
        Ok(row.await?.filter(is_wanted).map(|(row, _)| row.owner))
    }

    /// Redeems a token. Returns `false` if it has been used or has expired.
    ///
    /// After [`StoreError::CommitInDoubt`] the token may be used up, and the client requests another.
    pub async fn take_token(&self, epoch: Epoch, token: &[u8], now_ms: i64) -> Result<bool, StoreError> {
        let (slot, key) = self.token_key(token);
        self.transact(Access::Write, async |transaction| {
            transaction.admit_one(token, epoch, Access::Write).await?;
            let redeemable = Condition::all()
                .add(Column::Slot.eq(RowSlot(slot)))
                .add(Column::Token.eq(KeyedId(key)))
                .add(Column::Used.eq(Flag(false)))
                .add(Column::ExpiresMs.gt(now_ms));
            let used = (Column::Used, Flag(true));
            Ok(transaction.update_where::<Entity>(used, redeemable).await? == 1)
        })
        .await
    }

    /// Changes distinct tokens under their row locks, in one transaction. Returns each row as it is afterwards, expired
    /// or not, and `None` for a token without a row.
    pub async fn change_tokens(
        &self,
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
        self.transact(Access::Write, async |transaction| {
            let admitted = transaction.admit(uses, Access::Write).await?;
            let mut answers: Vec<Admitted<Option<TokenRow>>> =
                admitted.into_iter().map(|one| one.map(|()| None)).collect();
            let mut changed = Vec::new();
            for &place in &order {
                let token = tokens[place].0.as_slice();
                if answers[place].is_ok()
                    && let Some((mut row, version)) = transaction.lock_token(token).await?
                {
                    if change(&mut row) {
                        changed.push(self.token_row(token, &row, version)?);
                    }
                    answers[place] = Ok(Some(row));
                }
            }
            transaction.update(changed).await?;
            Ok(answers)
        })
        .await
    }

    /// Deletes expired tokens, blocks, reports and push registrations, and delivered events. Returns their number.
    ///
    /// Expired rows have no effect, so any node may sweep at any time. A range that is being copied keeps its rows,
    /// because both sides are compared.
    pub async fn sweep_expired(&self, now_ms: i64) -> Result<u64, StoreError> {
        self.transact(Access::Write, async |transaction| {
            let starts: Vec<_> = transaction
                .all_fences()
                .await?
                .iter()
                .map(|fence| fence.from)
                .collect();
            transaction.take(&starts).await?;
            // Only the fences that were read under their locks are authoritative.
            let quiet: Vec<_> = transaction
                .fences
                .iter()
                .filter(|fence| !fence.copying && fence.state == FenceState::Open)
                .map(|fence| (fence.from, fence.to))
                .collect();
            let lapsed_ms = now_ms.saturating_sub(push::LIFETIME_MS);
            let abandoned_ns = now_ms.saturating_sub(push::GIVE_UP_MS).saturating_mul(1_000_000);
            let sent_events = transaction.sent_events_condition().await?;
            let mut swept = 0;
            for (from, to) in quiet {
                let over = [
                    (&TOKEN, "expires_ms <= ?", now_ms),
                    (&ACCOUNT_BLOCK, "until_ms <= ?", now_ms),
                    (&REPORT, "expires_ms <= ?", now_ms),
                    (&OUTBOX, sent_events.as_str(), 1),
                    (&PUSH, "queue = 0 AND due_ms <= ?", now_ms),
                    // Left over after push, or one of its providers, was turned off.
                    (&PUSH, "queue IN (1, 2, 3) AND due_ms <= ?", lapsed_ms),
                    (&OUTBOX, "target = 4 AND sent = 0 AND made_ns <= ?", abandoned_ns),
                ];
                for (table, condition, value) in over {
                    // `+ 0` makes the planner use the index of the reports' expiry.
                    let slot = if table.code == REPORT.code {
                        "slot + 0"
                    } else {
                        "slot"
                    };
                    let name = table.name;
                    let text = format!("DELETE FROM {name} WHERE {slot} >= ? AND {slot} < ? AND {condition}");
                    let values = vec![(from.0 as i32).into(), (to.0 as i32).into(), value.into()];
                    swept += transaction.run(table.delete(), &text, values).await?;
                }
            }
            Ok(swept)
        })
        .await
    }
}

impl Transaction {
    /// Replaces a row that is locked at `version`. With 0, it creates the row, or only locks one that exists.
    async fn write_token(&mut self, id: &[u8], row: TokenRow, version: i64) -> Result<(), StoreError> {
        let row = self.database.token_row(id, &row, version)?;
        self.update(vec![row]).await
    }

    /// Locks a token's row and returns it with its version.
    async fn lock_token(&self, token: &[u8]) -> Result<Option<(TokenRow, i64)>, StoreError> {
        self.read_token(token, self.row_lock()).await
    }

    async fn read_token(&self, token: &[u8], lock: &str) -> Result<Option<(TokenRow, i64)>, StoreError> {
        let key = self.database.token_key(token);
        let Some(row) = self.find_with::<entity::Token>(key, lock).await? else {
            return Ok(None);
        };
        let found = TokenRow {
            owner: self.database.open_sealed(owner_of(&[&row.token.0]), row.owner)?,
            expires_ms: row.expires_ms,
            used: row.used.0,
        };
        Ok(Some((found, row.version)))
    }
}
