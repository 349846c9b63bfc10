//! Lists the read positions in a conversation, a page at a time.

use tim_core::conversation::Standing;
use tim_core::id::{AccountId, ConversationId, Epoch, Mid};
use tim_core::placement;

use super::position::gap;
use crate::column::Sealed;
use crate::entity::MEMBER_STATE;
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::store::Database;
use crate::transaction::Transaction;

/// The most receipts in one page.
pub const MAX_RECEIPTS: u32 = 1_000;

/// The fewest rows per query, so that a small page does not need many queries to skip former members.
const ROWS_MIN: usize = 64;

/// A page ends after this many read positions that needed queries of their own.
const LOOKUPS_MAX: usize = 64;

/// A page of read positions, in an arbitrary but stable order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReceiptPage {
    /// Each account with the newest message that it has read.
    pub receipts: Vec<(AccountId, Mid)>,
    /// Whether another page follows the last of these accounts.
    pub more: bool,
}

impl Database {
    /// Returns 1 to [`MAX_RECEIPTS`] read positions that follow the account `after`. Accounts that have read nothing, and
    /// former members of a room, are left out.
    pub async fn receipts(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
        after: Option<&AccountId>,
        limit: u32,
    ) -> Result<ReceiptPage, StoreError> {
        let limit = limit.clamp(1, MAX_RECEIPTS) as usize;
        self.read(async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            transaction.receipts(conversation, after, limit).await
        })
        .await
    }
}

impl Transaction {
    async fn receipts(
        &self,
        id: &ConversationId,
        after: Option<&AccountId>,
        limit: usize,
    ) -> Result<ReceiptPage, StoreError> {
        let text = "SELECT s.account, s.sealed, (SELECT r.standing FROM tim_room_member r \
                    WHERE r.slot = s.slot AND r.conversation = s.conversation AND r.account = s.account) \
                    FROM tim_member_state s WHERE s.slot = ? AND s.conversation = ? AND s.account > ? \
                    ORDER BY s.account LIMIT ?";
        let keys = self.database.keys();
        let (conversation, n_rows) = (keys.conversation(id), ROWS_MIN.max(limit + 1));
        // The empty key precedes all others.
        let mut after = after.map_or_else(Vec::new, |account| keys.account(account).to_vec());
        let mut page = ReceiptPage::default();
        let replica = match self.database.own_origin() {
            Some(_) => self.replica_of(placement::slot(&id.0), &conversation).await?,
            None => None,
        };
        let (replica, mut lookups) = (replica.as_ref().map(|stored| &stored.replica), 0);
        loop {
            let mut values = self.conversation_key(id);
            values.extend([after.clone().into(), (n_rows as i64).into()]);
            let rows: Vec<(RowKey, Sealed, Option<i16>)> =
                self.query(MEMBER_STATE.select(), text, values).await?;
            let is_last = rows.len() < n_rows;
            for (account, sealed, standing) in rows {
                after = account.to_vec();
                let stored = self
                    .database
                    .intact_member_state(&conversation, &account, sealed)?;
                let Some((id, state)) = stored else { continue };
                if state.read == Mid(0)
                    || standing.is_some_and(|code| code != i16::from(Standing::MEMBER.to_byte()))
                {
                    continue;
                }
                if page.receipts.len() == limit || (lookups >= LOOKUPS_MAX && !page.receipts.is_empty()) {
                    page.more = true;
                    return Ok(page);
                }
                lookups += usize::from(replica.is_some_and(|replica| gap(&state, replica).is_some()));
                let position = self.read_position(&conversation, &state, replica).await?;
                page.receipts
                    .extend((position > Mid(0)).then_some((id.account, position)));
            }
            if is_last {
                return Ok(page);
            }
        }
    }
}
