//! Lists the read positions in a conversation, a page at a time.

use tim_core::conversation::Standing;
use tim_core::id::{AccountId, ConversationId, Epoch, Mid};
use tim_core::placement;

use super::decode_intact;
use super::position::{gap, read_position};
use crate::sql::column::Sealed;
use crate::sql::entity::MEMBER_STATE;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::replica;

/// The most receipts in one page.
pub const MAX_RECEIPTS: u32 = 1_000;

/// The fewest rows per query, so that a small page needs few queries to skip members that have read nothing.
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

/// Returns 1 to [`MAX_RECEIPTS`] read positions that follow the account `after`. Accounts that have read
/// nothing, and former members of a room, are left out.
pub async fn receipts(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    after: Option<&AccountId>,
    limit: u32,
) -> Result<ReceiptPage, StoreError> {
    let limit = limit.clamp(1, MAX_RECEIPTS) as usize;
    database
        .read(async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            receipts_in(transaction, conversation, after, limit).await
        })
        .await
}

async fn receipts_in(
    transaction: &Transaction,
    id: &ConversationId,
    after: Option<&AccountId>,
    limit: usize,
) -> Result<ReceiptPage, StoreError> {
    let database = &transaction.database;
    // The accounts of a direct conversation have no member row.
    let text = format!(
        "SELECT s.account, s.sealed FROM tim_member_state s \
         WHERE s.slot = ? AND s.conversation = ? AND s.account > ? \
         AND (SELECT r.standing = {member} FROM tim_room_member r \
         WHERE r.slot = s.slot AND r.conversation = s.conversation AND r.account = s.account) IS NOT FALSE \
         ORDER BY s.account LIMIT ?",
        member = Standing::MEMBER.to_byte(),
    );
    let keys = database.keys();
    let conversation = keys.conversation(id);
    let n_rows = ROWS_MIN.max(limit + 1);
    // The empty key precedes all others.
    let mut after = after.map_or_else(Vec::new, |account| keys.account(account).to_vec());
    let mut page = ReceiptPage::default();
    let replica = match database.own_origin() {
        Some(_) => replica::find(transaction, placement::slot(&id.0), &conversation).await?,
        None => None,
    };
    let replica = replica.as_ref().map(|stored| &stored.replica);
    let mut lookups = 0;
    loop {
        let mut values = transaction.conversation_key(id);
        values.extend(params![after.clone(), n_rows as i64]);
        let rows: Vec<(RowKey, Sealed)> = transaction.query(MEMBER_STATE.select(), &text, values).await?;
        let is_last = rows.len() < n_rows;
        for (account, sealed) in rows {
            after = account.to_vec();
            let stored = decode_intact(database, &conversation, &account, sealed)?;
            let Some((id, state)) = stored else { continue };
            if state.read == Mid(0) {
                continue;
            }
            if page.receipts.len() == limit || (lookups >= LOOKUPS_MAX && !page.receipts.is_empty()) {
                page.more = true;
                return Ok(page);
            }
            lookups += usize::from(replica.is_some_and(|replica| gap(&state, replica).is_some()));
            let position = read_position(transaction, &conversation, &state, replica).await?;
            page.receipts
                .extend((position > Mid(0)).then_some((id.account, position)));
        }
        if is_last {
            return Ok(page);
        }
    }
}
