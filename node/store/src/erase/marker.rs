//! The erasure marker of a conversation. It changes when an account's deletion erases content, because no notice announces that.
//!
//! It is a row of `tim_trimmed` in the conversation's slot, under a key of its own. Repartitions, backups and joins copy that table
//! by slot, so they keep the marker, also on nodes of 0.3.0.

use std::collections::HashMap;

use tim_core::id::{AccountId, ConversationId, Seq};
use tim_core::placement;

use crate::error::StoreError;
use crate::schema::TRIMMED;
use crate::statement::{Cell, Row};
use crate::transaction::{Transaction, summary};

// The columns after the key.
const VALUE: usize = 2;
const VERSION: usize = 3;

impl Transaction {
    /// Returns the markers of conversations in order; 0 for one without erasures.
    pub(crate) async fn erasure_markers(
        &self,
        conversations: &[ConversationId],
    ) -> Result<Vec<u64>, StoreError> {
        let keys: Vec<Row> = conversations.iter().map(|id| self.marker_key(id)).collect();
        let rows = self.rows_by_key(&TRIMMED, &keys).await?;
        let found: HashMap<&[Cell], i64> = rows
            .iter()
            .map(|row| (&row[..VALUE], row[VALUE].as_number()))
            .collect();
        let marker = |key: &Row| found.get(key.as_slice()).map_or(0, |value| value.unsigned_abs());
        Ok(keys.iter().map(marker).collect())
    }

    /// Records the erasure of an account's entries up to `until` in a locked conversation.
    ///
    /// The value is a hash chain. Counters of two data centres could be equal after different erasures.
    pub(super) async fn change_erasure_marker(
        &mut self,
        conversation: &ConversationId,
        account: &AccountId,
        until: Seq,
    ) -> Result<(), StoreError> {
        let mut row = self.marker_key(conversation);
        let stored = self.rows_by_key(&TRIMMED, std::slice::from_ref(&row)).await?;
        let (value, version) = stored.first().map_or((0, 0), |stored| {
            (stored[VALUE].as_number(), stored[VERSION].as_number())
        });
        let account = self.database.keys().account(account);
        let chain = [&value.to_be_bytes()[..], &account[..], &until.0.to_be_bytes()[..]].concat();
        let value = (placement::hash(&chain) >> 1).cast_signed();
        row.extend([Cell::Number(value), Cell::Number(version + 1)]);
        self.upsert(&TRIMMED, vec![row]).await
    }

    pub(super) async fn delete_erasure_marker(
        &self,
        conversation: &ConversationId,
    ) -> Result<(), StoreError> {
        let text = "DELETE FROM tim_trimmed WHERE slot = ? AND conversation = ?";
        let slot = placement::slot(&conversation.0).0.cast_signed();
        let key = self.database.keys().erasure_marker(conversation);
        let values = vec![slot.into(), key.to_vec().into()];
        self.run(summary("DELETE", TRIMMED.name), text, values).await?;
        Ok(())
    }

    fn marker_key(&self, conversation: &ConversationId) -> Row {
        vec![
            Cell::Number(i64::from(placement::slot(&conversation.0).0)),
            Cell::bytes(&self.database.keys().erasure_marker(conversation)),
        ]
    }
}
