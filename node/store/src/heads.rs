//! The cheap part of a session's periodic check: which conversations have grown.

use tim_core::id::{ConversationId, Epoch, Seq};
use tim_core::placement;

use crate::error::StoreError;
use crate::fence::Access;
use crate::schema::{Column, Kind};
use crate::sql::conditional::parameter;
use crate::statement::{Cell, Row, join, row_source};
use crate::store::Database;
use crate::transaction::{Transaction, summary};

const COLUMNS: [Column; 4] = [
    parameter("slot", Kind::Int),
    parameter("conversation", Kind::Key),
    parameter("known", Kind::Big),
    parameter("place", Kind::Big),
];

impl Database {
    /// Returns for each conversation whether it certainly has no entry after the given one. A fence's refusal gives `false`.
    pub async fn ends_by(&self, known: &[(ConversationId, Epoch, Seq)]) -> Result<Vec<bool>, StoreError> {
        self.read(async |transaction| transaction.ends_by(known).await)
            .await
    }
}

impl Transaction {
    async fn ends_by(&mut self, known: &[(ConversationId, Epoch, Seq)]) -> Result<Vec<bool>, StoreError> {
        let uses = known
            .iter()
            .map(|(id, epoch, _)| (placement::slot(&id.0), *epoch));
        let uses: Vec<_> = uses.collect();
        let admitted = self.admit(&uses, Access::Read).await?;
        let mut rows: Vec<Row> = Vec::with_capacity(known.len());
        for (index, ((conversation, _, seq), (slot, _))) in known.iter().zip(&uses).enumerate() {
            rows.push(vec![
                Cell::Number(i64::from(slot.0)),
                Cell::bytes(&self.database.keys().conversation(conversation)),
                Cell::Number(seq.0.cast_signed()),
                Cell::Number(index as i64),
            ]);
        }
        rows.sort_unstable();
        let (keys, values) = row_source(self.engine(), &COLUMNS, rows);
        let text = format!(
            "SELECT k.place FROM {keys} {join} tim_conversation c \
             ON c.slot = k.slot AND c.conversation = k.conversation AND c.head > k.known",
            join = join(self.engine()),
        );
        let grown = self
            .rows(summary("SELECT", "tim_conversation"), &text, values)
            .await?;
        let mut ends: Vec<bool> = admitted.iter().map(Result::is_ok).collect();
        for row in &grown {
            ends[self.database.index_of(row)?] = false;
        }
        Ok(ends)
    }
}
