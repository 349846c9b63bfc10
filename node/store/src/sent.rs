//! Finds the stored message that a submission repeats.

use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ContentHash, ConversationId, Epoch};

use crate::dsn::Engine;
use crate::error::StoreError;
use crate::fence::Access;
use crate::read::ENTRY_COLUMNS;
use crate::schema::MESSAGE;
use crate::store::Database;
use crate::transaction::summary;

impl Database {
    /// Returns the entry with this sender, client ID and content hash, which may be a tombstone.
    pub async fn sent_entry(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
        (sender, client_id, content): (&AccountId, i64, ContentHash),
    ) -> Result<Option<Entry>, StoreError> {
        let key = self.keys().conversation(conversation);
        let client_key = self.keys().client(conversation, sender, client_id, &content);
        self.transact(Access::Read, async |transaction| {
                transaction
                    .admit_one(&conversation.0, epoch, Access::Read)
                    .await?;
                let mut values = vec![key.to_vec().into(), client_key.to_vec().into()];
                let matches = match self.engine() {
                    // The order rules out the primary key, also in a plan that was made for an empty table.
                    Engine::Postgres => {
                        values.push(client_key.to_vec().into());
                        "BETWEEN ? AND ? ORDER BY m.client_key LIMIT 1"
                    }
                    Engine::Sqlite | Engine::MySql => "= ?",
                };
                let text = format!(
                    "SELECT {ENTRY_COLUMNS} FROM tim_message m WHERE m.conversation = ? AND m.client_key {matches}"
                );
                let rows = transaction
                    .rows(summary("SELECT", MESSAGE.name), &text, values)
                    .await?;
                rows.first().map(|row| self.entry(&key, row, 0)).transpose()
})
        .await
    }
}
