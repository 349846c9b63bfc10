//! Deletes the delivery cursors of removed devices.

use std::collections::BTreeSet;

use tim_core::id::{AccountId, ConversationId, DeviceClass, Epoch};
use tim_core::placement;

use crate::sql::admit::{Admitted, BY_MEMBER};
use crate::sql::entity::{self, MEMBER};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Removal};
use crate::sql::queries::Query;
use crate::sql::statement::{KeyRows, join, key_rows};
use crate::sql::store::Database;

/// Deletes an account's cursors of the `removed` classes. Its furthest cursor in each conversation stays,
/// because a new device starts there. Safe to repeat.
pub async fn remove_cursors(
    database: &Database,
    conversations: &[(ConversationId, Epoch)],
    account: &AccountId,
    removed: &[DeviceClass],
) -> Result<Vec<Admitted<Removal>>, StoreError> {
    let uses = &Vec::from_iter(
        conversations
            .iter()
            .map(|(id, epoch)| (placement::slot(&id.0), *epoch)),
    );
    let account = &database.keys().account(account);
    let is_removed = &|row: &entity::Member| removed.iter().any(|class| i16::from(class.0) == row.class);
    database
        .transact(Access::Write, async |transaction| {
            let mut keys = KeyRows::new();
            let mut results = Vec::new();
            let admitted = transaction.admit(uses, Access::Write).await?;
            for ((id, _), admitted) in conversations.iter().zip(admitted) {
                let (slot, conversation) = database.key_of(id);
                let may_delete = transaction.may_delete(slot);
                if admitted.is_ok() && may_delete {
                    keys.row()
                        .number(0)
                        .number(slot.0.into())
                        .bytes(&conversation)
                        .bytes(account);
                }
                results.push(admitted.map(|()| {
                    if may_delete {
                        Removal::Done
                    } else {
                        Removal::Copying
                    }
                }));
            }
            let query = Query::over(keys, MEMBER.select(), || {
                format!(
                    "SELECT m.slot, m.conversation, m.account, m.class FROM {} {} tim_member m \
                     ON m.slot = k.slot AND m.conversation = k.conversation AND m.account = k.account",
                    key_rows(database.engine(), &BY_MEMBER),
                    join(database.engine())
                )
            });
            let found = transaction.fetch(query).await?;
            let mut rows = Vec::from_iter(
                transaction
                    .lock_all::<entity::Member>(&found)
                    .await?
                    .into_values(),
            );
            rows.sort_by_key(|row| (-row.position, is_removed(row)));
            let mut seen = BTreeSet::new();
            rows.retain(|row| !seen.insert(row.conversation.0) && is_removed(row));
            transaction.delete_all(rows).await?;
            Ok(results)
        })
        .await
}
